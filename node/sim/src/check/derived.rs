//! Checks derived values at the end of a run. In the stored graph, reader records must be the exact
//! reverse of the cells' reads, with no cell missing or left over. Each cell's value must match the
//! rows, using a second implementation of the computation in Rust.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{
    GroupId, Revision,
    export::{Cell, Line, Row},
};
use flower_engine::{
    View, ViewError,
    admin::export::{Exporter, Source},
    deploy, derived,
};
use serde_json::Value;

/// The first violation among the cells in `view`.
pub fn find_violation(view: &Arc<dyn View>) -> Option<String> {
    let wrong = match deploy::active(&**view) {
        Ok(None) => return None,
        Ok(Some((hash, ..))) => match deploy::load(&**view, &hash) {
            Ok(Some(deployment)) => derived::check(&**view, &deployment),
            Ok(None) => vec![format!("deployment {hash} is active but not stored")],
            Err(error) => vec![error.to_string()],
        },
        Err(error) => vec![error.to_string()],
    };
    let wrong = wrong.into_iter().next();
    wrong.or_else(|| match lines(view) {
        Ok(lines) => values(&lines),
        Err(error) => Some(error.to_string()),
    })
}

/// All lines of an export that includes cells.
pub(super) fn lines(view: &Arc<dyn View>) -> Result<Vec<Line>, ViewError> {
    let source = Source {
        program: String::new(),
        cluster: None,
        group: GroupId(0),
        revision: Revision(0),
        cells: true,
    };
    let mut exporter = Exporter::new(view.clone(), source);
    let mut lines = Vec::new();
    while let Some(page) = exporter.page(1 << 20)? {
        for line in page.split(|byte| *byte == b'\n').filter(|l| !l.is_empty()) {
            let line = serde_json::from_slice(line);
            lines.push(line.map_err(|e| ViewError(format!("invalid export line: {e}")))?);
        }
    }
    Ok(lines)
}

/// The expected derived value for a list with this number of items and sum of serials; see
/// `flower_load::APP` and [`crate::bundle`].
fn expected(derived: &str, items: u64, serials: u64) -> Option<u64> {
    let holds = items * 1_000_000 + serials;
    match derived {
        "long" => Some(items),
        "holds" => Some(holds),
        "twice" => Some(items * 2),
        "both" => Some(items + holds),
        _ => None,
    }
}

/// The first cell that is missing or does not match the rows.
fn values(lines: &[Line]) -> Option<String> {
    let mut lists: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut declared = Vec::new();
    let mut cells = BTreeMap::new();
    for line in lines {
        match line {
            Line::Bundle(bundle) => declared.extend(bundle.manifest.derived.keys()),
            Line::Row(Row { table, id, .. }) if table == "lists" => {
                lists.entry(id.clone()).or_default();
            }
            Line::Row(Row { table, value, .. }) if table == "items" => {
                let item: Value = serde_json::from_str(value.get()).unwrap_or_default();
                let (items, serials) = lists.entry(text(&item["list"])).or_default();
                *items += 1;
                *serials += item["serial"].as_u64().unwrap_or(0);
            }
            Line::Cell(Cell {
                derived,
                key,
                value,
                ..
            }) => {
                let key: Value = serde_json::from_str(key.get()).unwrap_or_default();
                let value = value.as_ref().map(|value| value.get());
                cells.insert((derived.as_str(), text(&key["list"])), value);
            }
            _ => {}
        }
    }
    declared.iter().find_map(|derived| {
        lists.iter().find_map(|(list, (items, serials))| {
            let Some(expected) = expected(derived, *items, *serials) else {
                return Some(format!("the checker has no formula for {derived}"));
            };
            let is = cells.get(&(derived.as_str(), list.clone())).copied();
            let found = is.flatten().unwrap_or("nothing");
            (found != expected.to_string()).then(|| {
                format!("{derived} of list {list} holds {found}, but its rows give {expected}")
            })
        })
    })
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use flower_engine::{
        Deadline, Isolate, Limits, PatchBuilder, Space, Stamp, data::view::MemoryView, inspect,
    };
    use serde_json::json;

    use super::*;
    use crate::bundle::bundle;

    /// A database with three items in a list, after deploying the application with this number.
    fn database(number: u32) -> MemoryView {
        let (source, limits) = (bundle(number), Limits::default());
        let mut view = MemoryView::default();
        let manifest = inspect(
            &source,
            &limits,
            &Deadline::never(),
            flower_engine::js::Origin::New,
        )
        .unwrap()
        .manifest;
        let planned = deploy::plan_deployment(&view, &source, manifest, None, Revision(1)).unwrap();
        view.apply(&planned.patch);
        let deployment = deploy::current(&view).unwrap().unwrap();
        let mut isolate = Isolate::new(deployment, &limits).unwrap();
        for serial in 1..=3 {
            let args = json!({ "name": "l0", "serial": serial }).to_string();
            let over: Arc<dyn View> = Arc::new(view.clone());
            let stamp = Stamp {
                now_ms: 1_000,
                revision: Revision(1 + serial),
                seed: serial,
            };
            let done = isolate
                .mutate("append", &args, over, stamp, &Deadline::never())
                .unwrap();
            view.apply(&done.patch.unwrap().seal());
        }
        view
    }

    #[test]
    fn detects_a_cell_that_does_not_match_its_rows() {
        for (number, holds, derived) in [
            (0, "3000006", "holds"),
            (1, "3000006", "holds"),
            (2, "3000009", "both"),
        ] {
            let mut view = database(number);
            let intact: Arc<dyn View> = Arc::new(view.clone());
            assert_eq!(find_violation(&intact), None, "application {number}");
            let mut patch = PatchBuilder::new();
            for space in [Space::Data, Space::Cells] {
                let all = std::ops::Bound::Unbounded;
                let every = &mut |key: &[u8], value: &[u8]| {
                    let mut parts = value.windows(holds.len());
                    if let Some(at) = parts.position(|part| part == holds.as_bytes()) {
                        let mut value = value.to_vec();
                        value[at] = b'4';
                        patch.put(space, key.to_vec(), value);
                    }
                    true
                };
                let forward = flower_engine::Direction::Forward;
                intact.scan(space, all, all, forward, every).unwrap();
            }
            view.apply(&patch.seal());
            let found = find_violation(&(Arc::new(view) as Arc<dyn View>)).unwrap();
            assert!(found.starts_with(&format!("{derived} of list")), "{found}");
        }
    }
}
