//! Rolling compaction. The node stores the request and compacts at its next start; the rollout
//! restarts any pod with a pending request. Pure.

use flower_api::{
    capacity::{CompactionResult, StorageFormat},
    report::Footprint,
};

use super::{Facts, Hold, Verdict, replacement, tasks::Task};
use crate::{conditions::Reason, controller::observe::raft_view::RaftView, labels, names::Ordinal};

/// Pause after a failed compaction.
const RETRY_SECONDS: i64 = 6 * 3_600;
/// Pause after a successful one, unless half of the data has been deleted since.
const COOLDOWN_SECONDS: i64 = 3_600;
/// Without room to compact, a member is replaced only if its file is this many times the size of
/// a compacted copy. Otherwise its successor could qualify too, and so on forever.
const REPLACEMENT_GAIN: f64 = 2.5;

fn has_space(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    facts
        .disk(ordinal)
        .zip(facts.capacity(ordinal))
        .is_none_or(|(disk, capacity)| disk.free_bytes >= capacity.compaction_needs_bytes)
}

fn bloated(facts: Facts<'_>, ordinal: Ordinal) -> Option<bool> {
    let policy = facts.cluster.capacity.compaction?;
    let capacity = facts.capacity(ordinal)?;
    let report = facts.observed.report(ordinal)?;
    let (used, [file_bytes, _]) = (&report.footprint, report.disk_bytes());
    let file = file_bytes as f64;
    let encoded = report
        .resources
        .and_then(|resources| resources.encoded_bytes);
    Some(
        file_bytes >= policy.min_file_bytes
            && file > policy.ratio * encoded.unwrap_or(used.stored_bytes) as f64
            && capacity
                .compaction
                .last
                .as_ref()
                .is_none_or(|last| worth_repeating(facts, last, used, file))
            && (has_space(facts, ordinal)
                || file > REPLACEMENT_GAIN * capacity.compaction_needs_bytes as f64),
    )
}

/// Whether the pod could not convert its file when it started, and may try again.
fn unconverted(facts: Facts<'_>, ordinal: Ordinal) -> Option<bool> {
    let last = facts.capacity(ordinal)?.compaction.last.as_ref();
    let failed = last.filter(|last| last.error.is_some());
    let age =
        |last: &CompactionResult| facts.observed.now.as_second() - (last.at_ms / 1_000) as i64;
    let report = facts.observed.report(ordinal)?;
    let resources = report.resources?;
    // Files are converted in one direction only, whatever else the spec or a node asks for.
    let wants_dense = facts.cluster.capacity.format == Some(StorageFormat::Dense);
    let is_behind = (wants_dense && resources.storage_format != Some(StorageFormat::Dense))
        || report.integrity.as_ref().is_some_and(|one| !one.checksums);
    Some(
        resources.conversion_pending
            && is_behind
            && failed.is_none_or(|last| age(last) >= RETRY_SECONDS),
    )
}

/// Whether the last result suggests that another compaction would at least halve the file.
fn worth_repeating(facts: Facts<'_>, last: &CompactionResult, used: &Footprint, file: f64) -> bool {
    let age = facts.observed.now.as_second() - (last.at_ms / 1_000) as i64;
    if last.error.is_some() {
        return age >= RETRY_SECONDS;
    }
    let scale = used.stored_bytes as f64 / last.stored_bytes.max(1) as f64;
    // A nearly empty file is mostly fixed overhead, which does not scale with the data.
    let ceiling = last.after_bytes + 2 * used.stored_bytes;
    let expected = (last.after_bytes as f64 * scale).min(ceiling as f64);
    file > 2.0 * expected && (age >= COOLDOWN_SECONDS || scale <= 0.5)
}

/// The member to compact now. Nothing starts until the previous one is back.
pub(super) fn candidate(facts: Facts<'_>, view: &RaftView) -> Option<Ordinal> {
    let automatic = facts.cluster.replicas > 1 && view.build.is_none();
    facts
        .ordinals()
        .filter(|at| {
            facts
                .capacity(*at)
                .is_some_and(|one| !one.compaction.pending)
        })
        .filter(|at| {
            facts.requested(*at, labels::COMPACT)
                || (automatic
                    && [bloated, unconverted]
                        .iter()
                        .any(|due| due(facts, *at) == Some(true)))
        })
        .filter(|at| {
            (0..facts.cluster.replicas)
                .all(|other| other == *at || replacement::healthy(facts, view, other))
        })
        // A replacement may be blocked, and must not hold up members that have room.
        .min_by_key(|at| (!has_space(facts, *at), *at == view.leader_ordinal))
}

pub(super) fn task(facts: Facts<'_>, view: &RaftView) -> Option<Task> {
    let ordinal = candidate(facts, view).filter(|ordinal| has_space(facts, *ordinal))?;
    Some(Task::Compact {
        ordinal,
        member: facts.observed.member(ordinal)?,
    })
}

pub(super) fn needs_restart(facts: Facts<'_>, ordinal: Ordinal) -> Option<&'static str> {
    facts
        .capacity(ordinal)?
        .compaction
        .pending
        .then_some("a compaction is scheduled")
}

/// Reports the next compaction, or replaces a member that has no room for one.
pub(super) fn next(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let Some(ordinal) = candidate(facts, view) else {
        return Verdict::Pass;
    };
    let pod = facts.pod(ordinal);
    if has_space(facts, ordinal) {
        return Verdict::Wait(Hold::new(
            Reason::CompactionDue,
            format!("pod {pod} is compacted next"),
        ));
    }
    let requested = facts
        .observed
        .claims
        .get(&ordinal)
        .and_then(|claim| claim.requested);
    if requested > Some(facts.cluster.capacity.volume_bytes) {
        let message = format!(
            "pod {pod} has no room to compact, and a new volume would be smaller than its current one; raise spec.storage.size"
        );
        return Verdict::Wait(Hold::new(Reason::CompactionBlocked, message));
    }
    replacement::replace(
        facts,
        view,
        ordinal,
        "it has no room for a compaction",
        Reason::CompactionBlocked,
    )
}
