//! Measures the parts of one partition, a bounded range of its records at a time.

use std::ops::Bound;

use flower_api::report::parts::Parts;

use crate::{
    Direction, Space, View, ViewError,
    data::parts::{Count, PartSizes, Tenants},
    partition::quota::COUNTED,
};

/// The bytes of records that one page reads. A single record may exceed them.
const PAGE_BYTES: i64 = 4 << 20;

/// The first record of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasuredUpTo(Space, Vec<u8>);

impl MeasuredUpTo {
    /// The start of the first page.
    pub const START: Self = Self(COUNTED[0], Vec::new());

    /// The inverse of [`Self::text`].
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = hex::decode(text).ok()?;
        let (space, key) = bytes.split_first()?;
        let space = Space::from_number(*space).filter(|space| COUNTED.contains(space))?;
        Some(Self(space, key.to_vec()))
    }

    /// The cursor that a client sends back.
    pub fn text(&self) -> String {
        hex::encode([&[self.0 as u8], &self.1[..]].concat())
    }
}

/// The parts of a partition's records from this one on, and where the next page begins.
///
/// # Errors
/// If the state cannot be read.
pub fn measure_partition(
    view: &dyn View,
    MeasuredUpTo(first, mut from): MeasuredUpTo,
) -> Result<(Parts, Option<MeasuredUpTo>), ViewError> {
    // The view shows `_` where the stored keys have the partition's name.
    let name_bytes = view.partition().name().len() - 1;
    let (mut sizes, mut read, mut next) = (PartSizes::default(), 0, None);
    for space in COUNTED.into_iter().filter(|space| *space >= first) {
        let visit = &mut |key: &[u8], value: &[u8]| {
            if read >= PAGE_BYTES {
                next = Some(MeasuredUpTo(space, key.to_vec()));
                return false;
            }
            let count = Count::change(key, None, Some(value.len() + name_bytes));
            sizes.add(space, key, count);
            read += count.bytes;
            true
        };
        let start = std::mem::take(&mut from);
        let (start, end) = (Bound::Included(&start[..]), Bound::Unbounded);
        view.scan(space, start, end, Direction::Forward, visit)?;
        if next.is_some() {
            break;
        }
    }
    Ok((sizes.parts(Tenants::All), next))
}
