use flower_api::limits::MIB;
use futures::{FutureExt, future::BoxFuture};
use proptest::prelude::*;

use super::*;

const LIMITS: Limits = Limits {
    budget: 100 * MIB,
    maximum: 120 * MIB,
    allowance: 4 * MIB,
};
const CEILING: u64 = 30 * MIB;

fn account() -> Account {
    let account = Account::default();
    account.record(LIMITS, 20 * MIB, 0);
    account.set_ceiling(Owner::Transfers, CEILING);
    account
}

/// Reserves a MiB at a time until one is refused.
fn fill(account: &Account, owner: Owner, partition: &str) -> Vec<Reservation> {
    let partition = Partition::new(partition).ok();
    std::iter::from_fn(|| account.try_reserve(owner, partition.as_ref(), MIB)).collect()
}

#[test]
fn a_partition_leaves_memory_to_the_others() {
    let account = account();
    let held = ["a", "b"].map(|partition| fill(&account, Owner::Responses, partition));
    assert_eq!(held.each_ref().map(Vec::len), [70, 8]);
    let problem = account.refuse(Owner::Responses, Partition::new("a").ok().as_ref(), MIB);
    assert!(problem.retryable && problem.status == 429);
    assert_eq!(
        problem.detail,
        "this partition has used its share of the node's memory, and can have no more unread \
         responses (unread responses 78 MiB, caches and other memory 20 MiB); retry shortly, or \
         raise the memory limit"
    );
}

#[test]
fn a_full_budget_still_admits_connections_and_a_little_of_each_kind() {
    let account = account();
    let _watches = account.try_reserve(Owner::Watches, None, 80 * MIB).unwrap();
    assert!(account.try_reserve(Owner::Watches, None, 1).is_none());
    let actions = ["a", "b"].map(|partition| fill(&account, Owner::Actions, partition));
    assert_eq!(actions.each_ref().map(Vec::len), [3, 1]);
    let _part = account.admit(Owner::Transfers, None, 5 * MIB).unwrap();
    assert_eq!(fill(&account, Owner::Connections, "a").len(), 11);

    assert!(account.record(LIMITS, 500 * MIB, 0));
    assert_eq!(fill(&account, Owner::Connections, "a").len(), 4);
    assert!(fill(&account, Owner::Imports, "a").is_empty());
}

#[test]
fn small_requests_do_not_pass_a_large_one() {
    let account = account();
    let held = account.try_reserve(Owner::Transfers, None, MIB);
    let mut large = account.reserve(Owner::Transfers, None, CEILING).boxed();
    assert!((&mut large).now_or_never().is_none());
    assert!(account.try_reserve(Owner::Transfers, None, MIB).is_none());
    assert!(!account.record(LIMITS, 0, 0), "caches are not the cause");
    drop(held);
    assert!(large.now_or_never().is_some());
}

#[derive(Debug, Clone)]
enum Step {
    Reserve(Owner, Option<&'static str>, u64),
    Grow(usize, u64),
    Release(usize),
    /// Drops a waiting request, which may have been granted without noticing.
    Cancel(usize),
    Poll,
    Measure(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    use Owner::{Connections, Imports, LargeRequests, Transfers};
    let owner = prop::sample::select(vec![Connections, Imports, LargeRequests, Transfers]);
    let partition = prop::sample::select(vec![None, Some("a"), Some("b")]);
    let bytes = || prop_oneof![1..MIB, 1..40 * MIB];
    let step = prop_oneof![
        6 => (owner, partition, bytes()).prop_map(|(o, p, bytes)| Step::Reserve(o, p, bytes)),
        1 => (any::<usize>(), bytes()).prop_map(|(index, bytes)| Step::Grow(index, bytes)),
        3 => any::<usize>().prop_map(Step::Release),
        1 => any::<usize>().prop_map(Step::Cancel),
        2 => Just(Step::Poll),
        1 => (0..140 * MIB).prop_map(Step::Measure),
    ];
    prop::collection::vec(step, 0..150)
}

#[derive(Default)]
struct Clients {
    held: Vec<Reservation>,
    waiting: Vec<BoxFuture<'static, Reservation>>,
}

impl Clients {
    fn poll(&mut self) {
        let held = &mut self.held;
        self.waiting.retain_mut(|waiting| {
            waiting
                .now_or_never()
                .map(|waiting| held.push(waiting))
                .is_none()
        });
    }

    fn apply(&mut self, account: &Account, step: &Step) {
        let count = self.held.len();
        match *step {
            Step::Reserve(owner, partition, bytes) => {
                let account = account.clone();
                let partition = partition.map(|name| Partition::new(name).unwrap());
                let reserve =
                    async move { account.reserve(owner, partition.as_ref(), bytes).await };
                self.waiting.push(reserve.boxed());
                self.poll();
            }
            Step::Grow(index, bytes) if count > 0 => {
                self.held[index % count].try_grow_to(bytes);
            }
            Step::Release(index) if count > 0 => drop(self.held.swap_remove(index % count)),
            Step::Cancel(index) if !self.waiting.is_empty() => {
                drop(self.waiting.swap_remove(index % self.waiting.len()));
            }
            Step::Measure(bytes) => {
                account.record(LIMITS, bytes, 0);
            }
            _ => self.poll(),
        }
    }
}

proptest! {
    #[test]
    fn the_account_never_overdraws_deadlocks_or_leaks(steps in steps()) {
        let account = account();
        let mut clients = Clients::default();
        for step in &steps {
            let before = account.balance().reserved;
            clients.apply(&account, step);
            let after = account.balance();
            let connections = after.reserved[Owner::Connections];
            let exempt = if connections <= LIMITS.allowance { connections } else { 0 };
            for owner in Owner::ALL.into_iter().filter(|o| after.reserved[*o] > before[*o]) {
                let is_exempt = owner == Owner::Connections && exempt > 0;
                prop_assert!(is_exempt || after.used() - exempt <= LIMITS.maximum, "{after:?}");
            }
            let transfers = clients.held.iter().filter(|held| held.holder.owner == Owner::Transfers);
            prop_assert!(transfers.count() <= 1 || after.reserved[Owner::Transfers] <= CEILING);
        }

        // Everything is served in the end, even if watches keep the rest of the budget.
        account.record(Limits { budget: 80 * MIB, ..LIMITS }, 0, 0);
        let watches = account.charge(Owner::Watches, 80 * MIB);
        for _ in 0..=steps.len() {
            clients.held.clear();
            clients.poll();
        }
        prop_assert_eq!(clients.waiting.len(), 0);
        drop((clients, watches));
        let state = account.lock();
        prop_assert!(state.ledger.is_empty() && state.waiters.is_empty());
    }
}

#[test]
fn a_large_write_waits_only_for_memory_that_other_work_will_free() {
    let limits = Limits {
        budget: 170,
        maximum: 200,
        allowance: 4,
    };
    for (heaps, requests, expected) in [(30, 70, true), (30, 71, false), (150, 8, true)] {
        let account = Account::default();
        let _heaps = account.charge(Owner::Heaps, heaps);
        let _requests = account.charge(Owner::LargeRequests, requests);
        let measured = heaps + requests + 20;
        account.record(limits, measured, 0);
        let _write = account.charge(Owner::LargeWrites, 80);
        // Neither before nor at its peak does it change what the caches are taken to hold.
        for copies in [0, 80] {
            account.record(limits, measured + copies, 0);
            assert_eq!(account.balance().unreserved, 20);
            assert_eq!(account.balance().has_memory_for_writes(), expected);
        }
        account.record(limits, measured - 15, 0);
        assert_eq!(account.balance().unreserved, 5);
    }
}
