//! The maintained count and sums of one index prefix.

use bytes::Bytes;
use flower_api::Revision;
use serde::{Deserialize, Serialize};

use super::record;
use crate::error::ViewError;

/// The number of entries under a prefix, and the sum of each of the index's `sum` fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub count: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sums: Vec<ExactSum>,
}

impl Totals {
    /// Decodes a stored record. A prefix without entries has none.
    pub fn decode(stored: Option<Bytes>) -> Result<Self, ViewError> {
        let Some(stored) = stored else {
            return Ok(Self::default());
        };
        record::body(&stored)
            .and_then(|json| serde_json::from_str(json).ok())
            .ok_or_else(|| ViewError("the totals of an index are corrupt".into()))
    }

    /// The record to store, or `None` to delete it.
    pub fn encode(&self, revision: Revision) -> Option<Bytes> {
        let json = serde_json::to_string(self)
            .ok()
            .filter(|_| self.count > 0)?;
        Some(record::value(revision, &json))
    }

    /// Adds or removes one entry, whose row has these values in the `sum` fields.
    pub fn apply(&mut self, added: bool, values: &[f64]) {
        self.count = self.count.saturating_add_signed(if added { 1 } else { -1 });
        self.sums.resize_with(values.len(), ExactSum::default);
        for (sum, value) in self.sums.iter_mut().zip(values) {
            sum.add(if added { *value } else { -value });
        }
    }

    /// Adds the totals of other entries.
    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.sums.resize_with(other.sums.len(), ExactSum::default);
        for (sum, parts) in self.sums.iter_mut().zip(&other.sums) {
            parts.0.iter().for_each(|part| sum.add(*part));
        }
    }

    /// The sum of the field at this position of the index's `sum` list.
    pub fn sum(&self, position: usize) -> f64 {
        self.sums.get(position).map_or(0.0, ExactSum::rounded)
    }

    /// Whether no sum has overflowed.
    pub fn is_finite(&self) -> bool {
        self.sums.iter().all(|sum| sum.rounded().is_finite())
    }
}

/// A sum without rounding error, so that it does not drift as rows come and go. It is held as
/// non-overlapping parts in order of magnitude (Shewchuk's floating-point expansion).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct ExactSum(Vec<f64>);

/// The rounded sum of two numbers, and its exact error.
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let (large, small) = if a.abs() < b.abs() { (b, a) } else { (a, b) };
    let sum = large + small;
    (sum, small - (sum - large))
}

impl ExactSum {
    fn add(&mut self, value: f64) {
        let mut carry = value;
        for part in &mut self.0 {
            (carry, *part) = two_sum(carry, *part);
        }
        self.0.push(carry);
        self.0.retain(|part| *part != 0.0);
    }

    /// The nearest double, which does not depend on the order of the additions.
    fn rounded(&self) -> f64 {
        let mut parts = self.0.iter().rev().copied();
        let (mut sum, mut error) = (0.0, 0.0);
        for part in parts.by_ref() {
            (sum, error) = two_sum(sum, part);
            if error != 0.0 {
                break;
            }
        }
        // An error of exactly half a unit is a tie, which the remaining parts break.
        let beyond = parts
            .next()
            .is_some_and(|next| (next < 0.0) == (error < 0.0));
        let neighbour = sum + 2.0 * error;
        match beyond && neighbour - sum == 2.0 * error {
            true => neighbour,
            false => sum,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sums_are_correctly_rounded_whatever_was_removed(
            terms in prop::collection::vec((-1000i128..1000, 0..100u32, any::<bool>()), 1..30),
        ) {
            let mut totals = Totals::default();
            let value = |(digits, shift, _): &(i128, u32, bool)| digits << shift;
            for term in &terms {
                totals.apply(true, &[value(term) as f64]);
            }
            for term in terms.iter().filter(|term| term.2) {
                totals = Totals::decode(totals.encode(Revision(1))).unwrap();
                totals.apply(false, &[value(term) as f64]);
            }
            let exact: i128 = terms.iter().filter(|term| !term.2).map(value).sum();
            prop_assert_eq!(totals.sum(0), exact as f64);
        }
    }

    #[test]
    fn a_tie_is_broken_by_the_smallest_part() {
        let mut sum = ExactSum::default();
        [1e-16, 1.0, 1e16].into_iter().for_each(|n| sum.add(n));
        assert_eq!(sum.rounded(), 10_000_000_000_000_002.0);
    }
}
