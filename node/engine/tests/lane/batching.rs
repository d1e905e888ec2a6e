//! The batching policy: how long a batch stays open under each kind of load.

use flower_engine::lane::{
    BatchId, Effect, Event, JobId, LaneSettings, Mark, Prepared, Ticket, Work,
};

use super::{Bench, preparations, preparing, proposed, reply};

#[test]
fn a_batch_lingers_only_for_calls_in_progress_and_only_briefly() {
    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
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
    let effects = bench.lane.step(Event::Deadline, bench.now);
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
    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
    bench.lead(1);
    let (job, ..) = preparing(&bench.call(0, "first", "{}"));
    for ticket in 1..200 {
        bench.call(ticket, &format!("queued-{ticket}"), "{}");
    }
    (bench, job)
}

#[test]
fn a_backlog_keeps_a_batch_open_for_at_most_ten_linger_times() {
    let (mut bench, mut job) = backlogged();
    for now_ms in (0..=100).step_by(5) {
        bench.now.mono_ms = now_ms;
        let effects = bench.prepared(job, 10);
        assert_eq!(proposed(&effects).len(), usize::from(now_ms == 100));
        job = preparing(&effects).0;
    }
}

#[test]
fn a_slow_mutation_closes_the_batch_despite_a_backlog() {
    let (mut bench, job) = backlogged();
    let (job, ..) = preparing(&bench.prepared(job, 10));
    bench.now.mono_ms = 8;
    bench.prepared(job, 10);
    for (now_ms, batches) in [(17, 0), (18, 1)] {
        bench.now.mono_ms = now_ms;
        assert_eq!(proposed(&bench.step(Event::Deadline)).len(), batches);
    }
}

/// A sequencer with one batch flushed but not applied, which is returned, and a second one open.
pub(super) fn replicating() -> (Bench, BatchId) {
    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
    bench.lead(1);
    let (job, ..) = preparing(&bench.call(1, "a", "{}"));
    let batch = proposed(&bench.prepared(job, 10))[0].0;
    bench.step(Event::Flushed { batch });
    let (job, ..) = preparing(&bench.call(2, "b", "{}"));
    assert!(proposed(&bench.prepared(job, 10)).is_empty());
    (bench, batch)
}

#[test]
fn a_small_batch_waits_for_the_previous_one_but_not_indefinitely() {
    let (mut bench, batch) = replicating();
    assert_eq!(proposed(&bench.step(Event::Applied { batch })).len(), 1);

    let (mut bench, _) = replicating();
    for (now_ms, batches) in [(99, 0), (100, 1)] {
        bench.now.mono_ms = now_ms;
        assert_eq!(proposed(&bench.step(Event::Deadline)).len(), batches);
    }
}

/// Evaluates `count` concurrent calls and applies their batches. Returns how long that took.
fn burst(bench: &mut Bench, first: u64, count: u64) -> u64 {
    let began_ms = bench.now.mono_ms;
    let mut effects = bench.call(first, &format!("call-{first}"), "{}");
    for ticket in first + 1..first + count {
        bench.call(ticket, &format!("call-{ticket}"), "{}");
    }
    let mut waiting = count;
    while waiting > 0 {
        assert!(bench.now.mono_ms < 900);
        let mut next = Vec::new();
        for effect in effects {
            match effect {
                Effect::Prepare { job, .. } => next.extend(bench.prepared(job, 10)),
                Effect::Propose { batch, .. } => next.extend(bench.step(Event::Applied { batch })),
                Effect::Reply { .. } => waiting -= 1,
                _ => {}
            }
        }
        if next.is_empty() && waiting > 0 {
            bench.now.mono_ms += 1;
            next = bench.step(Event::Deadline);
        }
        effects = next;
    }
    bench.now.mono_ms - began_ms
}

#[test]
fn a_starved_node_holds_a_batch_only_for_recent_callers() {
    for (case, delay_ms, pause_ms, before, calls, open_ms) in [
        ("more callers are expected", 20, 0, 8, 2, 100),
        ("the first caller is back", 20, 0, 8, 1, 100),
        ("a large batch, but few of the callers", 20, 0, 200, 40, 100),
        ("one short stall", 2, 0, 8, 2, 12),
        ("no stall", 1, 0, 8, 2, 0),
        ("the stall was a while ago", 20, 840, 8, 2, 20),
        ("the stall was long ago", 2, 100, 8, 2, 0),
        ("nearly all callers are back", 20, 0, 8, 7, 0),
        ("there were few callers", 20, 0, 7, 2, 0),
    ] {
        let mut bench = Bench::new(LaneSettings::default());
        bench.lane = bench.lane.with_linger(10);
        bench.lead(1);
        burst(&mut bench, 0, before);
        bench.lane.note_wake_up(delay_ms, bench.now.mono_ms);
        bench.now.mono_ms += pause_ms;
        assert_eq!(burst(&mut bench, 1_000, calls), open_ms, "{case}");
        if calls < 8 {
            assert_eq!(burst(&mut bench, 2_000, calls), 0, "{case}, repeated");
        }
    }
}

#[test]
fn a_starved_node_still_splits_a_backlog_in_half() {
    let (mut bench, mut job) = backlogged();
    bench.lane.note_wake_up(20, 0);
    for evaluated in 1..=100 {
        let effects = bench.prepared(job, 10);
        assert_eq!(proposed(&effects).len(), usize::from(evaluated == 100));
        job = preparing(&effects).0;
    }
}

/// A starved sequencer whose previous batch had `callers` callers and `queries` queries beside it.
fn starved(callers: u64, queries: u64) -> Bench {
    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
    bench.lead(1);
    bench.lane.note_wake_up(40, 0);
    bench.lane.note_queries(queries);
    // With the CPU saturated from the start, all callers share one batch.
    burst(&mut bench, 0, callers);
    bench
}

#[test]
fn a_starved_node_that_serves_queries_keeps_a_backlog_in_one_batch() {
    // Half of the calls without queries, and seven eighths with them.
    for (queries, expected) in [(0, 80), (50, 140)] {
        let mut bench = starved(16, queries);
        let (mut job, ..) = preparing(&bench.call(1_000, "first", "{}"));
        for call in 1..160 {
            bench.call(1_000 + call, &format!("next-{call}"), "{}");
        }
        for evaluated in 1..=expected {
            let effects = bench.prepared(job, 10);
            assert_eq!(proposed(&effects).len(), usize::from(evaluated == expected));
            job = preparing(&effects).0;
        }
    }
}

#[test]
fn a_starved_node_that_serves_queries_evaluates_mutations_together() {
    let call =
        |bench: &mut Bench, n: u64| preparations(&bench.call(100 + n, &format!("k{n}"), "{}"));
    // An open batch of one mutation, and a second one that has just arrived.
    let opened = |queries| {
        let mut bench = starved(16, queries);
        let first = call(&mut bench, 0)[0].0;
        assert!(bench.prepared(first, 10).is_empty());
        let started = call(&mut bench, 1).len();
        (bench, started)
    };
    assert_eq!(opened(0).1, 1, "without queries, nothing is deferred");

    let (mut bench, started) = opened(4);
    assert_eq!(started, 0);
    assert!((2..13).all(|n| call(&mut bench, n).is_empty()));
    let mut job = call(&mut bench, 13)[0].0;
    while bench.lane.queued() > 0 {
        job = preparing(&bench.prepared(job, 10)).0;
    }

    let (mut bench, _) = opened(4);
    let opened_ms = bench.now.mono_ms;
    for (waited_ms, started) in [(89, 0), (90, 1)] {
        bench.now.mono_ms = opened_ms + waited_ms;
        assert_eq!(preparations(&bench.step(Event::Deadline)).len(), started);
    }

    let (mut bench, _) = opened(4);
    let effects = bench.step(Event::Arrived {
        ticket: Ticket(999),
        work: Work::Mark(Mark::Formed),
        deadline_ms: 10_000,
    });
    assert_eq!(preparations(&effects).len(), 1, "other work ends the wait");
}

#[test]
fn a_starved_node_closes_a_small_batch_after_a_lull() {
    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
    bench.lead(1);
    (0..10).for_each(|_| bench.lane.note_wake_up(2, 0));
    burst(&mut bench, 0, 8);
    for call in 0..11 {
        bench.now.mono_ms = 3 * call;
        let (job, ..) = preparing(&bench.call(100 + call, &format!("late-{call}"), "{}"));
        assert!(proposed(&bench.prepared(job, 10)).is_empty());
    }
    for (now_ms, batches) in [(39, 0), (40, 1)] {
        bench.now.mono_ms = now_ms;
        assert_eq!(proposed(&bench.step(Event::Deadline)).len(), batches);
    }
}

/// The source of the mutations in [`mixed_load`].
#[derive(Clone, Copy)]
enum Callers {
    /// 64 callers that each do a few reads of this many milliseconds after a response.
    Waiting { read_ms: u64 },
    /// Random arrivals, at about the same rate.
    Independent,
}

/// Simulates 20 s of mutations beside queries, with a stall every `stall_every_ms`. Returns the
/// mean size of the batches in the second half, and the longest time that one of them was open.
fn mixed_load(callers: Callers, stall_every_ms: u64) -> (usize, u64) {
    use rand_chacha::rand_core::{RngCore, SeedableRng};
    const COMMIT_MS: u64 = 20;

    let mut bench = Bench::new(LaneSettings::default());
    bench.lane = bench.lane.with_linger(10);
    bench.lead(1);
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let mut chance = move |percent| random.next_u32() % 100 < percent;
    // The times at which callers finish a read, and at which batches are applied.
    let (mut reading, mut commits) = ((0..64).collect::<Vec<u64>>(), Vec::new());
    let (mut ticket, mut opened_ms, mut batches) = (0, None, Vec::new());
    for now_ms in 0..20_000 {
        bench.now.mono_ms = now_ms;
        bench.lane.note_queries(1);
        if now_ms % stall_every_ms == 0 {
            bench.lane.note_wake_up(2, now_ms);
        }
        let mut arrivals = u64::from(matches!(callers, Callers::Independent) && chance(30));
        if let Callers::Waiting { read_ms } = callers {
            reading.retain_mut(|done_ms| {
                let mutates = *done_ms == now_ms && chance(30);
                *done_ms += if *done_ms == now_ms { read_ms } else { 0 };
                arrivals += u64::from(mutates);
                !mutates
            });
        }
        let mut effects = std::collections::VecDeque::from(bench.step(Event::Deadline));
        for (_, batch) in commits.extract_if(.., |(at_ms, _)| *at_ms == now_ms) {
            effects.extend(bench.step(Event::Applied { batch }));
        }
        for _ in 0..arrivals {
            ticket += 1;
            effects.extend(bench.call(ticket, &format!("call-{ticket}"), "{}"));
        }
        while let Some(effect) = effects.pop_front() {
            match effect {
                Effect::Prepare { job, work, .. } if matches!(*work, Work::Mutate(_)) => {
                    opened_ms.get_or_insert(now_ms);
                    effects.extend(bench.prepared(job, 10));
                }
                Effect::Prepare { job, .. } => {
                    effects.extend(bench.ended(job, Prepared::Answer(reply()), None));
                }
                Effect::Propose { batch, entry, .. } => {
                    let open_ms = now_ms - opened_ms.take().unwrap_or(now_ms);
                    if now_ms >= 10_000 {
                        batches.push((entry.patches.len() - 1, open_ms));
                    }
                    commits.push((now_ms + COMMIT_MS, batch));
                    effects.extend(bench.step(Event::Flushed { batch }));
                }
                Effect::Reply { .. } => reading.push(now_ms + 1),
                _ => {}
            }
        }
    }
    let (sizes, times): (Vec<usize>, Vec<u64>) = batches.into_iter().unzip();
    let longest_ms = times.into_iter().max().unwrap();
    (sizes.iter().sum::<usize>() / sizes.len(), longest_ms)
}

#[test]
fn a_saturated_node_extends_a_batch_only_for_slow_callers_that_wait_for_responses() {
    let (size, longest_ms) = mixed_load(Callers::Waiting { read_ms: 20 }, 10);
    assert!(size >= 60, "mean size {size}");
    assert!(
        (150..=200).contains(&longest_ms),
        "open for {longest_ms} ms"
    );

    for (case, callers, stall_every_ms) in [
        ("independent callers", Callers::Independent, 10),
        ("quick callers", Callers::Waiting { read_ms: 3 }, 10),
        ("few stalls", Callers::Waiting { read_ms: 20 }, 150),
    ] {
        let (_, longest_ms) = mixed_load(callers, stall_every_ms);
        assert!(longest_ms <= 100, "{case}: open for {longest_ms} ms");
    }
}
