//! ECDSA as in section 4.1 of SEC 1, on the constant-time arithmetic of the curves' crates. ring
//! takes its nonces only from the operating system, and supports only the hash of a curve's size.

use p256::elliptic_curve::{
    ff::{Field, PrimeField},
    ops::Reduce,
    point::AffineCoordinates,
};
use ring::{hmac, signature};

use super::{
    algorithm::Hash,
    curve::{Curve, on_curve},
    error::{Error, Result},
    key::Key,
    random::Random,
};

/// The leftmost bits of a digest or a coordinate, as a scalar of the curve in this crate.
macro_rules! scalar {
    ($module:ident, $bytes:expr) => {{
        let (bytes, mut padded): (&[u8], _) = ($bytes, $module::FieldBytes::default());
        let length = bytes.len().min(padded.len());
        let start = padded.len() - length;
        padded[start..].copy_from_slice(&bytes[..length]);
        <$module::Scalar as Reduce<$module::FieldBytes>>::reduce(&padded)
    }};
}

pub(super) fn sign(key: &Key, hash: Hash, data: &[u8], random: &mut Random) -> Result<Vec<u8>> {
    let (curve, digest) = (key.curve()?, hash.digest(data));
    // The nonce also depends on the key and the message, so that a repeated seed reveals nothing.
    let nonces = hmac::Key::new(hmac::HMAC_SHA512, &key.data);
    loop {
        let nonce = hmac::sign(&nonces, &[&random.bytes(32), digest.as_ref()].concat());
        let nonce = &nonce.as_ref()[..curve.size()];
        // A nonce outside the range of scalars is rejected, because reducing it would bias it.
        let Ok(point) = curve.public_of(nonce) else {
            continue;
        };
        on_curve!(curve, nist => {
            let r = scalar!(nist, &point[1..]);
            let sum = scalar!(nist, digest.as_ref()) + r * scalar!(nist, &key.data);
            let s = Field::invert(&scalar!(nist, nonce)).unwrap_or(nist::Scalar::ZERO) * sum;
            if !bool::from(r.is_zero() | s.is_zero()) {
                return Ok([r.to_repr().to_vec(), s.to_repr().to_vec()].concat());
            }
        }, _ => return Err(Error::invalid_key(())));
    }
}

pub(super) fn verify(key: &Key, hash: Hash, data: &[u8], signed: &[u8]) -> Result<bool> {
    let curve = key.curve()?;
    let usual = match (curve, hash) {
        (Curve::P256, Hash::Sha256) => &signature::ECDSA_P256_SHA256_FIXED,
        (Curve::P384, Hash::Sha384) => &signature::ECDSA_P384_SHA384_FIXED,
        _ => {
            return Ok(
                verify_digest(curve, &key.data, hash.digest(data).as_ref(), signed).is_some(),
            );
        }
    };
    let public = signature::UnparsedPublicKey::new(usual, &key.data);
    Ok(public.verify(data, signed).is_ok())
}

fn verify_digest(curve: Curve, public: &[u8], digest: &[u8], signed: &[u8]) -> Option<()> {
    let (r, s) = signed.split_at_checked(curve.size())?;
    on_curve!(curve, nist => {
        let [r, s] = [r, s].map(|bytes| nist::NonZeroScalar::try_from(bytes).ok().map(|one| *one));
        let inverse = Field::invert(&s?).into_option()?;
        let public = nist::PublicKey::from_sec1_bytes(public).ok()?.to_projective();
        let base = nist::ProjectivePoint::GENERATOR * (scalar!(nist, digest) * inverse);
        // The coordinate of the identity is zero, which `r` is not.
        let x = (base + public * (r? * inverse)).to_affine().x();
        (scalar!(nist, &x) == r?).then_some(())
    }, _ => None)
}
