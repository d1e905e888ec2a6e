//! The sweep of the file store in a model of one partition, with backups, restores and their undo,
//! clocks that disagree, and sweeps that overlap or stop halfway.

use std::collections::{BTreeMap, BTreeSet};

use flower_engine::admin::files::{
    Unused,
    sweep::{Mark, Restorable, Span, Sweep, SweepDecision, object_name},
};
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};

const SEEDS: u64 = 150;
const STEPS: usize = 400;
const GRACE: u64 = 1_000;
const RETENTION: u64 = 3_000;
/// The most that a clock is ahead.
const SKEW: u64 = GRACE / 4;
/// The longest that an upload takes to insert its row, and a restore to take over its files.
const DELAY: u64 = GRACE / 2;

/// Indexes of `Simulation::names`.
type Rows = BTreeSet<usize>;

/// An input that is withheld from the sweep, to show that the model notices the loss.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Withheld {
    Nothing,
    Generation,
    Spans,
    Undo,
    Grace,
}

struct Simulation {
    rng: ChaCha8Rng,
    withheld: Withheld,
    now: u64,
    names: Vec<String>,
    /// The objects in the store.
    objects: Rows,
    /// The rows from each time on.
    history: BTreeMap<u64, Rows>,
    /// Objects without a row yet, each with the time at which its upload gives up.
    uploads: Vec<(usize, u64)>,
    undo: Option<Rows>,
    generation: u64,
    /// The last one is open.
    spans: Vec<Span>,
    /// Rows that a restore has read from the backups, until the given time.
    restoring: Vec<(Rows, u64)>,
    marks: Vec<(Mark, u64)>,
    /// A sweep that began earlier, perhaps on another node.
    earlier: Option<Sweep>,
    deleted: usize,
}

impl Simulation {
    fn new(seed: u64, withheld: Withheld) -> Self {
        let (now, to_ms) = (100_000, None);
        let span = (!seed.is_multiple_of(4)).then_some(Span {
            from_ms: now,
            to_ms,
        });
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            withheld,
            now,
            names: Vec::new(),
            objects: Rows::new(),
            history: BTreeMap::from([(0, Rows::new())]),
            uploads: Vec::new(),
            undo: None,
            generation: 0,
            spans: Vec::from_iter(span),
            restoring: Vec::new(),
            marks: Vec::new(),
            earlier: None,
            deleted: 0,
        }
    }

    fn below(&mut self, n: u64) -> u64 {
        self.rng.next_u64() % n
    }

    /// The time by the clock of some node, or of the store.
    fn clock(&mut self) -> u64 {
        self.now + self.below(SKEW)
    }

    fn rows_at(&self, time: u64) -> Rows {
        self.history.range(..=time).next_back().unwrap().1.clone()
    }

    fn change(&mut self, change: impl FnOnce(&mut Rows)) {
        let mut rows = self.rows_at(self.now);
        change(&mut rows);
        self.now += 1;
        self.history.insert(self.now, rows);
    }

    fn step(&mut self) {
        match self.below(100) {
            0..15 => {
                let (index, time) = (self.names.len(), self.clock());
                let random = u128::from(self.rng.next_u64()).to_le_bytes();
                self.names
                    .push(object_name(time, *random.first_chunk().unwrap()));
                self.objects.insert(index);
                self.uploads.push((index, self.now + DELAY));
            }
            15..35 => {
                if let Some((object, _)) = self.uploads.pop() {
                    self.change(|rows| _ = rows.insert(object));
                }
            }
            35..43 => self.change(|rows| _ = rows.pop_first()),
            43..63 => {
                let longest = [GRACE / 4, GRACE, RETENTION][self.below(3) as usize];
                self.now += self.below(longest);
            }
            63..71 => self.prune(),
            71..74 => self.read_backup(),
            74..77 => {
                if let Some((rows, _)) = self.restoring.pop() {
                    self.undo = Some(self.rows_at(self.now));
                    self.replace(rows);
                }
            }
            77 => {
                if let Some(rows) = self.undo.take() {
                    self.replace(rows);
                }
            }
            78..81 => self.undo = None,
            81 if self.below(4) == 0 => self.leave_group(),
            _ => self.sweep(true),
        }
        let now = self.now;
        self.uploads.retain(|(_, until)| now <= *until);
        self.restoring.retain(|(_, until)| now <= *until);
    }

    fn replace(&mut self, restored: Rows) {
        self.change(|rows| *rows = restored);
        self.generation += 1;
    }

    /// Moves the start of the backups to a newer snapshot, if one is old enough.
    fn prune(&mut self) {
        let snapshot = self.now - RETENTION - self.below(RETENTION);
        if let Some(open) = self.spans.last_mut() {
            open.from_ms = open.from_ms.max(snapshot);
        }
    }

    /// The group is removed or recovered, and its archive stays as it is.
    fn leave_group(&mut self) {
        if let Some(open) = self.spans.last_mut() {
            open.to_ms = Some(self.now);
            let (from_ms, to_ms) = (self.now, None);
            self.spans.push(Span { from_ms, to_ms });
        }
        self.generation += 1;
    }

    fn read_backup(&mut self) {
        let Some(&Span { from_ms, .. }) = self.spans.last() else {
            return;
        };
        let time = from_ms + self.below(2) * self.below(self.now - from_ms + 1);
        self.restoring.push((self.rows_at(time), self.now + DELAY));
    }

    /// `None` while the partition holds data for an undo.
    fn unused(&self, objects: &[String]) -> Option<Unused> {
        let rows = self.rows_at(self.now);
        let is_unused = |name: &&String| rows.iter().all(|row| self.names[*row] != **name);
        let generation = self.generation * u64::from(self.withheld != Withheld::Generation);
        (self.undo.is_none() || self.withheld == Withheld::Undo).then(|| Unused {
            generation: generation.to_string(),
            objects: objects.iter().filter(is_unused).cloned().collect(),
        })
    }

    fn begin_sweep(&mut self) -> Sweep {
        let mut spans = self.spans.clone();
        spans.retain(|_| self.withheld != Withheld::Spans);
        let skew = self.below(SKEW);
        for span in &mut spans {
            (span.from_ms, span.to_ms) = (span.from_ms + skew, span.to_ms.map(|to| to + skew));
        }
        Sweep {
            now_ms: self.clock(),
            store_ms: self.clock(),
            grace_ms: GRACE * u64::from(self.withheld != Withheld::Grace),
            backups: (!self.spans.is_empty()).then_some(Restorable {
                retention_ms: RETENTION,
                spans,
            }),
        }
    }

    fn sweep(&mut self, has_faults: bool) {
        let begun = self.begin_sweep();
        let stale = self.earlier.replace(begun.clone());
        let sweep = stale
            .filter(|_| has_faults && self.below(4) == 0)
            .unwrap_or(begun);
        for (mark, stored_ms) in std::mem::take(&mut self.marks) {
            let now_ms = self.clock();
            let verdict = self
                .unused(mark.objects())
                .map_or(SweepDecision::Wait, |current| {
                    sweep.decide(&mark, stored_ms, &current, now_ms)
                });
            let is_kept = verdict == SweepDecision::Wait || has_faults && self.below(8) == 0;
            match verdict {
                SweepDecision::Replace(next) if !is_kept => {
                    let stored_ms = self.clock();
                    self.marks.push((next, stored_ms));
                }
                SweepDecision::Delete(names) => {
                    let before = self.objects.len();
                    self.objects
                        .retain(|one| !names.contains(&self.names[*one]));
                    self.deleted += before - self.objects.len();
                }
                _ => {}
            }
            self.marks.extend(is_kept.then_some((mark, stored_ms)));
        }
        let listed = Vec::from_iter(self.objects.iter().map(|one| self.names[*one].clone()));
        if let Some(unused) = self.unused(&listed).filter(|one| !one.objects.is_empty()) {
            let (mark, stored_ms) = (sweep.mark(unused, self.clock()), self.clock());
            self.marks.push((mark, stored_ms));
        }
    }

    /// The objects of every state that exists, or can come back.
    fn needed(&self) -> Rows {
        let mut needed = self.rows_at(self.now);
        needed.extend(self.uploads.iter().map(|(object, _)| object));
        needed.extend(self.undo.iter().flatten());
        needed.extend(self.restoring.iter().flat_map(|(rows, _)| rows));
        for span in &self.spans {
            needed.extend(self.rows_at(span.from_ms));
            let states = self
                .history
                .range(span.from_ms..=span.to_ms.unwrap_or(self.now));
            needed.extend(states.flat_map(|(_, rows)| rows));
        }
        needed
    }

    /// Returns false as soon as a needed object is gone.
    fn run(&mut self) -> bool {
        (0..STEPS).all(|_| {
            self.step();
            self.needed().is_subset(&self.objects)
        })
    }
}

#[test]
fn no_state_that_can_be_restored_loses_a_file_and_garbage_goes() {
    let mut deleted = 0;
    for seed in 0..SEEDS {
        let mut sim = Simulation::new(seed, Withheld::Nothing);
        assert!(sim.run(), "seed {seed} lost a file");
        deleted += sim.deleted;

        // The owner deletes the closed archives, and time passes.
        sim.spans.retain(|span| span.to_ms.is_none());
        (sim.undo, sim.uploads, sim.restoring) = (None, Vec::new(), Vec::new());
        for _ in 0..14 {
            sim.now += RETENTION;
            sim.prune();
            sim.sweep(false);
        }
        assert_eq!(sim.objects, sim.rows_at(sim.now), "seed {seed}");
        assert_eq!(sim.marks, [], "seed {seed}");
    }
    assert!(deleted > 1_000, "only {deleted} objects were deleted");
}

#[test]
fn each_input_of_the_sweep_prevents_a_loss() {
    use Withheld::{Generation, Grace, Spans, Undo};
    for withheld in [Generation, Spans, Undo, Grace] {
        let is_lost = (0..10 * SEEDS).any(|seed| !Simulation::new(seed, withheld).run());
        assert!(is_lost, "{withheld:?}");
    }
}
