//! Carries out a plan through the admin and client APIs, and checks the tenants against the model
//! after every operation.

use std::time::Duration;

use flower_api::{
    actions::MISSING_VARIABLE,
    migrations::{STATUS_PATH, Status},
    partitions::{RestorePhase, code, path},
    staging::{Deployments, path::DEPLOYMENTS},
};
use flower_load::target::AttemptResult;
use flower_store::sabotage::reach;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    model::{Model, Stored, check_finished},
    outages::Outages,
    plan::{Conditions, Operation, TENANTS},
    services::Services,
};
use crate::{
    admin_client::{ACTIVATE_PARTIAL, AdminClient, DEPLOY_PARTIAL, POLL},
    audit::{Audit, now},
    clocks::true_ms,
    cluster::Cluster,
};

const APP: &str = include_str!("../../tests/workflows/app.js");
const SECOND: Duration = Duration::from_secs(1);
/// An operation that takes longer violates liveness.
const OPERATION_LIMIT: Duration = Duration::from_secs(180);
/// A restore is refused while its target is not archived yet, and for some targets always.
const RESTORE_ATTEMPTS: usize = 3;

pub struct Administrator {
    admin: AdminClient,
    cluster: Cluster,
    audit: Audit,
    services: Services,
    outages: Outages,
    model: Model,
    /// Numbers orders, idempotency keys and restores.
    serial: u64,
    /// The id of each tenant's last restore.
    restores: [String; TENANTS.len()],
}

impl Administrator {
    /// Forms the groups, deploys version 0, and creates a tenant in each group.
    pub async fn start(
        host: &str,
        audit: Audit,
        groups: &[Vec<String>],
        services: Services,
        outages: Outages,
    ) -> Result<Self, String> {
        let mut this = Self {
            admin: AdminClient::new(host, &audit, groups),
            cluster: Cluster::new(host, &audit),
            audit,
            services,
            outages,
            model: Model::default(),
            serial: 0,
            restores: Default::default(),
        };
        for hosts in groups {
            this.cluster.form(hosts).await;
        }
        this.admin.register(groups).await;
        this.deploy(0).await?;
        for (group, name) in TENANTS.into_iter().enumerate() {
            let create = json!({ "name": name, "group": group });
            let _: Value = this.admin.request(path::PARTITIONS, Some(create)).await;
            let (leader, _) = this.cluster.leader(&groups[group]).await;
            let archived = this.cluster.report(&leader, |report| {
                report.backup.as_ref().is_some_and(|b| b.window.is_some())
            });
            archived.await;
        }
        Ok(this)
    }

    /// Ends with all tenants on the highest version, and all migrations and jobs finished.
    pub async fn run(&mut self, operations: &[Operation]) -> Result<(), String> {
        for operation in operations {
            self.perform_and_check(*operation).await?;
        }
        self.services.set_conditions(Conditions::default());
        if self.model.version() < self.model.highest_version() {
            self.perform_and_check(Operation::Upgrade).await?;
        }
        self.perform_and_check(Operation::AwaitMigrations).await?;
        self.perform_and_check(Operation::AwaitJobs).await
    }

    async fn perform_and_check(&mut self, operation: Operation) -> Result<(), String> {
        self.audit.log(format!("administrator: {operation:?}"));
        let work = async {
            self.perform(operation).await?;
            // Waiting for a read would delay the next operation past the outage or the move.
            if matches!(operation, Operation::Kill(_) | Operation::Move { .. }) {
                return Ok(());
            }
            for tenant in 0..TENANTS.len() {
                let stored = self.read(tenant).await;
                self.model.check(tenant, &stored, &self.services)?;
            }
            Ok(())
        };
        let result = timeout(OPERATION_LIMIT, work).await;
        result.unwrap_or_else(|_| {
            let obstacle = self.admin.obstacle.borrow();
            Err(format!("liveness: {operation:?} waits for {obstacle}"))
        })
    }

    async fn perform(&mut self, operation: Operation) -> Result<(), String> {
        match operation {
            Operation::Order { tenant, count } => {
                for _ in 0..count {
                    let serial = self.serial + 1;
                    self.write(tenant, "place", json!({ "serial": serial }))
                        .await;
                    self.model.order(tenant, serial);
                }
            }
            Operation::Pause { ms } => sleep(Duration::from_millis(ms)).await,
            Operation::Services(failures) => self.services.set_conditions(failures),
            Operation::Block { tenant } => self.write(tenant, "block", json!({})).await,
            Operation::Upgrade => self.deploy(self.model.version() + 1).await?,
            Operation::Rollback => self.roll_back().await,
            Operation::AwaitMigrations => self.await_migrations().await?,
            Operation::AwaitJobs => self.await_jobs().await?,
            Operation::Mark => {
                sleep(Duration::from_millis(5)).await;
                self.model.mark(true_ms());
                sleep(Duration::from_millis(5)).await;
            }
            Operation::Restore { tenant, mark } => self.restore(tenant, mark).await,
            Operation::Undo { tenant } => self.undo(tenant).await,
            Operation::Move { tenant, group } => {
                let admin = self.admin.clone();
                let call = json!({ "name": TENANTS[tenant], "group": group });
                tokio::task::spawn_local(async move {
                    let placement: Value = admin.request(path::MOVE, Some(call)).await;
                    if placement["changed"] == true {
                        reach("tenant moved");
                    }
                });
            }
            Operation::Kill(kill) => self.outages.schedule(kill),
        }
        Ok(())
    }

    async fn write(&mut self, tenant: usize, mutation: &str, args: Value) {
        self.serial += 1;
        let key = format!("key-{}", self.serial);
        self.admin.obstacle.replace(format!("mutation {mutation}"));
        let cluster = self.cluster.clone().in_partition(TENANTS[tenant]);
        cluster
            .write(&self.admin.hosts, mutation, &key, &args)
            .await;
    }

    async fn read(&self, tenant: usize) -> Stored {
        self.admin.obstacle.replace("a query".into());
        let cluster = self.cluster.clone().in_partition(TENANTS[tenant]);
        let args = json!({});
        let stored = cluster.read(&self.admin.hosts, "state", "fresh", &args);
        serde_json::from_value(stored.await).unwrap()
    }

    async fn deploy(&mut self, version: u64) -> Result<(), String> {
        let secret = format!("KEY_{version}");
        let delivered = self.services.deliver(&secret, &self.admin.hosts);
        self.model.deploy(true_ms(), version);
        self.roll_out().await;
        match now() < delivered && !self.outages.has_begun() {
            true => Err(format!(
                "variables: version {version} is active before {secret} has reached every node"
            )),
            false => Ok(()),
        }
    }

    /// Deploys the model's version until every tenant has accepted or rejected it.
    async fn roll_out(&self) {
        let version = format!("const VERSION = {};", self.model.version());
        let source = APP.replace("const VERSION = 0;", &version);
        loop {
            let known: Deployments = self.admin.request(DEPLOYMENTS, None).await;
            let call = json!({ "fence": { "deployment": known.revision }, "source": source });
            match self.admin.attempt(DEPLOY_PARTIAL, Some(&call)).await {
                AttemptResult::Result { .. } => return,
                AttemptResult::Problem(problem) if problem.code == code::REJECTED => {
                    return reach("tenant rejected a bundle");
                }
                other => {
                    if matches!(&other, AttemptResult::Problem(why) if why.code == MISSING_VARIABLE)
                    {
                        reach("deployment waited for a secret");
                    }
                    self.admin
                        .wait_for(format!("a deployment: {other:?}"))
                        .await;
                }
            }
        }
    }

    async fn roll_back(&mut self) {
        let mut known: Deployments = self.admin.request(DEPLOYMENTS, None).await;
        let previous = known.previous.clone();
        self.model.deploy(true_ms(), self.model.version() - 1);
        while known.active != previous {
            let call = json!({ "hash": previous, "revision": known.revision });
            let ended = self.admin.attempt(ACTIVATE_PARTIAL, Some(&call)).await;
            self.admin.wait_for(format!("a rollback: {ended:?}")).await;
            known = self.admin.request(DEPLOYMENTS, None).await;
        }
        self.roll_out().await;
        reach("application rolled back");
    }

    /// Lets the tenants switch that have rejected the cluster's version.
    async fn unblock(&mut self) {
        for tenant in 0..TENANTS.len() {
            self.write(tenant, "unblock", json!({})).await;
        }
        self.roll_out().await;
    }

    async fn await_migrations(&mut self) -> Result<(), String> {
        let is_rolled_back = self.model.version() < self.model.highest_version();
        // Restored data that needs the migration which a rollback has removed waits for its return.
        let is_stranded = |status: &Status| {
            let error = status.progress.error.as_deref().unwrap_or_default();
            is_rolled_back && error.contains("which the application does not declare")
        };
        'tenants: for (tenant, name) in TENANTS.into_iter().enumerate() {
            let path = path::scoped(name, STATUS_PATH);
            for round in 0.. {
                let all: Vec<Status> = self.admin.request(&path, None).await;
                let Some(status) = all.iter().find(|one| one.progress.until.is_some()) else {
                    break;
                };
                reach("migration unfinished");
                if all.iter().any(is_stranded) {
                    continue 'tenants;
                }
                if round % 30 == 3 {
                    self.unblock().await;
                }
                self.admin.wait_for(format!("{name}: {status:?}")).await;
            }
            self.model.check_migrated(&self.read(tenant).await)?;
        }
        Ok(())
    }

    async fn await_jobs(&mut self) -> Result<(), String> {
        for (tenant, name) in TENANTS.into_iter().enumerate() {
            for round in 0.. {
                let stored = self.read(tenant).await;
                let Some(job) = stored.jobs.first() else {
                    check_finished(&stored)?;
                    break;
                };
                if round % 30 == 3 {
                    self.unblock().await;
                }
                sleep(2 * POLL).await;
                self.admin.wait_for(format!("{name}: {job}")).await;
            }
        }
        Ok(())
    }

    async fn restore(&mut self, tenant: usize, mark: usize) {
        let (name, time_ms) = (TENANTS[tenant], self.model.time_of(mark));
        sleep(Duration::from_millis(
            (time_ms + 500).saturating_sub(true_ms()),
        ))
        .await;
        for _ in 0..RESTORE_ATTEMPTS {
            self.serial += 1;
            let id = self.serial.to_string();
            let began_ms = true_ms();
            let call = json!({ "name": name, "id": id, "timeMs": time_ms });
            let mut ended = self.admin.await_restore(path::RESTORE, call).await;
            if ended.phase == RestorePhase::Failed {
                self.audit.log(format!("restore {id}: {:?}", ended.error));
                // A delayed request could start it again.
                let call = json!({ "name": name, "id": id });
                ended = self.admin.await_restore(path::CANCEL_RESTORE, call).await;
            }
            if ended.phase == RestorePhase::Completed {
                self.model.restore(tenant, mark, began_ms);
                self.restores[tenant] = id;
                return reach("tenant restored");
            }
            reach("tenant restore refused");
            sleep(SECOND).await;
        }
    }

    async fn undo(&mut self, tenant: usize) {
        if self.model.undo(tenant) {
            let call = json!({ "name": TENANTS[tenant], "id": self.restores[tenant] });
            let ended = self.admin.await_restore(path::UNDO_RESTORE, call).await;
            assert_eq!(ended.phase, RestorePhase::Undone);
            reach("tenant restore undone");
        }
    }
}
