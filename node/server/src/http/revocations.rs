//! Keeps this node's copy of the revocations up to date, and checks tokens and links against it.

use std::time::Duration;

use flower_api::{access::forbidden, wire::Problem};
use flower_engine::partition::Partition;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};

use super::Frontend;
use crate::{
    env::Env,
    metrics::RevocationMetrics,
    service::Components,
    users::{
        User, outdated,
        revocations::{Kind, PAGE_ROWS, Position, Revocations},
    },
};

const INTERVAL: Duration = Duration::from_millis(400);
/// The time limit for one page, and for a call's wait for the first copy.
const PATIENCE: Duration = Duration::from_secs(1);

type Result<T> = std::result::Result<T, Box<Problem>>;

pub(super) struct RevocationFeed {
    env: Env,
    metrics: RevocationMetrics,
    copy: RwLock<Revocations>,
    /// Notified when a token or a link needs the copy.
    needed: Notify,
    /// Whether the first attempt to load it has ended.
    has_tried: watch::Sender<bool>,
}

impl RevocationFeed {
    pub fn new(env: &Env, metrics: &RevocationMetrics) -> Self {
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            copy: RwLock::default(),
            needed: Notify::new(),
            has_tried: watch::Sender::new(false),
        }
    }

    /// Waits for the first attempt, so that a restart does not revive what was revoked.
    pub async fn loaded(&self) {
        if !*self.has_tried.borrow() {
            self.needed.notify_one();
            let mut has_tried = self.has_tried.subscribe();
            let tried = async { drop(has_tried.wait_for(|has_tried| *has_tried).await) };
            self.env.within(PATIENCE, tried).await;
        }
    }

    pub fn check_token(&self, user: &User) -> Result<()> {
        let covers = |seen| {
            self.copy
                .read()
                .covers(user.id(), Kind::Tokens, &user.session, seen)
        };
        match user.seen.is_some_and(covers) {
            true => Err(outdated("has been revoked")),
            false => Ok(()),
        }
    }

    pub fn check_link(&self, user: &str, partition: &Partition, seen: Position) -> Result<()> {
        match self
            .copy
            .read()
            .covers(user, Kind::Links, partition.name(), seen)
        {
            true => Err(forbidden("this link has been revoked; ask for a new one").into()),
            false => Ok(()),
        }
    }

    async fn follow(&self, node: &Components) {
        let mut last = String::new();
        let mut updated = self.env.clock.mono();
        let mut is_failing = false;
        loop {
            let before = last.clone();
            let result = self.update(node, &mut last).await;
            self.has_tried.send_replace(true);
            if last != before {
                node.watches.check_callers();
            }
            let now = self.env.clock.mono();
            match &result {
                Ok(()) => updated = now,
                Err(_) if is_failing => {}
                Err(problem) => {
                    warn!(%problem, "cannot read revocations; until then, tokens may last until they expire")
                }
            }
            is_failing = result.is_err();
            self.metrics.lag.set((now - updated).as_secs() as i64);
            self.env.sleep(INTERVAL).await;
        }
    }

    /// Reads the rows after the id `last`, and advances it. If that row is gone, as after a restore,
    /// others may be too, so all rows replace the copy.
    async fn update(&self, node: &Components, last: &mut String) -> Result<()> {
        if self.read_into(node, &self.copy, last).await? {
            return Ok(());
        }
        let replacement = RwLock::default();
        let mut reached = String::new();
        if self.read_into(node, &replacement, &mut reached).await? {
            *self.copy.write() = replacement.into_inner();
            *last = reached;
        }
        Ok(())
    }

    /// Returns false if the row `last` is gone.
    async fn read_into(
        &self,
        node: &Components,
        copy: &RwLock<Revocations>,
        last: &mut String,
    ) -> Result<bool> {
        loop {
            let deadline = self.env.clock.mono() + PATIENCE;
            let page = node.cluster.revocations(last, deadline).await?;
            let later = match page.split_first() {
                _ if last.is_empty() => &page[..],
                Some((first, later)) if first.id == *last => later,
                _ => return Ok(false),
            };
            let dropped = copy.write().extend(later, self.env.clock.wall_ms());
            self.metrics.dropped.inc_by(dropped as u64);
            if let Some(row) = later.last() {
                last.clone_from(&row.id);
            }
            if page.len() < PAGE_ROWS {
                return Ok(true);
            }
        }
    }
}

impl Frontend {
    /// The feed sleeps until an application or a token needs it.
    pub(super) fn start_revocations(&self) {
        let frontend = self.clone();
        self.0.env.tasks.spawn_brief("revocations", async move {
            let Some(node) = frontend.running() else {
                return;
            };
            let feed = &frontend.0.revocations;
            let has_users = frontend.0.settings.users.jwt.is_some();
            let follow = async {
                tokio::select! {
                    biased;
                    () = feed.needed.notified() => {}
                    true = frontend.deploys_revocations(&node), if has_users => {}
                }
                feed.follow(&node).await;
            };
            tokio::select! {
                biased;
                () = feed.env.tasks.stopping() => {}
                () = follow => {}
            }
        });
    }

    /// Waits until the application has the table. Returns false if the node stops first.
    async fn deploys_revocations(&self, node: &Components) -> bool {
        let consensus = &node.group.consensus;
        let mut deployments = consensus.deployments();
        while !matches!(self.rules(&Partition::ROOT), Ok(Some(rules)) if rules.has_revocations) {
            if deployments.changed().await.is_err() {
                return false;
            }
            let index = *deployments.borrow_and_update();
            consensus.wait_applied(index, self.deadline()).await;
        }
        true
    }
}
