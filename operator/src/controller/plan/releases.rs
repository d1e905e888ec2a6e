//! The changes between releases that would break a running cluster. Pure.
//!
//! A rolling upgrade starts from 0.6.0, and later releases refuse some of its variables. Either
//! obstacle pins the pod templates, so that only their image can change.
//!
//! The release of an image is known from a pod that runs it, and otherwise from its tag. An image
//! whose tag names no release reaches one pod of each group, whose report decides on the others.

use flower_api::settings::REMOVED;
use serde_json::json;

use super::{Hold, cluster::ClusterState, image_rollout::live_image, template::live_hash};
use crate::{
    conditions::Reason,
    controller::{
        build::{self, statefulset},
        observe::{groups::Group, observed::Observed},
        validate::ValidatedCluster,
    },
    labels,
    names::Ordinal,
};

/// A release without its patch number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Release {
    major: u32,
    minor: u32,
}

/// The oldest release that the operator manages, and the last that takes the [`REMOVED`] variables.
const OLDEST: Release = Release { major: 0, minor: 6 };

const WAYS_OUT: &str = "set spec.image to release 0.6.0 first, and to a later one once that has rolled out. Or stop all nodes: set spec.hibernated to true, remove spec.rollout.image, and wake the cluster with the new image once its pods are gone";

impl Release {
    /// Reads `1.2.3`, with an optional `v` before it and a suffix such as `-rc.1`.
    fn parse(version: &str) -> Option<Self> {
        let version = version.strip_prefix('v').unwrap_or(version);
        let numbers = version.split(['-', '+']).next()?.split('.');
        let numbers: Option<Vec<u32>> = numbers.map(|part| part.parse().ok()).collect();
        let [major, minor, _] = numbers?[..] else {
            return None;
        };
        Some(Self { major, minor })
    }

    fn of_tag(image: &str) -> Option<Self> {
        Self::parse(image.split('@').next()?.rsplit_once(':')?.1)
    }
}

/// A pod, and what is known of its release.
struct Pod<'a> {
    group: &'a Group,
    ordinal: Ordinal,
}

impl<'a> Pod<'a> {
    fn all(groups: &'a [Group]) -> impl Iterator<Item = Self> {
        groups.iter().flat_map(|group| {
            let ordinals = group.observed.pods.keys();
            ordinals.map(move |&ordinal| Self { group, ordinal })
        })
    }

    fn version(&self) -> Option<&'a str> {
        let group = self.group;
        group.observed.version(&group.cluster, self.ordinal)
    }

    fn release(&self) -> Option<Release> {
        Release::parse(self.version()?)
    }

    fn is_too_old(&self) -> bool {
        self.release().is_some_and(|release| release < OLDEST)
    }

    /// An admission webhook may have rewritten the image of a pod, but not its template's hash.
    fn runs(&self, image: &str) -> bool {
        let observed = &self.group.observed;
        let pod = &observed.pods[&self.ordinal];
        pod.image.as_deref() == Some(image)
            || (live_image(observed) == Some(image)
                && pod.template_hash.as_deref() == live_hash(observed))
    }
}

/// Whether some pod runs a release before 0.6.0.
pub(in crate::controller) fn has_old_pod(groups: &[Group]) -> bool {
    Pod::all(groups).any(|pod| pod.is_too_old())
}

/// The limits that the releases put on all groups. The default restricts nothing.
#[derive(Default)]
pub(super) struct Guard {
    /// Only the image of a pod template may change.
    pub pins_templates: bool,
    /// No working member may restart.
    pub protects_pods: bool,
    /// The wanted image is not rolled out.
    pub refuses_image: bool,
    /// The image that replaces a refused one which no pod has yet.
    pub kept_image: Option<String>,
    /// The action that the user must take. There is none on the way to 0.6.0.
    pub hold: Option<Hold>,
}

impl Guard {
    /// Whether pods or templates have a refused image already, and it goes no further.
    pub fn halts_rollout(&self) -> bool {
        self.refuses_image && self.protects_pods
    }
}

/// Decides how far the cluster may go toward `wanted`, the spec of its first group.
pub(super) fn guard(state: &ClusterState, wanted: &ValidatedCluster) -> Guard {
    let (groups, image) = (&state.groups[..], wanted.image.as_str());
    let updated = || Pod::all(groups).filter(|pod| pod.runs(image));
    let reported = updated().filter_map(|pod| pod.release()).max();
    let status = &groups[0].observed.status;
    let is_rolled_out = status.image.as_deref() == Some(image);
    let release = reported.or(Release::of_tag(image).filter(|_| !is_rolled_out));
    let live = live_image(&groups[0].observed);
    let is_started = updated().next().is_some();
    // A checked rollout of another image goes on.
    let checked = status.rollout.as_ref().map(|one| one.image.as_str());
    let kept_image = (checked.filter(|checked| *checked != image).or(live))
        .filter(|_| !is_started)
        .map(str::to_owned);

    let old = Pod::all(groups).find(Pod::is_too_old);
    // The restart of a cluster's only pod stops all nodes.
    let is_rolling = wanted.replicas > 1 || Pod::all(groups).nth(1).is_some();
    let is_later = release > Some(OLDEST);
    if let Some(old) = old.filter(|_| is_rolling || !is_later) {
        let (pod, version) = (
            old.group.facts().pod(old.ordinal),
            old.version().unwrap_or_default(),
        );
        let consequence = match is_later {
            true => format!("from which no rolling upgrade leads to image {image}"),
            false => "so only the image of the pod template can change".to_owned(),
        };
        let message = format!("pod {pod} runs release {version}, {consequence}; {WAYS_OUT}");
        let is_stuck = is_later || updated().any(|pod| pod.is_too_old());
        return Guard {
            pins_templates: true,
            protects_pods: match is_later {
                true => is_started || live == Some(image),
                false => is_started && reported.is_none(),
            },
            refuses_image: is_later,
            kept_image: kept_image.filter(|_| is_later),
            hold: is_stuck.then(|| Hold::new(Reason::UpgradeRequired, message)),
        };
    }

    let names = wanted.pod.env.iter().map(|variable| variable.name.as_str());
    let removed = Vec::from_iter(names.filter(|name| REMOVED.contains(name))).join(", ");
    let is_unknown = release.is_none()
        && !is_rolled_out
        && !is_started
        && live.is_some_and(|live| live != image);
    if removed.is_empty() || !(is_later || is_unknown) {
        return Guard::default();
    }
    let message = format!(
        "the pods do not get image {image} with {removed}, which releases after 0.6.0 refuse; delete that from spec.pod.env, or set spec.image to one tagged 0.6.0"
    );
    Guard {
        pins_templates: true,
        protects_pods: false,
        refuses_image: true,
        kept_image,
        hold: Some(Hold::new(Reason::SettingRemoved, message)),
    }
}

/// The hash of the live template with the image of `spec`; `None` if `spec` yields that template
/// anyway, or there is no live one.
pub(super) fn pinned_hash(spec: &ValidatedCluster, observed: &Observed) -> Option<String> {
    let (image, hash) = (live_image(observed)?, live_hash(observed)?);
    let with_live_image = ValidatedCluster {
        image: image.to_owned(),
        equivalent_template: None,
        ..spec.clone()
    };
    let template = &observed.statefulset.as_ref()?.spec.as_ref()?.template;
    let annotations = template.metadata.as_ref()?.annotations.as_ref()?;
    let is_unchanged = match annotations.get(labels::VALUE_HASH) {
        Some(live) => *live == statefulset::value_hash(&with_live_image),
        // Such a template lacks the unhashed additions, which wait for a new image.
        None => image != spec.image && hash == statefulset::template_hash(&with_live_image),
    };
    if is_unchanged {
        return None;
    }
    if image == spec.image {
        return Some(hash.to_owned());
    }
    // Going back to an image restarts none of the pods that still have it.
    let mut pods = observed.pods.values();
    let earlier = pods.find(|pod| pod.image.as_ref() == Some(&spec.image));
    let earlier = earlier.and_then(|pod| pod.template_hash.clone());
    Some(earlier.unwrap_or_else(|| build::hash(&json!(spec.image))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tag_of_three_numbers_names_a_release() {
        for (image, minor) in [
            ("localhost/flower:0.6.0", Some(6)),
            ("registry:5000/flower:v0.10.2-rc.1@sha256:0123", Some(10)),
            ("registry:5000/flower", None),
            ("flower@sha256:0123", None),
            ("flower:0.7", None),
            ("flower:latest", None),
        ] {
            let expected = minor.map(|minor| Release { major: 0, minor });
            assert_eq!(Release::of_tag(image), expected, "{image}");
        }
    }
}
