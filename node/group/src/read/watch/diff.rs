//! Computes a JSON Patch (RFC 6902) between two results. It compares their text, so numbers and the
//! order of members are preserved.

use std::{collections::HashMap, fmt};

use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Values that are nested more deeply, or have more members, are replaced whole.
const MAX_DEPTH: usize = 6;
const MAX_MEMBERS: usize = 50_000;

/// The patch from `old` to `new`, unless it takes more than half the size of `new`.
pub(super) fn diff(old: &[u8], new: &[u8]) -> Option<String> {
    let mut patch = Patch {
        text: String::new(),
        limit: new.len() / 2,
    };
    patch.value("", str::from_utf8(old).ok()?, str::from_utf8(new).ok()?, 0)?;
    Some(format!("[{}]", patch.text))
}

/// The operations so far. Its methods return `None` once they exceed the limit.
struct Patch {
    text: String,
    limit: usize,
}

/// The names and texts of an object's members, or the elements of an array with empty names.
type Members<'a> = Vec<(String, &'a str)>;

impl Patch {
    fn push(&mut self, operation: &str, path: &str, value: Option<&str>) -> Option<()> {
        let (comma, path) = (
            if self.text.is_empty() { "" } else { "," },
            serde_json::to_string(path).ok()?,
        );
        if self.text.len() + path.len() + value.map_or(0, str::len) > self.limit {
            return None;
        }
        self.text
            .extend([comma, r#"{"op":""#, operation, r#"","path":"#, &path]);
        self.text
            .extend(value.into_iter().flat_map(|value| [r#","value":"#, value]));
        self.text.push('}');
        Some(())
    }

    fn value(&mut self, path: &str, old: &str, new: &str, depth: usize) -> Option<()> {
        if old == new {
            return Some(());
        }
        let (start, kind) = (self.text.len(), new.bytes().next());
        if depth < MAX_DEPTH
            && kind == old.bytes().next()
            && let Some(before) = members(old)
            && let Some(after) = members(new)
        {
            let done = match kind {
                Some(b'[') => self.array(path, &before, &after, depth + 1),
                _ => self.object(path, &before, &after, depth + 1),
            };
            if done.is_some() && self.text.len() - start <= new.len() + path.len() {
                return Some(());
            }
            self.text.truncate(start);
        }
        self.push("replace", path, Some(new))
    }

    /// A member that changes its position is removed and added again.
    fn object(&mut self, path: &str, old: &Members, new: &Members, depth: usize) -> Option<()> {
        let path = |name: &str| format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"));
        let mut new = new.iter().peekable();
        for (name, before) in old {
            match new.next_if(|(next, _)| next == name) {
                Some((_, after)) if before == after => {}
                Some((_, after)) => self.value(&path(name), before, after, depth)?,
                None => self.push("remove", &path(name), None)?,
            }
        }
        new.try_for_each(|(name, after)| self.push("add", &path(name), Some(after)))
    }

    fn array(&mut self, path: &str, old: &Members, new: &Members, depth: usize) -> Option<()> {
        let (mut old, mut new, mut at) = (Remaining::of(old), Remaining::of(new), 0);
        loop {
            let path = || format!("{path}/{at}");
            match (old.peek(0), new.peek(0)) {
                (None, None) => return Some(()),
                (Some(before), Some(after)) if before == after => old.skip(),
                (Some(before), Some(after)) if !new.has(before) && !old.has(after) => {
                    self.value(&path(), before, after, depth)?;
                    old.skip();
                }
                (Some(before), after) if !new.has(before) || old.peek(1) == after => {
                    self.push("remove", &path(), None)?;
                    old.skip();
                    continue;
                }
                (_, after) => self.push("add", &path(), after)?,
            }
            new.skip();
            at += 1;
        }
    }
}

/// The elements of an array that are yet to be compared.
struct Remaining<'a> {
    elements: &'a [(String, &'a str)],
    counts: HashMap<&'a str, u32>,
}

impl<'a> Remaining<'a> {
    fn of(elements: &'a Members<'a>) -> Self {
        let mut counts = HashMap::with_capacity(elements.len());
        for (_, text) in elements {
            *counts.entry(*text).or_default() += 1;
        }
        Self { elements, counts }
    }

    fn peek(&self, ahead: usize) -> Option<&'a str> {
        Some(self.elements.get(ahead)?.1)
    }

    fn has(&self, text: &str) -> bool {
        self.counts.get(text).is_some_and(|count| *count > 0)
    }

    fn skip(&mut self) {
        if let Some((_, text)) = self.elements.split_off_first() {
            self.counts.entry(text).and_modify(|count| *count -= 1);
        }
    }
}

/// `None` if `json` is no array or object, or has too many members.
fn members(json: &str) -> Option<Members<'_>> {
    let mut parser = serde_json::Deserializer::from_str(json);
    parser.deserialize_any(MembersVisitor).ok()
}

struct MembersVisitor;

fn collect<'a, E: de::Error>(
    mut next: impl FnMut() -> Result<Option<(String, &'a RawValue)>, E>,
) -> Result<Members<'a>, E> {
    let mut all = Vec::new();
    while let Some((name, value)) = next()? {
        if all.len() == MAX_MEMBERS {
            return Err(E::custom("too many members"));
        }
        all.push((name, value.get()));
    }
    Ok(all)
}

impl<'a> Visitor<'a> for MembersVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut seq: A) -> Result<Members<'a>, A::Error> {
        collect(|| Ok(seq.next_element()?.map(|value| (String::new(), value))))
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Members<'a>, A::Error> {
        collect(|| map.next_entry())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            (0..3).prop_map(Value::from),
            (0..3_u8).prop_map(|n| Value::from(n.to_string().repeat(200))),
        ];
        leaf.prop_recursive(4, 40, 8, |inner| {
            let members = prop::collection::vec(("[a/~]{0,2}", inner.clone()), 0..5);
            prop_oneof![
                prop::collection::vec(inner, 0..8).prop_map(Value::from),
                members.prop_map(|members| Value::Object(members.into_iter().collect())),
            ]
        })
    }

    fn operations(old: &Value, new: &Value) -> Option<Value> {
        let text = diff(old.to_string().as_bytes(), new.to_string().as_bytes())?;
        Some(serde_json::from_str(&text).unwrap())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(1_000)
        })]

        #[test]
        fn an_independent_library_applies_the_patch(old in value(), new in value()) {
            let [mut old, new] = [old, new].map(|value| json!(["-".repeat(60_000), value]));
            let patch = operations(&old, &new).expect("most of the result is unchanged");
            let patch: json_patch::Patch = serde_json::from_value(patch).unwrap();
            json_patch::patch(&mut old, &patch).unwrap();
            prop_assert_eq!(old, new);
        }
    }

    #[test]
    fn a_feed_gets_only_its_new_moved_and_changed_rows() {
        let row =
            |id: u32, likes: u32| json!({ "id": id, "likes": likes, "text": "x".repeat(100) });
        let old: Vec<_> = (0..100).map(|id| row(id, 0)).collect();
        let mut new = old.clone();
        new[50] = row(50, 1);
        new.pop();
        new.insert(0, row(100, 0));
        let expected = json!([
            { "op": "add", "path": "/0", "value": row(100, 0) },
            { "op": "replace", "path": "/51/likes", "value": 1 },
            { "op": "remove", "path": "/100" },
        ]);
        assert_eq!(operations(&json!(old), &json!(new)), Some(expected));
        for (from, to) in [(3, 90), (90, 3)] {
            let mut new = old.clone();
            let moved = new.remove(from);
            new.insert(to, moved);
            let patch = operations(&json!(old), &json!(new)).unwrap();
            assert_eq!(patch.as_array().unwrap().len(), 2);
        }
        assert_eq!(operations(&json!(old), &json!([row(7, 7)])), None);
    }
}
