//! The requests to one cluster, which keep its model current.

use flower_api::{
    Revision,
    backup::{
        self, Job, Phase, Target,
        standby::{Cut, FollowerStatus, PromotionKind},
    },
    files::{FOLDER_TAKEN, OBJECT},
    partitions::{RestorePhase, path},
    staging::{Deployments, path::DEPLOYMENTS},
    wire::header,
};
use flower_load::target::AttemptResult;
use flower_store::sabotage::reach;
use http::Method;
use serde_json::{Value, json};

use super::{
    HOST,
    model::{File, Model, Moment},
    plan::TENANTS,
};
use crate::{
    APP,
    admin_client::{AdminClient, REQUEST_LIMIT},
    audit::Audit,
    bucket::Bucket,
    cluster::{Cluster, peer},
    http::Http,
    node::{ADMIN, CLIENT},
    simulation::CLIENT_TOKEN,
};

const FILES: &str = r#"
import * as sdk from "@flower/sdk";
sdk.files("docs", { maxBytes: 1000 });
export const removeDoc = sdk.mutation((tx, { id }) => { tx.docs.delete(id); });
export const doc = sdk.query((db, { id }) => db.docs.get(id));
export const docIds = sdk.query((db) => db.docs.all().map((row) => row.id));
"#;

pub struct Site {
    pub groups: Vec<Vec<String>>,
    pub admin: AdminClient,
    pub cluster: Cluster,
    pub model: Model,
    http: Http,
}

impl Site {
    pub fn new(audit: &Audit, admin: &AdminClient, groups: Vec<Vec<String>>, model: Model) -> Self {
        Self {
            admin: admin.at(&groups.concat()),
            cluster: Cluster::new(HOST, audit),
            http: Http::new(HOST, audit, CLIENT_TOKEN, true),
            groups,
            model,
        }
    }

    /// Forms a new cluster with a tenant in each group.
    pub async fn form(&self) {
        for hosts in &self.groups {
            self.cluster.form(hosts).await;
        }
        self.admin.register(&self.groups).await;
        let known: Deployments = self.admin.request(DEPLOYMENTS, None).await;
        let source = format!("{APP}{FILES}");
        let call = json!({ "fence": { "deployment": known.revision }, "source": source });
        let _: Value = self
            .admin
            .request(crate::admin_client::DEPLOY_PARTIAL, Some(call))
            .await;
        for (group, name) in TENANTS.into_iter().enumerate() {
            let create = json!({ "name": name, "group": group });
            let _: Value = self.admin.request(path::PARTITIONS, Some(create)).await;
        }
    }

    /// Polls a job of one group to its end, and returns whether it has succeeded.
    pub async fn job(&self, group: usize, path: &str, call: &Value) -> bool {
        let admin = self.admin.at(&self.groups[group]);
        loop {
            let job: Job = admin.request(path, Some(call.clone())).await;
            admin.wait_for(format!("{path}: {job:?}")).await;
            if job.phase != Phase::Running {
                return job.phase == Phase::Completed;
            }
        }
    }

    /// Follows `source` until it has stopped for a planned promotion.
    pub async fn follow(&self, source: &str) -> Vec<Revision> {
        let followers = self
            .admin
            .hosts
            .iter()
            .map(|host| format!("{host}:{ADMIN}"));
        let followers = Vec::from_iter(followers);
        loop {
            let mut all = Vec::<FollowerStatus>::new();
            for (group, hosts) in self.groups.iter().enumerate() {
                let call = json!({
                    "cluster": self.model.cluster(), "group": group, "store": Bucket::location(),
                    "source": source, "followers": followers, "promotion": PromotionKind::Planned,
                });
                let admin = self.admin.at(hosts);
                all.push(admin.request(backup::path::FOLLOW, Some(call)).await);
            }
            if let Some(revisions) = Cut::revisions(&all) {
                return revisions;
            }
            self.admin.wait_for(format!("{all:?}")).await;
        }
    }

    /// Forms the cluster by a restore or a promotion of each group.
    pub async fn install(&self, path: &str, source: &str, targets: Vec<Target>) {
        for (group, target) in targets.into_iter().enumerate() {
            let host = &self.groups[group][0];
            let report = self
                .cluster
                .report(host, |report| report.identity.member.is_some());
            let member = report.await.identity.member;
            let call = json!({
                "bootstrap": {
                    "fence": {}, "cluster": self.model.cluster(), "group": group,
                    "member": member, "address": peer(host), "size": 1,
                },
                "store": Bucket::location(), "source": source, "target": target, "groups": 2,
            });
            while !self.job(group, path, &call).await {}
        }
        self.admin.register(&self.groups).await;
    }

    /// Waits until the archives of all groups have every write.
    pub async fn archived(&self) {
        for hosts in &self.groups {
            loop {
                let status = self
                    .cluster
                    .leader(hosts)
                    .await
                    .1
                    .backup
                    .unwrap_or_default();
                if status.unarchived_ms == Some(0) {
                    break;
                }
                self.admin.wait_for(format!("{status:?}")).await;
            }
        }
    }

    /// Uploads `body`, or else downloads, until the outcome is definite. An error is a problem's code.
    async fn transfer(
        &self,
        tenant: usize,
        rest: &str,
        body: Option<&str>,
    ) -> Result<Value, String> {
        let path = format!("/v1/p/{}/files/docs{rest}", TENANTS[tenant]);
        let key = body.map(|body| (header::IDEMPOTENCY_KEY, body));
        let mut hosts = self.admin.hosts.iter().cycle();
        loop {
            let at = format!("{}:{CLIENT}", hosts.next().unwrap());
            let method = body.map_or(Method::GET, |_| Method::POST);
            let body = body.unwrap_or_default().to_owned();
            let sent = self
                .http
                .send(&at, method, &path, key.as_slice(), body, REQUEST_LIMIT);
            match sent.await.map(|response| AttemptResult::of(&response)) {
                Ok(AttemptResult::Result { value, .. }) => return Ok(value),
                Ok(AttemptResult::Problem(why)) if !why.retryable => {
                    return Err(why.code);
                }
                other => self.admin.wait_for(format!("{path}: {other:?}")).await,
            }
        }
    }

    /// The bytes are the digits of `serial`. Returns whether the cluster may use its folder.
    pub async fn upload(&mut self, tenant: usize, serial: u64) -> Result<bool, String> {
        let bytes = serial.to_string();
        let row = match self.transfer(tenant, "?name=a", Some(&bytes)).await {
            Err(code) if code == FOLDER_TAKEN => return Ok(false),
            result => result.map_err(|code| format!("upload: {code}"))?,
        };
        let cluster = self.cluster.clone().in_partition(TENANTS[tenant]);
        let args = json!({ "id": row["id"] });
        let row = cluster.read(&self.admin.hosts, "doc", "fresh", &args).await;
        let field = |name: &str| row[name].as_str().unwrap().to_owned();
        self.model.live[tenant].insert(File {
            bytes,
            id: field("id"),
            object: field(OBJECT),
        });
        Ok(true)
    }

    pub async fn delete(&mut self, tenant: usize, key: &str) {
        if let Some(file) = self.model.live[tenant].pop_last() {
            let cluster = self.cluster.clone().in_partition(TENANTS[tenant]);
            let args = json!({ "id": file.id });
            cluster
                .write(&self.admin.hosts, "removeDoc", key, &args)
                .await;
        }
    }

    /// Checks that the tenants have exactly the model's rows, and downloads each.
    pub async fn download_all(&self) -> Result<(), String> {
        for (tenant, files) in self.model.live.iter().enumerate() {
            let cluster = self.cluster.clone().in_partition(TENANTS[tenant]);
            let args = json!({});
            let ids = cluster
                .read(&self.admin.hosts, "docIds", "fresh", &args)
                .await;
            if ids.as_array().map(Vec::len) != Some(files.len()) {
                return Err(format!("rows: {ids} instead of {files:?}"));
            }
            for file in files {
                let got = self.transfer(tenant, &format!("/{}", file.id), None).await;
                if got.as_ref().map(Value::to_string).as_ref() != Ok(&file.bytes) {
                    return Err(format!("download: {got:?} for {file:?}"));
                }
            }
        }
        Ok(())
    }

    /// Returns whether the archive still had that time.
    pub async fn restore(&mut self, tenant: usize, id: String, to: &Moment) -> bool {
        self.discard_undo(tenant).await;
        let call = json!({ "name": TENANTS[tenant], "id": id, "timeMs": to.at_ms });
        let mut ended = self.admin.await_restore(path::RESTORE, call).await;
        if ended.phase == RestorePhase::Failed {
            // A delayed request could start it again.
            let call = json!({ "name": TENANTS[tenant], "id": id });
            ended = self.admin.await_restore(path::CANCEL_RESTORE, call).await;
        }
        if ended.phase != RestorePhase::Completed {
            return false;
        }
        let replaced = std::mem::replace(&mut self.model.live[tenant], to.files[tenant].clone());
        self.model.undo[tenant] = Some((id, replaced));
        true
    }

    pub async fn undo(&mut self, tenant: usize) {
        if let Some((id, files)) = self.model.undo[tenant].take() {
            let call = json!({ "name": TENANTS[tenant], "id": id });
            self.admin
                .await_restore(path::UNDO_RESTORE, call.clone())
                .await;
            self.admin.await_restore(path::DISCARD_UNDO, call).await;
            self.model.live[tenant] = files;
            reach("tenant restore undone");
        }
    }

    pub async fn discard_undo(&mut self, tenant: usize) {
        if let Some((id, _)) = self.model.undo[tenant].take() {
            let call = json!({ "name": TENANTS[tenant], "id": id });
            self.admin.await_restore(path::DISCARD_UNDO, call).await;
        }
    }
}
