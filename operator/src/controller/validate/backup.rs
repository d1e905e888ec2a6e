//! Validation of `spec.backup` and `spec.restore`. A malformed setting would stop a starting node.

use flower_api::schedule::{Fields, Schedule};
use flower_api::{
    backup::{Store, Target},
    ids::{ClusterId, Revision},
};
use k8s_openapi::jiff::Timestamp;

use super::{Refusal, refuse, seconds_within};
use crate::{
    conditions::Reason::BackupInvalid,
    crd::{FlowerCluster, backup as spec, encryption::Encryption, kept::Keep},
};

/// A store as the node sees it, and the volume that it needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Location {
    pub store: Store,
    /// Where the Secret or the claim is mounted.
    pub directory: String,
    pub secret: Option<String>,
    pub claim: Option<String>,
    pub keys: Option<Keys>,
}

/// The Secret with a store's encryption keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Keys {
    pub secret: String,
    /// Where it is mounted.
    pub directory: String,
}

impl Keys {
    /// The Secret's entry with the keys.
    pub const ENTRY: &str = "keys";
}

impl Location {
    /// Adds the keys, in a directory that is named after the store.
    fn with_keys(mut self, name: &str, encryption: Option<&Encryption>) -> Self {
        if let Some(encryption) = encryption {
            let directory = format!("/etc/flower/{name}-keys");
            self.store.keys_file = Some(format!("{directory}/{}", Keys::ENTRY));
            self.keys = Some(Keys {
                secret: encryption.secret_name.clone(),
                directory,
            });
        }
        self
    }
}

/// Valid backup settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    pub(crate) location: Location,
    pub(crate) previous: Vec<Location>,
    pub(crate) keep: Option<Keep>,
    pub(crate) copy: Option<Location>,
    pub(crate) schedule: String,
    pub(crate) drill_schedule: Option<String>,
    pub(crate) suspended: bool,
    pub(crate) retention_seconds: i64,
    pub(crate) interval_seconds: i64,
    pub(crate) auto_restore: bool,
}

impl Backup {
    /// A restore of the latest state from this store.
    pub(crate) fn as_restore(&self, source: Option<ClusterId>) -> Restore {
        Restore {
            location: self.location.clone(),
            source,
            target: Target::Latest,
            kept_snapshot: None,
            automatic: true,
            standby: None,
        }
    }
}

/// Valid restore settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    pub(crate) location: Location,
    pub(crate) source: Option<ClusterId>,
    pub(crate) target: Target,
    pub(crate) kept_snapshot: Option<String>,
    /// It continues the cluster's own archive, and uses the volume of the backup store.
    pub(crate) automatic: bool,
    pub(crate) standby: Option<crate::crd::standby::StandbyMode>,
}

impl Restore {
    /// The archive and target, in words. Absent for a standby and an automatic restore, where the user
    /// names no target.
    pub(crate) fn request(&self) -> Option<String> {
        if self.automatic || self.standby.is_some() {
            return None;
        }
        let target = match (&self.kept_snapshot, self.target) {
            (Some(name), _) => format!("the kept snapshot {name}"),
            (None, Target::Latest) => "the latest state".to_owned(),
            (None, Target::Revision(revision)) => format!("revision {}", revision.0),
            (None, Target::TimeMs(ms)) => {
                let time = Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?;
                format!("the state at {time}")
            }
        };
        let source = self.source.as_ref().map(|id| format!(" of cluster {id}"));
        let url = &self.location.store.url;
        Some(format!("{target}{} in {url}", source.unwrap_or_default()))
    }
}

pub(super) fn backup(spec: &spec::Backup) -> Result<Backup, Refusal> {
    Ok(Backup {
        location: location("backup", &spec.store)?.with_keys("backup", spec.encryption.as_ref()),
        previous: previous_stores(spec)?,
        keep: spec.keep.filter(|keep| *keep != Keep::default()),
        copy: copy(spec)?,
        schedule: schedule("schedule", &spec.schedule)?,
        drill_schedule: spec
            .drill_schedule
            .as_ref()
            .map(|text| schedule("drillSchedule", text))
            .transpose()?,
        retention_seconds: seconds_within(
            BackupInvalid,
            "backup.retention",
            &spec.retention,
            ["1m", "87600h"],
        )?,
        interval_seconds: seconds_within(
            BackupInvalid,
            "backup.archiveInterval",
            &spec.archive_interval,
            ["1s", "1m"],
        )?,
        suspended: spec.suspend,
        auto_restore: spec.auto_restore,
    })
}

pub(super) fn restore(object: &FlowerCluster) -> Result<Option<Restore>, Refusal> {
    let Some(spec) = &object.spec.restore else {
        return Ok(None);
    };
    if object
        .spec
        .backup
        .as_ref()
        .is_some_and(|one| one.auto_restore)
    {
        return refuse(
            BackupInvalid,
            "set only one of spec.restore and spec.backup.autoRestore",
        );
    }
    let restored = object
        .status
        .iter()
        .flat_map(|status| &status.groups)
        .any(|group| group.bootstrapped);
    let target = match (&spec.time, spec.revision) {
        (None, None) => Target::Latest,
        _ if spec.standby.is_some() => {
            return refuse(
                BackupInvalid,
                "a standby follows the latest state; remove spec.restore.time and spec.restore.revision",
            );
        }
        (None, Some(revision)) if object.spec.groups == 1 || restored => {
            Target::Revision(Revision(revision))
        }
        (Some(time), None) => Target::TimeMs(unix_ms(time)?),
        _ => {
            return refuse(
                BackupInvalid,
                "spec.restore.revision cannot be combined with a time or with several groups; use only spec.restore.time",
            );
        }
    };
    if spec.kept_snapshot.is_some() && (target != Target::Latest || spec.standby.is_some()) {
        return refuse(
            BackupInvalid,
            "spec.restore.keptSnapshot cannot be combined with a time, a revision or standby",
        );
    }
    Ok(Some(Restore {
        location: restore_location(spec)?,
        source: spec.cluster_id.clone().map(ClusterId),
        target,
        kept_snapshot: spec.kept_snapshot.clone(),
        automatic: false,
        standby: spec.standby,
    }))
}

/// `spec.restore.store`, as the pods mount it.
pub(crate) fn restore_location(spec: &spec::Restore) -> Result<Location, Refusal> {
    Ok(location("restore", &spec.store)?.with_keys("restore", spec.encryption.as_ref()))
}

/// `spec.backup.previousStores`, as the pods mount them.
pub(crate) fn previous_stores(spec: &spec::Backup) -> Result<Vec<Location>, Refusal> {
    let mut all = Vec::new();
    for (index, previous) in spec.previous_stores.iter().enumerate() {
        let name = format!("previous-{index}");
        match locate(&previous.store, format!("/etc/flower/{name}")) {
            Ok(location) => all.push(location.with_keys(&name, previous.encryption.as_ref())),
            Err(why) => {
                let why = format!("spec.backup.previousStores[{index}].store is invalid: {why}");
                return refuse(BackupInvalid, why);
            }
        }
    }
    Ok(all)
}

/// `spec.backup.copy.store`, as the pods mount it.
fn copy(spec: &spec::Backup) -> Result<Option<Location>, Refusal> {
    let Some(copy) = &spec.copy else {
        return Ok(None);
    };
    let first = location("backup", &spec.store)?;
    let why = match locate(&copy.store, "/etc/flower/backup-copy".to_owned()) {
        Err(why) => why,
        Ok(second) if second.claim.is_some() && second.claim == first.claim => {
            "it has the claim of spec.backup.store; give the copy a volume of its own"
        }
        Ok(second) if second.store.overlaps(&first.store) => {
            "it is spec.backup.store, or one contains the other; give the copy a location of its own"
        }
        Ok(second) => return Ok(Some(second)),
    };
    refuse(
        BackupInvalid,
        format!("spec.backup.copy.store is invalid: {why}"),
    )
}

fn unix_ms(time: &str) -> Result<u64, Refusal> {
    match time.parse().map(Timestamp::as_millisecond) {
        Ok(ms @ 0..) => Ok(ms.unsigned_abs()),
        _ => refuse(
            BackupInvalid,
            format!(
                "spec.restore.time is '{time}'; use a time with a zone, such as 2026-03-01T12:00:00Z"
            ),
        ),
    }
}

fn location(field: &str, spec: &spec::Store) -> Result<Location, Refusal> {
    locate(spec, format!("/mnt/{field}")).or_else(|why| {
        refuse(
            BackupInvalid,
            format!("spec.{field}.store is invalid: {why}"),
        )
    })
}

/// Checks a store whose Secret or claim is mounted at `directory`.
pub(super) fn locate(spec: &spec::Store, directory: String) -> Result<Location, &'static str> {
    let url = match (spec.url.strip_prefix("file:///"), &spec.claim_name) {
        (Some(path), Some(_)) if spec.secret_name.is_none() && !path.contains("..") => {
            format!("file://{directory}/{path}")
        }
        (None, None) => spec.url.clone(),
        _ => {
            return Err(
                "use claimName only together with a file:///PATH URL, without '..' or secretName",
            );
        }
    };
    let store = Store {
        url,
        endpoint: spec.endpoint.clone(),
        region: spec.region.clone(),
        credentials_dir: spec.secret_name.as_ref().map(|_| directory.clone()),
        workload_identity: spec.workload_identity,
        keys_file: None,
    };
    store.check()?;
    Ok(Location {
        store,
        directory,
        secret: spec.secret_name.clone(),
        claim: spec.claim_name.clone(),
        keys: None,
    })
}

fn schedule(field: &str, text: &str) -> Result<String, Refusal> {
    match Schedule::parse(text, Fields::Five) {
        Ok(_) => Ok(text.to_owned()),
        Err(why) => refuse(
            BackupInvalid,
            format!(
                "spec.backup.{field} '{text}' is invalid ({why}); use 'minute hour day month weekday', as in '0 2 * * *'"
            ),
        ),
    }
}
