//! Each audit passes on a correct run and fails on errors planted in it.

use super::*;

/// Everything that the driver observes in a run with two shops and one order.
struct Observed {
    ledger: Ledger,
    stored: Stored,
    read: Shop,
    replay: Reply,
    new_lease: Lease,
    stale_delivery: Reply,
    checksums: [String; 3],
}

fn reply(status: u16, replayed: bool, body: &'static str) -> Reply {
    Reply {
        status: status.try_into().unwrap(),
        replayed,
        body: body.into(),
    }
}

fn lease(token: u64) -> Lease {
    Lease {
        id: "m".into(),
        token,
    }
}

fn shop(id: &str, tips: u64, pizzas: u64, revenue: Option<u64>) -> Shop {
    Shop {
        id: id.into(),
        name: "tenant-1".into(),
        tips,
        baked: pizzas,
        delivered: pizzas,
        revenue,
    }
}

fn rank(shop: &str, value: u64) -> Rank {
    Rank {
        shop: shop.into(),
        value,
    }
}

fn correct_run() -> Observed {
    Observed {
        ledger: Ledger {
            orders: [("o".into(), ("a".into(), 2))].into(),
            tips: [("a".into(), 50), ("b".into(), 70)].into(),
            deliveries: [("o".into(), 1)].into(),
            ..Ledger::new("tenant-1", 250)
        },
        stored: Stored {
            shops: vec![shop("a", 50, 2, None), shop("b", 70, 0, None)],
            orders: vec![Order {
                id: "o".into(),
                shop: "a".into(),
                pizzas: 2,
                placed_at: 1000,
                baked_at: Some(1250),
                delivered_at: Some(1300),
            }],
            ranking: vec![rank("a", 2450), rank("b", 70)],
            next_message: Value::Null,
        },
        read: shop("a", 50, 2, Some(2450)),
        replay: reply(200, true, "50"),
        new_lease: lease(8),
        stale_delivery: reply(409, false, r#"{"code":"stale-lease"}"#),
        checksums: ["c0"; 3].map(String::from),
    }
}

fn audit(mut run: Observed) -> Findings {
    run.ledger.read_shop("a", &run.read);
    run.ledger.replay(&reply(200, false, "50"), &run.replay);
    run.ledger
        .stale_lease(&lease(7), &run.new_lease, &run.stale_delivery);
    let mut findings = Findings::default();
    findings.replicas(&run.checksums);
    findings.merge(&run.ledger.audit(&run.stored));
    findings
}

#[track_caller]
fn assert_detected(expected: Audit, plant: impl FnOnce(&mut Observed)) {
    let mut run = correct_run();
    plant(&mut run);
    let mut findings = audit(run).0;
    findings.retain(|_, finding| finding.violations > 0 && finding.example.is_some());
    assert_eq!(findings.into_keys().collect::<Vec<_>>(), [expected]);
}

#[test]
fn a_correct_run_passes_all_nine_audits() {
    let findings = audit(correct_run());
    assert_eq!((findings.0.len(), findings.violations()), (9, 0));
}

#[test]
fn lost_repeated_and_altered_orders() {
    assert_detected(Audit::Orders, |run| run.stored.orders.clear());
    assert_detected(Audit::Orders, |run| {
        run.stored.orders.extend_from_within(..)
    });
    assert_detected(Audit::Orders, |run| run.stored.orders[0].pizzas = 3);
}

#[test]
fn lost_and_repeated_tips() {
    assert_detected(Audit::Tips, |run| run.stored.shops[0].tips = 0);
    assert_detected(Audit::Tips, |run| run.stored.shops[1].tips *= 2);
}

#[test]
fn lost_repeated_and_early_timers() {
    assert_detected(Audit::Timers, |run| run.stored.orders[0].baked_at = None);
    assert_detected(Audit::Timers, |run| run.stored.shops[0].baked *= 2);
    assert_detected(Audit::Timers, |run| {
        run.stored.orders[0].baked_at = Some(1249)
    });
}

#[test]
fn lost_repeated_and_leftover_deliveries() {
    assert_detected(Audit::Deliveries, |run| {
        run.stored.orders[0].delivered_at = None
    });
    assert_detected(Audit::Deliveries, |run| run.stored.shops[0].delivered *= 2);
    assert_detected(Audit::Deliveries, |run| {
        run.ledger.deliveries = [("o".into(), 2)].into()
    });
    assert_detected(Audit::Deliveries, |run| {
        run.stored.next_message["id"] = "m".into()
    });
}

#[test]
fn stale_unsorted_and_extra_ranks() {
    assert_detected(Audit::Rankings, |run| run.stored.ranking[0].value = 2400);
    assert_detected(Audit::Rankings, |run| run.stored.ranking.reverse());
    assert_detected(Audit::Rankings, |run| run.stored.ranking.push(rank("a", 0)));
    assert_detected(Audit::Rankings, |run| run.stored.ranking.push(rank("c", 0)));
}

#[test]
fn foreign_and_inconsistent_reads() {
    assert_detected(Audit::Reads, |run| run.read.name = "tenant-10".into());
    assert_detected(Audit::Reads, |run| {
        run.stored.shops.push(shop("c", 0, 0, None))
    });
    assert_detected(Audit::Reads, |run| run.read.revenue = Some(50));
}

#[test]
fn replays_that_ran_again_or_changed() {
    assert_detected(Audit::Replays, |run| run.replay.replayed = false);
    assert_detected(Audit::Replays, |run| run.replay.body = "100".into());
}

#[test]
fn accepted_reused_and_unexpired_leases() {
    assert_detected(Audit::Leases, |run| {
        run.stale_delivery = reply(200, false, "null")
    });
    assert_detected(Audit::Leases, |run| run.new_lease.token = 7);
    assert_detected(Audit::Leases, |run| {
        run.ledger.abandoned = [("o".into(), lease(7))].into()
    });
}

#[test]
fn diverged_replicas() {
    assert_detected(Audit::Replicas, |run| run.checksums[2] = "c1".into());
}
