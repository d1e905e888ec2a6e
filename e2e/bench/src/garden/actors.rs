//! Customers read, tip and order. Couriers claim and deliver the baked orders.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::audit::{Lease, Rank};
use super::client::{Client, Reply, Request};
use super::settings::Settings;
use super::tally::Tally;
use super::tenant::Tenant;
use super::workload::{self, Choices, Window};

/// The share of reads that fetch the ranking instead of a shop.
const RANKING_SHARE: f64 = 0.2;

/// The state that the actors of a run share.
pub struct Shared {
    /// The workload.
    pub settings: Settings,
    /// The measured interval.
    pub window: Window,
    /// The cluster.
    pub client: Client,
    /// The tenants, ordered by group.
    pub tenants: Vec<Tenant>,
    /// The customer calls of each group.
    pub tallies: Vec<Mutex<Tally>>,
    /// The other calls of each group.
    pub counters: Vec<Mutex<Counters>>,
    /// Tells the couriers to stop.
    pub drained: AtomicBool,
}

/// Calls that do not count toward goodput.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counters {
    /// Claims that returned a message.
    pub claims: u64,
    /// Claims that returned none.
    pub empty_claims: u64,
    /// Leases abandoned on purpose.
    pub abandoned: u64,
    /// Leases that expired before the courier could deliver.
    pub lost_leases: u64,
    /// The first error of a courier or a replay.
    pub error: Option<String>,
}

#[derive(Deserialize)]
struct Claim {
    messages: Vec<Message>,
}

#[derive(Deserialize)]
struct Message {
    body: Delivery,
    attempt: u32,
    lease: Lease,
}

#[derive(Deserialize)]
struct Delivery {
    order: String,
}

impl Shared {
    /// Runs a customer until the window ends.
    pub async fn customer(self: Arc<Self>, index: usize) {
        let mut choices = Choices::new(&self.settings, self.window, index);
        while let Some(choice) = choices.next().await {
            let (tenant, random) = (&self.tenants[choice.tenant], &mut choices.random);
            let shop = &tenant.shops[choice.shop];
            let failing_over = || self.client.groups[tenant.group].failing_over.load(Relaxed);
            let began_in_failover = failing_over();
            let result = if choice.read {
                self.read(tenant, shop, random).await.map(|()| None)
            } else {
                self.mutate(tenant, shop, random).await.map(Some)
            };
            let failover = began_in_failover || failing_over();
            self.tallies[tenant.group].lock().record(
                self.window,
                &choice,
                Instant::now(),
                &result,
                failover,
            );
            if let Ok(Some((request, first))) = result
                && random.random_bool(self.settings.duplicate_rate)
            {
                match self.client.send(&request).await.context("a replay failed") {
                    Ok(again) => tenant.ledger.lock().replay(&first, &again),
                    Err(error) => self.note(tenant, &error),
                }
            }
        }
    }

    async fn read(&self, tenant: &Tenant, shop: &str, random: &mut StdRng) -> Result<()> {
        if random.random_bool(RANKING_SHARE) {
            let request = tenant.query(&tenant.routes.ranking, "{}");
            let ranking: Vec<Rank> = self.client.send(&request).await?.json()?;
            tenant.ledger.lock().read_ranking(&ranking);
        } else {
            let request = tenant.query(&tenant.routes.shop, format!(r#"{{"shop":"{shop}"}}"#));
            let found = self.client.send(&request).await?.json()?;
            tenant.ledger.lock().read_shop(shop, &found);
        }
        Ok(())
    }

    async fn mutate<'a>(
        &self,
        tenant: &'a Tenant,
        shop: &str,
        random: &mut StdRng,
    ) -> Result<(Request<'a>, Reply)> {
        if self.take_order(tenant) {
            let pizzas = random.random_range(1..=4);
            let request = tenant.mutation(
                &tenant.routes.order,
                json!({ "shop": shop, "pizzas": pizzas }),
            );
            let reply = self.client.send(&request).await?;
            tenant
                .ledger
                .lock()
                .orders
                .insert(reply.json()?, (shop.into(), pizzas));
            return Ok((request, reply));
        }
        let cents: u64 = random.random_range(1..=500);
        let request = tenant.mutation(
            &tenant.routes.tip,
            format!(r#"{{"shop":"{shop}","cents":{cents}}}"#),
        );
        let reply = self.client.send(&request).await?;
        reply.json::<u64>()?;
        *tenant.ledger.lock().tips.entry(shop.into()).or_default() += cents;
        Ok((request, reply))
    }

    /// Whether the tenant's next order is due. Orders are spread over the window, and staggered
    /// between tenants, so that timers and leases are pending when the leaders are killed.
    fn take_order(&self, tenant: &Tenant) -> bool {
        let quota = self.settings.max_orders / self.settings.tenants;
        let mut ledger = tenant.ledger.lock();
        let due = ledger.issued as f64 + tenant.phase < self.window.progress() * quota as f64;
        ledger.issued += usize::from(due);
        due
    }

    /// Runs a courier, who serves the tenants of one group in turn.
    pub async fn courier(self: Arc<Self>, index: usize) {
        let Settings {
            groups,
            tenants,
            poll_ms,
            ..
        } = self.settings;
        let mut random = workload::random(&self.settings, self.settings.customers() + index);
        let own = &self.tenants[index % groups * tenants..][..tenants];
        let mut turn = index / groups;
        while !self.drained.load(Relaxed) {
            let tenant = &own[turn % tenants];
            match self
                .deliver(tenant, &mut random)
                .await
                .context("a courier's call failed")
            {
                Ok(true) => continue,
                Ok(false) => self.counters[tenant.group].lock().empty_claims += 1,
                Err(error) => self.note(tenant, &error),
            }
            turn += 1;
            tokio::time::sleep(Duration::from_millis(poll_ms)).await;
        }
    }

    /// Claims one message and delivers or abandons it. Returns false if there was none.
    async fn deliver(&self, tenant: &Tenant, random: &mut StdRng) -> Result<bool> {
        let counters = &self.counters[tenant.group];
        let claim = tenant.mutation(
            &tenant.routes.claim,
            json!({ "leaseMs": self.settings.lease_ms }),
        );
        let Some(Message {
            body,
            attempt,
            lease,
        }) = self
            .client
            .send(&claim)
            .await?
            .json::<Claim>()?
            .messages
            .pop()
        else {
            return Ok(false);
        };
        counters.lock().claims += 1;
        let abandon = attempt == 1 && random.random_bool(self.settings.abandon_rate);
        let previous = {
            let mut ledger = tenant.ledger.lock();
            // A delayed response can arrive after another courier has claimed the order again.
            if ledger.claimed.insert(body.order.clone()) && abandon {
                ledger.abandoned.insert(body.order, lease);
                counters.lock().abandoned += 1;
                return Ok(true);
            }
            ledger.abandoned.remove(&body.order)
        };
        let under =
            |lease: &Lease| tenant.mutation(&tenant.routes.deliver, json!({ "lease": lease }));
        if let Some(old) = previous {
            let reply = self.client.send(&under(&old)).await?;
            tenant.ledger.lock().stale_lease(&old, &lease, &reply);
        }
        let reply = self.client.send(&under(&lease)).await?;
        if reply.is_stale_lease() {
            counters.lock().lost_leases += 1;
        } else {
            reply.json::<()>()?;
            *tenant
                .ledger
                .lock()
                .deliveries
                .entry(body.order)
                .or_default() += 1;
        }
        Ok(true)
    }

    fn note(&self, tenant: &Tenant, error: &anyhow::Error) {
        self.counters[tenant.group]
            .lock()
            .error
            .get_or_insert_with(|| format!("{error:#}"));
    }

    /// Waits until every order is delivered or `--drain` has passed, then stops the couriers.
    pub async fn drain(&self) {
        let deadline = Instant::now() + Duration::from_secs(self.settings.drain);
        let outstanding = |tenant: &Tenant| {
            let ledger = tenant.ledger.lock();
            ledger.deliveries.len() < ledger.orders.len()
        };
        while self.tenants.iter().any(outstanding) && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        self.drained.store(true, Relaxed);
    }
}
