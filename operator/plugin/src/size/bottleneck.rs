//! Decides from a member's waits whether its CPU or its disk limits it. Pure.

use flower_api::report::memory::MemoryAdvice;

/// Waits above this share of the time are pointed out.
const NOTABLE_PERMILLE: u64 = 100;
/// Below this sum of the calls' waits, the disk is mostly free of their reads, however slow it is.
const BUSY_PERMILLE: u64 = 500;
/// Three times what a read takes on a network volume without a queue.
const QUEUED_READ_MS: f64 = 3.0;
/// Several times the CPU time of a simple call.
const NOTABLE_CALL_WAIT_MS: f64 = 0.5;

/// What a member mostly waits for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bottleneck {
    /// Its CPU limit, in this share of the periods.
    Throttled { permille: u64 },
    /// Other pods on its CPUs, in this share of the time.
    Cpu { permille: u64 },
    /// Reads queue at the volume.
    DiskThroughput { reads_per_second: u64, read_ms: f64 },
    /// Reads do not queue, but calls need many.
    DiskLatency { call_ms: f64, read_ms: f64 },
    /// I/O other than the reads of calls, in this share of the time.
    DiskWrites { permille: u64 },
}

impl Bottleneck {
    /// The CPU comes first, because a thread that lacks one also takes longer to finish a read.
    pub fn of(advice: &MemoryAdvice) -> Option<Self> {
        let waits = advice.waits;
        let notable = |permille: Option<u64>| permille.filter(|share| *share >= NOTABLE_PERMILLE);
        // The host's pressure may be that of other pods.
        let own = |permille| notable(permille).filter(|_| !waits.host_wide);
        if let Some(permille) = notable(waits.throttled_permille) {
            return Some(Self::Throttled { permille });
        }
        if let Some(permille) = own(waits.cpu_pressure_permille) {
            return Some(Self::Cpu { permille });
        }
        Self::of_reads(advice).or_else(|| {
            let permille = own(waits.io_pressure_permille)?;
            (permille > 4 * waits.disk_read_permille).then_some(Self::DiskWrites { permille })
        })
    }

    /// Any number of calls can wait at once, so a large sum of waits shows only that many reads
    /// overlap. The wait for each read shows whether they queue.
    fn of_reads(advice: &MemoryAdvice) -> Option<Self> {
        let reads_per_second = advice.recent.measured_reads_per_second;
        if advice.waits.disk_read_permille < BUSY_PERMILLE || reads_per_second == 0 {
            return None;
        }
        let waited_ms_per_second = advice.waits.disk_read_permille as f64;
        let read_ms = waited_ms_per_second / reads_per_second as f64;
        let call_ms = waited_ms_per_second / advice.recent.calls_per_second.max(1) as f64;
        if read_ms >= QUEUED_READ_MS {
            return Some(Self::DiskThroughput {
                reads_per_second,
                read_ms,
            });
        }
        (call_ms >= NOTABLE_CALL_WAIT_MS).then_some(Self::DiskLatency { call_ms, read_ms })
    }

    /// The value of `diskLimit` in the JSON output; `None` if it is not the disk.
    pub fn disk_limit(self) -> Option<&'static str> {
        match self {
            Self::Throttled { .. } | Self::Cpu { .. } => None,
            Self::DiskThroughput { .. } => Some("throughput"),
            Self::DiskLatency { .. } => Some("latency"),
            Self::DiskWrites { .. } => Some("writes"),
        }
    }

    /// The finding and what to do about it.
    pub fn note(self, pod: &str) -> String {
        let cause = match self {
            Self::DiskThroughput {
                reads_per_second,
                read_ms,
            } => {
                return format!(
                    "The disk is the limit of {pod}: each of its {reads_per_second} reads a second takes {read_ms:.1} ms, so they probably queue. Give its volume more IOPS or bandwidth."
                );
            }
            Self::DiskLatency { call_ms, read_ms } => {
                return format!(
                    "The disk's latency is the limit of {pod}: a call waits {call_ms:.1} ms for reads of {read_ms:.1} ms each. Read fewer uncached rows, or use a disk with a lower latency."
                );
            }
            Self::Throttled { permille } => format!(
                "is throttled in {} of its CPU periods; raise its CPU limit",
                percent(permille)
            ),
            Self::Cpu { permille } => format!(
                "waits for a CPU {} of the time; raise its CPU request",
                percent(permille)
            ),
            Self::DiskWrites { permille } => format!(
                "waits {} of the time for writes or backups; use a faster disk",
                percent(permille)
            ),
        };
        format!("{pod} {cause}. Memory will not help with that.")
    }
}

pub fn percent(permille: u64) -> String {
    format!("{}%", (permille + 5) / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(calls: u64, reads: u64, wait_permille: u64) -> MemoryAdvice {
        let mut advice = MemoryAdvice::default();
        advice.recent.calls_per_second = calls;
        advice.recent.measured_reads_per_second = reads;
        advice.waits.disk_read_permille = wait_permille;
        advice
    }

    fn note(advice: &MemoryAdvice) -> Option<String> {
        Some(Bottleneck::of(advice)?.note("db"))
    }

    #[test]
    fn the_wait_for_each_read_tells_a_full_disk_from_a_busy_one() {
        for (why, advice, expected) in [
            ("idle", reading(0, 0, 0), None),
            ("a few slow reads", reading(10, 10, 100), None),
            (
                "overlapping fast reads",
                reading(40_000, 40_000, 4_000),
                None,
            ),
            ("mostly cached", reading(20_000, 1_000, 1_100), None),
            ("no read was counted", reading(100, 0, 900), None),
            (
                "two workers wait",
                reading(1_600, 1_700, 1_900),
                Some("latency"),
            ),
            (
                "many calls wait",
                reading(9_000, 10_000, 12_000),
                Some("latency"),
            ),
            ("a queue", reading(2_900, 3_000, 60_000), Some("throughput")),
            (
                "a queue of writes",
                reading(20_000, 100, 900),
                Some("throughput"),
            ),
        ] {
            let limit = Bottleneck::of(&advice).and_then(Bottleneck::disk_limit);
            assert_eq!(limit, expected, "{why}");
        }
    }

    #[test]
    fn a_note_on_the_disk_has_its_figures_unless_the_cpu_explains_them() {
        let latency = note(&reading(100, 1_000, 1_100)).unwrap();
        assert!(latency.contains("11.0 ms for reads of 1.1 ms"), "{latency}");
        let mut advice = reading(2_900, 3_000, 60_000);
        advice.waits.cpu_pressure_permille = Some(300);
        assert!(note(&advice).unwrap().contains("waits for a CPU 30%"));
        advice.waits.host_wide = true;
        let queue = note(&advice).unwrap();
        assert!(
            queue.contains("3000 reads a second takes 20.0 ms"),
            "{queue}"
        );
    }

    #[test]
    fn waits_that_memory_does_not_cause_are_named() {
        let mut advice = MemoryAdvice::default();
        advice.waits.io_pressure_permille = Some(500);
        assert!(note(&advice).unwrap().contains("faster disk"));
        advice.waits.host_wide = true;
        assert_eq!(note(&advice), None);
        advice.waits.throttled_permille = Some(400);
        assert!(note(&advice).unwrap().contains("throttled in 40%"));
    }
}
