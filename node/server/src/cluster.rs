mod admin;
mod background;
mod deploy;
pub(crate) mod groups;
mod locate;
mod mover;
mod registration;
mod restored;
mod rollout;
pub(crate) mod rpc;
mod staging;
mod status;
mod usage;
mod validation;

use std::sync::Arc;

use flower_api::wire::Problem;

use crate::group::Group;
use admin::Placements;
use groups::Groups;
use registration::Registrar;
use validation::Validator;

pub(crate) use deploy::{Deployer, Reach};
pub(crate) use restored::Loss;

type Result<T> = std::result::Result<T, Box<Problem>>;

/// Locates partitions, sends requests to groups, and serves their requests.
pub(crate) struct Coordinator {
    pub group: Arc<Group>,
    pub groups: Groups,
    validator: Arc<Validator>,
}

impl Coordinator {
    pub fn new(group: &Arc<Group>) -> Self {
        let settings = &group.settings;
        let (response_bytes, streams) = (settings.response_bytes(), settings.watches.watches);
        Self {
            groups: Groups::new(&group.env, &group.consensus, response_bytes, streams),
            validator: Arc::new(Validator::new(group.clone())),
            group: group.clone(),
        }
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
