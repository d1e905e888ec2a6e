//! The CPU time of the process.

use prometheus::proto::MetricFamily;

use super::scrape::Scrape;

/// The unit of times in `/proc`, whatever the kernel's own tick rate is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Empty on a host without `/proc`.
pub(super) fn gather() -> Vec<MetricFamily> {
    let mut scrape = Scrape::default();
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    if let Some(seconds) = cpu_seconds(&stat) {
        scrape.set("flower_cpu_seconds_total", &[], seconds);
    }
    scrape.into_families()
}

/// Adds fields 14 and 15. Field 2 is the program's name, in parentheses, and may contain anything.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    #[test]
    fn user_and_system_time_count() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 200 50 11 13 20 0 9";
        assert_eq!(super::cpu_seconds(stat), Some(2.5));
        assert_eq!(super::cpu_seconds(""), None);
    }
}
