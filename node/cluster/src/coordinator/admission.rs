//! Admits the batches of moves, imports and restores while every member of their group has room.
//!
//! A copy starts only if its estimated size fits beside what the other copies have yet to write.
//! It then asks again for each batch, and is stopped as soon as its rest cannot fit.

mod ledger;

use std::{collections::BTreeMap, time::Duration};

use flower_api::{
    GroupId, MemberId, admin, errors,
    limits::MIB,
    partitions::{SPACE_SETTING, Volume},
    report::Report,
    wire::code,
};
use flower_engine::partition::{Partition, catalog};
use flower_group::write::route::Origin;
use flower_runtime::env::Mono;
use futures::future::join_all;
use http::header::AUTHORIZATION;
use http_body_util::Full;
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

/// A node's records of copies, by their destination. That is its own group, unless the destination's
/// leader runs a release without admission.
#[derive(Default)]
pub(super) struct CopyAdmission(Mutex<BTreeMap<GroupId, Destination>>);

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
    let request = ADMIT.of(claim.clone());
    match cluster.ask(group, &request, deadline).await {
        Err(problem) if problem.code == code::MALFORMED => {
            check_space(cluster, group, &claim).await
        }
        result => result,
    }
}

/// Admits the next batch into the group that this node leads.
pub(crate) async fn admit(cluster: &Coordinator, claim: &Claim) -> Result<()> {
    cluster
        .group
        .consensus
        .retention()
        .wait_for_archiver()
        .await;
    check_space(cluster, cluster.group.id(), claim).await
}

/// Admits a batch of a move whose source has not asked, as version 0.2.0 does not.
pub(crate) async fn admit_unclaimed(cluster: &Coordinator, partition: &Partition) -> Result<()> {
    let is_claimed = (cluster.admission.0.lock().get(&cluster.group.id()))
        .is_some_and(|own| own.ledger.is_claimed(partition, cluster.group.now()));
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
    let mut result = check_space(cluster, cluster.group.id(), &claim).await;
    if let Err(problem) = &mut result {
        problem.detail = format!(
            "the import was stopped because {}. Run it again to resume, or delete the \
             partition to free what it has written",
            problem.detail
        );
    }
    result
}

async fn check_space(cluster: &Coordinator, group: GroupId, claim: &Claim) -> Result<()> {
    if claim.is_first() || !use_measurement(cluster, group) {
        let volumes = measure_volumes(cluster, group).await?;
        let known = volumes
            .values()
            .filter(|volume| volume.disk.capacity_bytes > 0);
        let spare = known.map(|volume| {
            volume
                .disk
                .free_bytes
                .saturating_sub(volume.min_free_bytes())
        });
        let mut all = cluster.admission.0.lock();
        let destination = all.entry(group).or_default();
        destination.batches_left = spare.min().unwrap_or(u64::MAX) / BYTES_PER_BATCH;
        destination.measured = cluster.group.now();
        destination.volumes = volumes;
    }
    let mut all = cluster.admission.0.lock();
    let Destination {
        ledger, volumes, ..
    } = all.entry(group).or_default();
    ledger
        .admit(claim, volumes, cluster.group.now())
        .map_err(|why| {
            let detail = format!("{why}; enlarge the volumes of group {group}");
            let problem = errors::STORAGE_FULL.problem(detail);
            Box::new(problem.setting(SPACE_SETTING))
        })
}

/// Whether the last measurement of a group is good for one more batch.
fn use_measurement(cluster: &Coordinator, group: GroupId) -> bool {
    let mut all = cluster.admission.0.lock();
    let destination = all.entry(group).or_default();
    let is_valid = destination.batches_left > 0
        && cluster.group.now() - destination.measured < MEASUREMENT_TTL;
    destination.batches_left = destination.batches_left.saturating_sub(1);
    is_valid
}

pub(crate) async fn own_volume(cluster: &Coordinator) -> (MemberId, Volume) {
    let consensus = &cluster.group.consensus;
    (consensus.me().member, consensus.volume().measure().await)
}

/// The volumes of those members of a group that respond.
async fn measure_volumes(cluster: &Coordinator, group: GroupId) -> Result<Volumes> {
    let mut volumes = Volumes::new();
    let addresses = if group == cluster.group.id() {
        volumes.extend([own_volume(cluster).await]);
        cluster.other_members()
    } else {
        let all = cluster.groups.addresses()?;
        let nodes = all.iter().filter(|addresses| addresses.group == group);
        let nodes = nodes.flat_map(|addresses| &addresses.nodes);
        nodes.map(|node| node.admin.clone()).collect()
    };
    let origin = cluster.origin(0, cluster.group.now() + MEMBER_WAIT);
    let mut requests = Vec::new();
    for address in &addresses {
        requests.push(volume_at(cluster, group, address, &origin));
    }
    volumes.extend(join_all(requests).await.into_iter().flatten());
    Ok(volumes)
}

async fn volume_at(
    cluster: &Coordinator,
    group: GroupId,
    address: &str,
    origin: &Origin,
) -> Option<(MemberId, Volume)> {
    let request = OWN_VOLUME.of(());
    match cluster.ask_node(group, address, &request, origin).await? {
        Ok(volume) => return Some(volume),
        Err(problem) if problem.code == code::MALFORMED => {}
        Err(_) => return None,
    }
    // An older release has only its report, which may be a second old.
    let mut request = http::Request::get(format!("http://{address}{}", admin::path::REPORT));
    if let Some(authorization) = &origin.authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let request = request.body(Full::default()).ok()?;
    let response = cluster
        .groups
        .forwarder
        .send(request, origin.deadline)
        .await;
    let report: Report = serde_json::from_slice(&response.ok()?.body).ok()?;
    Some((report.identity.member?, Volume::of(&report)))
}
