//! Implements the admin API on top of any transport. Paths, encodings and response handling are
//! defined here; a transport only sends bytes and enforces timeouts.

use async_trait::async_trait;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    admin::{
        AddLearner, AdminApi, AdminError, Bootstrap, Deploy, Deployed, Done, Endpoint, Fork,
        OfMember, Preconditions,
    },
    backup::{
        self, Job, Restore, TakeBackup, moved,
        standby::{Follow, FollowerStatus},
    },
    capacity::{Compact, LowerMemory, Tune},
    partitions::SetGroups,
    report::{Identity, Report},
    request::Request,
    requests,
    wire::Problem,
};

/// The number of characters shown of a malformed response.
const SHOWN: usize = 200;

/// A request's timeout class. The transport chooses the durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeoutClass {
    /// A read, which a healthy node serves at once.
    Read,
    /// A change waits for a commit.
    Change,
    /// A deployment, which may build indexes, or a stop, which waits for a leadership transfer.
    Long,
}

/// One request.
#[derive(Debug, Clone)]
pub struct AdminRequest {
    /// One of [`crate::admin::path`].
    pub path: &'static str,
    /// The JSON body of a `POST`; `None` for a `GET`.
    pub body: Option<Vec<u8>>,
    /// The timeout class.
    pub patience: TimeoutClass,
}

impl AdminRequest {
    /// A `GET` request.
    pub fn get(path: &'static str) -> Self {
        Self {
            path,
            body: None,
            patience: TimeoutClass::Read,
        }
    }

    /// A `POST` request without parameters.
    pub fn post(path: &'static str, timeout_class: TimeoutClass) -> Self {
        Self {
            path,
            body: Some(Vec::new()),
            patience: timeout_class,
        }
    }

    /// A `POST` request with a JSON body.
    ///
    /// # Errors
    /// `Garbled`, when it cannot be written as JSON.
    pub fn with(
        at: &Endpoint,
        path: &'static str,
        timeout_class: TimeoutClass,
        call: &impl Serialize,
    ) -> Result<Self, AdminError> {
        let body = serde_json::to_vec(call).map_err(|error| garbled(at, error.to_string()))?;
        Ok(Self {
            path,
            body: Some(body),
            patience: timeout_class,
        })
    }
}

/// A complete response.
#[derive(Debug, Clone)]
pub struct AdminResponse {
    /// HTTP status.
    pub status: u16,
    /// Body.
    pub body: Vec<u8>,
}

impl AdminResponse {
    /// The body of a successful response.
    ///
    /// # Errors
    /// If the node rejected the call or the response is malformed.
    pub fn accepted(self, at: &Endpoint) -> Result<Vec<u8>, AdminError> {
        if (200..300).contains(&self.status) {
            return Ok(self.body);
        }
        Err(self.refusal(at))
    }

    /// The error in an unsuccessful response.
    pub fn refusal(&self, at: &Endpoint) -> AdminError {
        match serde_json::from_slice::<Problem>(&self.body) {
            Ok(problem) => AdminError::Refused(Box::new(problem)),
            Err(_) => {
                let text = String::from_utf8_lossy(&self.body);
                let shown: String = text.chars().take(SHOWN).collect();
                garbled(at, format!("HTTP status {}: {shown}", self.status))
            }
        }
    }

    /// Decodes the body of a successful response.
    ///
    /// # Errors
    /// If the node rejected the call or the response is malformed.
    pub fn decoded<T: DeserializeOwned>(self, at: &Endpoint) -> Result<T, AdminError> {
        let body = self.accepted(at)?;
        serde_json::from_slice(&body).map_err(|error| garbled(at, error.to_string()))
    }
}

fn garbled(at: &Endpoint, why: String) -> AdminError {
    AdminError::Garbled {
        endpoint: at.0.clone(),
        why,
    }
}

/// Sends authenticated requests to nodes, without retries.
#[async_trait]
pub trait AdminTransport: Send + Sync {
    /// Sends one request and reads the whole response, regardless of its status.
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError>;
}

#[async_trait]
impl<O: AdminTransport + ?Sized> AdminApi for O {
    async fn identity(&self, at: &Endpoint) -> Result<Identity, AdminError> {
        requests::GetIdentity.send(self, at, &()).await
    }
    async fn report(&self, at: &Endpoint) -> Result<Report, AdminError> {
        requests::GetReport.send(self, at, &()).await
    }
    async fn bootstrap(&self, at: &Endpoint, call: &Bootstrap) -> Result<Done, AdminError> {
        requests::Bootstrap.send(self, at, call).await
    }
    async fn add_learner(&self, at: &Endpoint, call: &AddLearner) -> Result<Done, AdminError> {
        requests::AddLearner.send(self, at, call).await
    }
    async fn promote(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        requests::Promote.send(self, at, call).await
    }
    async fn remove(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        requests::Remove.send(self, at, call).await
    }
    async fn transfer(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        requests::Transfer.send(self, at, call).await
    }
    async fn formed(&self, at: &Endpoint, fence: &Preconditions) -> Result<Done, AdminError> {
        requests::MarkFormed.send(self, at, fence).await
    }
    async fn release_app(&self, at: &Endpoint, fence: &Preconditions) -> Result<Done, AdminError> {
        requests::ReleaseApp.send(self, at, fence).await
    }
    async fn fork(&self, at: &Endpoint, call: &Fork) -> Result<Done, AdminError> {
        requests::Fork.send(self, at, call).await
    }
    async fn catch_up(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        requests::CatchUp.send(self, at, call).await
    }
    async fn compact(&self, at: &Endpoint, call: &Compact) -> Result<Done, AdminError> {
        requests::Compact.send(self, at, call).await
    }
    async fn scrub(
        &self,
        at: &Endpoint,
        call: &crate::integrity::Scrub,
    ) -> Result<Done, AdminError> {
        requests::Scrub.send(self, at, call).await
    }
    async fn tune(&self, at: &Endpoint, call: &Tune) -> Result<Done, AdminError> {
        requests::Tune.send(self, at, call).await
    }
    async fn lower_memory(&self, at: &Endpoint, call: &LowerMemory) -> Result<Done, AdminError> {
        requests::LowerMemory.send(self, at, call).await
    }

    async fn set_groups(&self, at: &Endpoint, call: &SetGroups) -> Result<Done, AdminError> {
        requests::SetGroups.send(self, at, call).await
    }
    async fn backup(&self, at: &Endpoint, call: &TakeBackup) -> Result<Job, AdminError> {
        requests::TakeBackup.send(self, at, call).await
    }
    async fn pin_snapshot(
        &self,
        at: &Endpoint,
        call: &backup::kept::PinSnapshot,
    ) -> Result<Job, AdminError> {
        requests::PinSnapshot.send(self, at, call).await
    }
    async fn set_schedules(
        &self,
        at: &Endpoint,
        call: &backup::Schedules,
    ) -> Result<Done, AdminError> {
        requests::SetSchedules.send(self, at, call).await
    }
    async fn mark_moved(&self, at: &Endpoint, call: &moved::MarkMoved) -> Result<Done, AdminError> {
        requests::MarkMoved.send(self, at, call).await
    }
    async fn restore(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        requests::Restore.send(self, at, call).await
    }
    async fn rejoin(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        requests::Rejoin.send(self, at, call).await
    }
    async fn archives(
        &self,
        at: &Endpoint,
        call: &backup::ListArchives,
    ) -> Result<backup::Archives, AdminError> {
        requests::ListArchives.send(self, at, call).await
    }
    async fn follow(&self, at: &Endpoint, call: &Follow) -> Result<FollowerStatus, AdminError> {
        requests::Follow.send(self, at, call).await
    }
    async fn promote_standby(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        requests::PromoteStandby.send(self, at, call).await
    }
    async fn deploy(&self, at: &Endpoint, call: &Deploy) -> Result<Deployed, AdminError> {
        requests::Deploy.send(self, at, call).await
    }
    async fn deploy_partial(&self, at: &Endpoint, call: &Deploy) -> Result<Deployed, AdminError> {
        requests::DeployPartial.send(self, at, call).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_response(status: u16, body: &str) -> AdminResponse {
        AdminResponse {
            status,
            body: body.into(),
        }
    }

    #[test]
    fn distinguishes_rejections_from_malformed_responses() {
        let at = Endpoint("http://h:1".into());
        let done = new_response(200, r#"{"configuration":null}"#).decoded::<Done>(&at);
        assert!(done.is_ok(), "{done:?}");
        let problem = Problem::new(409, "stale-configuration", "Stale", "planned long ago");
        let text = serde_json::to_string(&problem).unwrap();
        let refused = new_response(409, &text).decoded::<Done>(&at).unwrap_err();
        assert_eq!(refused.code(), Some("stale-configuration"));
        let page = new_response(502, "<html>").accepted(&at).unwrap_err();
        assert!(matches!(page, AdminError::Garbled { .. }), "{page}");
        assert!(page.to_string().contains("502"), "{page}");
        let short = new_response(200, "{").decoded::<Done>(&at).unwrap_err();
        assert!(matches!(short, AdminError::Garbled { .. }), "{short}");
    }
}
