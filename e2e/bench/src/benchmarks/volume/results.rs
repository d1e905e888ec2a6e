//! The cases of the volume benchmark, their main figures and their targets.

use crate::report::summary::{Comparison, Headline, Summary};
use crate::report::{Measurement, Metric, find, targets::Check};
use crate::systems::System;

pub const LOOKUPS: &str = "lookups, 3,000 IOPS";
pub const FAST_LOOKUPS: &str = "lookups, 16,000 IOPS";
pub const SCANS: &str = "two scans";
pub const HOT_CALLS: &str = "hot calls beside them";
pub const UPDATES: &str = "updates, 3,000 IOPS";
pub const FAST_UPDATES: &str = "updates, 16,000 IOPS";
pub const RESTART: &str = "restart";
pub const EXPORT: &str = "export";
pub const SNAPSHOT: &str = "snapshot";
pub const GROUP_UPDATES: &str = "updates, three members";
pub const FAILOVER: &str = "failover";

/// A bound on a figure. It is a minimum if a higher figure is better.
#[derive(Clone, Copy)]
enum Target {
    /// The figure is only shown.
    None,
    Goal(f64),
    /// A goal that is a multiple of PostgreSQL's figure.
    TimesPostgres(f64),
    Required(f64),
}

struct Figure {
    title: &'static str,
    case: &'static str,
    metric: Metric,
    target: Target,
}

const fn figure(title: &'static str, case: &'static str, metric: Metric, target: Target) -> Figure {
    Figure {
        title,
        case,
        metric,
        target,
    }
}

const RATE: Metric = Metric::CallsPerSecond;

/// Most come from a single run, and so have only goals. An unbounded lag is a fault.
#[rustfmt::skip]
const FIGURES: [Figure; 18] = [
    figure("Cold lookups/s at 3,000 IOPS", LOOKUPS, RATE, Target::TimesPostgres(0.95)),
    figure("Cold lookups/s at 16,000 IOPS", FAST_LOOKUPS, RATE, Target::TimesPostgres(0.6)),
    figure("Cold updates/s at 3,000 IOPS", UPDATES, RATE, Target::TimesPostgres(1.1)),
    figure("Cold updates/s at 16,000 IOPS", FAST_UPDATES, RATE, Target::TimesPostgres(0.6)),
    figure("Hot read p99 beside two cold scans, ms", HOT_CALLS, Metric::ReadP99Ms, Target::Goal(10.0)),
    figure("Longest pause of writes at 3,000 IOPS, s", UPDATES, Metric::PauseSeconds, Target::Goal(1.0)),
    figure("Longest pause of writes at 16,000 IOPS, s", FAST_UPDATES, Metric::PauseSeconds, Target::Goal(1.0)),
    figure("Restart after a crash with a cold cache, s", RESTART, Metric::Seconds, Target::TimesPostgres(1.0)),
    figure("Cold updates/s of three members", GROUP_UPDATES, RATE, Target::None),
    figure("Followers' lag after that load, s", GROUP_UPDATES, Metric::LagSeconds, Target::Required(2.0)),
    figure("Writes stopped by a failover then, s", FAILOVER, Metric::Seconds, Target::Required(3.0)),
    figure("Export, MB/s read", EXPORT, Metric::ReadMbPerSecond, Target::Goal(30.0)),
    figure("Export, MB/s delivered", EXPORT, Metric::DeliveredMbPerSecond, Target::Goal(30.0)),
    figure("Snapshot, MB/s read", SNAPSHOT, Metric::ReadMbPerSecond, Target::Goal(60.0)),
    figure("Snapshot, MB/s delivered", SNAPSHOT, Metric::DeliveredMbPerSecond, Target::Goal(60.0)),
    figure("Disk reads per lookup", LOOKUPS, Metric::ReadsPerCall, Target::None),
    figure("Disk reads per update", UPDATES, Metric::ReadsPerCall, Target::None),
    figure("Disk writes per update", UPDATES, Metric::WritesPerCall, Target::None),
];

impl Figure {
    fn value(&self, all: &[Measurement], system: System) -> Option<f64> {
        find(all, self.case, system, self.metric)
    }

    fn check(&self, all: &[Measurement]) -> Option<Check> {
        let value = Some(self.value(all, System::Flower)?);
        let bound = |limit| match self.metric.higher_is_better() {
            true => Check::at_least(self.title, value, limit),
            false => Check::at_most(self.title, value, limit),
        };
        match self.target {
            Target::None => None,
            Target::Goal(limit) => Some(bound(limit).goal()),
            Target::TimesPostgres(limit) => {
                let reference = self.value(all, System::Postgres);
                Some(
                    bound(limit)
                        .times(System::Postgres.name(), reference)
                        .goal(),
                )
            }
            Target::Required(limit) => Some(bound(limit)),
        }
    }
}

/// The targets of the parts that were measured.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    FIGURES
        .iter()
        .filter_map(|figure| figure.check(all))
        .collect()
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let systems = [System::Flower, System::Postgres];
    let names = systems.map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    for figure in &FIGURES {
        let values = systems.map(|system| figure.value(all, system));
        table.push(figure.title, figure.metric, &values);
    }
    let headline = Headline {
        title: "Cold lookups/s of one server with 256 MiB, on an imitated \
                [network volume](docs/benchmarks/performance.md#network-volumes) of 3,000 IOPS"
            .into(),
        flower: find(all, LOOKUPS, System::Flower, RATE),
        node: None,
        postgres: find(all, LOOKUPS, System::Postgres, RATE),
    };
    Summary {
        headlines: vec![headline],
        ..table.summary()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measured_parts_are_checked_and_wasted_reads_do_not_pass_for_speed() {
        let mut export = Measurement::single(EXPORT, "Flower", Metric::ReadMbPerSecond, 120.0);
        export.values.insert(Metric::DeliveredMbPerSecond, 4.0);
        let all = [
            Measurement::single(LOOKUPS, "Flower", RATE, 3_000.0),
            Measurement::single(LOOKUPS, "PostgreSQL", RATE, 2_000.0),
            Measurement::single(UPDATES, "Flower", RATE, 900.0),
            Measurement::single(GROUP_UPDATES, "Flower", Metric::LagSeconds, 22.0),
            export,
        ];
        let checks = checks(&all);
        let results = checks
            .iter()
            .map(|check| (&*check.title, check.value, check.met()));
        assert_eq!(
            Vec::from_iter(results),
            [
                ("Cold lookups/s at 3,000 IOPS", Some(1.5), true),
                ("Cold updates/s at 3,000 IOPS", None, false),
                ("Followers' lag after that load, s", Some(22.0), false),
                ("Export, MB/s read", Some(120.0), true),
                ("Export, MB/s delivered", Some(4.0), false),
            ]
        );
    }
}
