//! Waiting for a FlowerCluster condition.

use anyhow::{Context, Result, ensure};

use crate::cluster::condition;
use crate::flower::Flower;
use crate::progress::wait_for;

/// Waits until a condition has this reason and its message contains `text`.
pub async fn reported(flower: &Flower, kind: &str, reason: &str, text: &str) -> Result<()> {
    wait_for(&format!("{kind} reports {reason}"), || async {
        let object = flower.object().await?;
        let found = condition(&object, kind).context("the condition is absent")?;
        let message = found["message"].as_str().unwrap_or_default();
        ensure!(
            found["reason"] == reason && message.contains(text),
            "{found}"
        );
        Ok(())
    })
    .await
}
