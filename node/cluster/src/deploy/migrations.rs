//! The cluster-wide side of migrations: the warnings of a deployment, and the history that group 0
//! sends to the other groups.

use flower_api::{GroupId, manifest::Manifest};
use flower_engine::{
    View, ViewError,
    deploy::MigrationHistory,
    jobs::{Declarations, migration::MigrationSurvey},
    partition::{
        Command, Partition,
        catalog::{self, List, State, Tenancy},
    },
};
use flower_runtime::env::Mono;
use flower_store::sabotage::{Fix, is_reverted};
use futures::future::join_all;

use crate::{
    coordinator::{Coordinator, locate::SURVEY},
    protocol::{
        Result,
        requests::{MIGRATION_HISTORY, SURVEY_MIGRATIONS},
    },
};

/// Examines the partitions that a group holds.
pub(crate) fn examine(
    group: &dyn View,
    mut survey: MigrationSurvey,
) -> std::result::Result<MigrationSurvey, ViewError> {
    let mut cache = Declarations::default();
    survey.examine(&Partition::ROOT.within(group), &mut cache)?;
    for (partition, Tenancy { state, .. }) in List::Tenancies.page(group, "", usize::MAX)? {
        if !state.is_tombstone() && !matches!(state, State::Incoming(_)) {
            survey.examine(&partition.within(group), &mut cache)?;
        }
    }
    Ok(survey)
}

/// Warns of the rows that deploying this manifest would leave unmigrated.
pub(crate) async fn migration_warnings(
    cluster: &Coordinator,
    manifest: &Manifest,
) -> Result<Vec<String>> {
    let survey = MigrationSurvey::of_deployment(&*cluster.group.consensus.view(), manifest);
    let Some(mut survey) = cluster.group.stored(survey)? else {
        return Ok(Vec::new());
    };
    let request = SURVEY_MIGRATIONS.of(survey.clone());
    let groups = cluster.all_groups()?;
    let deadline = cluster.group.now() + SURVEY;
    let responses = groups
        .iter()
        .map(|group| cluster.ask(*group, &request, deadline));
    let mut silent = Vec::new();
    for (group, response) in groups.iter().zip(join_all(responses).await) {
        match response {
            Ok(findings) => survey.merge(findings),
            Err(_) => silent.push(group.to_string()),
        }
    }
    Ok(survey.warnings(&silent))
}

/// Sends a group the history and its bundles, unless it has them.
pub(crate) async fn send_migration_history(
    cluster: &Coordinator,
    group: GroupId,
    deadline: Mono,
) -> Result<()> {
    let read = |view: &dyn View| -> std::result::Result<_, ViewError> {
        let history = MigrationHistory::of_group(view)?;
        let config = catalog::config(view)?.unwrap_or_default();
        Ok((history.bundles(view)?, history, config.version))
    };
    let (mut bundles, history, version) = cluster
        .group
        .stored(read(&*cluster.group.consensus.view()))?;
    if history.is_empty() || is_reverted(Fix::MigrationsReplayInOrder) {
        return Ok(());
    }
    let has = cluster
        .ask(group, &MIGRATION_HISTORY.of(()), deadline)
        .await?;
    if has.version != version {
        let command = Command::SetMigrationHistory(history.encode(version));
        cluster.run_in(group, command, deadline).await?;
    }
    bundles.retain(|hash, _| !has.bundles.contains(hash));
    for (hash, record) in bundles {
        cluster
            .run_in(group, Command::KeepBundle(hash, record), deadline)
            .await?;
    }
    Ok(())
}
