//! Admin API for backups and restores. Times are Unix milliseconds.

mod copy;
pub mod encryption;
pub mod hold;
pub mod kept;
mod lineage;
pub mod moved;
pub mod periods;
pub mod standby;

use serde::{Deserialize, Serialize};

pub use self::copy::CopyStatus;
pub use self::lineage::{Archive, Archives, Lineage, ListArchives, Source};
use crate::{
    admin::Bootstrap,
    backup::moved::Moved,
    ids::{ClusterId, Revision},
};

/// Longest backup name, in bytes.
pub const MAX_NAME_BYTES: usize = 253;

/// Most windows in a [`BackupStatus`].
pub const MAX_WINDOWS: usize = 16;

/// When restore drills run, unless a setting says otherwise.
pub const DRILL_SCHEDULE: &str = "0 4 * * 0";
/// Stands for the bucket in an endpoint such as `https://{bucket}.s3.example.com`.
pub const BUCKET_PLACEHOLDER: &str = "{bucket}";

/// Paths on the admin port.
pub mod path {
    /// Takes [`TakeBackup`](super::TakeBackup), on the leader.
    pub const BACKUP: &str = "/v1/admin/backup";
    /// Takes [`Restore`](super::Restore), on an uninitialized node.
    pub const RESTORE: &str = "/v1/admin/restore";
    /// Takes [`Restore`](super::Restore), on an uninitialized node that replaces a lost group.
    pub const REJOIN: &str = "/v1/admin/rejoin";
    /// Takes [`SetGroups`](crate::partitions::SetGroups), and gives up what a replaced group lacks.
    pub const ACCEPT_LOSS: &str = "/v1/admin/groups/accept-loss";
    /// Takes [`ListArchives`](super::ListArchives), on any node.
    pub const ARCHIVES: &str = "/v1/admin/archives";
    /// Takes [`Schedules`](super::Schedules), on the leader.
    pub const SCHEDULES: &str = "/v1/admin/backup/schedules";
    /// Takes [`PinSnapshot`](super::kept::PinSnapshot), on the leader of group 0.
    pub const PIN: &str = "/v1/admin/backup/pin";
    /// Takes [`ReleaseSnapshot`](super::kept::ReleaseSnapshot), on the leader of group 0.
    pub const RELEASE: &str = "/v1/admin/backup/release";
    /// Lists the [kept snapshots](super::kept::KeptSnapshot), on any node.
    pub const KEPT: &str = "/v1/admin/backup/kept";
    /// Takes [`Follow`](super::standby::Follow), on an uninitialized node.
    pub const FOLLOW: &str = "/v1/admin/standby/follow";
    /// Takes [`Restore`](super::Restore) with the revision of a [`Cut`](super::standby::Cut), on a
    /// follower.
    pub const PROMOTE_STANDBY: &str = "/v1/admin/standby/promote";
    /// Makes a source accept mutations again after the promotion of a standby. On the leader.
    pub const CANCEL_PROMOTION: &str = "/v1/admin/standby/cancel";
}

/// Error code for a listing that the object store did not complete.
pub const STORE_UNAVAILABLE: &str = "backup-store-unavailable";

/// Error code for a backup request to a node without `FLOWER_BACKUP_URL`.
pub const DISABLED: &str = "backup-disabled";

/// The location of an archive and the credentials for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Store {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///path`.
    pub url: String,
    /// Replaces the provider's public endpoint. For S3, a host that starts with
    /// [`BUCKET_PLACEHOLDER`] selects virtual-hosted addressing.
    pub endpoint: Option<String>,
    /// S3 region.
    pub region: Option<String>,
    /// A directory on the node with one file per credential.
    pub credentials_dir: Option<String>,
    /// Allows credentials from the environment and the cloud's metadata service.
    pub workload_identity: bool,
    /// A file on the node with the archive's [encryption] keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_file: Option<String>,
}

/// A kind of object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    /// Amazon S3 or a compatible store.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
    /// A local or mounted directory.
    Directory,
}

impl Store {
    /// Validates the settings and returns the URL's provider, bucket and prefix.
    ///
    /// # Errors
    /// A message that says what to correct. It does not quote URLs, which might hold a secret.
    pub fn check(&self) -> Result<(Provider, &str, &str), &'static str> {
        const BAD_URL: &str = "the backup URL must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
                               az://CONTAINER/PREFIX or file:///PATH";
        let (scheme, rest) = self.url.split_once("://").ok_or(BAD_URL)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = prefix.trim_matches('/');
        let is_invalid =
            |part: &str| matches!(part, "" | "." | "..") || part.contains(char::is_control);
        if !prefix.is_empty() && prefix.split('/').any(is_invalid) {
            return Err(
                "the path of the backup URL must not contain '//', '.', '..' or a control character",
            );
        }
        let provider = match scheme {
            "s3" => Provider::S3,
            "gs" => Provider::Gcs,
            "az" => Provider::Azure,
            "file" if bucket.is_empty() && !prefix.is_empty() => {
                return Ok((Provider::Directory, bucket, prefix));
            }
            _ => return Err(BAD_URL),
        };
        if !is_plain(bucket, "-._") || prefix.contains(['?', '#']) {
            return Err(BAD_URL);
        }
        if let Some(endpoint) = &self.endpoint {
            let rest = endpoint.strip_prefix("https://");
            let rest = rest.or(endpoint.strip_prefix("http://"));
            let domain = rest
                .and_then(|rest| rest.strip_prefix(BUCKET_PLACEHOLDER)?.strip_prefix('.'))
                .filter(|_| provider == Provider::S3);
            if !domain
                .or(rest)
                .is_some_and(|rest| is_plain(rest, "-._:/[]"))
            {
                return Err(
                    "the backup endpoint must be http://HOST[:PORT] or https://HOST[:PORT]; for \
                     S3, HOST may start with '{bucket}.'",
                );
            }
        }
        if self.region.as_ref().is_some_and(|r| !is_plain(r, "-_")) {
            return Err("the backup region must be a name such as us-east-1");
        }
        if self.credentials_dir.is_none() && !self.workload_identity {
            return Err("the backup store needs credentials, or workload identity enabled");
        }
        Ok((provider, bucket, prefix))
    }
}

fn is_plain(text: &str, punctuation: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && text.chars().all(allowed)
}

/// Starts a snapshot or a restore drill. Repeat the request to poll its [`Job`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TakeBackup {
    /// Identifies the request.
    pub name: String,
    /// Runs a restore drill instead of taking a snapshot.
    #[serde(default)]
    pub verify: bool,
}

/// Changes to the schedules in the nodes' settings. The default value changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Schedules {
    /// The cron schedule of snapshots. If present, it and `drill_schedule` replace both settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The cron schedule of restore drills; by default [`DRILL_SCHEDULE`]. Requires `schedule`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill_schedule: Option<String>,
    /// Skips scheduled snapshots and drills.
    pub suspended: bool,
}

/// The state to restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// Everything that was archived.
    #[default]
    Latest,
    /// The last state at or before this time.
    TimeMs(u64),
    /// The last state at or before this revision.
    Revision(Revision),
}

/// Bootstraps a group from an archive. Repeat the request to poll its [`Job`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The new group. Its cluster id must differ from the source's, except for a rejoin.
    pub bootstrap: Bootstrap,
    /// The archive, which is only read.
    pub store: Store,
    /// The cluster to restore; optional if the archive holds only one.
    #[serde(default)]
    pub source: Option<ClusterId>,
    /// The state to restore.
    #[serde(default)]
    pub target: Target,
    /// The name of a kept snapshot to restore, in place of `target`.
    #[serde(
        default,
        rename = "keptSnapshot",
        skip_serializing_if = "Option::is_none"
    )]
    pub kept_snapshot: Option<String>,
    /// Number of groups in the new cluster. A source with more is refused.
    pub groups: u32,
}

/// The phase of a [`Job`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Waiting or in progress.
    #[default]
    Running,
    /// Succeeded.
    Completed,
    /// Failed. After ten seconds, the same request starts another attempt.
    Failed,
}

/// The progress of a snapshot, drill or restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Job {
    /// Its phase.
    pub phase: Phase,
    /// Bytes processed.
    pub done_bytes: u64,
    /// Estimated total; 0 until known.
    pub total_bytes: u64,
    /// The result of a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Snapshot>,
    /// The result of a drill or restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A complete snapshot in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The name of an on-demand snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// When its state was current.
    pub at_ms: u64,
    /// Its revision.
    pub revision: Revision,
    /// Compressed size.
    pub bytes: u64,
}

/// The state of the source that a drill or restore reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    /// The source cluster.
    pub source: ClusterId,
    /// Its last restored revision.
    pub revision: Revision,
    /// Its state checksum at that point, in hex. Empty after a drill that had no room for a copy.
    pub state_checksum: String,
    /// The commit timestamp of that revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// Damage that the restore worked around, and consequences that need attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A range of states, all of which can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// Earliest time.
    pub earliest_ms: u64,
    /// Latest time.
    pub latest_ms: u64,
    /// Earliest revision.
    pub earliest_revision: Revision,
    /// Latest revision.
    pub latest_revision: Revision,
}

/// The outcome of a restore drill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Drill {
    /// When it ended.
    pub at_ms: u64,
    /// The revision at which the checksums were compared.
    pub revision: Revision,
    /// Why it failed; absent if the checksums matched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The backup section of a node's report. Only the leader describes the archive.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupStatus {
    /// Whether a store is configured.
    pub enabled: bool,
    /// Whether this release takes [`Schedules`]. Every member reports it.
    pub live_schedules: bool,
    /// Whether this release takes `FLOWER_BACKUP_KEYS_FILE`. Every member reports it.
    pub can_encrypt: bool,
    /// The keys, if the leader has a key file or the archive is encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<encryption::EncryptionStatus>,
    /// The changes to the schedules, once they are known to be in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedules: Option<Schedules>,
    /// The most recent unbroken recoverable window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
    /// The newest [`MAX_WINDOWS`] windows of the current timeline, oldest first. The times between
    /// them cannot be restored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<Window>,
    /// The number of gaps between all windows of that timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gaps: Option<u64>,
    /// The newest snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_snapshot: Option<Snapshot>,
    /// The latest drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_drill: Option<Drill>,
    /// Upper bound on the age of the oldest write that cannot be restored yet; 0 if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unarchived_ms: Option<u64>,
    /// The kept snapshots, on the leader of group 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<kept::KeptStatus>,
    /// The copy in the second store, if one is configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopyStatus>,
    /// Bytes uploaded since the node started.
    pub uploaded_bytes: u64,
    /// Why archiving, snapshots or retention are failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The latest restore on this node since it started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Job>,
    /// The state that this group was restored from. Every member reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<Source>,
    /// Why the group runs no timers, jobs or expiry. Every member reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs_held: Option<hold::JobHold>,
    /// Whether this restored cluster has yet to copy its files to its own folder in the file store.
    /// Every member of group 0 reports it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restoring_files: bool,
    /// Whether the archive has yet to get the files from before it was used, on the leader of group 0.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copying_files: bool,
    /// The progress of this node, while it follows an archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follower: Option<standby::FollowerStatus>,
    /// The promoted standby for which this group refuses mutations. Every member reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub superseded_by: Option<ClusterId>,
    /// Present if this cluster has marked the leader's archive as one that it leaves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved: Option<Moved>,
    /// Present if this node follows an archive with that mark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_moved: Option<Moved>,
    /// Missing or corrupt objects, and times that a wrong clock has made ambiguous.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
