//! Tracks the outcomes sent to each watch, so that updates contain only changes.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::Revision;

use super::{Hub, Number, Told};
use crate::partition::read::shared::key::{Etag, Key, Outcome};

impl Hub {
    /// The number of ids under which this outcome has yet to be sent to the watch.
    pub fn untold(&self, number: Number, key: &Key, etag: Etag) -> usize {
        let watch = self.watches.get(&number);
        let asked = watch.and_then(|watch| watch.asks.get(self.ids.get(key)?));
        let told = asked.into_iter().flat_map(|asked| asked.told.values());
        told.filter(|told| **told != Some(etag)).count()
    }

    /// The outcomes that differ from those last sent to the watch.
    pub fn changes(&self, number: Number, outcomes: &BTreeMap<Key, Arc<Outcome>>) -> Vec<Told> {
        let Some(watch) = self.watches.get(&number) else {
            return Vec::new();
        };
        let mut changes = Vec::new();
        for (key, outcome) in outcomes {
            let asked = self.ids.get(key).and_then(|query| watch.asks.get(query));
            for (id, told) in asked.into_iter().flat_map(|asked| &asked.told) {
                if *told != Some(outcome.etag) {
                    changes.push(Told {
                        id: id.clone(),
                        outcome: outcome.clone(),
                    });
                }
            }
        }
        changes
    }

    /// Records that the outcomes that the watch already has are still valid at `at`. A query that
    /// it has subscribed to again since the comparison stays due.
    pub fn still(&mut self, number: Number, at: u64, same: &BTreeMap<Key, Etag>) {
        for (key, etag) in same {
            if self.untold(number, key, *etag) == 0 {
                self.has(number, key, at, *etag);
            }
        }
    }

    /// Records that these outcomes were sent as of index `at`, which has `revision`. Returns the
    /// watch's previous revision.
    pub fn settle(
        &mut self,
        number: Number,
        at: u64,
        revision: Revision,
        outcomes: &BTreeMap<Key, Arc<Outcome>>,
    ) -> Revision {
        for (key, outcome) in outcomes {
            self.has(number, key, at, outcome.etag);
        }
        let Some(watch) = self.watches.get_mut(&number) else {
            return revision;
        };
        watch.begun = true;
        watch.stepped = watch.stepped.max(at);
        let from = watch.at;
        watch.at = from.max(revision);
        from
    }

    fn has(&mut self, number: Number, key: &Key, at: u64, etag: Etag) {
        let Some(query) = self.ids.get(key) else {
            return;
        };
        let Some(watch) = self.watches.get_mut(&number) else {
            return;
        };
        let Some(asked) = watch.asks.get_mut(query) else {
            return;
        };
        asked.as_of = asked.as_of.max(Some(at));
        for told in asked.told.values_mut() {
            *told = Some(etag);
        }
        let distinct = self.queries.get(query);
        let later = distinct.is_some_and(|d| d.touched > at && d.retry_at == 0);
        if !later {
            watch.due.remove(query);
        }
    }
}
