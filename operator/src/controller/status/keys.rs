//! The encryption keys in the status of backups. Pure.

use flower_api::backup::{BackupStatus, encryption::PLAINTEXT};

use crate::crd::{backup::ArchiveStatus, encryption::KeyStatus};

/// One group's keys. Nothing that may still be needed leaves the list: until a new leader has read
/// the archive, the old list stays, and gains the key that it encrypts with.
pub(super) fn of_group(old: Option<&KeyStatus>, report: &BackupStatus) -> Option<KeyStatus> {
    let Some(status) = &report.encryption else {
        // The leader has no key file. With a window, it has also found the archive unencrypted.
        return old.filter(|_| report.window.is_none()).cloned();
    };
    let mut new = old.cloned().unwrap_or_default();
    new.keys.clone_from(&status.keys);
    new.blocked = status.error.is_some();
    match &status.needed {
        Some(needed) => {
            new.needed_keys = needed.iter().map(|key| key.id.clone()).collect();
        }
        None if new.needed_keys.is_empty() => {}
        None => extend(&mut new.needed_keys, status.keys.first()),
    }
    let is_missing = |id: &&String| id.as_str() != PLAINTEXT && !status.keys.contains(*id);
    new.missing_keys = new.needed_keys.iter().filter(is_missing).cloned().collect();
    Some(new)
}

/// The keys of all groups. The needed ones are listed only if every group has reported its own.
pub(super) fn of_cluster(archives: &[&ArchiveStatus]) -> Option<KeyStatus> {
    let known = Vec::from_iter(archives.iter().filter_map(|one| one.encryption.as_ref()));
    let mut all = KeyStatus::default();
    for group in &known {
        extend(&mut all.keys, &group.keys);
        extend(&mut all.needed_keys, &group.needed_keys);
        extend(&mut all.missing_keys, &group.missing_keys);
        all.blocked |= group.blocked;
    }
    if known.len() < archives.len() || known.iter().any(|one| one.needed_keys.is_empty()) {
        all.needed_keys.clear();
    }
    (!known.is_empty()).then_some(all)
}

fn extend<'a>(ids: &mut Vec<String>, more: impl IntoIterator<Item = &'a String>) {
    for id in more {
        if !ids.contains(id) {
            ids.push(id.clone());
        }
    }
}
