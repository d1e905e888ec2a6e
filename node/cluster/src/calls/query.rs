//! Queries, which any member of the partition's group serves.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{GroupId, Revision, access::Caller, logs::Kind, wire::ReadClass};
use flower_group::{
    read::{
        QueryResult,
        query::{Etag, Key, canonical, is_canonical, is_named},
    },
    workers::{FinishedCall, Report},
};
use flower_runtime::net::{names, permit::MemoryPermit, problem::malformed, scoped::scoped};
use http::{HeaderValue, Method, StatusCode, header};

use super::{
    Attempt, Attempts, Call, Dispatcher, Operation, Routed, function_name,
    remote::{field, problem_of},
    rules::UserRequest,
};
use crate::protocol::Result;

/// A query with its arguments.
pub struct Query<'a> {
    name: &'a str,
    args: Arc<str>,
    class: ReadClass,
    /// The `If-None-Match` headers, which name the results that the caller has.
    pub known: Vec<HeaderValue>,
    /// The memory permit of its arguments.
    pub permit: MemoryPermit,
}

/// The result of a query.
pub struct Queried {
    /// JSON; `None` if the caller has it.
    pub result: Option<Bytes>,
    /// The result's ETag.
    pub etag: Etag,
    /// The revision that it reflects.
    pub revision: Revision,
    /// The hash of the deployment that has run.
    pub deployment: Arc<str>,
    /// How it was served.
    pub class: ReadClass,
    /// For an action, when the previous partition with this name was deleted.
    pub predecessor_ms: Option<u64>,
}

impl<'a> Query<'a> {
    /// `args` is valid JSON.
    pub fn new(name: &'a str, args: &str, class: ReadClass) -> Result<Self> {
        let wrong = |why| malformed(format!("the arguments are wrong: {why}"));
        Ok(Self {
            name: function_name(name)?,
            args: match is_canonical(args) {
                true => args.into(),
                false => canonical(args).map_err(wrong)?.into(),
            },
            class,
            known: Vec::new(),
            permit: MemoryPermit::default(),
        })
    }

    /// The text that the function will be given.
    pub fn args(&self) -> &str {
        &self.args
    }

    async fn evaluate(&self, attempts: &Attempts<'_>, class: ReadClass) -> Result<QueryResult> {
        let (group, call, name) = (&attempts.dispatcher.group, attempts.call, self.name);
        if !call.is_on_admin_port() {
            group.admit_read(class, attempts.deadline).await?;
        }
        let count = || group.gate().call(call.partition.name(), &call.caller);
        let counts_if_allowed = call.caller == Caller::Action && self.is_anonymous_file_access();
        if !counts_if_allowed {
            count()?;
        }
        let key = Key::new(call.partition, name, self.args.clone()).for_caller(call.caller.clone());
        let observer = group.workers.observer();
        let reply = match group.reader.cached(call.partition, &key, class) {
            Some(reply) => {
                observer.count(Kind::Query, name, false, None, Duration::ZERO);
                if observer.has_readers() {
                    self.log_hit(attempts);
                }
                reply
            }
            None => {
                let started = group.now();
                let query = (group.reader).query_key(&key, &self.permit, class, attempts.deadline);
                let reply = scoped(call.log_scope("q", name), Box::pin(query).as_mut()).await;
                let code = reply.as_ref().err().map(|problem| &*problem.code);
                observer.count(Kind::Query, name, false, code, group.now() - started);
                let meters = group.workers.meters();
                reply.inspect_err(|problem| meters.failed(call.partition.name(), problem))?
            }
        };
        if counts_if_allowed && reply.result != "null" {
            count()?;
        }
        Ok(reply)
    }

    /// Whether it applies a file's rule to an anonymous caller. Anyone can cause that in any
    /// partition, so a refusal must not use up the tenant's calls.
    fn is_anonymous_file_access(&self) -> bool {
        matches!(self.name, "__files.open" | "__files.check")
            && flower_api::plain::value(&self.args).is_ok_and(|args| args["caller"] == "anonymous")
    }

    fn log_hit(
        &self,
        Attempts {
            dispatcher, call, ..
        }: &Attempts<'_>,
    ) {
        let ended = FinishedCall {
            kind: Kind::Query,
            partition: call.partition.name(),
            function: self.name,
            scope: &call.log_scope("q", self.name),
            duration: Duration::ZERO,
            problem: None,
            cached: true,
        };
        let report = Report {
            caller: call.caller.clone(),
            ..Report::default()
        };
        dispatcher
            .group
            .workers
            .observer()
            .evaluated(&ended, report);
    }
}

impl Operation for Query<'_> {
    type Reply = Queried;

    const WRITES: bool = false;

    async fn here(&mut self, attempts: &mut Attempts<'_>) -> Attempt<Queried> {
        let Attempts {
            dispatcher, call, ..
        } = *attempts;
        let mut class = self.class;
        if let ReadClass::Session { min } = &mut class {
            *min = dispatcher.group.session_floor(*min);
        }
        let reply = self.evaluate(attempts, class).await;
        // Only now, because the read may have brought this node up to date.
        let predecessor_ms = match call.is_action() {
            true => dispatcher.check_reuse(call.partition, call.issued_ms)?,
            false => attempts.check_token().map(|()| None)?,
        };
        let reply = reply?;
        // A header that is not printable text matches no result.
        let mut known = self.known.iter().filter_map(|value| value.to_str().ok());
        Ok(Queried {
            result: (!known.any(|tags| is_named(tags, reply.etag))).then_some(reply.result),
            etag: reply.etag,
            revision: reply.revision,
            deployment: reply.deployment,
            class,
            predecessor_ms,
        })
    }

    async fn there(&mut self, attempts: &mut Attempts<'_>, group: GroupId) -> Attempt<Queried> {
        let args = Bytes::copy_from_slice(self.args.as_bytes());
        let request = attempts.call.request(Method::POST, ("q", self.name), args);
        let mut request = request.with(names::READ, self.class.to_string());
        for tags in &self.known {
            request = request.with(header::IF_NONE_MATCH, tags);
        }
        let response = attempts.cross(group, request, false).await?;
        let is_known = response.status == StatusCode::NOT_MODIFIED;
        if !is_known && !response.status.is_success() {
            return Err(problem_of(&response).into());
        }
        Ok(Queried {
            etag: field(&response, header::ETAG)?,
            revision: Revision(field(&response, names::REVISION)?),
            deployment: field::<String>(&response, names::DEPLOYMENT)?.into(),
            class: field(&response, names::READ_SERVED)?,
            predecessor_ms: (response.header(names::PREDECESSOR_MS.as_str()))
                .and_then(|ms| ms.parse().ok()),
            result: (!is_known).then_some(response.body),
        })
    }
}

impl Dispatcher {
    /// Runs a query.
    pub fn query<'a>(
        &'a self,
        call: &'a Call<'a>,
        query: &'a mut Query<'_>,
    ) -> impl Future<Output = Routed<Queried>> + Send {
        let denial = self.early_denial(call, &UserRequest::Function(query.name));
        self.run(call, query, denial)
    }
}
