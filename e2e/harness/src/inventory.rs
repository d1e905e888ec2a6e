//! The check that every test in the repository belongs to a part. It compares the tests in the
//! sources with those that nextest lists for each part, and with the parts' cluster tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::parts::{self, Part};
use crate::paths::root;
use crate::run::run_in;
use crate::rust_tests::{self, Listed};

/// The text of each source file, by its path in the repository.
type Sources = BTreeMap<String, String>;

/// The crates whose tests `tool-tests` runs without a filter.
const TOOL_FOLDERS: [&str; 4] = [
    "e2e/harness/src",
    "e2e/bench",
    "e2e/suites/fuzz",
    "node/bench",
];
/// `e2e/suites/browser/run` runs each `.test.mjs` file in this folder.
const BROWSER_TESTS: &str = "e2e/suites/browser/tests";

/// Fails with the tests that no part runs.
pub async fn check() -> Result<String> {
    let sources = sources().await?;
    let compiled = rust_tests::list(None).await?;
    let mut unselected = compiled.clone();
    let mut problems = Vec::new();
    let checks = parts::ALL.iter().flat_map(Part::all_checks);
    for (name, selection) in checks.filter_map(|check| Some((check.name, check.selection()?))) {
        let selected = rust_tests::list(Some(selection)).await?;
        if selected.is_empty() {
            problems.push(format!("the check {name} selects no test"));
        }
        unselected.retain(|test| !selected.contains(test));
    }
    let describe = |test: &Listed| format!("{} {} is in no part", test.binary, test.name);
    problems.extend(unselected.iter().map(describe));

    let scheduled = parts::ALL.iter().flat_map(Part::tests);
    let mut scheduled: BTreeSet<_> = scheduled.map(|test| test.name).collect();
    let cluster_tests = scheduled.len();
    for (path, text) in &sources {
        let found = if is_undeclared_module(path, text, &sources) {
            vec!["its tests are not compiled; declare its module".to_owned()]
        } else if path.ends_with(".rs") {
            rust_problems(path, text, &compiled, &mut scheduled)
        } else if path.ends_with(".go") && !path.starts_with("e2e/checks/kstatus/") {
            vec!["only the Go tests in e2e/checks/kstatus run".to_owned()]
        } else if is_unused_script(path, text, &sources) {
            vec!["nothing runs its tests; start it from a Rust test".to_owned()]
        } else {
            Vec::new()
        };
        problems.extend(found.iter().map(|problem| format!("{path}: {problem}")));
    }
    ensure!(
        problems.is_empty(),
        "some tests never run; e2e/harness/src/parts.rs defines the parts\n{}",
        problems.join("\n")
    );
    Ok(format!(
        "{} Rust tests and {} cluster tests, each in a part",
        compiled.len(),
        cluster_tests
    ))
}

async fn sources() -> Result<Sources> {
    let args = "ls-files -z --cached --others --exclude-standard *.rs *.mjs *.js *.ts *_test.go";
    let args: Vec<_> = args.split(' ').collect();
    let listed = run_in(&root(), &[], "git", &args).await?;
    let paths = listed
        .split('\0')
        .filter(|path| root().join(path).is_file());
    let read = |path: &str| {
        let text = std::fs::read_to_string(root().join(path));
        let text = text.with_context(|| format!("reading {path}"))?;
        Ok((path.to_owned(), text))
    };
    paths.map(read).collect()
}

/// Whether a Rust file has tests, but its parent module does not declare it.
fn is_undeclared_module(path: &str, text: &str, sources: &Sources) -> bool {
    let module = path.strip_suffix("/mod.rs").or(path.strip_suffix(".rs"));
    let Some((folder, name)) = module.and_then(|module| module.rsplit_once('/')) else {
        return false;
    };
    let parents = [".rs", "/main.rs", "/lib.rs", "/mod.rs"].map(|end| format!("{folder}{end}"));
    let parents: Vec<_> = parents.iter().filter_map(|it| sources.get(it)).collect();
    let is_root =
        ["main", "lib"].contains(&name) || (parents.is_empty() && folder.ends_with("/tests"));
    let declaration = format!("mod {name};");
    !is_root
        && !test_functions(text).is_empty()
        && !parents.iter().any(|text| text.contains(&declaration))
}

/// Removes the file's cluster tests from `scheduled`, so that a second one of a name is reported.
fn rust_problems(
    path: &str,
    text: &str,
    compiled: &BTreeSet<Listed>,
    scheduled: &mut BTreeSet<&str>,
) -> Vec<String> {
    let mut problems = Vec::new();
    let within = |folder: &str| Path::new(path).starts_with(folder);
    if has_doc_test(text) {
        problems.push("no part runs documentation tests; write a unit test".to_owned());
    }
    if within("e2e/harness/src/tests") {
        let missing = cluster_tests(text).filter(|name| !scheduled.remove(*name));
        problems.extend(missing.map(|name| format!("the cluster test {name} is in no part")));
    }
    if TOOL_FOLDERS.into_iter().any(within) {
        if text.lines().any(|line| line.trim().starts_with("#[ignore")) {
            problems.push("no part runs the ignored tests of this crate".to_owned());
        }
        return problems;
    }
    let file = root().join(path);
    for function in test_functions(text) {
        let matches = |test: &Listed| {
            test.name.rsplit(':').next() == Some(function) && file.starts_with(&test.folder)
        };
        if !compiled.iter().any(matches) {
            problems.push(format!(
                "{function} is not compiled; check its `cfg` and its target's `test` setting"
            ));
        }
    }
    problems
}

/// The names of the test functions, except those that a macro's argument names.
fn test_functions(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut lines = text.lines().map(str::trim);
    while lines.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test")) {
        let rest = lines.find_map(|line| Some(line.split("//").next()?.split_once("fn ")?.1));
        names.extend(rest.and_then(|rest| rest.split('(').next()));
    }
    names.retain(|name| !name.starts_with('$'));
    names
}

fn cluster_tests(text: &str) -> impl Iterator<Item = &str> {
    let definitions = text.split("= Test {").skip(1);
    definitions.filter_map(|fields| fields.split_once("name: \"")?.1.split('"').next())
}

/// Whether a doc comment opens a code block that rustdoc would compile.
fn has_doc_test(text: &str) -> bool {
    let fences = text.lines().map(str::trim).filter_map(|line| {
        let comment = line.strip_prefix("///").or(line.strip_prefix("//!"))?;
        comment.trim().strip_prefix("```")
    });
    let rust = ["", "rust", "no_run", "should_panic", "compile_fail"];
    fences
        .step_by(2)
        .any(|tags| tags.split(',').any(|tag| rust.contains(&tag)))
}

/// Whether a script uses Node's test runner, but no test or part names it.
fn is_unused_script(path: &str, text: &str, sources: &Sources) -> bool {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let has_tests = text.contains("\"node:test\"") || text.contains("'node:test'");
    if !has_tests || (folder == BROWSER_TESTS && name.ends_with(".test.mjs")) {
        return false;
    }
    let mut mentions = ['"', '/']
        .map(|before| format!("{before}{name}\""))
        .to_vec();
    if let Some(nested) = path.strip_prefix(&format!("{BROWSER_TESTS}/")) {
        mentions.push(format!("\"{}\"", nested.trim_end_matches(".test.mjs")));
    }
    let mut others = sources
        .iter()
        .filter(|(other, _)| *other != path && may_start_tests(other));
    !others.any(|(_, text)| mentions.iter().any(|mention| text.contains(mention)))
}

fn may_start_tests(path: &str) -> bool {
    path.contains("/tests/") || path == "e2e/harness/src/parts.rs"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(path: &str, text: &str) -> String {
        let compiled = Listed {
            binary: "flower-store::it".into(),
            folder: root().join("node/store"),
            name: "log::appends".into(),
        };
        rust_problems(path, text, &[compiled].into(), &mut ["grows"].into()).join("\n")
    }

    #[test]
    fn a_test_that_its_crate_does_not_compile_is_reported() {
        let appends = "#[test]\nfn appends() {}\nfn helper() {}";
        assert_eq!(problems("node/store/tests/log.rs", appends), "");
        assert!(problems("node/sim/tests/log.rs", appends).starts_with("appends is not compiled"));
        let reads = "#[tokio::test(start_paused = true)]\npub async fn reads() {}";
        assert!(problems("node/store/tests/new.rs", reads).starts_with("reads is not compiled"));
    }

    #[test]
    fn a_cluster_test_without_a_part_is_reported() {
        let text =
            "const A: Test = Test { name: \"grows\" }; const B: Test = Test { name: \"b\" };";
        let expected = "the cluster test b is in no part";
        assert_eq!(problems("e2e/harness/src/tests/a.rs", text), expected);
    }

    #[test]
    fn a_module_must_be_declared_by_its_parent() {
        let sources = Sources::from([("a/src/main.rs".into(), "mod b;".into())]);
        let undeclared = |path| is_undeclared_module(path, "#[test] // c\nfn c() {}", &sources);
        assert!(undeclared("a/src/c.rs") && undeclared("a/src/c/b.rs"));
        assert!(!undeclared("a/src/b.rs") && !undeclared("a/tests/c.rs"));
    }

    #[test]
    fn only_rust_blocks_are_documentation_tests() {
        assert!(has_doc_test("/// ```\n/// assert!(true);\n/// ```"));
        assert!(!has_doc_test("//! ```text\n//! a\n//! ```"));
    }

    #[test]
    fn a_script_must_be_named_in_full() {
        let sources = Sources::from([("node/tests/a.rs".into(), "node_test(\"ab.mjs\")".into())]);
        let unused = |path| is_unused_script(path, "import \"node:test\";", &sources);
        assert!(!unused("node/tests/ab.mjs"));
        assert!(unused("node/tests/b.mjs"));
        assert!(!unused("e2e/suites/browser/tests/c.test.mjs"));
        assert!(unused("e2e/suites/browser/tests/nested/c.test.mjs"));
    }
}
