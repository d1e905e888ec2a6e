//! Denies an end user's call by the application's declarations, before it is routed.

use axum::body::Body;
use flower_api::{access::unauthenticated, watch::Open, wire::Problem};
use flower_group::{workers::problems::no_application, write::prepare::cancel};

use super::calls::Call;
use crate::http::{access::rules::UserRequest, wire::body};

type Result<T> = std::result::Result<T, Box<Problem>>;

impl Call {
    /// Why the declarations deny this to an end user. Other callers are never denied here.
    pub(crate) fn denial(&self, wanted: &UserRequest<'_>) -> Result<Option<Box<Problem>>> {
        let caller = self.identity.caller();
        if !caller.is_end_user() {
            return Ok(None);
        }
        self.node()?;
        let denial = match self.port.access.rules(&self.partition)? {
            Some(rules) => rules.denial(&caller, wanted),
            None => Some(no_application()),
        };
        Ok(denial.map(Box::new))
    }

    /// The error for an anonymous request that is not allowed. It is the same whether or not the
    /// partition exists, so that nobody can list the tenants by trying names.
    pub(crate) async fn anonymous_denial(&self, body: &mut Body) -> Result<Option<Box<Problem>>> {
        let mut route = self.parts.uri.path().split('/').skip(4);
        match (route.next(), route.next()) {
            (Some("receipts"), _) => Err(no_receipts()),
            (Some("watch"), Some(_)) => self.denial(&UserRequest::Watch(&[])),
            (Some("watch"), None) => {
                let open: Open = self.peek(body).await?;
                self.denial(&UserRequest::Watch(&open.queries))
            }
            (Some("m"), _) if self.function()? == cancel::NAME => {
                let target: cancel::Target = self.peek(body).await?;
                self.denial(&UserRequest::Function(&target.name))
            }
            _ => self.denial(&UserRequest::Function(&self.function()?)),
        }
    }

    /// Parses the body and leaves it for the handler.
    async fn peek<T: serde::de::DeserializeOwned>(&self, body: &mut Body) -> Result<T> {
        let (bytes, _permit) = self.body(std::mem::take(body)).await?;
        *body = Body::from(bytes.clone());
        body::json(&bytes)
    }
}

pub(crate) fn no_receipts() -> Box<Problem> {
    Box::new(unauthenticated(
        "anonymous callers cannot read receipts; repeat the mutation with the same key",
    ))
}
