//! ECDSA. AWS-LC takes its nonces from the operating system and supports only the hash of a curve's
//! size, so the curves' crates do the rest, with the nonces of RFC 6979.

use aws_lc_rs::signature;
use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};

use super::{
    algorithm::Hash,
    curve::{Curve, on_curve},
    error::{Error, Result},
    key::Key,
};

/// The digest, with zeros before it if it is shorter than the crates accept.
fn digest(curve: Curve, hash: Hash, data: &[u8]) -> Vec<u8> {
    let digest = hash.digest(data);
    let zeros = vec![0; curve.size().saturating_sub(digest.as_ref().len())];
    [&zeros, digest.as_ref()].concat()
}

pub(super) fn sign(key: &Key, hash: Hash, data: &[u8]) -> Result<Vec<u8>> {
    let curve = key.curve()?;
    on_curve!(curve, nist => {
        let signer = nist::ecdsa::SigningKey::from_slice(&key.data).map_err(Error::invalid_key)?;
        let signed = signer.sign_prehash(&digest(curve, hash, data));
        let signed: nist::ecdsa::Signature = signed.map_err(Error::invalid_key)?;
        Ok(signed.to_bytes().to_vec())
    }, _ => Err(Error::invalid_key(())))
}

pub(super) fn verify(key: &Key, hash: Hash, data: &[u8], signed: &[u8]) -> Result<bool> {
    let curve = key.curve()?;
    let usual = match (curve, hash) {
        (Curve::P256, Hash::Sha256) => &signature::ECDSA_P256_SHA256_FIXED,
        (Curve::P384, Hash::Sha384) => &signature::ECDSA_P384_SHA384_FIXED,
        _ => return verify_digest(curve, &key.data, &digest(curve, hash, data), signed),
    };
    let public = signature::UnparsedPublicKey::new(usual, &key.data);
    Ok(public.verify(data, signed).is_ok())
}

fn verify_digest(curve: Curve, public: &[u8], digest: &[u8], signed: &[u8]) -> Result<bool> {
    on_curve!(curve, nist => {
        let public = nist::ecdsa::VerifyingKey::from_sec1_bytes(public);
        let public = public.map_err(Error::invalid_key)?;
        let signed = nist::ecdsa::Signature::from_slice(signed);
        Ok(signed.is_ok_and(|signed| public.verify_prehash(digest, &signed).is_ok()))
    }, _ => Err(Error::invalid_key(())))
}
