//! What carries the admin API's requests. A transport only sends bytes and enforces timeouts.

use async_trait::async_trait;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    admin::{AdminError, Endpoint},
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
    /// The query string.
    pub query: String,
    /// The JSON body of a `POST`; `None` for a `GET`.
    pub body: Option<Vec<u8>>,
    /// The timeout class.
    pub patience: TimeoutClass,
}

impl AdminRequest {
    /// The path with the query string.
    pub fn target(&self) -> String {
        match self.query.as_str() {
            "" => self.path.to_owned(),
            query => format!("{}?{query}", self.path),
        }
    }

    /// A `GET` request.
    pub fn get(path: &'static str) -> Self {
        Self {
            path,
            query: String::new(),
            body: None,
            patience: TimeoutClass::Read,
        }
    }

    /// A `POST` request without parameters.
    pub fn post(path: &'static str, timeout_class: TimeoutClass) -> Self {
        Self {
            path,
            query: String::new(),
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
            query: String::new(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::Done;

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
