//! Named tokens. The file `grants` has a line `NAME ROLE SHA256 [PARTITION,...]` for each.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::Arc,
};

use arc_swap::ArcSwap;
use flower_engine::partition::Partition;
use flower_runtime::{host::Host, log::AUDIT};
use sha2::{Digest, Sha256};

/// The start of every named token. It spares other callers the lookup.
pub(crate) const PREFIX: &str = "flwr_";
/// The name of the tokens in the file `admin`.
const SHARED: &str = "admin";
const ALL_PARTITIONS: &str = "*";
const NAME_CHARS: usize = 64;
const MAX_GRANTS: usize = 10_000;
/// The invalid lines that are reported for one version of the file.
const MAX_ERRORS: usize = 20;

type Hash = [u8; 32];
type ByHash = BTreeMap<Hash, Arc<Grant>>;

/// What a token may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Use the admin API.
    Admin,
    /// Read the status and the data.
    Reader,
    /// Call functions.
    Client,
}

impl Role {
    /// Its name in the file and in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Reader => "reader",
            Self::Client => "client",
        }
    }
}

/// The name and the rights of a token.
#[derive(Debug, PartialEq, Eq)]
pub struct Grant {
    /// Who holds it, for the audit log.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// `None` stands for all partitions.
    partitions: Option<Vec<String>>,
}

impl Grant {
    /// The grant of the tokens in the file `admin`.
    pub fn shared() -> Self {
        Self {
            name: SHARED.into(),
            role: Role::Admin,
            partitions: None,
        }
    }

    /// Errors quote nothing, because a token may have been pasted in any position.
    fn new(name: &str, role: &str, partitions: &str) -> Result<Self, String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"@._+-".contains(&byte);
        if !(1..=NAME_CHARS).contains(&name.len()) || !name.bytes().all(is_plain) {
            return Err(format!(
                "the name must be 1 to {NAME_CHARS} ASCII letters, digits, '@', '.', '_', '+' or '-'"
            ));
        }
        if name == SHARED {
            return Err("the name 'admin' stands for the shared token; choose another".into());
        }
        let role = [Role::Admin, Role::Reader, Role::Client]
            .into_iter()
            .find(|known| known.name() == role)
            .ok_or("the role must be admin, reader or client")?;
        let partitions = match (role, partitions) {
            (Role::Client, ALL_PARTITIONS) | (Role::Admin | Role::Reader, "") => None,
            (Role::Client, list) => Some(partition_names(list).ok_or(
                "a client needs valid partition names separated by commas, or '*' for all",
            )?),
            _ => return Err("only a client can be limited to partitions".into()),
        };
        Ok(Self {
            name: name.into(),
            role,
            partitions,
        })
    }

    /// Whether it is one of the cluster's unnamed tokens.
    pub fn is_shared(&self) -> bool {
        self.name == SHARED
    }

    /// Whether it is limited to some partitions.
    pub fn is_confined(&self) -> bool {
        self.partitions.is_some()
    }

    /// Whether it covers a partition, or, given none, all of them.
    pub fn covers(&self, partition: Option<&str>) -> bool {
        let names = self.partitions.as_ref();
        names.is_none_or(|names| names.iter().any(|name| Some(name.as_str()) == partition))
    }
}

fn partition_names(list: &str) -> Option<Vec<String>> {
    let checked = |name: &str| Partition::new(name).is_ok().then(|| name.to_owned());
    list.split(',').map(str::trim).map(checked).collect()
}

/// Returns the token for these random bytes, and its line for the file.
///
/// # Errors
/// A message if the name, the role or the partitions are invalid.
pub fn issue_token(
    name: &str,
    role: &str,
    partitions: &str,
    random: [u8; 32],
) -> Result<(String, String), String> {
    Grant::new(name, role, partitions)?;
    let token = format!("{PREFIX}{}", hex::encode(random));
    let hash = hex::encode(Sha256::digest(&token));
    let partitions: String = partitions.split_whitespace().collect();
    let line = format!("{name} {role} {hash} {partitions}");
    Ok((token, line.trim_end().to_owned()))
}

fn parse_line(line: &str) -> Result<(Hash, Grant), String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [name, role, digits, partitions @ ..] = &words[..] else {
        return Err("expected NAME ROLE SHA256 [PARTITION,...], as `flower grant` prints".into());
    };
    let mut hash = Hash::default();
    hex::decode_to_slice(digits, &mut hash)
        .map_err(|_| "the third field must be the token's SHA-256, in 64 hexadecimal digits")?;
    Ok((hash, Grant::new(name, role, &partitions.join(" "))?))
}

/// Returns the valid grants, and errors for the first of the other lines.
fn parse(text: &str) -> (ByHash, Vec<String>) {
    let mut grants = ByHash::new();
    let mut seen = BTreeSet::new();
    let mut errors = Vec::new();
    let lines = text.lines().flat_map(|line| line.split('\r'));
    for (index, line) in lines.enumerate() {
        let line = line.split('#').next().unwrap_or_default();
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        let why = match parse_line(line) {
            Err(why) => why,
            // Otherwise a line that is meant to reduce a token's rights might have no effect.
            Ok((hash, _)) if !seen.insert(hash) => {
                grants.remove(&hash);
                "an earlier line has the same token, which disables both; remove one".into()
            }
            Ok(_) if grants.len() >= MAX_GRANTS => {
                format!("at most {MAX_GRANTS} tokens are allowed")
            }
            Ok((hash, grant)) => {
                grants.insert(hash, Arc::new(grant));
                continue;
            }
        };
        if errors.len() < MAX_ERRORS {
            errors.push(format!("line {}: {why}", index + 1));
        }
    }
    (grants, errors)
}

#[derive(Debug, Default)]
struct Loaded {
    /// The hash of the file, or the error from reading it.
    version: Option<Result<Hash, io::ErrorKind>>,
    grants: ByHash,
}

/// The current named tokens.
#[derive(Debug, Default)]
pub(super) struct Grants(ArcSwap<Loaded>);

impl Grants {
    /// The lookup's timing depends only on the hash, which does not help to guess a token.
    pub fn find(&self, token: &[u8]) -> Option<Arc<Grant>> {
        let hash: Hash = Sha256::digest(token).into();
        self.0.load().grants.get(&hash).cloned()
    }

    /// Rereads the file and logs the changes. No error keeps an earlier grant, because a revocation
    /// would then fail unnoticed.
    pub fn reload(&self, host: &Host, dir: &Path) {
        let text = host.read_lossy(&dir.join("grants"));
        let version = Some(match &text {
            Ok(text) => Ok(Sha256::digest(text).into()),
            Err(error) => Err(error.kind()),
        });
        let before = self.0.load_full();
        if before.version == version {
            return;
        }
        let (grants, errors) = match text {
            Ok(text) => parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
            Err(error) => (ByHash::new(), vec![format!("cannot read it: {error}")]),
        };
        let now = Arc::new(Loaded { version, grants });
        self.0.store(now.clone());
        for why in &errors {
            tracing::warn!(target: AUDIT, why, "audit: error in the file 'grants'");
        }
        log_difference(&before.grants, &now.grants, "revoked");
        log_difference(&now.grants, &before.grants, "granted");
    }
}

fn log_difference(grants: &ByHash, except: &ByHash, change: &str) {
    for (hash, grant) in grants {
        if except.get(hash) != Some(grant) {
            tracing::info!(
                target: AUDIT,
                token = grant.name,
                role = grant.role.name(),
                partitions = grant.partitions.as_ref().map(|names| names.join(",")),
                "audit: token {change}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzzed_lines_disable_only_themselves(at in 0..80_usize, junk in "(?s).{0,4}") {
            let (_, mut damaged) = issue_token("shop", "client", "acme,globex", [1; 32]).unwrap();
            let (_, intact) = issue_token("ann", "reader", "", [2; 32]).unwrap();
            damaged.replace_range(at..=at, &junk);
            let (mut grants, _) = parse(&format!("{damaged}\n{intact}"));
            let (hash, grant) = parse_line(&intact).unwrap();
            prop_assert_eq!(grants.remove(&hash), Some(Arc::new(grant)));
            prop_assert!(grants.values().all(|grant| grant.role == Role::Client));
        }
    }
}
