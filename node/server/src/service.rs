//! Assembles a running node from the crates below.

mod last_read;
mod outline;
pub(crate) mod status;
mod variables;

use std::sync::Arc;

use flower_api::sizing::MemoryPlan;
use flower_backup::Backups;
use flower_cluster::{
    Coordinator, Deployer, background::lead_partitions, calls::Dispatcher, files::Files,
};
use flower_group::{capacity::Monitor, group::Group, read::watch::Watches};
use flower_runtime::host::footprint::Meter;

use status::Status;

/// The components of a running node. None defaults to a partition: administering one takes a
/// [`Tenant`](flower_group::group::Tenant).
pub struct Service {
    /// Its part of its group.
    pub group: Arc<Group>,
    pub(crate) cluster: Arc<Coordinator>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) deployer: Deployer,
    pub(crate) capacity: Arc<Monitor>,
    pub(crate) backups: Arc<Backups>,
    /// Present if the node has a file store.
    pub(crate) files: Option<Arc<Files>>,
    pub(crate) watches: Watches,
    /// Builds its report.
    pub status: Arc<Status>,
}

impl Service {
    pub(crate) fn start(group: Group, meter: Meter, plan: Option<MemoryPlan>) -> Self {
        let group = Arc::new(group);
        let Group {
            env,
            consensus,
            settings,
            ..
        } = &*group;
        let backups = Backups::start(
            &group.agreed_time,
            consensus,
            &group.router,
            settings.backup.clone(),
            group.settings.archive.clone(),
        );
        let cluster = flower_cluster::start(&group, &backups);
        let watches = Watches::start(env, consensus, &group.queries, settings.watches);
        if let Some(age) = group.settings.connection_age {
            watches.set_max_age(age, group.gate());
        }
        let capacity = Arc::new(Monitor::new(&group, &watches, &meter, plan));
        env.tasks.spawn("usage", capacity.clone().sample_usage());
        env.tasks
            .spawn("partitions", lead_partitions(cluster.clone()));
        env.tasks
            .spawn("worker watch", group.clone().watch_workers());
        env.tasks.spawn(
            "feature level",
            flower_cluster::levels::keep_raising(cluster.clone()),
        );
        let dispatcher = Dispatcher::new(&cluster);
        let files = Files::new(&cluster, &dispatcher, &backups, plan);
        let status = Arc::new(Status {
            files: files.clone(),
            group: group.clone(),
            cluster: cluster.clone(),
            capacity: capacity.clone(),
            backups: backups.clone(),
            watches: watches.clone(),
            meter,
            scrapes: status::Scrapes::since(group.now()),
            variables: Default::default(),
            outline: Default::default(),
            stored_report: Default::default(),
            stored_metrics: Default::default(),
        });
        Self {
            dispatcher,
            deployer: Deployer::new(&cluster),
            files,
            group,
            cluster,
            capacity,
            backups,
            watches,
            status,
        }
    }
}
