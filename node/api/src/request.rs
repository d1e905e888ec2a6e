//! The declaration of a request. A node's routing, policy and audit log follow from it, and so do
//! the clients. [`super::requests`] has those of the admin API.

use async_trait::async_trait;
use serde::{Serialize, de::DeserializeOwned};

use super::ending::Ending;
use crate::{
    admin::{AdminError, Endpoint},
    transport::{AdminRequest, AdminTransport, TimeoutClass},
};

/// A request of the admin API.
#[async_trait]
pub trait Request: Send + Sync + 'static {
    /// `()` if the body is ignored.
    type Body: Serialize + DeserializeOwned + Send + Sync;
    /// The body of a successful response.
    type Response: Serialize + DeserializeOwned;
    /// Its path, permissions and audited fields.
    const ROUTE: Route;
    /// How the work has ended, given a response with the status 200.
    const ENDING: fn(&Self::Response) -> Ending = |_| Ending::Ok;

    /// Its query string.
    fn query(&self) -> String {
        String::new()
    }

    /// The bytes that a transport sends.
    fn encode(&self, at: &Endpoint, body: &Self::Body) -> Result<AdminRequest, AdminError> {
        let mut request = AdminRequest::with(at, Self::ROUTE.path, Self::ROUTE.timeout, body)?;
        request.query = self.query();
        request.body.take_if(|_| Self::ROUTE.method == "GET");
        Ok(request)
    }

    /// Makes one attempt.
    async fn send<T: AdminTransport + ?Sized>(
        &self,
        transport: &T,
        at: &Endpoint,
        body: &Self::Body,
    ) -> Result<Self::Response, AdminError> {
        let request = self.encode(at, body)?;
        transport.exchange(at, request).await?.decoded(at)
    }
}

/// The tokens that may call a route.
#[derive(Debug, Clone, Copy)]
pub enum Allowed {
    /// Only the shared admin token, with which nodes call each other.
    Nodes,
    /// Only administrators.
    Admins,
    /// Administrators and readers.
    Readers,
    /// Administrators and clients.
    Clients,
    /// Administrators, readers and clients.
    AllRoles,
}

/// When a request of an administrator or a reader goes to the audit log.
#[derive(Debug, Clone, Copy)]
pub enum Logged {
    /// Whatever its outcome.
    Always,
    /// For routes that the operator polls with the shared token.
    IfNamed,
    /// Only if the token lacks the right.
    IfDenied,
}

/// The group that serves an admin request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The one that receives it.
    Local,
    /// That of the partition `_`.
    Root,
    /// That of the partition in `/v1/admin/p/{partition}/…`, or of `_` without that prefix.
    Partition,
}

/// What an admin request's body holds, which decides its size limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    /// A few fields.
    Small,
    /// The addresses of all groups.
    Addresses,
    /// The arguments of a function.
    Arguments,
    /// An application's source.
    Bundle,
    /// The body on the first line, and then lines of an export.
    Lines,
    /// A bundle and a batch of records.
    Largest,
}

/// The attributes of a request that are not types.
#[derive(Clone, Copy)]
pub struct Route {
    /// `GET` includes `HEAD`.
    pub method: &'static str,
    /// A segment in braces stands for any text.
    pub path: &'static str,
    /// Who may call it.
    pub allowed: Allowed,
    /// When it is audited.
    pub logged: Logged,
    /// Which group serves it.
    pub scope: Scope,
    /// Whether a follower passes it on to its leader.
    pub needs_leader: bool,
    /// What limits the size of its body.
    pub payload: Payload,
    /// How long a client waits for it.
    pub timeout: TimeoutClass,
    /// The audited fields of the body, separated by spaces: `a.b` for a nested one, `.` for the
    /// body itself, `#a` for the hash of a bundle, and `?a` for a query parameter. Of an object,
    /// only the keys are logged. No field may hold row values or secrets.
    pub asked: &'static str,
    /// The same for the response.
    pub result: &'static str,
}

impl Route {
    /// A request that is always logged.
    pub const fn new(method: &'static str, path: &'static str, allowed: Allowed) -> Self {
        Self {
            method,
            path,
            allowed,
            logged: Logged::Always,
            scope: Scope::Local,
            needs_leader: false,
            payload: Payload::Small,
            timeout: TimeoutClass::Long,
            asked: "",
            result: "",
        }
    }

    /// Changes when it is audited.
    pub const fn logged(self, logged: Logged) -> Self {
        Self { logged, ..self }
    }

    /// Changes which group serves it.
    pub const fn scope(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Makes a follower pass it on to its leader.
    pub const fn on_leader(mut self) -> Self {
        self.needs_leader = true;
        self
    }

    /// Changes the size limit of its body.
    pub const fn payload(self, payload: Payload) -> Self {
        Self { payload, ..self }
    }

    /// Changes how long a client waits.
    pub const fn timeout(self, timeout: TimeoutClass) -> Self {
        Self { timeout, ..self }
    }

    /// Names the audited fields of its body and of its response.
    pub const fn audit(mut self, asked: &'static str, result: &'static str) -> Self {
        self.asked = asked;
        self.result = result;
        self
    }
}

/// A request for status, which is logged only if it is denied.
pub const fn status(path: &'static str) -> Route {
    Route::new("GET", path, Allowed::Readers).logged(Logged::IfDenied)
}

/// A `POST` request that is always logged.
pub const fn post(path: &'static str, allowed: Allowed) -> Route {
    Route::new("POST", path, allowed)
}
