//! A node's place in its cluster. [`Coordinator`] finds a partition's group (`locate`) and exchanges
//! requests with it (`rpc`). The modules above it are features built on that.

pub mod admission;
mod jobs;
pub(crate) mod locate;
pub mod roster;
pub mod rpc;
pub(crate) mod status;
pub(crate) mod usage;

use std::sync::Arc;

use flower_group::group::Group;
use flower_runtime::env::Fut;
use flower_runtime::net::peers::Origin;
use serde_json::Value;

use crate::{
    groups::Groups,
    protocol::{Envelope, Result},
    validator::Validator,
};
use admission::CopyAdmission;

/// The handlers of the requests that this node's group receives.
pub(crate) trait Handlers: Send + Sync {
    /// Fails at once if the request is unknown.
    fn serve<'a>(
        &'a self,
        cluster: &'a Coordinator,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Result<Fut<'a, Result<Value>>>;
}

/// Locates partitions, sends requests to groups, and serves their requests.
pub struct Coordinator {
    /// This node's group.
    pub group: Arc<Group>,
    /// The other groups.
    pub groups: Groups,
    pub(crate) validator: Arc<Validator>,
    handlers: Box<dyn Handlers>,
    admission: CopyAdmission,
    /// Held while groups are registered or removed.
    pub(crate) registering: tokio::sync::Mutex<()>,
    /// Held while a partition is created in a group of this node's choice.
    pub(crate) placing: tokio::sync::Mutex<()>,
    roster: tokio::sync::Mutex<roster::Roster>,
}

impl Coordinator {
    pub(crate) fn new(group: &Arc<Group>, handlers: Box<dyn Handlers>) -> Self {
        Self {
            groups: Groups::new(&group.env, &group.consensus),
            roster: tokio::sync::Mutex::default(),
            validator: Arc::new(Validator::new(group.clone())),
            handlers,
            admission: CopyAdmission::default(),
            registering: tokio::sync::Mutex::default(),
            placing: tokio::sync::Mutex::default(),
            group: group.clone(),
        }
    }
}
