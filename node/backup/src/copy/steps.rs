//! Decides how the head of the copy advances. Pure.
//!
//! That head is not the first store's. It keeps the runs that have expired there, and it ends a run
//! where the first store had lost or expired the log before it was copied.

use crate::archive::format::{Point, Run};

/// A change to the copy's runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CopyStep {
    /// The last run is extended to this point, once the log up to it has been copied.
    Extend(Point),
    /// A new run starts at this point.
    Start(Point),
}

impl CopyStep {
    pub fn apply(self, runs: &mut Vec<Run>) {
        match (self, runs.last_mut()) {
            (Self::Extend(end), Some(run)) => run.end = end,
            (Self::Extend(end) | Self::Start(end), _) => runs.push(Run {
                after: end.index,
                end,
            }),
        }
    }
}

/// The objects of a timeline in the first store. Both lists are oldest first.
pub(super) struct Available<'a> {
    pub runs: &'a [Run],
    pub snapshots: &'a [Point],
}

impl Available<'_> {
    fn run_with(&self, index: u64) -> Option<&Run> {
        let mut runs = self.runs.iter();
        runs.rfind(|run| (run.after..=run.end.index).contains(&index))
    }

    /// The step after `end`. It stops at each snapshot, so that a long catch-up records progress.
    pub fn next(&self, end: Option<&Point>) -> Option<CopyStep> {
        let mut later = self.snapshots.iter();
        let next = later.find(|point| {
            Some(point.index) > end.map(|end| end.index) && self.run_with(point.index).is_some()
        });
        if let Some(run) = end.and_then(|end| self.run_with(end.index)) {
            let to = next.filter(|point| point.index < run.end.index);
            let to = to.unwrap_or(&run.end);
            if Some(to) != end {
                return Some(CopyStep::Extend(to.clone()));
            }
        }
        next.cloned().map(CopyStep::Start)
    }

    /// The step in place of an extension to `to` whose log is lost; `None` until there is a
    /// snapshot to go on from.
    pub fn skip(&self, to: &Point) -> Option<CopyStep> {
        let mut later = self
            .snapshots
            .iter()
            .filter(|point| point.index >= to.index);
        let next = later.find(|point| self.run_with(point.index).is_some());
        next.cloned().map(CopyStep::Start)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flower_api::Revision;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    fn point(index: u64) -> Point {
        Point {
            index,
            term: 1,
            at_ms: index,
            wall_ms: None,
            revision: Revision(index),
            checksum: String::new(),
        }
    }

    #[derive(Default)]
    struct Model {
        runs: Vec<Run>,
        snapshots: Vec<Point>,
        log: BTreeSet<u64>,
    }

    impl Model {
        /// Changes the first store, whose group is at `index` afterwards.
        fn change(&mut self, rng: &mut StdRng, index: u64) {
            match rng.random_range(0..30) {
                0 => *self = Self::default(),
                1 => CopyStep::Start(point(index)).apply(&mut self.runs),
                _ if !self.runs.is_empty() => self.log.extend([index]),
                _ => {}
            }
            CopyStep::Extend(point(index)).apply(&mut self.runs);
            match rng.random_range(0..12) {
                0 => self.log.retain(|entry| *entry != index),
                1..=3 => self.snapshots.push(point(index)),
                4 if self.snapshots.len() > 1 => {
                    self.snapshots.remove(0);
                    let first = self.snapshots[0].index;
                    self.log.retain(|entry| *entry > first);
                    self.runs.retain(|run| run.end.index >= first);
                }
                _ => {}
            }
        }

        fn copy_from(&mut self, first: &Self) {
            let available = Available {
                runs: &first.runs,
                snapshots: &first.snapshots,
            };
            while let Some(mut step) = available.next(self.runs.last().map(|run| &run.end)) {
                if let CopyStep::Extend(to) = step.clone() {
                    let needed = self.runs.last().unwrap().end.index + 1..=to.index;
                    if needed.clone().all(|entry| first.log.contains(&entry)) {
                        self.log.extend(needed);
                    } else if let Some(skip) = available.skip(&to) {
                        step = skip;
                    } else {
                        return;
                    }
                }
                step.apply(&mut self.runs);
            }
        }

        fn covers(&self, from: u64, to: u64) -> bool {
            let mut runs = self.runs.iter();
            runs.any(|run| run.after <= from && to <= run.end.index)
        }
    }

    #[test]
    fn the_copy_claims_only_its_own_log_and_loses_none() {
        for seed in 0..200 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let (mut first, mut copy) = (Model::default(), Model::default());
            for index in 1..120 {
                first.change(rng, index);
                if !rng.random_ratio(1 + seed as u32 % 8, 8) {
                    continue;
                }
                let before = copy.runs.clone();
                copy.copy_from(&first);
                let is_kept = |run: &Run| copy.covers(run.after, run.end.index);
                assert!(before.iter().all(is_kept), "seed {seed}");
                let mut claimed = copy
                    .runs
                    .iter()
                    .flat_map(|run| run.after + 1..=run.end.index);
                assert!(
                    claimed.all(|entry| copy.log.contains(&entry)),
                    "seed {seed}"
                );
                if let Some(base) = first.snapshots.last().map(|point| point.index)
                    && (base + 1..=index).all(|entry| first.log.contains(&entry))
                {
                    assert!(copy.covers(base, index), "seed {seed} at {index}");
                }
            }
        }
    }
}
