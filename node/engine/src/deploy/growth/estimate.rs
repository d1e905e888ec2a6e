//! Extrapolates from a sample of rows to all of them. Pure.

use std::collections::HashMap;

use crate::data::parts::Count;

/// What one run of rows adds to one part, for each of its rows.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Observation {
    /// The number of rows that the run stands for.
    pub weight: f64,
    pub row_bytes: f64,
    pub added_bytes: f64,
}

/// The bytes that a whole table adds. Its size is known exactly, so a regression on the size of
/// the rows corrects a sample whose rows are smaller or larger than the others.
pub(super) fn extrapolate(observations: &[Observation], table: Count) -> u64 {
    let weight: f64 = observations.iter().map(|one| one.weight).sum();
    if weight == 0.0 || table.rows <= 0 {
        return 0;
    }
    let mean = |value: &dyn Fn(&Observation) -> f64| {
        let weighted = observations.iter().map(|one| one.weight * value(one));
        weighted.sum::<f64>() / weight
    };
    let (x, y) = (mean(&|one| one.row_bytes), mean(&|one| one.added_bytes));
    let variance = mean(&|one| (one.row_bytes - x).powi(2));
    let covariance = mean(&|one| (one.row_bytes - x) * (one.added_bytes - y));
    // No part shrinks as rows grow, and a steeper slope than twice the ratio is noise.
    let slope = (covariance / variance.max(1.0)).clamp(0.0, 2.0 * y / x);
    let rows = table.rows as f64;
    (rows * (y + slope * (table.bytes as f64 / rows - x))).max(0.0) as u64
}

/// Records that several rows of a partition share, such as the totals of one prefix.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// By the hash of the key: the last run that had it, the number of such runs, and its bytes.
    seen: HashMap<u64, (usize, u32, usize)>,
}

impl Shared {
    pub fn add(&mut self, run: usize, key_hash: u64, bytes: usize) {
        let (last, runs, _) = self.seen.entry(key_hash).or_insert((run, 1, bytes));
        *runs += u32::from(std::mem::replace(last, run) != run);
    }

    /// The bytes of all distinct records, if this share of the rows was sampled. This is the first
    /// unsmoothed jackknife estimator of Haas and Stokes. It counts runs, because adjacent rows often
    /// have the same value.
    pub fn bytes(&self, share: f64) -> f64 {
        let sum = |value: fn(&(usize, u32, usize)) -> usize| {
            self.seen.values().map(value).sum::<usize>() as f64
        };
        let (all, once) = (
            sum(|one| one.1 as usize),
            sum(|one| usize::from(one.1 == 1)),
        );
        sum(|one| one.2) * all / (all - once + once * share).max(f64::MIN_POSITIVE)
    }
}

/// Spreads `draws` over items in proportion to their sizes. Returns the position of each chosen
/// item, its draws, and the number of items that it stands for.
pub(super) fn choose(sizes: &[u64], draws: usize) -> Vec<(usize, usize, f64)> {
    let step = sizes.iter().sum::<u64>() as f64 / draws as f64;
    let mut end = 0.5;
    let mut chosen = Vec::new();
    for (at, size) in sizes.iter().enumerate() {
        let (start, expected) = (end, *size as f64 / step);
        end += expected;
        let hits = end as usize - start as usize;
        chosen.extend((hits > 0).then(|| (at, hits, 1.0 / expected.min(1.0))));
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_size_corrects_a_sample_of_small_rows() {
        let observe = |added: fn(f64) -> f64| {
            [100.0, 150.0, 200.0].map(|row_bytes| Observation {
                weight: 10.0,
                row_bytes,
                added_bytes: added(row_bytes),
            })
        };
        let (rows, bytes) = (1_000, 600_000);
        let table = Count { rows, bytes };
        assert_eq!(extrapolate(&observe(|_| 50.0), table), 50_000);
        assert_eq!(extrapolate(&observe(|row| 3.0 * row), table), 1_800_000);
        assert_eq!(extrapolate(&[], table), 0);
    }

    #[test]
    fn only_records_that_are_seen_once_are_extrapolated() {
        let bytes = |key: fn(usize, u64) -> u64| {
            let mut shared = Shared::default();
            for run in 0..100 {
                (0..8).for_each(|row| shared.add(run, key(run, row), 10));
            }
            shared.bytes(0.01).round()
        };
        assert_eq!(bytes(|_, row| row % 4), 40.0);
        assert_eq!(bytes(|run, row| 8 * run as u64 + row), 800_000.0);
        assert_eq!(bytes(|run, _| run as u64), 100_000.0);
        assert_eq!(Shared::default().bytes(0.01), 0.0);
    }

    #[test]
    fn large_partitions_are_always_chosen_and_small_ones_stand_for_the_others() {
        let sizes = [vec![6_000], vec![1; 4_000]].concat();
        let chosen = choose(&sizes, 10);
        assert_eq!(chosen[0], (0, 6, 1.0));
        let small: f64 = chosen[1..].iter().map(|one| one.2).sum();
        assert_eq!((chosen.len(), small.round()), (5, 4_000.0));
        assert_eq!(choose(&[], 10), []);
    }
}
