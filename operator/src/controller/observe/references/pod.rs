//! The objects in `spec.pod` without which a pod cannot start. Pure.

use k8s_openapi::api::core::v1::{EnvFromSource, KeyToPath};

use super::{Kind, Reference};
use crate::{
    controller::validate::files,
    crd::{EnvVar, Pod, containers::Volume, pod::is_object_name},
};

/// One use of an object.
struct Source<'a> {
    kind: Kind,
    name: &'a str,
    key: Option<&'a str>,
    optional: Option<bool>,
}

impl<'a> Source<'a> {
    fn whole(kind: Kind, name: &'a str, optional: Option<bool>) -> Self {
        Self {
            kind,
            name,
            key: None,
            optional,
        }
    }

    /// One use for each item, or this one if there are none.
    fn items(self, items: Option<&'a Vec<KeyToPath>>) -> Vec<Self> {
        let Some(items) = items.filter(|items| !items.is_empty()) else {
            return vec![self];
        };
        let item = |item: &'a KeyToPath| Self {
            key: Some(&item.key),
            ..self
        };
        items.iter().map(item).collect()
    }
}

pub(super) fn references<'a>(pod: &'a Pod) -> Vec<Reference<'a>> {
    let mut all = Vec::new();
    let mut add = |field: String, sources: Vec<Source<'a>>| {
        // The API server rejects a pod template with an invalid name.
        let required = |one: &Source<'_>| one.optional != Some(true) && is_object_name(one.name);
        all.extend(
            sources
                .into_iter()
                .filter(required)
                .map(|source| Reference {
                    kind: source.kind,
                    name: source.name,
                    field: field.clone(),
                    key: source.key,
                    blocks_pods: true,
                }),
        );
    };
    if let Some(name) = &pod.service_account_name {
        let account = Source::whole(Kind::ServiceAccount, name, None);
        add("pod.serviceAccountName".to_owned(), vec![account]);
    }
    for one in &pod.env {
        add(
            format!("pod.env {}", one.name),
            Vec::from_iter(variable(one)),
        );
    }
    for (list, container) in pod.containers() {
        let single = container.env.iter().filter_map(variable);
        let sources = single.chain(container.env_from.iter().filter_map(variables));
        add(format!("pod.{list}[{}]", container.name), sources.collect());
    }
    for one in &pod.volumes {
        let field = match one.name == files::VOLUME {
            true => "files.store.claimName".to_owned(),
            false => format!("pod.volumes[{}]", one.name),
        };
        add(field, volume(one));
    }
    all
}

fn variable(variable: &EnvVar) -> Option<Source<'_>> {
    let source = variable.value_from.as_ref()?;
    let (kind, name, key, optional) = match (&source.secret_key_ref, &source.config_map_key_ref) {
        (Some(from), _) => (Kind::Secret, &from.name, &from.key, from.optional),
        (_, Some(from)) => (Kind::ConfigMap, &from.name, &from.key, from.optional),
        (None, None) => return None,
    };
    Some(Source {
        kind,
        name,
        key: Some(key),
        optional,
    })
}

fn variables(source: &EnvFromSource) -> Option<Source<'_>> {
    match (&source.secret_ref, &source.config_map_ref) {
        (Some(from), _) => Some(Source::whole(Kind::Secret, &from.name, from.optional)),
        (_, Some(from)) => Some(Source::whole(Kind::ConfigMap, &from.name, from.optional)),
        (None, None) => None,
    }
}

fn volume(volume: &Volume) -> Vec<Source<'_>> {
    let mut all = Vec::new();
    if let Some(from) = &volume.secret {
        let name = from.secret_name.as_deref().unwrap_or_default();
        all.extend(Source::whole(Kind::Secret, name, from.optional).items(from.items.as_ref()));
    }
    if let Some(from) = &volume.config_map {
        let whole = Source::whole(Kind::ConfigMapFiles, &from.name, from.optional);
        all.extend(whole.items(from.items.as_ref()));
    }
    if let Some(from) = &volume.persistent_volume_claim {
        all.push(Source::whole(Kind::SharedClaim, &from.claim_name, None));
    }
    if let Some(from) = volume
        .csi
        .as_ref()
        .and_then(|csi| csi.node_publish_secret_ref.as_ref())
    {
        all.push(Source::whole(Kind::Secret, &from.name, None));
    }
    for source in volume
        .projected
        .iter()
        .flat_map(|one| one.sources.iter().flatten())
    {
        if let Some(from) = &source.secret {
            let whole = Source::whole(Kind::Secret, &from.name, from.optional);
            all.extend(whole.items(from.items.as_ref()));
        }
        if let Some(from) = &source.config_map {
            let whole = Source::whole(Kind::ConfigMapFiles, &from.name, from.optional);
            all.extend(whole.items(from.items.as_ref()));
        }
    }
    all
}
