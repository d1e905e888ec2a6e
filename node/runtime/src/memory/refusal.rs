//! The error for work that finds no memory.

use std::cmp::Reverse;

use flower_api::{errors, limits::MIB, wire::Problem};

use super::{Balance, Denial, Owner};

/// The number of holders that an error names.
const LARGEST: usize = 4;

pub(super) fn problem(owner: Owner, denial: Denial, balance: &Balance) -> Box<Problem> {
    let what = owner.noun();
    let advice = "retry shortly, or raise the memory limit";
    let holders = balance.largest_holders();
    let detail = match denial {
        Denial::Ceiling => format!("too many {what} are in progress; retry shortly"),
        Denial::Share => format!(
            "this partition has used its share of the node's memory, and can have no more {what} \
             ({holders}); {advice}"
        ),
        Denial::Shortage => {
            format!("this node has no memory for more {what} ({holders}); {advice}")
        }
    };
    Box::new(errors::OVERLOADED.problem(detail).retryable())
}

impl Balance {
    /// Says what holds most of the memory.
    pub fn largest_holders(&self) -> String {
        let mut holders = Vec::from(Owner::ALL.map(|owner| (owner.noun(), self.reserved[owner])));
        holders.push(("caches and other memory", self.unreserved));
        holders.retain(|(_, bytes)| *bytes >= MIB / 2);
        holders.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let describe = |(noun, bytes): &(&str, u64)| format!("{noun} {} MiB", bytes.div_ceil(MIB));
        Vec::from_iter(holders.iter().take(LARGEST).map(describe)).join(", ")
    }
}
