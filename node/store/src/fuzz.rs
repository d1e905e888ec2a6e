//! A fuzzer for decoder tests. It generates random bytes and mutations of valid inputs, and fixes
//! the checksum of many so that the code behind the checksum is reached. It counts how far inputs
//! get, because a test whose inputs all fail at the first byte proves nothing.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use serde_json::{Value, json};

/// How far an input got in a decoder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// The format, length or checksum was rejected.
    Header,
    /// The body was rejected.
    Body,
    /// The input was accepted.
    Whole,
}

/// Counts of the inputs tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// Arbitrary bytes.
    pub arbitrary: u32,
    /// Mutated valid inputs.
    pub damaged: u32,
    /// Mutated inputs that passed the header checks.
    pub past_header: u32,
    /// Mutated inputs that were accepted.
    pub taken: u32,
}

impl Tally {
    /// Asserts that at least a tenth of the mutated inputs passed the header checks.
    ///
    /// # Panics
    /// If fewer did.
    pub fn must_be_deep(&self) {
        assert!(
            self.past_header * 10 >= self.damaged && self.damaged > 0,
            "too few inputs passed the header checks: {self:?}"
        );
    }
}

/// A deterministic random number generator.
pub struct SeededRng(u64);

impl SeededRng {
    /// From a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub fn number(&mut self) -> u64 {
        // splitmix64
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `n`; 0 when that is 0.
    pub fn below(&mut self, n: usize) -> usize {
        (self.number() % n.max(1) as u64) as usize
    }

    fn byte(&mut self) -> u8 {
        // Favour boundary values.
        match self.below(4) {
            0 => [0, 1, 0x7f, 0x80, 0xfe, 0xff][self.below(6)],
            _ => self.number() as u8,
        }
    }

    /// Arbitrary bytes.
    pub fn bytes(&mut self) -> Vec<u8> {
        let length = self.below(300);
        (0..length).map(|_| self.byte()).collect()
    }

    /// Damages `bytes` at one to four places.
    pub fn damage(&mut self, bytes: &mut Vec<u8>, others: &[Vec<u8>]) {
        for _ in 0..=self.below(4) {
            let at = self.below(bytes.len());
            let upto = at + self.below(bytes.len() - at);
            match self.below(7) {
                0 if at < bytes.len() => bytes[at] ^= 1 << self.below(8),
                1 if at < bytes.len() => bytes[at] = self.byte(),
                2 => bytes.truncate(at),
                3 => {
                    bytes.drain(at..upto);
                }
                4 => {
                    let again = bytes[at..upto].to_vec();
                    bytes.splice(at..at, again);
                }
                5 => {
                    let more = self.bytes();
                    bytes.splice(at..at, more);
                }
                _ => {
                    let other = &others[self.below(others.len())];
                    let from = self.below(other.len());
                    bytes.splice(at..upto, other[from..].iter().copied());
                }
            }
        }
    }
}

/// A `repair` function for JSON. Replaces `bytes` with one of `valid` in which one value is changed;
/// the original bytes seed the choices.
///
/// # Panics
/// If one of `valid` is not JSON.
pub fn another_leaf(valid: &[Vec<u8>], bytes: &mut Vec<u8>) {
    let number = bytes.iter().fold(bytes.len(), |all, byte| {
        all.wrapping_mul(31).wrapping_add(usize::from(*byte))
    });
    let whole = &valid[number % valid.len()];
    let mut json: Value = serde_json::from_slice(whole).expect("valid inputs are JSON");
    let leaves = [
        json!(null),
        json!(-1),
        json!(1e300),
        json!(""),
        json!("\u{0}"),
        json!([]),
        json!({ "n": 1 }),
        json!("0000000000000000"),
        json!("x".repeat(5_000)),
        json!(u64::MAX),
    ];
    let mut left = usize::MAX;
    replace(&mut json.clone(), &mut left, &Value::Null);
    let mut at = number / 7 % (usize::MAX - left).max(1);
    replace(&mut json, &mut at, &leaves[number / 97 % leaves.len()]);
    *bytes = json.to_string().into_bytes();
}

/// Replaces the `at`-th nested value with `by`.
fn replace(json: &mut Value, at: &mut usize, by: &Value) {
    let below: Vec<&mut Value> = match json {
        Value::Array(all) => all.iter_mut().collect(),
        Value::Object(all) => all.values_mut().collect(),
        _ => return,
    };
    for one in below {
        if *at == 0 {
            *one = by.clone();
        }
        *at = at.wrapping_sub(1);
        replace(one, at, by);
    }
}

/// The depth that a JSON input reached, given the decoder's result.
pub fn json_depth<T, E>(bytes: &[u8], decoded: &Result<T, E>) -> Depth {
    match (decoded, serde_json::from_slice::<Value>(bytes)) {
        (Ok(_), _) => Depth::Whole,
        (Err(_), Ok(_)) => Depth::Body,
        (Err(_), Err(_)) => Depth::Header,
    }
}

/// Runs `decode` on `count` random inputs and as many mutations of `valid`. `repair` fixes the format
/// and checksum of half of the mutations. If `decode` panics, its input is printed.
pub fn fuzz(
    seed: u64,
    valid: &[Vec<u8>],
    count: u32,
    repair: impl Fn(&mut Vec<u8>),
    decode: impl Fn(&[u8]) -> Depth,
) -> Tally {
    let mut rng = SeededRng::new(seed);
    let mut tally = Tally::default();
    let attempt = |bytes: &[u8]| {
        catch_unwind(AssertUnwindSafe(|| decode(bytes))).unwrap_or_else(|panic| {
            eprintln!("seed {seed}, this input made the decoder panic: {bytes:02x?}");
            resume_unwind(panic)
        })
    };
    for one in valid {
        assert_eq!(attempt(one), Depth::Whole, "a valid input was rejected");
    }
    for _ in 0..count {
        attempt(&rng.bytes());
        tally.arbitrary += 1;
        let mut bytes = valid[rng.below(valid.len())].clone();
        rng.damage(&mut bytes, valid);
        if rng.below(2) == 0 {
            repair(&mut bytes);
        }
        let depth = attempt(&bytes);
        tally.damaged += 1;
        tally.past_header += u32::from(depth > Depth::Header);
        tally.taken += u32::from(depth == Depth::Whole);
    }
    tally
}
