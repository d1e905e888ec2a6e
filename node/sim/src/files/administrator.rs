//! Carries out a plan, and checks every cluster after each operation and each second of a pause.

use std::{sync::mpsc::Sender, time::Duration};

use flower_api::{
    backup::{self, Target},
    partitions::path,
};
use flower_store::sabotage::reach;
use futures::StreamExt;
use object_store::{ObjectStore, ObjectStoreExt};
use serde_json::{Value, json};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    HOST,
    model::{Model, Moment},
    plan::{FORK, NAMESAKE, Operation, Plan, SOURCE, STANDBY, TENANTS, groups},
    site::Site,
};
use crate::{
    admin_client::AdminClient,
    audit::{Audit, now},
    bucket::{Bucket, Service},
    clocks::true_ms,
};

/// An operation that takes longer violates liveness.
const OPERATION_LIMIT: Duration = Duration::from_secs(180);

pub struct Administrator {
    audit: Audit,
    bucket: Bucket,
    /// Takes the time and the host of each.
    power_cuts: Sender<(Duration, String)>,
    /// The cluster that the plan works on.
    site: Site,
    /// The fork and the namesake.
    others: Vec<Site>,
    /// The cluster that a standby has replaced.
    superseded: Option<Site>,
    moves: JoinSet<()>,
    mark: Option<Moment>,
    /// Numbers files, idempotency keys and restores.
    serial: u64,
}

impl Administrator {
    pub fn new(
        audit: Audit,
        bucket: Bucket,
        power_cuts: Sender<(Duration, String)>,
        plan: &Plan,
    ) -> Self {
        let groups = groups(SOURCE, plan.replicas);
        let admin = AdminClient::new(HOST, &audit, &groups);
        Self {
            site: Site::new(&audit, &admin, groups, Model::default().successor(SOURCE)),
            audit,
            bucket,
            power_cuts,
            others: Vec::new(),
            superseded: None,
            moves: JoinSet::new(),
            mark: None,
            serial: 1_000,
        }
    }

    pub async fn run(mut self, operations: &[Operation]) -> Result<(), String> {
        let admin = self.site.admin.clone();
        let stuck = |_| format!("liveness: waiting for {}", admin.obstacle.borrow());
        timeout(OPERATION_LIMIT, self.site.form())
            .await
            .map_err(stuck)?;
        timeout(OPERATION_LIMIT, self.site.archived())
            .await
            .map_err(stuck)?;
        for operation in operations {
            self.audit.log(format!("administrator: {operation:?}"));
            self.serial += 1;
            timeout(OPERATION_LIMIT, self.perform(*operation))
                .await
                .map_err(stuck)??;
            self.check().await?;
        }
        for site in self.others.iter().chain([&self.site]) {
            timeout(OPERATION_LIMIT, site.download_all())
                .await
                .map_err(stuck)??;
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<(), String> {
        let others = self.others.iter_mut().chain(&mut self.superseded);
        for site in others.chain([&mut self.site]) {
            site.model.check(&self.bucket).await?;
        }
        Ok(())
    }

    async fn perform(&mut self, operation: Operation) -> Result<(), String> {
        let site = &mut self.site;
        match operation {
            Operation::Upload(tenant) => assert!(site.upload(tenant, self.serial).await?),
            Operation::Delete(tenant) => site.delete(tenant, &self.serial.to_string()).await,
            Operation::Pause { seconds } => {
                for _ in 0..seconds {
                    sleep(Duration::from_secs(1)).await;
                    self.check().await?;
                }
            }
            Operation::Move { tenant, group } => self.start_move(tenant, group),
            Operation::Mark => self.mark = Some(self.moment().await),
            Operation::Pin => self.pin().await,
            Operation::Release => self.release().await,
            Operation::LosePins => self.lose_pins().await,
            Operation::Restore(tenant) => {
                self.restore(tenant, self.mark.clone(), "tenant restored")
                    .await?;
            }
            Operation::RestorePin(tenant) => {
                let sites = self.superseded.iter().chain([&self.site]);
                let oldest = sites.flat_map(|site| &site.model.pins).next().cloned();
                self.restore(tenant, oldest, "pin restored").await?;
            }
            Operation::Undo(tenant) => {
                site.undo(tenant).await;
                site.download_all().await?;
            }
            Operation::DiscardUndo(tenant) => site.discard_undo(tenant).await,
            Operation::PowerCut { group, after_ms } => {
                let (leader, _) = site.cluster.leader(&site.groups[group]).await;
                let at = now() + Duration::from_millis(after_ms);
                self.power_cuts.send((at, leader)).unwrap();
            }
            Operation::StoreFailures { percent } => self.bucket.set_service(Service {
                failures: percent,
                late_ms: 500,
                ..Service::HEALTHY
            }),
            Operation::Promote => self.promote().await,
            Operation::Fork => self.fork().await,
            Operation::Namesake => self.form_namesake().await?,
        }
        Ok(())
    }

    fn start_move(&mut self, tenant: usize, group: u32) {
        let admin = self.site.admin.clone();
        let call = json!({ "name": TENANTS[tenant], "group": group });
        self.moves.spawn_local(async move {
            let placement: Value = admin.request(path::MOVE, Some(call)).await;
            if placement["changed"] == true {
                reach("tenant moved");
            }
        });
    }

    async fn moment(&self) -> Moment {
        sleep(Duration::from_millis(10)).await;
        Moment {
            at_ms: true_ms() - 5,
            files: self.site.model.live.clone(),
        }
    }

    async fn pin(&mut self) {
        let moment = self.moment().await;
        let at_ms = moment.at_ms;
        let call = json!({ "name": at_ms.to_string(), "timeMs": at_ms, "keepMs": 86_400_000 });
        if self.site.job(0, backup::path::PIN, &call).await {
            self.site.model.pins.push(moment);
            reach("state pinned");
        }
    }

    async fn release(&mut self) {
        if !self.site.model.pins.is_empty() {
            let call = json!({ "name": self.site.model.pins.remove(0).at_ms.to_string() });
            let admin = self.site.admin.at(&self.site.groups[0]);
            let _: Value = admin.request(backup::path::RELEASE, Some(call)).await;
        }
    }

    async fn lose_pins(&self) {
        let objects = self.bucket.objects();
        let mut listing = objects.list(None);
        while let Some(Ok(object)) = listing.next().await {
            if object.location.as_ref().contains("/kept") {
                objects.delete(&object.location).await.unwrap();
            }
        }
    }

    async fn restore(
        &mut self,
        tenant: usize,
        to: Option<Moment>,
        state: &'static str,
    ) -> Result<(), String> {
        let id = self.serial.to_string();
        if let Some(to) = to
            && self.site.restore(tenant, id, &to).await
        {
            reach(state);
        }
        self.site.download_all().await
    }

    fn other_site(&self, hosts: &str, model: Model) -> Site {
        Site::new(&self.audit, &self.site.admin, groups(hosts, 1), model)
    }

    async fn promote(&mut self) {
        let standby = self.other_site(STANDBY, self.site.model.successor(STANDBY));
        let revisions = standby.follow(SOURCE).await;
        self.moves.abort_all();
        let targets = revisions.into_iter().map(Target::Revision).collect();
        standby
            .install(backup::path::PROMOTE_STANDBY, SOURCE, targets)
            .await;
        standby.archived().await;
        self.superseded = Some(std::mem::replace(&mut self.site, standby));
        reach("standby promoted");
    }

    async fn fork(&mut self) {
        // The groups' latest states fit together only if nothing moves.
        while self.moves.join_next().await.is_some() {}
        self.site.archived().await;
        let fork = self.other_site(FORK, self.site.model.successor(FORK));
        let source = self.site.model.cluster();
        fork.install(backup::path::RESTORE, source, vec![Target::Latest; 2])
            .await;
        self.others.push(fork);
        reach("cluster restored");
    }

    async fn form_namesake(&mut self) -> Result<(), String> {
        let mut namesake = self.other_site(NAMESAKE, Model::default().successor(SOURCE));
        namesake.form().await;
        if !namesake.upload(0, self.serial).await? {
            reach("namesake refused");
        }
        self.others.push(namesake);
        Ok(())
    }
}
