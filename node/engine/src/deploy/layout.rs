//! Deployment records of named partitions. A group stores each bundle once, and each partition
//! stores only the names of its own indexes and cells.

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::Revision;
use serde::{Deserialize, Serialize};

use super::{Deployment, record};
use crate::{PatchBuilder, Space, View, ViewError, data::cell::Generation};

/// Prefix of the keys of shared bundles.
pub(crate) const SHARED: &[u8] = b"=";
/// The format byte of a deployment record without source and manifest.
pub(super) const FORMAT: u8 = 2;

/// The part of a deployment that differs between partitions, in its stored form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout(pub(super) Bytes);

#[derive(Serialize, Deserialize)]
struct Names {
    #[serde(default)]
    index_names: BTreeMap<String, String>,
    #[serde(default)]
    generation: Generation,
}

impl Layout {
    /// The layout of a loaded deployment.
    pub fn of(deployment: &Deployment) -> Self {
        let names = Names {
            index_names: deployment.index_names.clone(),
            generation: deployment.generation,
        };
        Self::encode(deployment.revision, &names)
    }

    /// The layout of the deployment with this hash. Cheap for a named partition.
    ///
    /// # Errors
    /// If the record is missing or the state cannot be read.
    pub fn read(view: &dyn View, hash: &str) -> Result<Self, ViewError> {
        view.get(Space::Deploy, hash.as_bytes())?
            .map(Self)
            .ok_or_else(|| missing(hash))
    }

    /// Makes a deployment of the same bundle use this layout.
    ///
    /// # Errors
    /// If the record is corrupt.
    pub fn apply(&self, deployment: &mut Deployment) -> Result<(), ViewError> {
        if self.overwrite(deployment).is_some() {
            return Ok(());
        }
        let (revision, names) = decode(&self.0)?;
        deployment.index_names = names.index_names;
        (deployment.revision, deployment.generation) = (revision, names.generation);
        Ok(())
    }

    /// The fast path of [`Self::apply`]. Workers switch between tenants on every call, and those
    /// nearly always have the same indexes, so it expects exactly what [`Self::encode`] writes.
    fn overwrite(&self, deployment: &mut Deployment) -> Option<()> {
        let (revision, json) = self.0.split_first_chunk()?;
        let json = str::from_utf8(json.strip_prefix(&[FORMAT])?).ok()?;
        let mut rest = json.strip_prefix(r#"{"index_names":{"#)?;
        for (index, stored) in &mut deployment.index_names {
            rest = rest.strip_prefix(',').unwrap_or(rest).strip_prefix('"')?;
            rest = rest.strip_prefix(index.as_str())?.strip_prefix(r#"":""#)?;
            let (name, after) = rest.split_at(rest.bytes().position(|b| b == b'"' || b == b'\\')?);
            name.clone_into(stored);
            rest = after.strip_prefix('"')?;
        }
        let generation = rest.strip_prefix(r#"},"generation":"#)?.strip_suffix('}')?;
        deployment.generation = Generation(generation.parse().ok()?);
        deployment.revision = Revision(u64::from_be_bytes(*revision));
        Some(())
    }

    /// Like [`Self::apply`], for a deployment that has the layout `current`.
    pub(crate) fn replace(
        &self,
        current: &Self,
        deployment: &mut Deployment,
    ) -> Result<(), ViewError> {
        match self.0.split_first_chunk() {
            Some((revision, names)) if current.0.get(revision.len()..) == Some(names) => {
                deployment.revision = Revision(u64::from_be_bytes(*revision));
                Ok(())
            }
            _ => self.apply(deployment),
        }
    }

    fn encode(revision: Revision, names: &Names) -> Self {
        let json = serde_json::to_vec(names).unwrap_or_default();
        Self(
            [&revision.0.to_be_bytes()[..], &[FORMAT], &json]
                .concat()
                .into(),
        )
    }
}

/// Reads a deployment record of either format.
fn decode(value: &[u8]) -> Result<(Revision, Names), ViewError> {
    let Some((revision, [_format, json @ ..])) = value.split_first_chunk() else {
        return Err(record::damaged("a deployment record", "it is truncated"));
    };
    let names =
        serde_json::from_slice(json).map_err(|why| record::damaged("a deployment record", why))?;
    Ok((Revision(u64::from_be_bytes(*revision)), names))
}

pub(crate) fn shared_key(hash: &[u8]) -> Vec<u8> {
    [SHARED, hash].concat()
}

/// Adds a full deployment record to the shared bundles, and returns its layout.
pub(crate) fn share(
    group: &dyn View,
    hash: &[u8],
    bundle: &Bytes,
    patch: &mut PatchBuilder,
) -> Result<Bytes, ViewError> {
    let (revision, names) = decode(bundle)?;
    let key = shared_key(hash);
    if group.get(Space::Deploy, &key)?.is_none() {
        patch.put(Space::Deploy, key, bundle.clone());
    }
    Ok(Layout::encode(revision, &names).0)
}

/// A shared bundle, with the layout of the partition that first used it.
pub(crate) fn load_shared(view: &dyn View, hash: &str) -> Result<Deployment, ViewError> {
    let value = view.get(Space::Deploy, &shared_key(hash.as_bytes()))?;
    record::decode_bundle(hash, &value.ok_or_else(|| missing(hash))?)
}

fn missing(hash: &str) -> ViewError {
    ViewError(format!("deployment {hash} is missing from storage"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_switches_between_any_two_layouts() {
        let names: [&[(&str, &str)]; 5] = [
            &[],
            &[("t.a", "a.10"), ("t.b", "b.10")],
            &[("t.a", "a.7"), ("t.b", "b.1000")],
            &[("t.a", "a.7"), ("t.c", "c.7")],
            &[("t.a", "\"escaped\""), ("t.c", "c.7")],
        ];
        let deployment = |n: usize| {
            let names = names[n / 3].iter();
            Deployment {
                revision: Revision(n as u64),
                index_names: names.map(|(k, v)| (k.to_string(), v.to_string())).collect(),
                generation: Generation(n as u64 % 3 / 2),
                ..Deployment::fresh("", Default::default())
            }
        };
        for (from, to) in (0..15).flat_map(|from| (0..15).map(move |to| (from, to))) {
            let (mut switched, wanted) = (deployment(from), Layout::of(&deployment(to)));
            let current = Layout::of(&switched);
            if from / 3 == to / 3 && to < 12 {
                assert!(wanted.overwrite(&mut deployment(from)).is_some());
            }
            wanted.replace(&current, &mut switched).unwrap();
            assert_eq!(Layout::of(&switched), wanted, "{from} to {to}");
        }
    }
}
