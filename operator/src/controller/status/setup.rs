//! Conditions for mistakes that leave a cluster Ready until they matter: missing objects, an
//! expired certificate, volumes that cannot grow, memory limits that are too low, failing sidecars
//! and suspended backups. Pure.

use flower_api::limits::MIB;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use crate::{
    amount::Amount,
    conditions::{self, DesiredCondition, Reason, Type},
    controller::{
        build::CONTAINER,
        observe::{
            containers,
            groups::{Checks, Group},
        },
        plan::{expansion, schedules, standby::readiness::backup_risk},
    },
    crd::{FlowerCluster, FlowerClusterStatus, security::TlsMode},
    names::Ordinal,
    pki::verify,
};

/// A condition's status, reason and message; `None` if it does not apply.
type Finding = Option<(bool, Reason, String)>;

/// Says so if autoscaling keeps the memory limit below the one in the spec.
pub(in crate::controller) fn scaling_limit(
    status: &mut FlowerClusterStatus,
    object: &FlowerCluster,
    now: Timestamp,
) {
    let limit = object.spec.resources.limits.get("memory");
    let limits = limit.zip(object.memory_scaling().map(|policy| &policy.max));
    let Some((limit, max)) = limits.filter(|(limit, max)| limit.bytes() > max.bytes()) else {
        return conditions::unset(&mut status.conditions, Type::ScalingLimited);
    };
    let wanted = DesiredCondition {
        type_: Type::ScalingLimited,
        status: true,
        reason: Reason::LimitAboveMax,
        message: format!(
            "spec.resources.limits.memory is {limit}, but autoscaling allows at most {max}; raise spec.autoscaling.memory.max"
        ),
    };
    let generation = object.metadata.generation.unwrap_or_default();
    conditions::set(&mut status.conditions, wanted, generation, now);
}

/// Under a refused spec only an expiry is noticed, and the other conditions stay as they were.
pub(in crate::controller) fn update(
    status: &mut FlowerClusterStatus,
    groups: &[Group],
    now: Timestamp,
) {
    let findings = match &groups[0].checks {
        Some(checks) => vec![
            (Type::ReferencesResolved, references(checks, groups)),
            (
                Type::CertificateValid,
                expiry(groups, now).or_else(|| certificate(&groups[0], checks)),
            ),
            (Type::VolumesExpandable, expandable(groups)),
            (Type::MemoryAtRisk, memory(groups)),
            (Type::SidecarsHealthy, sidecars(groups, now)),
            (Type::BackupsSuspended, suspension(groups, status)),
            (
                Type::BackupsAtRisk,
                backup_risk(groups, status).map(|risk| (true, risk.reason, risk.message)),
            ),
        ],
        None => {
            Vec::from_iter(expiry(groups, now).map(|found| (Type::CertificateValid, Some(found))))
        }
    };
    for (type_, finding) in findings {
        let Some((is, reason, message)) = finding else {
            conditions::unset(&mut status.conditions, type_);
            continue;
        };
        let wanted = DesiredCondition {
            type_,
            status: is,
            reason,
            message,
        };
        conditions::set(
            &mut status.conditions,
            wanted,
            groups[0].cluster.generation,
            now,
        );
    }
}

fn references(checks: &Checks, groups: &[Group]) -> Finding {
    let each = groups.iter().flat_map(|group| &group.checks);
    let live = each
        .map(|checks| &checks.live_template.unresolved)
        .find(|missing| !missing.is_empty());
    let all = Vec::from_iter(checks.unresolved.iter().chain(live.into_iter().flatten()));
    let mut messages = Vec::from_iter(all.iter().map(|missing| missing.message.as_str()));
    messages.dedup();
    Some(match all.first() {
        Some(first) => (false, first.reason, messages.join("; ")),
        None => (
            true,
            Reason::Resolved,
            "the objects that the spec names exist".to_owned(),
        ),
    })
}

/// Reads the certificate from the Secret, because pods with an expired one cannot be asked.
fn expiry(groups: &[Group], now: Timestamp) -> Finding {
    let Group {
        cluster,
        observed,
        checks,
        ..
    } = &groups[0];
    let pki = observed
        .pki
        .as_ref()
        .filter(|pki| pki.mode != TlsMode::Off)?;
    let leaf = verify::validity(&pki.identity.leaf)
        .ok()
        .map(|valid| ("certificate", valid.end));
    let loaded = groups.iter().flat_map(|group| group.observed.reports());
    let cas = loaded.filter_map(|(_, report)| {
        Some(("CA", (report.tls.as_ref()?.ca_expires_at_ms / 1_000) as i64))
    });
    let (what, end) = leaf
        .into_iter()
        .chain(cas)
        .find(|(_, end)| *end < now.as_second())?;
    let remedy = match (
        checks,
        cluster.tls.as_ref().and_then(|tls| tls.secret.as_ref()),
    ) {
        (None, _) => "correct the spec, so that it can be renewed".to_owned(),
        (_, Some(_)) if cluster.paused => {
            "set spec.paused to false, so that it can be renewed".to_owned()
        }
        (_, Some(secret)) => format!("put a valid one in Secret {secret}"),
        (_, None) => "it is being renewed".to_owned(),
    };
    let message = format!(
        "the {what} in Secret {} expired at {}, so new connections fail; {remedy}",
        cluster.name.pki_secret(),
        Timestamp::from_second(end).ok()?
    );
    Some((false, Reason::CertificateExpired, message))
}

fn certificate(group: &Group, checks: &Checks) -> Finding {
    if let Some(problem) = &checks.tls_problem {
        return Some((false, Reason::TlsSecretInvalid, problem.clone()));
    }
    group
        .observed
        .pki
        .as_ref()
        .filter(|pki| pki.mode != TlsMode::Off)?;
    Some((true, Reason::Valid, "the certificate is valid".to_owned()))
}

fn expandable(groups: &[Group]) -> Finding {
    for group in groups {
        if let Some((ordinal, failure)) = group.checks.as_ref()?.failed_expansions.first_key_value()
        {
            let message = format!(
                "claim {} cannot be expanded: {}; free capacity in the storage system or lower spec.storage.size",
                group.facts().claim(*ordinal),
                failure.message
            );
            return Some((false, Reason::ExpansionFailed, message));
        }
    }
    groups[0].cluster.capacity.auto_grow?;
    for group in groups {
        group.observed.storage_classes.as_ref()?;
        let mut claims = group.observed.claims.iter();
        if let Some((ordinal, claim)) =
            claims.find(|(_, claim)| expansion::unsupported(group.facts(), claim))
        {
            let message = format!(
                "spec.storage.autoGrow has no effect on claim {}, because its StorageClass {} does not allow expansion; set allowVolumeExpansion on the class or change spec.storage.storageClassName",
                group.facts().claim(*ordinal),
                claim.class.as_deref().unwrap_or("(none)")
            );
            return Some((false, Reason::ExpansionUnsupported, message));
        }
    }
    Some((
        true,
        Reason::Expandable,
        "the StorageClass allows expansion".to_owned(),
    ))
}

fn memory(groups: &[Group]) -> Finding {
    let starved = groups.iter().find_map(|group| {
        let mut pods = group.observed.pod_objects.iter();
        pods.find_map(|(ordinal, pod)| too_little_memory(group, *ordinal, pod))
    });
    Some(match starved {
        Some(message) => (true, Reason::MemoryLimitTooLow, message),
        None => (
            false,
            Reason::MemorySufficient,
            "every pod's settings fit its memory limit".to_owned(),
        ),
    })
}

fn too_little_memory(group: &Group, ordinal: Ordinal, pod: &Pod) -> Option<String> {
    let (name, view) = (
        group.facts().pod(ordinal),
        group.observed.pods.get(&ordinal)?,
    );
    let container = pod
        .spec
        .as_ref()?
        .containers
        .iter()
        .find(|one| one.name == CONTAINER)?;
    let limit = Amount::from(
        container
            .resources
            .as_ref()?
            .limits
            .as_ref()?
            .get("memory")?
            .0
            .as_str(),
    );
    // The settings of a pod from an earlier template are unknown.
    let current = view.template_hash.as_ref() == Some(&group.template_hash);
    if let Some(shortfall) = group.cluster.exceeds(limit.bytes()?).filter(|_| current) {
        return Some(format!(
            "pod {name} has a memory limit of {limit} instead of the one in spec.resources, but needs {}Mi; raise the minimum of the VerticalPodAutoscaler or policy that changed it",
            shortfall.needed / MIB
        ));
    }
    // Another version may need more than this operator calculates.
    let exit = view
        .waiting
        .as_ref()
        .filter(|why| why.contains("a memory limit of"))?;
    Some(format!("pod {name} cannot start with {limit}: {exit}"))
}

fn sidecars(groups: &[Group], now: Timestamp) -> Finding {
    groups[0].cluster.pod.containers().next()?;
    for group in groups {
        for (ordinal, pod) in &group.observed.pod_objects {
            if let Some((container, why)) = containers::failing_sidecar(pod, now) {
                let name = &container.name;
                let pod = group.facts().pod(*ordinal);
                let message = format!(
                    "container {name} of pod {pod} {why}, and the pod is ready only while its sidecars run; see `kubectl logs {pod} -c {name}`"
                );
                return Some((false, Reason::ContainerFailing, message));
            }
        }
    }
    let message = "no sidecar or init container is failing".to_owned();
    Some((true, Reason::ContainersHealthy, message))
}

/// Describes what the leaders report, which lags behind the spec.
fn suspension(groups: &[Group], old: &FlowerClusterStatus) -> Finding {
    let wanted = groups[0].cluster.backup.as_ref()?.suspended;
    // The setting outlasts a failover, during which nobody reports it.
    let before = conditions::is_true(&old.conditions, Type::BackupsSuspended);
    let is_suspended =
        |one: &Group| schedules::is_suspended(one.facts(), one.view.as_ref()).unwrap_or(before);
    let (is, reason, message) = match wanted {
        true if groups.iter().all(is_suspended) => (
            true,
            Reason::Suspended,
            "scheduled snapshots and drills are skipped; the log is still archived",
        ),
        true => (
            false,
            Reason::SuspensionPending,
            "not every group has saved the suspension in the backup store",
        ),
        false if groups.iter().any(is_suspended) => (
            true,
            Reason::Suspended,
            "not every group has resumed its schedules yet",
        ),
        false => return None,
    };
    Some((is, reason, message.to_owned()))
}
