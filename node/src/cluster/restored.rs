//! Checks that groups restored from separate backups agree on where each partition is.

use std::collections::BTreeMap;

use flower_api::partitions::{GroupAddresses, code};
use flower_engine::partition::{
    Partition,
    catalog::{State, Tenancy},
};

use super::{
    Result,
    locate::{Inspection, Survey},
    rpc::{Request, conflict},
};
use crate::{env::Mono, group::service::Service};

impl Service {
    /// Fails if two groups serve a partition or, if these are `all` the groups, none holds it.
    pub(super) async fn check_restored(
        &self,
        groups: &[GroupAddresses],
        all: bool,
        deadline: Mono,
    ) -> Result<()> {
        let mut surveys = BTreeMap::<Partition, Survey>::new();
        for GroupAddresses { group, .. } in groups {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page: Vec<(Partition, Tenancy)> = self
                    .ask_at(*group, groups, &Request::Tenancies(after), deadline)
                    .await?;
                next = page.last().map(|(partition, _)| partition.to_string());
                for (partition, tenancy) in page {
                    let found = Inspection {
                        tenancy: Some(tenancy),
                        reservation: None,
                        partitions: 0,
                    };
                    surveys
                        .entry(partition)
                        .or_default()
                        .responses
                        .push((*group, found));
                }
            }
        }
        for (partition, survey) in surveys {
            let tenancies = survey
                .responses
                .iter()
                .flat_map(|(_, found)| &found.tenancy);
            // A source that had not committed its move resumes serving.
            let copies =
                tenancies.filter(|one| one.state.serves() || matches!(one.state, State::Frozen(_)));
            let lost = all
                && survey
                    .holder(&partition)
                    .is_err_and(|problem| problem.code == code::MOVING);
            if copies.count() > 1 || lost {
                let place = if lost { "no group" } else { "two groups" };
                return Err(conflict(format!(
                    "partition '{partition}' is in {place}, because it moved between the points that \
                     the groups were restored to; restore all groups to the same time"
                )));
            }
        }
        Ok(())
    }
}
