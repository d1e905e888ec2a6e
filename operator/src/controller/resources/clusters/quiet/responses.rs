//! The API server's responses about one cluster's watched objects.

use std::{collections::HashMap, sync::Arc, time::Duration};

use http::{Request, Response, StatusCode, Uri};
use hyper::body::Bytes;
use kube::{Client, client::Body};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use crate::labels;

/// Responses expire, because a watch that has to list again misses deletions.
const LIFETIME: Duration = Duration::from_secs(300);
/// Responses beyond these limits are not cached.
const TOTAL_BYTES: usize = 16 << 20;
const RESPONSE_BYTES: u32 = 256 << 10;

/// The memory that the caches of all clusters share.
#[derive(Clone)]
pub(super) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TOTAL_BYTES)))
    }
}

impl Budget {
    fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).ok().filter(|n| *n <= RESPONSE_BYTES)?;
        Arc::clone(&self.0).try_acquire_many_owned(bytes).ok()
    }
}

pub(super) struct Responses {
    by_uri: Mutex<HashMap<Uri, Cached>>,
    budget: Budget,
    /// The ConfigMap of `spec.app`, which is the only one whose changes reach this cluster.
    bundle: Option<String>,
}

struct Cached {
    status: StatusCode,
    body: Bytes,
    expires: Instant,
    _memory: OwnedSemaphorePermit,
}

impl Responses {
    pub fn new(budget: Budget, bundle: Option<String>) -> Self {
        Self {
            by_uri: Mutex::default(),
            budget,
            bundle,
        }
    }

    pub fn clear(&self) {
        *self.by_uri.lock() = HashMap::new();
    }

    /// Serves a GET request from the cache, or else from the API server.
    pub async fn get(&self, live: &Client, request: Request<Body>) -> kube::Result<Response<Body>> {
        let uri = request.uri().clone();
        let (status, body) = match self.cached(&uri) {
            Some(cached) => cached,
            None => {
                let response = live.send(request).await?;
                let status = response.status();
                let body = response.into_body().collect_bytes().await?;
                self.store(uri, status, &body);
                (status, body)
            }
        };
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status;
        Ok(response)
    }

    fn cached(&self, uri: &Uri) -> Option<(StatusCode, Bytes)> {
        let mut by_uri = self.by_uri.lock();
        by_uri.retain(|_, one| one.expires > Instant::now());
        by_uri.get(uri).map(|one| (one.status, one.body.clone()))
    }

    fn store(&self, uri: Uri, status: StatusCode, body: &[u8]) {
        if self.is_watched(&uri, status, body)
            && let Some(memory) = self.budget.reserve(body.len())
        {
            let cached = Cached {
                status,
                // A copy, because the original may share a larger read buffer.
                body: Bytes::copy_from_slice(body),
                expires: Instant::now() + LIFETIME,
                _memory: memory,
            };
            self.by_uri.lock().insert(uri, cached);
        }
    }

    /// Whether the operator would learn of a change to this response.
    fn is_watched(&self, uri: &Uri, status: StatusCode, body: &[u8]) -> bool {
        let segments: Vec<&str> = uri.path().split('/').collect();
        let query = uri.query().unwrap_or_default();
        let has_our_label = || {
            let object = serde_json::from_slice::<Value>(body).unwrap_or_default();
            object["metadata"]["labels"][labels::MANAGED_BY] == labels::MANAGER
        };
        match (status, segments.as_slice()) {
            (StatusCode::OK, [.., "namespaces", _, resource, name]) => match *resource {
                "flowerclusters" => true,
                "configmaps" => self.bundle.as_deref() == Some(*name),
                "statefulsets" | "services" | "serviceaccounts" | "poddisruptionbudgets" => {
                    has_our_label()
                }
                _ => false,
            },
            (StatusCode::OK, [.., "namespaces", _, "pods" | "persistentvolumeclaims"]) => {
                query.contains("labelSelector=")
            }
            (StatusCode::OK | StatusCode::FORBIDDEN, ["", "api", "v1", "nodes"]) => {
                query.contains("fieldSelector=")
            }
            // If the spec wants one of these, the reconciliation is about to create it.
            (StatusCode::NOT_FOUND, [.., "networkpolicies" | "podmonitors", _]) => true,
            _ => false,
        }
    }
}
