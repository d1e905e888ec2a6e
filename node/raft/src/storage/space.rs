//! Monitors free disk space once a second, off the tokio workers.
//!
//! The leader rejects mutations when it, or a majority of the voters, has less free space than the
//! reserve. Trims and reads continue. Below half the reserve, a follower accepts only entries that
//! fit comfortably. It cannot reject them all, because a new leader must commit an entry before it
//! can do anything. Backfills are aborted and long-lived views are released at higher thresholds.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use flower_api::{MemberId, limits, report::Disk};
use flower_runtime::env::{Env, Fatal, ThreadId};
use flower_store::{FileName, LogRecord, Payload};
use parking_lot::Mutex;
use tokio::sync::watch;

const EVERY: Duration = Duration::from_secs(1);
/// Entries never use the last `1 / LAST_PART` of the reserve.
const LAST_PART: u64 = 8;
/// Space amplification of large writes: a copy in the log, one in the state, and the data that it
/// replaces.
const AMPLIFICATION: u64 = 4;
/// An isolated small write takes a whole page of the state file.
const PAGE: u64 = 4_096;

/// An upper bound on the disk space that an entry takes.
pub(crate) fn cost(record: &LogRecord) -> u64 {
    let writes: usize = match &record.payload {
        Payload::Entry(entry) => entry.patches.iter().map(|p| p.writes().len()).sum(),
        _ => 0,
    };
    (record.size() * AMPLIFICATION).saturating_add(writes as u64 * PAGE)
}

/// A volume, and the parts of it that the two large files take.
#[derive(Clone, Copy, Default)]
pub(crate) struct Measurement {
    pub disk: Disk,
    pub log_bytes: u64,
    pub state_bytes: u64,
}

/// The latest measurement. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Space {
    seen: watch::Receiver<Disk>,
    latest: Arc<Mutex<Measurement>>,
}

impl Space {
    /// Measures once, then keeps measuring in a task until the node stops.
    pub(crate) async fn watch(env: &Env) -> Self {
        let first = measure(env).await.unwrap_or_default();
        let (send, seen) = watch::channel(first.disk);
        let latest = Arc::new(Mutex::new(first));
        let (task_env, shared) = (env.clone(), latest.clone());
        env.tasks.spawn("space", async move {
            keep_looking(&task_env, &send, &shared).await;
            Ok::<(), Fatal>(())
        });
        Self { seen, latest }
    }

    pub(crate) fn latest(&self) -> Measurement {
        *self.latest.lock()
    }

    /// Measures now, and makes that the [latest](Self::latest) measurement.
    pub(crate) async fn refresh(&self, env: &Env) -> Measurement {
        if let Some(measurement) = measure(env).await {
            *self.latest.lock() = measurement;
        }
        self.latest()
    }

    pub(crate) fn disk(&self) -> Disk {
        *self.seen.borrow()
    }

    /// The volume's used bytes, without the log's file.
    pub(crate) fn used_beside_log(&self) -> u64 {
        let Measurement {
            disk, log_bytes, ..
        } = self.latest();
        disk.capacity_bytes
            .saturating_sub(disk.free_bytes + log_bytes)
    }

    /// Whether free space is below the reserve; false if unknown.
    pub(crate) fn is_low(&self) -> bool {
        is_low(&self.disk())
    }

    /// How many leading entries a follower accepts, given the disk cost of each. Measures again,
    /// because a lot can be written within a second.
    ///
    /// # Errors
    /// The reason, if it accepts none.
    pub(crate) async fn takes(&self, env: &Env, costs: &[u64]) -> Result<usize, String> {
        let disk = measure_disk(env).await.unwrap_or_else(|| self.disk());
        match why_full(&disk) {
            None => Ok(costs.len()),
            Some(why) => Some(fitting(&disk, costs)).filter(|n| *n > 0).ok_or(why),
        }
    }
}

/// The disk space limit for a long-lived view, such as that of a snapshot or export. The view pins
/// every page replaced meanwhile, and the state file rarely shrinks after its release.
#[derive(Debug)]
pub struct Hold {
    seen: watch::Receiver<Disk>,
    /// The view must be released when free space falls to this many bytes.
    floor: u64,
}

impl Space {
    /// The limit for a view taken now.
    pub(crate) fn hold(&self) -> Hold {
        Hold {
            seen: self.seen.clone(),
            floor: floor(&self.disk()),
        }
    }

    /// Why no snapshot can be sent now, if so. openraft retries until one is delivered.
    pub(crate) fn refuses_to_send(&self) -> Option<String> {
        refuses_to_send(&self.disk())
    }
}

impl Hold {
    /// Resolves with a human-readable reason when the view must be released.
    pub async fn ended(mut self) -> String {
        let floor = self.floor;
        let low = self.seen.wait_for(|disk| disk.free_bytes < floor).await;
        match low.map(|disk| *disk) {
            Ok(disk) => format!(
                "cancelled because concurrent writes grow the state file: the volume has {} \
                 MiB free and reserves {} MiB; enlarge it or free space on it",
                disk.free_bytes >> 20,
                disk.reserve_bytes >> 20
            ),
            // The monitor has ended, so the node is stopping.
            Err(_) => std::future::pending().await,
        }
    }
}

/// The free space at which a view taken now must be released. This is twice the reserve or, when
/// little more than that is free, the point at which half the space above the reserve is used. A
/// small allowance always remains, because an export is the way to rescue data from a full volume.
fn floor(disk: &Disk) -> u64 {
    let above = disk.free_bytes.saturating_sub(disk.reserve_bytes);
    let used = (above / 2).max(disk.reserve_bytes / 8);
    let floor = disk.free_bytes.saturating_sub(used);
    floor.min(2 * disk.reserve_bytes)
}

fn refuses_to_send(disk: &Disk) -> Option<String> {
    let needed = disk.reserve_bytes + disk.reserve_bytes / 2;
    (disk.capacity_bytes > 0 && disk.free_bytes < needed).then(|| {
        format!(
            "concurrent writes would grow the state file: the volume has {} MiB free, and \
             sending a snapshot needs at least {} MiB; enlarge it or free space on it",
            disk.free_bytes >> 20,
            needed.div_ceil(1 << 20)
        )
    })
}

/// Why large writes are rejected; `None` if there is space or free space is unknown.
pub(crate) fn why_full(disk: &Disk) -> Option<String> {
    is_full(disk).then(|| {
        format!(
            "the volume has {} MiB free, less than half of the reserve of {} MiB; enlarge it or free space on it",
            disk.free_bytes >> 20,
            disk.reserve_bytes >> 20
        )
    })
}

/// Rejects a snapshot that would use the reserve. Its file will exceed its contents by an unknown
/// amount, so this catches only snapshots that certainly do not fit.
pub(crate) fn refuses_snapshot(disk: &Disk, stored_bytes: u64) -> Option<String> {
    let needed = stored_bytes.saturating_add(disk.reserve_bytes);
    (disk.capacity_bytes > 0 && disk.free_bytes < needed).then(|| {
        format!(
            "a snapshot of {} MiB does not fit beside the state: the volume has {} MiB free \
             and reserves {} MiB; enlarge it or free space on it",
            stored_bytes.div_ceil(1 << 20),
            disk.free_bytes >> 20,
            disk.reserve_bytes >> 20
        )
    })
}

fn is_low(disk: &Disk) -> bool {
    disk.capacity_bytes > 0 && disk.free_bytes < disk.reserve_bytes
}

/// The free space below which a backfill is aborted. Aborting does not shrink the files (new rows
/// reuse the space), so it must happen before mutations start being rejected.
pub fn least_to_build(disk: &Disk) -> u64 {
    disk.reserve_bytes
        .saturating_add(*limits::RESERVE_BYTES.start())
}

/// Whether free space is below [`least_to_build`]; false if unknown.
pub(crate) fn is_short(disk: &Disk) -> bool {
    disk.capacity_bytes > 0 && disk.free_bytes < least_to_build(disk)
}

/// Whether less than half the reserve is free. The other half is for entries in flight when the
/// leader stops accepting mutations, for trims, and for a new leader's entries.
fn is_full(disk: &Disk) -> bool {
    is_low(disk) && disk.free_bytes < disk.reserve_bytes / 2
}

/// How many leading entries fit without using the last part of the reserve. Entries with zero cost
/// always fit.
fn fitting(disk: &Disk, costs: &[u64]) -> usize {
    let spare = disk.free_bytes.checked_sub(disk.reserve_bytes / LAST_PART);
    let mut all: u64 = 0;
    let fits = costs.iter().take_while(|cost| {
        all = all.saturating_add(**cost);
        all == 0 || spare.is_some_and(|spare| all <= spare)
    });
    fits.count()
}

/// The members whose lack of space blocks mutations: the leader, or a majority of the voters.
pub(crate) fn without_space(
    leader: MemberId,
    voters: &BTreeSet<MemberId>,
    low: &BTreeSet<MemberId>,
) -> BTreeSet<MemberId> {
    let low: BTreeSet<MemberId> = voters.intersection(low).copied().collect();
    if low.contains(&leader) || low.len() * 2 > voters.len() {
        low
    } else {
        BTreeSet::new()
    }
}

async fn keep_looking(env: &Env, send: &watch::Sender<Disk>, latest: &Mutex<Measurement>) {
    loop {
        tokio::select! {
            () = env.tick(EVERY) => {}
            () = env.tasks.stopping() => return,
        }
        if let Some(measurement) = measure(env).await {
            *latest.lock() = measurement;
            send.send_replace(measurement.disk);
        }
    }
}

/// Measures free space now; `None` if the system does not report it.
pub async fn measure_disk(env: &Env) -> Option<Disk> {
    measure(env).await.map(|measurement| measurement.disk)
}

async fn measure(env: &Env) -> Option<Measurement> {
    let disk = env.disk.clone();
    let read = move || {
        let files = [FileName::Log, FileName::State].map(|file| disk.allocated(file).unwrap_or(0));
        disk.space().map(|space| (space, files))
    };
    match env.run_on(ThreadId::Files, read).await {
        Ok(Ok((space, [log_bytes, state_bytes]))) => {
            let disk = Disk {
                capacity_bytes: space.capacity,
                free_bytes: space.free,
                reserve_bytes: limits::reserve(space.capacity),
            };
            Some(Measurement {
                disk,
                log_bytes,
                state_bytes,
            })
        }
        Ok(Err(error)) => {
            warn!(%error, "cannot read the volume's free space");
            None
        }
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flower_api::Revision;
    use flower_engine::{Entry, EntryKind, PatchBuilder};
    use flower_store::LogPosition;

    use super::*;

    #[test]
    fn unknown_free_space_is_never_low() {
        let disk = |capacity_bytes, free_bytes| Disk {
            capacity_bytes,
            free_bytes,
            reserve_bytes: limits::reserve(capacity_bytes),
        };
        assert!(!is_low(&disk(0, 0)) && !is_full(&disk(0, 0)));
        assert!(!is_low(&disk(limits::GIB, limits::GIB / 2)));
        let low = disk(limits::GIB, 50 * limits::MIB);
        assert!(is_low(&low) && !is_full(&low));
        assert!(is_full(&disk(limits::GIB, 25 * limits::MIB)));
        // A backfill is aborted before mutations are rejected.
        let short = disk(limits::GIB, 120 * limits::MIB);
        assert!(is_short(&short) && !is_low(&short) && !is_short(&disk(0, 0)));
        assert!(!is_short(&disk(limits::GIB, limits::GIB / 2)));
    }

    #[test]
    fn accepts_smaller_entries_as_free_space_shrinks() {
        let known = 0;
        for (free_mib, costs, expected) in [
            (31, [known, 16 * limits::MIB], 2),
            (20, [known, 16 * limits::MIB], 1),
            (20, [4 * limits::MIB, 4 * limits::MIB], 2),
            (20, [4 * limits::MIB, 10 * limits::MIB], 1),
            (9, [4 * limits::MIB, 1_000], 0),
            (9, [1_000, 4 * limits::MIB], 1),
            (7, [1_000, known], 0),
            (7, [known, known], 2),
        ] {
            let disk = Disk {
                capacity_bytes: limits::GIB,
                free_bytes: free_mib * limits::MIB,
                reserve_bytes: 64 * limits::MIB,
            };
            assert_eq!(fitting(&disk, &costs), expected, "{free_mib} {costs:?}");
        }
        // Each of many small changes may rewrite a page of its own.
        let mut patch = PatchBuilder::new();
        for n in 0..100_u8 {
            patch.put(flower_engine::Space::Data, vec![n], vec![n]);
        }
        let record = LogRecord {
            position: LogPosition::default(),
            payload: Payload::Entry(Arc::new(Entry {
                kind: EntryKind::Mutations,
                patches: vec![Arc::new(patch.seal())],
                revision: Revision(1),
                stamp_ms: 1,
            })),
        };
        assert!(cost(&record) > 100 * PAGE);
    }

    #[test]
    fn a_snapshot_must_fit_above_the_reserve() {
        let disk = |capacity_bytes| Disk {
            capacity_bytes,
            free_bytes: 100 * limits::MIB,
            reserve_bytes: 64 * limits::MIB,
        };
        let refused = |disk, mib| refuses_snapshot(&disk, mib * limits::MIB).is_some();
        assert!(!refused(disk(limits::GIB), 36) && refused(disk(limits::GIB), 37));
        assert!(!refused(disk(0), 200), "nobody knows");
    }

    #[test]
    fn long_lived_views_need_free_space_above_the_reserve() {
        for (free_bytes, expected, sends) in [
            (50_000, 2_000, true),
            (3_000, 2_000, true),
            (2_000, 1_500, true),
            (1_500, 1_250, true),
            (1_499, 1_250, false),
            (1_000, 875, false),
            (0, 0, false),
        ] {
            let disk = Disk {
                capacity_bytes: 100_000,
                free_bytes,
                reserve_bytes: 1_000,
            };
            assert_eq!(floor(&disk), expected, "{disk:?}");
            assert_eq!(refuses_to_send(&disk).is_none(), sends, "{disk:?}");
        }
        let unknown = Disk::default();
        assert_eq!((floor(&unknown), refuses_to_send(&unknown)), (0, None));
    }

    #[test]
    fn mutations_need_free_space_on_the_leader_and_a_majority() {
        let set = |ids: &[u64]| ids.iter().map(|id| MemberId(*id)).collect();
        for (voters, low, expected) in [
            (&[1, 2, 3][..], &[][..], &[][..]),
            (&[1, 2, 3], &[2], &[]),
            (&[1, 2, 3], &[2, 9], &[]),
            (&[1, 2, 3], &[2, 3], &[2, 3]),
            (&[1, 2, 3], &[1], &[1]),
            (&[1, 2, 3, 4, 5], &[2, 3], &[]),
            (&[1], &[1], &[1]),
        ] {
            let got = without_space(MemberId(1), &set(voters), &set(low));
            assert_eq!(got, set(expected), "{voters:?} {low:?}");
        }
    }
}
