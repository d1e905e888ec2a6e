//! The judgement of a member's health. Pure.
//!
//! A member can measure two kinds of faults. A *stall* is its own, so it asks the other voters, and
//! gets out of the way only if one of them is clearly better off. *Isolation* looks the same as a
//! lost quorum, so the member stays ready, and only stops holding on to its clients.

use std::time::Duration;

use flower_api::{
    limits::READY_LAG_MS,
    report::{
        Lifecycle,
        health::{Fault, FaultKind, WithdrawalReason},
    },
};
use flower_store::{
    Access, FileName,
    sabotage::{Fix, is_reverted},
};

use crate::wire::Trouble;

/// The seconds without progress that make a fault. An election takes two.
const FAULT: u64 = 5;
/// A member asks the others from this point, so that it has their answers in time.
const SUSPECT: u64 = 3;
/// The state file is written in the background, so a stall gets this much longer while no commit
/// waits for it.
const BACKGROUND_GRACE: u64 = 10;
/// One large entry can take this much longer to apply.
const APPLY_GRACE: u64 = 3;
/// A lagging follower releases its clients later, because moving them adds load elsewhere.
const LONG_LAG: u64 = 10;
/// A leader whose log has hung cannot even learn of its successor, so it exits in the end.
const EXIT: u64 = 60;
/// The time in which balancers notice that a member is not ready.
const BALANCER_DELAY: u64 = 5;
/// Calls wait for a quorum until this long after the last contact.
const QUORUM_WAIT: u64 = 7;
/// How long calls wait for the group on a member that is known to be no help.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// A disk is slow from this time for a flush on.
const SLOW_FLUSH: Duration = Duration::from_millis(250);
/// The operations of equal disks differ by less than this factor.
const SLOWER_FACTOR: u32 = 4;
const NO_QUORUM: &str = "no contact with a quorum";

/// The reads or the writes of one file.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileSigns {
    pub file: FileName,
    pub access: Access,
    /// The seconds that it has spent in slow operations, without a recovery.
    pub stalled: u64,
    /// For how long it has always had an unfinished operation.
    pub busy: u64,
}

/// What a member has measured. Numbers are seconds, unless they say otherwise.
#[derive(Debug, Clone)]
pub(super) struct Signs {
    pub lifecycle: Lifecycle,
    pub has_replayed: bool,
    /// Whether another member serves in its place, because its state file is damaged.
    pub is_damaged: bool,
    pub knows_leader: bool,
    /// Whether it leads other voters.
    pub leads: bool,
    /// Entries left to apply up to the first commit index; `None` until one is heard.
    pub backlog: Option<u64>,
    /// The last verdict's [`Verdict::is_caught_up`].
    pub was_caught_up: bool,
    /// Since the last contact with a quorum.
    pub silence: u64,
    /// Since the start of a member that has had none yet.
    pub unheard: u64,
    /// The age of the oldest commit that is not applied.
    pub lag: Duration,
    /// For how long commits in its log have waited and none was applied.
    pub apply_pause: u64,
    pub files: Vec<FileSigns>,
    /// Since any request thread last finished a task.
    pub threads_pause: u64,
    /// Whether half of the workers are in calls that cannot be interrupted.
    pub has_lost_workers: bool,
    /// For how long a follower has been unable to connect to its leader.
    pub leader_unreachable: Option<u64>,
    /// For how long most voters have said that of this leader.
    pub unreachable: u64,
    /// The operator's request, and its age.
    pub withdrawal: Option<(WithdrawalReason, u64)>,
    /// The least that the other voters have had of late; `None` without an answer.
    pub best_peer: Option<Trouble>,
    /// The same, without those whose disks are as slow as this member's.
    pub best_faster_peer: Option<Trouble>,
    /// Whether the other voters that can vote are a majority.
    pub others_can_elect: bool,
}

/// What follows from the signs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    pub fault: Option<Fault>,
    pub not_ready: Option<String>,
    /// Whether it asks its clients to reconnect.
    pub releases_clients: bool,
    pub ends_watches: bool,
    /// How long a new call may wait for the group, if less than until its deadline.
    pub wait_limit: Option<Duration>,
    pub lag: Duration,
    /// Whether it would be ready if no other member could take its place.
    pub(super) is_caught_up: bool,
    /// The length of its longest stall.
    pub(super) stall: u64,
    pub(super) trouble: Trouble,
    pub(super) asks_peers: bool,
    pub(super) hands_over: bool,
    /// Why the process must restart.
    pub(super) exit: Option<&'static str>,
}

/// Whether a member with `trouble` is clearly better off than one with a stall of this length. The
/// factor makes members that are equally slow wait twice as long before each further handover.
pub(super) fn is_healthier(trouble: u64, stall: u64) -> bool {
    trouble.saturating_mul(2) < stall
}

/// Whether a member whose log takes `flush_time` would do no better than one whose disk takes `own`.
/// How long each has been stalled is then a matter of chance.
pub(super) fn is_as_slow(flush_time: Duration, own: Duration) -> bool {
    flush_time >= SLOW_FLUSH && flush_time * SLOWER_FACTOR >= own
}

pub(super) fn judge(signs: &Signs) -> Verdict {
    let (stall, lag) = (longest_stall(signs), signs.lag.as_secs());
    let seconds = stall.seconds;
    let best = match stall.kind {
        FaultKind::DiskStalled => signs.best_faster_peer,
        _ => signs.best_peer,
    };
    let stall = (seconds >= FAULT).then_some(stall);
    let is_behind =
        |peer: Option<Trouble>, seconds| peer.is_some_and(|it| is_healthier(it.serving, seconds));
    // A leader without a successor still confirms reads.
    let has_successor = best.is_some_and(|it| is_healthier(it.leading, seconds))
        && (signs.others_can_elect || !is_mute(signs));
    let hands_over = signs.leads && stall.is_some() && has_successor;
    // The clients that still reach an unreachable leader are well served.
    let unfit = (stall.as_ref())
        .filter(|stall| is_behind(best, seconds) && stall.kind != FaultKind::Unreachable);
    let is_left_behind = !signs.leads && lag >= LONG_LAG && is_behind(signs.best_peer, lag);
    let isolation = isolation(signs).filter(|_| !is_reverted(Fix::IsolatedMemberReleases));
    let is_silent = isolation.is_some() && signs.silence >= FAULT;
    let behind = why_behind(signs);
    let (withdrawn, is_leaving) = match (signs.withdrawal, &isolation) {
        (Some((WithdrawalReason::Removal, age)), _) => (
            Some("about to be removed from the group".to_owned()),
            age >= BALANCER_DELAY,
        ),
        (Some((WithdrawalReason::Isolated, _)), Some(fault)) => (
            Some(format!("cut off from a group that serves: {fault}")),
            false,
        ),
        _ => (None, false),
    };
    let is_useless = unfit.is_some() || is_left_behind || isolation.is_some();
    let is_out = is_leaving || signs.is_damaged || signs.lifecycle == Lifecycle::Removed;
    let waits_briefly = signs.silence >= 2 && !is_reverted(Fix::IsolatedMemberReleases);
    Verdict {
        releases_clients: is_useless || is_out,
        // A follower that cannot call its leader still gets its entries.
        ends_watches: unfit.is_some() || is_left_behind || is_silent || is_out,
        wait_limit: match is_useless {
            true => Some(SHORT_WAIT),
            false => waits_briefly.then(|| Duration::from_secs(QUORUM_WAIT - signs.silence)),
        },
        lag: signs.lag,
        is_caught_up: behind.is_none(),
        stall: seconds,
        trouble: Trouble {
            serving: match behind.is_some() && lagging(signs).is_none() || withdrawn.is_some() {
                true => u64::MAX,
                false => seconds.max(lag).max(signs.silence),
            },
            leading: if may_lead(signs) { seconds } else { u64::MAX },
            is_mute: is_mute(signs),
        },
        asks_peers: seconds >= SUSPECT || (!signs.leads && lag + 2 >= LONG_LAG),
        hands_over,
        exit: why_exit(signs, hands_over),
        not_ready: (unfit.map(Fault::to_string)).or(behind).or(withdrawn),
        fault: (stall.or(isolation).or_else(|| unheard(signs))).or_else(|| lagging(signs)),
    }
}

fn is_mute(signs: &Signs) -> bool {
    let is_log_write = |it: &&FileSigns| it.file != FileName::State && it.access == Access::Write;
    (signs.files.iter().filter(is_log_write)).any(|file| file.stalled > 0)
}

fn may_lead(signs: &Signs) -> bool {
    let is_leaving = matches!(signs.withdrawal, Some((WithdrawalReason::Removal, _)));
    signs.lifecycle == Lifecycle::Member && !signs.is_damaged && !is_leaving
}

fn fault(kind: FaultKind, seconds: u64, detail: impl Into<String>) -> Fault {
    Fault {
        kind,
        seconds,
        detail: detail.into(),
    }
}

/// Lag alone is no stall, because a member that is busy or short of CPU has it too.
fn longest_stall(signs: &Signs) -> Fault {
    let others = [
        (
            FaultKind::Lagging,
            signs.apply_pause.saturating_sub(APPLY_GRACE),
            "it applies no commits",
        ),
        (
            FaultKind::Unreachable,
            // The followers have tried for a while before they tell.
            signs.unreachable + SUSPECT * u64::from(signs.unreachable > 0),
            "most voters cannot connect to this leader",
        ),
        (
            FaultKind::ThreadsStuck,
            signs.threads_pause,
            "its request threads are stuck",
        ),
    ];
    let is_watched = |kind| kind != FaultKind::Lagging || !is_reverted(Fix::StateFileWatched);
    let others = others.into_iter().filter(|(kind, ..)| is_watched(*kind));
    let other = others.max_by_key(|(_, seconds, _)| *seconds);
    let (kind, seconds, detail) = other.unwrap_or((FaultKind::Other, 0, ""));
    let disk = signs
        .files
        .iter()
        .map(|file| (file_stall(file, signs), file));
    // A stalled disk explains the other signs.
    match disk.max_by_key(|(stalled, _)| *stalled) {
        Some((stalled, file)) if stalled >= seconds.clamp(1, FAULT) => {
            let access = match file.access {
                Access::Read => "reads of",
                Access::Write => "writes to",
            };
            let detail = format!("the volume is not responding to {access} {}", file.file);
            fault(FaultKind::DiskStalled, stalled.max(seconds), detail)
        }
        _ => fault(kind, seconds, detail),
    }
}

fn file_stall(file: &FileSigns, signs: &Signs) -> u64 {
    let lag = signs.lag.as_secs();
    let stalled = match (file.file, file.access) {
        (FileName::State, _) if is_reverted(Fix::StateFileWatched) => return 0,
        (FileName::State, Access::Write) if lag < 2 => {
            file.stalled.saturating_sub(BACKGROUND_GRACE)
        }
        _ => file.stalled,
    };
    match (file.file, file.access) {
        // Many writes that are each a little slow hold up commits as much as one that hangs.
        (FileName::State, Access::Write) => stalled.max(file.busy.min(lag)),
        _ => stalled,
    }
}

fn isolation(signs: &Signs) -> Option<Fault> {
    if signs.silence >= FAULT {
        return Some(fault(FaultKind::NoQuorum, signs.silence, NO_QUORUM));
    }
    let (seconds, detail) = (signs.leader_unreachable?, "it cannot connect to its leader");
    Some(fault(FaultKind::LeaderUnreachable, seconds, detail))
}

/// Such a member is not ready in any case, so this is only reported.
fn unheard(signs: &Signs) -> Option<Fault> {
    (signs.unheard >= FAULT).then(|| fault(FaultKind::NoQuorum, signs.unheard, NO_QUORUM))
}

fn lagging(signs: &Signs) -> Option<Fault> {
    let detail = "it is behind in applying commits";
    (signs.lag > Duration::from_millis(READY_LAG_MS))
        .then(|| fault(FaultKind::Lagging, signs.lag.as_secs(), detail))
}

/// Why it has no current state to serve. Without a leader it keeps its last verdict, and a leader
/// may lag, or all members would leave the Service at once.
fn why_behind(signs: &Signs) -> Option<String> {
    let why = match (signs.lifecycle, signs.backlog) {
        _ if signs.is_damaged => "its state file is damaged",
        (Lifecycle::Uninitialized, _) => "not yet a member of a cluster",
        _ if !signs.has_replayed => "replaying the log",
        (Lifecycle::Joining, _) => "joining the group",
        (Lifecycle::Removed, _) => "removed from the group",
        (Lifecycle::Broken, _) => "data is unreadable",
        (Lifecycle::Member, None) => "no contact with a leader yet",
        (Lifecycle::Member, Some(entries @ 1..)) => {
            return Some(format!("catching up: {entries} entries left"));
        }
        _ if !signs.knows_leader && !signs.was_caught_up => "no contact with a leader yet",
        _ if !signs.knows_leader || signs.leads => return None,
        _ => return lagging(signs).map(|fault| format!("lagging by {} s", fault.seconds)),
    };
    Some(why.to_owned())
}

fn why_exit(signs: &Signs, hands_over: bool) -> Option<&'static str> {
    let has_hung = |signs: &FileSigns| {
        (signs.file, signs.access) == (FileName::Log, Access::Write) && signs.stalled >= EXIT
    };
    if signs.has_lost_workers {
        return Some(
            "half of the workers are stuck in calls that cannot be interrupted, so the process \
             must restart; the log identifies the bundle",
        );
    }
    (hands_over && signs.files.iter().any(has_hung)).then_some(
        "the log has not been flushed for more than a minute because the volume is unresponsive; \
         check the disk",
    )
}

#[cfg(test)]
mod tests;
