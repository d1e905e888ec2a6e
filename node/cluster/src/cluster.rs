//! The work that spans groups: placing, moving and restoring partitions, and rolling out bundles.
//!
//! [`Coordinator`] finds a partition's group (`locate`) and exchanges requests with it (`rpc`).
//! `requests` declares each of those with its handler. The other modules are features built on them.

mod admin;
pub mod admission;
pub mod background;
pub mod canaries;
pub mod changes;
mod deploy;
mod expiry;
mod exposure;
pub(crate) mod files;
pub mod groups;
mod growth;
mod locate;
mod migrations;
mod mover;
mod registration;
mod removal;
mod request;
mod requests;
mod restored;
mod restorer;
mod rollout;
pub mod roster;
pub mod rpc;
mod staging;
mod status;
mod usage;
mod validation;
mod variables;

use std::sync::Arc;

use flower_api::wire::Problem;
use flower_backup::backup::Backups;
use flower_group::group::Group;

use admin::Placements;
use admission::CopyAdmission;
use groups::Groups;
use registration::Registrar;
use restorer::Restorer;
use validation::Validator;

pub use admin::QuotaChange;
pub use deploy::{DeployScope, Deployer};
pub use restored::Loss;
pub use restorer::Action as RestoreAction;

type Result<T> = std::result::Result<T, Box<Problem>>;

/// Locates partitions, sends requests to groups, and serves their requests.
pub struct Coordinator {
    pub group: Arc<Group>,
    pub groups: Groups,
    validator: Arc<Validator>,
    restorer: Arc<Restorer>,
    admission: CopyAdmission,
    /// Held while groups are registered or removed.
    registering: tokio::sync::Mutex<()>,
    /// Held while a partition is created in a group of this node's choice.
    placing: tokio::sync::Mutex<()>,
    roster: tokio::sync::Mutex<roster::Roster>,
}

impl Coordinator {
    pub fn new(group: &Arc<Group>, backups: &Arc<Backups>) -> Arc<Self> {
        let response_bytes = group.settings.response_bytes();
        Arc::new_cyclic(|this| Self {
            groups: Groups::new(&group.env, &group.consensus, response_bytes),
            roster: tokio::sync::Mutex::default(),
            validator: Arc::new(Validator::new(group.clone())),
            restorer: Arc::new(Restorer::new(group.clone(), backups.clone(), this.clone())),
            admission: CopyAdmission::default(),
            registering: tokio::sync::Mutex::default(),
            placing: tokio::sync::Mutex::default(),
            group: group.clone(),
        })
    }

    pub fn placements(&self) -> Placements<'_> {
        Placements {
            group: &self.group,
            cluster: self,
        }
    }

    pub fn registrar(&self) -> Registrar<'_> {
        Registrar {
            group: &self.group,
            cluster: self,
        }
    }
}
