//! Reads the keys of the application's Secrets and ConfigMaps, once one of them is to be unmounted.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ConfigMap, PodSpec, Secret};
use kube::Api;

use super::groups::Group;
use crate::{
    context::Ctx,
    crd::{EnvSource, LocalName},
    error::Error,
};

/// The keys with a value in each source, by [`title`]; `None` if it may not be read.
pub(in crate::controller) type SourceKeys = BTreeMap<String, Option<BTreeSet<String>>>;

/// `Secret NAME` or `ConfigMap NAME`.
pub(in crate::controller) fn title(source: &EnvSource) -> String {
    match (&source.secret_ref, &source.config_map_ref) {
        (Some(secret), _) => format!("Secret {}", secret.name),
        (_, Some(map)) => format!("ConfigMap {}", map.name),
        (None, None) => String::new(),
    }
}

/// The sources that a template or a pod has and the spec lacks, each with its position.
pub(in crate::controller) fn retired(groups: &[Group]) -> Vec<(usize, EnvSource)> {
    retired_in(
        groups,
        groups.iter().flat_map(|group| group.observed.pod_specs()),
    )
}

pub(in crate::controller) fn retired_in<'a>(
    groups: &[Group],
    pods: impl Iterator<Item = &'a PodSpec>,
) -> Vec<(usize, EnvSource)> {
    let volumes = pods.flat_map(|pod| pod.volumes.iter().flatten());
    let mut found: Vec<(usize, EnvSource)> = Vec::new();
    for volume in volumes.filter(|volume| volume.name == "app-env") {
        let projections = volume.projected.iter().flat_map(|one| &one.sources);
        for (position, projection) in projections.flatten().enumerate() {
            let named = |name: &String| LocalName { name: name.clone() };
            let source = EnvSource {
                secret_ref: projection.secret.as_ref().map(|one| named(&one.name)),
                config_map_ref: projection.config_map.as_ref().map(|one| named(&one.name)),
            };
            let is_known = found.iter().any(|(_, known)| *known == source);
            if !is_known && !groups[0].cluster.env_from().contains(&source) {
                found.push((position, source));
            }
        }
    }
    found
}

pub(in crate::controller) async fn read(ctx: &Ctx, groups: &[Group]) -> Result<SourceKeys, Error> {
    let (cluster, retired) = (&groups[0].cluster, retired(groups));
    let kept = cluster.env_from().iter().filter(|_| !retired.is_empty());
    let all: Vec<_> = retired.iter().map(|(_, one)| one).chain(kept).collect();
    let mut found = SourceKeys::new();
    for source in all {
        let title = title(source);
        let keys = match keys(ctx, &cluster.namespace, source).await {
            Ok(keys) => Some(keys),
            // A custom role may allow reading only some objects.
            Err(kube::Error::Api(status)) if status.code == 403 => None,
            Err(error) => return Err(Error::kube("reading", title)(error)),
        };
        found.insert(title, keys);
    }
    Ok(found)
}

/// Nodes take a blank value for none.
async fn keys(ctx: &Ctx, namespace: &str, source: &EnvSource) -> kube::Result<BTreeSet<String>> {
    let mut values: Vec<(String, Vec<u8>)> = Vec::new();
    if let Some(secret) = &source.secret_ref {
        let secrets: Api<Secret> = Api::namespaced(ctx.client.clone(), namespace);
        let data = secrets
            .get_opt(&secret.name)
            .await?
            .and_then(|one| one.data);
        values.extend(
            data.into_iter()
                .flatten()
                .map(|(key, value)| (key, value.0)),
        );
    }
    if let Some(map) = &source.config_map_ref {
        let maps: Api<ConfigMap> = Api::namespaced(ctx.client.clone(), namespace);
        let map = maps.get_opt(&map.name).await?.unwrap_or_default();
        let texts = map.data.into_iter().flatten();
        values.extend(texts.map(|(key, value)| (key, value.into_bytes())));
        let files = map.binary_data.into_iter().flatten();
        values.extend(files.map(|(key, value)| (key, value.0)));
    }
    values.retain(|(_, value)| !value.trim_ascii().is_empty());
    Ok(values.into_iter().map(|(key, _)| key).collect())
}
