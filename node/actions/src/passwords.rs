//! Hashes passwords with Argon2id, and also verifies imported bcrypt and scrypt hashes. Operations run
//! one at a time, on a thread that runs nothing else.

use std::sync::Arc;

use argon2::{
    ARGON2ID_IDENT, Argon2, Params, PasswordHash, PasswordHasher, PasswordVerifier,
    password_hash::Error,
};
use flower_api::{errors, limits::KIB, sizing::ActionPlan, wire::Problem};
use flower_engine::partition::Partition;
use flower_runtime::shares::{Claim, Counter, Holder};
use serde::Deserialize;
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;

use super::slots::overloaded;

/// Operations that run or wait. A named partition leaves half of the slots to the others.
const MAX_QUEUE: u64 = 128;
/// With [`ActionPlan::PASSWORD_BYTES`] of memory, this is the smallest of OWASP's equivalent choices.
const PASSES: u32 = 5;
/// The limit on a stored hash's memory in KiB times its passes: about seven new hashes.
const MAX_WORK: u64 = 4 * 64 * 1_024;
const MAX_LANES: u32 = 16;
const MIN_OUTPUT_BYTES: usize = 16;
/// Each step doubles the time. This takes about a second.
const MAX_BCRYPT_COST: u32 = 14;
/// better-auth's parameters, which its hashes do not state.
const SCRYPT_LOG_N: u8 = 14;
const SCRYPT_R: u32 = 16;
pub(crate) const SCRYPT_BYTES: u64 = (128 * SCRYPT_R as u64) << SCRYPT_LOG_N;

/// A hash whose cost is within the limits.
pub(crate) enum StoredHash {
    Argon2 {
        hash: Box<PasswordHash>,
        kib: u64,
    },
    Bcrypt(String),
    /// The salt is used as text, although it has only hexadecimal digits.
    Scrypt {
        salt: String,
        key: [u8; 64],
    },
}

/// A request of `ctx.hashPassword`, or with `hash`, of `ctx.verifyPassword`.
#[derive(Deserialize)]
pub(crate) struct Operation {
    #[serde(rename = "data")]
    pub(crate) password: String,
    pub(crate) hash: Option<String>,
}

/// The queue of a node's password thread.
pub(crate) struct Passwords {
    queued: Counter,
    /// Operations wait here, not in the thread's own queue, so that a cancelled one is never run.
    pub(crate) turn: Arc<Semaphore>,
}

impl Default for Passwords {
    fn default() -> Self {
        Self {
            queued: Counter::new(MAX_QUEUE),
            turn: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Passwords {
    pub(crate) fn enqueue(&self, partition: &Partition) -> Result<Claim, Box<Problem>> {
        let holders = vec![Holder::All, Holder::Partition(partition.clone())];
        self.queued.take(holders, |held| {
            if held.has_slot_for(partition, self.queued.limit()) {
                return Ok(());
            }
            let total = held.by(&Holder::All);
            let detail = format!("{total} passwords are waiting to be hashed; retry shortly");
            Err(Box::new(overloaded(detail)))
        })
    }
}

pub(crate) fn new_hash(password: &str, salt: &[u8]) -> anyhow::Result<String> {
    let params = Params::new((ActionPlan::PASSWORD_BYTES / KIB) as u32, PASSES, 1, None)?;
    let hash = Argon2::from(params).hash_password_with_salt(password.as_bytes(), salt)?;
    Ok(hash.to_string())
}

impl StoredHash {
    /// An error never quotes the text, which may be a password that was passed in its place.
    pub(crate) fn parse(text: &str, max_bytes: u64) -> Result<Self, String> {
        let hash = match text.as_bytes() {
            [b'$', b'2', b'a' | b'b' | b'y', ..] => parse_bcrypt(text)?,
            [b'$', ..] => parse_argon2(text)?,
            _ => parse_scrypt(text).ok_or_else(malformed)?,
        };
        if hash.bytes() > max_bytes {
            return Err(format!(
                "it needs {} KiB of memory, and this node allows {} KiB; a higher memory limit \
                 allows up to {} KiB",
                hash.bytes() / KIB,
                max_bytes / KIB,
                ActionPlan::MAX_PASSWORD_BYTES / KIB
            ));
        }
        Ok(hash)
    }

    /// The memory that verifying takes.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Argon2 { kib, .. } => kib * KIB,
            Self::Bcrypt(_) => 4 * KIB,
            Self::Scrypt { .. } => SCRYPT_BYTES,
        }
    }

    pub(crate) fn verify(&self, password: &[u8]) -> anyhow::Result<bool> {
        match self {
            Self::Argon2 { hash, .. } => match Argon2::default().verify_password(password, &**hash)
            {
                Ok(()) => Ok(true),
                Err(Error::PasswordInvalid) => Ok(false),
                Err(other) => Err(other.into()),
            },
            Self::Bcrypt(hash) => bcrypt::verify(password, hash).map_err(anyhow::Error::msg),
            Self::Scrypt { salt, key } => {
                let params = scrypt::Params::new(SCRYPT_LOG_N, SCRYPT_R, 1)?;
                let mut derived = [0; 64];
                scrypt::scrypt(password, salt.as_bytes(), &params, &mut derived)?;
                Ok(derived[..].ct_eq(&key[..]).into())
            }
        }
    }
}

fn malformed() -> String {
    "it must be Argon2id ($argon2id$v=19$m=…,t=…,p=…$SALT$HASH), bcrypt ($2a$…, $2b$… or $2y$…) \
     or better-auth's scrypt (SALT:HASH)"
        .to_owned()
}

fn parse_bcrypt(text: &str) -> Result<StoredHash, String> {
    let parts: bcrypt::HashParts = text.parse().map_err(|_| malformed())?;
    match parts.get_cost() {
        4..=MAX_BCRYPT_COST => Ok(StoredHash::Bcrypt(text.to_owned())),
        _ => Err(format!("bcrypt's cost must be from 4 to {MAX_BCRYPT_COST}")),
    }
}

fn parse_scrypt(text: &str) -> Option<StoredHash> {
    let (salt, key) = text.split_once(':')?;
    hex::decode_to_slice(salt, &mut [0; 16]).ok()?;
    Some(StoredHash::Scrypt {
        salt: salt.to_owned(),
        key: hex::decode(key).ok()?.try_into().ok()?,
    })
}

fn parse_argon2(text: &str) -> Result<StoredHash, String> {
    let hash = PasswordHash::new(text).map_err(|_| malformed())?;
    let params = Params::try_from(&hash).map_err(|_| malformed())?;
    // The library would fill in defaults, and report a mismatch for every password.
    let has_params = hash.params.iter().count() == 3
        && ["m", "t", "p"].map(|name| hash.params.get(name).is_some()) == [true; 3];
    let has_output = params.output_len() >= Some(MIN_OUTPUT_BYTES);
    if hash.algorithm != ARGON2ID_IDENT || hash.version != Some(19) || !has_params || !has_output {
        return Err(malformed());
    }
    let (kib, passes) = (u64::from(params.m_cost()), u64::from(params.t_cost()));
    if kib * passes > MAX_WORK || params.p_cost() > MAX_LANES {
        return Err(format!(
            "m times t may be at most {MAX_WORK}, and p at most {MAX_LANES}"
        ));
    }
    let hash = Box::new(hash);
    Ok(StoredHash::Argon2 { hash, kib })
}

pub(crate) fn invalid_hash(why: String) -> Box<Problem> {
    let detail = format!("cannot verify a password against this hash: {why}");
    Box::new(errors::INVALID_HASH.problem(detail))
}
