//! The phases of the footprint benchmark.

use std::{path::Path, time::Instant};

use anyhow::Result;
use flower_engine::Space;

use crate::{
    alloc::live_bytes,
    database::{Caches, Database, micros},
    machine, ops, reads,
    run::{BESIDE, Class, Heap, Mutation, Run, Start, Work, percentile, sorted},
    sizes::{each, samples, sizes},
};

/// Orders per mutation while seeding.
const BATCH: u64 = 500;
/// Caches for seeding and for the measured mutations.
const LARGE_CACHES: Caches = Caches {
    page_mib: 4_096,
    value_mib: 64,
};
/// Caches smaller than every data set, so that they fill.
const TIGHT: Caches = Caches {
    page_mib: 8,
    value_mib: 4,
};
/// Approximately the caches of a 512 MiB node.
const USUAL: Caches = Caches {
    page_mib: 64,
    value_mib: 64,
};
/// Starts of each kind. The one with the median first mutation is reported.
const STARTS: usize = 5;

fn seed(db: &mut Database, orders: u64, log: &dyn Fn(&str)) -> Result<(f64, f64)> {
    db.deploy()?;
    let mut took = Vec::new();
    let mut from = 0;
    while from < orders {
        let count = BATCH.min(orders - from);
        let args = format!(r#"{{"from":{from},"count":{count}}}"#);
        let done = db.mutate("seed", &args)?;
        took.push((done.evaluate_us + done.apply_us) / 1e3);
        from += count;
        if from.is_multiple_of(50 * BATCH) {
            log(&format!("seeded {from} of {orders} orders"));
        }
    }
    db.checkpoint()?;
    let eighth = (took.len() / 8).max(1);
    let median = |part: &[f64]| percentile(&sorted(part.to_vec()), 50);
    Ok((
        median(&took[..eighth]),
        median(&took[took.len() - eighth..]),
    ))
}

/// Measures only the machine-independent figures, for comparison with a recorded run.
///
/// # Errors
/// If the directory cannot be used.
pub fn fixed(dir: &Path, orders: u64) -> Result<(Vec<Class>, Vec<Work>)> {
    let mut db = Database::open(dir, LARGE_CACHES)?;
    seed(&mut db, orders, &|_| ())?;
    let sizes = sizes(&*db.view())?;
    let work = ops::work(ops::Side {
        db: &mut db,
        orders,
        next: orders,
    })?;
    Ok((sizes, work))
}

/// Runs the whole benchmark in an empty directory, and reports progress to `log`.
///
/// # Errors
/// If the directory cannot be used.
pub fn footprint(dir: &Path, orders: u64, log: &dyn Fn(&str)) -> Result<Run> {
    log("seeding");
    let mut db = Database::open(dir, LARGE_CACHES)?;
    let seeding_ms = seed(&mut db, orders, log)?;
    let sizes = sizes(&*db.view())?;
    let file_bytes = db.state.stats().file_bytes;
    let work = ops::work(ops::Side {
        db: &mut db,
        orders,
        next: orders,
    })?;
    let spread = samples(&*db.view(), orders, 2 * STARTS as u64)?;
    db.close(false)?;

    log("measuring the heap");
    let mut heap = heap(dir)?;
    log("starting");
    let mut starts = Vec::new();
    for kind in ["cold", "warm"] {
        starts.push(start(dir, &spread, kind)?);
    }
    log("mutating single orders");
    let (mutations, beside) = mutations(dir, orders)?;
    log("reading");
    let (reads, map) = reads::reads(dir)?;
    heap.map = map;
    Ok(Run {
        orders,
        commit: machine::commit(),
        build: machine::build(),
        machine: machine::machine(),
        sizes,
        work,
        file_bytes,
        seeding_ms,
        heap,
        starts,
        reads,
        mutations,
        beside,
    })
}

/// Measures single-order mutations: first with all pages cached, alternating with a small database,
/// and then with a typical node's caches.
fn mutations(dir: &Path, orders: u64) -> Result<(Vec<Mutation>, Vec<Mutation>)> {
    let mut db = filled(dir, LARGE_CACHES)?;
    let mut sides = vec![ops::Side {
        db: &mut db,
        orders,
        next: 2 * orders,
    }];
    let folder = tempfile::tempdir_in(dir)?;
    let mut small = Database::open(folder.path(), LARGE_CACHES)?;
    if orders > BESIDE {
        seed(&mut small, BESIDE, &|_| ())?;
        // Reopen it, because seeding left all its values cached, unlike those of the large
        // database.
        small.close(false)?;
        small = filled(folder.path(), LARGE_CACHES)?;
        sides.push(ops::Side {
            db: &mut small,
            orders: BESIDE,
            next: BESIDE,
        });
    }
    let mut done = ops::mutations(&mut sides, LARGE_CACHES.page_mib)?.into_iter();
    let (mut mutations, beside) = (
        done.next().unwrap_or_default(),
        done.next().unwrap_or_default(),
    );
    small.close(false)?;
    folder.close()?;
    db.close(false)?;
    let mut db = filled(dir, USUAL)?;
    let side = ops::Side {
        db: &mut db,
        orders,
        next: 3 * orders,
    };
    mutations.extend(ops::mutations(&mut [side], USUAL.page_mib)?.concat());
    db.close(false)?;
    Ok((mutations, beside))
}

/// Opens a database and warms its caches.
fn filled(dir: &Path, caches: Caches) -> Result<Database> {
    let mut db = Database::open(dir, caches)?;
    db.load()?;
    for space in Space::ALL {
        each(&*db.view(), space, &mut |_, _| ())?;
    }
    Ok(db)
}

fn heap(dir: &Path) -> Result<Heap> {
    let before = live_bytes();
    let mut db = Database::open(dir, TIGHT)?;
    let opened = live_bytes() - before;
    let opened_pages = Some(db.state.stats().page_cache.bytes);
    db.load()?;
    let loaded = live_bytes() - before;
    let view = db.view();
    for space in Space::ALL {
        let mut keys = Vec::new();
        let get = |keys: &mut Vec<Vec<u8>>| {
            let got = keys
                .drain(..)
                .try_for_each(|key| flower_engine::View::get(&*view, space, &key).map(drop));
            got.is_ok()
        };
        each(&*view, space, &mut |key, _| {
            keys.push(key.to_vec());
            if keys.len() >= 1_000 {
                get(&mut keys);
            }
        })?;
        get(&mut keys);
    }
    drop(view);
    let all = live_bytes() - before;
    let stats = db.state.stats();
    let (page_cache, value_cache) = (stats.page_cache.bytes, stats.value_cache.bytes);
    db.close(false)?;
    Ok(Heap {
        opened,
        opened_pages,
        application: loaded - opened,
        read: all - loaded,
        page_cache,
        value_cache,
        rest: all - (page_cache + value_cache) as i64,
        map: 0,
    })
}

/// `spread` holds lines and orders that no other start has touched.
fn start(dir: &Path, spread: &[(String, String)], kind: &str) -> Result<Start> {
    let mut all = Vec::new();
    let cold = kind == "cold";
    let mine = spread.iter().skip(if cold { 0 } else { STARTS });
    for (n, (line, order)) in mine.take(STARTS).enumerate() {
        Database::open(dir, USUAL)?.close(cold)?;
        let begun = Instant::now();
        let mut db = Database::open(dir, USUAL)?;
        let open_ms = micros(begun) / 1e3;
        let begun = Instant::now();
        db.load()?;
        let load_ms = micros(begun) / 1e3;
        db.lead()?;
        let begun = Instant::now();
        db.query("totalOf", &format!(r#"{{"order":"{order}"}}"#))?;
        let query_ms = micros(begun) / 1e3;
        let args = format!(r#"{{"line":"{line}","qty":{}}}"#, 901 + n);
        let done = db.mutate("update", &args)?;
        let mutation_ms = (done.evaluate_us + done.apply_us) / 1e3;
        all.push(Start {
            kind: kind.to_owned(),
            open_ms,
            load_ms,
            query_ms,
            mutation_ms,
        });
        db.close(false)?;
    }
    all.sort_by(|a, b| a.mutation_ms.total_cmp(&b.mutation_ms));
    let middle = all.len() / 2;
    Ok(all.swap_remove(middle))
}
