//! Runs `kubectl`, so that every kubeconfig feature and credential plugin works unchanged.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::process::Command;

/// The error for a `kubectl` that does not start.
pub const MISSING: &str = "cannot run kubectl; check that it is on PATH";

#[derive(Clone, Default, clap::Args)]
pub struct Kubectl {
    /// The cluster's namespace [default: that of the context].
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// The kubeconfig context.
    #[arg(long, global = true)]
    context: Option<String>,
    /// The kubeconfig file.
    #[arg(long, global = true, value_name = "PATH")]
    kubeconfig: Option<String>,
    /// A Secret whose key `token` holds a named token, to use instead of the cluster's shared tokens.
    #[arg(long, global = true, value_name = "NAME")]
    pub token_secret: Option<String>,
}

impl Kubectl {
    /// A command that is killed when its handle is dropped.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        for (flag, value) in [
            ("namespace", &self.namespace),
            ("context", &self.context),
            ("kubeconfig", &self.kubeconfig),
        ] {
            command.args(value.as_ref().map(|value| format!("--{flag}={value}")));
        }
        command
            .args(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    /// Runs a command and returns its output.
    pub async fn run(&self, args: &[&str]) -> Result<String> {
        let output = self.command(args).output().await.context(MISSING)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "kubectl {} failed: {}",
            args[0],
            errors.trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `kubectl get`.
    pub async fn get(&self, args: &[&str]) -> Result<Value> {
        let output = self
            .run(&[&["get", "--output=json"], args].concat())
            .await?;
        serde_json::from_str(&output).context("kubectl printed invalid JSON")
    }
}

/// A string field; empty if it is absent.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A list field; empty if it is absent.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// An object's name.
pub fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// Whether an object's deletion has been requested.
pub fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}
