//! TypeScript projects, npm libraries and the test helper. Needs Node.js and npm on PATH.

use std::{env, path::Path, process::Command};

fn node_test(file: &str) {
    let binary = Path::new(env!("CARGO_BIN_EXE_flower")).parent().unwrap();
    let output = Command::new("node")
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/project")
                .join(file),
        )
        .env(
            "PATH",
            format!("{}:{}", binary.display(), env::var("PATH").unwrap()),
        )
        .env("TZ", "UTC")
        .output()
        .expect("node must be on PATH");
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}{stderr}");
}

#[test]
fn projects_are_created_bundled_and_checked() {
    node_test("bundler.mjs");
}

#[test]
fn libraries_give_the_same_results_as_in_node() {
    node_test("libraries.mjs");
}

#[test]
fn the_test_helper_runs_an_application() {
    node_test("testing.mjs");
}
