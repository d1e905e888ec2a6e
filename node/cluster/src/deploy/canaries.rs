//! Starts, inspects and stops canaries in all groups.

use std::sync::Arc;

use flower_api::{
    PartitionId,
    admin::Done,
    partitions::{CanaryInfo, CanaryList, MAX_CANARIES, StartCanaries},
    wire::ReadClass,
};
use flower_engine::{
    deploy,
    partition::{
        Command, Partition,
        canary::{self, Bundle},
    },
};
use flower_group::group::builds;
use flower_runtime::net::peers::Origin;
use flower_runtime::{env::Mono, net::problem::malformed};
use futures::future::{join_all, try_join_all};

use crate::{
    coordinator::Coordinator,
    deploy::Deployer,
    protocol::{
        Result,
        requests::{CANARY, OWN_OUTCOMES},
    },
};

impl Deployer {
    /// Leader of group 0 only. No partition changes unless all of them exist.
    pub async fn start_canaries(&self, call: StartCanaries, deadline: Mono) -> Result<CanaryList> {
        self.admit_bundle(&call.source)?;
        self.group.act_for(&call.fence, deadline).await?;
        let cluster = &self.cluster;
        inspect_canaries(cluster, &call.partitions, deadline).await?;
        let source: Arc<str> = call.source.into();
        let (manifest, _) = self.inspect_bundle(&source, deadline).await?;
        if !call.partial {
            self.validate_partitions(&source, &manifest, deadline)
                .await?;
        }
        let bundle = Bundle::new(source, &manifest);
        for partition in parse(&call.partitions)? {
            let group = cluster.holder(&partition, deadline).await?;
            let start = Command::StartCanary(partition, bundle.clone());
            cluster.run_in(group, start, deadline).await?;
        }
        inspect_canaries(cluster, &call.partitions, deadline).await
    }
}

/// Describes these partitions, in whichever groups hold them.
pub async fn inspect_canaries(
    cluster: &Coordinator,
    names: &[String],
    deadline: Mono,
) -> Result<CanaryList> {
    let inspect = async |partition: Partition| {
        let group = cluster.holder(&partition, deadline).await?;
        cluster.ask(group, &CANARY.of(partition), deadline).await
    };
    let mut requests = Vec::new();
    for partition in parse(names)? {
        requests.push(inspect(partition));
    }
    let partitions = try_join_all(requests).await?;
    Ok(CanaryList { partitions })
}

/// Reaches every group that responds, and fails if one does not.
pub async fn stop_canaries(cluster: &Coordinator, deadline: Mono) -> Result<Done> {
    let mut requests = Vec::new();
    for group in cluster.all_groups()? {
        requests.push(cluster.run_in(group, Command::StopCanaries, deadline));
    }
    let mut failures = join_all(requests).await.into_iter().filter_map(Result::err);
    match failures.next() {
        Some(problem) => Err(problem),
        None => Ok(cluster.group.done()),
    }
}

/// Describes a partition of this group.
pub(crate) async fn describe(
    cluster: &Coordinator,
    partition: &Partition,
    origin: &Origin,
) -> Result<CanaryInfo> {
    let request = OWN_OUTCOMES.of(partition.clone());
    let mut sum = cluster.group.workers.meters().outcomes(partition.name());
    for other in cluster.ask_members(&request, origin).await {
        sum.calls += other.calls;
        sum.errors += other.errors;
        sum.actions += other.actions;
        sum.action_errors += other.action_errors;
    }
    let group = cluster
        .group
        .reader
        .view(ReadClass::Fresh, origin.deadline)
        .await?;
    if let Some(problem) = cluster.group.stored(partition.refusal(&*group))? {
        return Err(problem);
    }
    let view = partition.within(&*group);
    let (backfill, failed_build) = cluster.group.stored(builds(&view))?;
    Ok(CanaryInfo {
        name: PartitionId(partition.to_string()),
        canary: cluster.group.stored(canary::of(&*group, partition))?,
        deployment: cluster
            .group
            .stored(deploy::active(&view))?
            .map(|(hash, ..)| hash),
        build: backfill,
        failed_build,
        calls: sum.calls,
        errors: sum.errors,
        actions: sum.actions,
        action_errors: sum.action_errors,
    })
}

fn parse(names: &[String]) -> Result<Vec<Partition>> {
    if !(1..=MAX_CANARIES).contains(&names.len()) {
        return Err(malformed(format!("name 1 to {MAX_CANARIES} partitions")));
    }
    let mut partitions = Vec::new();
    for name in names {
        let partition = Partition::new(name).map_err(malformed)?;
        if partition.is_root() {
            return Err(malformed(
                "the default partition '_' cannot be a canary; use a named one",
            ));
        }
        if partitions.contains(&partition) {
            return Err(malformed(format!("partition '{partition}' is named twice")));
        }
        partitions.push(partition);
    }
    Ok(partitions)
}
