//! `size`: the memory that a cluster needs, and what else limits it, by its members' own
//! measurements.

mod bottleneck;
mod verdict;

use anyhow::{Context, Result, bail, ensure};
use flower_api::{
    human::duration_text,
    report::{
        Lifecycle,
        memory::{Estimate, MemoryAdvice},
    },
};
use serde_json::{Value, json};

use crate::{
    args::Output,
    cluster::{Cluster, Tokens},
    kubectl::{items, text},
    standby,
    status::{join, table},
    tunnel::Admin,
};
use bottleneck::{Bottleneck, percent};
use verdict::{Member, Verdict, quantity};

/// The length of the longest bar of the curve.
const BAR_WIDTH: u64 = 30;

/// Asks every member. It fails only if none has an estimate.
pub async fn run(cluster: &Cluster, output: Output) -> Result<String> {
    ensure!(
        !standby::is_standby(cluster),
        "{} is a standby, which serves no calls; give it the memory that its source needs",
        cluster.name
    );
    cluster.choose_pod(None)?;
    let tokens = cluster.tokens().await?;
    let mut members = Vec::new();
    let mut unavailable = Vec::new();
    for pod in pod_names(cluster) {
        match ask(cluster, &tokens, pod).await {
            Ok(advice) => members.push(Member { pod, advice }),
            Err(error) => unavailable.push(format!("{pod}: {error:#}")),
        }
    }
    let in_status = cluster.status()["recommendedMemory"].as_str();
    let Some(verdict) = Verdict::of(&members, unavailable.is_empty(), in_status) else {
        bail!("not enough data\n  {}", unavailable.join("\n  "));
    };
    for why in &unavailable {
        eprintln!("warning: {why}");
    }
    if let Output::Text = output {
        return Ok(render(&verdict, &members));
    }
    Ok(format!("{:#}", document(&verdict, &members, &unavailable)))
}

fn document(verdict: &Verdict, members: &[Member], unavailable: &[String]) -> Value {
    let disk_limit = |member: &Member| Bottleneck::of(&member.advice)?.disk_limit();
    let member = |member: &Member| json!({ "pod": member.pod, "advice": member.advice, "diskLimit": disk_limit(member) });
    json!({
        "recommendedMemory": quantity(verdict.bytes),
        "recommendedBytes": verdict.bytes,
        "reason": verdict.reason,
        "notes": verdict.notes,
        "diskIsLimit": members.iter().any(|member| disk_limit(member).is_some()),
        "decidingPod": verdict.member.pod,
        "members": members.iter().map(member).collect::<Vec<_>>(),
        "unavailable": unavailable,
    })
}

/// The pods, including those of members that have none at the moment.
fn pod_names(cluster: &Cluster) -> Vec<&str> {
    let mut names: Vec<_> = cluster.pods.iter().map(|pod| pod.name.as_str()).collect();
    let groups = items(&cluster.status()["groups"]).iter();
    for member in groups.flat_map(|group| items(&group["members"])) {
        let name = text(&member["pod"]);
        if !name.is_empty() && !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

async fn ask(cluster: &Cluster, tokens: &Tokens, pod: &str) -> Result<MemoryAdvice> {
    let admin = Admin::open(cluster, tokens, pod).await?;
    let report = admin.report().await?;
    ensure!(
        report.identity.lifecycle == Lifecycle::Member,
        "it is not a working member of its group; see `kubectl flower status {}`",
        cluster.name
    );
    let resources = report.resources.unwrap_or_default();
    let why = "it has just started or been resized; retry in half a minute";
    resources.memory_advice.context(why)
}

fn render(verdict: &Verdict, members: &[Member]) -> String {
    let Member { pod, advice } = verdict.member;
    let headline = format!(
        "Recommended memory limit: {} (now {})\n{}",
        quantity(verdict.bytes),
        quantity(advice.recent.limit_bytes),
        verdict.reason
    );
    let when = match advice.peak_age_seconds {
        0 => "now".to_owned(),
        seconds => format!("at its peak {} ago", duration_text(seconds * 1_000)),
    };
    let curve = format!(
        "Disk reads a second of {pod} {when}, at {} calls a second (goal: at most {}):\n{}",
        advice.peak.calls_per_second,
        advice.peak.goal_reads_per_second,
        curve(&advice.peak)
    );
    let header = [
        "POD",
        "PEAK NEED",
        "NEED NOW",
        "WORK",
        "READS/S",
        "DISK WAIT",
        "THROTTLED",
        "PRESSURE CPU/MEMORY/IO",
    ];
    let members = table(header, members.iter().map(member_row));
    let notes = verdict.notes.join("\n");
    join(&[&headline, &curve, &members, &notes], "\n\n")
}

fn curve(estimate: &Estimate) -> String {
    let all = estimate.curve.map(|point| point.reads_per_second);
    let scale = (all.into_iter().flatten()).fold(estimate.goal_reads_per_second.max(1), u64::max);
    let rows = estimate.curve.iter().map(|point| {
        let reads = point.reads_per_second;
        let measured = match point.limit_bytes == estimate.limit_bytes {
            true => estimate.measured_reads_per_second.to_string(),
            false => String::new(),
        };
        let bar = "#".repeat((reads.unwrap_or(0) * BAR_WIDTH / scale) as usize);
        [
            quantity(point.limit_bytes),
            reads.map_or("too small".to_owned(), |reads| reads.to_string()),
            measured,
            bar,
        ]
    });
    table(["LIMIT", "PREDICTED", "MEASURED", ""], rows)
}

fn member_row(Member { pod, advice }: &Member) -> [String; 8] {
    let need = |estimate: &Estimate| match estimate.basis.is_conclusive() {
        true => quantity(estimate.needed_bytes),
        false => "unknown".to_owned(),
    };
    let share = |permille: Option<u64>| permille.map_or("-".to_owned(), percent);
    let waits = advice.waits;
    let pressure = [
        waits.cpu_pressure_permille,
        waits.memory_pressure_permille,
        waits.io_pressure_permille,
    ];
    let scope = if waits.host_wide { " (host)" } else { "" };
    [
        (*pod).to_owned(),
        need(&advice.peak),
        need(&advice.recent),
        quantity(advice.recent.work_bytes),
        advice.recent.measured_reads_per_second.to_string(),
        percent(waits.disk_read_permille),
        share(waits.throttled_permille),
        pressure.map(share).join("/") + scope,
    ]
}
