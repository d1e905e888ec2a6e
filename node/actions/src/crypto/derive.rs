//! Derives bits with HKDF, PBKDF2 and Diffie-Hellman.

use std::iter::successors;

use aws_lc_rs::{hkdf, hmac};
use flower_engine::Deadline;
use serde::Deserialize;

use super::{
    algorithm::{Algorithm, Hash, Name},
    error::{Error, Result},
    key::{Key, Kind, secret_bytes},
};

/// The most iterations of PBKDF2, summed over the blocks of its output.
const MAX_ITERATIONS: usize = 2_000_000;

pub(super) fn bits(
    algorithm: &Algorithm,
    key: &Key,
    length: Option<u32>,
    deadline: &Deadline,
) -> Result<Vec<u8>> {
    if !key.name.is_kdf() {
        return agree(algorithm, key, length);
    }
    let (hash, salt) = (algorithm.hash()?, algorithm.bytes("salt")?);
    let output = || match length {
        Some(bits @ 1..) if bits % 8 == 0 => secret_bytes(bits).map(|bytes| vec![0; bytes]),
        _ => Err(Error::Operation(
            "the length must be a positive multiple of 8 bits".into(),
        )),
    };
    match key.name {
        Name::Hkdf => with_hkdf(key, hash, &salt, &algorithm.bytes("info")?, output()?),
        _ => {
            let key = hmac::Key::new(hash.hmac(), &key.data);
            with_pbkdf2(
                &key,
                &salt,
                algorithm.integer("iterations")?,
                output()?,
                deadline,
            )
        }
    }
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

fn with_hkdf(
    key: &Key,
    hash: Hash,
    salt: &[u8],
    info: &[u8],
    mut output: Vec<u8>,
) -> Result<Vec<u8>> {
    let function = match hash {
        Hash::Sha1 => hkdf::HKDF_SHA1_FOR_LEGACY_USE_ONLY,
        Hash::Sha256 => hkdf::HKDF_SHA256,
        Hash::Sha384 => hkdf::HKDF_SHA384,
        Hash::Sha512 => hkdf::HKDF_SHA512,
    };
    let (extracted, info) = (hkdf::Salt::new(function, salt).extract(&key.data), [info]);
    (extracted.expand(&info, Length(output.len())))
        .and_then(|expanded| expanded.fill(&mut output))
        .map_err(|_| {
            Error::Operation("HKDF derives at most 255 times the size of its hash".into())
        })?;
    Ok(output)
}

/// Section 5.2 of RFC 8018. AWS-LC's version cannot be interrupted, so it would hang a throttled thread.
fn with_pbkdf2(
    key: &hmac::Key,
    salt: &[u8],
    iterations: u32,
    mut output: Vec<u8>,
    deadline: &Deadline,
) -> Result<Vec<u8>> {
    if iterations == 0 {
        return Err(Error::Operation("iterations must be at least 1".into()));
    }
    let size = key.algorithm().digest_algorithm().output_len();
    let most = MAX_ITERATIONS / output.len().div_ceil(size);
    if iterations as usize > most {
        return Err(Error::NotSupported(format!(
            "PBKDF2 is limited to {most} iterations for this hash and length; lower them, or use ctx.hashPassword()"
        )));
    }
    let mut salted = hmac::Context::with_key(key);
    salted.update(salt);
    for (number, block) in (1_u32..).zip(output.chunks_mut(size)) {
        let mut first = salted.clone();
        first.update(&number.to_be_bytes());
        let rounds = successors(Some(first.sign()), |last| {
            Some(hmac::sign(key, last.as_ref()))
        });
        for round in rounds.take(iterations as usize) {
            if deadline.passed() {
                return Err(Error::Operation("PBKDF2 ran out of time".into()));
            }
            for (byte, other) in block.iter_mut().zip(round.as_ref()) {
                *byte ^= other;
            }
        }
    }
    Ok(output)
}

fn agree(algorithm: &Algorithm, key: &Key, length: Option<u32>) -> Result<Vec<u8>> {
    let public = algorithm.member("public", "a CryptoKey", |value| {
        Key::deserialize(value).ok()
    })?;
    if (public.kind, public.name, public.curve) != (Kind::Public, key.name, key.curve) {
        let why = "'public' must be a public key of the same algorithm and curve";
        return Err(Error::InvalidAccess(why.into()));
    }
    let mut secret = key.curve()?.agree(&key.data, &public.data)?;
    let most = 8 * secret.len();
    let bits = length.map_or(most, |bits| bits as usize);
    if bits > most {
        return Err(Error::Operation(format!(
            "the shared secret has only {most} bits"
        )));
    }
    secret.truncate(bits.div_ceil(8));
    if let Some(last) = secret.last_mut() {
        *last &= u8::MAX << (bits.next_multiple_of(8) - bits);
    }
    Ok(secret)
}
