//! The use of many workers, in simulated time.

use std::collections::BTreeSet;

use super::*;

const WORKERS: usize = 16;
const CALLS: u64 = 6_000;

/// The average number of workers that do useful work, once the window has had time to open. Every
/// twentieth evaluation takes `slow` times as long as the others.
fn useful_workers(slow: u64, outcome: impl Fn() -> Prepared, read: &[&str]) -> f64 {
    let (mut bench, _) = side_by_side(2, &[]);
    bench.sequencer.set_extra_workers(WORKERS - 2);
    let mut running = BTreeSet::new();
    let mut effects = Vec::new();
    let [mut now, mut calls, mut starts, mut halfway] = [0; 4];
    while calls < CALLS {
        while bench.sequencer.queued() < WORKERS {
            calls += 1;
            effects.extend(bench.call(calls, &format!("k{calls}"), "{}"));
        }
        while !effects.is_empty() {
            for (job, _) in preparations(&effects) {
                starts += 1;
                running.insert((now + if starts % 20 == 0 { slow } else { 1 }, job));
            }
            for (batch, _) in proposed(&std::mem::take(&mut effects)) {
                effects.extend(bench.step(Event::Applied { batch }));
            }
        }
        assert!(running.len() <= WORKERS);
        let (end, job) = running.pop_first().unwrap();
        now = end;
        effects = bench.ended(job, outcome(), reads(read));
        if calls <= CALLS / 2 {
            halfway = now;
        }
    }
    (CALLS / 2 * (19 + slow) / 20) as f64 / (now - halfway) as f64
}

#[test]
fn slow_mutations_leave_few_workers_idle() {
    let busy = useful_workers(20, || writes("x"), &[]);
    assert!(busy > 10.0, "{busy}");
}

#[test]
fn a_hot_key_keeps_the_speed_of_one_worker() {
    let busy = useful_workers(1, || writes("hot"), &["hot"]);
    assert!(busy > 0.99, "{busy}");
}

#[test]
fn large_results_keep_the_window_narrow() {
    let mut patch = PatchBuilder::new();
    patch.put(Space::Data, &b"x"[..], vec![0; 200_000]);
    let large = Prepared::Commit {
        patch: Arc::new(patch.seal()),
        reply: reply(),
    };
    let busy = useful_workers(20, || large.clone(), &[]);
    assert!(busy < 4.0, "{busy}");
}

/// Opens the window, and then defers every evaluation. Returns those jobs, oldest first.
fn fill_with_deferred(bench: &mut Bench) -> Vec<JobId> {
    for call in 0..300 {
        let (job, _) = preparations(&bench.call(call, &format!("k{call}"), "{}"))[0];
        for (batch, _) in proposed(&bench.ended(job, writes("x"), reads(&[]))) {
            bench.step(Event::Applied { batch });
        }
    }
    let calls = (300..340).flat_map(|call| bench.call(call, &format!("k{call}"), "{}"));
    let started = preparations(&Vec::from_iter(calls));
    let mut jobs = Vec::from_iter(started.into_iter().map(|(job, _)| job));
    assert_eq!(jobs.len(), 2);
    let mut next = 0;
    while let Some(job) = jobs.get(next) {
        let started = preparations(&bench.sequencer.defer(*job, bench.now));
        jobs.extend(started.into_iter().map(|(job, _)| job));
        next += 1;
    }
    jobs
}

#[test]
fn mutations_that_wait_for_the_disk_leave_their_workers_to_others() {
    let (mut bench, _) = side_by_side(2, &[]);
    let jobs = fill_with_deferred(&mut bench);
    assert_eq!(jobs.len(), 16);
    for job in jobs[1..].iter().rev() {
        assert!(proposed(&bench.ended(*job, writes("x"), reads(&[]))).is_empty());
    }
    let effects = bench.ended(jobs[0], writes("x"), reads(&[]));
    assert_eq!(proposed(&effects)[0].1.revision.0, 10 + 300 + 16);
}

#[test]
fn large_results_of_deferred_mutations_are_made_again_as_the_log_takes_them() {
    let (mut bench, _) = side_by_side(2, &[]);
    let jobs = fill_with_deferred(&mut bench);
    let mut effects = Vec::new();
    for job in jobs.iter().rev() {
        effects.extend(bench.ended(*job, commit(8 << 20), reads(&[])));
    }
    for job in &jobs {
        assert_eq!(preparations(&effects)[0].0, *job, "in their order");
        let ended = bench.ended(*job, commit(8 << 20), reads(&[]));
        assert!(preparations(&ended).is_empty(), "the log has no room");
        let batch = proposed(&ended)[0].0;
        effects = bench.step(Event::Applied { batch });
    }
}

#[test]
fn a_mutation_without_memory_runs_again_once_the_large_writes_before_it_are_applied() {
    let (mut bench, jobs) = side_by_side(3, &["a", "b", "c"]);
    let [first, second, third] = [0, 1, 2].map(|at| jobs[at].0);
    assert!(bench.sequencer.is_first(first) && !bench.sequencer.is_first(second));
    assert!(preparations(&bench.sequencer.postpone(second, bench.now)).is_empty());
    assert!(bench.ended(third, writes("x"), reads(&[])).is_empty());
    // This batch leaves room for others, but holds memory that will soon be free.
    let effects = bench.ended(first, commit(3 << 20), reads(&[]));
    assert!(preparations(&effects).is_empty() && !bench.sequencer.is_first(second));
    let batch = proposed(&effects)[0].0;
    let effects = bench.step(Event::Applied { batch });
    assert_eq!(preparations(&effects), [(second, 0)]);
    assert!(bench.sequencer.is_first(second));
    let effects = bench.ended(second, commit(3 << 20), reads(&[]));
    let batch = proposed(&effects)[0].0;
    let effects = bench.step(Event::Applied { batch });
    assert_eq!(responses(&effects), [(2, "done".to_owned())]);
}

#[test]
fn a_mutation_that_has_become_the_oldest_meanwhile_runs_again_at_once() {
    let (mut bench, jobs) = side_by_side(2, &["a", "b"]);
    bench.ended(jobs[0].0, writes("x"), reads(&[]));
    let effects = bench.sequencer.postpone(jobs[1].0, bench.now);
    assert_eq!(preparations(&effects), [(jobs[1].0, 1)]);
    assert!(bench.sequencer.is_first(jobs[1].0));
}

#[test]
fn others_pass_a_mutation_that_is_set_aside_and_its_retries_join_it() {
    let (mut bench, jobs) = side_by_side(2, &["a", "b"]);
    let large = jobs[0].0;
    bench.ended(jobs[1].0, writes("x"), reads(&[]));
    let batch = proposed(&bench.sequencer.set_aside(large, bench.now))[0].0;
    let effects = bench.step(Event::Applied { batch });
    assert_eq!(responses(&effects), [(2, "done".to_owned())]);
    assert!(bench.call(3, "a", "{}").is_empty());
    let (job, stamp, _) = preparing(&bench.sequencer.resume(large, None, bench.now));
    assert_eq!((job, stamp.revision), (large, Revision(13)));
    let batch = proposed(&bench.ended(large, writes("y"), reads(&[])))[0].0;
    let expected = [(1, "done".to_owned()), (3, "replayed".to_owned())];
    assert_eq!(responses(&bench.step(Event::Applied { batch })), expected);
}

#[test]
fn a_mutation_that_is_set_aside_ends_with_a_refusal_or_with_the_leadership() {
    let (mut bench, jobs) = side_by_side(2, &["a", "b"]);
    for (job, _) in &jobs {
        bench.sequencer.set_aside(*job, bench.now);
    }
    let problem = Problem::new(429, "overloaded", "Overloaded", "no memory");
    let effects = (bench.sequencer).resume(jobs[0].0, Some(problem.into()), bench.now);
    assert_eq!(responses(&effects)[0].0, 1);
    assert_eq!(responses(&bench.step(Event::LostLeadership))[0].0, 2);
    bench.lead(2);
    assert!(preparations(&bench.sequencer.resume(jobs[1].0, None, bench.now)).is_empty());
    assert_eq!(preparations(&bench.call(3, "a", "{}")).len(), 1);
}
