//! Random operations on the log and the state, on a disk that loses power at a random point.
//! Afterwards all durable data is present, nothing unexpected is, and opening never scans the data.

use std::{collections::BTreeMap, process::Command, sync::Arc};

use bytes::Bytes;
use flower_api::capacity::StorageFormat;
use flower_store::{
    Bounds, DirSettings, Disk, Fatal, FileName, LogPosition, LogRecord, OpenDir, Received,
    Receiving, ScrubProgress, SimDisk, SnapshotReader, StateView, Totals, sim_disk::Fault,
};

use crate::common::{SeededRng, committed, open_dir_with, open_state, padded, scrub, settings};

const ENTRIES: u64 = 480;
/// Power cuts per disk.
const LIVES: u64 = 5;
/// A page cache so small that applying entries writes to the disk.
const LITTLE: u64 = 64 << 10;
/// A page cache that never fills, so that redb reports every failed write.
const AMPLE: u64 = 64 << 20;
/// The variable that sets the number of power cuts in a campaign. The default is small.
const CUTS: &str = "FLOWER_POWER_CUTS";
/// The variable that sets a campaign's first seed. Each seed is one disk, with [`LIVES`] cuts.
const FIRST_SEED: &str = "FLOWER_POWER_CUTS_FIRST_SEED";
/// The variable that names the file for the results.
const KEEP: &str = "FLOWER_POWER_CUTS_KEEP";

/// The group's committed history, as the views of a state that applied it without faults.
struct CommittedHistory {
    views: Vec<Arc<StateView>>,
}

impl CommittedHistory {
    fn new() -> Self {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(0));
        let mut state = open_state(&disk);
        let views = (0..ENTRIES)
            .map(|index| {
                let record = committed(index);
                state.apply(record.position, &record.payload).unwrap();
                state.view()
            })
            .collect();
        Self { views }
    }

    fn totals(&self, applied: Option<LogPosition>) -> Totals {
        applied.map_or_else(Totals::default, |p| *self.views[p.index as usize].totals())
    }
}

/// Counts of rare cases that a campaign must reach to be meaningful.
#[derive(Debug, Default, Clone, Copy)]
struct Coverage {
    lost_flush: u32,
    unacknowledged_flush: u32,
    unacknowledged_checkpoint: u32,
    finished_install: u32,
    replay: u32,
    installs: u32,
    purges: u32,
}

/// The operation that a power cut interrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    /// No disk operation. Only data held in memory is lost.
    Nothing,
    Flush,
    Apply,
    Checkpoint,
    Purge,
    Install,
}

/// The campaign's report: power cuts by interrupted operation, and their outcomes.
#[derive(Debug, Default)]
struct Cuts {
    by: BTreeMap<Operation, u64>,
    reached: Coverage,
    steps: u64,
}

impl Cuts {
    fn of(&self, operation: Operation) -> u64 {
        self.by.get(&operation).copied().unwrap_or(0)
    }

    /// The failure counts are always zero, because any loss, inconsistency or failure to open ends
    /// the campaign.
    fn json(&self) -> String {
        let by = self.by.iter();
        let by: Vec<_> = by
            .map(|(operation, n)| format!("\"{operation:?}\": {n}"))
            .collect();
        format!(
            "{{\"commit\": \"{}\", \"cuts\": {}, \"steps\": {}, \"by\": {{{}}}, \"lost\": 0, \
             \"inconsistent\": 0, \"notOpened\": 0}}",
            commit(),
            self.by.values().sum::<u64>(),
            self.steps,
            by.join(", ")
        )
    }
}

/// The commit that is checked out.
fn commit() -> String {
    let requested = Command::new("git")
        .args(["rev-parse", "--short=12", "HEAD"])
        .output();
    let response = requested.ok().filter(|response| response.status.success());
    let text = response.and_then(|response| String::from_utf8(response.stdout).ok());
    text.map_or_else(|| "unknown".into(), |text| text.trim().to_owned())
}

/// The log data that a flush makes durable.
#[derive(Debug, Clone, PartialEq, Default)]
struct LogContent {
    bounds: Bounds,
    records: Vec<LogRecord>,
    vote: Option<Bytes>,
}

/// A power cut can also hit a read, because redb writes pages to evict them from a full cache.
fn content(open: &OpenDir) -> Result<LogContent, Fatal> {
    let reader = open.log.reader();
    Ok(LogContent {
        bounds: reader.bounds(),
        records: reader.get(0..u64::MAX, u64::MAX)?,
        vote: reader.vote(),
    })
}

/// The period between two power cuts, with the states that reopening may find.
struct Life<'a> {
    sim: SimDisk,
    open: OpenDir,
    truth: &'a CommittedHistory,
    rng: SeededRng,
    /// The log as of the last flush, and as an interrupted flush may have left it.
    log: Vec<LogContent>,
    /// The same for checkpoints and snapshot installs.
    applied: Vec<Option<LogPosition>>,
    /// Length of the committed history that this node holds. Any later entries are uncommitted ones
    /// from an older leader.
    good: u64,
    votes: u64,
    operation: Operation,
}

impl<'a> Life<'a> {
    fn new(sim: SimDisk, open: OpenDir, truth: &'a CommittedHistory, seed: u64) -> Self {
        let log = vec![content(&open).unwrap()];
        let applied = vec![open.state.applied()];
        let good = open.log.reader().bounds().last.map_or(0, |p| p.index + 1);
        let mut life = Self {
            sim,
            open,
            truth,
            rng: SeededRng(seed.wrapping_mul(2) | 1),
            log,
            applied,
            good,
            votes: 0,
            operation: Operation::Nothing,
        };
        life.good = life.good_length();
        life
    }

    /// Length of the log prefix that matches the committed history.
    fn good_length(&self) -> u64 {
        let content = content(&self.open).unwrap();
        let start = content.bounds.purged.map_or(0, |p| p.index + 1);
        let good = content
            .records
            .iter()
            .take_while(|r| **r == committed(r.position.index));
        start + good.count() as u64
    }

    fn next_applied(&self) -> u64 {
        self.open.state.applied().map_or(0, |p| p.index + 1)
    }

    fn step(&mut self) -> Result<(), Fatal> {
        self.operation = Operation::Nothing;
        match self.rng.below(21) {
            0..=5 => self.append(),
            6..=8 => self.flush(),
            9..=13 => self.apply(),
            14 => self.append_junk(),
            15 => self.truncate_junk(),
            16 => self.checkpoint(true),
            17..=19 => self.purge(),
            _ if self.rng.below(4) == 0 => self.install(),
            _ => self.vote(),
        }
    }

    fn append(&mut self) -> Result<(), Fatal> {
        self.truncate_junk()?;
        let upto = (self.good + 1 + self.rng.below(4)).min(ENTRIES);
        self.open.log.append((self.good..upto).map(committed));
        self.good = self.good.max(upto);
        Ok(())
    }

    fn append_junk(&mut self) -> Result<(), Fatal> {
        let last = self.open.log.reader().bounds().last;
        let next = last.map_or(0, |p| p.index + 1);
        // An entry with its predecessor's term that is never committed.
        let term = last.map_or(1, |p| p.term);
        self.open.log.append([padded(term, next, 300)]);
        Ok(())
    }

    fn truncate_junk(&mut self) -> Result<(), Fatal> {
        self.open.log.truncate_after(self.good.checked_sub(1))
    }

    fn flush(&mut self) -> Result<(), Fatal> {
        self.flush_as(Operation::Flush)
    }

    fn flush_as(&mut self, operation: Operation) -> Result<(), Fatal> {
        self.operation = operation;
        self.log.push(self.read_log()?);
        self.open.log.flush()?;
        // The flush succeeded, even if reading it back fails.
        self.log.drain(..self.log.len() - 1);
        Ok(())
    }

    fn apply(&mut self) -> Result<(), Fatal> {
        self.operation = Operation::Apply;
        // A quorum has committed these entries, so the local log need not be flushed.
        let from = self.next_applied();
        let mut upto = (from + self.rng.below(6)).min(self.good);
        // Only a long run of entries fills the write buffer, whose commit touches the disk.
        if self.rng.below(4) == 0 {
            (0..24).try_for_each(|_| self.append())?;
            upto = self.good;
        }
        for index in from..upto {
            let record = committed(index);
            self.open.state.apply(record.position, &record.payload)?;
            let totals = self.truth.totals(Some(record.position));
            let view = self.open.state.view();
            let counted = view.try_totals().map_err(|e| Fatal::new(e.to_string()))?;
            assert_eq!(*counted, totals);
        }
        Ok(())
    }

    fn checkpoint(&mut self, overlap: bool) -> Result<(), Fatal> {
        self.flush()?;
        let flushed = self.open.log.flush()?;
        self.operation = Operation::Checkpoint;
        self.applied.push(self.open.state.applied());
        if let Some(checkpoint) = self.open.state.begin_checkpoint(flushed)? {
            // Entries applied meanwhile are not flushed, and must not become durable.
            if overlap {
                self.append()?;
                self.apply()?;
                self.operation = Operation::Checkpoint;
            }
            self.open.state.finish_checkpoint(checkpoint.write())?;
        }
        self.applied = vec![self.open.state.durable()];
        Ok(())
    }

    /// Fails if the power is cut meanwhile, which redb ignores in the write of an evicted page.
    fn read_log(&self) -> Result<LogContent, Fatal> {
        let was_dead = self.sim.is_dead();
        let content = content(&self.open)?;
        match self.sim.is_dead() && !was_dead {
            true => Err(Fatal::new("the power was cut during a read")),
            false => Ok(content),
        }
    }

    fn purge(&mut self) -> Result<(), Fatal> {
        self.checkpoint(false)?;
        let Some(applied) = self.open.state.applied() else {
            return Ok(());
        };
        let upto = applied.index - self.rng.below(5).min(applied.index);
        let flushed = self.open.log.flush()?;
        let checkpoint = self.open.state.checkpoint(flushed)?;
        self.open.log.purge(committed(upto).position, &checkpoint)?;
        // The next flush removes the records.
        self.flush_as(Operation::Purge)?;
        if upto.is_multiple_of(8) {
            self.open.log.shrink()?;
        }
        Ok(())
    }

    fn vote(&mut self) -> Result<(), Fatal> {
        self.votes += 1;
        self.open.log.save_vote(Bytes::from(self.votes.to_string()));
        self.flush()
    }

    fn install(&mut self) -> Result<(), Fatal> {
        let index = self.good + 1 + self.rng.below(20);
        let Some(view) = self.truth.views.get(index as usize) else {
            return Ok(());
        };
        self.operation = Operation::Install;
        let disk = self.open.dir.disk().clone();
        let mut receiving = Receiving::start(disk, 1 << 20)?;
        for frame in SnapshotReader::new(view.clone()) {
            match receiving.accept(&frame?) {
                Ok(Received::More(more)) => receiving = *more,
                Ok(Received::Whole(verified)) => {
                    self.applied.push(view.applied());
                    let checkpoint = verified.install(&mut self.open.state)?;
                    self.applied = vec![view.applied()];
                    let position = committed(index).position;
                    self.open.log.purge(position, &checkpoint)?;
                    self.good = index + 1;
                    return self.flush_as(Operation::Install);
                }
                Err(flower_store::SnapshotError::Fatal(fatal)) => return Err(fatal),
                Err(refused) => panic!("{refused}"),
            }
        }
        panic!("the image has no end")
    }

    /// Checks a directory that was reopened after the power cut.
    fn check(&self, open: &OpenDir, seed: u64, reached: &mut Coverage) {
        assert_eq!(open.report.full_repairs, 0, "seed {seed}");
        let found = content(open).unwrap();
        let view = open.state.view();
        let applied = view.applied();
        // Opening completes an install that was interrupted before the log was purged.
        let finished = found.bounds.purged == applied && applied == view.installed();
        assert!(
            self.log.iter().any(|log| log.vote == found.vote),
            "seed {seed}"
        );
        reached.unacknowledged_flush +=
            u32::from(self.log.last() == Some(&found) && self.log.len() > 1);
        reached.lost_flush += u32::from(self.log[0] == found && self.log.len() > 1);
        reached.unacknowledged_checkpoint +=
            u32::from(self.applied.last() == Some(&applied) && self.applied.len() > 1);
        reached.finished_install += u32::from(!self.log.contains(&found));
        reached.replay += u32::from(open.report.replayable > 0);
        assert!(
            self.log.contains(&found) || finished && found.records.is_empty(),
            "seed {seed}: {:?} with {} records is none of {:?}",
            found.bounds,
            found.records.len(),
            self.log.iter().map(|l| l.bounds).collect::<Vec<_>>()
        );
        let view = open.state.view();
        let applied = view.applied();
        assert!(
            self.applied.contains(&applied),
            "seed {seed}: {applied:?} of {:?}",
            self.applied
        );
        assert!(
            applied <= found.bounds.last,
            "seed {seed}: the state leads its log"
        );
        assert_eq!(*view.totals(), self.truth.totals(applied), "seed {seed}");
        assert_eq!(view.recount().unwrap(), *view.totals(), "seed {seed}");
        let disk = open.dir.disk();
        assert_eq!(disk.len(FileName::Incoming).unwrap(), None);
    }
}

/// Runs [`LIVES`] consecutive periods on one disk, each ended by a power cut.
fn campaign(truth: &CommittedHistory, seed: u64, format: StorageFormat, cuts: &mut Cuts) {
    let reached = &mut cuts.reached;
    let sim = SimDisk::new(seed).with_dense(format == StorageFormat::Dense);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let settings = DirSettings {
        // If all pages fit in the cache, an apply rarely touches the disk and few cuts would hit
        // one.
        page_cache_bytes: match !seed.is_multiple_of(4) {
            true => AMPLE,
            false => LITTLE,
        },
        ..settings()
    };
    let mut open = open_dir_with(&disk, &settings);
    let mut steps = 0;
    for number in 0..LIVES {
        if seed % 3 != 1 {
            open.log.start_journal(&*disk, seed).unwrap();
        }
        let life_seed = seed.wrapping_mul(1_000).wrapping_add(number);
        let mut life = Life::new(sim.clone(), open, truth, life_seed);
        sim.fail_after(life.rng.below(120), Fault::PowerCut);
        let behind_apply = life.rng.below(8) == 0;
        let mut running = true;
        while running && steps < 10_000 {
            running = life.step().is_ok()
                && life
                    .open
                    .state
                    .applied()
                    .is_none_or(|p| p.index + 1 < ENTRIES);
            steps += 1;
            // With a small cache, redb evicts pages on a best-effort basis and ignores write
            // errors. Durability is checked below.
            let unheard = running && sim.is_dead();
            let may_be = settings.page_cache_bytes == LITTLE;
            assert!(
                !unheard || may_be,
                "seed {seed}: {:?} hid a failure",
                life.operation
            );
            running &= !unheard;
            // Some periods end just after an apply, whose writes are still only in memory.
            if behind_apply && life.operation == Operation::Apply && life.rng.below(6) == 0 {
                break;
            }
        }
        let operation = if sim.is_dead() {
            life.operation
        } else {
            Operation::Nothing
        };
        sim.cut_power();
        *cuts.by.entry(operation).or_default() += 1;
        // Open while the dead process's handles still exist, and use the directory after they are
        // dropped. Neither may affect the other.
        open = open_dir_with(&disk, &settings);
        life.check(&open, seed, reached);
        reached.installs += life.open.state.view().installed().is_some() as u32;
        reached.purges += life.open.log.reader().bounds().purged.is_some() as u32;
    }
    // Replaying the remaining log must bring the state to the end of the log.
    let end = open.log.reader().bounds().last;
    let from = open.state.applied().map_or(0, |p| p.index + 1);
    for record in open.log.reader().get(from..u64::MAX, u64::MAX).unwrap() {
        if record != committed(record.position.index) {
            break;
        }
        open.state.apply(record.position, &record.payload).unwrap();
    }
    let view = open.state.view();
    assert!(view.applied() <= end.max(view.installed()));
    assert_eq!(*view.totals(), truth.totals(view.applied()), "seed {seed}");
    assert!(view.storage_format().is_none_or(|actual| actual == format));
    assert_eq!(scrub(&open.state), ScrubProgress::Passed, "seed {seed}");
    cuts.steps += steps;
}

#[test]
fn durable_data_survives_and_opening_is_bounded() {
    cut_power(StorageFormat::Plain);
}

#[test]
fn durable_data_survives_in_the_dense_format() {
    cut_power(StorageFormat::Dense);
}

fn cut_power(format: StorageFormat) {
    let truth = CommittedHistory::new();
    let mut cuts = Cuts::default();
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect(name));
    let count = number(CUTS).unwrap_or(500);
    let first_seed = number(FIRST_SEED).unwrap_or(1);
    for disk in 0..count.div_ceil(LIVES) {
        campaign(&truth, first_seed.wrapping_add(disk), format, &mut cuts);
    }
    println!("{}", cuts.json());
    if let Some(path) = std::env::var_os(KEEP).filter(|_| format == StorageFormat::Dense) {
        std::fs::write(path, cuts.json() + "\n").expect(KEEP);
    }
    // Other seeds may miss a rare case by chance.
    if first_seed == 1 {
        check_coverage(&cuts, count);
    }
}

fn check_coverage(cuts: &Cuts, count: u64) {
    let reached = cuts.reached;
    // At least 500 of 12,000 cuts must hit each operation, and proportionally fewer in a shorter
    // run.
    for operation in [
        Operation::Flush,
        Operation::Apply,
        Operation::Checkpoint,
        Operation::Purge,
        Operation::Install,
    ] {
        assert!(
            cuts.of(operation) * 24 >= count,
            "{operation:?}: {}",
            cuts.json()
        );
    }
    assert!(cuts.of(Operation::Nothing) > 0, "{}", cuts.json());
    let Coverage {
        lost_flush,
        unacknowledged_flush,
        unacknowledged_checkpoint,
        finished_install,
        replay,
        installs,
        purges,
    } = reached;
    let rare = [
        lost_flush,
        unacknowledged_flush,
        unacknowledged_checkpoint,
        finished_install,
        replay,
        installs,
        purges,
    ];
    assert!(rare.iter().all(|n| *n > 0), "{reached:?}");
}
