//! Keeps this node's copy of the revocations up to date, and checks tokens and links against it.

mod file;

use std::{
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use flower_api::{access::forbidden, wire::Problem};
use flower_engine::partition::Partition;
use flower_group::{
    metrics::RevocationMetrics,
    users::{
        User, outdated,
        revocations::{Kind, PAGE_ROWS, Position, Revocations},
    },
};
use flower_runtime::env::Env;
use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify, watch};

use crate::{http::access::Access, service::Service};
use file::RevocationFile;

const INTERVAL: Duration = Duration::from_millis(400);
/// The time limit for one page, and for a call's wait for the first copy.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Each save writes the whole copy, so a large one is saved less often.
const SAVED_BYTES_PER_SECOND: f64 = 500_000.0;
const SAVE_RETRY: Duration = Duration::from_secs(10);
/// The application can also arrive without a deployment in this node's log, as in a snapshot.
const APPLICATION_CHECK: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, Box<Problem>>;

pub(crate) struct RevocationFeed {
    env: Env,
    metrics: RevocationMetrics,
    copy: RwLock<Revocations>,
    /// Notified when a token or a link needs the copy.
    needed: Notify,
    /// Whether the first attempt to load it has ended.
    has_tried: watch::Sender<bool>,
    refreshing: Mutex<()>,
    /// Notified when the copy needs saving.
    changed: Notify,
    file: OnceLock<RevocationFile>,
    /// The id of the last row in the file.
    saved: Mutex<String>,
}

impl RevocationFeed {
    pub fn new(env: &Env, metrics: &RevocationMetrics) -> Self {
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            copy: RwLock::default(),
            needed: Notify::new(),
            has_tried: watch::Sender::new(false),
            refreshing: Mutex::default(),
            changed: Notify::new(),
            file: OnceLock::new(),
            saved: Mutex::default(),
        }
    }

    /// Waits for the first attempt, which brings what was revoked while the node was down.
    pub async fn loaded(&self) {
        if !*self.has_tried.borrow() {
            self.needed.notify_one();
            let mut has_tried = self.has_tried.subscribe();
            let tried = async { drop(has_tried.wait_for(|has_tried| *has_tried).await) };
            self.env.within(TIMEOUT, tried).await;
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

    async fn follow(&self, node: &Service) {
        let mut updated = self.env.clock.mono();
        let mut is_failing = false;
        loop {
            let result = self.refresh(node).await;
            self.has_tried.send_replace(true);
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

    /// Runs beside [`Self::follow`], so that a slow disk delays no revocation.
    async fn keep_saving(&self) {
        loop {
            self.changed.notified().await;
            let pause = match self.save().await {
                Ok(bytes) => Duration::from_secs_f64(bytes as f64 / SAVED_BYTES_PER_SECOND),
                Err(error) => {
                    warn!(%error, "cannot save revocations; after a restart, the latest need group 0");
                    self.changed.notify_one();
                    SAVE_RETRY
                }
            };
            self.env.sleep(pause).await;
        }
    }

    /// Returns the number of bytes that it has written.
    async fn save(&self) -> io::Result<usize> {
        let mut saved = self.saved.lock().await;
        let last = self.last();
        let Some(file) = self.file.get().filter(|_| last != *saved) else {
            return Ok(0);
        };
        let bytes = self.copy.read().encode();
        let size = bytes.len();
        file.write(bytes).await?;
        *saved = last;
        Ok(size)
    }

    fn last(&self) -> String {
        self.copy.read().last().to_owned()
    }

    /// Updates the copy, and ends the watches that it revokes.
    async fn refresh(&self, node: &Service) -> Result<()> {
        let _turn = self.refreshing.lock().await;
        let before = self.last();
        let result = self.update(node).await;
        if self.last() != before {
            node.watches.check_callers();
            self.changed.notify_one();
        }
        result
    }

    /// Reads the rows after the copy's last. If that row is gone, as after a restore, others may be
    /// too, so all rows replace the copy.
    async fn update(&self, node: &Service) -> Result<()> {
        if self.read_into(node, &self.copy).await? {
            return Ok(());
        }
        let replacement = RwLock::default();
        if self.read_into(node, &replacement).await? {
            *self.copy.write() = replacement.into_inner();
        }
        Ok(())
    }

    /// Returns false if the copy's last row is gone.
    async fn read_into(&self, node: &Service, copy: &RwLock<Revocations>) -> Result<bool> {
        loop {
            let deadline = self.env.clock.mono() + TIMEOUT;
            let last = copy.read().last().to_owned();
            let page = node.cluster.revocations(&last, deadline).await?;
            let later = match page.split_first() {
                _ if last.is_empty() => &page[..],
                Some((first, later)) if first.id == last => later,
                _ => return Ok(false),
            };
            let dropped = copy.write().extend(later, self.env.clock.wall_ms());
            self.metrics.dropped.inc_by(dropped as u64);
            if page.len() < PAGE_ROWS {
                return Ok(true);
            }
        }
    }

    /// Reads the revocations that were saved in this directory, and saves later ones there.
    pub async fn open(&self, directory: PathBuf) {
        let file = self
            .file
            .get_or_init(|| RevocationFile::new(&self.env, directory));
        match file.read().await {
            Ok(copy) => *self.copy.write() = copy,
            Err(error) => {
                warn!(%error, "cannot read the saved revocations; none apply until group 0 responds")
            }
        }
        *self.saved.lock().await = self.last();
    }

    pub async fn save_before_stop(&self) {
        if let Some(Err(error)) = self.env.within(TIMEOUT, self.save()).await {
            warn!(%error, "cannot save revocations; after the restart, the latest need group 0");
        }
    }
}

impl Access {
    /// Resolves once everything that was revoked so far is refused.
    pub(crate) async fn await_revocations(&self) {
        let has_table =
            matches!(self.rules(&Partition::ROOT), Ok(Some(rules)) if rules.has_revocations);
        let Some(node) = self.context.running().filter(|_| has_table) else {
            return;
        };
        while self.revocations.refresh(&node).await.is_err() {
            self.context.env.sleep(INTERVAL).await;
        }
    }

    /// The feed sleeps until an application or a token needs it.
    pub(crate) fn start_revocations(self: &Arc<Self>) {
        let access = self.clone();
        self.context
            .env
            .tasks
            .spawn_brief("revocations", async move {
                let Some(node) = access.context.running() else {
                    return;
                };
                let feed = &access.revocations;
                let has_users = access.context.settings.users.jwt.is_some();
                let follow = async {
                    tokio::select! {
                        biased;
                        () = feed.needed.notified() => {}
                        true = access.deploys_revocations(&node), if has_users => {}
                    }
                    feed.follow(&node).await;
                };
                tokio::select! {
                    biased;
                    () = feed.env.tasks.stopping() => {}
                    () = follow => {}
                    () = feed.keep_saving() => {}
                }
            });
    }

    /// Waits until the application has the table. Returns false if the node stops first.
    async fn deploys_revocations(&self, node: &Service) -> bool {
        let consensus = &node.group.consensus;
        let mut deployments = consensus.deployments();
        while !matches!(self.rules(&Partition::ROOT), Ok(Some(rules)) if rules.has_revocations) {
            tokio::select! {
                biased;
                changed = deployments.changed() => if changed.is_err() {
                    return false;
                },
                () = self.context.env.tick(APPLICATION_CHECK) => continue,
            }
            let index = *deployments.borrow_and_update();
            consensus.wait_applied(index, self.context.deadline()).await;
        }
        true
    }
}
