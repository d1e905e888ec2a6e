//! Extracts an application's source from its ConfigMap. Pure.

use std::io::Read;

use flate2::read::MultiGzDecoder;
use flower_api::limits::{BUNDLE_BYTES, CONFIG_MAP_BUNDLE_BYTES};
use k8s_openapi::api::core::v1::ConfigMap;

use crate::{conditions::Reason, crd::ConfigMapKey};

/// The text under `data`, or the decompressed gzip file under `binaryData`.
pub(in crate::controller) fn source(
    map: Option<ConfigMap>,
    ConfigMapKey { name, key }: &ConfigMapKey,
) -> Result<String, (Reason, String)> {
    let Some(map) = map else {
        let message = format!(
            "ConfigMap {name} (spec.app.bundle) does not exist; create it. The active application is unchanged"
        );
        return Err((Reason::ConfigMapMissing, message));
    };
    if let Some(text) = map.data.and_then(|mut data| data.remove(key)) {
        if text.len() as u64 > CONFIG_MAP_BUNDLE_BYTES {
            let message = format!(
                "the bundle in ConfigMap {name} is {} bytes, above the limit of {CONFIG_MAP_BUNDLE_BYTES} for text; compress it with gzip",
                text.len()
            );
            return Err((Reason::BundleTooLarge, message));
        }
        return Ok(text);
    }
    let Some(file) = map.binary_data.and_then(|mut data| data.remove(key)) else {
        let message = format!(
            "ConfigMap {name} has no key '{key}' under data or binaryData; add it or change spec.app.bundle.configMapKeyRef.key"
        );
        return Err((Reason::KeyMissing, message));
    };
    let invalid = |why: &dyn std::fmt::Display| {
        let message = format!(
            "key '{key}' of ConfigMap {name} is not gzip-compressed UTF-8 text ({why}); create it from the output of `gzip`"
        );
        (Reason::BundleRefused, message)
    };
    let mut bytes = Vec::new();
    MultiGzDecoder::new(file.0.as_slice())
        .take(BUNDLE_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|why| invalid(&why))?;
    if bytes.len() as u64 > BUNDLE_BYTES {
        let message = format!(
            "the bundle in ConfigMap {name} decompresses to more than {BUNDLE_BYTES} bytes; minify it"
        );
        return Err((Reason::BundleTooLarge, message));
    }
    String::from_utf8(bytes).map_err(|why| invalid(&why.utf8_error()))
}
