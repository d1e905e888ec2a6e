//! Admits the batches of moves, imports and restores while every member of their group has room.
//!
//! A copy starts only if its estimated size fits beside what the other copies have yet to write.
//! It then asks again for each batch, and is stopped as soon as its rest cannot fit.

mod ledger;

use std::time::Duration;

use flower_api::{
    GroupId, MemberId, errors,
    limits::MIB,
    partitions::{SPACE_SETTING, Volume},
};
use flower_engine::partition::{Partition, catalog};
use flower_runtime::env::Mono;
use futures::future::join_all;
use parking_lot::Mutex;

use super::rpc::MEMBER_WAIT;
use crate::{
    coordinator::Coordinator,
    protocol::{
        Result,
        requests::{ADMIT, OWN_VOLUME},
    },
};
use ledger::{CopyLedger, Volumes};

pub(super) use crate::protocol::messages::Claim;

/// How long a measurement of the volumes is used, at most.
const MEASUREMENT_TTL: Duration = Duration::from_secs(2);
/// It admits one batch for each time that this much is free for copies. Most batches take 1 MiB.
const BYTES_PER_BATCH: u64 = 8 * MIB;

/// A leader's records of the copies into its group.
#[derive(Default)]
pub(super) struct CopyAdmission(Mutex<Destination>);

#[derive(Default)]
struct Destination {
    ledger: CopyLedger,
    volumes: Volumes,
    measured: Mono,
    batches_left: u64,
}

/// Asks a group's leader to admit the next batch of a move. It may wait for its archiver.
pub(crate) async fn request_admission(
    cluster: &Coordinator,
    group: GroupId,
    claim: Claim,
    deadline: Mono,
) -> Result<()> {
    cluster.ask(group, &ADMIT.of(claim), deadline).await
}

/// Admits the next batch into the group that this node leads.
pub(crate) async fn admit(cluster: &Coordinator, claim: &Claim) -> Result<()> {
    cluster
        .group
        .consensus
        .retention()
        .wait_for_archiver()
        .await;
    check_space(cluster, claim).await
}

/// Admits a batch of a move whose claim has expired, or was made to another leader.
pub(crate) async fn admit_unclaimed(cluster: &Coordinator, partition: &Partition) -> Result<()> {
    let now = cluster.group.now();
    let is_claimed = cluster.admission.0.lock().ledger.is_claimed(partition, now);
    match is_claimed {
        true => Ok(()),
        false => admit(cluster, &Claim::unknown(partition)).await,
    }
}

/// Stops an import before it endangers the mutations of named partitions.
pub async fn admit_import(cluster: &Coordinator, partition: &Partition) -> Result<()> {
    let named = catalog::count(&*cluster.group.consensus.view());
    if cluster.group.stored(named)? == 0 {
        return Ok(());
    }
    let claim = Claim::unknown(partition);
    let mut result = check_space(cluster, &claim).await;
    if let Err(problem) = &mut result {
        problem.detail = format!(
            "the import was stopped because {}. Run it again to resume, or delete the \
             partition to free what it has written",
            problem.detail
        );
    }
    result
}

async fn check_space(cluster: &Coordinator, claim: &Claim) -> Result<()> {
    if claim.is_first() || !use_measurement(cluster) {
        let volumes = measure_volumes(cluster).await;
        let known = volumes
            .values()
            .filter(|volume| volume.disk.capacity_bytes > 0);
        let spare = known.map(|volume| {
            volume
                .disk
                .free_bytes
                .saturating_sub(volume.min_free_bytes())
        });
        let mut destination = cluster.admission.0.lock();
        destination.batches_left = spare.min().unwrap_or(u64::MAX) / BYTES_PER_BATCH;
        destination.measured = cluster.group.now();
        destination.volumes = volumes;
    }
    let group = cluster.group.id();
    let Destination {
        ledger, volumes, ..
    } = &mut *cluster.admission.0.lock();
    ledger
        .admit(claim, volumes, cluster.group.now())
        .map_err(|why| {
            let detail = format!("{why}; enlarge the volumes of group {group}");
            let problem = errors::STORAGE_FULL.problem(detail);
            Box::new(problem.setting(SPACE_SETTING))
        })
}

/// Whether the last measurement is good for one more batch.
fn use_measurement(cluster: &Coordinator) -> bool {
    let mut destination = cluster.admission.0.lock();
    let is_valid = destination.batches_left > 0
        && cluster.group.now() - destination.measured < MEASUREMENT_TTL;
    destination.batches_left = destination.batches_left.saturating_sub(1);
    is_valid
}

pub(crate) async fn own_volume(cluster: &Coordinator) -> (MemberId, Volume) {
    let consensus = &cluster.group.consensus;
    (consensus.me().member, consensus.volume().measure().await)
}

/// The volumes of those members of this group that respond.
async fn measure_volumes(cluster: &Coordinator) -> Volumes {
    let mut volumes = Volumes::from([own_volume(cluster).await]);
    let (addresses, request) = (cluster.other_members(), OWN_VOLUME.of(()));
    let origin = cluster.origin(0, cluster.group.now() + MEMBER_WAIT);
    let mut requests = Vec::new();
    for address in &addresses {
        requests.push(cluster.ask_node(cluster.group.id(), address, &request, &origin));
    }
    volumes.extend(join_all(requests).await.into_iter().flatten().flatten());
    volumes
}
