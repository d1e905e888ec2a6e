//! The key-value application with its keys divided among partitions.

use anyhow::Result;
use http::Method;
use serde_json::json;

use super::{Partition, call_at, request, send_mutation};
use crate::http::{Http, Route};
use crate::workload::{Call, Operation};

/// The number of consecutive keys in a shard.
pub const KEYS_PER_SHARD: u32 = 10;

/// The routes to the partition that holds a shard.
pub struct Shard {
    fill: Route,
    put: Route,
    get: Route,
}

impl Shard {
    /// A shard in `partition`.
    pub fn new(partition: &str) -> Self {
        let route = |function| Partition(partition, None).route(Method::POST, function);
        Self {
            fill: route("m/fill"),
            put: route("m/put"),
            get: route("q/get"),
        }
    }

    /// Inserts the keys of shard `index`, and reads one back.
    pub async fn fill(&self, http: &mut Http, index: u32) -> Result<()> {
        let from = index * KEYS_PER_SHARD;
        let args = json!({ "from": from, "count": KEYS_PER_SHARD });
        send_mutation(http, &self.fill, args.to_string().into()).await?;
        self.call(http, &Call::new(Operation::Read, from)).await
    }

    /// Makes a write or a local read, and checks the response.
    pub async fn call(&self, http: &mut Http, call: &Call) -> Result<()> {
        let route = if call.operation == Operation::Write {
            &self.put
        } else {
            &self.get
        };
        call_at(http, route, request(call).1, call).await
    }
}
