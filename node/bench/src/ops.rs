//! Creates, updates and deletes single orders, spread over the whole data set.

use anyhow::Result;

use crate::{
    database::{Database, MutationCost},
    run::{Mutation, Work, percentile, sorted},
    sizes::samples,
};

/// Number of orders to update, and likewise to delete and to create.
const SAMPLES: u64 = 400;
/// Initial mutations that are not measured, because they see the caches as seeding left them.
const WARM_UP: usize = 50;

/// The samples for one kind of mutation.
struct Kind {
    name: &'static str,
    done: Vec<MutationCost>,
}

/// A database under test.
pub(crate) struct Side<'a> {
    pub db: &'a mut Database,
    pub orders: u64,
    /// The number of the next order.
    pub next: u64,
}

/// Runs the same mutations on each database in turn, so that machine noise affects all alike.
/// Returns the results per database.
fn all(sides: &mut [Side], count: u64) -> Result<Vec<[Kind; 3]>> {
    let mut spreads = Vec::new();
    let mut kinds = Vec::new();
    for side in sides.iter() {
        let mut spread = samples(&*side.db.view(), side.orders, count)?;
        // Neighboring keys share pages, so visit them out of key order.
        let half = spread.split_off(spread.len() / 2);
        let mixed = half.into_iter().zip(spread).flat_map(|(a, b)| [a, b]);
        spreads.push(mixed.collect::<Vec<_>>());
        kinds.push(["create", "update", "delete"].map(|name| Kind {
            name,
            done: Vec::new(),
        }));
    }
    let least = spreads.iter().map(Vec::len).min().unwrap_or(0);
    let mut turns = |kind: usize, what: &str| -> Result<()> {
        for n in 0..least {
            for ((side, spread), kinds) in sides.iter_mut().zip(&spreads).zip(&mut kinds) {
                let (line, order) = &spread[n];
                let args = match what {
                    "update" => format!(r#"{{"line":"{line}","qty":{}}}"#, 101 + n % 800),
                    "create" => format!(r#"{{"n":{}}}"#, side.next),
                    _ => format!(r#"{{"order":"{order}"}}"#),
                };
                side.next += u64::from(what == "create");
                kinds[kind].done.push(side.db.mutate(what, &args)?);
            }
        }
        Ok(())
    };
    turns(1, "update")?;
    turns(0, "create")?;
    turns(2, "remove")?;
    Ok(kinds)
}

/// The mutations' read and write counts, which are machine-independent.
pub(crate) fn work(side: Side) -> Result<Vec<Work>> {
    let kinds = all(&mut [side], 50)?;
    let work = kinds.iter().flatten().map(|kind| {
        let mean = |of: fn(&MutationCost) -> u64| {
            let sum: u64 = kind.done.iter().map(of).sum();
            (sum as f64 / kind.done.len() as f64 * 10.0).round() / 10.0
        };
        Work {
            mutation: kind.name.to_owned(),
            rows_read: mean(|d| d.cost.rows_read),
            cells: mean(|d| d.cost.cells),
            keys_written: mean(|d| d.keys),
            bytes_written: mean(|d| d.bytes),
        }
    });
    Ok(work.collect())
}

/// The mutations' latencies in each database.
pub(crate) fn mutations(sides: &mut [Side], page_cache_mib: u64) -> Result<Vec<Vec<Mutation>>> {
    let databases = all(sides, SAMPLES + WARM_UP as u64)?;
    let reported = |kind: &Kind| {
        let done = kind.done.get(WARM_UP..).unwrap_or(&kind.done);
        let of = |of: fn(&MutationCost) -> f64| sorted(done.iter().map(of).collect());
        let whole = of(|d| d.evaluate_us + d.apply_us);
        Mutation {
            mutation: kind.name.to_owned(),
            page_cache_mib,
            samples: done.len() as u64,
            evaluate_p50: percentile(&of(|d| d.evaluate_us), 50),
            p50: percentile(&whole, 50),
            p99: percentile(&whole, 99),
            flush_p50: percentile(&of(|d| d.flush_us), 50),
        }
    };
    let databases = databases.iter();
    Ok(databases
        .map(|kinds| kinds.iter().map(reported).collect())
        .collect())
}
