//! Waits for the operator, with progress on standard error.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::jiff::SignedDuration;

use crate::{cluster::Cluster, status};

#[derive(Clone, Copy, clap::Args)]
pub struct Wait {
    /// How long to wait for the result, such as 90s or 1h.
    #[arg(long, default_value = "30m", value_name = "DURATION")]
    timeout: SignedDuration,
    /// Return as soon as the request is made.
    #[arg(long)]
    no_wait: bool,
}

impl Wait {
    /// Polls until `pending` has no progress left to describe. Returns the word for the outcome.
    pub async fn until(
        self,
        mut pending: impl AsyncFnMut() -> Result<Option<String>>,
    ) -> Result<&'static str> {
        if self.no_wait {
            return Ok("requested");
        }
        let (start, mut shown) = (Instant::now(), String::new());
        while let Some(progress) = pending().await? {
            ensure!(
                start.elapsed() < self.timeout.unsigned_abs(),
                "timed out after {:#} ({progress}); the request stays in effect",
                self.timeout
            );
            if progress != shown {
                eprintln!("{progress}");
                shown = progress;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok("completed")
    }

    /// Like [`Self::until`], with the current cluster. The progress includes the operator's plan.
    pub async fn for_cluster(
        self,
        cluster: &Cluster,
        pending: impl Fn(&Cluster) -> Option<String>,
    ) -> Result<&'static str> {
        self.until(async || {
            Ok(match Cluster::find(&cluster.kubectl, &cluster.name).await {
                Ok(now) => pending(&now)
                    .map(|progress| status::join(&[&progress, &status::plan(now.status())], "; ")),
                Err(error) => Some(format!("{error:#}")),
            })
        })
        .await
    }
}
