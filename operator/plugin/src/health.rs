//! Judges a FlowerCluster by its conditions, unless they are stale.

use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use crate::{
    cluster::Cluster,
    kubectl::{is_deleted, items, name, text},
    pods, standby,
};

/// The condition of a type, or null.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut all = items(&object["status"]["conditions"]).iter();
    all.find(|condition| condition["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Whether the status describes the current spec.
pub fn is_observed(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}

/// The conditions, with the most urgent first.
pub fn by_urgency(object: &Value) -> Vec<&Value> {
    let mut all = Vec::from_iter(items(&object["status"]["conditions"]));
    all.sort_by_key(|condition| urgency(condition).unwrap_or(u8::MAX));
    all
}

/// 0 for the most urgent, and `None` for a condition that needs no attention.
fn urgency(condition: &Value) -> Option<u8> {
    let (bad, rank) = match (text(&condition["type"]), text(&condition["reason"])) {
        (_, "Following" | "Hibernated" | "WaitingForDrill") => return None,
        (_, "WaitingForMaintenance" | "Paused") => return Some(4),
        // `Following` says what a promotion waits for.
        ("Available", "Promoting") => ("False", 2),
        (_, "VotersColocated") => ("True", 3),
        (_, "NoRoomForSnapshot" | "LimitAboveMax") => ("True", 4),
        ("Stalled", _) => ("True", 0),
        ("Available" | "Accepted" | "Following", _) => ("False", 1),
        ("Degraded" | "StaleSpec" | "BackupsSuspended", _) => ("True", 2),
        ("JobsHeld" | "PlaintextExposed", _) => ("True", 2),
        ("Scraped", _) => ("False", 4),
        (kind, _) if kind.ends_with("AtRisk") => ("True", 2),
        ("Progressing" | "Reconciling", _) => ("True", 3),
        ("Ready", _) => ("False", 3),
        _ => ("False", 2),
    };
    (condition["status"] == bad).then_some(rank)
}

/// One line that says whether the cluster is well. `stale` has the reasons not to trust its status.
pub fn headline(cluster: &Cluster, stale: &[String]) -> String {
    let (name, now) = (&cluster.name, Timestamp::now());
    if let Some(crash) = pods::crash(cluster, now).filter(|_| !is_deleted(&cluster.object)) {
        let is_down = !cluster.pods.iter().any(|pod| pod.ready)
            || condition(&cluster.object, "Available")["status"] == "False";
        let verdict = if is_down {
            "is down"
        } else {
            "needs attention"
        };
        let stale = stale
            .iter()
            .map(|why| format!("; its status is stale ({why})"));
        return format!("{name} {verdict}: {crash}{}", String::from_iter(stale));
    }
    if stale.is_empty() {
        return match routine_update(cluster, now) {
            Some((done, all)) => format!("{name} is updating, {done} of {all} pods done"),
            None => reported_headline(&cluster.object),
        };
    }
    // The pods of a standby are never ready.
    let should_serve =
        !standby::is_standby(cluster) && cluster.object["spec"]["hibernated"] != true;
    let verdict = if is_deleted(&cluster.object) {
        "is being deleted, and its status is stale"
    } else if should_serve && !cluster.pods.iter().any(|pod| pod.ready) {
        "is down: no pod is ready, and its status is stale"
    } else {
        "has a stale status"
    };
    format!("{} {verdict} ({})", cluster.name, stale.join("; "))
}

/// The progress of an update, unless a condition has another cause than the pod that restarts.
pub fn routine_update(cluster: &Cluster, now: Timestamp) -> Option<(usize, u64)> {
    let object = &cluster.object;
    let is_explained = |one: &Value| match (text(&one["type"]), text(&one["reason"])) {
        ("Progressing" | "Reconciling" | "Ready", _) => true,
        (_, "MemberMissing" | "MemberUnreachable" | "NoFailureTolerated") => true,
        (_, "NoLeader" | "NoReadyPods" | "QuorumLost") => object["spec"]["replicas"] == 1,
        _ => urgency(one).is_none(),
    };
    let is_routine = items(&object["status"]["conditions"])
        .iter()
        .all(is_explained);
    pods::update(cluster, now).filter(|_| is_routine && !is_deleted(object))
}

fn reported_headline(object: &Value) -> String {
    let worst = by_urgency(object)
        .into_iter()
        .find(|condition| urgency(condition).is_some());
    let verdict = match (worst, text(&condition(object, "Ready")["reason"])) {
        _ if is_deleted(object) => "is being deleted",
        _ if !is_observed(object) => {
            "has an outdated status: the operator has not seen its latest spec"
        }
        (Some(worst), _) => &format!(
            "needs attention ({}): {}",
            text(&worst["reason"]),
            text(&worst["message"]).replace('\n', " ")
        ),
        (None, "") => "has no conditions yet",
        (None, "Hibernated") => "is hibernated",
        (None, "Following") => "is a healthy standby",
        (None, _) => "is healthy",
    };
    format!("{} {verdict}", name(object))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use flower_operator::labels::{GROUP, TEMPLATE_HASH};

    use crate::{cluster::Pod, kubectl::Kubectl, staleness};

    #[test]
    fn a_status_is_not_believed_when_its_pods_are_gone() {
        for (status, expected) in [
            (
                json!({"replicas": 3, "readyReplicas": 3}),
                "db is down: no pod is ready, and its status is stale (the number of ready pods is 0, not 3)",
            ),
            (
                json!({"replicas": 3, "readyReplicas": 0, "standby": {"phase": "Following"}}),
                "db has a stale status (the number of pods is 0, not 3)",
            ),
            (Value::Null, "db has no conditions yet"),
        ] {
            let cluster = Cluster {
                kubectl: Kubectl::default(),
                name: "db".into(),
                object: json!({"metadata": {"name": "db"}, "status": status}),
                pods: Vec::new(),
                sets: Vec::new(),
            };
            assert_eq!(
                headline(&cluster, &staleness::contradictions(&cluster, &[])),
                expected
            );
        }
    }

    /// Each pod has a template, an age in seconds, and a container's status. The update began a minute ago.
    fn headline_of(pods: [(&str, i64, Value); 3], conditions: &str) -> String {
        let ago =
            |seconds| Timestamp::now() - k8s_openapi::jiff::SignedDuration::from_secs(seconds);
        let pod = |(at, (hash, age, container)): (usize, (&str, i64, Value))| {
            let ready = if container.is_null() { "True" } else { "False" };
            Pod::parse(&json!({
                "metadata": {
                    "name": format!("db-g0-{at}"), "creationTimestamp": ago(age).to_string(),
                    "labels": { GROUP: "0" }, "annotations": { TEMPLATE_HASH: hash },
                },
                "status": {
                    "phase": "Running", "containerStatuses": [container],
                    "conditions": [{ "type": "Ready", "status": ready }],
                },
            }))
        };
        let condition = |text: &str| {
            let words = Vec::from_iter(text.split(' '));
            let since = ago(60).to_string();
            json!({"type": words[0], "status": words[1], "reason": words[2], "message": "why", "lastTransitionTime": since})
        };
        let conditions = Vec::from_iter(conditions.split(',').map(condition));
        let status =
            json!({ "conditions": conditions, "readyReplicas": 2, "groups": [{ "formed": true }] });
        let cluster = Cluster {
            kubectl: Kubectl::default(),
            name: "db".into(),
            object: json!({ "metadata": { "name": "db" }, "status": status }),
            pods: pods.into_iter().enumerate().filter_map(pod).collect(),
            sets: vec![json!({
                "metadata": { "labels": { GROUP: "0" } },
                "spec": { "replicas": 3, "template": { "metadata": { "annotations": { TEMPLATE_HASH: "new" } } } },
            })],
        };
        headline(&cluster, &staleness::contradictions(&cluster, &[]))
    }

    #[test]
    fn an_update_is_told_from_a_lost_pod_and_from_a_crash() {
        let (old, new) = (|| ("old", 900, Value::Null), || ("new", 30, Value::Null));
        let starting = || ("new", 2, json!({ "state": { "running": {} } }));
        let waiting = "Progressing True MemberUnhealthy,Degraded True MemberUnreachable";
        let updating = |done| format!("db is updating, {done} of 3 pods done");
        assert_eq!(headline_of([old(), new(), new()], waiting), updating(2));
        assert_eq!(
            headline_of([old(), starting(), new()], waiting),
            updating(1)
        );
        assert_eq!(
            headline_of([starting(), new(), new()], waiting),
            updating(2)
        );
        let (steady, lost) = (
            || ("new", 900, Value::Null),
            "db needs attention (MemberUnreachable): why",
        );
        assert_eq!(headline_of([steady(), starting(), steady()], waiting), lost);
        let silent = ("old", 900, starting().2);
        assert_eq!(headline_of([old(), silent, new()], waiting), lost);
        let full = headline_of(
            [old(), starting(), new()],
            "Progressing True RollingOut,Degraded True StorageFull",
        );
        assert_eq!(full, "db needs attention (StorageFull): why");
        let crashed = json!({
            "name": "flower", "state": { "waiting": { "reason": "CrashLoopBackOff" } },
            "lastState": { "terminated": { "exitCode": 1, "message": "starting\nflower: bad flag\n" } },
        });
        assert_eq!(
            headline_of(
                [old(), ("new", 30, crashed), old()],
                "Available False NoLeader"
            ),
            "db is down: pod db-g0-1 is crashing (exit code 1, flower: bad flag); see `kubectl logs db-g0-1 -c flower --previous`"
        );
    }

    #[test]
    fn the_most_urgent_condition_makes_the_headline() {
        for (conditions, expected) in [
            ("Ready True Healthy,Degraded False Fine", "is healthy"),
            (
                "Ready True Following,Available False Following",
                "is a healthy standby",
            ),
            (
                "Ready True Healthy,Archiving False Failed",
                "needs attention (Failed): why",
            ),
            (
                "Ready True Following,BackupsAtRisk True Plain",
                "needs attention (Plain): why",
            ),
            (
                "Degraded True Missing,Available False NoLeader",
                "needs attention (NoLeader): why",
            ),
            (
                "Available False Promoting,Following False CutOff",
                "needs attention (CutOff): why",
            ),
            (
                "QuorumAtRisk True VotersColocated,SidecarsHealthy False Crash",
                "needs attention (Crash): why",
            ),
        ] {
            let parse = |condition: &str| {
                let words = Vec::from_iter(condition.split(' '));
                json!({"type": words[0], "status": words[1], "reason": words[2], "message": "why"})
            };
            let conditions = Vec::from_iter(conditions.split(',').map(parse));
            let object =
                json!({ "metadata": { "name": "db" }, "status": { "conditions": conditions } });
            assert_eq!(reported_headline(&object), format!("db {expected}"));
        }
    }
}
