//! Checks that the top-level modules of a crate import only from the layers below them, so that
//! there are no cycles between them. Cargo keeps the order of the crates. Tests
//! may import from any layer.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The modules of each crate, or of one of its top-level modules, from the top layer down.
const CRATES: &[(&str, &str)] = &[
    (
        "node/engine/src",
        "admin sequencer partition js jobs derived txn deploy data fair problem limits error \
         log_scope sealing",
    ),
    ("node/runtime/src", "shares net env memory host config log"),
    (
        "node/raft/src",
        "node consensus server snapshot recovery health lag upkeep pace damage clock report \
         propose read_index members voters leadership heartbeats addresses elections local failover settings \
         links identity wire storage status types",
    ),
    (
        "node/group/src",
        "capacity group users write read quota partition workers metrics",
    ),
    (
        "node/backup/src",
        "backups leader copy standby kept restore archive objects",
    ),
    (
        "node/cluster/src",
        "handlers background levels registry placement files calls deploy coordinator validator groups protocol",
    ),
    (
        "node/actions/src",
        "scheduled run driver handlers principal context endpoint actions journal streams crypto passwords fetch \
         memory slots wire problems",
    ),
    ("node/server/src", "server http service"),
    (
        "node/server/src/http",
        "routes admin client table forward access health connection context wire",
    ),
    (
        "operator/src",
        "runtime controller admin context health events pki conditions error failpoint \
         metrics backoff labels names crd amount catch_up_text",
    ),
    (
        "operator/src/controller",
        "resources preview status execute plan observe build validate",
    ),
];

#[test]
fn modules_import_only_from_lower_layers() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut problems = Vec::new();
    for (root, order) in CRATES {
        let mut files = BTreeMap::new();
        read_sources(&repository.join(root), "", &mut files);
        let parent = root.split_once("/src/").map(|(_, module)| module);
        if parent.is_some() {
            let source = fs::read_to_string(repository.join(format!("{root}.rs"))).unwrap();
            files.insert("lib.rs".to_owned(), source);
        }
        let found = violations(&files, order, parent);
        problems.extend(found.iter().map(|problem| format!("{root}/{problem}")));
    }
    assert!(
        problems.is_empty(),
        "{}\nMove the imported item to a lower layer, or update the order in {}.",
        problems.join("\n"),
        file!()
    );
}

#[test]
fn every_form_of_upward_import_is_found() {
    let check = |file: &str, source: &str| {
        let files = [("lib.rs", "pub use top::{Item, a as b};"), (file, source)];
        let files = files.map(|(name, source)| (name.to_owned(), source.to_owned()));
        violations(&files.into(), "top bottom", None)
    };
    for source in [
        "use crate::top::Item;",
        "use crate::{bottom::{x, y}, top};",
        "use crate::Item;",
        "use crate::b;",
        "use super::super::top::Item;",
        "mod inner { use super::super::super::top; }",
        "fn f() { println!(\"{}\", crate::top::a()); }",
        "#[cfg(test)] mod tests; use crate::top;",
    ] {
        let found = check("bottom/part.rs", source);
        assert_eq!(found, ["bottom/part.rs imports top"], "{source}");
    }
    for source in [
        "use super::top;",
        "fn f() { crate::exported!() }",
        "pub(crate) fn top() {}",
        "/// See [`crate::top`].\nfn f() {}",
        "mod inner { use super::super::top; }",
        "#[cfg(test)] mod tests { use crate::top; }",
    ] {
        assert_eq!(check("bottom/part.rs", source), [""; 0], "{source}");
    }
    assert_eq!(check("other.rs", ""), ["other.rs is in no layer"]);
}

#[test]
fn upward_imports_within_a_module_are_found() {
    for (source, count) in [
        ("use crate::parent::top::Item;", 1),
        ("use crate::{other, parent::{bottom, top::Item}};", 1),
        ("use super::top;", 1),
        ("use crate::{top, parent::bottom};", 0),
    ] {
        let files = [("lib.rs", ""), ("bottom.rs", source)];
        let files = files.map(|(name, source)| (name.to_owned(), source.to_owned()));
        let found = violations(&files.into(), "top bottom", Some("parent"));
        assert_eq!(found.len(), count, "{source}");
    }
}

/// Reads the Rust files under `directory`, without tests, by their relative path.
fn read_sources(directory: &Path, prefix: &str, files: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{prefix}{}", path.file_name().unwrap().to_str().unwrap());
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if path.is_dir() {
            read_sources(&path, &format!("{name}/"), files);
        } else if name.ends_with(".rs") {
            files.insert(name, fs::read_to_string(path).unwrap());
        }
    }
}

/// `parent` is the module that holds the layers, unless the crate root does.
fn violations(files: &BTreeMap<String, String>, order: &str, parent: Option<&str>) -> Vec<String> {
    let layer = |name: &str| order.split_whitespace().position(|module| module == name);
    let exports = root_exports(&files["lib.rs"]);
    let mut found = Vec::new();
    for (file, source) in files {
        let path: Vec<_> = file.trim_end_matches(".rs").split('/').collect();
        if path == ["lib"] || path == ["main"] {
            continue;
        }
        let Some(own) = layer(path[0]) else {
            found.push(format!("{file} is in no layer"));
            continue;
        };
        let mut names = BTreeSet::new();
        root_names(source.parse().unwrap(), path.len(), parent, &mut names);
        for name in &names {
            let module = exports.get(name).filter(|_| layer(name).is_none());
            let module = module.unwrap_or(name);
            if layer(module).is_none_or(|imported| imported < own) {
                found.push(format!("{file} imports {module}"));
            }
        }
    }
    found
}

/// The module behind each name that the crate root re-exports with `use module::…`.
fn root_exports(source: &str) -> BTreeMap<String, String> {
    let code = source.parse::<TokenStream>().unwrap().to_string();
    let mut exports = BTreeMap::new();
    for statement in code.split(';') {
        let words = statement.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words = words.filter(|word| !word.is_empty());
        let mut words = words.skip_while(|word| *word != "use").skip(1);
        if let Some(module) = words.next() {
            exports.extend(words.map(|word| (word.to_owned(), module.to_owned())));
        }
    }
    exports
}

/// Collects the names in `parent`, or the crate root, that code `depth` modules below it refers to.
fn root_names(code: TokenStream, depth: usize, parent: Option<&str>, names: &mut BTreeSet<String>) {
    let tokens: Vec<_> = code.into_iter().collect();
    let is = |at: usize, text: &str| match tokens.get(at) {
        Some(TokenTree::Group(group)) => {
            group.delimiter() == Delimiter::Bracket && group.to_string().replace(' ', "") == text
        }
        other => other.is_some_and(|token| token.to_string() == text),
    };
    let is_block = |at: usize| matches!(&tokens[at], TokenTree::Group(group) if group.delimiter() == Delimiter::Brace);
    let mut at = 0;
    while at < tokens.len() {
        let supers = (0..).take_while(|n| is(at + 3 * n, "super")).count();
        if is(at, "[cfg(test)]") {
            while at < tokens.len() && !is(at, ";") && !is_block(at) {
                at += 1;
            }
        } else if is(at + 1, ":") && (is(at, "crate") || supers == depth) {
            at += 3 * supers.max(1);
            // Exported macros live in the crate root, whichever module defines them.
            if !is(at + 1, "!") {
                names.extend(first_segments(
                    &tokens[at..],
                    parent.filter(|_| supers == 0),
                ));
            }
        } else if let TokenTree::Group(group) = &tokens[at] {
            let is_module = at >= 2 && is(at - 2, "mod");
            root_names(
                group.stream(),
                depth + usize::from(is_module),
                parent,
                names,
            );
        }
        at += 1;
    }
}

/// The first segment of a path, or of each path in braces. With `parent`, the segment after that.
fn first_segments(path: &[TokenTree], parent: Option<&str>) -> Vec<String> {
    match (path, parent) {
        ([TokenTree::Group(group), ..], _) => {
            let tokens: Vec<_> = group.stream().into_iter().collect();
            let paths = tokens.split(|token| token.to_string() == ",");
            paths
                .flat_map(|path| first_segments(path, parent))
                .collect()
        }
        ([first, ..], None) => vec![first.to_string()],
        ([TokenTree::Ident(first), _, _, rest @ ..], Some(parent)) if first == parent => {
            first_segments(rest, None)
        }
        _ => Vec::new(),
    }
}
