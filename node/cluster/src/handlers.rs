//! The handler of each request between groups.

pub mod changes;
pub(crate) mod route;

use std::sync::Arc;

use flower_engine::{
    admin::files::inventory::FileInventory,
    partition::{Change, Command, catalog::List, restore::History},
};
use flower_group::{group::Group, users::revocations};
use flower_runtime::env::{Fut, Mono};
use flower_runtime::net::peers::Origin;
use futures::FutureExt;

use flower_backup::Backups;
use serde_json::Value;

use crate::{
    coordinator::{Coordinator, Handlers, admission, roster, status, usage},
    deploy::{canaries, expiry, growth, migrations::examine, variables},
    files::locate,
    placement::restorer::Restorer,
    protocol::{
        Envelope, Result,
        messages::{HistoryStatus, RemovalState},
        requests, undecodable,
    },
};
use route::{
    Serve,
    Served::{Always, Registered, RegisteredIf},
    Server, on_any, on_leader, read,
};

/// Histories of restores in one response. Each can take 100 KB.
const HISTORY_PAGE: usize = 8;

/// Builds a node's coordinator, with the handlers of its group.
pub fn start(group: &Arc<Group>, backups: &Arc<Backups>) -> Arc<Coordinator> {
    Arc::new_cyclic(|this| {
        let restorer = Restorer::new(group.clone(), backups.clone(), this.clone());
        Coordinator::new(group, Box::new(GroupHandlers(Arc::new(restorer))))
    })
}

struct GroupHandlers(Arc<Restorer>);

impl Handlers for GroupHandlers {
    fn serve<'a>(
        &'a self,
        cluster: &'a Coordinator,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Result<Fut<'a, Result<Value>>> {
        let found = TABLE.iter().find(|row| row.number() == envelope.number);
        let handler = found.ok_or_else(|| undecodable("unknown request"))?;
        let restorer = &self.0;
        Ok(handler.serve(Server { cluster, restorer }, envelope, origin))
    }
}

static TABLE: &[&dyn Serve] = &[
    &read(
        &requests::INSPECT,
        Registered,
        |Server { cluster, .. }, view, partition| cluster.inspect_fully(view, partition),
    ),
    &on_any(
        &requests::LOCATE,
        Registered,
        |Server { cluster, .. }, origin, partition| {
            Box::pin(cluster.inspect_quickly(partition, origin.deadline))
        },
    ),
    &read(
        &requests::STATUS,
        Always,
        |Server { cluster, .. }, view, ()| status::of_group(cluster, view),
    ),
    &read(
        &requests::LIST,
        Registered,
        |Server { cluster, .. }, view, after| status::list_page(cluster, view, after),
    ),
    &on_leader(
        &requests::RUN,
        RegisteredIf(|command| is_arrival(command)),
        |Server { cluster, .. }, origin, command| Box::pin(run(cluster, command, origin.deadline)),
    ),
    &read(
        &requests::TENANCIES,
        Always,
        |Server { cluster, .. }, view, after| {
            cluster
                .group
                .stored(List::Tenancies.page(view, after, 1_000))
        },
    ),
    &on_any(
        &requests::VALIDATE,
        Registered,
        |Server { cluster, .. }, origin, call| {
            Box::pin(cluster.validator.validate(call, origin.deadline))
        },
    ),
    &on_any(
        &requests::GROUP_LOADS,
        Always,
        |Server { cluster, .. }, origin, ()| Box::pin(usage::group_loads(cluster, origin).map(Ok)),
    ),
    &on_any(
        &requests::OWN_LOADS,
        Always,
        |Server { cluster, .. }, _, ()| Box::pin(async { Ok(usage::own_loads(cluster)) }),
    ),
    &on_leader(
        &requests::RESTORE,
        Always,
        |Server { restorer, .. }, origin, (partition, action)| {
            Box::pin(restorer.act(partition, action, origin.deadline))
        },
    ),
    &read(
        &requests::TIES,
        Registered,
        |Server { cluster, .. }, view, ()| cluster.group.stored(RemovalState::read(view)),
    ),
    &on_any(
        &requests::CANARY,
        Always,
        |Server { cluster, .. }, origin, partition| {
            Box::pin(canaries::describe(cluster, partition, origin))
        },
    ),
    &on_any(
        &requests::OWN_OUTCOMES,
        Always,
        |Server { cluster, .. }, _, partition| {
            Box::pin(async { Ok(cluster.group.workers.meters().outcomes(partition.name())) })
        },
    ),
    &on_any(
        &requests::DUE,
        Always,
        |Server { cluster, .. }, _, queue| Box::pin(roster::own_due(cluster, queue)),
    ),
    &on_any(
        &requests::GROUP_VARIABLES,
        Always,
        |Server { cluster, .. }, origin, declared| {
            Box::pin(variables::group_shortages(cluster, declared, origin).map(Ok))
        },
    ),
    &on_any(
        &requests::OWN_VARIABLES,
        Always,
        |Server { cluster, .. }, _, declared| {
            Box::pin(variables::own_shortage(cluster, declared).map(Ok))
        },
    ),
    &read(
        &requests::SURVEY_MIGRATIONS,
        Registered,
        |Server { cluster, .. }, view, survey| cluster.group.stored(examine(view, survey.clone())),
    ),
    &read(
        &requests::MIGRATION_HISTORY,
        Always,
        |Server { cluster, .. }, view, ()| cluster.group.stored(HistoryStatus::read(view)),
    ),
    &on_leader(
        &requests::ADMIT,
        Registered,
        |Server { cluster, .. }, _, claim| Box::pin(admission::admit(cluster, claim)),
    ),
    &on_any(
        &requests::OWN_VOLUME,
        Always,
        |Server { cluster, .. }, _, ()| Box::pin(admission::own_volume(cluster).map(Ok)),
    ),
    &read(
        &requests::HISTORIES,
        Always,
        |Server { cluster, .. }, view, after| {
            cluster
                .group
                .stored(History::page(view, after, HISTORY_PAGE))
        },
    ),
    &read(
        &requests::UNUSED_FILES,
        Registered,
        |Server { cluster, .. }, view, (partition, objects)| {
            locate::own_unused_files(cluster, view, partition, objects)
        },
    ),
    &read(
        &requests::REVOCATIONS,
        Registered,
        |Server { cluster, .. }, view, first| cluster.group.stored(revocations::page(view, first)),
    ),
    &on_any(
        &requests::COUNT_EXPIRED,
        Registered,
        |Server { cluster, .. }, origin, (rules, from)| {
            Box::pin(expiry::own_page(
                &cluster.group,
                rules,
                from,
                origin.deadline,
            ))
        },
    ),
    &read(
        &requests::FOLDER_OWNER,
        Registered,
        |Server { cluster, .. }, view, ()| cluster.group.stored(locate::owner_of(view)),
    ),
    &read(
        &requests::FILE_INVENTORY,
        Registered,
        |Server { cluster, .. }, view, (partition, from)| {
            locate::check_served(cluster, view, partition)?;
            cluster
                .group
                .stored(FileInventory::read(view, partition, from))
        },
    ),
    &on_any(
        &requests::PREDICT_GROWTH,
        Registered,
        |Server { cluster, .. }, origin, bundle| {
            Box::pin(growth::own_growth(&cluster.group, bundle, origin.deadline))
        },
    ),
    &on_any(
        &requests::SUPPORTED_LEVEL,
        Always,
        |Server { cluster, .. }, _, ()| {
            let level = cluster.group.consensus.members().supported_level();
            Box::pin(level.map(|level| Ok(level.map(|level| level.0))))
        },
    ),
];

fn is_arrival(command: &Command) -> bool {
    use Change::{Activate, Offer, Receive};
    matches!(
        command,
        Command::Change(.., Offer | Receive(..) | Activate(_))
    )
}

async fn run(cluster: &Coordinator, command: &Arc<Command>, deadline: Mono) -> Result<()> {
    if let Command::Change(partition, _, Change::Receive(..)) = &**command {
        admission::admit_unclaimed(cluster, partition).await?;
    }
    cluster.run_here(command.clone(), deadline).await
}

#[cfg(test)]
mod tests {
    #[test]
    fn requests_are_numbered_in_order() {
        let numbers = super::TABLE.iter().map(|request| request.number());
        assert!(numbers.is_sorted_by(|a, b| a < b));
    }
}
