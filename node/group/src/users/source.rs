//! Loads an issuer's keys and keeps them current.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow, ensure};
use flower_api::{errors, wire::Problem};
use flower_runtime::{
    config::{JwtSettings, KeySource},
    env::Env,
    host::Host,
};
use tokio::sync::{Notify, watch};

use super::{
    ClaimRules, User, dev, keys,
    verify::{Rejection, Verifier},
};

/// How long a key stays valid after its removal from a JWKS endpoint.
const REFRESH: Duration = Duration::from_secs(300);
/// The interval for a key file, and the shortest one for an endpoint.
const COOLDOWN: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 1 << 20;

#[derive(Default)]
struct State {
    verifier: Option<Arc<Verifier>>,
    /// Whether the last attempt to load the keys succeeded.
    current: bool,
}

/// An issuer of tokens, with its current keys.
#[derive(Default)]
pub struct Issuer {
    state: watch::Sender<State>,
    refresh: Notify,
}

impl Issuer {
    /// The issuer of test tokens.
    pub fn dev(rules: ClaimRules) -> Arc<Self> {
        let verifier = Some(Arc::new(dev::verifier(rules)));
        Arc::new(Self {
            state: watch::Sender::new(State {
                verifier,
                current: true,
            }),
            refresh: Notify::new(),
        })
    }

    /// Loads the keys in the background: an unavailable provider must not stop the node.
    pub fn start(env: &Env, settings: JwtSettings, rules: ClaimRules) -> Arc<Self> {
        let issuer = Arc::new(Self::default());
        let (task, task_env) = (issuer.clone(), env.clone());
        env.tasks.spawn("signing keys", async move {
            tokio::select! {
                () = task_env.tasks.stopping() => Ok(()),
                () = task.follow(&task_env, &settings, &rules) => Ok(()),
            }
        });
        issuer
    }

    /// Verifies a token. One with an unknown key waits for the keys to be reloaded.
    pub async fn authenticate(&self, env: &Env, token: &[u8]) -> Result<Arc<User>, Box<Problem>> {
        let mut reloads = self.state.subscribe();
        let verify = || self.verifier()?.verify(token);
        let mut verified = verify();
        if let Err(Rejection::UnknownKey) = verified {
            self.refresh.notify_one();
            env.within(COOLDOWN + FETCH_TIMEOUT, reloads.changed())
                .await;
            verified = verify();
        }
        if matches!(verified, Err(Rejection::UnknownKey)) && !self.state.borrow().current {
            let detail = "cannot load the identity provider's keys; the node's log has the reason";
            return Err(Box::new(errors::NOT_READY.problem(detail).retryable()));
        }
        let user = verified?;
        self.check_current(env, &user).map(|()| user)
    }

    /// Fails once the user's token has expired or its key has been withdrawn.
    pub fn check_current(&self, env: &Env, user: &User) -> Result<(), Box<Problem>> {
        self.verifier()?.check_current(user, env.clock.wall_ms())
    }

    fn verifier(&self) -> Result<Arc<Verifier>, Rejection> {
        self.state
            .borrow()
            .verifier
            .clone()
            .ok_or(Rejection::UnknownKey)
    }

    async fn follow(&self, env: &Env, settings: &JwtSettings, rules: &ClaimRules) {
        let published = matches!(settings.keys, KeySource::Url(_));
        let (mut loaded, mut logged, mut client) = (None, None, None);
        loop {
            let result = read(&settings.keys, &mut client).await.and_then(|text| {
                if loaded.as_ref() == Some(&text) {
                    return Ok(None);
                }
                let keys = keys::parse(&text, published).map_err(|why| anyhow!(why))?;
                info!(keys = keys.len(), "loaded the identity provider's keys");
                loaded = Some(text);
                Ok(Some(Arc::new(Verifier::new(
                    &settings.issuer,
                    &settings.audience,
                    rules.clone(),
                    keys,
                ))))
            });
            let failure = result.as_ref().err().map(|why| format!("{why:#}"));
            if let Some(why) = failure.as_ref().filter(|_| failure != logged) {
                let setting = if published {
                    "FLOWER_JWT_JWKS_URL"
                } else {
                    "FLOWER_JWT_KEYS_FILE"
                };
                error!(
                    why,
                    setting,
                    "cannot load the identity provider's keys; retrying, and keeping any earlier keys"
                );
            }
            logged = failure;
            self.state.send_modify(|state| {
                state.current = result.is_ok();
                state.verifier = result.ok().flatten().or(state.verifier.take());
            });
            env.sleep(COOLDOWN).await;
            if published {
                let interval = if logged.is_some() {
                    REFRESH / 10
                } else {
                    REFRESH
                };
                env.within(interval, self.refresh.notified()).await;
            }
        }
    }
}

async fn read(source: &KeySource, client: &mut Option<reqwest::Client>) -> Result<String> {
    let url = match source {
        KeySource::File(path) => return Ok(Host::default().read(path)?),
        KeySource::Url(url) => url,
    };
    let client = match client {
        Some(client) => client,
        None => client.insert(http_client(url)?),
    };
    let mut response = client.get(url.clone()).send().await?.error_for_status()?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        ensure!(
            body.len() <= MAX_BYTES,
            "the response exceeds {MAX_BYTES} bytes"
        );
    }
    Ok(flower_runtime::host::text::decode(&body)?)
}

fn http_client(url: &reqwest::Url) -> reqwest::Result<reqwest::Client> {
    let builder = reqwest::Client::builder()
        .timeout(FETCH_TIMEOUT)
        .user_agent("flower");
    match url.scheme() {
        // Loading the system's CAs fails in an image that has none.
        "http" => builder.tls_certs_only([]).no_proxy().build(),
        _ => builder.https_only(true).build(),
    }
}
