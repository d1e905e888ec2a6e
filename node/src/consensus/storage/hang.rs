//! A leader whose volume hangs: a flush of its log neither ends nor fails. Its signs of life need no
//! disk, so that the others go on following it, while it applies nothing more and answers nobody.
//! It hands over, which needs no disk either. Looks are counted, and not time: a process that was
//! stopped has not waited for its volume.

use std::{sync::atomic::Ordering, time::Duration};

use crate::{
    consensus::{Consensus, report::is_alone},
    env::Fatal,
};

const EVERY: Duration = Duration::from_secs(1);
/// The volume hangs when so many looks have met the same flush. After as many more the leader tries
/// to hand over again …
const HANGS: u32 = 5;
/// … and after so many it ends: without its disk it cannot even learn that another one leads.
const ENDS: u32 = 60;
/// An attempt to hand over takes no longer.
const ATTEMPT: Duration = Duration::from_secs(10);

impl Consensus {
    /// Whether this node led others when its volume stopped answering, and it still does not: who
    /// leads now it cannot know.
    pub fn hangs(&self) -> bool {
        self.0.hangs.load(Ordering::Relaxed)
    }

    fn leads_others(&self) -> bool {
        self.elected().is_some() && !is_alone(&self.metrics())
    }
}

/// Looks at the log's flushes until the node stops.
pub(crate) async fn watch(consensus: Consensus) -> Result<(), Fatal> {
    let env = &consensus.0.env;
    let mut last = None;
    let mut looks: u32 = 0;
    loop {
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            () = env.tick(EVERY) => {}
        }
        let flush = consensus.0.log.awaited();
        looks = match flush.is_some() && flush == last {
            true => looks + 1,
            false => 0,
        };
        last = flush;
        let hangs = looks >= HANGS && consensus.leads_others();
        consensus.0.hangs.store(hangs, Ordering::Relaxed);
        if !hangs || !looks.is_multiple_of(HANGS) {
            continue;
        }
        if looks >= ENDS {
            return Err(Fatal::new(
                "the log has not been flushed for more than a minute because the volume is \
                 unresponsive; check the disk",
            ));
        }
        tracing::warn!("the volume is unresponsive; giving up leadership");
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            _ = consensus.hand_over() => {}
            () = env.sleep(ATTEMPT) => {}
        }
    }
}
