//! Comparison of groups in short turns, so that changes in the machine's speed affect all alike.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{Load, Tally};
use crate::host::process::Process;
use crate::host::usage::{self, Usage};
use crate::report::{Metric, Values};
use crate::systems::{Client, Group};

/// Short enough that a waiting node does not start an idle checkpoint.
const TURN: Duration = Duration::from_millis(200);

impl Load {
    /// Loads each group for `duration`, after a warm-up of a fifth of that. A group's CPU
    /// time includes its background work during the other groups' turns.
    pub async fn alternate(
        self,
        mut sides: Vec<(&Group, Vec<Client>)>,
        duration: Duration,
    ) -> Result<Vec<Values>> {
        let mut executors = Vec::new();
        for (group, clients) in &mut sides {
            executors.push(self.nodes(group).await?.executor);
            self.fill_cache(clients).await?;
        }
        let mut counters = Vec::new();
        let warm_up = self.take_turns(&mut sides, duration / 5).await?;
        for ((group, clients), executor) in sides.iter_mut().zip(&executors) {
            counters.push(group.counters(*executor, clients).await?);
        }
        let before = cpu_seconds(&sides)?;
        let mut measured = self.take_turns(&mut sides, duration).await?;
        let after = cpu_seconds(&sides)?;

        let mut all = Vec::new();
        for (at, (group, clients)) in sides.iter_mut().enumerate() {
            group.processes.iter().try_for_each(Process::check)?;
            let (tally, elapsed) = &mut measured[at];
            let calls = tally.latencies.0.len() as f64;
            ensure!(calls > 0.0, "every call to {} failed", group.system.name());
            let final_counters = group.counters(executors[at], clients).await?;
            self.counted(&counters[at], &final_counters, calls)?;
            tally.failed.count += warm_up[at].0.failed.count;
            let resident = usage::resident_mib(&group.processes[executors[at]])?;
            let mut values = tally.values(*elapsed);
            values.extend([
                (
                    Metric::ServerMicrosPerCall,
                    (after[at] - before[at]) * 1e6 / calls,
                ),
                (Metric::ResidentMib, resident),
            ]);
            all.push(values);
        }
        Ok(all)
    }

    /// Returns each side's calls and the total length of its turns.
    async fn take_turns(
        self,
        sides: &mut [(&Group, Vec<Client>)],
        duration: Duration,
    ) -> Result<Vec<(Tally, Duration)>> {
        let mut totals: Vec<(Tally, Duration)> = sides.iter().map(|_| Default::default()).collect();
        for _ in 0..duration.div_duration_f64(TURN).ceil() as u32 {
            for ((_, clients), (total, elapsed)) in sides.iter_mut().zip(&mut totals) {
                let start = Instant::now();
                let turn = self.drive(clients, TURN).await?;
                *elapsed += start.elapsed();
                total.latencies.0.add(&turn.latencies.0)?;
                total.failed.count += turn.failed.count;
            }
        }
        Ok(totals)
    }
}

fn cpu_seconds(sides: &[(&Group, Vec<Client>)]) -> Result<Vec<f64>> {
    let usage = |group: &Group| Usage::now(&group.processes, group.directory.path());
    sides
        .iter()
        .map(|(group, _)| Ok(usage(group)?.server))
        .collect()
}
