//! The batching rule: how long a batch stays open.

use flower_engine::sequencer::{BatchId, Effect, Event, JobId, SequencerSettings};

use super::{Bench, preparing, proposed};

#[test]
fn a_batch_lingers_only_for_calls_in_progress_and_only_briefly() {
    let mut bench = Bench::new(SequencerSettings::default());
    bench.sequencer = bench.sequencer.with_linger(10);
    bench.lead(1);
    let (alone, ..) = preparing(&bench.call(1, "alone", "{}"));
    let batch = proposed(&bench.prepared(alone, 10))[0].0;
    bench.step(Event::Applied { batch });

    let (mut job, ..) = preparing(&bench.call(2, "a", "{}"));
    bench.call(3, "b", "{}");
    bench.call(4, "slow", "{}");
    for _ in 0..2 {
        let effects = bench.prepared(job, 10);
        assert!(proposed(&effects).is_empty());
        job = preparing(&effects).0;
    }
    bench.now.mono_ms = 9;
    let effects = bench.sequencer.step(Event::Deadline, bench.now);
    assert!(matches!(effects[..], [Effect::WakeAt { mono_ms: 10 }]));
    bench.now.mono_ms = 10;
    let batches = proposed(&bench.step(Event::Deadline));
    assert_eq!(
        batches[0].1.patches.len(),
        3,
        "two mutations and the revision"
    );
}

/// A sequencer with 200 calls queued, and the job of the first.
fn backlogged() -> (Bench, JobId) {
    let mut bench = Bench::new(SequencerSettings::default());
    bench.sequencer = bench.sequencer.with_linger(10);
    bench.lead(1);
    let (job, ..) = preparing(&bench.call(0, "first", "{}"));
    for ticket in 1..200 {
        bench.call(ticket, &format!("queued-{ticket}"), "{}");
    }
    (bench, job)
}

#[test]
fn a_backlog_keeps_a_batch_open_for_the_longest_wait_only() {
    let (mut bench, mut job) = backlogged();
    for now_ms in 0..=10 {
        bench.now.mono_ms = now_ms;
        let effects = bench.prepared(job, 10);
        assert_eq!(proposed(&effects).len(), usize::from(now_ms == 10));
        job = preparing(&effects).0;
    }
}

#[test]
fn a_slow_mutation_closes_the_batch_despite_a_backlog() {
    let (mut bench, job) = backlogged();
    let (job, ..) = preparing(&bench.prepared(job, 10));
    bench.now.mono_ms = 8;
    bench.prepared(job, 10);
    for (now_ms, batches) in [(9, 0), (10, 1)] {
        bench.now.mono_ms = now_ms;
        assert_eq!(proposed(&bench.step(Event::Deadline)).len(), batches);
    }
}

/// A sequencer with one batch flushed but not applied, which is returned, and a second one open.
pub(super) fn replicating() -> (Bench, BatchId) {
    let mut bench = Bench::new(SequencerSettings::default());
    bench.sequencer = bench.sequencer.with_linger(10);
    bench.lead(1);
    let (job, ..) = preparing(&bench.call(1, "a", "{}"));
    let batch = proposed(&bench.prepared(job, 10))[0].0;
    bench.step(Event::Flushed { batch });
    let (job, ..) = preparing(&bench.call(2, "b", "{}"));
    assert!(proposed(&bench.prepared(job, 10)).is_empty());
    (bench, batch)
}

#[test]
fn a_batch_waits_for_the_previous_one_but_not_indefinitely() {
    let (mut bench, batch) = replicating();
    assert_eq!(proposed(&bench.step(Event::Applied { batch })).len(), 1);

    let (mut bench, _) = replicating();
    for (now_ms, batches) in [(9, 0), (10, 1)] {
        bench.now.mono_ms = now_ms;
        assert_eq!(proposed(&bench.step(Event::Deadline)).len(), batches);
    }
}

#[test]
fn a_batch_does_not_wait_for_callers_that_might_come_back() {
    let (mut bench, mut job) = backlogged();
    for _ in 1..200 {
        job = preparing(&bench.prepared(job, 10)).0;
    }
    let (batch, entry) = proposed(&bench.prepared(job, 10)).remove(0);
    assert_eq!(entry.patches.len(), 201);
    bench.step(Event::Applied { batch });

    let (job, ..) = preparing(&bench.call(1_000, "alone", "{}"));
    assert_eq!(proposed(&bench.prepared(job, 10)).len(), 1);
}
