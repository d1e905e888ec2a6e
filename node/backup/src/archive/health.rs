//! The outcome of recurring work.

use anyhow::Result;
use parking_lot::Mutex;

use crate::archive::Archive;

/// Remembers why the work last failed, and logs only when it starts or stops failing.
pub(crate) struct Health {
    work: &'static str,
    error: Mutex<Option<String>>,
}

impl Health {
    pub fn new(work: &'static str) -> Self {
        Self {
            work,
            error: Mutex::default(),
        }
    }

    pub fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    pub fn set(&self, error: Option<String>) {
        let mut known = self.error.lock();
        match (&*known, &error) {
            (None, Some(error)) => warn!(error, "{} failed; will retry", self.work),
            (Some(_), None) => info!("{} resumed", self.work),
            _ => {}
        }
        *known = error;
    }

    /// Like [`Health::set`]. After a failure, the archive rereads its credentials.
    pub fn record(&self, archive: &Archive, result: &Result<()>) {
        if result.is_err() {
            archive.disconnect();
        }
        self.set(result.as_ref().err().map(|error| format!("{error:#}")));
    }
}
