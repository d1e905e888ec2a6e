//! Reads the rows of one table as handlers see them, a page at a time.

use flower_api::manifest::Table;

use super::damaged;
use crate::{
    data::{
        key::Space,
        range::{KeyRange, ROW_TAIL},
        record,
        view::{Direction, View},
    },
    error::ViewError,
};

/// A scan of a table in id order, which applies renames and defaults.
#[derive(Debug)]
pub struct TableScan {
    declared: Table,
    rest: KeyRange,
}

impl TableScan {
    /// Starts before the first row of the table `name`.
    pub fn new(name: &str, declared: Table) -> Self {
        Self {
            declared,
            rest: KeyRange::of_prefix(&record::table_prefix(name)),
        }
    }

    /// Visits the id and the JSON of the next rows, up to about `bytes`. Returns false at the end.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn page(
        &mut self,
        view: &dyn View,
        bytes: usize,
        visit: &mut dyn FnMut(&str, &str),
    ) -> Result<bool, ViewError> {
        let from = self.rest.from.as_ref().map(Vec::as_slice);
        let to = self.rest.to.as_ref().map(Vec::as_slice);
        let mut last = None;
        let mut is_corrupt = false;
        let mut passed = 0;
        let mut read = |key: &[u8], value: &[u8]| {
            let mut size = value.len();
            // The other records are cells.
            if key.ends_with(ROW_TAIL) {
                let body = record::body(value)
                    .and_then(|body| record::with_defaults(&self.declared, body.to_owned()));
                let Some((id, body)) = record::id_of_row_key(key).zip(body) else {
                    is_corrupt = true;
                    return false;
                };
                size = body.len();
                visit(id, &body);
            }
            passed += key.len() + size;
            if passed >= bytes {
                last = Some(key.to_vec());
            }
            last.is_none()
        };
        view.scan(Space::Data, from, to, Direction::Forward, &mut read)?;
        if is_corrupt {
            return Err(damaged("a row"));
        }
        let Some(last) = last else { return Ok(false) };
        self.rest.pass(last, Direction::Forward);
        Ok(true)
    }
}
