//! Classifies and explains failed requests. The library exposes a provider's error code only as text.

use flower_api::backup::Provider;
use object_store::path::Path;

use super::{Client, Purpose};

/// The result of a request to a store.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed request. Its text is for operators, not for end users.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Error {
    pub kind: ErrorKind,
    why: String,
}

/// The class of a failure, which decides whether a retry can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The failure may pass.
    Unavailable,
    /// The credentials are wrong, or lack a permission.
    Denied,
    /// The object is in an archive class, from which it cannot be read directly.
    Cold,
    /// Any other failure.
    Other,
}

impl ErrorKind {
    /// Whether a failed request of this kind has caused `error`.
    pub fn caused(self, error: &anyhow::Error) -> bool {
        let cause = error.downcast_ref::<Error>();
        cause.is_some_and(|cause| cause.kind == self)
    }
}

impl Client {
    fn name(&self) -> &'static str {
        match self.purpose {
            Purpose::Backups => "the backup store",
            Purpose::Files => "the file store",
        }
    }

    /// Explains the failure of `action`.
    pub fn failed(
        &self,
        action: &str,
        path: &Path,
    ) -> impl Fn(object_store::Error) -> Error + use<> {
        let what = format!("cannot {action} {path} in {}", self.name());
        let provider = self.provider;
        move |error| {
            let error = anyhow::Error::new(error);
            let cause = error.root_cause().to_string();
            let mut why = error.to_string();
            if !why.contains(&cause) {
                why = format!("{why}: {cause}");
            }
            // The rest of an S3 error can echo the request, including its session token.
            let why = why.split("</Message>").next().unwrap_or_default();
            let (kind, hint) = classify(provider, why);
            let why = format!("{what}: {hint}{why:.700}");
            Error { kind, why }
        }
    }

    pub(super) fn withheld(&self, path: &Path) -> Error {
        Error {
            kind: ErrorKind::Unavailable,
            why: format!("{} lists {path}, but does not return it", self.name()),
        }
    }
}

fn classify(provider: Provider, why: &str) -> (ErrorKind, &'static str) {
    let why = why.to_lowercase();
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| why.contains(phrase));
    if provider == Provider::Directory {
        (ErrorKind::Other, "")
    } else if mentions(&["<code>invalidobjectstate<", "<code>blobarchived<"]) {
        (ErrorKind::Cold, "it is in an archive storage class: ")
    } else if mentions(&["virtual host", "virtual-host"]) {
        let hint = "the store may need virtual-hosted addressing; start the endpoint's host with \
                    '{bucket}.': ";
        (ErrorKind::Other, hint)
    } else if mentions(&["403 forbidden", "401 unauthorized"]) {
        (
            ErrorKind::Denied,
            "access denied; check the credentials and their permissions: ",
        )
    } else if mentions(&["<code>nosuchbucket<"]) {
        (
            ErrorKind::Unavailable,
            "the bucket does not exist; create it, or correct the URL: ",
        )
    } else {
        (ErrorKind::Unavailable, "")
    }
}
