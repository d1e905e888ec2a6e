//! The reconciliation loop for the partitions of one cluster.

use std::{cmp::Reverse, collections::HashSet, panic::AssertUnwindSafe, time::Duration};

use flower_api::GroupId;
use futures::{FutureExt, StreamExt, stream};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::Instrument;

use super::{
    act::Actor,
    announcement::Announcement,
    autoscale::Autoscaler,
    client::Client,
    declared::{Cluster, Declared, Tenant},
    listing::Listing,
    objects::Objects,
    plan::{self, Action, PartitionStep, Planner},
    rebalance::Rebalancer,
    retries::Retries,
    scaling::{self, Drain},
    status,
};
use crate::{
    conditions::{Reason, kstatus::Progress},
    controller::status::protection::Protection,
    crd::partition::{FlowerPartition, FlowerPartitionStatus},
    error::Error,
};

/// The shortest pause between reconciliations, in which changes accumulate.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// How long a ready partition keeps its status while its cluster or group does not respond.
const BRIEF_OUTAGE: Duration = Duration::from_secs(60);
/// Most tasks in one reconciliation, so that a backlog does not delay a later edit for long.
const BATCH: usize = 256;
/// Most writes in one reconciliation that change only a size.
const SIZE_UPDATES: usize = 20;
/// Tasks of one cluster that run at the same time.
const CONCURRENCY: usize = 8;

/// The work for one FlowerPartition in one reconciliation.
enum Task {
    Finalizer(bool),
    Act(Action),
    Status(FlowerPartitionStatus),
}

/// The result of a reconciliation, which sets the pause before the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pace {
    Stepped,
    Waiting,
    Settled,
}

/// The tasks of one reconciliation.
#[derive(Default)]
struct Agenda<'a> {
    tasks: Vec<(&'a Tenant, Task)>,
    /// Statuses in which only the size has changed, with the change in bytes.
    sizes: Vec<(u64, &'a Tenant, FlowerPartitionStatus)>,
    /// The uids of the FlowerPartitions that have not reached their spec.
    unfinished: HashSet<&'a str>,
}

struct Worker {
    objects: Objects,
    /// Kept while it works, because finding a node takes API requests.
    client: Option<Client>,
    /// Since when the cluster, or one of its groups, has not responded.
    outage_since: Option<Instant>,
    retries: Retries,
    protection: Protection,
    /// Present while rebalancing is enabled.
    rebalancer: Option<Rebalancer>,
    autoscaler: Autoscaler,
    drain: Drain,
    announcement: Announcement,
}

/// Reconciles after each change, and at intervals to notice changes on the nodes.
pub(super) async fn run(objects: Objects, mut changes: watch::Receiver<Declared>) {
    let (key, resync) = (objects.key.clone(), objects.ctx.settings.resync);
    let mut worker = Worker {
        objects,
        client: None,
        outage_since: None,
        retries: Retries::default(),
        protection: Protection::default(),
        rebalancer: None,
        autoscaler: Autoscaler::default(),
        drain: Drain::default(),
        announcement: Announcement::default(),
    };
    let mut pause = DEBOUNCE;
    loop {
        sleep(DEBOUNCE).await;
        let declared = changes.borrow_and_update().clone();
        let span = tracing::info_span!("partitions", namespace = key.namespace, name = key.name);
        pause = match Box::pin(worker.guarded(declared)).instrument(span).await {
            Pace::Stepped => Duration::ZERO,
            Pace::Waiting => (pause * 2).max(DEBOUNCE).min(resync),
            Pace::Settled => resync,
        };
        match timeout(pause, changes.changed()).await {
            Ok(Ok(())) => pause = Duration::ZERO,
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}

impl Worker {
    /// One reconciliation, which neither a hung request nor a panic can make the last.
    async fn guarded(&mut self, declared: Declared) -> Pace {
        let limit = self.objects.ctx.settings.pass_limit;
        let reconciliation = AssertUnwindSafe(self.reconcile(&declared)).catch_unwind();
        let error = match timeout(limit, reconciliation).await {
            Ok(Ok(pace)) => return pace,
            Ok(Err(_)) => Error::Panicked("while reconciling partitions".to_owned()),
            Err(_) => Error::TimedOut(limit),
        };
        self.client = None;
        log_failure(&self.objects, &error);
        Pace::Waiting
    }

    async fn reconcile(&mut self, declared: &Declared) -> Pace {
        let cluster = declared.cluster.as_ref();
        let rebalances = cluster.is_some_and(|cluster| cluster.rebalancing.is_some());
        self.rebalancer.take_if(|_| !rebalances);
        if !cluster.is_some_and(Cluster::is_shrinking) {
            self.drain = Drain::default();
        }
        let scales = cluster.is_some_and(|one| one.autoscaling.is_some() || one.is_shrinking());
        if declared.tenants.is_empty() && self.announcement.is_empty() && !rebalances && !scales {
            self.autoscaler = Autoscaler::default();
            return Pace::Settled;
        }
        let protected = declared
            .tenants
            .values()
            .find(|one| one.spec.deletion_protection);
        let api = self.objects.api::<FlowerPartition>();
        self.protection
            .refresh(api, protected.map(|one| one.name.as_str()))
            .await;
        let listing = self.observe(cluster).await;
        let complete = listing.as_ref().is_ok_and(|one| one.unavailable.is_empty());
        let has_root = (listing.as_ref()).is_ok_and(|all| !all.unavailable.contains(&GroupId(0)));
        if let Some(client) = &self.client
            && has_root
            && cluster.is_some_and(Cluster::accepts_changes)
        {
            self.announcement.update(client, declared).await;
        }
        let expected = cluster.is_none_or(|cluster| cluster.hibernated);
        let since = self.outage_since.unwrap_or_else(Instant::now);
        self.outage_since = (!complete && !expected).then_some(since);
        let brief = self
            .outage_since
            .is_some_and(|since| since.elapsed() < BRIEF_OUTAGE);
        let agenda = self.agenda(declared, Planner::new(declared, listing.as_ref(), brief));
        let mut tasks = agenda.tasks.iter();
        let moves = tasks.any(|(_, task)| matches!(task, Task::Act(Action::Move { .. })));
        let pace = self.execute(cluster, listing.as_ref().ok(), agenda).await;
        let scaled = self.scale(declared, listing.as_ref().ok(), moves).await;
        let pace = pace.min(scaled.unwrap_or_else(|error| {
            log_failure(&self.objects, &error);
            Pace::Waiting
        }));
        match &listing {
            Ok(listing) if rebalances => self.rebalance(declared, listing, moves).await,
            _ => {
                if let Some(rebalancer) = &mut self.rebalancer {
                    rebalancer.disturb(Instant::now());
                }
            }
        }
        if !complete {
            // The node may be the one that is cut off.
            self.client = None;
        }
        pace
    }

    /// Changes the wanted number of groups, or moves partitions out of surplus ones.
    async fn scale(
        &mut self,
        declared: &Declared,
        listing: Option<&Listing>,
        moves: bool,
    ) -> Result<Pace, Error> {
        let objects = &self.objects;
        let decision = self
            .autoscaler
            .next(declared, listing, Instant::now(), (objects.ctx.now)());
        let Some(cluster) = &declared.cluster else {
            return Ok(Pace::Settled);
        };
        let actor = Actor::new(objects, Some(cluster), self.client.as_ref(), listing);
        if let Some(decision) = decision {
            // Only a lower `max` removes a group whatever the others can take.
            let is_optional = decision.groups < cluster.groups
                && (cluster.autoscaling.as_ref()).is_some_and(|one| cluster.groups <= one.max);
            if let Some(actor) = actor.filter(|_| is_optional)
                && !decision.can_drain(declared, actor.listing, &actor.space().await?)
            {
                self.autoscaler = Autoscaler::default();
                return Ok(Pace::Settled);
            }
            return scaling::apply(objects, cluster, decision)
                .await
                .map(|()| Pace::Waiting);
        }
        if !cluster.is_shrinking() || !cluster.accepts_changes() {
            return Ok(Pace::Settled);
        }
        let Some(actor) = actor.filter(|_| !moves) else {
            return Ok(Pace::Waiting);
        };
        let moved = self.drain.step(actor, declared).await?;
        Ok(if moved { Pace::Stepped } else { Pace::Waiting })
    }

    /// `moves` says that a FlowerPartition has caused a move since the list was made.
    async fn rebalance(&mut self, declared: &Declared, listing: &Listing, moves: bool) {
        let (now, objects) = (Instant::now(), &self.objects);
        let rebalancer = self.rebalancer.get_or_insert_with(|| Rebalancer::new(now));
        if moves {
            rebalancer.disturb(now);
        }
        let is_due = rebalancer.is_due(declared, listing, now, (objects.ctx.now)());
        let cluster = declared.cluster.as_ref();
        let actor = Actor::new(objects, cluster, self.client.as_ref(), Some(listing));
        let Some(actor) = actor.filter(|_| is_due) else {
            return;
        };
        let space = match actor.space().await {
            Ok(space) => space,
            Err(error) => return log_failure(objects, &error),
        };
        if let Some(step) = rebalancer.next(declared, listing, &space, now) {
            // A failure has had its event, and the partition makes way for another.
            let _ = actor.shift(Reason::Rebalancing, &step).await;
        }
        rebalancer.disturb(Instant::now());
    }

    async fn observe(&mut self, cluster: Option<&Cluster>) -> Result<Listing, Progress> {
        let name = &self.objects.key.name;
        let cluster = plan::reachable(name, cluster)?;
        let client = match self.client.take() {
            Some(client) if client.verify(cluster).await.is_ok() => client,
            _ => {
                self.announcement.repeat();
                let client = Client::connect(&self.objects, cluster).await;
                client.map_err(|why| plan::unavailable(name, &why))?
            }
        };
        let listing = client.list().await;
        self.client = Some(client);
        listing.map_err(|error| plan::unavailable(name, &error.to_string()))
    }

    fn agenda<'a>(&mut self, declared: &'a Declared, mut planner: Planner<'a>) -> Agenda<'a> {
        let (now, time) = (Instant::now(), (self.objects.ctx.now)());
        let id = declared.cluster.as_ref().and_then(|one| one.id.as_ref());
        let mut agenda = Agenda::default();
        for tenant in declared.tenants.values().map(|tenant| &**tenant) {
            let found = planner.found(tenant);
            if found.is_some_and(|found| found.moving) {
                self.retries.still_moving(&tenant.uid);
            }
            let mut step = planner.step(tenant);
            if let PartitionStep::Act(action) = step {
                let postponed = self.retries.postponed(&tenant.uid, action, now);
                step = postponed.unwrap_or_else(|| planner.admit(action));
            }
            if step != PartitionStep::Report(Progress::Done) {
                agenda.unfinished.insert(&tenant.uid);
            }
            match step {
                PartitionStep::Skip => {}
                PartitionStep::Finalizer(present) => {
                    agenda.tasks.push((tenant, Task::Finalizer(present)))
                }
                PartitionStep::Act(action) => agenda.tasks.push((tenant, Task::Act(action))),
                PartitionStep::Report(progress) => {
                    let Some(update) =
                        status::update(tenant, id, found, &progress, &self.protection, time)
                    else {
                        continue;
                    };
                    match update.only_size {
                        Some(change) => agenda.sizes.push((change, tenant, update.status)),
                        None => agenda.tasks.push((tenant, Task::Status(update.status))),
                    }
                }
            }
        }
        self.retries.retain(|uid| agenda.unfinished.contains(uid));
        // Someone is waiting for an edit or a deletion, so those come first.
        let order = |tenant: &Tenant| (tenant.is_observed(), tenant.generation == 1);
        agenda.tasks.sort_by_key(|(tenant, _)| order(tenant));
        agenda.tasks.truncate(BATCH);
        agenda.sizes.sort_by_key(|(change, ..)| Reverse(*change));
        agenda.sizes.truncate(SIZE_UPDATES);
        agenda
    }

    async fn execute(
        &mut self,
        cluster: Option<&Cluster>,
        listing: Option<&Listing>,
        agenda: Agenda<'_>,
    ) -> Pace {
        let objects = &self.objects;
        let actor = Actor::new(objects, cluster, self.client.as_ref(), listing);
        let mut pace = if agenda.unfinished.is_empty() && agenda.tasks.is_empty() {
            Pace::Settled
        } else {
            Pace::Waiting
        };
        let mut pending = Vec::new();
        for (tenant, task) in agenda.tasks {
            pending.push(perform(objects, actor, tenant, task));
        }
        let mut results = stream::iter(pending).buffer_unordered(CONCURRENCY);
        while let Some(result) = results.next().await {
            match result {
                Ok(attempt) => {
                    pace = Pace::Stepped;
                    if let Some((uid, action, failure)) = attempt {
                        self.retries.record(&uid, action, failure, Instant::now());
                    }
                }
                Err(error) => log_failure(objects, &error),
            }
        }
        for (_, tenant, status) in agenda.sizes {
            if let Err(error) = objects.write_status(tenant, status).await {
                log_failure(objects, &error);
            }
        }
        pace
    }
}

/// For an action, returns the arguments of [`Retries::record`].
async fn perform(
    objects: &Objects,
    actor: Option<Actor<'_>>,
    tenant: &Tenant,
    task: Task,
) -> Result<Option<(String, Action, Option<Progress>)>, Error> {
    match (task, actor) {
        (Task::Finalizer(present), _) => objects.set_finalizer(tenant, present).await?,
        (Task::Status(status), _) => objects.write_status(tenant, status).await?,
        (Task::Act(action), Some(actor)) => {
            let failure = actor.act(tenant, action).await;
            return Ok(Some((tenant.uid.clone(), action, failure)));
        }
        // Actions are planned only from a list, which takes a client.
        (Task::Act(_), None) => {}
    }
    Ok(None)
}

/// An object that was changed or deleted meanwhile is no failure, because its event follows.
fn log_failure(objects: &Objects, error: &Error) {
    let outdated = matches!(
        error,
        Error::Kube { source: kube::Error::Api(status), .. } if matches!(status.code, 404 | 409)
    );
    if !outdated {
        tracing::warn!(%error, category = error.category(), "reconciling partitions failed");
        objects.ctx.metrics.error(error.category());
    }
}
