//! The flags that select the node to call and the token to use.

use std::path::{Path, PathBuf};

use clap::{Args, builder::ArgPredicate};
use flower_api::admin::Endpoint;
use flower_group::users::tokens;
use flower_runtime::host::Host;

use super::{
    Failure,
    admin_client::AdminClient,
    client::{Api, TlsArgs},
};

/// Client API URL.
#[derive(Debug, Args)]
pub(super) struct ClientTarget {
    /// Client API URL.
    #[arg(
        long,
        env = "FLOWER_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:7700",
        default_value_if("tls_dir", ArgPredicate::IsPresent, "https://127.0.0.1:7700")
    )]
    url: String,
    /// Bearer token for the API.
    #[arg(
        long,
        env = "FLOWER_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    token: Option<String>,
    /// Token directory; without --token, the first token in its `client` file is used.
    #[arg(
        long,
        env = "FLOWER_AUTH_DIR",
        hide_env_values = true,
        value_name = "DIR"
    )]
    auth_dir: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArgs,
}

/// Admin API URL.
#[derive(Debug, Args)]
pub(super) struct AdminTarget {
    /// Admin API URL.
    #[arg(
        long,
        env = "FLOWER_ADMIN_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:7702",
        default_value_if("tls_dir", ArgPredicate::IsPresent, "https://127.0.0.1:7702")
    )]
    admin_url: String,
    /// Bearer token for the API.
    #[arg(
        long,
        env = "FLOWER_ADMIN_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    admin_token: Option<String>,
    /// Token directory; without --admin-token, the first token in its `admin` file is used.
    #[arg(
        long,
        env = "FLOWER_AUTH_DIR",
        hide_env_values = true,
        value_name = "DIR"
    )]
    auth_dir: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArgs,
}

impl ClientTarget {
    pub(super) fn api(&self) -> Result<Api, Failure> {
        let token = token(self.token.as_deref(), self.auth_dir.as_deref(), "client")?;
        let connector = self.tls.connector().map_err(Failure::here)?;
        Api::new(&self.url, token.as_deref(), &connector)
            .map_err(|e| Failure::here(format!("--url: {e}")))
    }
}

impl AdminTarget {
    pub(super) fn client(&self) -> Result<(AdminClient, Endpoint), Failure> {
        let token = token(
            self.admin_token.as_deref(),
            self.auth_dir.as_deref(),
            "admin",
        )?;
        let connector = self.tls.connector().map_err(Failure::here)?;
        // Validate here, so that the error names the flag instead of reporting an unreachable node.
        Api::new(&self.admin_url, token.as_deref(), &connector)
            .map_err(|e| Failure::here(format!("--admin-url: {e}")))?;
        Ok((
            AdminClient::new(token, connector),
            Endpoint(self.admin_url.clone()),
        ))
    }
}

fn token(given: Option<&str>, dir: Option<&Path>, file: &str) -> Result<Option<String>, Failure> {
    if let (None, Some(dir)) = (given, dir) {
        let path = dir.join(file);
        let bad = |why: String| Failure::here(format!("token file {}: {why}", path.display()));
        let text = Host::default()
            .read(&path)
            .map_err(|e| bad(e.to_string()))?;
        return Ok(tokens::tokens(&text).map_err(bad)?.into_iter().next());
    }
    Ok(given.filter(|token| !token.is_empty()).map(str::to_owned))
}
