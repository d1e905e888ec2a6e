//! A follower's rounds: it reads the archive, takes its part in a promotion, and reports.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use flower_api::{
    GroupId, Revision,
    backup::standby::{Cut, Follow, PromotionKind},
};
use flower_store::sabotage::reach;

use super::{
    Standby,
    peers::{PAGE, Peers, Survey},
    reader::{Reader, Replay, Unreadable, unreadable},
    replica::Replica,
};
use crate::{
    backup::{
        catalog,
        promotion::{Promotions, Rival},
    },
    consensus::Consensus,
    env::Mono,
    users::tokens::Tokens,
};

const POLL: Duration = Duration::from_secs(1);
/// The pause between rounds in a promotion, or while another group is behind.
const FAST_POLL: Duration = Duration::from_millis(200);
/// The longest pause between failed downloads of a snapshot.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// How often it looks for a new timeline, and for promotions that it has not made.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// How long a part of the archive may be unreadable before that is an error, and a forced
/// promotion does without it. Replicated buckets deliver objects out of order.
const PATIENCE: Duration = Duration::from_secs(15);

/// The result of a round.
#[derive(Default)]
struct Round {
    waiting: Option<String>,
    cut: Option<Cut>,
}

impl Round {
    fn waiting(why: impl Into<String>) -> Self {
        Self {
            waiting: Some(why.into()),
            cut: None,
        }
    }
}

/// This group's part in one promotion.
struct Attempt {
    kind: PromotionKind,
    began: Mono,
    /// The id of the promotion, once it is in the archive.
    id: Option<u64>,
    /// Why a forced promotion has gone on without that.
    unfenced: Option<String>,
    /// Whether a forced promotion has read all that it will.
    is_final: bool,
    /// Whether it has gone back to an earlier snapshot, and so must not skip ahead.
    is_rewound: bool,
    /// The positions at which the replica has been ahead of another group, and since when.
    ahead: Option<(Vec<(u32, u64)>, Mono)>,
    warnings: Vec<String>,
}

pub(super) struct Follower {
    standby: Arc<Standby>,
    reader: Reader,
    attempt: Option<Attempt>,
    /// The log index at which rounds have been failing, and since when.
    stalled: Option<(u64, Mono)>,
    timelines_at: Mono,
    snapshots_at: Mono,
    promotions_at: Mono,
}

impl Follower {
    pub fn new(standby: &Arc<Standby>, consensus: &Consensus, tokens: &Arc<Tokens>) -> Self {
        Self {
            standby: standby.clone(),
            reader: Reader::new(standby, consensus, Peers::new(&standby.env, tokens)),
            attempt: None,
            stalled: None,
            timelines_at: Mono::default(),
            snapshots_at: Mono::default(),
            promotions_at: Mono::default(),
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
        let (mut calls, mut backoff) = (self.standby.call.subscribe(), POLL);
        let mut is_redirected = false;
        loop {
            let call = calls.borrow_and_update().clone();
            let is_other = |new: &Follow| (&new.store, &new.source) != (&call.store, &call.source);
            let mut changes = calls.clone();
            let result = tokio::select! {
                biased;
                true = async { changes.wait_for(is_other).await.is_ok() } => None,
                result = self.round(&call, is_redirected) => Some(result),
            };
            if let Some(result) = result {
                let is_busy = call.promotion.is_some()
                    || matches!(&result, Ok(round) if round.waiting.is_some());
                let is_empty = self.reader.cursor.is_none();
                backoff = if is_empty {
                    MAX_BACKOFF.min(2 * backoff)
                } else {
                    POLL
                };
                let pause = if is_busy && result.is_ok() {
                    FAST_POLL
                } else {
                    backoff
                };
                self.publish(&call, result);
                self.standby.env.within(pause, calls.changed()).await;
            }
            is_redirected = is_other(&calls.borrow());
        }
    }

    fn publish(&mut self, call: &Follow, result: Result<Round>) {
        let (now, index) = (self.now(), self.index());
        self.stalled = match (&result, self.stalled) {
            (Ok(_), _) => None,
            (Err(_), Some(stalled)) if stalled.0 == index => Some(stalled),
            (Err(_), _) => Some((index, now)),
        };
        let (round, error) = match result {
            Ok(round) => (round, None),
            Err(error) if error.is::<Unreadable>() && !self.is_overdue() => {
                (Round::waiting(error.to_string()), None)
            }
            Err(error) => (Round::default(), Some(error)),
        };
        if self.stalled.is_some() {
            self.reader.disconnect();
        }
        let status = &mut *self.standby.status.lock();
        status.forceable = error.as_ref().is_some_and(|error| error.is::<Unreadable>());
        let has_rival = error.as_ref().is_some_and(|error| error.is::<Rival>());
        self.standby.has_rival.store(has_rival, Relaxed);
        let error = error.map(|error| format!("{error:#}"));
        match (&status.error, &error) {
            (None, Some(error)) => warn!(error, "following the archive failed; will retry"),
            (Some(_), None) => info!("following the archive resumed"),
            _ => {}
        }
        (status.error, status.waiting) = (error, round.waiting);
        status.cut = round.cut.filter(|_| *self.standby.call.borrow() == *call);
        let warnings = self
            .attempt
            .iter()
            .flat_map(|one| one.unfenced.iter().chain(&one.warnings));
        status.warnings = warnings.cloned().collect();
    }

    fn index(&self) -> u64 {
        self.reader
            .cursor
            .as_ref()
            .map_or(0, |one| one.progress.index)
    }

    fn is_overdue(&self) -> bool {
        self.stalled
            .is_some_and(|(index, since)| index == self.index() && self.now() - since >= PATIENCE)
    }

    fn attempt(&mut self) -> Result<&mut Attempt> {
        self.attempt.as_mut().context("no promotion is in progress")
    }

    async fn round(&mut self, call: &Follow, is_redirected: bool) -> Result<Round> {
        if is_redirected {
            self.reader.disconnect();
        }
        if is_redirected || self.reader.cursor.is_none() {
            self.choose_source(call).await?;
        }
        if self.attempt.as_ref().map(|one| one.kind) != call.promotion {
            self.begin(call.promotion)?;
        }
        match call.promotion {
            None => {
                let waiting = match self.advance(call).await {
                    Ok(Replay::Complete) => Ok(Round::default()),
                    Ok(Replay::Held(why, _)) => Ok(Round::waiting(why)),
                    Err(error) => Err(error),
                };
                let withdrawn = self.withdraw(call).await;
                withdrawn.and(waiting)
            }
            Some(PromotionKind::Planned) => self.promote(call).await,
            Some(PromotionKind::Forced) => self.force(call).await,
        }
    }

    /// Keeps the replica if the store is another copy of its archive, or cannot be listed.
    async fn choose_source(&mut self, call: &Follow) -> Result<()> {
        let find = async {
            let root = self.reader.root(call).await?;
            catalog::find_source(&root, call.source.as_ref(), &call.cluster).await
        };
        let found = find.await;
        let current = self.reader.cursor.as_ref().map(|one| &one.source);
        if current.is_some_and(|current| found.as_ref().map_or(true, |found| found == current)) {
            return Ok(());
        }
        self.attempt = None;
        self.reader.discard().await?;
        self.reader.load(call, found?, None).await
    }

    /// Starts or ends a promotion. Either needs a fresh look at the archive.
    fn begin(&mut self, kind: Option<PromotionKind>) -> Result<()> {
        let now = self.now();
        self.attempt = kind.map(|kind| Attempt {
            kind,
            began: now,
            id: None,
            unfenced: None,
            is_final: false,
            is_rewound: false,
            ahead: None,
            warnings: Vec::new(),
        });
        (self.timelines_at, self.snapshots_at, self.promotions_at) = (now, now, now);
        self.reader.cursor()?.goal = None;
        Ok(())
    }

    /// Replays the log. Starts again from a snapshot after a gap, and in a new timeline.
    async fn advance(&mut self, call: &Follow) -> Result<Replay> {
        let may_skip = self.attempt.as_ref().is_none_or(|one| !one.is_rewound);
        let is_overdue = self.is_overdue();
        loop {
            let error = match self.reader.replay(call).await {
                Ok(Replay::Complete) if may_skip && self.now() >= self.timelines_at => {
                    let newest = self.reader.newest_timeline(call).await?;
                    if newest <= self.reader.cursor()?.timeline {
                        self.timelines_at = self.now() + CHECK_INTERVAL;
                        break;
                    }
                    Unreadable(format!("the source was recovered, and its timeline {newest} has no complete snapshot yet")).into()
                }
                Ok(Replay::Complete) => break,
                Ok(held) => return Ok(held),
                Err(error) => error,
            };
            if !error.is::<Unreadable>()
                || !may_skip
                || !is_overdue
                || self.now() < self.snapshots_at
            {
                return Err(error);
            }
            self.snapshots_at = self.now() + PATIENCE;
            if !self.reader.skip_ahead(call).await? {
                return Err(error);
            }
        }
        self.standby.status.lock().caught_up = true;
        Ok(Replay::Complete)
    }

    async fn promotions(&mut self, call: &Follow) -> Result<Promotions> {
        let root = self.reader.root(call).await?;
        Ok(Promotions::of(&root, &self.reader.cursor()?.source))
    }

    /// Group 0 lets the source accept writes again after a cancelled promotion.
    async fn withdraw(&mut self, call: &Follow) -> Result<()> {
        if call.group == GroupId(0)
            && self.reader.cursor.is_some()
            && self.now() >= self.promotions_at
        {
            let promotions = self.promotions(call).await?;
            promotions
                .withdraw(&call.cluster)
                .await
                .map_err(unreadable)?;
            self.promotions_at = self.now() + CHECK_INTERVAL;
        }
        Ok(())
    }

    /// The id of this standby's promotion. Group 0 writes it, and the others read it.
    async fn claim(&mut self, call: &Follow) -> Result<Option<u64>> {
        let promotions = self.promotions(call).await?;
        if call.group != GroupId(0) {
            let current = promotions.current().await.map_err(unreadable)?;
            return Ok(current
                .filter(|one| one.standby == call.cluster)
                .map(|one| one.id));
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

    /// Stops at the entry after which the source has accepted no write.
    async fn promote(&mut self, call: &Follow) -> Result<Round> {
        let claimed = self.claim(call).await;
        if let Ok(id) = &claimed {
            self.attempt()?.id = *id;
        }
        let id = self.attempt()?.id;
        let is_closed = |this: &mut Self| {
            anyhow::Ok(id.is_some() && this.reader.cursor()?.progress.closed_for == id)
        };
        let mut replay = Replay::Complete;
        if !is_closed(self)? {
            replay = self.advance(call).await?;
        }
        claimed?;
        match replay {
            _ if is_closed(self)? => {}
            Replay::Held(why, _) => return Ok(Round::waiting(why)),
            Replay::Complete => {
                return Ok(Round::waiting(
                    "waiting for the source to stop accepting writes and archive the last ones. Its \
                     backups must work, and all its members must run version 0.3.0 or later. Force \
                     the promotion only if it is lost",
                ));
            }
        }
        let source = self.reader.cursor()?.source.clone();
        match self.reader.peers.survey(call, &source, &[]).await {
            Ok(survey) => self.cut(call, id, survey.positions),
            Err(why) => Ok(Round::waiting(why)),
        }
    }

    /// Stops at the end of the archive as it is now, or before a move that is incomplete there.
    async fn force(&mut self, call: &Follow) -> Result<Round> {
        let fenced = self.fence(call).await;
        let mut held = None;
        if !self.attempt()?.is_final {
            let is_overdue = self.is_overdue();
            match self.advance(call).await {
                Ok(Replay::Complete) => self.attempt()?.is_final = true,
                Ok(Replay::Held(why, None)) => return Ok(Round::waiting(why)),
                Ok(Replay::Held(why, Some(survey))) => held = Some((why, survey)),
                Err(error)
                    if error.is::<Unreadable>() && is_overdue && self.reader.cursor.is_some() =>
                {
                    reach("standby promoted without the end of its archive");
                    let attempt = self.attempt()?;
                    attempt.is_final = true;
                    attempt.warnings.push(format!(
                        "group {} may lack archived writes: {error}",
                        call.group
                    ));
                }
                Err(error) => return Err(error),
            }
        }
        fenced?;
        let mut round = self
            .compare(call, held.as_ref().map(|(_, survey)| survey))
            .await?;
        if let Some((why, _)) = held.filter(|_| round.cut.is_some()) {
            round.waiting = Some(why);
        }
        Ok(round)
    }

    /// A forced promotion tries for a while to tell the source.
    async fn fence(&mut self, call: &Follow) -> Result<()> {
        let (now, attempt) = (self.now(), self.attempt()?);
        if call.group != GroupId(0) || attempt.id.is_some() || attempt.unfenced.is_some() {
            return Ok(());
        }
        let is_late = now - attempt.began >= PATIENCE;
        match self.claim(call).await {
            Ok(id) => self.attempt()?.id = id,
            Err(error) if error.is::<Unreadable>() && is_late => {
                self.attempt()?.unfenced = Some(format!(
                    "the source may still accept writes, so make sure that it does not return: {error}"
                ));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Goes on telling the source after the promotion, for as long as this node runs.
    async fn keep_fencing(&mut self) {
        let call = self.standby.call.borrow().clone();
        while self
            .attempt
            .as_ref()
            .is_some_and(|one| one.unfenced.is_some())
        {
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

    /// Compares all partitions with the other groups, which must be where `held` found them. Only a
    /// snapshot can have brought the replica ahead of them.
    async fn compare(&mut self, call: &Follow, held: Option<&Survey>) -> Result<Round> {
        let source = self.reader.cursor()?.source.clone();
        let mut positions = held.map(|survey| survey.positions.clone());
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
                Err(why) => return Ok(Round::waiting(why)),
            };
            if *positions.get_or_insert_with(|| survey.positions.clone()) != survey.positions {
                return Ok(Round::waiting("waiting for the other groups to stop"));
            }
            if let Some((name, record)) = survey.premature {
                return self
                    .rewind(call, &name, record.revision, survey.positions)
                    .await;
            }
        }
        self.cut(call, None, positions.unwrap_or_default())
    }

    /// Loads an earlier snapshot, from before `revision`, once the other groups have stood still for a while.
    async fn rewind(
        &mut self,
        call: &Follow,
        partition: &str,
        revision: Revision,
        positions: Vec<(u32, u64)>,
    ) -> Result<Round> {
        let (now, ahead) = (self.now(), &mut self.attempt()?.ahead);
        ahead.take_if(|(known, _)| *known != positions);
        let why = format!(
            "partition '{partition}' has changed groups, but the other group's archive ends before that"
        );
        if now - ahead.get_or_insert((positions, now)).1 < PATIENCE {
            return Ok(Round::waiting(why));
        }
        let cursor = self.reader.cursor()?;
        let (source, before) = (cursor.source.clone(), revision.min(cursor.snapshot));
        if let Err(error) = self.reader.load(call, source, Some(before)).await {
            bail!("{why}, and no earlier snapshot can be loaded: {error:#}");
        }
        reach("standby went back to an earlier snapshot");
        let attempt = self.attempt()?;
        (attempt.is_rewound, attempt.is_final) = (true, false);
        attempt.warnings.clear();
        Ok(Round::waiting(why))
    }

    fn cut(
        &mut self,
        call: &Follow,
        promotion: Option<u64>,
        mut positions: Vec<(u32, u64)>,
    ) -> Result<Round> {
        let cursor = self.reader.cursor()?;
        positions.insert(
            call.group.0 as usize,
            (cursor.timeline, cursor.progress.index),
        );
        Ok(Round {
            waiting: None,
            cut: Some(Cut {
                promotion,
                positions,
            }),
        })
    }
}
