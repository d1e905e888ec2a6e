//! Half an hour of end users' calls, watches, jobs and uploads under a memory limit, with backups
//! and deployments.

mod visits;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::backup::{archive, archived};
use crate::host::{cgroup::Cgroup, process::Process, usage};
use crate::options::Options;
use crate::report::summary::{Summary, by_case};
use crate::report::{Measurement, Metric, Samples, Values, find, targets::Check};
use crate::systems::notes::{self, Issuer, Variant};
use crate::systems::{Group, System, flower::Session};
use visits::Visits;

const APPLICATION: &str = include_str!("../../apps/soak.js");
const LIMIT_MIB: u64 = 512;
const IDLE_LEADER_GOAL_MIB: f64 = 70.0;
const POLL: Duration = Duration::from_millis(500);

const EARLY: &str = "minutes 0 to 10";
const STEADY: &str = "minutes 10 to 20";
const RECOVERED: &str = "minutes 21 to 30";
const BASELINE: &str = "idle after warm-up";
const IDLE: &str = "idle afterwards";
const RESTED: &str = "idle, minute 10";

struct Phase {
    name: &'static str,
    minutes: u32,
    /// Concurrent users.
    users: u32,
    /// The versions of the application that are deployed during it.
    versions: &'static [u32],
}

const fn phase(name: &'static str, minutes: u32, users: u32, versions: &'static [u32]) -> Phase {
    Phase {
        name,
        minutes,
        users,
        versions,
    }
}

/// The phases that are compared under load have equally many deployments.
const PHASES: [Phase; 9] = [
    phase("warm-up", 2, 500, &[]),
    phase(BASELINE, 1, 0, &[]),
    phase(EARLY, 10, 500, &[1, 2]),
    phase(STEADY, 10, 500, &[3, 4]),
    phase("burst of 4 times the users", 1, 2_000, &[]),
    phase(RECOVERED, 9, 500, &[5, 6]),
    phase(IDLE, 1, 0, &[]),
    phase("idle, minutes 2 to 9", 8, 0, &[]),
    phase(RESTED, 1, 0, &[]),
];

/// Runs the phases on one group of three nodes. An OOM kill is an error.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let cgroups: Vec<_> = (0..3)
        .map(|_| Cgroup::create(LIMIT_MIB))
        .collect::<Result<_>>()?;
    let result = measure(options, &cgroups, samples).await;
    cgroups.iter().try_for_each(Cgroup::check)?;
    result
}

async fn measure(options: &Options, cgroups: &[Cgroup], samples: &mut Samples) -> Result<()> {
    let minute = options.duration() * options.size(20, 1);
    let keys = options.size(100_000, 2_000);
    let (_backups, backup_url) = archive(options)?;
    let (_files, files_url) = archive(options)?;
    // With the default retentions of a day and a week, nothing would expire during the run.
    let settings = [
        ("FLOWER_BACKUP_URL", backup_url.as_str()),
        ("FLOWER_BACKUP_SCHEDULE", "*/4 * * * *"),
        ("FLOWER_BACKUP_RETENTION_MS", "300000"),
        ("FLOWER_FILES_URL", files_url.as_str()),
        ("FLOWER_RECEIPT_RETENTION_MS", "120000"),
    ];
    let variant = Variant {
        application: APPLICATION,
        settings: &settings,
        nodes: 3,
        cgroups,
    };
    let issuer = Issuer::new()?;
    let mut group = notes::start_flower(options, &variant, &issuer, keys).await?;
    // No visit reads the copy, but the memory targets were set with it.
    notes::add_service_copy(&group, keys).await?;
    group.keep_data(options);
    let visits = Visits::new(&group.ports, &issuer, keys, minute);
    for phase in PHASES {
        let duration = minute * phase.minutes;
        let users = phase.users / options.size(1, 10);
        let calls = async { Ok(visits.run(users, duration).await) };
        let deployments = deploy_versions(options, &group, phase.versions, duration / 2);
        let (calls, (), mut values) =
            tokio::try_join!(calls, deployments, peaks(&group, duration))?;
        values.extend(calls);
        if users == 0 {
            let leader = &group.processes[group.leader().await?];
            values.insert(Metric::LeaderOwnMib, usage::own_mib(leader)?);
        }
        samples.add(phase.name, System::Flower.name(), values);
    }
    let finished = async || {
        let (ran, scheduled) = (finished_jobs(&group).await?, visits.scheduled_jobs());
        ensure!(
            scheduled.contains(&ran),
            "{ran} jobs have run; expected {scheduled:?}"
        );
        Ok(())
    };
    group.wait("the last jobs", finished).await?;
    archived(&group).await
}

/// Deploys a distinct bundle for each version, at even intervals within `duration`.
async fn deploy_versions(
    options: &Options,
    group: &Group,
    versions: &[u32],
    duration: Duration,
) -> Result<()> {
    let interval = duration / (versions.len() as u32 + 1);
    let mut next = Instant::now();
    for version in versions {
        next += interval;
        tokio::time::sleep_until(next.into()).await;
        let application = format!("{APPLICATION}export const version = query(() => {version});\n");
        let port = group.admin_ports[group.leader().await?];
        let options = options.clone();
        // The visits run in this task, and must go on meanwhile.
        tokio::task::spawn_blocking(move || notes::deploy(&options, &application, port)).await??;
    }
    Ok(())
}

/// The highest use of any node during the second half of `duration`. Fails if a node has exited.
async fn peaks(group: &Group, duration: Duration) -> Result<Values> {
    let end = Instant::now() + duration;
    while Instant::now() + duration / 2 < end {
        group.processes.iter().try_for_each(Process::check)?;
        tokio::time::sleep(POLL).await;
    }
    let mut peaks = Values::new();
    loop {
        for (node, process) in group.processes.iter().enumerate() {
            let data = group.directory.path().join(node.to_string());
            let mut values = super::memory(process)?;
            values.insert(Metric::DataMib, usage::directory_mib(&data));
            values.insert(Metric::OpenFiles, usage::open_files(process)?);
            for (metric, value) in values {
                let peak = peaks.entry(metric).or_default();
                *peak = peak.max(value);
            }
        }
        if Instant::now() >= end {
            return Ok(peaks);
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn finished_jobs(group: &Group) -> Result<u64> {
    let mut total = 0;
    for index in 0..notes::TENANTS {
        let mut session = Session::open_in(group, &notes::tenant(index)).await?;
        total += serde_json::from_value::<u64>(session.query("sent", json!({})).await?)?;
    }
    Ok(total)
}

/// Resources must level off, and return to their level after a burst.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let get = |case, metric| find(all, case, System::Flower, metric);
    let growth = |title, metric| {
        Check::at_most(title, get(RECOVERED, metric), 1.25).times("before it", get(STEADY, metric))
    };
    vec![
        Check::at_most("Peak memory", get(RESTED, Metric::PeakMib), 1.0)
            .times("the limit", Some(LIMIT_MIB as f64)),
        growth("Own memory after the burst", Metric::OwnMib),
        growth("Open files after the burst", Metric::OpenFiles),
        growth("Disk space after the burst", Metric::DataMib),
        Check::at_most("Open files when idle", get(IDLE, Metric::OpenFiles), 1.5)
            .times("after the warm-up", get(BASELINE, Metric::OpenFiles)),
        Check::at_most(
            "Own memory under steady load",
            get(STEADY, Metric::OwnMib),
            1.02,
        )
        .times("ten minutes earlier", get(EARLY, Metric::OwnMib))
        .goal(),
        Check::at_most(
            "Own memory after ten idle minutes",
            get(RESTED, Metric::OwnMib),
            1.3,
        )
        .times("after the warm-up", get(BASELINE, Metric::OwnMib))
        .goal(),
        Check::at_most(
            "Leader's own memory after ten idle minutes, MiB",
            get(RESTED, Metric::LeaderOwnMib),
            IDLE_LEADER_GOAL_MIB,
        )
        .goal(),
    ]
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let columns = [
        ("Calls/s", Metric::CallsPerSecond),
        ("p99, ms", Metric::P99Ms),
        ("Own memory, MiB", Metric::OwnMib),
        ("Leader's own, MiB", Metric::LeaderOwnMib),
        ("Peak memory, MiB", Metric::PeakMib),
        ("Disk, MiB", Metric::DataMib),
        ("Open files", Metric::OpenFiles),
        ("Failed", Metric::Failed),
    ];
    let mut text = by_case("Phase", all, &columns);
    let own = |case| find(all, case, System::Flower, Metric::OwnMib);
    let change = |from, to| Some((own(to)? / own(from)? - 1.0) * 100.0);
    if let Some((steady, idle)) = change(EARLY, STEADY).zip(change(BASELINE, RESTED)) {
        text += &format!(
            "Own memory changed by {steady:+.0}% in ten minutes of steady load, \
             and by {idle:+.0}% from the first idle phase to the last.\n\n"
        );
    }
    text.into()
}
