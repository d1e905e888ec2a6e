//! Loops that stay open while their transaction writes see the rows as of their start.

use super::*;
use crate::{data::view::PatchBuilder, txn::versions::Versions};

/// An action between two chunks.
#[derive(Debug, Clone)]
enum Move {
    Write(Op),
    Begin(RangeSpec),
    Next(usize, u64),
    Leave(usize),
}

fn step() -> impl Strategy<Value = Move> {
    let write = op().prop_filter("one transaction", |op| !matches!(op, Op::Commit));
    prop_oneof![
        4 => write.prop_map(Move::Write),
        2 => spec().prop_map(Move::Begin),
        5 => (any::<usize>(), 1..4u64).prop_map(|(at, most)| Move::Next(at, most)),
        1 => any::<usize>().prop_map(Move::Leave),
    ]
}

/// A loop and its remaining rows, as of its start.
struct Loop {
    cursor: usize,
    ahead: Vec<Value>,
}

impl Loop {
    fn begin(twins: &mut Twins, spec: &RangeSpec) -> Self {
        let range = spec.json(&twins.rows);
        let wanted = RangeRequest {
            table: "rows",
            index: INDEXES[spec.index].0,
            range: &range,
            descending: spec.descending,
            limit: spec.limit,
        };
        let cursor = twins.tx.open(&wanted).unwrap();
        let ids = spec.naive(&twins.rows);
        let ahead = ids.iter().map(|id| twins.whole(id)).collect();
        Self { cursor, ahead }
    }

    /// Returns whether there was a row.
    fn next(&mut self, tx: &mut Transaction, most: u64) -> bool {
        let met = parse(&tx.next(self.cursor, most).unwrap());
        let expected = self.ahead.len().min(most as usize);
        assert_eq!(met, self.ahead.drain(..expected).collect::<Vec<_>>());
        expected > 0
    }
}

impl Twins {
    /// A row as a handler gets it.
    fn whole(&mut self, id: &str) -> Value {
        serde_json::from_str(&self.tx.get("rows", id).unwrap().unwrap()).unwrap()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]
    #[test]
    fn a_loop_sees_the_rows_as_of_its_start(
        before in prop::collection::vec(op(), 0..20),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut twins = Twins::new();
        for op in before {
            twins.run(op);
        }
        let mut loops: Vec<Loop> = Vec::new();
        for step in steps {
            match step {
                Move::Write(op) => twins.run(op),
                Move::Begin(spec) => loops.push(Loop::begin(&mut twins, &spec)),
                Move::Next(at, most) if !loops.is_empty() => {
                    let at = at % loops.len();
                    loops[at].next(&mut twins.tx, most);
                }
                Move::Leave(at) if !loops.is_empty() => {
                    let left = loops.swap_remove(at % loops.len());
                    twins.tx.close(left.cursor).unwrap();
                }
                Move::Next(..) | Move::Leave(_) => {}
            }
        }
        for mut open in loops {
            while open.next(&mut twins.tx, 2) {}
            twins.tx.close(open.cursor).unwrap();
        }
        prop_assert_eq!(twins.tx.versions.bytes(), 0);
    }
}

/// Only the versions that an open loop can read are kept.
#[test]
fn a_row_written_again_and_again_is_kept_once() {
    let (mut versions, mut patch) = (Versions::default(), PatchBuilder::new());
    let outer = versions.open();
    for n in 0..100u8 {
        let inner = versions.open();
        versions.keep(Space::Index, b"key", &patch);
        patch.put(Space::Index, &b"key"[..], vec![n; 1_000]);
        assert_eq!(versions.get(outer, Space::Index, b"key", &patch), None);
        versions.close(inner);
    }
    assert!(versions.bytes() < 2_000, "{}", versions.bytes());
    versions.trim();
    assert_eq!(versions.bytes(), 3, "that there was nothing");
    assert_eq!(versions.get(outer, Space::Index, b"key", &patch), None);
    versions.close(outer);
    assert_eq!(versions.bytes(), 0);
}
