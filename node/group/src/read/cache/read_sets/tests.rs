use std::ops::Range;

use flower_api::limits::MIB;
use flower_engine::ReadSetBuilder;
use flower_runtime::memory::Limits;

use super::*;
use crate::read::cache::hub::tests::key;

fn row(id: u32) -> Vec<u8> {
    format!("_\0notes\0{id:016}\0r").into_bytes()
}

/// Every second row of a range.
fn rows(ids: Range<u32>) -> Arc<ReadSet> {
    let mut reads = ReadSetBuilder::default();
    for id in ids.step_by(2) {
        reads.record(Space::Data, &row(id));
    }
    Arc::new(reads.finish())
}

fn touched(sets: &ReadSets, id: u32) -> Vec<Id> {
    sets.touched(&[(Space::Data, Bytes::copy_from_slice(&row(id)[..]))])
}

/// Gives the account a budget of 8 MiB, of which other memory takes this much.
fn set_usage(account: &Account, bytes: u64) {
    let limits = Limits {
        budget: 8 * MIB,
        maximum: 8 * MIB,
        allowance: 0,
    };
    account.record(limits, 0, bytes);
}

fn reserved(account: &Account) -> u64 {
    account.balance().reserved[Owner::Watches]
}

#[test]
fn equal_read_sets_share_one_reservation_until_their_last_query_ends() {
    let account = Account::default();
    let mut sets = ReadSets::new(account.clone());
    for query in 0..100 {
        assert!(!sets.keep(query, &key("q"), &rows(0..100)));
    }
    assert_eq!(reserved(&account), SET_BYTES + 50 * 20);
    assert!(sets.keep(7, &key("q"), &rows(0..100)));
    assert!(!sets.keep(7, &key("q"), &rows(2..102)));
    assert_eq!(reserved(&account), sets.stats().bytes);
    assert_eq!(
        (touched(&sets, 0).len(), touched(&sets, 100)),
        (99, vec![7])
    );
    assert!(!sets.keep(7, &key("q"), &rows(4..104)));
    assert_eq!(
        (touched(&sets, 2).len(), touched(&sets, 102)),
        (99, vec![7])
    );
    (0..100).for_each(|query| sets.remove(query));
    assert!(sets.is_empty() && reserved(&account) == 0);
}

#[test]
fn without_memory_a_list_grows_exactly_by_rows_and_coarsely_by_leaps() {
    let account = Account::default();
    let mut sets = ReadSets::new(account.clone());
    sets.keep(1, &key("q"), &rows(0..1_000));
    set_usage(&account, 8 * MIB);
    sets.keep(1, &key("q"), &rows(0..1_010));
    assert_eq!(
        (touched(&sets, 1_008), touched(&sets, 777)),
        (vec![1], vec![])
    );

    sets.keep(1, &key("q"), &rows(0..4_000));
    assert_eq!((sets.stats().coarse, touched(&sets, 4_000)), (1, vec![]));
    assert!((0..4_000).step_by(2).all(|id| touched(&sets, id) == [1]));
    assert!(sets.denied_bytes(1) > 0 && reserved(&account) < 4 * KIB);
    // Two read sets can have one coarse form, so that says nothing about a change.
    assert!(!sets.keep(1, &key("q"), &rows(0..4_000)));

    set_usage(&account, 0);
    sets.keep(1, &key("q"), &rows(0..4_000));
    assert_eq!((sets.stats().coarse, sets.denied_bytes(1)), (0, 0));
    assert!(touched(&sets, 3_777).is_empty());
}

#[test]
fn large_read_sets_are_coarse_beyond_their_share_and_when_memory_is_exhausted() {
    let account = Account::default();
    set_usage(&account, 0);
    let mut sets = ReadSets::new(account.clone());
    sets.keep(9, &key("q"), &rows(900_000..900_100));
    // Each takes 400 KB, of a share of 1 MiB.
    for query in 0..4 {
        let first = query as u32 * 100_000;
        sets.keep(query, &key("q"), &rows(first..first + 40_000));
        assert_eq!(sets.denied_bytes(query), 0);
    }
    assert_eq!(sets.stats().coarse, 2);
    assert_eq!((sets.coarsen_large(), sets.stats().coarse), (2, 4));
    assert!(reserved(&account) < 20 * KIB);
    assert_eq!(touched(&sets, 139_998), [1]);
    assert!(touched(&sets, 900_051).is_empty());
    [0, 1, 2, 3, 9]
        .into_iter()
        .for_each(|query| sets.remove(query));
    assert!(sets.is_empty() && reserved(&account) == 0);
}
