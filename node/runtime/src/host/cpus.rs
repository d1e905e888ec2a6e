//! The CPUs that this process may use, and how many of the machine's are idle.

use super::{Host, cgroup::cpu_limit};

/// The CPUs in its affinity mask, or its quota if that is less.
pub fn allowed_cpus(host: &Host) -> Option<usize> {
    let status = host.read("/proc/self/status").ok()?;
    let mut lines = status.lines();
    let mask = lines.find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    let digits = mask.chars().filter_map(|digit| digit.to_digit(16));
    let cpus: u32 = digits.map(u32::count_ones).sum();
    // The mask may include CPUs that are offline.
    let online = CpuTimes::read(host).map_or(usize::MAX, |times| times.cpus);
    Some(online.min(cpus.min(cpu_limit(host).unwrap_or(u32::MAX)) as usize))
}

/// The machine's CPU time since its start, in ticks.
#[derive(Clone, Copy)]
pub struct CpuTimes {
    cpus: usize,
    idle: u64,
    total: u64,
}

impl CpuTimes {
    /// `None` if the host does not report them.
    pub fn read(host: &Host) -> Option<Self> {
        Self::parse(&host.read("/proc/stat").ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines().filter(|line| line.starts_with("cpu"));
        // The columns after these repeat the time of guests.
        let columns = lines.next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = columns.map_while(|column| column.parse().ok()).collect();
        let sum = |ticks: &[u64]| ticks.iter().copied().fold(0, u64::saturating_add);
        Some(Self {
            cpus: lines.count(),
            // Idle, and waiting for I/O.
            idle: sum(ticks.get(3..5)?),
            total: sum(&ticks),
        })
    }

    /// The average number of idle CPUs, rounded. `None` if no time has passed.
    pub fn idle_cpus_since(self, before: Self) -> Option<usize> {
        let total = self.total.saturating_sub(before.total);
        let idle = self.idle.saturating_sub(before.idle);
        (total > 0).then(|| (idle as f64 / total as f64 * self.cpus as f64).round() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_idle_cpus() {
        let times = |sums| CpuTimes::parse(&format!("cpu {sums}\ncpu0\ncpu1\ncpu2\ncpu3\nintr 7"));
        let before = times("10 0 10 100 0 0 0 0 5 0").unwrap();
        let after = times("25 0 15 150 10 0 0 0 20 0").unwrap();
        assert_eq!(after.idle_cpus_since(before), Some(3));
        assert_eq!(after.idle_cpus_since(after), None);
        assert!(times("1 2 x").is_none());
    }
}
