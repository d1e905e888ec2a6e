//! The `integrity` option of `fetch`, as Subresource Integrity defines it.

use aws_lc_rs::digest::{self, Algorithm};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};

/// From the strongest to the weakest.
static ALGORITHMS: [(&str, &Algorithm); 3] = [
    ("sha512", &digest::SHA512),
    ("sha384", &digest::SHA384),
    ("sha256", &digest::SHA256),
];

/// The acceptable hashes of a body, for the strongest algorithm that the option names.
pub(crate) struct Integrity {
    algorithm: &'static Algorithm,
    /// In base64, without padding.
    hashes: Vec<String>,
}

impl Integrity {
    /// `None` if the option is empty. Browsers ignore one without a supported hash; that is an error
    /// here, because the caller expects a check.
    pub fn parse(option: &str) -> Result<Option<Self>, String> {
        if option.is_empty() {
            return Ok(None);
        }
        for (name, algorithm) in ALGORITHMS {
            let hashes: Vec<String> = option
                .split_ascii_whitespace()
                .filter_map(|entry| entry.split('?').next()?.split_once('-'))
                .filter(|(prefix, _)| prefix.eq_ignore_ascii_case(name))
                .map(|(_, hash)| hash.trim_end_matches('='))
                .map(|hash| hash.replace('-', "+").replace('_', "/"))
                .collect();
            if !hashes.is_empty() {
                return Ok(Some(Self { algorithm, hashes }));
            }
        }
        Err("integrity must be sha256-, sha384- or sha512- followed by a hash in base64".into())
    }

    pub fn verify(&self, body: &[u8]) -> Result<(), String> {
        let hash = STANDARD_NO_PAD.encode(digest::digest(self.algorithm, body));
        match self.hashes.contains(&hash) {
            true => Ok(()),
            false => Err("the response body does not match the integrity option".into()),
        }
    }
}
