//! Finds the methods of built-in classes that a bundle may override by assignment.

use crate::js::tokens::is_word;

const CLASSES: [&str; 8] = [
    "Date", "Map", "Set", "WeakMap", "WeakSet", "Promise", "Array", "RegExp",
];
const METHODS: [&str; 15] = [
    "get",
    "set",
    "has",
    "add",
    "delete",
    "clear",
    "forEach",
    "keys",
    "values",
    "entries",
    "then",
    "catch",
    "finally",
    "getTime",
    "toISOString",
];

/// The classes that a bundle extends, and the methods that it assigns to any object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Overrides {
    pub classes: Vec<&'static str>,
    pub methods: Vec<&'static str>,
}

impl Overrides {
    pub fn of(code: &str) -> Self {
        let mut found = Self::default();
        let note = |into: &mut Vec<_>, known: &[&'static str], word: &str| {
            let name = known.iter().find(|name| **name == word);
            into.extend(name.filter(|name| !into.contains(*name)).copied());
        };
        for keyword in ["extends ", "Object.create("] {
            for (at, _) in code.match_indices(keyword) {
                let mut words = code[at + keyword.len()..].split(|c| !is_word(c));
                note(&mut found.classes, &CLASSES, words.next().unwrap_or(""));
            }
        }
        for (at, _) in code.match_indices('=') {
            let target = code[..at].trim_end_matches(' ');
            let owner = target.trim_end_matches(|c: char| c.is_ascii_alphabetic());
            if owner.ends_with('.') && !code[at + 1..].starts_with('=') {
                note(&mut found.methods, &METHODS, &target[owner.len()..]);
            }
        }
        found
    }

    pub fn is_empty(&self) -> bool {
        self.classes.is_empty() && self.methods.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_subclasses_and_assignments_count() {
        let code = "class A extends Map {} class B extends Mapper {} Object.create(Date.prototype);
            a.get = 1; a.get=2; a.set === b; has = 1; a.forget = 1; a.add(b = 1)";
        let found = Overrides::of(code);
        assert_eq!(
            (found.classes, found.methods),
            (vec!["Map", "Date"], vec!["get"])
        );
    }
}
