//! Rebuilds an application when one of its files changes. Watches their directories, because
//! editors replace files, and also polls, because some file systems send no events.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::{sync::mpsc, task::spawn_blocking};

use crate::bundle;

/// Editors write in several steps.
const SETTLE: Duration = Duration::from_millis(60);
const LOOK: Duration = Duration::from_secs(1);

/// The successive bundles of an application.
pub(super) struct Builds {
    app: PathBuf,
    /// Absent after a failed build, whose inputs are unknown. It is then retried every second.
    changes: Option<Changes>,
    /// Whether the last build may have read files that are not watched.
    is_unlisted: bool,
    last: Option<Result<String, String>>,
    /// The version of the `.env` file at the last build. A deployment may have failed for lack of a
    /// value in it.
    variables: Versions,
}

impl Builds {
    pub(super) fn of(app: &Path) -> Self {
        Self {
            app: app.to_owned(),
            changes: None,
            is_unlisted: false,
            last: None,
            variables: Vec::new(),
        }
    }

    /// Waits for a bundle or an error that differs from the last one.
    pub(super) async fn next(&mut self) -> Result<String, String> {
        loop {
            let env_file = [super::env_file(&self.app)];
            let was_watching = self.changes.is_some();
            if !was_watching && self.last.is_some() {
                tokio::time::sleep(LOOK).await;
            }
            // Listing the inputs takes as long as a build, so it follows the build that an edit
            // waits for. Newly watched files may have changed before, so they cause another.
            let has_new_files = (self.is_unlisted || !was_watching) && self.watch(&env_file).await;
            if let Some(changes) = self.changes.as_mut().filter(|_| !has_new_files) {
                changes.next().await;
                self.is_unlisted = true;
            }
            let (app, variables) = (self.app.clone(), versions(&env_file));
            let built = spawn_blocking(move || bundle::read(&app)).await;
            let built = built.unwrap_or_else(|e| Err(e.to_string()));
            self.changes.take_if(|_| built.is_err());
            if self.last.as_ref() != Some(&built) || self.variables != variables {
                self.variables = variables;
                return self.last.insert(built).clone();
            }
        }
    }

    /// Watches the application's inputs and `others`. Returns whether those are other files than before.
    async fn watch(&mut self, others: &[PathBuf]) -> bool {
        let app = self.app.clone();
        let inputs = spawn_blocking(move || bundle::inputs(&app)).await;
        let files = inputs
            .ok()
            .flatten()
            .map(|inputs| [&inputs, others].concat());
        self.is_unlisted = false;
        if files.as_ref() == self.changes.as_ref().map(|changes| &changes.files) {
            return false;
        }
        self.changes = files.map(Changes::of);
        true
    }
}

/// The modification time and size of each file that exists.
type Versions = Vec<Option<(SystemTime, u64)>>;

fn versions(files: &[PathBuf]) -> Versions {
    let version = |file: &PathBuf| {
        let metadata = file.metadata().ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    };
    files.iter().map(version).collect()
}

struct Changes {
    files: Vec<PathBuf>,
    seen: Versions,
    events: mpsc::Receiver<()>,
    _watcher: Option<RecommendedWatcher>,
}

impl Changes {
    /// Changes of `files` from now on.
    fn of(files: Vec<PathBuf>) -> Self {
        let (sender, events) = mpsc::channel(1);
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            // Ignore access events, or each check would trigger another.
            if event.is_ok_and(|event| event.kind.is_access()) {
                return;
            }
            // If the channel is full, a check is already pending.
            let _ = sender.try_send(());
        });
        let watcher = watcher.and_then(|mut watcher| {
            for directory in BTreeSet::from_iter(files.iter().filter_map(|file| file.parent())) {
                watcher.watch(directory, RecursiveMode::NonRecursive)?;
            }
            Ok(watcher)
        });
        Self {
            seen: versions(&files),
            files,
            events,
            _watcher: watcher.ok(),
        }
    }

    /// Waits until a file has changed and the writes have stopped.
    async fn next(&mut self) {
        loop {
            // If the watcher has ended, polling continues.
            let event = tokio::time::timeout(LOOK, self.events.recv()).await;
            if matches!(event, Ok(None)) {
                tokio::time::sleep(LOOK).await;
            }
            let before = versions(&self.files);
            if before == self.seen {
                continue;
            }
            tokio::time::sleep(SETTLE).await;
            if versions(&self.files) == before {
                self.seen = before;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn detects_written_and_replaced_files() {
        let dir = tempfile::tempdir().unwrap();
        let app = dir.path().join("app.js");
        std::fs::write(&app, "1").unwrap();
        let mut builds = Builds::of(&app);
        assert_eq!(builds.next().await.unwrap(), "1");
        std::fs::write(&app, "22").unwrap();
        assert_eq!(builds.next().await.unwrap(), "22");
        let next = dir.path().join("app.js.tmp");
        std::fs::write(&next, "333").unwrap();
        std::fs::rename(&next, &app).unwrap();
        assert_eq!(builds.next().await.unwrap(), "333");
    }

    #[tokio::test]
    async fn reading_a_file_does_not_trigger_a_check() {
        let dir = tempfile::tempdir().unwrap();
        let app = dir.path().join("app.js");
        std::fs::write(&app, "1").unwrap();
        let mut changes = Changes::of(vec![app.clone()]);
        for _ in 0..20 {
            std::fs::read(&app).unwrap();
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(changes.events.try_recv().is_err());
        std::fs::write(&app, "22").unwrap();
        assert!(changes.events.recv().await.is_some());
    }

    #[tokio::test]
    async fn the_error_names_a_missing_file() {
        let built = Builds::of(Path::new("/no/such/app.js")).next().await;
        assert!(built.unwrap_err().contains("/no/such/app.js"));
    }
}
