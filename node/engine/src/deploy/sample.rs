//! A weighted sample of a table's rows, from a bounded number of short scans.
//!
//! A row's id is its revision and a counter, and a table may have thousands of rows in one revision
//! and none in the next million. So the range of ids is halved again and again, always where the
//! most rows are expected, and the first rows of each range stand for all of it.

use std::ops::Bound;

use crate::{
    data::{
        codec::{IDS_PER_REVISION, id_number, number_id},
        key::Space,
        record,
        view::{Direction, View},
    },
    error::ViewError,
};

/// The adjacent rows that are read in one place. Two suffice once they have this size.
const RUN_ROWS: usize = 8;
const RUN_BYTES: usize = 256 << 10;
const PER_REVISION: u128 = IDS_PER_REVISION as u128;

/// The first rows of a range.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    /// Their ids as numbers. Never empty.
    ids: Vec<u128>,
    /// The id of the range's last row.
    last: u128,
    /// The estimated number of rows in the range.
    pub rows: f64,
}

impl Run {
    pub fn ids(&self) -> Vec<String> {
        self.ids.iter().copied().map(number_id).collect()
    }

    fn last_read(&self) -> u128 {
        self.ids[self.ids.len() - 1]
    }

    /// The rows that the range may have. Its first rows can come from small mutations, and its last
    /// from a bulk load, which the counter in the last id reveals.
    fn most_rows(&self) -> f64 {
        if self.ids[0] / PER_REVISION == self.last_read() / PER_REVISION {
            return self.rows;
        }
        let size = |id: &u128| (id % PER_REVISION + 1) as f64;
        let first_size = self.ids.iter().map(size).fold(1.0, f64::max);
        self.rows * (size(&self.last) / first_size).max(1.0)
    }
}

struct Table<'a> {
    view: &'a dyn View,
    name: &'a str,
}

impl Table<'_> {
    /// Up to `most` ids between the two, inclusive.
    fn ids(
        &self,
        range: [u128; 2],
        direction: Direction,
        most: usize,
    ) -> Result<Vec<u128>, ViewError> {
        let [from, to] = range.map(|id| record::row_key(self.name, &number_id(id)));
        let (from, to) = (Bound::Included(&from[..]), Bound::Included(&to[..]));
        let (mut ids, mut bytes) = (Vec::new(), 0);
        let visit = &mut |key: &[u8], value: &[u8]| {
            ids.extend(record::id_of_row_key(key).map(id_number));
            bytes += value.len();
            ids.len() < most && (bytes < RUN_BYTES || ids.len() < 2)
        };
        self.view.scan(Space::Data, from, to, direction, visit)?;
        Ok(ids)
    }

    fn last(&self, range: [u128; 2]) -> Result<u128, ViewError> {
        let found = self.ids(range, Direction::Backward, 1)?;
        Ok(found.first().copied().unwrap_or(range[0]))
    }

    /// The run of the range that begins with `ids` and ends with the row `last`.
    fn run(&self, ids: Vec<u128>, last: u128) -> Result<Run, ViewError> {
        let (first, last_read, read) = (ids[0], ids[ids.len() - 1], ids.len() as f64);
        let revisions = |to: u128| (to / PER_REVISION - first / PER_REVISION) as f64;
        let rows = if last_read >= last {
            read
        } else if revisions(last_read) > 0.0 {
            let whole = ids.partition_point(|id| id / PER_REVISION < last_read / PER_REVISION);
            whole as f64 / revisions(last_read) * (revisions(last) + 1.0)
        } else {
            let end = last.min(first | (PER_REVISION - 1));
            let span = |to: u128| (to - first + 1) as f64;
            let in_revision = read * span(self.last([first, end])?) / span(last_read);
            let next = match end < last {
                true => self.ids([end + 1, last], Direction::Forward, 1)?,
                false => Vec::new(),
            };
            let gap = next.first().map_or(1.0, |next| revisions(*next));
            in_revision * (1.0 + revisions(last) / gap)
        };
        let rows = rows.max(read + f64::from(u8::from(last_read < last)));
        Ok(Run { ids, last, rows })
    }

    fn halves(&self, run: Run) -> Result<[Run; 2], ViewError> {
        let middle = (run.last_read() + 1).midpoint(run.last);
        let aligned = middle - middle % PER_REVISION;
        let middle = if aligned > run.last_read() {
            aligned
        } else {
            middle
        };
        let second = self.ids([middle, run.last], Direction::Forward, RUN_ROWS)?;
        let second = Some(second).filter(|ids| !ids.is_empty());
        let second = second.ok_or_else(|| ViewError(format!("{} lacks a row", self.name)))?;
        let first_ends = self.last([run.last_read(), middle - 1])?;
        Ok([self.run(run.ids, first_ends)?, self.run(second, run.last)?])
    }
}

/// At most this many runs, which together stand for all rows of the table.
pub(crate) fn runs(view: &dyn View, name: &str, most: usize) -> Result<Vec<Run>, ViewError> {
    let (table, all) = (Table { view, name }, [0, (1 << 80) - 1]);
    let first = table.ids(all, Direction::Forward, RUN_ROWS)?;
    if first.is_empty() {
        return Ok(Vec::new());
    }
    let mut runs = vec![table.run(first, table.last(all)?)?];
    while runs.len() < most {
        let open = (0..runs.len()).filter(|at| runs[*at].last_read() < runs[*at].last);
        let rows = |at: &usize| runs[*at].most_rows();
        let Some(largest) = open.max_by(|a, b| rows(a).total_cmp(&rows(b))) else {
            break;
        };
        let halves = table.halves(runs.swap_remove(largest))?;
        runs.extend(halves);
    }
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use flower_api::Revision;

    use super::*;
    use crate::data::{
        codec::mint_id,
        view::{MemoryView, Overlay, PatchBuilder},
    };

    /// Each phase has a number of mutations, the revisions between them and the rows of each.
    fn estimate(phases: &[(u64, u64, u32)]) -> f64 {
        let (mut patch, mut revision) = (PatchBuilder::new(), 0);
        for (mutations, gap, rows) in phases {
            for _ in 0..*mutations {
                revision += gap;
                for counter in 0..*rows {
                    let id = mint_id(Revision(revision), 3 * counter).unwrap();
                    patch.put(Space::Data, record::row_key("t", &id), &b"row"[..]);
                }
            }
        }
        let empty = std::sync::Arc::new(MemoryView::default());
        let view = Overlay::new(empty, vec![patch.seal().into()]);
        let found = runs(&view, "t", 64).unwrap();
        assert!(found.len() <= 64);
        found.iter().map(|run| run.rows).sum()
    }

    #[test]
    fn the_runs_stand_for_all_rows_however_they_were_inserted() {
        assert_eq!([estimate(&[]), estimate(&[(37, 5, 2)])], [0.0, 74.0]);
        for phases in [
            &[(12, 1, 1_000), (300, 1, 1)][..],
            &[(300, 1, 1), (12, 1, 1_000)],
            &[(1, 1, 20_000)],
            &[(20_000, 7, 1)],
            &[(40, 1_000, 500)],
            &[(20, 1, 1_000), (5_000, 2_000, 1)],
            &[(5_000, 1, 3), (5_000, 100, 1)],
        ] {
            let rows: u64 = (phases
                .iter()
                .map(|(count, _, rows)| count * u64::from(*rows)))
            .sum();
            let ratio = estimate(phases) / rows as f64;
            assert!((0.8..1.25).contains(&ratio), "{phases:?}: {ratio}");
        }
    }
}
