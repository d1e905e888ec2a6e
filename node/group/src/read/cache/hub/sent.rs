//! Tracks the outcomes sent to each watch, so that updates contain only changes.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::Revision;

use super::{ChangedResult, Hub, Number};
use crate::read::cache::key::{Etag, Key, QueryOutcome};

impl Hub {
    /// The number of ids under which this outcome has yet to be sent to the watch.
    pub fn unsent(&self, number: Number, key: &Key, etag: Etag) -> usize {
        let watch = self.watches.get(&number);
        let subscription = watch.and_then(|watch| watch.subscriptions.get(self.ids.get(key)?));
        let sent = subscription
            .into_iter()
            .flat_map(|subscription| subscription.sent.values());
        sent.filter(|sent| **sent != Some(etag)).count()
    }

    /// A watch's query with this id, and the ETag of the result that its client has.
    pub(crate) fn sent(&self, number: Number, id: &Arc<str>) -> Option<(Key, Option<Etag>)> {
        let watch = self.watches.get(&number)?;
        let query = watch.names.get(id)?;
        let sent = *watch.subscriptions.get(query)?.sent.get(id)?;
        Some((self.queries.get(query)?.key.clone(), sent))
    }

    /// The outcomes that differ from those last sent to the watch.
    pub fn changes(
        &self,
        number: Number,
        outcomes: &BTreeMap<Key, Arc<QueryOutcome>>,
    ) -> Vec<ChangedResult> {
        let Some(watch) = self.watches.get(&number) else {
            return Vec::new();
        };
        let mut changes = Vec::new();
        for (key, outcome) in outcomes {
            let subscription = self
                .ids
                .get(key)
                .and_then(|query| watch.subscriptions.get(query));
            for (id, sent) in subscription
                .into_iter()
                .flat_map(|subscription| &subscription.sent)
            {
                if *sent != Some(outcome.etag) {
                    changes.push(ChangedResult {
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
            if self.unsent(number, key, *etag) == 0 {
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
        outcomes: &BTreeMap<Key, Arc<QueryOutcome>>,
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
        let Some(subscription) = watch.subscriptions.get_mut(query) else {
            return;
        };
        subscription.as_of = subscription.as_of.max(Some(at));
        for sent in subscription.sent.values_mut() {
            *sent = Some(etag);
        }
        let distinct = self.queries.get_mut(query);
        let later = (distinct.as_ref()).is_some_and(|d| d.touched > at && d.retry_at == 0);
        if !later && !watch.outdated.contains(query) {
            watch.due.remove(query);
            distinct.into_iter().for_each(|d| d.is_due_for_all = false);
        }
    }
}
