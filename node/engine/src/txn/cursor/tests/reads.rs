//! Read sets are sound: any later write that changes the result of a sequence of reads touches the
//! read set.

use super::*;
use crate::data::reads::ReadSet;

#[derive(Debug, Clone)]
enum Read {
    Get(usize),
    Range(RangeSpec, usize),
    Count(RangeSpec),
    Page(RangeSpec, u64),
    /// A page after an offset, of the range alone or merged with those for other first values.
    Offset(RangeSpec, u64, Vec<Value>),
}

fn read() -> impl Strategy<Value = Read> {
    prop_oneof![
        2 => any::<usize>().prop_map(Read::Get),
        4 => (spec(), 0..12usize).prop_map(|(spec, most)| Read::Range(spec, most)),
        2 => spec().prop_map(Read::Count),
        2 => (spec(), 1..4u64).prop_map(|(spec, size)| Read::Page(spec, size)),
        4 => spec().prop_flat_map(|spec| {
            let first = INDEXES[spec.index].1.first().filter(|_| !spec.equal.is_empty());
            let others = first.map_or_else(
                || Just(Vec::new()).boxed(),
                |field| prop::collection::vec(value_for(field), 0..4).boxed(),
            );
            (0..4u64, others).prop_map(move |(skip, others)| Read::Offset(spec.clone(), skip, others))
        }),
    ]
}

/// Runs the writes `own` and then `reads` over `view`, and returns the results and the read set.
/// Operations pick their rows from `known`, which is independent of `view`.
fn run(view: &MemoryView, known: &Rows, own: &[Op], reads: &[Read]) -> (String, ReadSet) {
    let mut tx = transaction(view, 100);
    let ids: Vec<&String> = known.keys().collect();
    let pick = |at: &usize| ids.get(at % (ids.len() + 1)).map(|id| (*id).clone());
    let mut seen = String::new();
    for op in own {
        let done = match op {
            Op::Insert(row) => tx.insert("rows", &row.to_string()).map(|_| ()),
            Op::Patch(at, row) => match pick(at) {
                Some(id) => tx.patch("rows", &id, &row.to_string(), &[]),
                None => Ok(()),
            },
            Op::Delete(at) => match pick(at) {
                Some(id) => tx.delete("rows", &id).map(|_| ()),
                None => Ok(()),
            },
            Op::Commit => Ok(()),
        };
        seen.push_str(&format!("{done:?}\n"));
    }
    for read in reads {
        let result = match read {
            Read::Get(at) => {
                let id = pick(at).unwrap_or_else(|| "v".repeat(16));
                format!("{:?}", tx.get("rows", &id).unwrap())
            }
            Read::Range(spec, most) => first(&mut tx, &wanted(spec, &spec.json(known)), *most),
            Read::Count(spec) => tx
                .count(&wanted(spec, &spec.json(known)))
                .unwrap()
                .to_string(),
            Read::Page(spec, size) => tx
                .page(&wanted(spec, &spec.json(known)), "", *size)
                .unwrap(),
            Read::Offset(spec, skip, others) => {
                let mut ranges = spec.json(known);
                for other in others {
                    let mut spec = spec.clone();
                    spec.equal[0] = other.clone();
                    ranges += &format!(",{}", spec.json(known));
                }
                let request = match others.is_empty() {
                    true => format!("[{skip},{ranges}]"),
                    false => format!("[{skip},[{ranges}]]"),
                };
                tx.page(&wanted(spec, &request), "", 2).unwrap()
            }
        };
        seen.push_str(&result);
        seen.push('\n');
    }
    let set = std::mem::take(&mut tx.reads).finish();
    (seen, set)
}

fn wanted<'a>(spec: &RangeSpec, range: &'a str) -> RangeRequest<'a> {
    RangeRequest {
        table: "rows",
        index: INDEXES[spec.index].0,
        range,
        descending: spec.descending,
        limit: spec.limit,
    }
}

/// The first rows of a range, in chunks of two.
fn first(tx: &mut Transaction, wanted: &RangeRequest, most: usize) -> String {
    let cursor = tx.open(wanted).unwrap();
    let mut rows = Vec::new();
    while rows.len() < most {
        let more = parse(&tx.next(cursor, 2).unwrap());
        if more.is_empty() {
            break;
        }
        rows.extend(more);
    }
    format!("{rows:?}")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]
    #[test]
    fn a_write_that_changes_a_result_touches_the_read_set(
        rows in prop::collection::vec(row(), 0..12),
        own in prop::collection::vec(op(), 0..4),
        reads in prop::collection::vec(read(), 1..5),
        later in prop::collection::vec(op(), 1..4),
    ) {
        let mut twins = Twins::new();
        for row in rows {
            twins.run(Op::Insert(row));
        }
        twins.run(Op::Commit);
        let (known, before) = (twins.rows.clone(), twins.view.clone());
        let (seen, set) = run(&before, &known, &own, &reads);
        for op in later {
            if matches!(op, Op::Commit) {
                continue;
            }
            // Check each write separately, so that one cannot mask another.
            let mut writer = Twins {
                view: before.clone(),
                tx: transaction(&before, 50),
                rows: known.clone(),
                revision: 50,
            };
            writer.run(op);
            let next = transaction(&before, 51);
            let patch = std::mem::replace(&mut writer.tx, next).finish().1.seal();
            writer.view.apply(&patch);
            if run(&writer.view, &known, &own, &reads).0 != seen {
                prop_assert!(set.touched_by(&patch), "{:?}", set);
            }
        }
    }
}

/// Writes beyond the point where a reader stopped do not touch its read set.
#[test]
fn a_window_ends_where_the_reader_stopped() {
    let mut twins = Twins::new();
    for n in 0..6 {
        twins.run(Op::Insert(json!({"a": "a", "b": n, "c": null})));
    }
    twins.run(Op::Commit);
    let ids: Vec<String> = twins.rows.keys().cloned().collect();
    let entry = |n: i64, id: &str| {
        let row = json!({"a": "a", "b": n});
        let on = ["a".to_owned(), "b".to_owned()];
        record::index_key("rows", "two", &on, row.as_object().unwrap(), id).unwrap()
    };
    for (descending, inside, outside) in [(false, 0, 3), (true, 5, 2)] {
        let wanted = RangeRequest {
            table: "rows",
            index: "two",
            range: "{\"a\":\"a\"}",
            descending,
            limit: Some(2),
        };
        twins.tx = transaction(&twins.view, 9);
        assert_eq!(twins.tx.count(&wanted).unwrap(), 2);
        let cursor = twins.tx.open(&wanted).unwrap();
        assert_eq!(parse(&twins.tx.next(cursor, 9).unwrap()).len(), 2);
        let set = std::mem::take(&mut twins.tx.reads).finish();
        assert!(set.touched_by_key(Space::Index, &entry(inside, &ids[inside as usize])));
        assert!(!set.touched_by_key(Space::Index, &entry(outside, &ids[outside as usize])));
        assert!(!set.touched_by_key(Space::Index, &entry(outside, "0")));
        assert_eq!(set.windows().count(), 1, "chunks are merged: {set:?}");
    }
    let mut absent = transaction(&twins.view, 9);
    assert_eq!(absent.get("rows", &"v".repeat(16)).unwrap(), None);
    let set = std::mem::take(&mut absent.reads).finish();
    assert!(set.touched_by_key(Space::Data, &record::row_key("rows", &"v".repeat(16))));
    assert!(set.touched_by_key(Space::Meta, crate::data::key::meta::ACTIVE));
}
