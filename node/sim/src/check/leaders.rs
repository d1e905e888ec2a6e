//! Checks that leaders are ordered by term and member id. openraft lets a candidate replace a
//! leader of the same term with a lower id, whose later entries no quorum then accepts. The reverse
//! must never happen.

use std::collections::BTreeMap;

use flower_api::MemberId;

/// The leaders observed in each term.
#[derive(Default)]
pub struct Leaders(BTreeMap<u64, BTreeMap<MemberId, String>>);

impl Leaders {
    /// Records the leader of a term, once its first entry of that term is committed and applied.
    pub fn see(&mut self, host: &str, member: MemberId, term: u64) -> Option<String> {
        let seen = self.0.entry(term).or_default();
        if seen.contains_key(&member) {
            return None;
        }
        let above = seen.range(member..).next();
        let why = above.map(|(id, at)| {
            format!(
                "{member} at {host} leads term {term} after {id} at {at} did, whose id is higher"
            )
        });
        seen.insert(member, host.to_owned());
        why
    }

    /// Number of terms that had a leader.
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_superseded_candidate_never_leads_that_term() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.see("a", MemberId(2), 3), None);
        assert_eq!(leaders.see("a", MemberId(2), 3), None);
        assert_eq!(leaders.see("b", MemberId(1), 4), None);
        assert_eq!(leaders.see("c", MemberId(3), 3), None);
        assert_eq!(
            leaders.see("a", MemberId(2), 3),
            None,
            "it has not learned of its successor yet"
        );
        assert!(leaders.see("b", MemberId(1), 3).is_some());
        assert_eq!(leaders.count(), 2);
    }
}
