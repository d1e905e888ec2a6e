//! What actions use outside the cluster: HTTP services, and the values of variables and secrets.

mod http_client;
mod variable_files;

pub use variable_files::parse_dotenv;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures::stream::BoxStream;

use super::{Env, Fut, ThreadId};
use crate::config::ActionSettings;
use http_client::HttpClient;

/// A response body, in chunks as they arrive. An error says why it ended early.
pub type ResponseBody = BoxStream<'static, Result<Bytes, String>>;

/// The body of a request.
pub enum RequestBody {
    /// All of it.
    Whole(Bytes),
    /// Chunks that are sent as they arrive. An error aborts the request.
    Stream(ResponseBody),
}

/// Variables by name, each with its value or the reason why that cannot be read.
pub type VariableValues = BTreeMap<String, Result<String, String>>;

/// The services and settings that an application's actions use.
pub trait External: Send + Sync {
    /// Sends one request, and resolves once the headers of its response have arrived. It follows no
    /// redirect and decodes nothing. An error must not include the URL, which may hold a credential.
    fn send(
        &self,
        request: http::Request<RequestBody>,
    ) -> Fut<'_, Result<http::Response<ResponseBody>, String>>;

    /// The current values of those of `names` that are set.
    fn variables(&self, names: Vec<String>) -> Fut<'_, VariableValues>;
}

impl Env {
    /// The network's own [`External`], or else the host's network and files.
    pub fn external(&self, options: &ActionSettings) -> Arc<dyn External> {
        self.net.external().unwrap_or_else(|| {
            Arc::new(RealExternal {
                env: self.clone(),
                client: HttpClient::new(self, options),
                variables: options.variables.as_deref().map(Arc::from),
            })
        })
    }
}

struct RealExternal {
    env: Env,
    client: HttpClient,
    variables: Option<Arc<std::path::Path>>,
}

impl External for RealExternal {
    fn send(
        &self,
        request: http::Request<RequestBody>,
    ) -> Fut<'_, Result<http::Response<ResponseBody>, String>> {
        Box::pin(self.client.send(request))
    }

    fn variables(&self, names: Vec<String>) -> Fut<'_, VariableValues> {
        Box::pin(async move {
            let Some(path) = self.variables.clone() else {
                return VariableValues::new();
            };
            let wanted = names.clone();
            let read = move || variable_files::read(&path, &wanted);
            let values = self.env.run_on(ThreadId::Files, read).await;
            values.unwrap_or_else(|gone| variable_files::unreadable(&names, &gone.to_string()))
        })
    }
}
