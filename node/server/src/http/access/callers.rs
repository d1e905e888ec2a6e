//! Identifies and admits the caller of a query, mutation or watch.

use std::sync::{Arc, OnceLock};

use axum::extract::Request;
use flower_api::{
    access::{Caller, Claims, forbidden, unauthenticated},
    wire::Problem,
};
use flower_cluster::calls::{Proof, rules::Rules};
use flower_engine::partition::Partition;
use flower_group::{
    read::watch::Allowed,
    users::{
        ClaimRules, Issuer, User, dev,
        hop::{self, Credentials},
        quota::CallerLimits,
        tokens::{Api, bearer},
    },
};
use flower_runtime::{config::UserSettings, env::Env};
use flower_store::sabotage::{Bug, has_bug};
use http::{HeaderName, HeaderValue, header::AUTHORIZATION, request::Parts};

use super::guard::Authorized;
use crate::http::{
    access::Access,
    wire::problem::{malformed, only},
};

/// The admin port serves the client routes under this prefix.
const ADMIN_PREFIX: &str = "/v1/admin/call";
/// An `Authorization` value that is anonymous even on a node without authentication.
pub(super) const ANONYMOUS: &str = "Anonymous";
/// On the admin port, the percent-encoded JSON claims of the user to act as.
const AS_USER: HeaderName = HeaderName::from_static("flower-as-user");
/// Marks those claims where wrapped credentials otherwise have the client's address.
const CLAIMS: &str = "claims:";

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The state for authenticating and limiting end users.
pub(crate) struct Callers {
    issuer: Option<Arc<Issuer>>,
    claims: ClaimRules,
    dev: OnceLock<Arc<Issuer>>,
    quotas: OnceLock<CallerLimits>,
}

impl Callers {
    pub fn start(env: &Env, settings: &UserSettings) -> Self {
        let claims = ClaimRules::new(settings);
        let start = |jwt| Issuer::start(env, jwt, claims.clone());
        Self {
            issuer: settings.jwt.clone().map(start),
            claims,
            dev: OnceLock::new(),
            quotas: OnceLock::new(),
        }
    }
}

#[derive(Clone)]
enum Role {
    /// The admin token or a named token.
    Token(Arc<Authorized>),
    Anonymous,
    /// An action, and the caller that its function sees.
    Action(Caller),
    /// An administrator or a reader who acts as the user with these claims.
    AsUser(Arc<Authorized>, Claims),
    User(Arc<Issuer>, Arc<User>),
}

/// An authenticated caller; `None` stands for the client token.
#[derive(Clone)]
pub(crate) struct Identity(Option<Box<(Role, Credentials)>>);

impl Identity {
    pub fn caller(&self) -> Caller {
        match self.0.as_deref() {
            None => Caller::Service,
            Some((Role::Token(token), _)) => token.caller(),
            Some((Role::Action(caller), _)) => caller.clone(),
            Some((Role::AsUser(_, claims), _)) => Caller::User(claims.clone()),
            Some((Role::Anonymous, _)) => Caller::Anonymous,
            Some((Role::User(_, user), _)) => Caller::User(user.claims.clone()),
        }
    }

    /// Like [`Self::authorized`], unless the token acts as a user.
    pub fn named_token(&self) -> Option<&Authorized> {
        match self.0.as_deref()? {
            (Role::Token(token), _) => Some(token),
            _ => None,
        }
    }

    /// The authorization of the admin token or a named token.
    pub fn authorized(&self) -> Option<&Authorized> {
        match self.0.as_deref()? {
            (Role::Token(token) | Role::AsUser(token, _), _) => Some(token),
            _ => None,
        }
    }

    /// The contents of an end user's token.
    pub fn user(&self) -> Option<&Arc<User>> {
        match self.0.as_deref()? {
            (Role::User(_, user), _) => Some(user),
            _ => None,
        }
    }

    pub fn issued_ms(&self) -> Option<u64> {
        self.user()?.issued_ms
    }

    pub fn is_action(&self) -> bool {
        matches!(self.0.as_deref(), Some((Role::Action(_), _)))
    }

    /// The scope of its receipts.
    pub fn subject(&self) -> &str {
        match self.0.as_deref() {
            None => "client",
            Some((Role::Token(token), _)) if token.port == Api::Client => "client",
            Some((Role::Token(_) | Role::AsUser(..), _)) => "admin",
            Some((Role::Action(_), _)) => "action",
            Some((Role::Anonymous, _)) => "anonymous",
            Some(_) if has_bug(Bug::ReceiptsShared) => "user",
            Some((Role::User(_, user), _)) => &user.subject,
        }
    }

    /// The name under which an end user or an anonymous address is limited.
    pub fn quota(&self) -> Option<&str> {
        match self.0.as_deref()? {
            (Role::Token(_) | Role::AsUser(..) | Role::Action(_), _) => None,
            (Role::Anonymous, credentials) => Some(&credentials.source),
            (Role::User(_, user), _) => Some(&user.subject),
        }
    }

    pub fn check_partition(&self, access: &Access, partition: &Partition) -> Result<()> {
        match self.0.as_deref() {
            Some((Role::User(_, user), _))
                if user.partitions.iter().all(|name| name != partition.name()) =>
            {
                let claim = &access.context.settings.users.partition_claim;
                let hint = match user.partitions.first() {
                    Some(name) if Partition::new(name).is_ok() => {
                        format!("; it grants '{:.200}'", user.partitions.join("', '"))
                    }
                    Some(name) => format!(
                        "; '{name:.80}' is not a valid partition name, see \
                         FLOWER_JWT_ESCAPE_PARTITIONS"
                    ),
                    None => String::new(),
                };
                let problem = forbidden(format!(
                    "the token's '{claim}' claim does not include partition '{partition}'{hint}"
                ));
                // The setting tells the client that a fresh token may help.
                Err(Box::new(problem.setting("FLOWER_JWT_PARTITION_CLAIM")))
            }
            _ => Ok(()),
        }
    }

    /// The credentials that identify the caller to another node.
    pub fn proof<'a>(&'a self, parts: &'a Parts) -> Proof<'a> {
        match self.0.as_deref() {
            None => Proof::Header(parts.headers.get(AUTHORIZATION)),
            Some((Role::Token(token), _)) if token.port == Api::Client => {
                Proof::Header(parts.headers.get(AUTHORIZATION))
            }
            Some((Role::Action(_), _)) => Proof::Action,
            Some((_, credentials)) => Proof::Admitted(credentials),
        }
    }

    /// Counts a watch against the quota, and returns the check that precedes each of its updates.
    pub fn admit_watch(&self, access: &Arc<Access>, parts: &Parts) -> Result<Allowed> {
        let permit = self
            .quota()
            .map(|caller| access.quotas().watch(caller))
            .transpose()?;
        // A copy, because the header itself would keep the connection's read buffer alive.
        let header = match self.0.as_deref() {
            None => parts.headers.get(AUTHORIZATION),
            Some((Role::Token(_) | Role::AsUser(..), given)) => Some(&given.header),
            Some(_) => None,
        };
        let header = header.map(|header| header.as_bytes().to_vec());
        let (access, role) = (access.clone(), self.0.as_ref().map(|known| known.0.clone()));
        Ok(Arc::new(move || {
            let _held = &permit;
            match &role {
                None => access.check_token(Api::Client, header.as_deref()),
                Some(Role::Token(token) | Role::AsUser(token, _)) => token.check_current(
                    &access.context.tokens,
                    header.as_deref().unwrap_or_default(),
                ),
                Some(Role::Anonymous | Role::Action(_)) => Ok(()),
                Some(Role::User(issuer, user)) => {
                    issuer.check_current(&access.context.env, user)?;
                    access.revocations.check_token(user)
                }
            }
        }))
    }
}

/// Turns a request under [`ADMIN_PREFIX`] into one for the client routes; false for any other.
pub(crate) fn rewrite_admin_call(request: &mut Request) -> bool {
    let path = request
        .uri()
        .path_and_query()
        .and_then(|path| path.as_str().strip_prefix(ADMIN_PREFIX));
    let Some(Ok(uri)) = path
        .filter(|path| path.starts_with("/v1/p/"))
        .map(str::parse)
    else {
        return false;
    };
    *request.uri_mut() = uri;
    request.extensions_mut().insert(Api::Admin);
    true
}

impl Access {
    pub(crate) async fn identify(&self, parts: &Parts) -> Result<Identity> {
        let given = only(&parts.headers, &AUTHORIZATION)?;
        let header = given.map(HeaderValue::as_bytes);
        let api = parts.extensions.get().copied().unwrap_or(Api::Client);
        let service = match self.context.tokens.are_off() {
            true => header.is_none_or(|header| {
                !self.is_anonymous(header)
                    && !header.starts_with(hop::SCHEME.as_bytes())
                    && !resembles_jwt(header)
            }),
            false => self
                .context
                .tokens
                .authenticate(Api::Client, header)
                .is_ok(),
        };
        match service && api == Api::Client {
            true => Ok(Identity(None)),
            false => Box::pin(self.admit(api, given, parts)).await,
        }
    }

    async fn admit(
        &self,
        api: Api,
        header: Option<&HeaderValue>,
        parts: &Parts,
    ) -> Result<Identity> {
        let header = header.cloned().unwrap_or(HeaderValue::from_static(""));
        let unwrapped = Credentials::unwrap(header.as_bytes(), &self.context.tokens);
        let counted = unwrapped.is_some();
        let credentials = unwrapped.unwrap_or_else(|| Credentials {
            api,
            source: match parts.headers.get(AS_USER).filter(|_| api == Api::Admin) {
                Some(claims) => format!("{CLAIMS}{}", hex::encode(claims)),
                None => self.source(parts),
            },
            header,
        });
        let role = match credentials.action_caller().filter(|_| counted) {
            Some(caller) => Role::Action(caller),
            None => self.role(&credentials, parts).await?,
        };
        let identity = Identity(Some(Box::new((role, credentials))));
        if let Some(caller) = identity.quota().filter(|_| !counted) {
            self.quotas()
                .request(caller, self.context.env.clock.mono().ms())?;
        }
        Ok(identity)
    }

    async fn role(
        &self,
        Credentials {
            api,
            header,
            source,
        }: &Credentials,
        parts: &Parts,
    ) -> Result<Role> {
        let header = header.as_bytes().trim_ascii();
        if *api == Api::Admin {
            let token = Authorized::of(&parts.extensions)
                .ok_or_else(|| unauthenticated("this route accepts no admin token"))?;
            return match source.strip_prefix(CLAIMS) {
                Some(claims) => as_user(token, claims),
                None => Ok(Role::Token(token)),
            };
        }
        if self.is_anonymous(header) {
            return Ok(Role::Anonymous);
        }
        if let Some((issuer, token)) = self.issuer_of(header) {
            return Ok(Role::User(
                issuer.clone(),
                self.verify(issuer, token).await?,
            ));
        }
        if let Some(token) = Authorized::of(&parts.extensions) {
            return Ok(Role::Token(token));
        }
        if bearer(header).is_some_and(is_jwt) {
            let problem = unauthenticated(match self.context.tokens.are_off() {
                true => {
                    "the token is not a test token; get one from `flower token`, or configure \
                         an identity provider"
                }
                false => "this node accepts no user tokens; configure an identity provider",
            });
            return Err(Box::new(problem.setting("FLOWER_JWT_ISSUER")));
        }
        if resembles_jwt(header) {
            return Err(Box::new(unauthenticated(
                "invalid user token: expected 'Authorization: Bearer' and a complete JWT",
            )));
        }
        self.check_token(Api::Client, Some(header))?;
        Err(Box::new(unauthenticated("unrecognized credentials")))
    }

    /// The declarations that apply to a partition, as far as this node knows.
    pub(crate) fn rules(&self, partition: &Partition) -> Result<Option<Arc<Rules>>> {
        self.context.node()?.dispatcher.rules(partition)
    }

    /// Counts a request against the rate limit of its address.
    pub(crate) fn admit_anonymous(&self, parts: &Parts) -> Result<()> {
        self.quotas()
            .request(&self.source(parts), self.context.env.clock.mono().ms())
    }

    async fn verify(&self, issuer: &Issuer, token: &[u8]) -> Result<Arc<User>> {
        let user = issuer.authenticate(&self.context.env, token).await?;
        if user.seen.is_some() {
            self.revocations.loaded().await;
        }
        self.revocations.check_token(&user).map(|()| user)
    }

    /// The user whose token is in a header, if it is valid and grants `partition`.
    pub(crate) async fn user_of(
        &self,
        header: &[u8],
        partition: Option<&Partition>,
    ) -> Result<Option<Arc<User>>> {
        let Some((issuer, token)) = self.issuer_of(header) else {
            return Ok(None);
        };
        let user = match self.verify(issuer, token).await {
            Err(problem) if problem.status < 500 => return Ok(None),
            user => user?,
        };
        let dispatcher = &self.context.node()?.dispatcher;
        let grants = |partition: &Partition| {
            user.partitions.iter().any(|name| name == partition.name())
                && dispatcher.check_reuse(partition, user.issued_ms).is_ok()
        };
        Ok(partition.is_none_or(grants).then_some(user))
    }

    pub(crate) fn claims_grant(&self, claims: &str, partition: &Partition) -> bool {
        let claims = serde_json::from_str(claims).unwrap_or_default();
        let granted = self.callers.claims.partitions(&claims);
        granted.is_ok_and(|names| names.iter().any(|name| name == partition.name()))
    }

    pub(crate) fn is_anonymous(&self, header: &[u8]) -> bool {
        let explicit = header.eq_ignore_ascii_case(ANONYMOUS.as_bytes());
        match self.context.tokens.are_off() {
            true => explicit,
            false => self.context.settings.users.anonymous && (explicit || header.is_empty()),
        }
    }

    /// The issuer that must verify the bearer token, and the token.
    fn issuer_of<'a>(&self, header: &'a [u8]) -> Option<(&Arc<Issuer>, &'a [u8])> {
        let (callers, token) = (&self.callers, bearer(header).filter(|token| is_jwt(token))?);
        let issuer = match self.context.tokens.are_off() && dev::is_test_token(token) {
            true => callers
                .dev
                .get_or_init(|| Issuer::dev(callers.claims.clone())),
            false => callers.issuer.as_ref()?,
        };
        Some((issuer, token))
    }

    fn check_token(&self, api: Api, header: Option<&[u8]>) -> Result<()> {
        let checked = self.context.tokens.authenticate(api, header);
        checked
            .map(drop)
            .map_err(|why| Box::new(unauthenticated(why.to_string())))
    }

    fn quotas(&self) -> &CallerLimits {
        self.callers
            .quotas
            .get_or_init(|| CallerLimits::new(&self.context.settings.users))
    }
}

fn as_user(token: Arc<Authorized>, encoded: &str) -> Result<Role> {
    let parse = || {
        let text =
            crate::http::wire::path::decode(&String::from_utf8(hex::decode(encoded).ok()?).ok()?)?;
        let claims = flower_api::plain::value(&text)
            .ok()
            .filter(|_| encoded.len() <= 8 << 10)?;
        token.details.lock().user.add([claims["sub"].as_str()?]);
        Some(Role::AsUser(token, claims.to_string().into()))
    };
    let why = "Flower-As-User must be a percent-encoded JSON object with a string 'sub', of at most 4 KiB";
    parse().ok_or_else(|| malformed(why))
}

fn is_jwt(token: &[u8]) -> bool {
    memchr::memchr_iter(b'.', token).count() == 2
}

/// Whether a header was meant to carry a user token, even one that is cut short, quoted or lacks
/// its scheme. `eyJ` is how a JSON object starts in Base64.
pub(super) fn resembles_jwt(header: &[u8]) -> bool {
    let mut words = header.split(|byte| b" \"'.".contains(byte));
    bearer(header).is_some_and(is_jwt) || words.any(|word| word.starts_with(b"eyJ"))
}
