//! The native half of `locales.js`: the formats of numbers and dates that are compiled in.

use std::{collections::BTreeMap, sync::LazyLock};

/// Written by `node/engine/locales/generate.mjs`. Each line is a name, a space and JSON.
const TABLE: &str = include_str!("locales.txt");

static LINES: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    let lines = TABLE.lines();
    lines.filter_map(|line| line.split_once(' ')).collect()
});

/// The JSON of a line.
pub(super) fn line(name: String) -> Option<&'static str> {
    LINES.get(name.as_str()).copied()
}
