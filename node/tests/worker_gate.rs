//! Keeps the jobs of an in-process node waiting.

use std::{sync::mpsc, time::Duration};

use flower_group::workers::Purpose;
use tokio::sync::oneshot;

use crate::support::TestNode;

/// Occupies a node's only worker for one purpose until it is dropped. The node's time limit for
/// calls applies.
pub struct WorkerGate {
    _release: mpsc::Sender<()>,
}

impl WorkerGate {
    pub async fn close(node: &TestNode, purpose: Purpose) -> Self {
        Self::close_after(None, node, purpose).await
    }

    /// Lets the jobs run that are waiting now, and closes again.
    pub async fn admit_waiting(self, node: &TestNode, purpose: Purpose) -> Self {
        Self::close_after(Some(self), node, purpose).await
    }

    async fn close_after(previous: Option<Self>, node: &TestNode, purpose: Purpose) -> Self {
        let (release, released) = mpsc::channel::<()>();
        let (begin, begun) = oneshot::channel();
        let workers = node.running.service().unwrap().group.workers.clone();
        let deadline = node.env.clock.mono() + Duration::from_secs(3_600);
        let mut job = Box::pin(async move {
            let job = workers.run(purpose, None, deadline, move |_, _| {
                begin.send(()).unwrap();
                let _ = released.recv();
            });
            job.await
        });
        // The first poll queues the job.
        assert!(futures::poll!(&mut job).is_pending());
        tokio::spawn(job);
        drop(previous);
        begun.await.unwrap();
        Self { _release: release }
    }
}
