//! Authorizes and audits the requests of the admin port, and those of named tokens. Requests of end
//! users and of the client token do not come here.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract::{Query, Request},
    response::Response,
};
use flower_api::{
    access::{Caller, unauthenticated},
    admin::path::EXPORT,
    plain,
    wire::Problem,
};
use flower_group::users::{
    grants::{Grant, Role},
    hop::Credentials,
    tokens::{Api, Tokens, named},
};
use flower_runtime::env::Fut;
use http::{Extensions, Uri, header::AUTHORIZATION, request::Parts};
use parking_lot::Mutex;

use super::{
    audit::{Details, Entry},
    policy::{self, RouteMatch},
};
use crate::http::{
    access::Access,
    wire::{
        names,
        problem::{malformed, only, respond, set_text},
    },
};

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The extension of a request whose token may call its route.
pub(crate) struct Authorized {
    pub grant: Arc<Grant>,
    /// The port on which the request reached the first node.
    pub port: Api,
    pub peer: IpAddr,
    pub details: Arc<Mutex<Details>>,
    matched: RouteMatch,
}

impl Authorized {
    pub fn of(extensions: &Extensions) -> Option<Arc<Self>> {
        extensions.get().cloned()
    }

    /// Only an administrator on the admin port reaches internal functions.
    pub fn caller(&self) -> Caller {
        match (self.grant.role, self.port) {
            (Role::Admin, Api::Admin) => Caller::Admin,
            _ => Caller::Service,
        }
    }

    /// Like [`Self::caller`], but opens one internal query to readers: the pages of ordinary tables.
    pub fn query_caller(&self, name: &str, args: &str) -> Result<Caller> {
        if (self.grant.role, self.port, name) != (Role::Reader, Api::Admin, "__tables.page") {
            return Ok(self.caller());
        }
        let args = plain::arguments(args).unwrap_or_default();
        let table = args["table"].as_str();
        let table = table.ok_or_else(|| malformed("the argument 'table' must name a table"))?;
        policy::check_table(&self.grant, table).map(|()| Caller::Admin)
    }

    /// Fails once the token has lost the rights with which it opened a watch.
    pub fn check_current(&self, tokens: &Tokens, header: &[u8]) -> Result<()> {
        let grant = find_grant(tokens, self.port, Some(header))?;
        if grant.role != self.grant.role {
            return Err(unauthenticated("the token's role has changed; open a new watch").into());
        }
        self.matched.authorize(&grant, self.port)
    }

    fn check(&self, uri: &Uri) -> Result<()> {
        self.matched.authorize(&self.grant, self.port)?;
        match self.matched.route.path == EXPORT {
            true => self.check_export(uri),
            false => Ok(()),
        }
    }

    /// A full export holds the login tables, the receipts and the bundle, so a reader must name tables.
    fn check_export(&self, uri: &Uri) -> Result<()> {
        let Query(parameters): Query<Vec<(String, String)>> =
            Query::try_from_uri(uri).map_err(|why| malformed(why.body_text()))?;
        let lists = parameters.iter().filter(|(name, _)| name == "tables");
        let tables = Vec::from_iter(lists.flat_map(|(_, list)| list.split(',')).map(str::trim));
        self.details.lock().tables.add(tables.iter().copied());
        let adds_records = parameters
            .iter()
            .any(|(name, value)| matches!(&**name, "cells" | "salvage") && value != "false");
        if self.grant.role != Role::Admin && (tables.is_empty() || adds_records) {
            let why = "can export only the rows of chosen tables; use `flower export --tables`";
            return Err(policy::denial(&self.grant, why));
        }
        let mut tables = tables.into_iter();
        tables.try_for_each(|table| policy::check_table(&self.grant, table))
    }
}

fn find_grant(tokens: &Tokens, port: Api, header: Option<&[u8]>) -> Result<Arc<Grant>> {
    let grant = tokens.grant(port, header);
    grant.map_err(|why| unauthenticated(why.to_string()).into())
}

impl Access {
    /// Whether a request on the client port needs [`Self::guard`], given its `Authorization` header.
    pub(crate) fn needs_guard(&self, header: &[u8]) -> bool {
        let tokens = &self.context.tokens;
        Credentials::is_from_admin_port(header)
            || named(header).is_some() && tokens.authenticate(Api::Client, Some(header)).is_err()
    }

    /// Passes a request for the routes of `api` to `serve` unless it is denied, and logs the outcome.
    pub(crate) fn guard(
        &self,
        api: Api,
        request: Request,
        peer: IpAddr,
        serve: impl FnOnce(Request) -> Fut<'static, Response>,
    ) -> Fut<'static, Response> {
        let (mut parts, body) = request.into_parts();
        let Some(matched) = self.policy.find(api, &parts.method, parts.uri.path()) else {
            // Without its token, the request reaches only public routes and the 404 and 405 responses.
            parts.headers.remove(AUTHORIZATION);
            return serve(Request::from_parts(parts, body));
        };
        let id = self.context.request_id(&parts);
        set_text(&mut parts.headers, names::REQUEST_ID, &id);
        let mut entry = Entry::new(&parts, peer, id.clone());
        let details = entry.details.clone();
        details.lock().partition.add(matched.partition.as_deref());
        let presented = self.presented_grant(api, &parts);
        match &presented {
            _ if self.context.tokens.are_off() => {}
            Ok((grant, _)) => {
                entry.is_logged = matched.is_logged(grant);
                entry.grant = Some(grant.clone());
            }
            Err(_) => {
                let now_ms = self.context.env.clock.mono().ms();
                self.audit_throttle.lock().apply(&mut entry, now_ms);
            }
        }
        let authorized = presented.and_then(|(grant, port)| {
            let authorized = Authorized {
                grant,
                port,
                peer,
                details,
                matched,
            };
            authorized.check(&parts.uri).map(|()| Arc::new(authorized))
        });
        let response = match authorized {
            Ok(authorized) => {
                parts.extensions.insert(authorized);
                serve(Request::from_parts(parts, body))
            }
            Err(problem) => Box::pin(std::future::ready(respond(*problem, &id))),
        };
        Box::pin(async move {
            let response = response.await;
            entry.finish(&response);
            response
        })
    }

    /// The grant of a request's token, and the port on which the token was presented.
    fn presented_grant(&self, api: Api, parts: &Parts) -> Result<(Arc<Grant>, Api)> {
        let tokens = &self.context.tokens;
        let header = only(&parts.headers, &AUTHORIZATION)?;
        let port = parts.extensions.get().copied().unwrap_or(api);
        let wrapped = header
            .filter(|_| port == Api::Client)
            .and_then(|header| Credentials::unwrap(header.as_bytes(), tokens));
        let (port, header) = match &wrapped {
            Some(original) => (original.api, Some(original.header.as_bytes())),
            None => (port, header.map(http::HeaderValue::as_bytes)),
        };
        Ok((find_grant(tokens, port, header)?, port))
    }
}
