//! The ratio of paired figures, and whether it stands out from the noise.

use anyhow::{Result, ensure};
use serde::Serialize;

use super::Pair;

/// The two-sided 95% quantiles of Student's t, by degrees of freedom. Between two entries, the
/// earlier one applies, which widens the interval by at most 3%.
#[rustfmt::skip]
const STUDENT: [(usize, f64); 15] = [
    (1, 12.706), (2, 4.303), (3, 3.182), (4, 2.776), (5, 2.571),
    (6, 2.447), (7, 2.365), (8, 2.306), (9, 2.262), (11, 2.201),
    (13, 2.160), (15, 2.131), (19, 2.093), (29, 2.045), (59, 2.001),
];

/// The candidate's figure relative to the baseline's. Means are geometric, so that swapping the
/// binaries inverts the result.
#[derive(Serialize)]
pub struct Ratio {
    /// The baseline's mean.
    pub baseline: f64,
    /// The candidate's mean.
    pub candidate: f64,
    /// The mean of the rounds' ratios.
    #[serde(rename = "ratio")]
    pub mean: f64,
    /// Its 95% confidence interval. A single round has none.
    pub interval: Option<[f64; 2]>,
}

/// The result of comparing the candidate with the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The whole interval is an improvement.
    Better,
    /// The whole interval is a regression.
    Worse,
    /// The interval includes 1.
    WithinNoise,
    /// There is no interval.
    TooFewRounds,
}

impl Ratio {
    /// Reduces the rounds. Fails unless all figures are positive.
    pub fn of(rounds: &[Pair<f64>]) -> Result<Self> {
        let is_valid = |value: &f64| value.is_finite() && *value > 0.0;
        ensure!(
            !rounds.is_empty() && rounds.iter().flatten().all(is_valid),
            "cannot form a ratio of {rounds:?}"
        );
        let count = rounds.len() as f64;
        let mean_of = |side: usize| {
            let sum: f64 = rounds.iter().map(|pair| pair[side].ln()).sum();
            (sum / count).exp()
        };
        let logs = rounds
            .iter()
            .map(|[baseline, candidate]| (candidate / baseline).ln());
        let center = logs.clone().sum::<f64>() / count;
        let squares: f64 = logs.map(|log| (log - center).powi(2)).sum();
        let quantile = STUDENT.iter().rfind(|(freedom, _)| *freedom < rounds.len());
        let interval = quantile.map(|(_, quantile)| {
            let margin = quantile * (squares / (count - 1.0) / count).sqrt();
            [center - margin, center + margin].map(f64::exp)
        });
        Ok(Self {
            baseline: mean_of(0),
            candidate: mean_of(1),
            mean: center.exp(),
            interval,
        })
    }

    /// Whether the candidate differs, and in which direction.
    pub fn verdict(&self, higher_is_better: bool) -> Verdict {
        match self.interval {
            None => Verdict::TooFewRounds,
            Some([low, high]) if (low..=high).contains(&1.0) => Verdict::WithinNoise,
            Some(_) if (self.mean > 1.0) == higher_is_better => Verdict::Better,
            Some(_) => Verdict::Worse,
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    #[test]
    fn the_interval_is_that_of_a_paired_t_test() -> Result<()> {
        // The logarithms have a mean of 0.2 and a deviation of 0.1; 4.303 × 0.1 / √3 is 0.2484.
        let ratio = Ratio::of(&[0.1, 0.2, 0.3].map(|log| [50.0, 50.0 * f64::exp(log)]))?;
        let [low, high] = ratio.interval.unwrap();
        let found = [low, ratio.mean, high, ratio.candidate / ratio.baseline];
        for (value, expected) in found.into_iter().zip([-0.0484, 0.2, 0.4484, 0.2]) {
            assert!((value.ln() - expected).abs() < 1e-4, "{found:?}");
        }
        assert_eq!(ratio.verdict(false), Verdict::WithinNoise);
        Ok(())
    }

    #[test]
    fn a_small_gain_shows_although_the_machine_changes_speed() -> Result<()> {
        let rounds = [[100.0, 97.0], [150.0, 146.0], [200.0, 193.0]];
        assert_eq!(Ratio::of(&rounds)?.verdict(false), Verdict::Better);
        assert_eq!(Ratio::of(&rounds)?.verdict(true), Verdict::Worse);
        let swapped = rounds.map(|[baseline, candidate]| [candidate, baseline]);
        assert_eq!(Ratio::of(&swapped)?.verdict(false), Verdict::Worse);
        Ok(())
    }

    #[test]
    fn noise_passes_for_a_difference_once_in_twenty_times() -> Result<()> {
        let mut random = SmallRng::seed_from_u64(1);
        let mut figure = || {
            (0..6)
                .map(|_| random.random_range(10.0..20.0_f64))
                .sum::<f64>()
        };
        for count in [2, 3, 6, 11, 40] {
            let mut differences = 0;
            for _ in 0..4_000 {
                let rounds = Vec::from_iter((0..count).map(|_| [figure(), figure()]));
                differences +=
                    u32::from(Ratio::of(&rounds)?.verdict(false) != Verdict::WithinNoise);
            }
            assert!((140..260).contains(&differences), "{count}: {differences}");
        }
        Ok(())
    }

    #[test]
    fn degenerate_rounds_show_no_difference() -> Result<()> {
        assert_eq!(
            Ratio::of(&[[9.0, 1.0]])?.verdict(false),
            Verdict::TooFewRounds
        );
        assert_eq!(
            Ratio::of(&[[3.0; 2]; 4])?.verdict(false),
            Verdict::WithinNoise
        );
        assert!(Ratio::of(&[]).is_err());
        for invalid in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert!(Ratio::of(&[[1.0, 1.0], [1.0, invalid]]).is_err());
        }
        Ok(())
    }
}
