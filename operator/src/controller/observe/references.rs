//! Checks that the Secrets, ConfigMaps, claims and other objects named in the spec exist.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, ServiceAccount};
use kube::{Api, ResourceExt, api::ListParams};

use super::{
    groups::Group,
    observed::{AppView, AuthView},
};
use crate::{
    conditions::Reason,
    context::Ctx,
    controller::validate::{ValidatedCluster, backup::Keys, files},
    crd::App,
    error::Error,
};

pub(in crate::controller) mod live;
mod pod;

/// An object that the spec names and that cannot be used.
#[derive(Debug, Clone)]
pub(in crate::controller) struct Unresolved {
    pub reason: Reason,
    pub message: String,
    /// A new pod cannot start without it.
    pub blocks_pods: bool,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Secret,
    ConfigMap,
    /// A ConfigMap whose binary keys count too.
    ConfigMapFiles,
    Claim,
    /// A claim whose access modes must suit the number of pods.
    SharedClaim,
    ServiceAccount,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Secret => "Secret",
            Self::ConfigMap | Self::ConfigMapFiles => "ConfigMap",
            Self::Claim | Self::SharedClaim => "claim",
            Self::ServiceAccount => "ServiceAccount",
        }
    }
}

struct Reference<'a> {
    kind: Kind,
    name: &'a str,
    field: String,
    key: Option<&'a str>,
    blocks_pods: bool,
}

/// Everything that is unresolved, in the order of importance.
pub(in crate::controller) async fn check(
    ctx: &Ctx,
    groups: &[Group],
    lacks_class: bool,
) -> Result<Vec<Unresolved>, Error> {
    let mut all = already_observed(groups, lacks_class);
    for reference in named(groups) {
        all.extend(resolve_if_allowed(ctx, &groups[0], &reference).await?);
    }
    Ok(all)
}

async fn resolve_if_allowed(
    ctx: &Ctx,
    group: &Group,
    reference: &Reference<'_>,
) -> Result<Option<Unresolved>, Error> {
    let object = format!("{} {}", reference.kind.name(), reference.name);
    match resolve(ctx, group, reference).await {
        // A custom role may allow reading only some objects.
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        result => result.map_err(Error::kube("reading", object)),
    }
}

fn already_observed(groups: &[Group], lacks_class: bool) -> Vec<Unresolved> {
    let Group {
        cluster, observed, ..
    } = &groups[0];
    let secret = &cluster.auth_secret;
    let mut all = Vec::new();
    match &observed.auth {
        AuthView::Missing if !cluster.generate_auth => all.push((
            Reason::SecretMissing,
            format!("Secret {secret} (spec.auth.secretName) does not exist"),
        )),
        AuthView::Invalid(why) => all.push((
            Reason::AuthSecretInvalid,
            format!("Secret {secret} is invalid: {why}"),
        )),
        _ => {}
    }
    if let AppView::Unusable {
        reason: reason @ (Reason::ConfigMapMissing | Reason::KeyMissing),
        message,
    } = &observed.app
    {
        all.push((*reason, message.clone()));
    }
    if lacks_class {
        let message = match &cluster.storage_class {
            Some(class) => {
                format!("StorageClass {class} (spec.storage.storageClassName) does not exist")
            }
            None => {
                "there is no default StorageClass; set spec.storage.storageClassName".to_owned()
            }
        };
        all.push((Reason::StorageClassMissing, message));
    }
    all.into_iter()
        .map(|(reason, message)| Unresolved {
            reason,
            message,
            blocks_pods: false,
        })
        .collect()
}

fn named(groups: &[Group]) -> Vec<Reference<'_>> {
    let cluster = &groups[0].cluster;
    let mut all = Vec::new();
    let mut add = |kind, name, field: &str, key| {
        all.push(Reference {
            kind,
            name,
            field: field.to_owned(),
            key,
            blocks_pods: matches!(kind, Kind::Claim),
        });
    };
    if let Some(name) = cluster.tls.as_ref().and_then(|tls| tls.secret.as_deref()) {
        add(Kind::Secret, name, "tls.secretName", None);
    }
    let jwt = cluster
        .end_users
        .as_ref()
        .and_then(|users| users.jwt.as_ref());
    if let Some(name) = jwt.and_then(|jwt| jwt.keys_secret_name.as_deref()) {
        add(
            Kind::Secret,
            name,
            "endUsers.jwt.keysSecretName",
            Some("keys"),
        );
    }
    let restoring = groups.iter().any(|group| {
        let known = group.observed.group(group.cluster.group);
        !known.is_some_and(|known| known.bootstrapped)
    });
    for (field, location, needs_secret) in [
        (
            "backup",
            cluster.backup.as_ref().map(|one| &one.location),
            true,
        ),
        (
            "backup.copy",
            cluster.backup.as_ref().and_then(|one| one.copy.as_ref()),
            true,
        ),
        (
            "restore",
            cluster
                .restore
                .as_ref()
                .filter(|one| !one.automatic)
                .map(|one| &one.location),
            restoring,
        ),
    ] {
        let Some(location) = location else { continue };
        if let Some(name) = location.claim.as_deref() {
            add(Kind::Claim, name, &format!("{field}.store.claimName"), None);
        }
        if let Some(name) = location.secret.as_deref().filter(|_| needs_secret) {
            add(
                Kind::Secret,
                name,
                &format!("{field}.store.secretName"),
                None,
            );
        }
    }
    all.extend(archive_access(cluster, restoring));
    all.extend(application(cluster));
    all.extend(file_credentials(cluster));
    all.extend(pod::references(&cluster.pod));
    all
}

/// The encryption keys of backups, and what `spec.backup.previousStores` names.
fn archive_access(cluster: &ValidatedCluster, restoring: bool) -> Vec<Reference<'_>> {
    let mut all = Vec::new();
    let mut add = |kind, name, field: String, key| {
        all.push(Reference {
            kind,
            name,
            field,
            key,
            blocks_pods: matches!(kind, Kind::Claim),
        });
    };
    let backup = cluster.backup.as_ref();
    let restore = cluster.restore.as_ref();
    let restore = restore.filter(|one| restoring && !one.automatic);
    let mut stores = Vec::from_iter(backup.map(|one| ("backup".to_owned(), &one.location)));
    stores.extend(restore.map(|one| ("restore".to_owned(), &one.location)));
    for (index, location) in backup.into_iter().flat_map(|one| &one.previous).enumerate() {
        let field = format!("backup.previousStores[{index}]");
        if let Some(name) = location.claim.as_deref() {
            add(Kind::Claim, name, format!("{field}.store.claimName"), None);
        }
        if let Some(name) = location.secret.as_deref() {
            add(
                Kind::Secret,
                name,
                format!("{field}.store.secretName"),
                None,
            );
        }
        stores.push((field, location));
    }
    for (field, location) in stores {
        if let Some(keys) = &location.keys {
            let field = format!("{field}.encryption.secretName");
            add(Kind::Secret, keys.secret.as_str(), field, Some(Keys::ENTRY));
        }
    }
    all
}

fn file_credentials(cluster: &ValidatedCluster) -> Option<Reference<'_>> {
    let volumes = &cluster.pod.volumes;
    let volume = volumes.iter().find(|one| one.name == files::VOLUME)?;
    Some(Reference {
        kind: Kind::Secret,
        name: volume.secret.as_ref()?.secret_name.as_deref()?,
        field: "files.store.secretName".to_owned(),
        key: None,
        blocks_pods: false,
    })
}

/// The sources in `spec.app`.
fn application(cluster: &ValidatedCluster) -> Vec<Reference<'_>> {
    let mut all = Vec::new();
    let mut add = |kind, name, field: &str, key| {
        all.push(Reference {
            kind,
            name,
            field: field.to_owned(),
            key,
            blocks_pods: false,
        });
    };
    for source in cluster.env_from() {
        if let Some(secret) = &source.secret_ref {
            add(Kind::Secret, &secret.name, "app.envFrom", None);
        }
        if let Some(map) = &source.config_map_ref {
            add(Kind::ConfigMap, &map.name, "app.envFrom", None);
        }
    }
    if let Some(bundle) = cluster.app.as_ref().and_then(App::ca_bundle) {
        let (name, key) = (&bundle.config_map_name, Some(&*bundle.key));
        add(Kind::ConfigMap, name, "app.egress.caBundle", key);
    }
    all
}

async fn resolve(
    ctx: &Ctx,
    group: &Group,
    reference: &Reference<'_>,
) -> kube::Result<Option<Unresolved>> {
    let Reference {
        kind,
        name,
        field,
        key,
        blocks_pods,
    } = reference;
    let (client, namespace) = (ctx.client.clone(), &group.cluster.namespace);
    let (reason, keys): (_, Option<Vec<String>>) = match kind {
        Kind::Secret => {
            let secret = Api::<Secret>::namespaced(client, namespace)
                .get_opt(name)
                .await?;
            let keys = secret.map(|one| one.data.unwrap_or_default().into_keys().collect());
            (Reason::SecretMissing, keys)
        }
        Kind::ConfigMap | Kind::ConfigMapFiles => {
            let map = Api::<ConfigMap>::namespaced(client, namespace)
                .get_opt(name)
                .await?;
            let keys = map.map(|one| {
                let binary = one
                    .binary_data
                    .filter(|_| matches!(kind, Kind::ConfigMapFiles));
                let text = one.data.unwrap_or_default().into_keys();
                text.chain(binary.unwrap_or_default().into_keys()).collect()
            });
            (Reason::ConfigMapMissing, keys)
        }
        Kind::ServiceAccount => {
            let accounts = Api::<ServiceAccount>::namespaced(client, namespace);
            let account = accounts.get_opt(name).await?;
            (Reason::ServiceAccountMissing, account.map(|_| Vec::new()))
        }
        Kind::Claim | Kind::SharedClaim => {
            let params = ListParams::default().fields(&format!("metadata.name={name}"));
            let claims = Api::<PersistentVolumeClaim>::namespaced(client, namespace)
                .list(&params)
                .await?;
            let claim = claims.items.first();
            let shared = claim.filter(|_| matches!(kind, Kind::SharedClaim));
            return Ok(unusable(ctx, claim)
                .await
                .or_else(|| unshareable(&group.cluster, shared?))
                .map(|problem| Unresolved {
                    reason: Reason::ClaimMissing,
                    message: format!("claim {name} (spec.{field}) {problem}"),
                    blocks_pods: true,
                }));
        }
    };
    let (reason, problem) = match (keys, key) {
        (None, _) => (reason, "does not exist".to_owned()),
        (Some(keys), Some(key)) if !keys.iter().any(|one| one == key) => {
            (Reason::KeyMissing, format!("has no key '{key}'"))
        }
        _ => return Ok(None),
    };
    Ok(Some(Unresolved {
        reason,
        message: format!("{} {name} (spec.{field}) {problem}", kind.name()),
        blocks_pods: *blocks_pods,
    }))
}

/// Why only some of the cluster's pods could mount a claim.
fn unshareable(cluster: &ValidatedCluster, claim: &PersistentVolumeClaim) -> Option<&'static str> {
    let modes = claim.spec.as_ref()?.access_modes.as_ref()?;
    (cluster.groups * cluster.replicas > 1 && !modes.iter().any(|mode| mode.ends_with("Many")))
        .then_some("needs the access mode ReadWriteMany or ReadOnlyMany, because all pods mount it")
}

/// Why a pod could not mount a claim.
async fn unusable(ctx: &Ctx, claim: Option<&PersistentVolumeClaim>) -> Option<&'static str> {
    let Some(claim) = claim else {
        return Some("does not exist");
    };
    if claim.metadata.deletion_timestamp.is_some() {
        return Some("is being deleted");
    }
    match claim.status.as_ref()?.phase.as_deref()? {
        "Lost" => Some("has lost its volume"),
        "Pending" => {
            let name = claim.spec.as_ref()?.storage_class_name.as_deref();
            let classes = super::classes::list(ctx, name.as_slice()).await?;
            let waits_for_pod = classes.iter().any(|class| {
                Some(class.name_any().as_str()) == name
                    && class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer")
            });
            (!waits_for_pod).then_some("is not bound")
        }
        _ => None,
    }
}
