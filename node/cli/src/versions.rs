//! Notices an edited derived function whose version is unchanged, so that its old cells are kept.

use std::collections::BTreeMap;

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{admin::Endpoint, manifest::Manifest};
use flower_engine::admin::lint;
use flower_runtime::config::CallLimits;

use crate::{admin_client::AdminClient, bundle, print};

/// Each derived value's version, and its function's text when that version was first deployed.
#[derive(Default)]
pub(crate) struct Versions(BTreeMap<String, (String, String)>);

impl Versions {
    /// Records a deployed bundle, and returns its warnings.
    pub fn deployed(
        &mut self,
        source: &str,
        manifest: &Manifest,
        limits: &CallLimits,
    ) -> Vec<String> {
        let (mut first, mut warnings) = (BTreeMap::new(), Vec::new());
        let texts = match manifest
            .derived
            .values()
            .any(|value| value.version.is_some())
        {
            true => lint::derived_texts(source, manifest, &limits.engine()).unwrap_or_default(),
            false => Vec::new(),
        };
        for (name, text) in texts {
            let Some(version) = manifest
                .derived
                .get(&name)
                .and_then(|one| one.version.clone())
            else {
                continue;
            };
            let known = self.0.remove(&name).filter(|(old, _)| *old == version);
            if known.as_ref().is_some_and(|(_, old)| *old != text) {
                warnings.push(format!(
                    "warning: the function of derived value {name} has changed, but its version is \
                     still {version}, so its stored cells keep the old results; change the version \
                     to recompute them"
                ));
            }
            first.insert(name, known.unwrap_or((version, text)));
        }
        self.0 = first;
        warnings
    }
}

/// Warns of such edits between the active bundle and this one, and returns whether there are any.
pub(crate) async fn warn_of_edits(
    client: &AdminClient,
    at: &Endpoint,
    source: &str,
    manifest: &Manifest,
) -> bool {
    let (mut versions, limits) = (Versions::default(), CallLimits::default());
    if manifest
        .derived
        .values()
        .all(|value| value.version.is_none())
    {
        return false;
    }
    let active = requests::GetSource
        .send(client, at, &())
        .await
        .unwrap_or_else(|why| {
            print::error_line(format!(
                "warning: cannot check for edits under an unchanged version: {why}"
            ));
            None
        });
    if let Some(active) = active
        && let Some(before) = bundle::manifest(&active, &limits)
    {
        versions.deployed(&active, &before, &limits);
        let warnings = versions.deployed(source, manifest, &limits);
        warnings.iter().for_each(print::error_line);
        return !warnings.is_empty();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_until_the_version_changes_or_the_edit_is_undone() {
        let (mut versions, limits) = (Versions::default(), CallLimits::default());
        for (result, version, warnings) in [(1, 1, 0), (2, 1, 1), (2, 1, 1), (1, 1, 0), (2, 2, 0)] {
            let source = format!(
                "import {{ derived, query, t }} from '@flower/sdk';
                 derived('d', {{ k: t.int() }}, t.int(), () => {result}, {{ version: {version} }});
                 export const q = query(() => 0);"
            );
            let manifest = bundle::manifest(&source, &limits).unwrap();
            assert_eq!(
                versions.deployed(&source, &manifest, &limits).len(),
                warnings
            );
        }
    }
}
