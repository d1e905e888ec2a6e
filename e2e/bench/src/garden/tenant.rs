//! One pizza chain: its routes, its shops and the driver's record of its calls.

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::audit::{Ledger, Order, Stored};
use super::client::{Client, Request};
use super::settings::Settings;
use crate::http::Route;
use crate::options::spelling;
use crate::systems::flower::{self, Partition};

/// A tenant.
pub struct Tenant {
    /// Its partition.
    pub name: String,
    /// Its group.
    pub group: usize,
    /// The offset of its orders, as a share of the interval between two of them.
    pub phase: f64,
    /// The ids of its shops.
    pub shops: Vec<String>,
    /// The acknowledged calls.
    pub ledger: Mutex<Ledger>,
    /// The functions that are called under load.
    pub routes: Routes,
    token: Option<String>,
}

/// Routes of the application's functions.
pub struct Routes {
    /// The `shop` query.
    pub shop: Route,
    /// The `ranking` query.
    pub ranking: Route,
    /// The `tip` mutation.
    pub tip: Route,
    /// The `placeOrder` mutation.
    pub order: Route,
    /// The `deliveries.claim` mutation.
    pub claim: Route,
    /// The `deliver` mutation.
    pub deliver: Route,
}

#[derive(Deserialize)]
struct Page {
    rows: Vec<Order>,
    cursor: Option<String>,
}

impl Tenant {
    /// Opens the shops in an empty partition. They are named after the tenant, so that a response
    /// from the wrong partition is recognizable.
    pub async fn open(
        client: &Client,
        settings: &Settings,
        name: String,
        index: usize,
        token: Option<&str>,
    ) -> Result<Self> {
        let partition = Partition(&name, token);
        let class = spelling(&settings.read_consistency);
        let mut tenant = Self {
            routes: Routes {
                shop: partition.query("shop", &class),
                ranking: partition.query("ranking", &class),
                tip: partition.mutation("tip"),
                order: partition.mutation("placeOrder"),
                claim: partition.mutation("deliveries.claim"),
                deliver: partition.mutation("deliver"),
            },
            ledger: Ledger::new(&name, settings.bake_ms).into(),
            name: name.clone(),
            group: index / settings.tenants,
            phase: index as f64 / (settings.groups * settings.tenants) as f64,
            shops: Vec::new(),
            token: token.map(String::from),
        };
        ensure!(
            tenant.stored(client).await?.shops.is_empty(),
            "partition {name} already has data; delete it or choose another --tenant-prefix"
        );
        let open = partition.mutation("openShop");
        for _ in 0..settings.shops {
            let args = json!({ "name": name, "bakeMs": settings.bake_ms });
            let id: String = client.send(&tenant.mutation(&open, args)).await?.json()?;
            tenant.ledger.get_mut().tips.insert(id.clone(), 0);
            tenant.shops.push(id);
        }
        Ok(tenant)
    }

    /// A query with these JSON arguments.
    pub fn query<'a>(&self, route: &'a Route, args: impl ToString) -> Request<'a> {
        Request {
            route,
            group: self.group,
            key: None,
            body: args.to_string().into(),
        }
    }

    /// A mutation under a new idempotency key.
    pub fn mutation<'a>(&self, route: &'a Route, args: impl ToString) -> Request<'a> {
        Request {
            key: Some(flower::new_key().to_string()),
            ..self.query(route, args)
        }
    }

    /// Runs a linearizable query.
    pub async fn fresh<T: DeserializeOwned>(
        &self,
        client: &Client,
        function: &str,
        args: impl ToString,
    ) -> Result<T> {
        let route = Partition(&self.name, self.token.as_deref()).query(function, "fresh");
        client.send(&self.query(&route, args)).await?.json()
    }

    /// Reads all the tenant's data.
    pub async fn stored(&self, client: &Client) -> Result<Stored> {
        let mut stored = Stored {
            shops: self.fresh(client, "listShops", "{}").await?,
            ranking: self.fresh(client, "ranking", "{}").await?,
            next_message: self.fresh(client, "deliveries.next", "{}").await?,
            orders: Vec::new(),
        };
        let mut args = json!({});
        loop {
            let page: Page = self.fresh(client, "listOrders", &args).await?;
            stored.orders.extend(page.rows);
            match page.cursor {
                Some(cursor) => args["cursor"] = cursor.into(),
                None => return Ok(stored),
            }
        }
    }
}
