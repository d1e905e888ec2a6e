//! Keeps the keys of cursors in step with the peer secrets.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::{Env, Fatal};

use crate::{read::query::Queries, users::tokens::Tokens, workers::Workers};

/// Follows a rotation. Cached results go, because their cursors would soon be unreadable.
pub(super) async fn follow_secrets(
    env: Env,
    tokens: Arc<Tokens>,
    workers: Workers,
    queries: Queries,
) -> Result<(), Fatal> {
    let longest = Duration::from_millis(workers.limits().wall_ms);
    let mut settling = false;
    loop {
        settling = tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            () = tokens.peer_secrets_changed() => true,
            // Evaluations that ran during the change have cached their results by then.
            () = env.sleep(longest), if settling => false,
        };
        workers.set_cursor_secrets(&tokens.peer_secrets());
        queries.registry().clear_cache();
    }
}
