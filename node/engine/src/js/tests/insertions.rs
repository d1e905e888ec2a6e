//! An import's rows are stored exactly as a mutation would store them.

use flower_api::access::Caller;
use serde_json::json;

use super::database;

const APP: &str = r#"
import { derived, mutation, t, table } from "@flower/sdk";
const items = table("items", { n: t.int(), data: t.json().optional(), at: t.time().optional(), tag: t.text().default("new") },
  { indexes: { byN: { on: ["n"], unique: true } } });
derived("double", { item: t.id(items) }, t.int(), (db, { item }) => 2 * db.items.get(item).n, { materialize: { each: items } });
export const add = mutation({}, (tx, { writes }) => writes.map(({ row }) => tx.items.insert(row)));
"#;

fn args(rows: &[&str]) -> String {
    let write = |row| format!(r#"{{"op":"insert","row":{row}}}"#);
    let writes = Vec::from_iter(rows.iter().map(write)).join(",");
    format!(r#"{{"table":"items","writes":[{writes}]}}"#)
}

#[test]
fn a_batch_has_the_result_and_the_writes_of_a_mutation() {
    let (mut import, mut mutation) = (database(APP), database(APP));
    for rows in [
        &[
            r#"{"tag":"é\n","n":1}"#,
            r#"{"n":2,"data":[0.1,null,true]}"#,
        ][..],
        &[r#"{"n":3,"at":"2026-01-02T03:04:05Z","data":null}"#],
        &[r#"{"n":4.0,"data":-0.0}"#],
        &[r#"{"n":5,"data":{"b":1,"2":1e21}}"#],
        &[r#"{"n":6,"data":[1e2,1e-7]}"#],
        &[],
    ] {
        import.isolate.set_caller(Caller::Admin);
        let imported = import.mutate_raw("__tables.write", &args(rows)).unwrap();
        let added = mutation.mutate_raw("add", &args(rows)).unwrap();
        assert_eq!(imported.result, added.result, "{rows:?}");
        let [imported, added] = [imported, added].map(|done| done.patch.unwrap().seal());
        assert_eq!(imported.writes(), added.writes(), "{rows:?}");
    }
}

#[test]
fn an_invalid_row_is_reported_by_its_index() {
    let mut db = database(APP);
    for bad in [r#"{"n":1}"#, r#"{"n":"x"}"#, r#"{"n":2,"id":"a"}"#] {
        let args = serde_json::from_str(&args(&[r#"{"n":1}"#, bad])).unwrap();
        db.isolate.set_caller(Caller::Admin);
        let problem = db.fails("__tables.write", args);
        assert_eq!(problem.code, "fault:invalid-row");
        assert_eq!(problem.data, Some(json!({ "index": 1 })), "{bad}");
    }
}
