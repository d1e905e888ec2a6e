//! End users, who call the application with valid, expiring, expired and missing tokens. Their
//! writes contend for unique keys and totals. The checkers validate the recorded calls.

use std::{
    cell::{Cell, RefCell},
    path::Path,
    rc::Rc,
    time::Duration,
};

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use flower_api::wire::header;
use flower_load::target::AttemptResult;
use flower_runtime::config::{JwtSettings, KeySource, UserSettings};
use http::Method;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use crate::{audit::Audit, clocks::true_ms, http::Http, node::CLIENT, plan::pick};

/// The host that all users call from.
pub(crate) const HOST: &str = "users";
const USERS: [&str; 3] = ["ada", "bob", "cy"];
const KEYS: [&str; 4] = ["p", "q", "r", "s"];
const ISSUER: &str = "https://issuer.invalid";
const AUDIENCE: &str = "simulation";
const SECRET: &[u8] = b"the signing key of the simulated issuer";
/// Longer than any clock jump.
pub(crate) const DAY_MS: u64 = 86_400_000;
const MAX_IN_FLIGHT: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(12);

/// The settings of a node that trusts the simulated issuer. Writes its key to `dir`.
pub(crate) fn settings(dir: &Path) -> UserSettings {
    let file = dir.join("issuer.json");
    let key = json!({ "kty": "oct", "k": BASE64.encode(SECRET) });
    std::fs::write(&file, key.to_string()).expect("room for a small file");
    UserSettings {
        jwt: Some(JwtSettings {
            issuer: ISSUER.into(),
            audience: AUDIENCE.into(),
            keys: KeySource::File(file),
        }),
        ..UserSettings::default()
    }
}

fn token(user: &str, expires_ms: u64) -> String {
    // The half millisecond keeps rounding from moving the expiry.
    let exp = (expires_ms as f64 + 0.5) / 1e3;
    let claims = json!({ "iss": ISSUER, "aud": AUDIENCE, "sub": user, "exp": exp });
    let header = BASE64.encode(r#"{"alg":"HS256"}"#);
    let message = format!("{header}.{}", BASE64.encode(claims.to_string()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET);
    let signature = hmac::sign(&key, message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}

/// The arguments of the mutation `act`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Action {
    pub serial: u64,
    pub table: String,
    pub verb: String,
    pub key: String,
    /// The new key of an update.
    pub to: String,
    pub cents: i64,
    /// Whether the handler catches a `UniqueError`.
    pub catches: bool,
}

/// A mutation with its retries, or a query.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub user: &'static str,
    /// `None` for the query `statement`.
    pub action: Option<Action>,
    pub attempts: Vec<Attempt>,
}

/// One request. Its times are true Unix times.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub host: String,
    /// When its token expires; `None` if it has none.
    pub expires_ms: Option<u64>,
    pub sent_ms: u64,
    pub ended_ms: u64,
    pub ended: AttemptResult,
}

/// The users' shared state.
#[derive(Clone, Default)]
pub(crate) struct Users {
    calls: Rc<RefCell<Vec<Call>>>,
    in_flight: Rc<Cell<usize>>,
    stopped: Rc<Cell<bool>>,
}

impl Users {
    /// The finished calls.
    pub fn calls(&self) -> std::cell::Ref<'_, Vec<Call>> {
        self.calls.borrow()
    }

    pub fn stop(&self) {
        self.stopped.set(true);
    }

    pub fn is_idle(&self) -> bool {
        self.in_flight.get() == 0
    }

    /// Runs until it is stopped. In each round, up to three users make the same call at once.
    pub async fn run(self, hosts: Vec<String>, audit: Audit, mut rng: StdRng) {
        let http = Http::new(HOST, &audit, "", true);
        let (mut serial, mut writes) = (0, [0; USERS.len()]);
        while !self.stopped.get() {
            let action = rng.random_bool(0.7).then(|| random_action(&mut rng));
            let host = rng.random_range(0..hosts.len());
            let first = rng.random_range(0..USERS.len());
            let free = MAX_IN_FLIGHT - self.in_flight.get();
            for user in (first..).take(rng.random_range(1..=USERS.len()).min(free)) {
                let user = user % USERS.len();
                serial += 1;
                writes[user] += u64::from(action.is_some());
                let call = Call {
                    user: USERS[user],
                    action: action.clone().map(|action| Action { serial, ..action }),
                    attempts: Vec::new(),
                };
                let mut hosts = hosts.clone();
                hosts.rotate_left(host);
                // Every user counts from one, so different users send the same keys.
                let key = format!("key-{}", writes[user]);
                let (this, http, rng) = (self.clone(), http.clone(), StdRng::from_rng(&mut rng));
                self.in_flight.set(self.in_flight.get() + 1);
                tokio::task::spawn_local(async move {
                    let call = send(call, &http, &hosts, &key, rng).await;
                    this.calls.borrow_mut().push(call);
                    this.in_flight.set(this.in_flight.get() - 1);
                });
            }
            sleep(Duration::from_millis(rng.random_range(20..=300))).await;
        }
        // The host's tasks end with this one.
        while !self.is_idle() {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

fn random_action(rng: &mut StdRng) -> Action {
    Action {
        serial: 0,
        table: (*pick(rng, &["names", "payments"])).into(),
        verb: (*pick(rng, &["insert", "insert", "update", "delete", "delete"])).into(),
        key: (*pick(rng, &KEYS)).into(),
        to: (*pick(rng, &KEYS)).into(),
        cents: rng.random_range(-500..=500),
        catches: rng.random(),
    }
}

/// Makes a call, moving to the next host with each attempt. Some calls are repeated after they
/// have succeeded, and some of those with a token that has expired since.
async fn send(mut call: Call, http: &Http, hosts: &[String], key: &str, mut rng: StdRng) -> Call {
    let (path, header, body) = match &call.action {
        Some(action) => (
            "/v1/p/_/m/act",
            (header::IDEMPOTENCY_KEY, key),
            json!(action),
        ),
        None => {
            let class = *pick(&mut rng, &["local", "fresh"]);
            ("/v1/p/_/q/statement", (header::READ, class), json!({}))
        }
    };
    let mut expires_ms = None;
    for (number, host) in hosts.iter().cycle().take(3).enumerate() {
        if number == 0 || rng.random() {
            expires_ms = match rng.random_range(0..20) {
                0 => None,
                1 => Some(true_ms() - DAY_MS),
                2..6 => Some(true_ms() + rng.random_range(0..100)),
                _ => Some(true_ms() + DAY_MS),
            };
        }
        let token = expires_ms.map(|ms| token(call.user, ms));
        let (http, sent_ms) = (http.with_token(token.as_deref()), true_ms());
        let (authority, headers) = (format!("{host}:{CLIENT}"), [header]);
        let sent = http.send(
            &authority,
            Method::POST,
            path,
            &headers,
            body.to_string(),
            TIMEOUT,
        );
        let ended = sent
            .await
            .map_or_else(AttemptResult::None, |response| AttemptResult::of(&response));
        let is_final = match &ended {
            AttemptResult::Result { .. } => true,
            AttemptResult::Problem(problem) => problem.status == 409,
            AttemptResult::None(_) => false,
        };
        call.attempts.push(Attempt {
            host: host.clone(),
            expires_ms,
            sent_ms,
            ended_ms: true_ms(),
            ended,
        });
        if is_final && rng.random_bool(0.8) {
            break;
        }
        sleep(Duration::from_millis(rng.random_range(5..=150))).await;
    }
    call
}
