//! Half an hour of end users' calls, watches, jobs and uploads under a memory limit, with backups.

mod visits;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use http::Method;

use super::backup::{archive, archived};
use crate::host::{cgroup::Cgroup, usage};
use crate::http::once;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find, targets::Check};
use crate::systems::notes::{self, Issuer, Variant};
use crate::systems::{Group, System};
use visits::Visits;

const APPLICATION: &str = include_str!("../../apps/soak.js");
const LIMIT_MIB: u64 = 512;

const STEADY: &str = "minutes 10 to 20";
const RECOVERED: &str = "minutes 21 to 30";
const UNUSED: &str = "idle before";
const IDLE: &str = "idle afterwards";

/// Each phase's name, minutes and concurrent users.
const PHASES: [(&str, u32, u32); 6] = [
    (UNUSED, 1, 0),
    ("minutes 0 to 10", 10, 500),
    (STEADY, 10, 500),
    ("burst of 4 times the users", 1, 2_000),
    (RECOVERED, 9, 500),
    (IDLE, 1, 0),
];

/// Runs the phases on one group of three nodes.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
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
    let cgroups: Vec<_> = (0..3)
        .map(|_| Cgroup::create(LIMIT_MIB))
        .collect::<Result<_>>()?;
    let variant = Variant {
        application: APPLICATION,
        settings: &settings,
        cgroups: &cgroups,
    };
    let issuer = Issuer::new()?;
    let group = notes::start_flower(options, &variant, &issuer, keys).await?;
    let visits = Visits::new(&group.ports, &issuer, keys, minute);
    for (case, minutes, users) in PHASES {
        let duration = minute * minutes;
        let users = users / options.size(1, 10);
        let (calls, resources) = tokio::join!(visits.run(users, duration), peaks(&group, duration));
        let mut values = resources?;
        values.extend(calls);
        samples.add(case, System::Flower.name(), values);
    }
    let finished = async || {
        let (ran, scheduled) = (finished_jobs(&group).await?, visits.scheduled_jobs());
        ensure!(ran == scheduled, "{ran} of {scheduled} jobs have run");
        Ok(())
    };
    group.wait("the last jobs", finished).await?;
    archived(&group).await
}

/// The highest use of any node during the second half of `duration`. Fails if a node has exited.
async fn peaks(group: &Group, duration: Duration) -> Result<Values> {
    let end = Instant::now() + duration;
    tokio::time::sleep(duration / 2).await;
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
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn finished_jobs(group: &Group) -> Result<u64> {
    let mut total = 0;
    for index in 0..notes::TENANTS {
        let path = format!("/v1/p/{}/q/sent", notes::tenant(index));
        let count = once(group.ports[0], Method::POST, &path, "{}".into()).await?;
        total += serde_json::from_slice::<u64>(&count)?;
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
        Check::at_most("Peak memory", get(IDLE, Metric::PeakMib), 1.0)
            .times("the limit", Some(LIMIT_MIB as f64)),
        growth("Memory after the burst", Metric::ResidentMib),
        growth("Open files after the burst", Metric::OpenFiles),
        growth("Disk space after the burst", Metric::DataMib),
        Check::at_most("Open files when idle", get(IDLE, Metric::OpenFiles), 1.5)
            .times("before the run", get(UNUSED, Metric::OpenFiles)),
    ]
}
