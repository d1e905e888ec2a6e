//! What the pods themselves say about a cluster: a crash, or an update that goes as it should.

use std::collections::BTreeSet;

use flower_operator::{conditions::Reason, labels};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use crate::{
    cluster::{Cluster, Pod},
    health::condition,
    kubectl::{is_deleted, items, text},
};

/// A container that has run for this long since its last failure is no longer crashing.
const RECOVERED_SECONDS: i64 = 60;
/// A pod that is not ready after this long holds up an update.
const START_SECONDS: i64 = 300;

fn age(time: &Value, now: Timestamp) -> Option<i64> {
    Some(now.as_second() - text(time).parse::<Timestamp>().ok()?.as_second())
}

/// The first pod that is not ready because a container fails, with the cause.
pub fn crash(cluster: &Cluster, now: Timestamp) -> Option<String> {
    let mut unready = cluster
        .pods
        .iter()
        .filter(|pod| !pod.ready && !is_deleted(&pod.object));
    unready.find_map(|pod| {
        let lists = ["initContainerStatuses", "containerStatuses"];
        let mut containers = lists
            .iter()
            .flat_map(|list| items(&pod.object["status"][list]));
        containers.find_map(|container| failure(&pod.name, container, now))
    })
}

fn failure(pod: &str, container: &Value, now: Timestamp) -> Option<String> {
    let (state, name) = (&container["state"], text(&container["name"]));
    let waiting = text(&state["waiting"]["reason"]);
    if ![
        "",
        "CrashLoopBackOff",
        "PodInitializing",
        "ContainerCreating",
    ]
    .contains(&waiting)
    {
        let why = text(&state["waiting"]["message"]);
        return Some(format!("pod {pod} cannot start ({waiting}): {why}"));
    }
    let running = age(&state["running"]["startedAt"], now);
    let ended = match &state["terminated"] {
        Value::Null if running < Some(RECOVERED_SECONDS) => &container["lastState"]["terminated"],
        ended => ended,
    };
    let code = ended["exitCode"].as_i64().filter(|code| *code != 0)?;
    let mut lines = text(&ended["message"]).lines().map(str::trim);
    let cause = match (text(&ended["reason"]), lines.rfind(|line| !line.is_empty())) {
        ("OOMKilled", _) => "it ran out of memory".to_owned(),
        (_, Some(line)) => {
            let printable = line.chars().filter(|one| !one.is_control());
            format!(
                "exit code {code}, {}",
                String::from_iter(printable.take(300))
            )
        }
        (_, None) => format!("exit code {code}"),
    };
    Some(format!(
        "pod {pod} is crashing ({cause}); see `kubectl logs {pod} -c {name} --previous`"
    ))
}

/// The pods that are updated and ready, and all pods, while an update runs without trouble.
pub fn update(cluster: &Cluster, now: Timestamp) -> Option<(usize, u64)> {
    let progressing = condition(&cluster.object, "Progressing");
    let reason = Reason::parse(text(&progressing["reason"]))?;
    let began = age(&progressing["lastTransitionTime"], now)?;
    let is_routine = reason == Reason::RollingOut || reason.is_expected();
    (progressing["status"] == "True" && is_routine).then_some(())?;
    let created = |pod: &Pod| age(&pod.object["metadata"]["creationTimestamp"], now);
    let (mut updated, mut all, mut is_updating) = (0, 0, false);
    for set in &cluster.sets {
        let group = text(&set["metadata"]["labels"][labels::GROUP]);
        let pods = Vec::from_iter(
            cluster
                .pods
                .iter()
                .filter(|pod| pod.group.to_string() == group),
        );
        let is_current = |pod: &&&Pod| {
            let wanted = &set["spec"]["template"]["metadata"]["annotations"];
            let has = |key| pod.object["metadata"]["annotations"][key] == wanted[key];
            has(labels::TEMPLATE_HASH) && has(labels::RESTARTED_AT)
        };
        let replicas = set["spec"]["replicas"].as_u64()?;
        let ready = pods.iter().filter(|pod| pod.ready).count() as u64;
        let is_overdue = |pod: &&Pod| {
            let mut conditions = items(&pod.object["status"]["conditions"]).iter();
            !pod.ready
                && !is_deleted(&pod.object)
                && (created(pod) > Some(START_SECONDS.min(began))
                    || conditions.any(|one| one["reason"] == "Unschedulable"))
        };
        if ready + 1 < replicas || pods.iter().any(is_overdue) {
            return None;
        }
        // Once the last pod has been replaced, only the pods' ages show what is going on.
        is_updating |= !pods.iter().all(|pod| is_current(&pod))
            || (ready < replicas && pods.iter().all(|pod| created(pod) <= Some(began)));
        updated += pods
            .iter()
            .filter(is_current)
            .filter(|pod| pod.ready)
            .count();
        all += replicas;
    }
    let formed = items(&cluster.status()["groups"])
        .iter()
        .map(|one| one["formed"] == true);
    (is_updating && BTreeSet::from_iter(formed) == [true].into()).then_some((updated, all))
}
