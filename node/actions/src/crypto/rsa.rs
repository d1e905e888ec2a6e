//! RSA keys, which are kept in the DER of PKCS #1, and signatures.

use aws_lc_rs::{rand::SystemRandom, signature};
use rsa::{
    BoxedUint, PrivateKey, Pss, PublicKey,
    pkcs1::{
        self, DecodeRsaPrivateKey, DecodeRsaPublicKey, EncodeRsaPrivateKey, EncodeRsaPublicKey,
        RsaPrivateKeyRef, RsaPublicKeyRef,
    },
    pkcs8::{
        EncodePrivateKey, EncodePublicKey, PrivateKeyInfoRef, SubjectPublicKeyInfoRef, der::Decode,
    },
    sha2,
};

use super::{
    algorithm::Hash,
    error::{Error, Result},
    key::{Key, Kind},
    random::Random,
};

/// Larger keys would take minutes to generate.
const GENERATED_BITS: [u32; 3] = [2_048, 3_072, 4_096];
const EXPONENT: [u8; 3] = [1, 0, 1];
/// Smaller keys can be imported and exported, but are too weak to use.
const MIN_USED_BITS: usize = 2_048;

/// The members of a JSON Web Key, in the order of PKCS #1. A public key has the first two.
pub(super) const COMPONENTS: [&str; 8] = ["n", "e", "d", "p", "q", "dp", "dq", "qi"];

fn trimmed(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

pub(super) fn bits(number: &[u8]) -> usize {
    let number = trimmed(number);
    (number.first()).map_or(0, |first| 8 * number.len() - first.leading_zeros() as usize)
}

/// A new private key, with its public key.
pub(super) fn generate(
    bits: u32,
    exponent: &[u8],
    random: &mut Random,
) -> Result<(Vec<u8>, Vec<u8>)> {
    let exponent = trimmed(exponent);
    if exponent == [1] || exponent.last().is_none_or(|last| last % 2 == 0) {
        return Err(Error::Operation(
            "publicExponent must be odd, and at least 3".into(),
        ));
    }
    if exponent != EXPONENT || !GENERATED_BITS.contains(&bits) {
        let why = "a new RSA key needs a modulusLength of 2048, 3072 or 4096, and the publicExponent [1, 0, 1]";
        return Err(Error::NotSupported(why.into()));
    }
    let key = PrivateKey::new(random, bits as usize)
        .map_err(|why| Error::Operation(format!("cannot generate the key: {why}")))?;
    Ok((private_der(&key)?, public_der(key.as_public_key())?))
}

fn private_der(key: &PrivateKey) -> Result<Vec<u8>> {
    Ok(key
        .to_pkcs1_der()
        .map_err(Error::invalid_key)?
        .as_bytes()
        .to_vec())
}

fn public_der(key: &PublicKey) -> Result<Vec<u8>> {
    Ok(key.to_pkcs1_der().map_err(Error::invalid_key)?.into_vec())
}

/// Validates a key. `numbers` has the first two, three or five of [`COMPONENTS`], or all of them.
pub(super) fn from_components(numbers: &[Vec<u8>]) -> Result<Vec<u8>> {
    let size = numbers.first().map_or(0, |modulus| bits(modulus));
    if numbers
        .iter()
        .any(|number| !(1..=size).contains(&bits(number)))
    {
        return Err(Error::invalid_key(()));
    }
    if !(PublicKey::MIN_SIZE..=PublicKey::MAX_SIZE).contains(&size) {
        return Err(Error::NotSupported(format!(
            "the RSA key has {size} bits; use 2048 to 8192"
        )));
    }
    let number = |bytes: &Vec<u8>| BoxedUint::from_be_slice_vartime(trimmed(bytes));
    let [n, e, private @ ..] = numbers else {
        return Err(Error::invalid_key(()));
    };
    let public = PublicKey::new(number(n), number(e)).map_err(Error::invalid_key)?;
    let [d, rest @ ..] = private else {
        return public_der(&public);
    };
    let primes = rest.iter().take(2).map(number).collect();
    let key = PrivateKey::from_components(number(n), number(e), number(d), primes);
    private_der(&key.map_err(Error::invalid_key)?)
}

/// The numbers of a key in PKCS #1, in the order of [`COMPONENTS`].
pub(super) fn components(kind: Kind, der: &[u8]) -> Result<Vec<Vec<u8>>> {
    let numbers = if kind == Kind::Private {
        let key = RsaPrivateKeyRef::from_der(der).map_err(Error::invalid_key)?;
        vec![
            key.modulus,
            key.public_exponent,
            key.private_exponent,
            key.prime1,
            key.prime2,
            key.exponent1,
            key.exponent2,
            key.coefficient,
        ]
    } else {
        let key = RsaPublicKeyRef::from_der(der).map_err(Error::invalid_key)?;
        vec![key.modulus, key.public_exponent]
    };
    Ok(numbers
        .iter()
        .map(|number| number.as_bytes().to_vec())
        .collect())
}

pub(super) fn parse_spki(der: &[u8]) -> Result<Vec<u8>> {
    let info = SubjectPublicKeyInfoRef::from_der(der).map_err(Error::invalid_key)?;
    let key =
        (info.subject_public_key.as_bytes()).filter(|_| info.algorithm.oid == pkcs1::ALGORITHM_OID);
    from_components(&components(Kind::Public, key.unwrap_or_default())?)
}

pub(super) fn parse_pkcs8(der: &[u8]) -> Result<Vec<u8>> {
    let info = PrivateKeyInfoRef::from_der(der).map_err(Error::invalid_key)?;
    let key = (info.algorithm.oid == pkcs1::ALGORITHM_OID).then_some(info.private_key.as_bytes());
    from_components(&components(Kind::Private, key.unwrap_or_default())?)
}

fn public(key: &Key) -> Result<PublicKey> {
    PublicKey::from_pkcs1_der(&key.data).map_err(Error::invalid_key)
}

fn private(key: &Key) -> Result<PrivateKey> {
    PrivateKey::from_pkcs1_der(&key.data).map_err(Error::invalid_key)
}

pub(super) fn to_spki(key: &Key) -> Result<Vec<u8>> {
    Ok(public(key)?
        .to_public_key_der()
        .map_err(Error::invalid_key)?
        .into_vec())
}

pub(super) fn to_pkcs8(key: &Key) -> Result<Vec<u8>> {
    let der = private(key)?.to_pkcs8_der().map_err(Error::invalid_key)?;
    Ok(der.as_bytes().to_vec())
}

/// The hash of a key that is strong enough to use.
fn usable_hash(key: &Key) -> Result<Hash> {
    match bits(&components(key.kind, &key.data)?[0]) {
        MIN_USED_BITS.. => key.hash(),
        size => Err(Error::NotSupported(format!(
            "the RSA key has {size} bits; use 2048 to 8192"
        ))),
    }
}

fn no_sha1() -> Error {
    let why = "SHA-1 is supported only for verifying with RSASSA-PKCS1-v1_5; use SHA-256";
    Error::NotSupported(why.into())
}

pub(super) fn sign_pkcs1(key: &Key, data: &[u8]) -> Result<Vec<u8>> {
    let padding = match usable_hash(key)? {
        Hash::Sha1 => return Err(no_sha1()),
        Hash::Sha256 => &signature::RSA_PKCS1_SHA256,
        Hash::Sha384 => &signature::RSA_PKCS1_SHA384,
        Hash::Sha512 => &signature::RSA_PKCS1_SHA512,
    };
    let pair = aws_lc_rs::rsa::KeyPair::from_der(&key.data).map_err(|why| {
        Error::NotSupported(format!(
            "cannot sign with this key ({why}); use 2048 to 8192 bits"
        ))
    })?;
    let mut signed = vec![0; pair.public_modulus_len()];
    // This padding is deterministic, so the generator is not used.
    (pair.sign(padding, &SystemRandom::new(), data, &mut signed)).map_err(Error::invalid_key)?;
    Ok(signed)
}

pub(super) fn verify_pkcs1(key: &Key, data: &[u8], signed: &[u8]) -> Result<bool> {
    let parameters = match usable_hash(key)? {
        Hash::Sha1 => &signature::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
        Hash::Sha256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Hash::Sha384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Hash::Sha512 => &signature::RSA_PKCS1_2048_8192_SHA512,
    };
    let public = signature::UnparsedPublicKey::new(parameters, &key.data);
    Ok(public.verify(data, signed).is_ok())
}

/// Evaluates `$body` with `$scheme` as PSS for a hash and a salt length.
macro_rules! with_pss {
    (@ $digest:ident, $salt:expr, $scheme:ident => $body:expr) => {{
        let $scheme = Pss::<sha2::$digest>::new_with_salt($salt as usize);
        $body
    }};
    ($hash:expr, $salt:expr, $scheme:ident => $body:expr) => {
        match $hash {
            Hash::Sha1 => return Err(no_sha1()),
            Hash::Sha256 => with_pss!(@ Sha256, $salt, $scheme => $body),
            Hash::Sha384 => with_pss!(@ Sha384, $salt, $scheme => $body),
            Hash::Sha512 => with_pss!(@ Sha512, $salt, $scheme => $body),
        }
    };
}

pub(super) fn sign_pss(key: &Key, salt: u32, data: &[u8], random: &mut Random) -> Result<Vec<u8>> {
    let (hash, private) = (usable_hash(key)?, private(key)?);
    let digest = hash.digest(data);
    // The library allocates the salt before it checks its length.
    let salt = salt.min(PublicKey::MAX_SIZE as u32);
    let signed =
        with_pss!(hash, salt, scheme => private.sign_with_rng(random, scheme, digest.as_ref()));
    signed.map_err(|_| Error::Operation("saltLength is too large for this key and hash".into()))
}

pub(super) fn verify_pss(key: &Key, salt: u32, data: &[u8], signed: &[u8]) -> Result<bool> {
    let (hash, public) = (usable_hash(key)?, public(key)?);
    let digest = hash.digest(data);
    Ok(with_pss!(hash, salt, scheme => public.verify(scheme, digest.as_ref(), signed).is_ok()))
}
