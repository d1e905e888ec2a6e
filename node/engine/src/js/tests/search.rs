//! Searches for several common words, whose candidates are ruled out by index entries.

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};
use serde_json::{Value, json};

use super::{TestDb, database};
use crate::Evaluated;

const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("posts", { n: t.int(), text: t.text() }, { indexes: { byText: { search: ["text"] } } });
export const add = mutation({}, (tx, { rows }) => rows.map((row) => tx.posts.insert(row)));
export const edit = mutation({}, (tx, { id, text }) => tx.posts.patch(id, { text }));
export const page = query({}, (db, { text, cursor }) => db.posts.byText.search(text).page({ cursor, size: 400 }));
"#;

/// A database with these texts, and their ids.
fn posts(texts: &[String]) -> (TestDb, Value) {
    let mut db = database(APP);
    let rows = texts.iter().enumerate();
    let rows = Vec::from_iter(rows.map(|(n, text)| json!({ "n": n, "text": text })));
    let ids = db.mutate("add", json!({ "rows": rows }));
    (db, ids)
}

fn first_page(db: &mut TestDb, text: &str) -> Evaluated {
    let args = json!({ "text": text }).to_string();
    db.query_raw("page", &args).unwrap()
}

#[test]
fn common_words_find_exactly_the_rows_that_contain_them() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let percents = [
        ("ant", 5),
        ("bee", 18),
        ("beer", 25),
        ("cat", 40),
        ("dog", 90),
    ];
    let texts = Vec::from_iter((0..7_000).map(|_| {
        let words = percents.map(|(word, percent)| match random.next_u32() % 100 < percent {
            true => format!(" {word} ").repeat(1 + random.next_u32() as usize % 5 / 4),
            false => String::new(),
        });
        words.concat()
    }));
    let (mut db, _) = posts(&texts);
    for words in [
        &["ant ", "cat "][..],
        &["ant ", "be"],
        &["ant ", "dog "],
        &["bee ", "beer "],
        &["beer ", "cat "],
        &["cat ", "be"],
        &["bee ", "cat ", "dog "],
    ] {
        let mut found = Vec::new();
        let mut args = json!({ "text": words.concat(), "cursor": "" });
        while !args["cursor"].is_null() {
            let page = db.query("page", args.clone());
            let rows = page["rows"].as_array().unwrap();
            found.extend(rows.iter().map(|row| row["n"].as_u64().unwrap() as usize));
            args["cursor"] = page["cursor"].clone();
        }
        found.sort_unstable();
        let matches = |n: &usize| words.iter().all(|word| texts[*n].contains(word));
        assert_eq!(
            found,
            Vec::from_iter((0..texts.len()).filter(matches)),
            "{words:?}"
        );
    }
}

#[test]
fn a_row_that_is_ruled_out_is_not_read_but_still_invalidates_the_result() {
    let text = |n| ["ant bee", "cat dog"][usize::from(n % 1_000 >= 200)].to_owned();
    let (mut db, ids) = posts(&Vec::from_iter((0..4_000).map(text)));
    let disjoint = first_page(&mut db, "ant cat ");
    assert!(disjoint.cost.rows_read < 250, "{:?}", disjoint.cost);
    for n in [0, 1_199, 2_000, 3_100, 3_199] {
        let args = json!({ "id": ids[n], "text": "ant cat" }).to_string();
        let patch = db.mutate_raw("edit", &args).unwrap().patch.unwrap();
        assert!(disjoint.reads.touched_by(&patch.seal()), "{n}");
        assert!(
            first_page(&mut db, "ant cat ")
                .result
                .contains(ids[n].as_str().unwrap())
        );
    }
}

#[test]
fn lookups_that_rule_out_nothing_are_not_charged() {
    let text = |n| ["ant cat", "cat dog"][usize::from(n % 20 > 0)].to_owned();
    let (mut db, _) = posts(&Vec::from_iter((0..4_000).map(text)));
    // The entries of both words, the block, and each row for its rank and for the result.
    let without_lookups = 13 + 63 + 13 + 2 * 200;
    let cost = first_page(&mut db, "ant cat ").cost;
    assert!(cost.rows_read <= without_lookups, "{cost:?}");
}
