//! What actions reach outside the cluster: a payment service, a mail service, and secrets that
//! arrive at each node at a different time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use flower_runtime::env::{External, Fut, RequestBody, ResponseBody, VariableValues};
use flower_store::sabotage::reach;
use futures::{StreamExt, stream};
use http::{Request, Response, StatusCode};
use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;

use super::plan::Conditions;
use crate::audit::now;

const MAX_LATENCY_MS: u64 = 150;
const MAX_SLOW_LATENCY_MS: u64 = 1_500;
const MAX_DELIVERY_MS: u64 = 1_500;

/// A handle on the services.
#[derive(Clone)]
pub struct Services(Arc<Mutex<State>>);

struct State {
    rng: StdRng,
    conditions: Conditions,
    /// When each secret arrives, by name and host.
    deliveries: BTreeMap<(String, String), Duration>,
    /// The serial of each request for a payment, and its idempotency key.
    payments: Vec<(u64, String)>,
}

impl Services {
    pub fn new(rng: StdRng) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng,
            conditions: Conditions::default(),
            deliveries: BTreeMap::new(),
            payments: Vec::new(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// The services as one host reaches them.
    pub fn at(&self, host: &str) -> Arc<dyn External> {
        Arc::new(Connection {
            services: self.clone(),
            host: host.to_owned(),
        })
    }

    pub fn set_conditions(&self, conditions: Conditions) {
        self.state().conditions = conditions;
    }

    /// Starts delivering a secret, unless that has happened. Returns when the last host gets it.
    pub fn deliver(&self, name: &str, hosts: &[String]) -> Duration {
        let state = &mut *self.state();
        let arrivals = hosts.iter().map(|host| {
            let delay = Duration::from_millis(state.rng.random_range(0..MAX_DELIVERY_MS));
            let arrival = state.deliveries.entry((name.to_owned(), host.clone()));
            *arrival.or_insert(now() + delay)
        });
        arrivals.max().unwrap_or_default()
    }

    /// Whether the payment service has given this confirmation for this order.
    pub fn has_confirmed(&self, serial: u64, confirmation: &str) -> bool {
        let state = self.state();
        let number = confirmation.parse::<usize>().ok();
        let payment = number.and_then(|number| state.payments.get(number));
        payment.is_some_and(|(paid, _)| *paid == serial)
    }

    /// Checks that a service that honors idempotency keys has charged each order once.
    pub fn check(&self) -> Result<(), String> {
        let payments = &self.state().payments;
        for (serial, key) in payments {
            let clashes = |other: &&(u64, String)| (other.0 == *serial) != (other.1 == *key);
            if let Some((other, other_key)) = payments.iter().find(clashes) {
                return Err(format!(
                    "payments: order {serial} used the key {key}, and order {other} used {other_key}"
                ));
            }
        }
        Ok(())
    }

    async fn travel(&self) {
        let most = match self.state().conditions.slow {
            true => MAX_SLOW_LATENCY_MS,
            false => MAX_LATENCY_MS,
        };
        let ms = self.state().rng.random_range(1..=most);
        sleep(Duration::from_millis(ms)).await;
    }
}

impl State {
    /// Every payment gets a new confirmation, even a repeated one. A request that fails may have
    /// taken effect.
    fn serve(&mut self, request: &Request<Bytes>) -> Result<(StatusCode, String), String> {
        let is_payment = request.uri().host() == Some("payments.test");
        let percent = match is_payment {
            true => self.conditions.payments,
            false => self.conditions.mail,
        };
        let fails = self.rng.random_ratio(percent, 100);
        if fails && self.rng.random() {
            reach("service refused a request");
            return Ok((StatusCode::SERVICE_UNAVAILABLE, String::new()));
        }
        let confirmation = self.payments.len().to_string();
        if is_payment {
            let serial = String::from_utf8_lossy(request.body()).parse().unwrap();
            let key = request.headers()["idempotency-key"].to_str().unwrap();
            self.payments.push((serial, key.to_owned()));
        }
        if fails {
            reach("service lost a response");
            return Err("connection reset".into());
        }
        Ok((StatusCode::OK, confirmation))
    }
}

struct Connection {
    services: Services,
    host: String,
}

impl External for Connection {
    fn send(
        &self,
        request: Request<RequestBody>,
    ) -> Fut<'_, Result<Response<ResponseBody>, String>> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let body = match body {
                RequestBody::Whole(bytes) => bytes,
                RequestBody::Stream(chunks) => {
                    let chunks: Vec<Bytes> = futures::TryStreamExt::try_collect(chunks).await?;
                    chunks.concat().into()
                }
            };
            let request = Request::from_parts(head, body);
            self.services.travel().await;
            let served = self.services.state().serve(&request);
            self.services.travel().await;
            let (status, body) = served?;
            let mut response = Response::new(stream::iter([Ok(Bytes::from(body))]).boxed());
            *response.status_mut() = status;
            Ok(response)
        })
    }

    fn variables(&self, names: Vec<String>) -> Fut<'_, VariableValues> {
        let state = self.services.state();
        let has_arrived = |name: &String| {
            let arrival = state.deliveries.get(&(name.clone(), self.host.clone()));
            arrival.is_some_and(|at| *at <= now())
        };
        let values = names.into_iter().filter(has_arrived).map(|name| {
            let value = format!("the value of {name}");
            (name, Ok(value))
        });
        Box::pin(std::future::ready(values.collect()))
    }
}
