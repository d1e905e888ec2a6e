//! Records the dependencies of a running evaluation, including reads of the transaction's own
//! writes. Their order is preserved, because freshness checks must visit them in the order that the
//! function reads them.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::data::{
    cell::{
        CellId,
        target::{self, IndexName},
    },
    reads::Window,
    record,
};

#[derive(Debug)]
enum Dep {
    Target(Bytes),
    Window(IndexName, Window),
}

/// A running evaluation.
#[derive(Debug)]
pub(super) struct Frame {
    pub cell: CellId,
    /// Whether its outcome becomes a record.
    pub stored: bool,
    /// Whether all of its reads found nothing.
    pub empty: bool,
    deps: Vec<Dep>,
    known: BTreeSet<Bytes>,
}

impl Frame {
    pub fn new(cell: CellId, stored: bool) -> Self {
        Self {
            cell,
            stored,
            empty: true,
            deps: Vec::new(),
            known: BTreeSet::new(),
        }
    }

    fn target(&mut self, target: Vec<u8>, present: bool) {
        self.empty &= !present;
        let target = Bytes::from(target);
        if self.stored && self.known.insert(target.clone()) {
            self.deps.push(Dep::Target(target));
        }
    }

    pub fn row(&mut self, table: &str, id: &str, present: bool) {
        self.target(target::row(table, id), present);
    }

    pub fn cell(&mut self, cell: &CellId, present: bool) {
        self.target(target::cell(cell), present);
    }

    /// Records a scan of an index window; `present` means that it was not empty.
    pub fn window(&mut self, index: &IndexName, window: Window, present: bool) {
        self.empty &= !present;
        if !self.stored || window.is_empty() {
            return;
        }
        let last = self.deps.iter_mut().rev().find_map(|dep| match dep {
            Dep::Window(of, last) if of == index => Some(last),
            _ => None,
        });
        match last {
            // Merge consecutive chunks of one scan: the chunk starts right after an entry, or ends
            // at one.
            Some(last)
                if last.to.as_ref() == Some(&window.from) && window.from.ends_with(b"\0") =>
            {
                last.to = window.to;
            }
            Some(last)
                if window.to.as_ref() == Some(&last.from)
                    && record::id_of_index_key(&last.from).is_some() =>
            {
                last.from = window.from;
            }
            Some(last) if last.from <= window.from && last.to == window.to => {}
            Some(last) if last.from == window.from && last.to < window.to && last.to.is_some() => {
                last.to = window.to;
            }
            _ => self.deps.push(Dep::Window(index.clone(), window)),
        }
    }

    /// The distinct dependencies, in read order.
    pub fn targets(self) -> Vec<Bytes> {
        let mut seen = BTreeSet::new();
        let targets = self.deps.into_iter().map(|dep| match dep {
            Dep::Target(target) => target,
            Dep::Window(index, window) => Bytes::from(index.window(&window)),
        });
        targets
            .filter(|target| seen.insert(target.clone()))
            .collect()
    }
}
