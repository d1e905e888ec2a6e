//! Tells the nodes which partitions are declared, so that the application cannot delete those.

use std::collections::BTreeSet;

use flower_api::{partitions::check_name, requests};

use super::{client::Client, declared::Declared};

/// The names that the nodes were last told.
#[derive(Default)]
pub(super) struct Announcement {
    names: BTreeSet<String>,
    is_delivered: bool,
}

impl Announcement {
    /// Whether the nodes protect no name, as far as this process knows.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Makes the next update repeat the names, which a restore may have rolled back.
    pub fn repeat(&mut self) {
        self.is_delivered = false;
    }

    /// After a failure, the next reconciliation tries again.
    pub async fn update(&mut self, client: &Client, declared: &Declared) {
        let names = declared.tenants.values().map(|tenant| tenant.partition());
        let names = names.filter(|name| check_name(name).is_ok());
        let names = BTreeSet::from_iter(names.map(str::to_owned));
        if self.is_delivered && names == self.names {
            return;
        }
        let result = client
            .post(requests::DeclarePartitions, names.clone())
            .await;
        self.is_delivered = result.is_ok();
        match result {
            Ok(()) => self.names = names,
            Err(error) => {
                tracing::warn!(%error, "cannot tell the nodes which partitions are declared")
            }
        }
    }
}
