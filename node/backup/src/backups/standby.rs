//! The requests that make a group a standby, and promote it.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use anyhow::Result;
use flower_api::{
    backup::{
        Restore, Restored, Target,
        moved::{MarkMoved, Moved},
        standby::{Follow, FollowerStatus},
    },
    errors::{self, ErrorKind},
    partitions::MAX_GROUPS,
    wire::Problem,
};
use flower_group::{group::Group, users::tokens::Tokens};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio_util::sync::CancellationToken;

use crate::{
    archive::moved::STORE_LIMIT,
    backups::Backups,
    restore::download::Guarded,
    standby::{
        Standby,
        follower::Driver,
        peers::{Inspection, InspectionRequest},
        replica::Replica,
    },
};

impl Backups {
    /// Starts, updates or polls this node's follower.
    pub fn follow(
        &self,
        group: &Group,
        tokens: &Arc<Tokens>,
        call: Follow,
    ) -> Result<FollowerStatus, Problem> {
        let refused = |kind: ErrorKind, why: String| kind.titled("Standby refused").problem(why);
        let me = group.consensus.me();
        if call.group != me.group {
            let why = format!("this node is in group {}", me.group);
            return Err(refused(errors::WRONG_MEMBER, why));
        }
        check(&call).map_err(|why| errors::INVALID_ARGS.problem(why))?;
        let restore = self.restore.lock();
        let is_restoring = restore.as_ref().is_some_and(|(_, job)| job.is_running());
        if is_restoring || me.cluster().is_some() || group.consensus.view().installed().is_some() {
            let why = "this node has data or is restoring some; a standby needs an empty node";
            return Err(refused(errors::ALREADY_INITIALIZED, why.into()));
        }
        let mut slot = self.standby.lock();
        let standby = slot.get_or_insert_with(|| {
            let standby = Arc::new(Standby {
                env: group.env.clone(),
                call: watch::Sender::new(call.clone()),
                status: Mutex::default(),
                has_rival: false.into(),
                source_moved: Mutex::default(),
                replica: Arc::default(),
                stop: CancellationToken::new(),
                stopped: CancellationToken::new(),
            });
            let driver = Driver::new(&standby, &group.consensus, tokens);
            group.env.tasks.spawn_brief("standby", driver.run());
            standby
        });
        if *standby.call.borrow() != call {
            // Under the lock, so that the follower cannot publish a cut for the previous request.
            let mut status = standby.status.lock();
            status.cut = None;
            standby.call.send_replace(call);
        }
        Ok(standby.status())
    }

    pub(crate) fn follower_status(&self) -> Option<FollowerStatus> {
        self.standby.lock().as_ref().map(|standby| standby.status())
    }

    pub(crate) fn source_moved(&self) -> Option<Moved> {
        let standby = self.standby.lock().clone()?;
        standby.source_moved.lock().clone()
    }

    /// Responds to another group's follower.
    pub async fn inspect_follower(
        &self,
        question: InspectionRequest,
    ) -> Result<Inspection, Problem> {
        let standby = self.standby.lock().clone();
        let standby = standby.filter(|standby| question.is_for(&standby.call.borrow()));
        let inspection = match standby {
            Some(standby) => {
                let inspect =
                    move |replica: &mut Option<Replica>| question.respond(replica.as_mut()?);
                standby.on_disk(inspect).await.ok().flatten()
            }
            None => None,
        };
        inspection.ok_or_else(|| {
            let why = "it has not loaded a snapshot of the same source";
            errors::NOT_READY.problem(why).retryable()
        })
    }

    /// Why this node's follower must not be promoted at `target`. Without one, as after a restart,
    /// the state comes from the archive.
    pub(crate) fn promotion_obstacle(&self, target: Target) -> Option<String> {
        let standby = self.standby.lock().clone()?;
        let status = standby.status();
        if standby.has_rival.load(Relaxed) {
            return status.error;
        }
        let revision = status.revision?;
        let has_stopped = standby.call.borrow().promotion.is_some();
        (!has_stopped || target != Target::Revision(revision)).then(|| {
            format!(
                "the follower is at revision {revision}; ask all followers for a promotion until \
                 they return the same cut, and promote each at its revision there"
            )
        })
    }

    /// Stops the follower, if there is one. Returns its state if that is the one to restore.
    pub(crate) async fn stop_following(
        &self,
        call: &Restore,
    ) -> Result<Option<(Guarded<OwnedMutexGuard<()>>, Restored)>> {
        let Some(standby) = self.standby.lock().take() else {
            return Ok(None);
        };
        standby.stop.cancel();
        standby.stopped.cancelled().await;
        let (source, target) = (call.source.clone(), call.target);
        let take = move |slot: &mut Option<Replica>| {
            let is_wanted = |replica: &Replica| {
                source.as_ref() == Some(&replica.source)
                    && target == Target::Revision(replica.revision())
            };
            slot.take()
                .filter(is_wanted)
                .map(Replica::finish)
                .transpose()
        };
        standby.on_disk(take).await?
    }
}

fn check(call: &Follow) -> Result<(), String> {
    call.store.check()?;
    let is_address = |text: &String| {
        let parsed = text.parse::<http::uri::Authority>();
        !text.contains('@') && parsed.is_ok_and(|at| at.port().is_some())
    };
    let counts = call.group.0 as usize + 1..=MAX_GROUPS as usize;
    match counts.contains(&call.followers.len()) && call.followers.iter().all(is_address) {
        true => Ok(()),
        false => Err(format!(
            "followers must list one host:port for each group, and at most {MAX_GROUPS}"
        )),
    }
}

impl Backups {
    /// Cancels the promotion that this cluster has yielded to. Its other groups read the
    /// cancellation from the archive.
    pub async fn cancel_promotion(&self) -> Result<(), Problem> {
        self.check_enabled()?;
        let leader = self.required_leader()?;
        leader.promotions.cancel().await.map_err(|error| {
            errors::BACKUP_STORE_UNAVAILABLE
                .problem(format!("{error:#}"))
                .retryable()
        })
    }
}

impl Backups {
    /// Sets or clears the mark, for all groups.
    pub async fn mark_moved(&self, call: MarkMoved) -> Result<(), Problem> {
        let env = &self.archive()?.env;
        let leader = self.required_leader()?;
        let why = match env
            .within(STORE_LIMIT, leader.moved.write(call.moved))
            .await
        {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => format!("{error:#}"),
            None => format!("the backup store does not respond within {STORE_LIMIT:?}"),
        };
        Err(errors::BACKUP_STORE_UNAVAILABLE.problem(why).retryable())
    }
}
