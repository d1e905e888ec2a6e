//! Checks the results in `docs/testing.md`. With `RELIABILITY_RESULTS=DIR`, first rewrites them
//! from the result files in that directory, which are not kept in git.

use std::path::Path;

use flower_sim::{bug, figures, seeds::MUST_REACH};
use serde::de::DeserializeOwned;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/testing.md");

fn read<T: DeserializeOwned>(dir: &Path, name: &str) -> T {
    let path = dir.join(name);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

#[test]
fn the_page_reports_every_required_event_and_injected_bug() {
    let mut page = std::fs::read_to_string(PAGE).unwrap();
    if let Some(dir) = std::env::var_os("RELIABILITY_RESULTS") {
        let dir = Path::new(&dir);
        let section = figures::section(
            &read(dir, "campaign.json"),
            &read(dir, "breaks.json"),
            &read(dir, "power-cuts.json"),
        );
        page = figures::page(&page, &section).expect("the page has a generated part");
        std::fs::write(PAGE, &page).unwrap();
    }
    let (_, results) = page
        .split_once(figures::BEGIN)
        .expect("the page has a generated part");
    let row = |name: &str| {
        let row = results
            .lines()
            .find(|line| line.starts_with(&format!("| {name} |")));
        row.unwrap_or_else(|| {
            panic!("the results lack {name}; docs/testing.md says how to update them")
        })
    };
    for event in MUST_REACH {
        row(figures::label(event));
    }
    for bug in bug::all() {
        let row = row(&format!("`{}`", bug::name(bug)));
        let detected =
            row.contains("seed ") && row.ends_with(&format!("| yes | {} |", bug::description(bug)));
        assert!(detected, "{row}");
    }
    assert!(results.contains("; none failed."));
    assert!(results.contains("; 0 lost data, 0 left an inconsistent state, 0 failed to reopen."));
}
