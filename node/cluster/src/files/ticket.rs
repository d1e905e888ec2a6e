//! Keeps a long upload out of a new partition that has taken the name of its own. The ticket is a
//! receipt, because those move with their partition and survive its restore, but not its deletion.

use std::time::Duration;

use flower_api::{errors, wire::code};
use serde_json::json;

use super::{Result, rows::Rows};

/// A quicker upload needs no ticket, like any other request, and saves a write.
const DELAY: Duration = Duration::from_millis(200);

/// Runs `transfer`, and returns whether it has taken a ticket with this key.
pub(super) async fn issue_during(
    rows: &Rows,
    key: &str,
    transfer: impl Future<Output = Result<()>>,
) -> Result<bool> {
    let mut transfer = std::pin::pin!(transfer);
    let issue = async {
        rows.dispatcher.group.env.sleep(DELAY).await;
        rows.mutate("__files.begin", key, &json!({})).await
    };
    tokio::select! {
        biased;
        done = &mut transfer => done.map(|()| false),
        issued = issue => match issued {
            Err(problem) if problem.code == code::UNKNOWN_PARTITION => Err(problem),
            issued => transfer.await.map(|()| issued.is_ok()),
        },
    }
}

/// Fails unless the partition still has the ticket.
pub(super) async fn check(rows: &Rows, key: &str) -> Result<()> {
    if rows.receipt(key).await?.is_some() {
        return Ok(());
    }
    let detail = format!(
        "partition '{}' was deleted during the upload",
        rows.partition
    );
    Err(errors::UNKNOWN_PARTITION.problem(detail).into())
}
