//! The part of `plan` that concerns a new bundle, whose growth the cluster's nodes predict.

use anyhow::Result;
use flower_api::{
    admin::{AdminError, code},
    growth::{Growth, PredictGrowth},
    report::Report,
    request::Request,
    requests,
};
use flower_operator::{
    controller::preview::{Effect, EffectKind, deployment},
    crd::FlowerCluster,
};
use serde_json::{Value, from_value};

use crate::{
    cluster::Cluster,
    kubectl::{Kubectl, items, name, text},
    tunnel::Admin,
};

fn namespace(object: &Value) -> &str {
    text(&object["metadata"]["namespace"])
}

/// Whether the cluster takes its bundle from this object.
pub fn uses(cluster: &Value, map: &Value) -> bool {
    map["kind"] == "ConfigMap"
        && namespace(map) == namespace(cluster)
        && cluster["spec"]["app"]["bundle"]["configMapKeyRef"]["name"] == name(map)
}

/// The live clusters that are not in the file, but take their bundle from it.
pub async fn affected_clusters(kubectl: &Kubectl, wanted: &[Value]) -> Vec<Value> {
    let mut clusters: Vec<Value> = Vec::new();
    for map in wanted.iter().filter(|one| one["kind"] == "ConfigMap") {
        let mut kubectl = kubectl.clone();
        kubectl.namespace = Some(namespace(map).to_owned());
        let live = kubectl.get(&["flowerclusters.flowerdb.dev"]).await;
        let is_new = |cluster: &&Value| {
            !wanted
                .iter()
                .any(|one| super::title(one) == super::title(cluster))
        };
        let live = live.unwrap_or_default();
        let users = items(&live["items"]).iter().filter(|one| uses(one, map));
        clusters.extend(users.filter(is_new).cloned());
    }
    clusters
}

/// The effects of a cluster's bundle, from the file or else from its live ConfigMap.
pub async fn effects(
    kubectl: &Kubectl,
    (live, object): (&Value, &Value),
    wanted: &[Value],
    children: Option<&[Value]>,
) -> Result<Vec<Effect>> {
    let cluster: FlowerCluster = from_value(object.clone())?;
    let Some(app) = &cluster.spec.app else {
        return Ok(Vec::new());
    };
    let mut kubectl = kubectl.clone();
    kubectl.namespace = Some(namespace(object).to_owned());
    let map = match wanted.iter().find(|map| uses(object, map)) {
        Some(map) => map.clone(),
        None => match kubectl
            .get(&["configmap", &app.bundle.config_map_key_ref.name])
            .await
        {
            Ok(map) => map,
            Err(_) => return Ok(Vec::new()),
        },
    };
    let source = match deployment::new_bundle(&cluster, &map) {
        Ok(Some(source)) => source,
        Ok(None) => return Ok(Vec::new()),
        Err(message) => {
            let kind = EffectKind::Refused;
            return Ok(vec![Effect { kind, message }]);
        }
    };
    let predicted = predict(&kubectl, name(object), source.clone()).await;
    if let Some(AdminError::Refused(problem)) =
        predicted.as_ref().err().and_then(|it| it.downcast_ref())
        && problem.code == code::BAD_BUNDLE
    {
        let (kind, message) = (EffectKind::Refused, problem.to_string());
        return Ok(vec![Effect { kind, message }]);
    }
    let (growth, reports) = predicted.unwrap_or_else(|error| {
        let unpredicted = vec![format!("the growth of the stored data, because {error:#}")];
        let groups = Vec::new();
        (
            Growth {
                groups,
                unpredicted,
            },
            Vec::new(),
        )
    });
    let prediction = deployment::Prediction {
        source: &source,
        growth,
        reports,
    };
    let (live, now) = (
        from_value(live.clone())?,
        k8s_openapi::jiff::Timestamp::now(),
    );
    Ok(deployment::growth(
        &live, &cluster, children, prediction, now,
    ))
}

/// The growth, and the reports of the pods that respond.
async fn predict(kubectl: &Kubectl, name: &str, source: String) -> Result<(Growth, Vec<Report>)> {
    let cluster = Cluster::find(kubectl, name).await?;
    let tokens = cluster.tokens().await?;
    let (admin, _) = Admin::leader(&cluster, &tokens, 0).await?;
    let call = PredictGrowth { source };
    let growth = requests::PredictGrowth.send(&admin, &admin.endpoint, &call);
    let (growth, mut reports) = (growth.await?, Vec::new());
    for pod in cluster.running_pods() {
        if let Ok(admin) = Admin::open(&cluster, &tokens, &pod.name).await {
            reports.extend(admin.report().await.ok());
        }
    }
    Ok((growth, reports))
}
