//! Reads a token's audience and partitions, which providers put in different claims.

use std::fmt::Write;

use flower_api::PartitionId;
use flower_runtime::config::UserSettings;
use serde_json::{Map, Value};

type Claims = Map<String, Value>;

/// Where to find the audience and the partitions.
#[derive(Clone)]
pub struct ClaimRules {
    options: UserSettings,
}

impl ClaimRules {
    /// The rules that these settings name.
    pub fn new(options: &UserSettings) -> Self {
        Self {
            options: options.clone(),
        }
    }

    /// The rules for test tokens, which always have an `aud` claim.
    pub(super) fn with_standard_audience(mut self) -> Self {
        self.options.audience_claim = "aud".into();
        self
    }

    pub(super) fn check_audience(&self, claims: &Claims, audience: &str) -> Result<(), String> {
        let name = &self.options.audience_claim;
        let Some(given) = find(claims, name).and_then(strings) else {
            return Err(format!(
                "its '{name}' claim is missing or has the wrong type; if the provider names the \
                 application in another claim, set FLOWER_JWT_AUDIENCE_CLAIM"
            ));
        };
        let extra = &self.options.extra_audiences;
        let accepted =
            |claimed: &&str| *claimed == audience || extra.iter().any(|other| other == claimed);
        match given.iter().any(accepted) {
            true => Ok(()),
            false => Err(format!("its '{name}' claim must include '{audience}'")),
        }
    }

    /// The partitions that a token opens.
    pub fn partitions(&self, claims: &Claims) -> Result<Vec<String>, String> {
        let name = &self.options.partition_claim;
        let Some(value) = find(claims, name) else {
            return Ok(vec![PartitionId::ROOT.to_owned()]);
        };
        let ids = strings(value)
            .ok_or_else(|| format!("'{name}' must be a string or an array of strings"))?;
        let partition = |id: &str| match self.options.escape_partitions {
            true => escape(id),
            false => id.to_owned(),
        };
        Ok(ids.into_iter().map(partition).collect())
    }
}

/// A claim by its name, or else by a path such as `o.id`. Null counts as absent.
fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    let nested = || {
        // The outer name may contain dots, as a URL does.
        name.match_indices('.').find_map(|(at, _)| {
            let outer = claims.get(&name[..at])?.as_object()?;
            find(outer, &name[at + 1..])
        })
    };
    claims.get(name).or_else(nested).filter(|v| !v.is_null())
}

fn strings(value: &Value) -> Option<Vec<&str>> {
    match value {
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        other => other.as_str().map(|name| vec![name]),
    }
}

/// The partition name for a tenant id. Every escape ends in `-`, so a name can be decoded from the
/// right and no two ids share one. `tenantPartition` in the JavaScript client does the same.
fn escape(id: &str) -> String {
    let mut name = String::new();
    for (at, byte) in id.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' => name.push(byte.into()),
            b'_' if at > 0 => name.push('_'),
            b'A'..=b'Z' => name.extend([byte.to_ascii_lowercase().into(), '-']),
            _ => drop(write!(name, "{byte:02x}_-")),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flower_engine::partition::Partition;
    use serde_json::json;

    use super::*;

    #[test]
    fn escaped_ids_are_distinct_partitions_other_than_the_default() {
        let mut ids = vec![String::new()];
        let (mut names, mut count) = (BTreeSet::new(), 0);
        for _ in 0..5 {
            let longer = |id: &String| "aA-_2d5f".chars().map(|c| format!("{id}{c}")).collect();
            ids = ids.iter().flat_map::<Vec<_>, _>(longer).collect();
            names.extend(ids.iter().map(|id| escape(id)));
            count += ids.len();
        }
        assert_eq!(names.len(), count);
        for name in names {
            assert!(!Partition::new(&name).unwrap().is_root(), "{name}");
        }
        assert_eq!(escape("org_Ab12"), "org_a-b12");
    }

    #[test]
    fn claims_are_found_by_name_or_path() {
        let claims = json!({
            "o": { "id": "a", "none": null },
            "https://x.example/org": { "id": "b" },
            "p.q": "c",
            "p": { "q": "d" },
        });
        for (name, expected) in [
            ("o.id", Some("a")),
            ("https://x.example/org.id", Some("b")),
            ("p.q", Some("c")),
            ("o.none", None),
            ("o.id.x", None),
        ] {
            let found = find(claims.as_object().unwrap(), name);
            assert_eq!(found.map(|v| v.as_str().unwrap()), expected, "{name}");
        }
    }
}
