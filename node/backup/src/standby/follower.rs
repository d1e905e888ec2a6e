//! Carries out the steps that [`decide`] chooses, and publishes the end of each round.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use flower_api::{ClusterId, GroupId, Revision, backup::standby::Follow};
use flower_group::users::tokens::Tokens;
use flower_raft::Consensus;
use flower_runtime::env::Mono;
use flower_store::sabotage::reach;

use super::{
    Standby,
    decide::{
        CHECK_INTERVAL, Comparison, Failure, Memory, Observed, Outcome, Positions, ReplicaState,
        Report, Start, Step, decide,
    },
    peers::{PAGE, Peers},
    reader::{Reader, Unreadable, unreadable},
    replica::Replica,
};
use crate::archive::{
    catalog, moved,
    promotion::{Promotions, Rival},
};

/// How often it looks whether the source has left the archive.
const MARK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Driver {
    standby: Arc<Standby>,
    reader: Reader,
    memory: Memory,
    /// When the next look for that mark is due, unless the request is no longer this one.
    mark_due: Option<(Mono, Follow)>,
}

fn observe<T>(slot: &mut Option<Result<T, Failure>>, result: Result<T>) {
    *slot = Some(result.map_err(|error| match format!("{error:#}") {
        why if error.is::<Unreadable>() => Failure::Unreadable(why),
        why if error.is::<Rival>() => Failure::Rival(why),
        why => Failure::Other(why),
    }));
}

impl Driver {
    pub fn new(standby: &Arc<Standby>, consensus: &Consensus, tokens: &Arc<Tokens>) -> Self {
        Self {
            standby: standby.clone(),
            reader: Reader::new(standby, consensus, Peers::new(&standby.env, tokens)),
            memory: Memory::default(),
            mark_due: None,
        }
    }

    pub async fn run(mut self) {
        let standby = self.standby.clone();
        let work = async {
            standby
                .stop
                .run_until_cancelled(self.keep_following())
                .await;
            standby.stopped.cancel();
            self.keep_fencing().await;
        };
        tokio::select! {
            () = standby.env.tasks.stopping() => standby.stopped.cancel(),
            () = work => {}
        }
    }

    fn now(&self) -> Mono {
        self.standby.env.clock.mono()
    }

    async fn keep_following(&mut self) {
        let mut calls = self.standby.call.subscribe();
        let mut is_redirected = false;
        loop {
            let call = calls.borrow_and_update().clone();
            let is_other = |new: &Follow| (&new.store, &new.source) != (&call.store, &call.source);
            let mut changes = calls.clone();
            let report = tokio::select! {
                biased;
                true = async { changes.wait_for(is_other).await.is_ok() } => None,
                report = self.round(&call, is_redirected) => Some(report),
            };
            if let Some(report) = report {
                let pause = report.pause;
                self.read_mark(&call, report.has_caught_up).await;
                self.publish(&call, report);
                self.standby.env.within(pause, calls.changed()).await;
            }
            is_redirected = is_other(&calls.borrow());
        }
    }

    fn replica(&self) -> Option<ReplicaState> {
        self.reader.cursor.as_ref().map(|cursor| ReplicaState {
            source: cursor.source.clone(),
            timeline: cursor.timeline,
            index: cursor.progress.index,
            closed_for: cursor.progress.closed_for,
        })
    }

    async fn round(&mut self, call: &Follow, is_redirected: bool) -> Report {
        if is_redirected || self.memory.is_stalled() {
            self.reader.disconnect();
        }
        let start = Start {
            at: self.now(),
            group: call.group,
            promotion: call.promotion,
            is_redirected,
            replica: self.replica(),
        };
        let before = self.memory.clone();
        let mut seen = Observed::default();
        loop {
            seen.now = self.now();
            seen.replica = self.replica();
            let (step, memory) = decide(&before, &start, &seen);
            self.memory = memory;
            match step {
                Step::FindSource => observe(&mut seen.source, self.find_source(call).await),
                Step::Load(source) => observe(&mut seen.loaded, self.load(call, source).await),
                Step::ForgetGoal => {
                    if let Some(cursor) = &mut self.reader.cursor {
                        cursor.goal = None;
                    }
                    seen.goal_forgotten = Some(());
                }
                Step::Replay => observe(&mut seen.replay, self.reader.replay(call).await),
                Step::FindNewerTimeline => {
                    observe(&mut seen.newer_timeline, self.newer_timeline(call).await);
                }
                Step::SkipAhead => observe(&mut seen.skipped, self.reader.skip_ahead(call).await),
                Step::Withdraw => observe(&mut seen.withdrawn, self.withdraw(call).await),
                Step::Claim => observe(&mut seen.claim, self.claim(call).await),
                Step::Survey => observe(&mut seen.comparison, self.survey(call).await),
                Step::Compare(at) => observe(&mut seen.comparison, self.compare(call, at).await),
                Step::Rewind(to) => observe(&mut seen.rewound, self.rewind(call, to).await),
                Step::Finish(report) => return report,
            }
        }
    }

    /// A known mark stays until the replica has caught up with an archive that has none, because
    /// the replica also outlasts a change to a store that is wrong or down.
    async fn read_mark(&mut self, call: &Follow, has_caught_up: bool) {
        let is_recent = |(due, last): &(Mono, Follow)| self.now() < *due && last == call;
        if self.reader.cursor.is_none() || self.mark_due.as_ref().is_some_and(is_recent) {
            return;
        }
        let reader = &mut self.reader;
        let read = async {
            let source = reader.cursor()?.source.clone();
            moved::read(&reader.root(call).await?, &source).await
        };
        if let Some(Ok(moved)) = self.standby.env.within(moved::STORE_LIMIT, read).await
            && (moved.is_some() || has_caught_up)
        {
            *self.standby.source_moved.lock() = moved;
        }
        self.mark_due = Some((self.now() + MARK_INTERVAL, call.clone()));
    }

    fn publish(&self, call: &Follow, report: Report) {
        if self.memory.is_incomplete() {
            reach("standby promoted without the end of its archive");
        }
        let (cut, waiting, failure) = match report.outcome {
            Outcome::Following => (None, None, None),
            Outcome::Waiting(why) => (None, Some(why), None),
            Outcome::Stopped(cut, why) => (Some(cut), why, None),
            Outcome::Failed(failure) => (None, None, Some(failure)),
        };
        let status = &mut *self.standby.status.lock();
        status.forceable = matches!(failure, Some(Failure::Unreadable(_)));
        let has_rival = matches!(failure, Some(Failure::Rival(_)));
        self.standby.has_rival.store(has_rival, Relaxed);
        let error = failure.map(|failure| failure.to_string());
        match (&status.error, &error) {
            (None, Some(error)) => warn!(error, "following the archive failed; will retry"),
            (Some(_), None) => info!("following the archive resumed"),
            _ => {}
        }
        status.error = error;
        status.waiting = waiting;
        status.cut = cut.filter(|_| *self.standby.call.borrow() == *call);
        status.warnings = report.warnings;
        status.caught_up |= report.has_caught_up;
    }

    async fn find_source(&mut self, call: &Follow) -> Result<ClusterId> {
        // A cancelled download may have left a replica.
        if self.reader.cursor.is_none() {
            self.reader.discard().await?;
        }
        let root = self.reader.root(call).await?;
        catalog::find_source(&root, call.source.as_ref(), &call.cluster).await
    }

    async fn load(&mut self, call: &Follow, source: ClusterId) -> Result<()> {
        self.reader.discard().await?;
        self.reader.load(call, source, None).await
    }

    async fn newer_timeline(&mut self, call: &Follow) -> Result<Option<u32>> {
        let newest = self.reader.newest_timeline(call).await?;
        Ok((newest > self.reader.cursor()?.timeline).then_some(newest))
    }

    async fn promotions(&mut self, call: &Follow) -> Result<Promotions> {
        let root = self.reader.root(call).await?;
        Ok(Promotions::of(&root, &self.reader.cursor()?.source))
    }

    async fn withdraw(&mut self, call: &Follow) -> Result<()> {
        let promotions = self.promotions(call).await?;
        promotions.withdraw(&call.cluster).await.map_err(unreadable)
    }

    async fn claim(&mut self, call: &Follow) -> Result<Option<u64>> {
        let promotions = self.promotions(call).await?;
        if call.group != GroupId(0) {
            let current = promotions.current().await.map_err(unreadable)?;
            return Ok(current
                .filter(|promotion| promotion.standby == call.cluster)
                .map(|promotion| promotion.id));
        }
        let groups = self.reader.cursor()?.progress.groups;
        ensure!(
            groups as usize <= call.followers.len(),
            "the source has {groups} groups, and each needs a follower"
        );
        let claimed = promotions
            .claim(&call.cluster, self.standby.env.clock.wall_ms())
            .await;
        let advice =
            "cannot record the promotion in the source's archive, which needs write access";
        match claimed {
            Ok(promotion) => Ok(Some(promotion.id)),
            Err(error) if error.is::<Rival>() => Err(error),
            Err(error) => Err(unreadable(error.context(advice))),
        }
    }

    /// Goes on telling the source after the promotion, for as long as this node runs.
    async fn keep_fencing(&mut self) {
        let call = self.standby.call.borrow().clone();
        while self.memory.is_unrecorded() {
            self.standby.env.sleep(CHECK_INTERVAL).await;
            self.reader.disconnect();
            match self.claim(&call).await {
                Err(error) if error.is::<Unreadable>() => continue,
                Err(error) => error!(%error, "two standbys may have been promoted"),
                Ok(_) => info!("recorded the promotion in the source's archive"),
            }
            return;
        }
    }

    async fn survey(&mut self, call: &Follow) -> Result<Comparison> {
        let source = self.reader.cursor()?.source.clone();
        Ok(match self.reader.peers.survey(call, &source, &[]).await {
            Ok(survey) => Comparison::InOrder(survey.positions),
            Err(why) => Comparison::Unsettled(why),
        })
    }

    async fn compare(
        &mut self,
        call: &Follow,
        mut positions: Option<Positions>,
    ) -> Result<Comparison> {
        let source = self.reader.cursor()?.source.clone();
        let mut after = Some(String::new());
        while let Some(name) = after {
            let read = move |slot: &mut Option<Replica>| {
                slot.as_mut()
                    .context("no snapshot is loaded")?
                    .records(&name, PAGE)
            };
            let page = self.standby.on_disk(read).await??;
            after = page.get(PAGE - 1).map(|(name, _)| name.clone());
            let survey = match self.reader.peers.survey(call, &source, &page).await {
                Ok(survey) => survey,
                Err(why) => return Ok(Comparison::Unsettled(why)),
            };
            if *positions.get_or_insert_with(|| survey.positions.clone()) != survey.positions {
                return Ok(Comparison::Unsettled(
                    "waiting for the other groups to stop".into(),
                ));
            }
            if let Some((partition, record)) = survey.premature {
                return Ok(Comparison::Ahead {
                    partition,
                    revision: record.revision,
                    positions: survey.positions,
                });
            }
        }
        Ok(Comparison::InOrder(positions.unwrap_or_default()))
    }

    async fn rewind(&mut self, call: &Follow, revision: Revision) -> Result<()> {
        let cursor = self.reader.cursor()?;
        let source = cursor.source.clone();
        let before = revision.min(cursor.snapshot);
        self.reader.load(call, source, Some(before)).await?;
        reach("standby went back to an earlier snapshot");
        Ok(())
    }
}
