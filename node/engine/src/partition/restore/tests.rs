//! Tests of staging, exchanging and dropping a partition's data.

use std::collections::BTreeMap;

use flower_api::{GroupId, partitions::Quota};
use proptest::prelude::*;

use super::*;
use crate::{
    PatchBuilder,
    data::view::MemoryView,
    partition::{
        self, Command, quota,
        tests::{CREATE, all, change, named, record_receipt, run, run_at, state},
    },
};

const SPACES: [Space; 5] = [
    Space::Meta,
    Space::Data,
    Space::Index,
    Space::Readers,
    Space::Cells,
];

/// Keys that sort on both sides of the spare slots, with the sizes of their values.
type Rows = BTreeMap<(usize, String), usize>;

fn rows() -> impl Strategy<Value = Rows> {
    let size = prop_oneof![0..3usize, Just(100_000)];
    prop::collection::btree_map((0..SPACES.len(), "(b|spare|z)[0-3]{0,2}"), size, 0..30)
}

/// A group with these rows in `a`, filled with `byte`, and in its neighbour `aa`.
fn group(rows: &Rows, byte: u8) -> MemoryView {
    let (mut group, mut patch) = (MemoryView::default(), PatchBuilder::new());
    for ((space, key), size) in rows {
        let prefix = if *space == 0 { "" } else { "_\0" };
        patch.put(SPACES[*space], format!("{prefix}{key}"), vec![byte; *size]);
    }
    let patch = patch.seal();
    for partition in ["a", "aa"].map(named) {
        assert!(run(
            &mut group,
            &Command::Change(partition.clone(), 1, CREATE)
        ));
        group.apply(&partition.patch(&group, &patch).unwrap());
    }
    group
}

/// A partition's records, without those of its restores.
fn data(group: &MemoryView, name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let partition = named(name);
    let records = SPACES
        .into_iter()
        .flat_map(|space| all(&partition.within(group), space));
    records
        .filter(|(key, _)| key != KEY && key != quota::KEY && !key.starts_with(b"spare\0"))
        .collect()
}

fn spare_records(group: &MemoryView) -> usize {
    let records = all(&named("a").within(group), Space::Meta);
    records
        .iter()
        .filter(|(key, _)| key.starts_with(b"spare\0"))
        .count()
}

fn step(group: &mut MemoryView, id: &str, change: Change) -> bool {
    run(group, &Command::Restore(named("a"), id.into(), change))
}

/// Stages the records of `source`. Each restore needs its own `revision`.
fn stage(group: &mut MemoryView, id: &str, revision: u64, source: &MemoryView) {
    let begin = Command::Restore(named("a"), id.into(), Change::Begin(String::new()));
    assert!(run_at(group, &begin, revision));
    let (mut after, mut batches) = (Default::default(), 0);
    while let Some((last, batch)) = {
        let batch = Batch::read(source, &named("a"), bytes::Bytes::as_ref(&after)).unwrap();
        batch.last().zip(Some(batch))
    } {
        assert!(step(group, id, Change::Stage(batches, batch)));
        (after, batches) = (last, batches + 1);
    }
    assert!(step(group, id, seal(batches)));
}

fn seal(batches: u64) -> Change {
    Change::Seal {
        batches,
        revision: Revision(0),
        warnings: Vec::new(),
    }
}

fn settle(group: &mut MemoryView) {
    while Flag::Restoring.count(group).unwrap() > 0 {
        assert!(run(group, &Command::Maintain(1)));
    }
}

fn one_row(key: &str, byte: u8) -> MemoryView {
    group(&[((1, key.to_owned()), 1)].into(), byte)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn a_restore_and_its_undo_exchange_exactly_the_partition(old in rows(), new in rows()) {
        let (source, mut live) = (group(&old, 1), group(&new, 2));
        let before = data(&live, "a");
        stage(&mut live, "r", 10, &source);
        settle(&mut live);
        prop_assert!(data(&live, "a") == before);
        prop_assert!(step(&mut live, "r", Change::Swap));
        prop_assert!(named("a").refusal(&live).unwrap().is_some());
        settle(&mut live);
        prop_assert!(data(&live, "a") == data(&source, "a"));
        prop_assert_eq!(spare_records(&live), new.len());
        let bytes: usize = new.iter().map(|((_, key), size)| 1 + key.len() + size).sum();
        prop_assert_eq!(Record::of(&live, &named("a")).unwrap().spare_bytes(), bytes as u64);
        prop_assert!(step(&mut live, "r", Change::Undo));
        settle(&mut live);
        prop_assert!(data(&live, "a") == before && data(&live, "aa") == before);
        prop_assert_eq!((state(&live), spare_records(&live)), (State::Active(None), 0));
    }
}

#[test]
fn the_quota_and_the_receipts_stay_as_they_are() {
    let (mut source, mut live) = (one_row("old", 1), one_row("new", 2));
    let quota = |watches| Quota {
        watches: Some(watches),
        ..Quota::default()
    };
    for (group, number) in [(&mut source, 1), (&mut live, 2)] {
        assert!(run(
            group,
            &Command::SetQuota(named("a"), quota(number).into())
        ));
        let mut patch = PatchBuilder::new();
        record_receipt(&mut patch, "a", number);
        group.apply(&patch.seal());
    }
    let receipts = all(&live, Space::Receipts);
    stage(&mut live, "r", 10, &source);
    assert!(step(&mut live, "r", Change::Swap));
    settle(&mut live);
    assert_eq!(data(&live, "a"), data(&source, "a"));
    assert_eq!(quota::of(&live, "a").unwrap(), quota(2));
    assert_eq!(all(&live, Space::Receipts), receipts);
}

#[test]
fn each_restore_runs_once_and_only_the_last_can_be_undone() {
    let (first, second, mut live) = (
        one_row("first", 1),
        one_row("second", 2),
        one_row("live", 3),
    );
    stage(&mut live, "one", 10, &first);
    assert!(!step(&mut live, "one", Change::Undo), "it has not run");
    assert!(step(&mut live, "one", Change::Swap));
    for refused in [
        partition::Change::Move(GroupId(1)),
        partition::Change::Delete,
    ] {
        assert!(!change(&mut live, 1, refused));
    }
    settle(&mut live);
    // An unfinished restore neither runs nor costs the earlier one its undo.
    let begin = Command::Restore(named("a"), "two".into(), Change::Begin(String::new()));
    assert!(run_at(&mut live, &begin, 20));
    assert!(!step(&mut live, "two", seal(1)) && !step(&mut live, "two", Change::Swap));
    settle(&mut live);
    assert_eq!(spare_records(&live), 1);

    stage(&mut live, "two", 30, &second);
    assert!(step(&mut live, "two", Change::Swap));
    settle(&mut live);
    for repeated in [Change::Begin(String::new()), Change::Swap] {
        assert!(step(&mut live, "one", repeated));
    }
    assert!(!step(&mut live, "one", Change::Undo));
    assert_eq!(
        (data(&live, "a"), spare_records(&live)),
        (data(&second, "a"), 1)
    );
    for _ in 0..2 {
        assert!(step(&mut live, "two", Change::Undo));
        settle(&mut live);
        assert_eq!(data(&live, "a"), data(&first, "a"));
    }
}

#[test]
fn discarding_and_deleting_leave_no_replaced_data() {
    for deletes in [false, true] {
        let mut live = one_row("live", 2);
        stage(&mut live, "r", 10, &one_row("old", 1));
        assert!(step(&mut live, "r", Change::Swap));
        settle(&mut live);
        match deletes {
            true => assert!(change(&mut live, 1, partition::Change::Delete)),
            false => assert!(step(&mut live, "r", Change::Discard)),
        }
        assert!(run(&mut live, &Command::Maintain(1)));
        assert_eq!(spare_records(&live), 0);
        assert!(!step(&mut live, "r", Change::Undo));
    }
}

#[test]
fn a_cancelled_restore_never_runs_and_leaves_the_last_undo() {
    let (old, mut live) = (one_row("old", 1), one_row("live", 2));
    let before = data(&live, "a");
    stage(&mut live, "ran", 10, &old);
    assert!(step(&mut live, "ran", Change::Swap));
    settle(&mut live);
    stage(&mut live, "late", 20, &one_row("other", 3));
    for id in ["late", "late", "ran"] {
        assert!(step(&mut live, id, Change::Cancel));
    }
    for refused in [Change::Swap, Change::Begin(String::new())] {
        assert!(!step(&mut live, "late", refused));
    }
    settle(&mut live);
    assert_eq!(
        (data(&live, "a"), spare_records(&live)),
        (data(&old, "a"), 1)
    );
    assert!(step(&mut live, "ran", Change::Undo));
    settle(&mut live);
    assert_eq!(data(&live, "a"), before);
}
