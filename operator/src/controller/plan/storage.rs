//! Changes of `storage.size` and `storage.storageClassName`. Pure.
//!
//! A claim that merely differs from the spec is never replaced: it may have been enlarged, or
//! retained from another FlowerCluster. Only an edit counts, which shows as a difference between
//! the spec and the StatefulSet's claim template. The edit is recorded on the affected claims, and
//! then the StatefulSet is recreated around its pods, because its claim template is immutable.

use kube::ResourceExt;

use super::{Facts, Hold, Step, Verdict, expansion, replacement, space, tasks::Task};
use crate::{
    conditions::Reason,
    controller::observe::{classes::is_default, observed::ClaimView, raft_view::RaftView},
    labels,
};

pub(super) const TOO_SMALL: &str = "the data would not fit in spec.storage.size; raise it";
pub(super) const NO_CLASS: &str =
    "the StorageClass does not exist; create it or change spec.storage.storageClassName";

/// An edit that a claim has yet to follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Class,
    Smaller,
    Larger,
    /// An unfinished expansion requests more than the spec.
    Lower,
}

impl Change {
    /// Its name in the annotation. Enlarging a claim by hand cancels `Smaller`.
    fn token(self, claim: &ClaimView) -> String {
        match self {
            Self::Class => "class".to_owned(),
            Self::Smaller => format!("smaller-than-{}", claim.requested.unwrap_or(0)),
            Self::Larger => "larger".to_owned(),
            Self::Lower => format!("lower-than-{}", claim.requested.unwrap_or(0)),
        }
    }
}

/// Whether the StatefulSet creates claims as the spec describes them.
pub(super) fn template_is_current(facts: Facts<'_>) -> bool {
    facts
        .observed
        .claim_template()
        .is_some_and(|(size, class)| {
            size.bytes() == Some(facts.cluster.capacity.volume_bytes)
                && class == facts.cluster.storage_class
        })
}

fn is_edited(facts: Facts<'_>) -> bool {
    facts.observed.claim_template().is_some() && !template_is_current(facts)
}

/// Whether the class for new claims exists; `None` if classes cannot be read.
pub(super) fn class_exists(facts: Facts<'_>) -> Option<bool> {
    let mut classes = facts.observed.storage_classes.as_ref()?.iter();
    Some(classes.any(|class| match &facts.cluster.storage_class {
        Some(name) => class.name_any() == *name,
        None => is_default(class),
    }))
}

/// Whether a claim or an edit waits for a class that does not exist. Volumes that are provisioned
/// by hand need none.
pub(crate) fn lacks_class(facts: Facts<'_>) -> bool {
    let mut claims = facts.observed.claims.values();
    obstacle(facts) == Some(NO_CLASS)
        || (class_exists(facts) == Some(false) && claims.any(is_unbound))
}

fn is_unbound(claim: &ClaimView) -> bool {
    claim.volume.is_none() && claim.capacity.is_none() && !claim.terminating
}

/// Deletes a claim that never got a volume once the spec asks for another one, because an unbound
/// claim cannot be edited. It belongs to no member, so this needs no quorum.
pub(super) fn discard_unbound(facts: Facts<'_>, view: Option<&RaftView>) -> Verdict {
    let observed = facts.observed;
    let unused = |ordinal| match view {
        Some(view) => view.member_at(ordinal, None).is_none(),
        None => !observed
            .group(facts.cluster.group)
            .is_some_and(|group| group.bootstrapped),
    };
    let found = observed.claims.iter().find(|(ordinal, claim)| {
        is_unbound(claim)
            && unused(**ordinal)
            && observed.pods.get(ordinal).is_some_and(|pod| !pod.started)
            // An older claim was created manually, perhaps from a volume snapshot.
            && claim.created >= facts.cluster.created.as_ref().map(|time| time.0)
            && !changes(facts, claim).is_empty()
    });
    match found.filter(|_| template_is_current(facts)) {
        Some((&ordinal, claim)) => Verdict::Do(Step::DeleteClaim {
            ordinal,
            uid: claim.uid.clone(),
            why: "it was never bound and spec.storage has changed",
        }),
        None => Verdict::Pass,
    }
}

/// Why the edit must stay out of the claim template, which repairs and scaling depend on.
pub(super) fn obstacle(facts: Facts<'_>) -> Option<&'static str> {
    let (size, class) = facts.observed.claim_template()?;
    let wanted = facts.cluster.capacity.volume_bytes;
    if class != facts.cluster.storage_class && class_exists(facts) == Some(false) {
        return Some(NO_CLASS);
    }
    if wanted >= size.bytes()? || facts.observed.status.cluster_id.is_none() {
        return None;
    }
    match space::fits(facts, wanted) {
        Some(fits) => (!fits).then_some(TOO_SMALL),
        None => Some("the size of the data is unknown until a member responds"),
    }
}

fn recorded(claim: &ClaimView) -> Option<&str> {
    claim
        .metadata
        .annotations
        .as_ref()?
        .get(labels::STORAGE_CHANGE)
        .map(String::as_str)
}

/// The recorded and new edits that this claim does not satisfy.
pub(super) fn changes(facts: Facts<'_>, claim: &ClaimView) -> Vec<Change> {
    let Some(requested) = claim.requested.filter(|_| !claim.terminating) else {
        return Vec::new();
    };
    let capacity = claim.capacity_bytes().unwrap_or(requested);
    let (size, class) = (
        facts.cluster.capacity.volume_bytes,
        &facts.cluster.storage_class,
    );
    let template = facts
        .observed
        .claim_template()
        .filter(|_| obstacle(facts).is_none());
    let old_size = template
        .as_ref()
        .and_then(|(size, _)| size.bytes())
        .unwrap_or(size);
    let new_class = template.is_some_and(|(_, old)| old != *class);
    let tokens = recorded(claim)
        .and_then(|text| text.strip_prefix(facts.cluster.uid.as_str()))
        .unwrap_or_default();
    [
        (
            Change::Class,
            new_class,
            class.is_some() && claim.class != *class,
        ),
        (
            Change::Smaller,
            requested <= old_size,
            requested.min(capacity) > size,
        ),
        (Change::Larger, size > old_size, capacity < size),
        (
            Change::Lower,
            requested <= old_size,
            expansion::lowest_request(facts, claim).is_some(),
        ),
    ]
    .into_iter()
    .filter(|(change, edited, unmet)| {
        *unmet && (*edited || tokens.split(' ').any(|one| one == change.token(claim)))
    })
    .map(|(change, ..)| change)
    .collect()
}

pub(super) fn tasks(facts: Facts<'_>) -> Vec<Task> {
    let observed = facts.observed;
    let mut tasks = Vec::new();
    for (&ordinal, claim) in &observed.claims {
        let tokens: Vec<String> = changes(facts, claim)
            .iter()
            .map(|one| one.token(claim))
            .collect();
        let changes =
            (!tokens.is_empty()).then(|| format!("{} {}", facts.cluster.uid, tokens.join(" ")));
        if !claim.terminating && changes.as_deref() != recorded(claim) {
            tasks.push(Task::RecordChanges { ordinal, changes });
        }
    }
    // A `kubectl rollout restart` is stored only in the StatefulSet.
    let restarting = observed.restarted_at().is_some_and(|at| {
        observed
            .pods
            .values()
            .any(|pod| pod.restarted_at.as_deref() != Some(at))
    });
    if tasks.is_empty()
        && is_edited(facts)
        && obstacle(facts).is_none()
        && !restarting
        && !observed.statefulset_terminating()
    {
        tasks.push(Task::RecreateStatefulSet);
    }
    tasks
}

/// No pod may be restarted while nothing would recreate it.
pub(super) fn recreating(facts: Facts<'_>) -> Verdict {
    if !facts.observed.statefulset_terminating() {
        return Verdict::Pass;
    }
    Verdict::Block(Hold::new(
        Reason::ChangingVolumes,
        "the StatefulSet is being recreated",
    ))
}

/// How a claim follows an edit.
pub(super) enum Remedy {
    Expansion,
    /// With the reason.
    Replacement(&'static str),
}

pub(super) fn remedy(facts: Facts<'_>, claim: &ClaimView) -> Option<Remedy> {
    Some(Remedy::Replacement(
        match changes(facts, claim).first()? {
            Change::Lower => return None,
            Change::Class => "the StorageClass has changed",
            Change::Smaller => "spec.storage.size was lowered",
            Change::Larger if expansion::unsupported(facts, claim) => {
                "its StorageClass does not allow expansion"
            }
            Change::Larger => return Some(Remedy::Expansion),
        },
    ))
}

/// Replaces the next volume that cannot be changed in place, or reports what remains.
pub(super) fn next(facts: Facts<'_>, view: &RaftView) -> Verdict {
    if let Some(why) = obstacle(facts) {
        return Verdict::Wait(Hold::new(
            Reason::VolumeChangeBlocked,
            format!("spec.storage cannot be applied: {why}"),
        ));
    }
    let wait = |message: String| Verdict::Wait(Hold::new(Reason::ChangingVolumes, message));
    if is_edited(facts) {
        return wait("the StatefulSet's claim template is being updated".to_owned());
    }
    let (mut replace, mut expanding) = (Vec::new(), None);
    for (&ordinal, claim) in facts.observed.claims.range(..facts.cluster.replicas) {
        match remedy(facts, claim) {
            Some(Remedy::Replacement(why)) => replace.push((ordinal, why)),
            Some(Remedy::Expansion) => expanding = expanding.or(Some(facts.claim(ordinal))),
            None => {}
        }
    }
    let first = replace
        .into_iter()
        .min_by_key(|(ordinal, _)| replacement::rank(facts, view, *ordinal));
    match (first, expanding) {
        (Some((ordinal, why)), _) => {
            replacement::replace(facts, view, ordinal, why, Reason::VolumeChangeBlocked)
        }
        (None, Some(claim)) => wait(format!(
            "claim {claim} is being expanded (see `kubectl describe pvc {claim}`)"
        )),
        (None, None) => Verdict::Pass,
    }
}
