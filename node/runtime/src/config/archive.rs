//! The settings of kept snapshots and of the second backup store.

use flower_api::backup::{Store, kept::KeepPolicy};

use super::{backup, value::Reader};

/// The settings for an archive beyond the recovery window.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveOptions {
    /// Which snapshots are kept.
    pub keep: KeepPolicy,
    /// The second store.
    pub copy: Option<Store>,
}

pub(super) fn read(read: &mut Reader<'_>) -> ArchiveOptions {
    let mut count = |flag, max: u32| read.number(flag, 0..=max.into()) as u32;
    let keep = KeepPolicy {
        daily: count("backup-keep-daily", KeepPolicy::MAX.daily),
        monthly: count("backup-keep-monthly", KeepPolicy::MAX.monthly),
        yearly: count("backup-keep-yearly", KeepPolicy::MAX.yearly),
    };
    let identity = read.one_of("backup-copy-workload-identity", &["false", "true"]);
    let copy = Store {
        url: read.text("backup-copy-url").unwrap_or_default(),
        endpoint: read.text("backup-copy-endpoint"),
        region: read.text("backup-copy-region"),
        credentials_dir: read.text("backup-copy-credentials-dir"),
        workload_identity: identity == "true",
        ..Store::default()
    };
    let options = ArchiveOptions {
        keep,
        copy: Some(copy).filter(|copy| *copy != Store::default()),
    };
    if options != ArchiveOptions::default() && read.text("backup-url").is_none() {
        read.wrong("FLOWER_BACKUP_KEEP_* and FLOWER_BACKUP_COPY_* need FLOWER_BACKUP_URL".into());
    }
    if let Some(copy) = &options.copy {
        if let Err(why) = copy.check() {
            read.wrong(format!("{why} [settings: FLOWER_BACKUP_COPY_*]"));
        } else if copy.overlaps(&backup::store(read)) {
            read.wrong(
                "FLOWER_BACKUP_COPY_URL and FLOWER_BACKUP_URL are the same, or one contains the \
                 other; give the copy a location of its own"
                    .into(),
            );
        }
    }
    options
}
