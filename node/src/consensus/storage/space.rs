//! Free space of the volume, looked at once a second off the tokio workers. The leader takes
//! no more mutations when its volume, or those of a majority, have less free than the reserve;
//! trims and reads go on. Below half of it a follower takes only entries that fit well: one that took
//! none could not follow a new leader, which has to write one before it can do anything. The build
//! of a deployment ends earlier, and whoever holds an old view for long lets go of it earlier.

use std::time::Duration;

use std::collections::BTreeSet;

use flower_api::{MemberId, limits, report::Disk};
use flower_store::{LogRecord, Payload};
use tokio::sync::watch;

use crate::env::{Env, Fatal, LaneId};

const EVERY: Duration = Duration::from_secs(1);
/// Of the reserve, one part of so many is never given to entries.
const LAST_PART: u64 = 8;
/// What is large takes about so many times its size: in the log, in the state, and beside what it
/// replaces there.
const WRITTEN: u64 = 4;
/// What is small takes a page of the state's file, when it is not beside others.
const PAGE: u64 = 4_096;

/// Bytes that an entry may take on a volume, at most.
pub(crate) fn cost(record: &LogRecord) -> u64 {
    let writes: usize = match &record.payload {
        Payload::Entry(entry) => entry.patches.iter().map(|p| p.writes().len()).sum(),
        _ => 0,
    };
    (record.size() * WRITTEN).saturating_add(writes as u64 * PAGE)
}

/// The last look; cheap to clone.
#[derive(Clone)]
pub(crate) struct Space(watch::Receiver<Disk>);

impl Space {
    /// Looks once, then goes on looking in a task until the node stops.
    pub(crate) async fn watch(env: &Env) -> Self {
        let (send, seen) = watch::channel(look(env).await.unwrap_or_default());
        let task_env = env.clone();
        env.tasks.spawn("space", async move {
            keep_looking(&task_env, &send).await;
            Ok::<(), Fatal>(())
        });
        Self(seen)
    }

    pub(crate) fn disk(&self) -> Disk {
        *self.0.borrow()
    }

    /// Whether less is free than the reserve; false when nobody knows.
    pub(crate) fn is_low(&self) -> bool {
        is_low(&self.disk())
    }

    /// How many entries a follower takes, the first ones first, given what each may take on its
    /// volume. Looks anew: much may be written within a second.
    ///
    /// # Errors
    /// Why it takes none.
    pub(crate) async fn takes(&self, env: &Env, costs: &[u64]) -> Result<usize, String> {
        let disk = look(env).await.unwrap_or_else(|| self.disk());
        match why_full(&disk) {
            None => Ok(costs.len()),
            Some(why) => Some(fitting(&disk, costs)).filter(|n| *n > 0).ok_or(why),
        }
    }
}

/// Until when an old view may be held, by an image or an export. All that is replaced meanwhile
/// stays in the state's file, which seldom shrinks when the view is gone.
#[derive(Debug)]
pub struct Hold {
    seen: watch::Receiver<Disk>,
    /// Down to so many free bytes.
    floor: u64,
}

impl Space {
    /// For a view that is taken now.
    pub(crate) fn hold(&self) -> Hold {
        Hold {
            seen: self.0.clone(),
            floor: floor(&self.disk()),
        }
    }

    /// Why no image is sent, which is begun again and again until it arrives.
    pub(crate) fn refuses_to_send(&self) -> Option<String> {
        refuses_to_send(&self.disk())
    }
}

impl Hold {
    /// Resolves when the view must be let go of, with the reason, for people.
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
            // Nobody looks any more: the node stops.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Down to how many free bytes a view is held that is taken now: to twice the reserve, or, when
/// there is little more than that, until half of what is above the reserve is used up. A little
/// may always be used: an export is the way out of a full volume.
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

/// Why nothing large is written to a volume; `None` while there is room, or when nobody knows.
pub(crate) fn why_full(disk: &Disk) -> Option<String> {
    is_full(disk).then(|| {
        format!(
            "the volume has {} MiB free, less than half of the reserve of {} MiB; enlarge it or free space on it",
            disk.free_bytes >> 20,
            disk.reserve_bytes >> 20
        )
    })
}

/// Why an image is not begun that would take the reserve. Its file becomes larger than what is
/// stored in it, by how much nobody knows before: this tells only what surely does not fit.
pub(crate) fn refuses_image(disk: &Disk, stored_bytes: u64) -> Option<String> {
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

/// Below this much free, the build of a deployment ends. What it took of the volume stays with the
/// files, for new rows, and would not end the refusal of mutations: it must end before that.
pub(crate) fn least_to_build(disk: &Disk) -> u64 {
    disk.reserve_bytes
        .saturating_add(*limits::RESERVE_BYTES.start())
}

/// Whether less is free than that; false when nobody knows.
pub(crate) fn is_short(disk: &Disk) -> bool {
    disk.capacity_bytes > 0 && disk.free_bytes < least_to_build(disk)
}

/// The other half is for what is on its way when the leader stops taking mutations, for trims, and
/// for what a new leader writes.
fn is_full(disk: &Disk) -> bool {
    is_low(disk) && disk.free_bytes < disk.reserve_bytes / 2
}

/// How many of these, together, leave the last part of the reserve free. Those that cost nothing
/// always do.
fn fitting(disk: &Disk, costs: &[u64]) -> usize {
    let room = disk.free_bytes.checked_sub(disk.reserve_bytes / LAST_PART);
    let mut all: u64 = 0;
    let fits = costs.iter().take_while(|cost| {
        all = all.saturating_add(**cost);
        all == 0 || room.is_some_and(|room| all <= room)
    });
    fits.count()
}

/// Members without room for mutations: the leader, or a majority of the voters.
pub(crate) fn without_room(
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

async fn keep_looking(env: &Env, send: &watch::Sender<Disk>) {
    loop {
        tokio::select! {
            () = env.tick(EVERY) => {}
            () = env.tasks.stopping() => return,
        }
        if let Some(disk) = look(env).await {
            send.send_replace(disk);
        }
    }
}

/// Looks now; `None` when the system does not say.
pub(crate) async fn look(env: &Env) -> Option<Disk> {
    let disk = env.disk.clone();
    match env.run_on(LaneId::Files, move || disk.space()).await {
        Ok(Ok(space)) => Some(Disk {
            capacity_bytes: space.capacity,
            free_bytes: space.free,
            reserve_bytes: limits::reserve(space.capacity),
        }),
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot read the volume's free space");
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
    fn only_a_known_volume_can_have_too_little() {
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
        // A build ends before mutations are refused.
        let short = disk(limits::GIB, 120 * limits::MIB);
        assert!(is_short(&short) && !is_low(&short) && !is_short(&disk(0, 0)));
        assert!(!is_short(&disk(limits::GIB, limits::GIB / 2)));
    }

    #[test]
    fn the_less_is_free_the_smaller_are_the_entries_that_are_taken() {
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
    fn an_image_must_fit_above_the_reserve() {
        let disk = |capacity_bytes| Disk {
            capacity_bytes,
            free_bytes: 100 * limits::MIB,
            reserve_bytes: 64 * limits::MIB,
        };
        let refused = |disk, mib| refuses_image(&disk, mib * limits::MIB).is_some();
        assert!(!refused(disk(limits::GIB), 36) && refused(disk(limits::GIB), 37));
        assert!(!refused(disk(0), 200), "nobody knows");
    }

    #[test]
    fn a_view_is_held_for_long_only_while_there_is_room_above_the_reserve() {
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
    fn mutations_need_room_at_the_leader_and_at_a_majority() {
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
            let got = without_room(MemberId(1), &set(voters), &set(low));
            assert_eq!(got, set(expected), "{voters:?} {low:?}");
        }
    }
}
