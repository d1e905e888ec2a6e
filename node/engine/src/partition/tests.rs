//! Tests of partition isolation, moves and purges.

use std::ops::Bound;

use flower_api::{GroupId, Revision};
use proptest::prelude::*;

use std::sync::Arc;

use super::{catalog::State, *};
use crate::txn::receipt::shards;
use crate::{
    Direction, PatchBuilder, Space, View,
    admin::export,
    data::view::MemoryView,
    limits::CommandStamp,
    txn::receipt::{self, Ended, Fingerprint, IdempotencyKey, Receipt, Scope},
};

pub(super) const CREATE: Change = Change::Create {
    above: Revision(0),
    deploy: true,
};

pub(super) fn named(name: &str) -> Partition {
    Partition::new(name).unwrap()
}

fn scan(
    view: &dyn View,
    space: Space,
    from: Bound<&[u8]>,
    to: Bound<&[u8]>,
    direction: Direction,
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        true
    };
    view.scan(space, from, to, direction, visit).unwrap();
    found
}

pub(super) fn all(view: &dyn View, space: Space) -> Vec<(Vec<u8>, Vec<u8>)> {
    scan(
        view,
        space,
        Bound::Unbounded,
        Bound::Unbounded,
        Direction::Forward,
    )
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop::sample::select(vec![0, 1, b'_', b'a', 255]), 0..4)
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    bytes().prop_map(|rest| [b"_\0", &rest[..]].concat())
}

fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
    let at = || prop_oneof![key(), bytes()];
    prop_oneof![
        Just(Bound::Unbounded),
        at().prop_map(Bound::Included),
        at().prop_map(Bound::Excluded)
    ]
}

proptest! {
    #[test]
    fn each_partition_reads_like_a_database_of_its_own(writes in prop::collection::vec((0..5usize, key()), 0..40), from in bound(), to in bound()) {
        let partitions = ["_", "0", "a", "a_", "aa"].map(named);
        let (mut group, mut alone) = (MemoryView::default(), <[MemoryView; 5]>::default());
        for (at, key) in writes {
            let mut patch = PatchBuilder::new();
            patch.put(Space::Index, key, vec![at as u8]);
            let patch = patch.seal();
            alone[at].apply(&patch);
            group.apply(&partitions[at].patch(&group, &patch).unwrap());
        }
        let [from, to] = [&from, &to].map(|bound| bound.as_ref().map(Vec::as_slice));
        for (partition, alone) in partitions.iter().zip(&alone) {
            for direction in [Direction::Forward, Direction::Backward] {
                prop_assert_eq!(scan(&partition.within(&group), Space::Index, from, to, direction), scan(alone, Space::Index, from, to, direction));
            }
        }
    }

    #[test]
    fn a_corrupt_command_never_reaches_the_default_partition(at in 0..200usize, byte in any::<u8>()) {
        let batch = Records::page(&source(1), &named("a"), None).unwrap();
        let mut encoded = postcard::to_vec(&Command::Change(named("a"), 2, Change::Receive(0, batch))).unwrap();
        let at = at % encoded.len();
        encoded[at] = byte;
        let mut group = MemoryView::default();
        prop_assert!(change(&mut group, 2, Change::Offer));
        if let Ok(command) = postcard::from_bytes(&encoded) {
            run(&mut group, &command);
        }
        prop_assert!(crate::admin::import::is_empty(&Partition::ROOT.within(&group)).unwrap());
    }
}

pub(super) fn run(group: &mut MemoryView, command: &Command) -> bool {
    run_at(group, command, 7)
}

pub(super) fn run_at(group: &mut MemoryView, command: &Command, revision: u64) -> bool {
    let assigned = CommandStamp {
        revision: Revision(revision),
        now_ms: 9,
        wall_ms: 9,
        seed: 0,
    };
    execute(group, command, assigned)
        .map(|patch| group.apply(&patch.seal()))
        .is_ok()
}

pub(super) fn change(group: &mut MemoryView, epoch: u64, change: Change) -> bool {
    run(group, &Command::Change(named("a"), epoch, change))
}

pub(super) fn state(group: &MemoryView) -> State {
    named("a").tenancy(group).unwrap().unwrap().state
}

fn scope(partition: &str) -> Scope {
    Scope {
        partition: partition.into(),
        subject: "client".into(),
    }
}

/// A UUIDv7 for even numbers, and plain text for odd ones.
fn idempotency_key(n: u64) -> IdempotencyKey {
    let key = match n % 2 {
        0 => format!("{n:08x}-0000-7000-8000-000000000000"),
        _ => n.to_string(),
    };
    key.parse().unwrap()
}

pub(super) fn record_receipt(patch: &mut PatchBuilder, partition: &str, n: u64) {
    let receipt = Receipt {
        revision: Revision(n),
        mutation: format!("of-{partition}"),
        fingerprint: Fingerprint::of("m", "{}").unwrap(),
        ended: Ended::ResultNotKept,
        created_ms: n,
        until_ms: n + 5,
    };
    receipt::record(patch, &scope(partition), &idempotency_key(n), &receipt);
}

/// A group whose partition `a` has this many rows and receipts, and is leaving at epoch 2.
fn source(rows: u64) -> MemoryView {
    let (mut group, mut patch) = (MemoryView::default(), PatchBuilder::new());
    for step in [CREATE, Change::Move(GroupId(1)), Change::Restart] {
        assert!(change(&mut group, 1, step));
    }
    for n in 0..rows {
        record_receipt(&mut patch, "a", n);
        patch.put(Space::Data, format!("_\0t\0{n}"), "row");
    }
    group.apply(&named("a").patch(&group, &patch.seal()).unwrap());
    group
}

#[test]
fn a_move_carries_every_record_and_leaves_none() {
    let (mut from, mut to) = (source(2_500), MemoryView::default());
    let spaces = [Space::Data, Space::Receipts, Space::ReceiptsByAge];
    let before = spaces.map(|space| all(&from, space));
    assert!(change(&mut to, 2, Change::Offer));
    let mut cursor = None;
    for number in 0..3 {
        let page = Records::page(&from, &named("a"), cursor.as_ref()).unwrap();
        cursor = page.cursor();
        assert!(
            !change(&mut to, 2, Change::Receive(number + 1, page.clone())),
            "a gap"
        );
        assert!(change(&mut to, 2, Change::Receive(number, page)));
    }
    assert!(change(&mut from, 2, Change::Freeze) && change(&mut from, 2, Change::Commit(3)));
    let activate = |batches| {
        Change::Activate(Floor {
            batches,
            ..Floor::default()
        })
    };
    assert!(!change(&mut to, 2, activate(4)), "a batch is missing");
    for late in [
        Change::Abort(String::new()),
        Change::Restart,
        Change::Delete,
    ] {
        assert!(!change(&mut from, 2, late));
    }
    assert!(change(&mut to, 2, activate(3)) && change(&mut from, 2, Change::Finish));
    assert!(change(&mut to, 2, Change::Discard) && state(&to).serves());
    assert!(
        !change(&mut from, 3, Change::Offer),
        "the old copy is still there"
    );
    (0..3).for_each(|_| assert!(run(&mut from, &Command::Maintain(1))));
    assert_eq!(spaces.map(|space| all(&to, space)), before);
    assert_eq!(spaces.map(|space| all(&from, space).len()), [0; 3]);
    assert_eq!(
        [&from, &to].map(|group| catalog::count(group).unwrap()),
        [0, 1]
    );
}

/// Adds many receipts of another partition to the shard of `a`, and returns its name.
fn crowd(group: &mut MemoryView) -> String {
    let mut names = (0..).map(|n| format!("a{n}"));
    let name = names
        .find(|name| shards::bounds(name) == shards::bounds("a"))
        .unwrap();
    let mut patch = PatchBuilder::new();
    (0..40_000).for_each(|n| record_receipt(&mut patch, &name, n));
    group.apply(&patch.seal());
    name
}

#[test]
fn the_receipt_key_format_is_stable() {
    let key = "01234567-89ab-7000-8000-000000000000";
    let stored = |partition| scope(partition).record_key(&key.parse().unwrap());
    assert_eq!(stored("_"), format!("_\0client\0{key}"));
    assert_eq!(stored("a")[..5], [0x9f, 0x45, 0x67, 0x89, 0xab]);
    assert_eq!(stored("a")[5..], *format!("a\0client\0{key}").as_bytes());
}

#[test]
fn a_move_and_a_purge_skip_other_receipts_of_the_shard_in_bounded_steps() {
    let (mut from, mut to) = (source(10), MemoryView::default());
    let own = all(&from, Space::Receipts);
    let neighbor = crowd(&mut from);
    assert!(change(&mut to, 2, Change::Offer));
    let (mut cursor, mut pages) = (None, 0);
    while pages == 0 || cursor.is_some() {
        let page = Records::page(&from, &named("a"), cursor.as_ref()).unwrap();
        cursor = page.cursor();
        assert!(change(&mut to, 2, Change::Receive(pages, page)));
        pages += 1;
    }
    assert!(pages > 2, "{pages} pages");
    assert_eq!(all(&to, Space::Receipts), own);

    for step in [Change::Abort(String::new()), Change::Delete] {
        assert!(change(&mut from, 2, step));
    }
    for _ in 0..pages {
        assert!(!change(&mut from, 3, CREATE), "the purge is unfinished");
        assert!(run(&mut from, &Command::Maintain(1)));
    }
    assert!(change(&mut from, 3, CREATE));
    assert_eq!(catalog::List::Purging.count(&from).unwrap(), 0);
    assert_eq!(all(&from, Space::ReceiptsByAge).len(), 40_000);
    let left = all(&from, Space::Receipts);
    let is_neighbors = |(key, _): &(Vec<u8>, _)| named(&neighbor).owns(Space::Receipts, key);
    assert!(left.len() == 40_000 && left.iter().all(is_neighbors));
}

#[test]
fn an_export_has_only_the_receipts_of_its_partition() {
    let (mut group, mut patch) = (MemoryView::default(), PatchBuilder::new());
    // An import records receipts under the name `_`.
    (0..10).for_each(|n| record_receipt(&mut patch, "_", n));
    group.apply(&named("a").patch(&group, &patch.seal()).unwrap());
    crowd(&mut group);
    for n in 0..10 {
        let found = receipt::find(&group, &scope("a"), &idempotency_key(n)).unwrap();
        assert_eq!(found.unwrap().revision, Revision(n));
    }
    let source = export::Source {
        cluster: None,
        group: GroupId(0),
        program: String::new(),
        revision: Revision(0),
        cells: false,
    };
    let mut exporter = export::Exporter::new(named("a").view(Arc::new(group)), source);
    let pages: Vec<_> = std::iter::from_fn(|| exporter.page(4_096).unwrap()).collect();
    assert!(pages.len() > 10, "skipped receipts must end a page too");
    let text = String::from_utf8(pages.concat()).unwrap();
    assert_eq!(text.matches("\"of-").count(), 10);
    for n in 0..10 {
        let (key, start) = (idempotency_key(n), "\"subject\":\"client\",\"key\"");
        assert!(text.contains(&format!("{start}:\"{key}\",\"mutation\":\"of-_\"")));
    }
}

#[test]
fn delayed_requests_revive_nothing() {
    let (mut from, mut to) = (source(0), MemoryView::default());
    assert!(
        change(&mut from, 2, Change::Abort(String::new())) && change(&mut to, 2, Change::Discard)
    );
    assert!(!change(&mut to, 2, Change::Offer) && !change(&mut from, 2, Change::Freeze));
    assert!(change(&mut from, 2, Change::Delete) && change(&mut from, 1, CREATE));
    assert_eq!(
        (state(&from), state(&to)),
        (State::Deleted, State::Elsewhere)
    );
}
