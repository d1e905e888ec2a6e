use std::{collections::BTreeMap, ops::Bound};

use flower_engine::Direction;
use proptest::{collection::vec, prelude::*};
use redb::{ReadableTable, backends::InMemoryBackend};

use super::{block, delta, read, write};
use crate::tables::OWN;

/// Bytes from a small alphabet, so that strings share runs, with or without a UUID at the end.
fn text(most: usize) -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![Just(0), Just(b'a'), Just(b'-'), any::<u8>()];
    let uuid = "([0-9a-f]{8}-0000-7[0-9a-f]{3}-[0-9a-fF]{4}-[0-9a-f]{12})?";
    (vec(byte, 0..most), uuid).prop_map(|(head, uuid)| [head, uuid.into()].concat())
}

fn value() -> impl Strategy<Value = Option<Vec<u8>>> {
    prop_oneof![
        4 => Just(None),
        4 => text(12).prop_map(Some),
        8 => text(200).prop_map(|body| Some([&[0; 12], &body[..]].concat())),
        4 => text(200).prop_map(Some),
        1 => (900..6_000_usize).prop_map(|size| Some(vec![7; size])),
    ]
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![4 => vec(0..4_u8, 0..5), 1 => text(6)]
}

fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
    prop_oneof![
        Just(Bound::Unbounded),
        key().prop_map(Bound::Included),
        key().prop_map(Bound::Excluded),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn deltas_round_trip(base in text(60), edits in vec((0..100_usize, 0..9_usize, text(5)), 0..4)) {
        let mut target = base.clone();
        for (at, removed, added) in edits {
            let at = at.min(target.len());
            target.splice(at..(at + removed).min(target.len()), added);
        }
        let (mut key, mut value) = (Vec::new(), Vec::new());
        delta::encode_key(&base, &target, &mut key);
        delta::Base::new(&base).encode(&target, &mut value);
        for delta in [key, value] {
            let mut decoded = Vec::new();
            prop_assert!(delta::apply(&base, &delta, &mut decoded).is_some());
            prop_assert_eq!(&decoded, &target);
        }
    }

    #[test]
    fn a_damaged_block_causes_no_panic(
        records in prop::collection::btree_map(key(), text(40), 1..20),
        damage in vec((any::<usize>(), any::<u8>()), 1..4),
    ) {
        let record = |(key, value)| block::Record { key, key_delta: None, value: block::Value::New(value) };
        let records: Vec<_> = records.iter().map(|(key, value)| record((&key[..], &value[..]))).collect();
        let (mut bytes, count) = block::build(&records, &[]).unwrap();
        prop_assert_eq!(block::Decoded::new(records[0].key, &bytes).unwrap().records().len(), count);
        for (at, byte) in damage {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        for value in [None, Some(&b"new"[..])] {
            block::splice(records[0].key, &bytes, &[(records[count / 2].key, value)]);
        }
        for (.., value) in block::Decoded::new(records[0].key, &bytes).unwrap_or_default().records() {
            value.decode(&mut Vec::new());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn a_table_of_blocks_behaves_like_a_map(
        batches in vec(prop::collection::btree_map(key(), value(), 1..120), 1..12),
        scattered in vec(prop::collection::btree_map(key(), value(), 1..4), 0..100),
        ranges in vec((bound(), bound()), 20),
    ) {
        let batches = [batches, scattered].concat();
        let db = redb::Builder::new().create_with_backend(InMemoryBackend::new()).unwrap();
        let txn = db.begin_write().unwrap();
        let mut table = txn.open_table(OWN).unwrap();
        let (mut model, mut bytes) = (BTreeMap::<Vec<u8>, Vec<u8>>::new(), 0);
        for batch in &batches {
            let changes: Vec<_> = batch.iter().map(|(key, value)| (&key[..], value.as_deref())).collect();
            let mut old = Vec::new();
            let replaced = &mut |at, value: Option<&[u8]>| old.push((at, value.map(Vec::from)));
            bytes += write::write(&mut table, &changes, replaced).unwrap();
            let expected = batch.iter().map(|(key, value)| match value {
                Some(value) => model.insert(key.clone(), value.clone()),
                None => model.remove(key),
            });
            prop_assert_eq!(old, expected.enumerate().collect::<Vec<_>>());
        }
        let entries = table.iter().unwrap().map(Result::unwrap);
        let stored: usize = entries.map(|(key, block)| block::entry_bytes(key.value(), block.value())).sum();
        prop_assert_eq!(bytes, stored as i64);
        for key in batches.iter().flat_map(BTreeMap::keys) {
            prop_assert_eq!(read::get(&table, key).unwrap().map(Vec::from), model.get(key).cloned());
        }
        for range in ranges {
            let inside = model.iter().filter(|(key, _)| std::ops::RangeBounds::contains(&range, *key));
            let mut expected: Vec<_> = inside.map(|(key, value)| (key.clone(), value.clone())).collect();
            for direction in [Direction::Forward, Direction::Backward] {
                let bounds = (range.0.as_ref().map(Vec::as_slice), range.1.as_ref().map(Vec::as_slice));
                let mut found = Vec::new();
                let visit = &mut |key: &[u8], value: &[u8]| {
                    found.push((key.to_vec(), value.to_vec()));
                    true
                };
                read::scan(&table, bounds, direction, visit).unwrap();
                prop_assert_eq!(&found, &expected);
                expected.reverse();
            }
        }
    }
}

/// The block that is built from all of these records.
fn built(records: &BTreeMap<Vec<u8>, Vec<u8>>) -> Vec<u8> {
    let records = Vec::from_iter(records.iter().map(|(key, value)| block::Record {
        key,
        key_delta: None,
        value: block::Value::New(value),
    }));
    let (block, count) = block::build(&records, &[]).unwrap();
    assert_eq!(count, records.len());
    block
}

#[test]
fn a_splice_at_any_position_equals_the_rebuilt_block() {
    let key = |number: usize| format!("row {:04} of a table", number * 37).into_bytes();
    let value =
        |number: usize| format!(r#"revision{{"name":"{number}","done":false}}"#).into_bytes();
    let records = BTreeMap::from_iter((0..=100).step_by(2).map(|at| (key(at), value(at))));
    let stored = built(&records);
    for at in 1..=100 {
        for new in [None, Some(value(7_777)), Some(b"short".to_vec())] {
            let spliced = block::splice(&key(0), &stored, &[(&key(at), new.as_deref())]).unwrap();
            let mut changed = records.clone();
            let old = match new {
                Some(new) => changed.insert(key(at), new),
                None => changed.remove(&key(at)),
            };
            assert_eq!(spliced.block, built(&changed), "at {at}");
            let buffer = &mut Vec::new();
            assert_eq!(
                spliced.old.and_then(|old| old.decode(buffer)),
                old.as_deref()
            );
        }
    }
}

#[test]
fn a_remembered_gap_hides_no_record_from_any_later_scan() {
    let db = redb::Builder::new()
        .create_with_backend(InMemoryBackend::new())
        .unwrap();
    let txn = db.begin_write().unwrap();
    let mut table = txn.open_table(OWN).unwrap();
    let keys = [[2_u8], [3], [7]];
    let changes = keys
        .each_ref()
        .map(|key| (&key[..], Some(&[0_u8; 900][..])));
    write::write(&mut table, &changes, &mut |_, _| ()).unwrap();
    let ranges = Vec::from_iter((0..11_u8).flat_map(|to| (0..to).map(move |from| from..to)));
    for earlier in &ranges {
        for later in &ranges {
            let gap = super::LastGap::default();
            for range in [earlier, later] {
                let mut found = Vec::new();
                let visit = &mut |key: &[u8], _: &[u8]| {
                    found.push([key[0]]);
                    true
                };
                gap.scan(&table, &[range.start], &[range.end], visit)
                    .unwrap();
                let expected = keys.into_iter().filter(|[key]| range.contains(key));
                assert_eq!(found, Vec::from_iter(expected), "{earlier:?}, {later:?}");
            }
        }
    }
}
