//! Chooses the view for watch evaluations. It is normally the latest one. Under a backlog, the
//! previous view is reused until the backlog should have drained, for at most a second, so that
//! watches share evaluations.

use std::{sync::Weak, time::Duration};

use flower_runtime::env::Mono;

use super::index;
use flower_store::StateView;
use std::sync::Arc;

/// The longest time that a view is shared.
const LONGEST: Duration = Duration::from_secs(1);

/// The last view chosen and the mean evaluation time.
#[derive(Default)]
pub(super) struct Pace {
    /// Weak, so that a view is not pinned for watches that may never come.
    last: Option<(Weak<StateView>, Mono)>,
    mean: Duration,
}

impl Pace {
    /// Records the duration of an evaluation.
    pub(super) fn took(&mut self, time: Duration) {
        self.mean = (self.mean * 7 + time) / 8;
    }

    /// Returns a view with at least `from` applied, or the time at which to ask again.
    pub(super) fn take(
        &mut self,
        newest: Arc<StateView>,
        now: Mono,
        waiting: usize,
        from: u64,
    ) -> Result<Arc<StateView>, Mono> {
        let backlog = self.mean * u32::try_from(waiting).unwrap_or(u32::MAX);
        if let Some((last, at)) = &self.last
            && let Some(view) = last.upgrade()
            && let Some(until) = held_until(*at, backlog, now)
        {
            return match index(&view) >= from {
                true => Ok(view),
                false => Err(until),
            };
        }
        self.last = Some((Arc::downgrade(&newest), now));
        Ok(newest)
    }
}

/// When sharing of the view taken at `at` ends; `None` if it has ended.
fn held_until(at: Mono, backlog: Duration, now: Mono) -> Option<Mono> {
    let until = at + backlog.min(LONGEST);
    (until > now).then_some(until)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_is_shared_while_evaluations_pile_up_and_never_for_long() {
        let ms = |n| Duration::from_millis(n);
        let at = Mono(ms(1_000));
        for (backlog, now, expected) in [
            (0, 1_000, None),
            (50, 1_020, Some(1_050)),
            (50, 1_050, None),
            (60_000, 1_999, Some(2_000)),
            (60_000, 2_000, None),
        ] {
            let until = held_until(at, ms(backlog), Mono(ms(now)));
            assert_eq!(until, expected.map(|n| Mono(ms(n))), "{backlog} {now}");
        }
        let mut pace = Pace::default();
        for _ in 0..100 {
            pace.took(ms(8));
        }
        assert!(pace.mean > ms(7) && pace.mean <= ms(8), "{:?}", pace.mean);
    }
}
