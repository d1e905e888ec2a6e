//! Query cache keys and ETags.

use std::{fmt, str::FromStr, sync::Arc};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use flower_api::{
    access::{Caller, IDENTITY_NEEDED},
    wire::{Problem, code},
};
use flower_engine::{ReadSet, partition::Partition};

/// A query with its arguments, which are in canonical form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The function, as `partition/function` outside `_`; see [`Key::new`].
    pub name: Arc<str>,
    /// Its arguments.
    pub args: Arc<str>,
    /// The caller that it is evaluated for.
    pub caller: Caller,
}

impl Key {
    /// The key of a query in a partition. No function name can yield another partition's key.
    pub fn new(partition: &Partition, function: &str, args: impl Into<Arc<str>>) -> Self {
        let name = match partition.is_root() && !function.contains('/') {
            true => function.into(),
            false => [partition.name(), "/", function].concat().into(),
        };
        Self {
            name,
            args: args.into(),
            caller: Caller::Service,
        }
    }

    /// The same query for another caller.
    #[must_use]
    pub fn for_caller(self, caller: Caller) -> Self {
        Self { caller, ..self }
    }

    /// For a user's query, the key that all users but guests share. It is tried first, and its outcome
    /// holds for all of them unless it [needs the identity](Outcome::needs_identity).
    pub(crate) fn shared(&self) -> Option<Self> {
        let is_user = self.caller.claims().is_some() && !self.caller.is_guest();
        is_user.then(|| self.clone().for_caller(Caller::AnyUser))
    }

    /// The partition and the function.
    pub fn split(&self) -> (Partition, &str) {
        let parts = self.name.split_once('/');
        let parts = parts.and_then(|(name, function)| Some((Partition::new(name).ok()?, function)));
        parts.unwrap_or((Partition::ROOT, &self.name))
    }

    /// The partition toward whose share of memory it counts. Only the queries of end users do.
    pub(crate) fn share(&self) -> Option<Partition> {
        self.caller.is_end_user().then(|| self.split().0)
    }

    /// Its size without the caller's claims, which the queries of a watch share.
    pub fn bytes(&self) -> u64 {
        (self.name.len() + self.args.len()) as u64
    }
}

/// A hash of the query, its arguments and its result. It excludes the deployment, so clients do not
/// refetch results that a deployment leaves unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Etag([u8; 16]);

impl Etag {
    fn of(key: &Key, kind: &[u8], body: &[u8]) -> Self {
        let mut hash = Context::new(&SHA256);
        for part in [key.name.as_bytes(), key.args.as_bytes(), kind] {
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        hash.update(body);
        let mut short = [0; 16];
        short.copy_from_slice(&hash.finish().as_ref()[..16]);
        Self(short)
    }

    /// The value of the `ETag` header.
    pub fn quoted(self) -> [u8; 34] {
        let mut text = [b'"'; 34];
        // The lengths match, so this cannot fail.
        let _ = hex::encode_to_slice(self.0, &mut text[1..33]);
        text
    }
}

impl fmt::Display for Etag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(str::from_utf8(&self.quoted()).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for Etag {
    type Err = ();
    /// Also accepts the weak form, which compares equal.
    fn from_str(text: &str) -> Result<Self, ()> {
        let text = text.strip_prefix("W/").unwrap_or(text);
        let inner = text.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
        let mut tag = [0; 16];
        hex::decode_to_slice(inner.ok_or(())?, &mut tag).map_err(|_| ())?;
        Ok(Self(tag))
    }
}

/// Whether an `If-None-Match` header lists this ETag. Tags in other formats are ignored.
pub fn is_named(header: &str, etag: Etag) -> bool {
    let mut names = header.split(',').map(str::trim);
    names.any(|name| name == "*" || name.parse() == Ok(etag))
}

/// The outcome of an evaluation.
#[derive(Debug)]
pub struct QueryOutcome {
    /// The result as JSON, or the error.
    pub result: Result<Bytes, Problem>,
    /// The ETag of the result or the error.
    pub etag: Etag,
    /// The size of the result or the error, in bytes.
    pub size: u64,
    /// The read set, if known.
    pub reads: Option<Arc<ReadSet>>,
    /// Present if the passage of time may change it.
    pub validity: Option<Validity>,
}

/// The period in which an outcome that depends on the clock holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Validity {
    /// Its end, in ms since 1970.
    pub until_ms: u64,
    /// The time of the evaluation.
    pub from_ms: u64,
}

impl Validity {
    pub(crate) fn includes(self, wall_ms: u64) -> bool {
        (self.from_ms..self.until_ms).contains(&wall_ms)
    }
}

impl QueryOutcome {
    /// Creates the outcome of an evaluation of `key`.
    pub fn new(key: &Key, result: Result<String, Problem>, reads: Option<ReadSet>) -> Self {
        let (etag, size) = match &result {
            Ok(json) => (Etag::of(key, b"result", json.as_bytes()), json.len()),
            Err(problem) => {
                let body = serde_json::to_vec(problem).unwrap_or_default();
                (Etag::of(key, b"problem", &body), body.len())
            }
        };
        Self {
            result: result.map(Bytes::from),
            etag,
            size: size as u64,
            reads: reads.map(Arc::new),
            validity: None,
        }
    }

    /// Adds the time of its evaluation, and that at which it may change.
    pub(crate) fn valid(self, from_ms: u64, until_ms: Option<u64>) -> Arc<Self> {
        let validity = until_ms.map(|until_ms| Validity { until_ms, from_ms });
        Arc::new(Self { validity, ..self })
    }

    /// The same result, without a read set that is much larger than a query's own overhead.
    pub(crate) fn without_large_reads(self: Arc<Self>) -> Arc<Self> {
        const SMALL_BYTES: u64 = 512;
        if self.bytes() - self.size <= SMALL_BYTES {
            return self;
        }
        Arc::new(Self {
            result: self.result.clone(),
            reads: None,
            ..*self
        })
    }

    /// Whether a shared evaluation stopped because it read the caller.
    pub(crate) fn needs_identity(&self) -> bool {
        self.result
            .as_ref()
            .is_err_and(|problem| problem.code == IDENTITY_NEEDED)
    }

    /// Whether the evaluation used the time or a random number.
    pub(crate) fn is_volatile(&self) -> bool {
        self.reads.as_ref().is_some_and(|reads| reads.clock)
    }

    /// Whether the outcome is transient: a retry on the same state may differ, because a time or
    /// memory budget ran out or the read set is unknown. Application exceptions are deterministic.
    pub(crate) fn is_shaky(&self) -> bool {
        let problem = self.result.as_ref().err();
        problem.is_some_and(|p| p.code == code::BUDGET || (p.status >= 500 && self.reads.is_none()))
    }

    /// Whether each call with this outcome needs its own log lines.
    pub fn is_logged(&self) -> bool {
        self.result.as_ref().is_err_and(|p| p.status >= 500)
    }

    /// The size of the result and the read set, in bytes.
    pub fn bytes(&self) -> u64 {
        self.size + self.reads.as_ref().map_or(0, |reads| reads.bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(args: &str) -> Key {
        Key {
            caller: Default::default(),
            name: "q".into(),
            args: args.into(),
        }
    }

    #[test]
    fn etags_distinguish_results_and_round_trip() {
        let tag = |args, result: &str| QueryOutcome::new(&key(args), Ok(result.into()), None).etag;
        assert_eq!(tag("{}", "1"), tag("{}", "1"));
        assert_ne!(tag("{}", "1"), tag("{}", "2"));
        assert_ne!(tag("{}", "1"), tag("{\"a\":1}", "1"));
        let shown = tag("{}", "1").to_string();
        assert_eq!(shown.parse(), Ok(tag("{}", "1")));
        assert_eq!(format!("W/{shown}").parse(), Ok(tag("{}", "1")));
    }

    #[test]
    fn foreign_etags_match_nothing() {
        let tag = QueryOutcome::new(&key("{}"), Ok("1".into()), None).etag;
        let good = tag.to_string();
        assert!(is_named(&good, tag) && is_named("*", tag));
        assert!(is_named(&format!("\"x\", W/{good}"), tag));
        let cut = &good[..good.len() - 1];
        for bad in [
            "",
            "\"\"",
            "W/",
            "\"zz\"",
            cut,
            &good[1..],
            &good.replace('"', "'"),
            ",,,",
        ] {
            assert!(!is_named(bad, tag), "{bad}");
        }
    }
}
