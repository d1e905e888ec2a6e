//! `status`: the operator's view of a cluster, with live figures from each group's leader.

use std::time::Duration;

use anyhow::Result;
use comfy_table::{Table, presets};
use flower_api::{
    human::{size_text, time_until_full},
    report::Report,
};
use flower_operator::amount::Amount;
use serde_json::{Value, json};

use crate::{
    args::Output,
    catch_up,
    cluster::{Cluster, Pod},
    health,
    kubectl::{items, text},
    staleness, standby,
    tunnel::Admin,
};

const SETTLE_RETRIES: u32 = 3;

/// Describes the cluster. It works without access to Secrets or pods, but then omits the lag.
pub async fn run(cluster: Cluster, output: Output) -> Result<String> {
    let cluster = &settled(cluster).await?;
    let leaders = match standby::is_standby(cluster) {
        true => Vec::new(),
        false => leaders(cluster).await,
    };
    let stale = staleness::find(cluster, &leaders).await;
    Ok(match output {
        Output::Text => render(cluster, &leaders, &stale),
        Output::Json => format!(
            "{:#}",
            json!({ "status": cluster.status(), "leaders": leaders, "stale": stale })
        ),
    })
}

/// Reads the cluster again while the operator has yet to notice a change, for a few seconds at most.
async fn settled(mut cluster: Cluster) -> Result<Cluster> {
    for retries in (0..=SETTLE_RETRIES).rev() {
        let selector = cluster.selector(None);
        let sets = cluster.kubectl.get(&["statefulsets", &selector]).await;
        cluster.sets = items(&sets.unwrap_or_default()["items"]).to_vec();
        let is_behind = !health::is_observed(&cluster.object)
            || !staleness::contradictions(&cluster, &[]).is_empty();
        if !is_behind || retries == 0 {
            break;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster = Cluster::find(&cluster.kubectl, &cluster.name).await?;
    }
    Ok(cluster)
}

async fn leaders(cluster: &Cluster) -> Vec<Report> {
    let warn =
        |error: anyhow::Error| eprintln!("warning: revisions and lag are unavailable: {error:#}");
    let mut groups: Vec<_> = cluster.pods.iter().map(|pod| pod.group).collect();
    groups.dedup();
    let mut reports = Vec::new();
    if let Ok(tokens) = cluster.tokens().await.map_err(warn) {
        for group in groups {
            let leader = Admin::leader(cluster, &tokens, group).await.map_err(warn);
            reports.extend(leader.map(|(_, report)| report));
        }
    }
    reports
}

/// Joins the parts that are not empty.
pub fn join(parts: &[&str], separator: &str) -> String {
    let parts: Vec<_> = parts
        .iter()
        .copied()
        .filter(|part| !part.is_empty())
        .collect();
    parts.join(separator)
}

/// The operator's next step or hold, from the status of a cluster or group.
pub fn plan(status: &Value) -> String {
    join(
        &["step", "hold", "message"].map(|field| text(&status["plan"][field])),
        ": ",
    )
}

/// The text form.
pub fn render(cluster: &Cluster, leaders: &[Report], stale: &[String]) -> String {
    let status = cluster.status();
    let conditions = health::by_urgency(&cluster.object).into_iter();
    let conditions = conditions
        .map(|one| ["type", "status", "reason", "message"].map(|field| cell(&one[field])));
    let groups = items(&status["groups"]).iter().map(|group| {
        let leader = leaders
            .iter()
            .find(|report| group["group"] == report.identity.group.0);
        let revision = cell(&json!(leader.map(|report| report.positions.revision)));
        let [number, leader, term, voters, partitions] =
            ["group", "leader", "term", "voters", "partitions"].map(|field| cell(&group[field]));
        [
            number,
            leader,
            term,
            voters,
            partitions,
            revision,
            plan(group),
        ]
    });
    let pods = cluster
        .pods
        .iter()
        .map(|pod| pod_row(cluster, pod, leaders))
        .chain(missing_pod_rows(cluster));
    [
        health::headline(cluster, stale),
        table(["Cluster:", &cluster.name], summary(cluster, leaders)),
        table(["CONDITION", "STATUS", "REASON", "MESSAGE"], conditions),
        table(
            [
                "GROUP",
                "LEADER",
                "TERM",
                "VOTERS",
                "PARTITIONS",
                "REVISION",
                "PLAN",
            ],
            groups,
        ),
        table(
            [
                "POD", "ROLE", "STATE", "READY", "LAG", "RESTARTS", "VERSION", "NODE",
            ],
            pods,
        ),
    ]
    .join("\n\n")
}

fn summary(cluster: &Cluster, leaders: &[Report]) -> impl Iterator<Item = [String; 2]> {
    let field = |pointer| cluster.object.pointer(pointer).map_or("", text);
    let backup = &cluster.status()["backup"];
    let earlier = items(&backup["earlierWindows"]).iter();
    let windows = earlier
        .map(|window| [&window["from"], &window["to"]])
        .chain([[&backup["recoverableFrom"], &backup["recoverableTo"]]])
        .map(|ends| join(&ends.map(text), " to "));
    let windows = Vec::from_iter(windows).join("\n");
    let plan = plan(cluster.status());
    let restore = &cluster.status()["restore"];
    let restored_times = items(&restore["groups"])
        .iter()
        .map(|group| text(&group["time"]));
    let restore_warnings = Vec::from_iter(items(&restore["warnings"]).iter().map(text)).join("\n");
    let lag = standby::is_standby(cluster).then(|| standby::lag(cluster));
    let catch_up = catch_up::describe(cluster, leaders);
    let rebuild = catch_up::describe_rebuilds(cluster.status(), leaders);
    let size = Amount::from(field("/status/storage")).bytes();
    let size = size.map(size_text).unwrap_or_default();
    let (usage, full) = usage(cluster.status(), leaders);
    let rows = [
        ["Namespace:", field("/metadata/namespace")],
        ["Being deleted since:", field("/metadata/deletionTimestamp")],
        ["Cluster ID:", field("/status/clusterId")],
        [
            "Standby of:",
            lag.as_ref().map_or("", |_| field("/status/standby/source")),
        ],
        ["Standby lag:", lag.as_deref().unwrap_or_default()],
        ["Image:", field("/status/image")],
        ["Application:", field("/status/app/hash")],
        ["Volume size:", &size],
        ["Usage:", &usage],
        ["Volumes full:", full.as_deref().unwrap_or_default()],
        ["TLS:", field("/status/tls/mode")],
        ["Recoverable:", &windows],
        ["Restored from:", field("/status/restore/source")],
        ["Restored to:", restored_times.max().unwrap_or_default()],
        ["Restore warnings:", &restore_warnings],
        ["Catch-up:", &catch_up],
        ["Rebuild:", &rebuild],
        ["Plan:", &plan],
    ];
    rows.map(|row| row.map(String::from))
        .into_iter()
        .filter(|[_, value]| !value.is_empty())
}

/// The memory and the stored data, and the time until a volume is full. The status has them only once
/// a minute, so the leaders' figures replace it if all have responded.
fn usage(status: &serde_json::Value, leaders: &[Report]) -> (String, Option<String>) {
    let days = text(&status["daysUntilFull"]).parse::<f64>().ok();
    let mut seconds = days.map(|days| (days * 86_400.0) as u64);
    let mut usage = text(&status["footprint"]["summary"]).to_owned();
    if !leaders.is_empty() && leaders.len() == items(&status["groups"]).len() {
        let stored = leaders.iter().map(|it| it.footprint.stored_bytes).sum();
        let resident = status["footprint"]["residentBytes"].as_u64();
        let resident = resident.map_or(String::new(), |it| format!("{} RSS, ", size_text(it)));
        usage = format!("{resident}{} stored", size_text(stored));
        let forecasts = leaders
            .iter()
            .filter_map(|it| it.capacity.as_ref()?.forecast);
        let live = forecasts.filter_map(|it| it.seconds_until_full).min();
        // A follower's volume may be the one that is full.
        seconds = seconds.and_then(|old| if old == 0 { Some(0) } else { live });
    }
    (usage, seconds.map(time_until_full))
}

fn pod_row(cluster: &Cluster, pod: &Pod, leaders: &[Report]) -> [String; 8] {
    let member = cluster.member(&pod.name);
    let mut followers = leaders.iter().flat_map(|report| &report.followers);
    let follower = followers.find(|follower| member["member"] == follower.member.to_string());
    // A leader does not know the position of a member that has never responded to it.
    let follower = follower.filter(|follower| follower.matched.is_some());
    [
        pod.name.clone(),
        cell(&member["role"]),
        cell(&member["state"]),
        pod.ready.to_string(),
        cell(&json!(follower.map(|follower| follower.lag_entries))),
        pod.restarts.to_string(),
        cell(&member["version"]),
        pod.node.clone(),
    ]
}

/// The members in the status that have no pod.
fn missing_pod_rows(cluster: &Cluster) -> impl Iterator<Item = [String; 8]> {
    let groups = items(&cluster.status()["groups"]).iter();
    groups
        .flat_map(|group| items(&group["members"]))
        .map(|member| text(&member["pod"]))
        .filter(|pod| cluster.pod(pod).is_err())
        .map(|pod| [pod, "-", "Missing", "false", "-", "-", "-", "-"].map(String::from))
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub fn table<const N: usize>(
    heading: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(heading)
        .add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    table.trim_fmt()
}
