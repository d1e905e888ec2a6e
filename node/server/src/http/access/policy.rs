//! Finds the route of a request, and decides whether a token may call it and which tables a reader
//! may see. A path without a route accepts no admin token and no named token.

use flower_api::{
    access::forbidden,
    request::{
        Allowed::{Admins, Clients, Nodes, Readers},
        Logged::{Always, IfDenied, IfNamed},
        Route, Scope,
    },
    wire::Problem,
};
use flower_engine::partition::Partition;
use flower_group::users::{
    grants::{Grant, Role},
    tokens::Api,
};
use http::Method;

/// The routes of both ports that need a token, by the path at which they are served.
#[derive(Default)]
pub(crate) struct Policy(pub Vec<(String, Route)>);

impl Policy {
    /// Finds a request among the routes of one API.
    pub fn find(&self, api: Api, method: &Method, path: &str) -> Option<RouteMatch> {
        if path.starts_with("/v1/admin/") != (api == Api::Admin) {
            return None;
        }
        let method = match method.as_str() {
            "HEAD" => "GET",
            other => other,
        };
        let mut candidates = self.0.iter().filter(|(_, route)| route.method == method);
        candidates.find_map(|(pattern, route)| {
            let root = || (route.scope == Scope::Partition).then(|| Partition::ROOT.to_string());
            let partition = match_path(pattern, path)?.or_else(root);
            Some(RouteMatch {
                route: *route,
                partition,
            })
        })
    }
}

/// The route of one request.
pub(crate) struct RouteMatch {
    pub route: Route,
    /// The partition that the path selects.
    pub partition: Option<String>,
}

impl RouteMatch {
    /// Whether a request is logged even if it is not denied.
    pub fn is_logged(&self, grant: &Grant) -> bool {
        match self.route.logged {
            Always => grant.role != Role::Client,
            IfNamed => !grant.is_shared(),
            IfDenied => false,
        }
    }

    /// Checks a token that was presented on the port `port`.
    pub fn authorize(&self, grant: &Grant, port: Api) -> Result<(), Box<Problem>> {
        let why = match (self.route.allowed, grant.role) {
            (_, Role::Client) if port == Api::Admin => "works only on the client port",
            (Nodes, _) if !grant.is_shared() => "cannot call the routes between nodes",
            (Admins | Clients, Role::Reader) | (Admins | Readers, Role::Client) => {
                "cannot call this route; use an administrator's token"
            }
            _ if grant.covers(self.partition.as_deref()) => return Ok(()),
            _ if self.partition.is_some() => "is not granted this partition",
            _ => "is limited to some partitions, and this route covers all; name a partition",
        };
        Err(denial(grant, why))
    }
}

/// `None` if the path does not match, and otherwise its partition, if any.
fn match_path(pattern: &str, path: &str) -> Option<Option<String>> {
    let mut segments = path.split('/');
    let mut partition = None;
    for expected in pattern.split('/') {
        let segment = segments.next()?;
        match expected {
            "{partition}" => partition = Some(segment),
            _ if expected == segment || expected.starts_with('{') => {}
            _ => return None,
        }
    }
    let is_complete = segments.next().is_none();
    is_complete.then(|| partition.map(str::to_owned))
}

pub(crate) fn denial(grant: &Grant, why: &str) -> Box<Problem> {
    let role = grant.role.name();
    forbidden(format!("the {role} token '{}' {why}", grant.name)).into()
}

/// Denies a reader the hidden tables and those of `@flower/auth`, such as `authSession`. The name
/// alone decides, so the rule holds for any plugin's tables and across deployments and restores.
pub(crate) fn check_table(grant: &Grant, table: &str) -> Result<(), Box<Problem>> {
    let is_login = table
        .strip_prefix("auth")
        .is_some_and(|model| model.starts_with(|first: char| !first.is_ascii_lowercase()));
    if grant.role == Role::Admin || !(is_login || table.is_empty() || table.starts_with("__")) {
        return Ok(());
    }
    let why = format!("cannot read '{table:.64}'; login and hidden tables need an administrator");
    Err(denial(grant, &why))
}
