//! Compares the database with the driver's own record of acknowledged calls. No I/O.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::Reply;

const PIZZA_CENTS: u64 = 1_200;

/// An invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Audit {
    Orders,
    Tips,
    Timers,
    Deliveries,
    Rankings,
    Reads,
    Replays,
    Leases,
    Replicas,
}

impl Audit {
    /// The invariant in words.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Orders => "The stored orders are exactly the acknowledged ones",
            Self::Tips => "Each shop's tips equal the sum of the acknowledged tips",
            Self::Timers => "Each order was baked once, and not early",
            Self::Deliveries => {
                "Each order was delivered once, after baking, and the queue is empty"
            }
            Self::Rankings => "Rankings are sorted, and the final one equals the driver's own",
            Self::Reads => {
                "A shop belongs to the calling tenant, and its derived revenue matches its row"
            }
            Self::Replays => "A repeated mutation returns the original result from its receipt",
            Self::Leases => {
                "An abandoned lease is superseded by a higher token and rejected with 409"
            }
            Self::Replicas => "The replicas of a group end with the same state checksum",
        }
    }
}

/// The outcome of one audit.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Finding {
    /// Comparisons made.
    pub checks: u64,
    /// Comparisons that failed.
    pub violations: u64,
    /// The first violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
}

/// The outcomes of the audits that made at least one comparison.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Findings(pub BTreeMap<Audit, Finding>);

impl Findings {
    fn check(&mut self, audit: Audit, holds: bool, violation: impl FnOnce() -> String) {
        let finding = self.0.entry(audit).or_default();
        finding.checks += 1;
        if !holds {
            finding.violations += 1;
            finding.example.get_or_insert_with(violation);
        }
    }

    fn equal<T: PartialEq + Debug>(&mut self, audit: Audit, subject: &str, found: T, expected: T) {
        self.check(audit, found == expected, || {
            format!("{subject}: found {found:?}, expected {expected:?}")
        });
    }

    /// Adds the outcomes of another tenant or group.
    pub fn merge(&mut self, other: &Self) {
        for (audit, other) in &other.0 {
            let finding = self.0.entry(*audit).or_default();
            finding.checks += other.checks;
            finding.violations += other.violations;
            finding.example = finding.example.take().or_else(|| other.example.clone());
        }
    }

    /// The number of comparisons that an audit made.
    pub fn checks(&self, audit: Audit) -> u64 {
        self.0.get(&audit).map_or(0, |finding| finding.checks)
    }

    /// The number of violations in all audits.
    pub fn violations(&self) -> u64 {
        self.0.values().map(|finding| finding.violations).sum()
    }

    /// Checks the checksums that a group's replicas report for one log position.
    pub fn replicas(&mut self, checksums: &[String]) {
        for pair in checksums.windows(2) {
            self.equal(Audit::Replicas, "checksum", &pair[1], &pair[0]);
        }
    }
}

/// A row of `shops`. The `shop` query adds the revenue.
#[derive(Debug, Deserialize)]
pub struct Shop {
    id: String,
    name: String,
    tips: u64,
    baked: u64,
    delivered: u64,
    revenue: Option<u64>,
}

/// A row of `orders`. Times are milliseconds since 1970 on the leader's clock.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    id: String,
    shop: String,
    /// Its size.
    pub pizzas: u64,
    /// When it was placed.
    pub placed_at: u64,
    /// When its timer ran.
    pub baked_at: Option<u64>,
    /// When its message was acknowledged.
    pub delivered_at: Option<u64>,
}

/// An entry of the ranking.
#[derive(Debug, Deserialize)]
pub struct Rank {
    shop: String,
    value: u64,
}

/// A lease on a queue message.
#[derive(Clone, Serialize, Deserialize)]
pub struct Lease {
    /// The message.
    pub id: String,
    /// The fencing token.
    pub token: u64,
}

/// A tenant's data after the run.
pub struct Stored {
    /// All shops.
    pub shops: Vec<Shop>,
    /// All orders.
    pub orders: Vec<Order>,
    /// The derived ranking.
    pub ranking: Vec<Rank>,
    /// The head of the delivery queue.
    pub next_message: Value,
}

/// The driver's record of one tenant.
#[derive(Default)]
pub struct Ledger {
    tenant: String,
    bake_ms: u64,
    findings: Findings,
    /// Orders sent, acknowledged or not.
    pub issued: usize,
    /// The shop and size of each acknowledged order.
    pub orders: BTreeMap<String, (String, u64)>,
    /// The acknowledged tips of each shop.
    pub tips: BTreeMap<String, u64>,
    /// The number of acknowledged deliveries of each order.
    pub deliveries: BTreeMap<String, u64>,
    /// The orders that a courier has claimed.
    pub claimed: BTreeSet<String>,
    /// Abandoned leases of orders that have not been claimed again.
    pub abandoned: BTreeMap<String, Lease>,
}

impl Ledger {
    /// An empty ledger.
    pub fn new(tenant: &str, bake_ms: u64) -> Self {
        Self {
            tenant: tenant.into(),
            bake_ms,
            ..Self::default()
        }
    }

    /// Checks a customer's read of shop `id`.
    pub fn read_shop(&mut self, id: &str, shop: &Shop) {
        let revenue = shop.tips + shop.delivered * PIZZA_CENTS;
        let holds = shop.id == id && shop.name == self.tenant && shop.revenue == Some(revenue);
        self.findings.check(Audit::Reads, holds, || {
            format!("{} read shop {id} as {shop:?}", self.tenant)
        });
    }

    /// Checks a read of the ranking.
    pub fn read_ranking(&mut self, ranking: &[Rank]) {
        let holds = ranking.is_sorted_by(|a, b| a.value >= b.value)
            && ranking
                .iter()
                .all(|rank| self.tips.contains_key(&rank.shop));
        self.findings.check(Audit::Rankings, holds, || {
            format!("{} read {ranking:?}", self.tenant)
        });
    }

    /// Checks the response to a repeated mutation.
    pub fn replay(&mut self, first: &Reply, again: &Reply) {
        let found = (again.status, &again.body, again.replayed);
        self.findings.equal(
            Audit::Replays,
            &self.tenant,
            found,
            (first.status, &first.body, true),
        );
    }

    /// Checks the response to a delivery under `old`, after the message was claimed as `new`.
    pub fn stale_lease(&mut self, old: &Lease, new: &Lease, reply: &Reply) {
        self.findings.check(
            Audit::Leases,
            new.token > old.token && reply.is_stale_lease(),
            || {
                format!(
                    "{}: token {}, followed by {}, got {reply}",
                    self.tenant, old.token, new.token
                )
            },
        );
    }

    /// Compares the final data with the ledger, and returns all findings.
    pub fn audit(&mut self, stored: &Stored) -> Findings {
        self.audit_orders(&stored.orders);
        self.audit_shops(stored);
        self.read_ranking(&stored.ranking);
        let Self {
            tenant, findings, ..
        } = self;
        findings.equal(
            Audit::Deliveries,
            &format!("{tenant} queue"),
            &stored.next_message,
            &Value::Null,
        );
        for order in self.abandoned.keys() {
            findings.check(Audit::Leases, false, || {
                format!("{tenant} order {order} was never claimed again")
            });
        }
        std::mem::take(findings)
    }

    fn audit_orders(&mut self, orders: &[Order]) {
        let Self {
            tenant, findings, ..
        } = self;
        let ids = orders.iter().map(|order| &order.id);
        findings.check(Audit::Orders, ids.eq(self.orders.keys()), || {
            format!(
                "{tenant}: the {} stored ids differ from the {} acknowledged",
                orders.len(),
                self.orders.len()
            )
        });
        for order in orders {
            let subject = format!("{tenant} {order:?}");
            let found = (order.shop.clone(), order.pizzas);
            findings.equal(
                Audit::Orders,
                &subject,
                Some(&found),
                self.orders.get(&order.id),
            );
            let due = Some(order.placed_at + self.bake_ms);
            findings.check(Audit::Timers, order.baked_at >= due, || subject.clone());
            let count = self.deliveries.get(&order.id).copied().unwrap_or(0);
            let holds = count == 1 && order.delivered_at >= order.baked_at;
            findings.check(Audit::Deliveries, holds, || {
                format!("{subject} has {count} acknowledged deliveries")
            });
        }
    }

    fn audit_shops(&mut self, stored: &Stored) {
        let Self {
            tenant, findings, ..
        } = self;
        findings.equal(
            Audit::Reads,
            &format!("{tenant} shops"),
            stored.shops.len(),
            self.tips.len(),
        );
        for (id, tips) in &self.tips {
            let subject = format!("{tenant} shop {id}");
            let shop = stored.shops.iter().find(|shop| shop.id == *id);
            let orders = self.orders.values().filter(|(shop, _)| shop == id);
            let pizzas: u64 = orders.map(|(_, pizzas)| pizzas).sum();
            findings.equal(
                Audit::Tips,
                &subject,
                shop.map(|shop| shop.tips),
                Some(*tips),
            );
            findings.equal(
                Audit::Timers,
                &subject,
                shop.map(|shop| shop.baked),
                Some(pizzas),
            );
            findings.equal(
                Audit::Deliveries,
                &subject,
                shop.map(|shop| shop.delivered),
                Some(pizzas),
            );
            let ranks = stored.ranking.iter().filter(|rank| rank.shop == *id);
            let values = ranks.map(|rank| rank.value).collect();
            findings.equal(
                Audit::Rankings,
                &subject,
                values,
                vec![tips + pizzas * PIZZA_CENTS],
            );
        }
    }
}
