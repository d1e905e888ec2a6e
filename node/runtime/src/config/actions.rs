//! The settings of actions and endpoints.

use std::path::PathBuf;

use flower_api::{
    egress,
    limits::{KIB, MIB},
};
use reqwest::Url;

use super::value::Reader;

/// What actions can reach, and their limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionSettings {
    /// For tests of an application: the server that receives every `fetch` in place of its target.
    pub fetch_mock: Option<Url>,
    /// The origin at which clients reach the cluster.
    pub public_url: Option<Url>,
    /// The file or directory with the application's variables.
    pub variables: Option<PathBuf>,
    /// Whether the secrets of logins have defaults, as on a developer's machine.
    pub dev_secrets: bool,
    /// The hosts and networks that `fetch` may reach.
    pub(crate) egress: egress::Policy,
    /// A file with further CAs for `fetch`.
    pub(crate) egress_ca: Option<PathBuf>,
    /// The most actions that run at a time.
    pub concurrency: usize,
    /// The size limit of a body that an action reads whole.
    pub body_bytes: usize,
}

impl ActionSettings {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        let egress = read.text("egress-allow").unwrap_or_default().parse();
        let egress: egress::Policy = egress
            .map_err(|why| read.wrong(format!("FLOWER_EGRESS_ALLOW: {why}")))
            .unwrap_or_default();
        let egress = egress.denying(&read.text("egress-deny").unwrap_or_default());
        let egress = egress.map_err(|why| read.wrong(format!("FLOWER_EGRESS_DENY: {why}")));
        Self {
            fetch_mock: None,
            public_url: read_public_url(read),
            variables: read.text("app-env").map(PathBuf::from),
            dev_secrets: read.switch("dev-secrets") && read.text("auth-dir").is_none(),
            egress: egress.unwrap_or_default(),
            egress_ca: read.text("egress-ca-file").map(PathBuf::from),
            concurrency: read.number("limit-actions", 2..=100_000) as usize,
            body_bytes: read.bytes("limit-action-body", KIB..=32 * MIB) as usize,
        }
    }
}

fn read_public_url(read: &mut Reader<'_>) -> Option<Url> {
    let text = read.text("public-url")?;
    let url = Url::parse(&text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str() == format!("{}/", url.origin().ascii_serialization())
    });
    if url.is_none() {
        read.wrong(format!(
            "FLOWER_PUBLIC_URL: '{text}' is not an origin without a path, such as https://example.com"
        ));
    }
    url
}
