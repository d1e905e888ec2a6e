//! Delta encoding of a byte string against a similar one, the base.
//!
//! A delta is a list of tokens that advance a position in the base. A token's high four bits are a
//! number of bytes to copy from the base; 15 means that a varint follows, which adds to it. Its low
//! bits say what comes next. After the last token, the rest of the base is copied.

use std::cell::OnceCell;

/// Lower values are the length of a literal, which replaces as many bytes of the base.
const LONG_LITERAL: u8 = 13;
/// A zigzag varint moves the position.
const SEEK: u8 = 14;
/// The string ends with part of a UUID: its length, then its digits as four bits each.
const UUID: u8 = 15;
const LONG_COPY: usize = 15;

/// The shortest matches that pay for a token, without and with a seek.
const MIN_MATCH: usize = 3;
const MIN_DISTANT_MATCH: usize = 6;
/// A shorter tail has no hyphen.
const UUID_TAIL: std::ops::RangeInclusive<usize> = 14..=36;
const DIGITS: &[u8; 16] = b"0123456789abcdef";
const SLOTS: usize = 512;

pub(super) fn put_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take_varint(input: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *input.split_off_first()?;
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// The length of the common prefix.
#[inline]
pub(super) fn shared(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Whether a UUID has a hyphen where this many characters remain.
fn is_hyphen(remaining: usize) -> bool {
    matches!(remaining, 13 | 18 | 23 | 28)
}

/// Appends the string that `delta` describes; `None` if the delta is malformed.
#[inline]
pub(super) fn apply(base: &[u8], mut delta: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut at = 0_usize;
    while let Some(&token) = delta.split_off_first() {
        let mut copy = usize::from(token >> 4);
        if copy == LONG_COPY {
            copy += take_varint(&mut delta)?;
        }
        if copy > 0 {
            out.extend_from_slice(base.get(at..at + copy)?);
            at += copy;
        }
        let length = match token & 15 {
            SEEK => {
                let zigzag = take_varint(&mut delta)? as isize;
                at = at.checked_add_signed((zigzag >> 1) ^ -(zigzag & 1))?;
                continue;
            }
            UUID => return apply_uuid(delta, out),
            LONG_LITERAL => take_varint(&mut delta)?,
            short => short.into(),
        };
        match delta.split_off(..length)? {
            [byte] => out.push(*byte),
            literal => out.extend_from_slice(literal),
        }
        at += length;
    }
    out.extend_from_slice(base.get(at..).unwrap_or_default());
    Some(())
}

fn apply_uuid(delta: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (&length, packed) = delta.split_first()?;
    let mut digits = packed.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    for remaining in (1..=usize::from(length)).rev() {
        out.push(match is_hyphen(remaining) {
            true => b'-',
            false => DIGITS[usize::from(digits.next()?)],
        });
    }
    Some(())
}

/// The digits of `tail`, two per byte, and their number, if it is the end of a UUID.
fn uuid_digits(tail: &[u8]) -> Option<([u8; 16], usize)> {
    if !UUID_TAIL.contains(&tail.len()) || tail[tail.len() - 13] != b'-' {
        return None;
    }
    let (mut packed, mut count) = ([0; 16], 0);
    for (at, byte) in tail.iter().enumerate() {
        let digit = match (is_hyphen(tail.len() - at), byte) {
            (true, b'-') => continue,
            (false, b'0'..=b'9') => byte - b'0',
            (false, b'a'..=b'f') => byte - b'a' + 10,
            _ => return None,
        };
        packed[count / 2] |= digit << (4 - count % 2 * 4);
        count += 1;
    }
    Some((packed, count))
}

fn put_token(out: &mut Vec<u8>, copy: usize, next: u8) {
    out.push((copy.min(LONG_COPY) as u8) << 4 | next);
    if copy >= LONG_COPY {
        put_varint(out, copy - LONG_COPY);
    }
}

fn put_seek(out: &mut Vec<u8>, copy: usize, from: usize, to: usize) {
    put_token(out, copy, SEEK);
    put_varint(out, 2 * to.abs_diff(from) - usize::from(to < from));
}

/// Appends the delta from `base` to `target`. `guess` proposes where in the base the bytes at a
/// position of the target may be found.
fn encode(base: &[u8], target: &[u8], guess: impl Fn(usize) -> Option<usize>, out: &mut Vec<u8>) {
    let run = |from: usize, at: usize| shared(base.get(from..).unwrap_or_default(), &target[at..]);
    let (mut from, mut at) = (0, 0);
    loop {
        let mut copy = run(from, at);
        (from, at) = (from + copy, at + copy);
        let rest = &target[at..];
        if rest.is_empty() {
            if from < base.len() {
                put_seek(out, copy, from, base.len());
            }
            return;
        }
        if let Some((packed, count)) = uuid_digits(rest) {
            put_token(out, copy, UUID);
            out.push(rest.len() as u8);
            return out.extend_from_slice(&packed[..count.div_ceil(2)]);
        }
        let resumes = |skip: usize| {
            let aligned = run(from + skip, at + skip);
            if aligned >= MIN_MATCH || skip + aligned == rest.len() {
                return Some((skip, from + skip));
            }
            let to = guess(at + skip)?;
            (run(to, at + skip) >= MIN_DISTANT_MATCH).then_some((skip, to))
        };
        let whole = (rest.len(), from + rest.len());
        let (length, to) = (0..rest.len()).find_map(resumes).unwrap_or(whole);
        if length > 0 {
            put_token(out, copy, length.min(LONG_LITERAL.into()) as u8);
            if length >= LONG_LITERAL.into() {
                put_varint(out, length);
            }
            out.extend_from_slice(&rest[..length]);
            (from, at, copy) = (from + length, at + length, 0);
        }
        if to != from {
            put_seek(out, copy, from, to);
            from = to;
        }
    }
}

/// Appends the delta between two adjacent keys. These differ in the middle or at the end.
pub(super) fn encode_key(previous: &[u8], key: &[u8], out: &mut Vec<u8>) {
    let from_the_end = |at: usize| previous.len().checked_sub(key.len() - at);
    encode(previous, key, from_the_end, out);
}

/// A base for several values.
pub(super) struct Base<'a> {
    pub bytes: &'a [u8],
    /// The first position of each four-byte sequence, by its hash.
    positions: OnceCell<Box<[u16; SLOTS]>>,
}

fn slot(bytes: &[u8]) -> Option<usize> {
    let word = u32::from_le_bytes(*bytes.first_chunk()?);
    Some((word.wrapping_mul(0x9e37_79b1) >> (32 - SLOTS.ilog2())) as usize)
}

impl<'a> Base<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        let positions = OnceCell::new();
        Self { bytes, positions }
    }

    /// Appends the delta to `value`.
    pub fn encode(&self, value: &[u8], out: &mut Vec<u8>) {
        if value == self.bytes {
            return;
        }
        let positions = self.positions.get_or_init(|| {
            let mut positions = Box::new([u16::MAX; SLOTS]);
            for at in (0..self.bytes.len()).rev() {
                if let Some(slot) = slot(&self.bytes[at..]) {
                    positions[slot] = at as u16;
                }
            }
            positions
        });
        let guess = |at: usize| Some(positions[slot(&value[at..])?].into());
        encode(self.bytes, value, guess, out);
    }
}
