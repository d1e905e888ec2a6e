//! A client for the partition routes of one node. Any node serves them for its whole cluster.

use std::sync::Arc;

use flower_api::{
    admin::{AdminError, Endpoint},
    files::SetFileQuota,
    ids::GroupId,
    partitions::{
        Create, Delete, Move, Placement, PlacementReport, Quota, QuotaSet, SPACE_SETTING, SetQuota,
        code,
    },
    request::Request,
    requests, tokens,
    transport::AdminTransport,
};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{ResourceExt, api::ListParams};

use super::{declared::Cluster, listing::Listing, objects::Objects, space::Space};
use crate::{
    context::Trust, controller::observe::observed::PodView, error::Error, labels, pki::Pki,
};

/// Pods to choose from. In name order they span at least two groups.
const CANDIDATES: u32 = 16;
/// Reports that are requested at the same time.
const CONCURRENT_REPORTS: usize = 16;

/// A node's address and the credentials for it.
#[derive(Clone)]
pub(in crate::controller) struct Client {
    transport: Arc<dyn AdminTransport>,
    at: Endpoint,
}

impl Client {
    /// Finds a ready pod of the cluster that responds. The error says why there is none.
    pub async fn connect(objects: &Objects, cluster: &Cluster) -> Result<Self, String> {
        let selector = labels::text(&labels::selector(&cluster.name));
        let params = ListParams::default().labels(&selector).limit(CANDIDATES);
        let pods = objects.api::<Pod>().list(&params).await;
        let pods = pods.map_err(|error| format!("its pods cannot be listed: {error}"))?;
        let pods: Vec<PodView> = pods.iter().map(PodView::of).collect();
        let transport = transport(objects, cluster, pods.iter().any(|pod| pod.tls)).await?;
        let mut why = "no pod is ready".to_owned();
        for pod in pods {
            let Some(at) = pod.endpoint().filter(|_| pod.serves()) else {
                continue;
            };
            let transport = Arc::clone(&transport);
            let client = Self { transport, at };
            match client.verify(cluster).await {
                Ok(()) => return Ok(client),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Checks that the address still belongs to the cluster. Another one may accept the same token.
    pub async fn verify(&self, cluster: &Cluster) -> Result<(), String> {
        let identity = self.post(requests::GetIdentity, ()).await;
        let identity = identity.map_err(|error| error.to_string())?;
        if identity.cluster.is_none() || identity.cluster != cluster.id {
            return Err(format!("{} is not one of its members", identity.name));
        }
        Ok(())
    }

    pub async fn list(&self) -> Result<Listing, AdminError> {
        let list = requests::ListPartitions.send(&*self.transport, &self.at, &());
        list.await.map(Listing::of)
    }

    /// Asks the pods of these groups about their volumes.
    pub async fn space(
        &self,
        objects: &Objects,
        cluster: &Cluster,
        listing: &Listing,
        groups: &[GroupId],
    ) -> Result<Space, Error> {
        let selector = labels::text(&labels::selector(&cluster.name));
        let params = ListParams::default().labels(&selector);
        let pods = objects.api::<Pod>().list(&params).await;
        let mut requests = Vec::new();
        for pod in pods.map_err(Error::kube("listing", "pods"))? {
            let group = pod.labels().get(labels::GROUP);
            let group = group.and_then(|number| number.parse().ok()).map(GroupId);
            let is_wanted = group.is_some_and(|group| groups.contains(&group));
            if let Some(at) = PodView::of(&pod).endpoint().filter(|_| is_wanted) {
                let transport = Arc::clone(&self.transport);
                requests.push(
                    async move { requests::GetReport.send(&*transport, &at, &()).await.ok() },
                );
            }
        }
        let responses = stream::iter(requests).buffered(CONCURRENT_REPORTS);
        let mut reports = Vec::from_iter(responses.collect::<Vec<_>>().await.into_iter().flatten());
        reports.retain(|report| report.identity.cluster == cluster.id);
        Ok(Space::new(&reports, listing))
    }

    pub async fn create(
        &self,
        name: &str,
        group: Option<GroupId>,
    ) -> Result<PlacementReport, AdminError> {
        let call = Create {
            name: name.to_owned(),
            group,
            for_import: false,
        };
        self.post(requests::CreatePartition, call).await
    }

    pub async fn set_quota(&self, name: &str, quota: Quota) -> Result<QuotaSet, AdminError> {
        self.post(requests::SetQuota, SetQuota::new(name, quota))
            .await
    }

    pub async fn set_file_quota(
        &self,
        name: &str,
        file_bytes: Option<u64>,
    ) -> Result<QuotaSet, AdminError> {
        let name = name.to_owned();
        self.post(requests::SetFileQuota, SetFileQuota { name, file_bytes })
            .await
    }

    /// Starts a move. One that takes more than a few seconds continues after `partition-moving`.
    pub async fn relocate(&self, name: &str, group: GroupId) -> Result<Placement, AdminError> {
        let name = name.to_owned();
        self.post(requests::MovePartition, Move { name, group })
            .await
    }

    pub async fn delete(&self, name: &str) -> Result<Placement, AdminError> {
        let (name, confirm) = (name.to_owned(), name.to_owned());
        self.post(requests::DeletePartition, Delete { name, confirm })
            .await
    }

    pub async fn post<R: Request>(
        &self,
        request: R,
        call: R::Body,
    ) -> Result<R::Response, AdminError> {
        request.send(&*self.transport, &self.at, &call).await
    }
}

/// Why the destination had no room, if that is what made a move fail.
pub(in crate::controller) fn lack_of_space(error: &AdminError) -> Option<&str> {
    let AdminError::Refused(problem) = error else {
        return None;
    };
    let is_cause = problem.setting.as_deref() == Some(SPACE_SETTING);
    (problem.code == code::MOVE_FAILED && is_cause).then_some(&problem.detail)
}

async fn transport(
    objects: &Objects,
    cluster: &Cluster,
    tls: bool,
) -> Result<Arc<dyn AdminTransport>, String> {
    let name = &cluster.auth_secret;
    let data = secret(objects, name).await?.data.unwrap_or_default();
    let text = data.get("admin").map(|one| String::from_utf8_lossy(&one.0));
    let tokens = tokens::parse(&text.unwrap_or_default())
        .map_err(|why| format!("key 'admin' of Secret {name} {why}"))?;
    let mut trust = None;
    if tls {
        let secret = secret(objects, &cluster.name.pki_secret()).await?;
        trust = Pki::read(&secret).map(|pki| Trust {
            ca_bundle: pki.identity.ca_bundle,
            server_name: cluster.name.server_name(&objects.key.namespace),
        });
    }
    Ok(objects.ctx.connect.connect(&tokens, trust))
}

async fn secret(objects: &Objects, name: &str) -> Result<Secret, String> {
    let secret = objects.api::<Secret>().get(name).await;
    secret.map_err(|error| format!("Secret {name} cannot be read: {error}"))
}
