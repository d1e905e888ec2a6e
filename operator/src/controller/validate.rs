//! Converts a FlowerCluster into a `ValidatedCluster`, whose fields the builders and the planner
//! can use without unwrapping. Pure. It repeats the CRD's rules, because an object may predate a
//! rule, and adds those that CEL cannot express.

use std::ops::RangeInclusive;

use flower_api::{
    ids::GroupId,
    limits::{self, GIB, MIB},
    partitions::MAX_GROUPS,
    sizing::{self, CachePolicy, MemoryPlan, Workload},
};
use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::ResourceRequirements},
    apimachinery::pkg::apis::meta::v1::{OwnerReference, Time},
};
use kube::ResourceExt;

use crate::{
    amount::{self, Amount},
    conditions::Reason,
    crd::{
        self, App, FlowerCluster, FlowerClusterSpec, Monitoring, Pod, Service, WhenDeleted,
        pod::{OPERATOR_ENV, is_object_name},
        security::NetworkPolicy,
    },
    labels,
    names::ClusterName,
};
use common::Common;

mod autoscaling;
pub mod backup;
pub mod capacity;
pub(super) mod common;
mod containers;
pub(super) mod files;
pub(super) mod maintenance;
mod memory;
pub(super) mod partition;
pub mod tls;

/// Smallest usable volume: the reserve, the log and some data.
const MIN_VOLUME_BYTES: u64 = 128 * MIB;
/// Largest volume, 1 PiB. A larger size is assumed to be a mistyped unit.
const MAX_VOLUME_BYTES: u64 = 1 << 50;

/// A valid spec, with defaults resolved.
#[derive(Debug, Clone, PartialEq)]
pub struct ValidatedCluster {
    /// Name.
    pub name: ClusterName,
    /// Namespace.
    pub namespace: String,
    /// uid of the object.
    pub uid: String,
    /// Generation of the object.
    pub generation: i64,
    /// Creation time of the object.
    pub created: Option<Time>,
    /// The group to build and plan for.
    pub group: GroupId,
    /// Number of groups, including those that are being emptied for their removal.
    pub groups: u32,
    /// Desired number of voters.
    pub replicas: u32,
    /// Image of the node.
    pub image: String,
    /// `Always`, `IfNotPresent` or `Never`.
    pub pull_policy: &'static str,
    /// Names of the image pull Secrets.
    pub pull_secrets: Vec<String>,
    /// Resources of the container, memory filled in.
    pub resources: ResourceRequirements,
    /// The memory budget derived from the limit.
    pub memory: MemoryPlan,
    /// Size of each volume.
    pub storage_size: Amount,
    /// StorageClass, when one is named.
    pub storage_class: Option<String>,
    /// Catch-up, growth and compaction settings.
    pub capacity: capacity::Policy,
    /// How caches are sized.
    pub cache: CachePolicy,
    /// Bytes of log between log compactions.
    pub snapshot_after_log_bytes: u64,
    /// Milliseconds that receipts are kept.
    pub receipt_retention_ms: u64,
    /// The application, when the spec names one.
    pub app: Option<App>,
    /// Name of the token Secret.
    pub auth_secret: String,
    /// The spec names no Secret, so the operator generates it.
    pub generate_auth: bool,
    /// Client Service.
    pub service: Service,
    /// Monitoring objects.
    pub monitoring: Monitoring,
    /// Additions to the pods, including those for `spec.files`.
    pub pod: Pod,
    /// Retention policy for claims when the object is deleted.
    pub when_deleted: WhenDeleted,
    /// Suspend reconciliation.
    pub paused: bool,
    /// Stop all pods.
    pub hibernated: bool,
    /// TLS settings.
    pub tls: Option<tls::Tls>,
    /// Whether pods mount the TLS files. It lags behind `tls` while TLS is switched on or off.
    pub mount_tls: bool,
    /// End-user access.
    pub end_users: Option<crd::end_users::EndUsers>,
    /// Who may connect, if that is restricted.
    pub network_policy: Option<NetworkPolicy>,
    /// The operator's namespace, which the NetworkPolicy admits.
    pub operator_namespace: String,
    /// Backup settings.
    pub backup: Option<backup::Backup>,
    /// The backup to start from.
    pub restore: Option<backup::Restore>,
    /// Labels and annotations for every generated object.
    pub common: Common,
    /// The fork annotation names this FlowerCluster.
    pub fork_requested: bool,
    /// Hash of a live template that differs at most in the spelling of quantities.
    pub equivalent_template: Option<String>,
}

impl ValidatedCluster {
    /// Whether this is group 0, which also manages the objects that all groups share.
    pub fn is_first_group(&self) -> bool {
        self.group == GroupId(0)
    }
    /// The spec of each group. Only group 0 deploys the application, which it passes on to the
    /// others. They keep it only if it configures their pods.
    pub fn each_group(&self) -> impl Iterator<Item = Self> {
        (0..self.groups).map(|number| Self {
            group: GroupId(number),
            app: self
                .app
                .clone()
                .filter(|app| number == 0 || !app.env_from.is_empty() || app.egress.is_some()),
            ..self.clone()
        })
    }
    /// Owner reference to the FlowerCluster. It does not block the owner's deletion, which would
    /// need permission on finalizers, and no child has to be deleted first.
    pub fn owner(&self) -> OwnerReference {
        OwnerReference {
            api_version: crd::API_VERSION.to_owned(),
            kind: "FlowerCluster".to_owned(),
            name: self.name.as_str().to_owned(),
            uid: self.uid.clone(),
            controller: Some(true),
            block_owner_deletion: None,
        }
    }
    /// Prefixes a message with its group, if there are several.
    pub(crate) fn qualify(&self, message: &str) -> String {
        match self.groups {
            1 => message.to_owned(),
            _ => format!("group {}: {message}", self.group),
        }
    }
    /// Why the pods' settings would not fit another memory limit.
    pub(crate) fn exceeds(&self, limit: u64) -> Option<sizing::CannotFit> {
        memory_plan(limit, self.cache, &self.pod).err()
    }
    /// `namespace/name`.
    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
    /// The application, if this group deploys it.
    pub(crate) fn app_to_deploy(&self) -> Option<&App> {
        self.app.as_ref().filter(|_| self.is_first_group())
    }
    /// The sources of the application's variables.
    pub(crate) fn env_from(&self) -> &[crd::EnvSource] {
        self.app.as_ref().map_or(&[], |app| &app.env_from)
    }
    /// `namespace/name` of the ConfigMap that has the application, when the spec names one.
    pub fn app_manager(&self) -> Option<String> {
        let map = &self.app_to_deploy()?.bundle.config_map_key_ref;
        Some(format!("{}/{}", self.namespace, map.name))
    }
}

/// The reason a spec is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Reason of the condition.
    pub reason: Reason,
    /// The problem, the field and the remedy.
    pub message: String,
}

fn refuse<T>(reason: Reason, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal {
        reason,
        message: message.into(),
    })
}

/// Checks a FlowerCluster. `default_image` is used when neither spec nor status names one.
///
/// # Errors
/// The problem, for the condition `Accepted`.
pub fn validate(object: &FlowerCluster, default_image: &str) -> Result<ValidatedCluster, Refusal> {
    let spec = &object.spec;
    let name =
        ClusterName::new(&object.name_any()).or_else(|why| refuse(Reason::NameInvalid, why))?;
    let (resources, limit) = memory::resources(&autoscaling::resources(object))?;
    let cache = memory::cache_policy(&spec.cache)?;
    let pod = files::pod(spec)?;
    autoscaling::check(object, cache, &pod)?;
    let memory = memory_plan(limit, cache, &pod);
    let memory = memory.or_else(|cannot| refuse(Reason::MemoryTooSmall, cannot.to_string()))?;
    check_storage(&spec.storage.size)?;
    check_names(spec)?;
    maintenance::check(spec.maintenance.as_ref())?;
    check_pod(&spec.pod)?;
    containers::check(spec, &name)?;
    let recorded = || object.status.as_ref()?.image.clone();
    let image = spec.image.clone().or_else(recorded);
    let generated = name.auth_secret();
    Ok(ValidatedCluster {
        namespace: object.namespace().unwrap_or_default(),
        uid: object.uid().unwrap_or_default(),
        generation: object.metadata.generation.unwrap_or_default(),
        created: object.metadata.creation_timestamp.clone(),
        group: GroupId(0),
        groups: groups(object)?,
        replicas: replicas(spec)?,
        image: image.unwrap_or_else(|| default_image.to_owned()),
        pull_policy: spec.image_pull_policy.as_str(),
        pull_secrets: spec
            .image_pull_secrets
            .iter()
            .map(|one| one.name.clone())
            .collect(),
        resources,
        memory,
        storage_size: spec.storage.size.clone(),
        storage_class: spec.storage.storage_class_name.clone(),
        capacity: capacity::policy(spec)?,
        cache,
        snapshot_after_log_bytes: bytes_within(
            "snapshot.afterLogBytes",
            &spec.snapshot.after_log_bytes,
            &limits::SNAPSHOT_AFTER_LOG,
        )?,
        receipt_retention_ms: retention_ms(spec)?,
        app: app(spec)?,
        generate_auth: spec.auth.secret_name.is_none(),
        auth_secret: spec.auth.secret_name.clone().unwrap_or(generated),
        service: spec.service.clone(),
        monitoring: spec.monitoring.clone(),
        pod,
        when_deleted: spec.volume_claims.when_deleted,
        paused: spec.paused,
        hibernated: spec.hibernated,
        tls: tls::settings(object, &name)?,
        mount_tls: !spec.disable_tls,
        end_users: end_users(spec)?,
        network_policy: spec.network_policy.clone(),
        operator_namespace: String::new(),
        backup: spec.backup.as_ref().map(backup::backup).transpose()?,
        restore: backup::restore(object)?,
        common: common(spec, &name)?,
        fork_requested: fork_requested(object),
        equivalent_template: None,
        name,
    })
}

fn replicas(spec: &FlowerClusterSpec) -> Result<u32, Refusal> {
    if ![1, 3, 5, 7].contains(&spec.replicas) {
        return refuse(
            Reason::ReplicasInvalid,
            format!(
                "spec.replicas is {}; it must be 1, 3, 5 or 7, because an even count adds no fault tolerance",
                spec.replicas
            ),
        );
    }
    Ok(spec.replicas.unsigned_abs())
}

fn app(spec: &FlowerClusterSpec) -> Result<Option<App>, Refusal> {
    for (field, list) in [
        ("allow", spec.app.as_ref().and_then(App::egress_list)),
        ("deny", spec.app.as_ref().and_then(App::deny_list)),
    ] {
        let parsed = list.map(|list| list.parse::<flower_api::egress::Policy>());
        if let Some(Err(why)) = parsed {
            let message = format!("spec.app.egress.{field}: {why}");
            return refuse(Reason::EgressInvalid, message);
        }
    }
    Ok(spec.app.clone())
}

fn end_users(spec: &FlowerClusterSpec) -> Result<Option<crd::end_users::EndUsers>, Refusal> {
    let jwt = spec.end_users.as_ref().and_then(|users| users.jwt.as_ref());
    if jwt.is_some_and(|jwt| jwt.jwks_url.is_some() == jwt.keys_secret_name.is_some()) {
        return refuse(
            Reason::EndUsersInvalid,
            "spec.endUsers.jwt must set exactly one of jwksUrl and keysSecretName",
        );
    }
    if jwt.is_some_and(|jwt| jwt.audience_claim.as_deref() == Some("iss")) {
        return refuse(
            Reason::EndUsersInvalid,
            "spec.endUsers.jwt.audienceClaim must be the claim that identifies your application, \
             such as aud, azp or client_id",
        );
    }
    Ok(spec.end_users.clone())
}

fn groups(object: &FlowerCluster) -> Result<u32, Refusal> {
    let groups = object.spec.groups;
    if !(1..=MAX_GROUPS).contains(&groups) {
        return refuse(
            Reason::GroupsInvalid,
            format!("spec.groups is {groups}; it must be from 1 to {MAX_GROUPS}"),
        );
    }
    let Some(status) = &object.status else {
        return Ok(groups);
    };
    // A number is used again only after the objects of its removed group are gone.
    let removed = status.scaling.removed_groups.iter().map(|group| group.0);
    let wanted = removed.fold(object.wanted_groups(), u32::min);
    Ok(wanted.max(status.groups.len() as u32).clamp(1, MAX_GROUPS))
}

/// Runs the checks that depend on live objects.
///
/// # Errors
/// The problem, for the condition `Accepted`.
pub fn validate_against(
    cluster: &ValidatedCluster,
    live: Option<&StatefulSet>,
) -> Result<(), Refusal> {
    auth_secret_is_kept(cluster, live)
}

/// Splits the limit as the node will. Variables set through `valueFrom` count as unset.
fn memory_plan(limit: u64, cache: CachePolicy, pod: &Pod) -> Result<MemoryPlan, sizing::CannotFit> {
    let variable = |name: &str| {
        let given = pod.env.iter().rfind(|one| one.name == name);
        given?.value.as_deref()
    };
    let profile = sizing::Profile::named(variable("FLOWER_PROFILE"));
    let load = Workload::of_variables(variable);
    profile.split(limit, cache, load, files::are_enabled(pod))
}

fn check_storage(size: &Amount) -> Result<(), Refusal> {
    match size.bytes() {
        None => refuse(
            Reason::QuantityInvalid,
            format!("spec.storage.size '{size}' is not a valid size; use a quantity such as 10Gi"),
        ),
        Some(bytes) if !(MIN_VOLUME_BYTES..=MAX_VOLUME_BYTES).contains(&bytes) => refuse(
            Reason::QuantityInvalid,
            format!(
                "spec.storage.size is {size}; it must be between {}Mi and 1Pi",
                MIN_VOLUME_BYTES / MIB
            ),
        ),
        Some(_) => Ok(()),
    }
}

/// Checks the names of referenced objects. They become URL paths, so a slash would address another
/// resource.
fn check_names(spec: &FlowerClusterSpec) -> Result<(), Refusal> {
    let map = spec.app.as_ref().map(|app| &app.bundle.config_map_key_ref);
    let pulls = spec.image_pull_secrets.iter().map(|one| &one.name);
    let account = spec.pod.service_account_name.as_ref();
    let named = (spec
        .auth
        .secret_name
        .iter()
        .map(|name| ("auth.secretName", name)))
    .chain(map.map(|map| ("app.bundle.configMapKeyRef.name", &map.name)))
    .chain(account.map(|name| ("pod.serviceAccountName", name)))
    .chain(pulls.map(|name| ("imagePullSecrets", name)));
    for (field, name) in named {
        if !is_object_name(name) {
            return refuse(
                Reason::NameInvalid,
                format!(
                    "spec.{field} '{name}' is not a valid object name; use lowercase letters, digits, '-' and '.'"
                ),
            );
        }
    }
    Ok(())
}

/// Parses a byte size that becomes a node setting. The node would not start with one out of range.
fn bytes_within(
    field: &str,
    amount: &Amount,
    allowed: &RangeInclusive<u64>,
) -> Result<u64, Refusal> {
    match amount.bytes() {
        Some(bytes) if allowed.contains(&bytes) => Ok(bytes),
        _ => refuse(
            Reason::QuantityInvalid,
            format!(
                "spec.{field} is '{amount}'; it must be a quantity from {}Mi to {}Gi",
                allowed.start() / MIB,
                allowed.end() / GIB
            ),
        ),
    }
}

fn retention_ms(spec: &FlowerClusterSpec) -> Result<u64, Refusal> {
    let text = &spec.receipts.retention;
    match amount::duration_ms(text) {
        Some(ms) if limits::RECEIPT_RETENTION.contains(&ms) => Ok(ms),
        _ => refuse(
            Reason::RetentionInvalid,
            format!(
                "spec.receipts.retention is '{text}'; it must be a duration from 1s to {}h, such as 24h or 1h30m",
                limits::RECEIPT_RETENTION.end() / 3_600_000
            ),
        ),
    }
}

/// The name of the token Secret that the pods mount.
pub fn mounted_secret(live: &StatefulSet) -> Option<&String> {
    let pod = live.spec.as_ref()?.template.spec.as_ref()?;
    let volume = pod
        .volumes
        .as_ref()?
        .iter()
        .find(|one| one.name == "auth")?;
    volume.secret.as_ref()?.secret_name.as_ref()
}

/// Rejects a change of the token Secret. Running pods keep the old tokens, so the operator could
/// not reach them, and they could not reach each other during the restart.
fn auth_secret_is_kept(
    cluster: &ValidatedCluster,
    live: Option<&StatefulSet>,
) -> Result<(), Refusal> {
    match live.and_then(mounted_secret) {
        Some(mounted) if *mounted != cluster.auth_secret => refuse(
            Reason::AuthSecretImmutable,
            format!(
                "spec.auth.secretName cannot change to {} while the pods use Secret {mounted}; set it back, and rotate tokens by editing that Secret",
                cluster.auth_secret
            ),
        ),
        _ => Ok(()),
    }
}

fn is_reserved_variable(name: &str) -> bool {
    OPERATOR_ENV.contains(&name)
        || ["FLOWER_JOIN_CLUSTER", "FLOWER_TLS_DIR"].contains(&name)
        || name.starts_with("FLOWER_BACKUP_")
        || name.starts_with("FLOWER_FILES_")
}

/// Parses a duration field to seconds. `bounds` are durations too.
fn seconds_within(
    reason: Reason,
    field: &str,
    text: &str,
    bounds: [&str; 2],
) -> Result<i64, Refusal> {
    let [min, max] = bounds;
    match amount::duration_ms(text) {
        Some(ms) if (amount::duration_ms(min)..=amount::duration_ms(max)).contains(&Some(ms)) => {
            Ok((ms / 1_000) as i64)
        }
        _ => refuse(
            reason,
            format!("spec.{field} is '{text}'; it must be a duration from {min} to {max}"),
        ),
    }
}

fn check_pod(pod: &Pod) -> Result<(), Refusal> {
    let reserved =
        |key: &String| key.starts_with("flowerdb.dev/") || key.starts_with("app.kubernetes.io/");
    if let Some(key) = pod.labels.keys().find(|key| reserved(key)) {
        return refuse(
            Reason::LabelsReserved,
            format!(
                "spec.pod.labels contains '{key}'; the prefixes flowerdb.dev/ and app.kubernetes.io/ are reserved for the operator"
            ),
        );
    }
    if let Some(key) = pod
        .annotations
        .keys()
        .find(|key| key.starts_with("flowerdb.dev/"))
    {
        return refuse(
            Reason::LabelsReserved,
            format!(
                "spec.pod.annotations contains '{key}'; the prefix flowerdb.dev/ is reserved for the operator"
            ),
        );
    }
    if let Some(variable) = pod.env.iter().find(|one| is_reserved_variable(&one.name)) {
        return refuse(
            Reason::EnvironmentReserved,
            format!(
                "spec.pod.env contains '{}', which is reserved for the operator; see the FlowerCluster reference",
                variable.name
            ),
        );
    }
    Ok(())
}

/// The value must name the object, so that a copy of an annotated object does not fork itself.
fn fork_requested(object: &FlowerCluster) -> bool {
    let namespace = object.namespace().unwrap_or_default();
    object.annotations().get(labels::FORK) == Some(&format!("{namespace}/{}", object.name_any()))
}

fn common(spec: &FlowerClusterSpec, name: &ClusterName) -> Result<Common, Refusal> {
    let own = labels::object(name);
    let prefixed = |key: &&String| key.starts_with("flowerdb.dev/");
    let label = spec
        .common_labels
        .keys()
        .find(|key| prefixed(key) || own.contains_key(*key));
    let annotation = spec.common_annotations.keys().find(prefixed);
    for (field, key) in [("commonLabels", label), ("commonAnnotations", annotation)] {
        if let Some(key) = key {
            return refuse(
                Reason::LabelsReserved,
                format!("spec.{field} contains '{key}', which is reserved for the operator"),
            );
        }
    }
    Ok(Common {
        labels: spec.common_labels.clone(),
        annotations: spec.common_annotations.clone(),
    })
}
