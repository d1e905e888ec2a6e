//! The volumes and variables that optional features add to the pod template. Pure.

use flower_api::tls::file;
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use super::CONTAINER;
use crate::{
    controller::validate::{
        ValidatedCluster,
        backup::{Backup, Location},
    },
    crd::{App, EnvSource},
};

/// Set in exactly those pods that serve TLS.
pub(crate) const TLS_VARIABLE: &str = "FLOWER_TLS_DIR";
/// Set in exactly those pods that take backups.
pub(crate) const BACKUP_VARIABLE: &str = "FLOWER_BACKUP_URL";
/// Set in exactly those pods that encrypt their backups.
pub(crate) const KEYS_VARIABLE: &str = "FLOWER_BACKUP_KEYS_FILE";
/// Set in exactly those pods that keep scheduled snapshots.
const KEEP_VARIABLE: &str = "FLOWER_BACKUP_KEEP_DAILY";
/// Set in exactly those pods that copy their backups to a second store.
const COPY_VARIABLE: &str = "FLOWER_BACKUP_COPY_URL";
const SCHEDULE_VARIABLE: &str = "FLOWER_BACKUP_SCHEDULE";
const DRILL_VARIABLE: &str = "FLOWER_BACKUP_DRILL_SCHEDULE";
const TLS_DIR: &str = "/etc/flower/tls";
const JWT_DIR: &str = "/etc/flower/jwt";
const APP_ENV_DIR: &str = "/etc/flower/app-env";
const EGRESS_CA_DIR: &str = "/etc/flower/egress-ca";

/// Whether the database container sets a variable.
pub(crate) fn sets(pod: &PodSpec, variable: &str) -> bool {
    pod.containers
        .iter()
        .filter(|one| one.name == CONTAINER)
        .flat_map(|one| one.env.iter().flatten())
        .any(|one| one.name == variable)
}

/// The value of a variable of the database container.
pub(crate) fn value<'a>(pod: &'a PodSpec, variable: &str) -> Option<&'a str> {
    let container = pod.containers.iter().find(|one| one.name == CONTAINER)?;
    let mut variables = container.env.iter().flatten();
    variables.find(|one| one.name == variable)?.value.as_deref()
}

/// The snapshot and drill schedules in a pod's variables, if it has some and they are not these.
pub(crate) fn other_schedules<'a>(
    backup: &Backup,
    pod: &'a PodSpec,
) -> Option<(&'a str, Option<&'a str>)> {
    let found = (value(pod, SCHEDULE_VARIABLE)?, value(pod, DRILL_VARIABLE));
    (found != (backup.schedule.as_str(), backup.drill_schedule.as_deref())).then_some(found)
}

pub(super) fn variables(cluster: &ValidatedCluster) -> impl Iterator<Item = Value> {
    let mut all = vec![(TLS_VARIABLE, cluster.mount_tls.then(|| TLS_DIR.to_owned()))];
    if let Some(backup) = cluster.backup.clone() {
        let store = backup.location.store;
        let ms = |seconds: i64| Some((seconds * 1_000).to_string());
        all.extend([
            (BACKUP_VARIABLE, Some(store.url)),
            ("FLOWER_BACKUP_ENDPOINT", store.endpoint),
            ("FLOWER_BACKUP_REGION", store.region),
            ("FLOWER_BACKUP_CREDENTIALS_DIR", store.credentials_dir),
            (
                "FLOWER_BACKUP_WORKLOAD_IDENTITY",
                store.workload_identity.then(|| "true".to_owned()),
            ),
            (KEYS_VARIABLE, store.keys_file),
            (SCHEDULE_VARIABLE, Some(backup.schedule)),
            (DRILL_VARIABLE, backup.drill_schedule),
            ("FLOWER_BACKUP_RETENTION_MS", ms(backup.retention_seconds)),
            ("FLOWER_BACKUP_INTERVAL_MS", ms(backup.interval_seconds)),
        ]);
    }
    all.extend(cluster.backup.iter().flat_map(keep_and_copy_variables));
    let mut overridable = [end_user_variables(cluster), app_variables(cluster)].concat();
    // `spec.pod.env` takes precedence, and server-side apply rejects duplicate names.
    overridable.retain(|(name, _)| cluster.pod.env.iter().all(|own| own.name != *name));
    all.extend(overridable);
    all.into_iter()
        .filter_map(|(name, value)| Some(json!({ "name": name, "value": value? })))
}

fn keep_and_copy_variables(backup: &Backup) -> Vec<(&'static str, Option<String>)> {
    let mut all = Vec::new();
    if let Some(keep) = backup.keep {
        all.extend([
            (KEEP_VARIABLE, Some(keep.daily.to_string())),
            ("FLOWER_BACKUP_KEEP_MONTHLY", Some(keep.monthly.to_string())),
            ("FLOWER_BACKUP_KEEP_YEARLY", Some(keep.yearly.to_string())),
        ]);
    }
    if let Some(store) = backup.copy.clone().map(|copy| copy.store) {
        let identity = store.workload_identity.then(|| "true".to_owned());
        all.extend([
            (COPY_VARIABLE, Some(store.url)),
            ("FLOWER_BACKUP_COPY_ENDPOINT", store.endpoint),
            ("FLOWER_BACKUP_COPY_REGION", store.region),
            ("FLOWER_BACKUP_COPY_CREDENTIALS_DIR", store.credentials_dir),
            ("FLOWER_BACKUP_COPY_WORKLOAD_IDENTITY", identity),
        ]);
    }
    all
}

fn end_user_variables(cluster: &ValidatedCluster) -> Vec<(&'static str, Option<String>)> {
    let Some(users) = cluster.end_users.clone() else {
        return Vec::new();
    };
    let mut all = vec![
        ("FLOWER_ANONYMOUS", Some(users.anonymous.to_string())),
        (
            "FLOWER_CORS_ORIGINS",
            (!users.origins.is_empty()).then(|| users.origins.join(",")),
        ),
        (
            "FLOWER_LIMIT_CALLER_RATE",
            users.requests_per_second.map(|rate| rate.to_string()),
        ),
        ("FLOWER_PUBLIC_URL", users.public_url),
        ("FLOWER_CLIENT_ADDRESS_HEADER", users.client_address_header),
        (
            "FLOWER_CLIENT_ADDRESS_HOPS",
            users.client_address_hops.map(|hops| hops.to_string()),
        ),
    ];
    if let Some(jwt) = users.jwt {
        all.extend([
            ("FLOWER_JWT_ISSUER", Some(jwt.issuer)),
            ("FLOWER_JWT_AUDIENCE", Some(jwt.audience)),
            ("FLOWER_JWT_JWKS_URL", jwt.jwks_url),
            (
                "FLOWER_JWT_KEYS_FILE",
                jwt.keys_secret_name.map(|_| format!("{JWT_DIR}/keys")),
            ),
            ("FLOWER_JWT_PARTITION_CLAIM", jwt.partition_claim),
            (
                "FLOWER_JWT_ESCAPE_PARTITIONS",
                jwt.escape_partitions.map(|escape| escape.to_string()),
            ),
            ("FLOWER_JWT_AUDIENCE_CLAIM", jwt.audience_claim),
            (
                "FLOWER_JWT_EXTRA_AUDIENCES",
                (!jwt.extra_audiences.is_empty()).then(|| jwt.extra_audiences.join(",")),
            ),
        ]);
    }
    all
}

fn app_variables(cluster: &ValidatedCluster) -> Vec<(&'static str, Option<String>)> {
    let directory = (!cluster.env_from().is_empty()).then(|| APP_ENV_DIR.to_owned());
    let ca_bundle = cluster.app.as_ref().and_then(App::ca_bundle);
    vec![
        ("FLOWER_APP_ENV", directory),
        (
            "FLOWER_EGRESS_ALLOW",
            cluster.app.as_ref().and_then(App::egress_list),
        ),
        (
            "FLOWER_EGRESS_DENY",
            cluster.app.as_ref().and_then(App::deny_list),
        ),
        (
            "FLOWER_EGRESS_CA_FILE",
            ca_bundle.map(|_| format!("{EGRESS_CA_DIR}/{}", file::CA)),
        ),
    ]
}

/// One directory with the keys of all sources. A missing one must not keep the database from
/// starting; the deployment that needs its keys fails instead.
fn add_app_env(sources: &[EnvSource], pod: &mut Value) {
    let project = |source: &EnvSource| {
        let secret = source.secret_ref.as_ref().map(|one| ("secret", one));
        let (kind, object) =
            secret.or(source.config_map_ref.as_ref().map(|one| ("configMap", one)))?;
        Some(json!({ kind: { "name": object.name, "optional": true } }))
    };
    if !sources.is_empty() {
        let projected = json!({ "sources": Vec::from_iter(sources.iter().filter_map(project)) });
        push(
            &mut pod["volumes"],
            json!({ "name": "app-env", "projected": projected }),
        );
        mount(pod, "app-env", APP_ENV_DIR, true);
    }
}

pub(super) fn add_volumes(cluster: &ValidatedCluster, pod: &mut Value) {
    add_app_env(cluster.env_from(), pod);
    if let Some(bundle) = cluster.app.as_ref().and_then(App::ca_bundle) {
        // Missing certificates must not keep the database from starting.
        let items = [json!({ "key": bundle.key, "path": file::CA })];
        let map = json!({ "name": bundle.config_map_name, "items": items, "optional": true });
        push(
            &mut pod["volumes"],
            json!({ "name": "egress-ca", "configMap": map }),
        );
        mount(pod, "egress-ca", EGRESS_CA_DIR, true);
    }
    if let Some(secret) = cluster
        .end_users
        .as_ref()
        .and_then(|users| users.jwt.as_ref()?.keys_secret_name.as_ref())
    {
        // Missing keys must not keep the database from starting.
        let secret = json!({ "secretName": secret, "optional": true });
        push(
            &mut pod["volumes"],
            json!({ "name": "jwt", "secret": secret }),
        );
        mount(pod, "jwt", JWT_DIR, true);
    }
    if cluster.mount_tls {
        // The Secret also holds the CA's key, which pods must not see.
        let items = [file::CERTIFICATE, file::KEY, file::CA, file::MODE]
            .map(|key| json!({ "key": key, "path": key }));
        let secret = json!({ "secretName": cluster.name.pki_secret(), "items": items });
        push(
            &mut pod["volumes"],
            json!({ "name": "tls", "secret": secret }),
        );
        mount(pod, "tls", TLS_DIR, true);
    }
    let backup = cluster.backup.as_ref().map(|one| &one.location);
    if let Some(location) = backup {
        add_store(pod, "backup", location, location.claim.is_none());
    }
    let restore = cluster.restore.as_ref().filter(|one| !one.automatic);
    if let Some(location) = restore.map(|one| &one.location) {
        let read_only =
            location.claim.is_none() || restore.is_some_and(|one| one.standby.is_none());
        // A pod cannot list one claim as two volumes.
        if location.claim.is_some() && backup.is_some_and(|one| one.claim == location.claim) {
            mount(pod, "backup", &location.directory, read_only);
        } else {
            add_store(pod, "restore", location, read_only);
        }
        add_keys(pod, "flower-restore-keys", location);
    }
    if let Some(backup) = &cluster.backup {
        add_keys(pod, "flower-backup-keys", &backup.location);
        backup.copy.iter().for_each(|copy| add_copy(pod, copy));
        add_previous_stores(pod, &backup.previous);
    }
}

/// Missing keys must not keep the database from starting.
fn add_keys(pod: &mut Value, name: &str, location: &Location) {
    if let Some(keys) = &location.keys {
        let secret = json!({ "secretName": keys.secret, "optional": true });
        push(
            &mut pod["volumes"],
            json!({ "name": name, "secret": secret }),
        );
        mount(pod, name, &keys.directory, true);
    }
}

fn add_copy(pod: &mut Value, location: &Location) {
    let claim = location.claim.as_deref();
    // A pod cannot list one claim as two volumes.
    match claim.and_then(|claim| volume_of_claim(pod, claim)) {
        Some(volume) => mount(pod, &volume, &location.directory, false),
        None => add_store(pod, "flower-backup-copy", location, claim.is_none()),
    }
}

fn add_previous_stores(pod: &mut Value, stores: &[Location]) {
    for (index, location) in stores.iter().enumerate() {
        let name = format!("flower-previous-{index}");
        let claim = location.claim.as_deref();
        // A pod cannot list one claim as two volumes.
        match claim.and_then(|claim| volume_of_claim(pod, claim)) {
            Some(volume) => mount(pod, &volume, &location.directory, true),
            None => add_store(pod, &name, location, true),
        }
        add_keys(pod, &format!("{name}-keys"), location);
    }
}

fn volume_of_claim(pod: &Value, claim: &str) -> Option<String> {
    let mut volumes = pod["volumes"].as_array()?.iter();
    let volume = volumes.find(|one| one["persistentVolumeClaim"]["claimName"] == claim)?;
    volume["name"].as_str().map(str::to_owned)
}

fn add_store(pod: &mut Value, name: &str, location: &Location, read_only: bool) {
    let volume = match (&location.claim, &location.secret) {
        (Some(claim), _) => {
            json!({ "name": name, "persistentVolumeClaim": { "claimName": claim } })
        }
        // Missing credentials must not keep the database from starting.
        (_, Some(secret)) => {
            json!({ "name": name, "secret": { "secretName": secret, "optional": true } })
        }
        (None, None) => return,
    };
    push(&mut pod["volumes"], volume);
    mount(pod, name, &location.directory, read_only);
}

fn mount(pod: &mut Value, name: &str, path: &str, read_only: bool) {
    let mut mount = json!({ "name": name, "mountPath": path });
    // The API server drops `false`, which would then look like drift.
    if read_only {
        mount["readOnly"] = json!(true);
    }
    push(&mut pod["containers"][0]["volumeMounts"], mount);
}

fn push(list: &mut Value, item: Value) {
    if let Some(list) = list.as_array_mut() {
        list.push(item);
    }
}
