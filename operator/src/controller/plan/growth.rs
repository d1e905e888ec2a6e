//! The size to which a claim grows without a change of the spec. Storage systems allow only a few
//! changes a day, so a need that is known is met in one step. Pure.

use flower_api::{
    limits::{self, MIB},
    report::Disk,
};

use super::{
    Facts, app_growth, expansion,
    space::{self, SnapshotSpace},
};
use crate::{controller::observe::observed::ClaimView, names::Ordinal};

/// Limits the projection from the start of a download, when fixed overhead dominates.
const MAX_PROJECTION_PERCENT: u64 = 300;

/// The size to which this claim is expanded now.
pub(super) fn next_size(facts: Facts<'_>, ordinal: Ordinal, claim: &ClaimView) -> Option<u64> {
    let max = max_size(facts, ordinal, claim)?;
    let size = claim.capacity_bytes()?;
    let disk = facts
        .disk(ordinal)
        .filter(|disk| !is_outdated(*disk, size))?;
    let for_own_need = || {
        let needed = for_writes(facts, ordinal, disk, size)
            .max(for_snapshot(facts, ordinal, size, max))
            .max(for_download(facts, ordinal, disk, size))
            .max(app_growth::claim_size(facts, ordinal, size, max))?;
        Some(needed.max(size + size / 2))
    };
    let next = for_peers(facts, ordinal, size).or_else(for_own_need)?;
    Some(next.next_multiple_of(MIB).min(max)).filter(|next| *next > size)
}

/// The limit of automatic growth. Without `autoGrow`, only a new member grows, to match its peers.
pub(super) fn max_size(facts: Facts<'_>, ordinal: Ordinal, claim: &ClaimView) -> Option<u64> {
    match facts.cluster.capacity.auto_grow {
        Some(policy) => Some(policy.max_bytes),
        None if is_empty(facts, ordinal) => for_peers(facts, ordinal, claim.capacity_bytes()?),
        None => None,
    }
}

/// The size that a new claim in place of this one could reach.
pub(super) fn largest_new_size(facts: Facts<'_>, ordinal: Ordinal, claim: &ClaimView) -> u64 {
    let template = facts.observed.claim_template();
    let initial = template.and_then(|(size, _)| size.bytes());
    let grown = match facts.cluster.capacity.auto_grow {
        _ if expansion::unsupported(facts, claim) => None,
        Some(policy) => Some(policy.max_bytes),
        None => peer_sizes(facts, ordinal).max(),
    };
    initial
        .max(grown)
        .unwrap_or(facts.cluster.capacity.volume_bytes)
}

/// Whether a volume is growing or about to.
pub(super) fn is_expected(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let Some(claim) = facts.observed.claims.get(&ordinal) else {
        return false;
    };
    let Some((size, disk)) = claim.capacity_bytes().zip(facts.disk(ordinal)) else {
        return false;
    };
    !expansion::unsupported(facts, claim)
        && (claim.is_expanding()
            || is_outdated(disk, size)
            || size < facts.cluster.capacity.volume_bytes
            || next_size(facts, ordinal, claim).is_some())
}

/// Whether a node responds and has no state yet.
pub(super) fn is_empty(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let report = facts.observed.report(ordinal);
    report.is_some_and(|report| report.positions.applied == 0)
}

/// A much smaller file system means that the report predates the last expansion.
fn is_outdated(disk: Disk, size: u64) -> bool {
    disk.capacity_bytes < size / 4 * 3
}

/// The sizes that the other claims have both requested and received.
fn peer_sizes(facts: Facts<'_>, ordinal: Ordinal) -> impl Iterator<Item = u64> {
    let claims = facts.observed.claims.iter();
    claims
        .filter(move |(peer, _)| **peer != ordinal)
        .filter_map(|(_, claim)| claim.requested.min(claim.capacity_bytes()))
}

/// A new member starts at `storage.size`, which the data may have outgrown.
fn for_peers(facts: Facts<'_>, ordinal: Ordinal, size: u64) -> Option<u64> {
    let observed = facts.observed;
    if awaits_restore(facts, ordinal) == Some(true) {
        return observed
            .claims
            .get(&0)?
            .requested
            .filter(|first| *first > size);
    }
    let is_short =
        SnapshotSpace::of(observed, ordinal).is_some_and(|space| space.missing_bytes() > 0);
    let is_outgrown = space::fits(facts, size) == Some(false);
    let follows = match is_empty(facts, ordinal) {
        true => is_outgrown || is_short,
        // Two copies may need more than any peer has.
        false => is_outgrown && observed.snapshot_refusal(ordinal).is_none(),
    };
    let larger = || peer_sizes(facts, ordinal).filter(|peer| follows && *peer > size);
    let sufficient = larger().filter(|peer| space::fits(facts, *peer) == Some(true));
    sufficient.min().or_else(|| larger().max())
}

/// Whether a pod is going to receive a copy of what the first pod restores.
fn awaits_restore(facts: Facts<'_>, ordinal: Ordinal) -> Option<bool> {
    let observed = facts.observed;
    facts.cluster.capacity.auto_grow?;
    let first = observed.report(0)?.backup.as_ref()?;
    Some(
        ordinal != 0
            && (first.restore.is_some() || first.follower.is_some())
            && observed.report(ordinal)?.identity.cluster.is_none()
            && !observed.group(facts.cluster.group)?.formed,
    )
}

/// A volume that is full or filling takes at least the size that all of its peers have.
fn for_writes(facts: Facts<'_>, ordinal: Ordinal, disk: Disk, size: u64) -> Option<u64> {
    let policy = facts.cluster.capacity.auto_grow?;
    let forecast = facts
        .capacity(ordinal)
        .and_then(|capacity| capacity.forecast?.seconds_until_full);
    let is_filling = forecast.is_some_and(|seconds| seconds < policy.within_seconds)
        && disk.free_bytes < disk.capacity_bytes / 2;
    (is_filling || disk.free_bytes < disk.reserve_bytes)
        .then(|| peer_sizes(facts, ordinal).min().unwrap_or(size))
}

/// Room for a refused snapshot and a quarter more, unless `max` would not hold it.
fn for_snapshot(facts: Facts<'_>, ordinal: Ordinal, size: u64, max: u64) -> Option<u64> {
    facts.observed.snapshot_refusal(ordinal)?;
    let space = SnapshotSpace::of(facts.observed, ordinal)?;
    let least = size + space.missing_bytes();
    (size < least && least <= max).then_some(least + space.needed_bytes / 4)
}

/// The size for the first pod of a restore or a standby, whose node has no forecast.
fn for_download(facts: Facts<'_>, ordinal: Ordinal, disk: Disk, size: u64) -> Option<u64> {
    let report = facts
        .observed
        .report(ordinal)
        .filter(|report| ordinal == 0 && report.identity.cluster.is_none())?;
    let backup = report.backup.as_ref()?;
    let (error, done_bytes, total_bytes) = match (&backup.restore, &backup.follower) {
        (Some(job), _) => (&job.error, job.done_bytes, job.total_bytes),
        (_, Some(follower)) => (&follower.error, follower.done_bytes, follower.total_bytes),
        (None, None) => return None,
    };
    let used_bytes = size.saturating_sub(disk.free_bytes);
    let final_bytes = match error.as_deref().and_then(needed_bytes) {
        // The pages of the state file are two thirds full.
        Some(needed) if done_bytes == 0 && disk.free_bytes < needed => used_bytes + needed / 2 * 3,
        // A follower keeps its last error during the next download.
        Some(_) if done_bytes > 0 && backup.restore.is_some() => return Some(size),
        // A download that fails frees its space, so the volume must grow well before that.
        _ if disk.free_bytes >= 2 * disk.reserve_bytes + disk.capacity_bytes / 4 => return None,
        _ => {
            let percent = (total_bytes * 100).checked_div(done_bytes).unwrap_or(0);
            used_bytes / 100 * percent.clamp(100, MAX_PROJECTION_PERCENT)
        }
    };
    Some((final_bytes + 2 * limits::reserve(2 * final_bytes)) / 3 * 4)
}

/// The free space that a failed download asks for. Nodes report it only in the message.
fn needed_bytes(error: &str) -> Option<u64> {
    let (_, rest) = error.split_once("MiB free and needs at least ")?;
    rest.split(' ')
        .next()?
        .parse::<u64>()
        .ok()?
        .checked_mul(MIB)
}
