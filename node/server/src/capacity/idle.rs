//! Notices when a node that has been working becomes idle.

/// The samples without activity after which a node is idle.
const QUIET_SAMPLES: u32 = 5;

/// Figures that change whenever a node serves a call or frees a cached result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Activity {
    pub revision: u64,
    pub queries: u64,
    pub result_bytes: u64,
}

#[derive(Default)]
pub(super) struct IdleDetector {
    last: Activity,
    quiet_samples: u32,
}

impl IdleDetector {
    /// Records a sample. Returns true once in each idle period.
    pub fn observe(&mut self, activity: Activity) -> bool {
        self.quiet_samples = match std::mem::replace(&mut self.last, activity) == activity {
            true => self.quiet_samples.saturating_add(1),
            false => 0,
        };
        self.quiet_samples == QUIET_SAMPLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_long_pause_is_reported_once() {
        let mut detector = IdleDetector::default();
        let samples = [&[1; 5][..], &[2; 20], &[3; 6]].concat().into_iter();
        let idle = samples.filter(|&queries| {
            detector.observe(Activity {
                queries,
                ..Activity::default()
            })
        });
        assert_eq!(Vec::from_iter(idle), [2, 3]);
    }
}
