//! The parts of a request's path.

use flower_engine::partition::Partition;

/// The `kind` in `/v1/p/{partition}/{kind}/{name}`. The handlers check the other two.
pub(crate) fn kind_of_call(path: &str) -> Option<&str> {
    let (partition, rest) = first_segment(path.strip_prefix("/v1/p/")?)?;
    let (kind, name) = first_segment(rest)?;
    (!partition.is_empty() && !name.is_empty() && first_segment(name).is_none()).then_some(kind)
}

/// The partition in the path of a call.
pub(crate) fn partition_of(path: &str) -> Option<Partition> {
    let (name, _) = first_segment(path.strip_prefix("/v1/p/")?)?;
    flower_group::partition::parse(&decode(name)?).ok()
}

/// `split_once('/')`, but several times faster for the short segments of a path.
pub(crate) fn first_segment(path: &str) -> Option<(&str, &str)> {
    let slash = path.bytes().position(|byte| byte == b'/')?;
    Some((&path[..slash], &path[slash + 1..]))
}

/// Percent-decodes `text`; `None` if the result is not UTF-8.
pub(crate) fn decode(text: &str) -> Option<String> {
    if !text.as_bytes().contains(&b'%') {
        return Some(text.to_owned());
    }
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let digit = |b: Option<u8>| char::from(b?).to_digit(16);
        let (high, low) = (digit(bytes.next())?, digit(bytes.next())?);
        out.push((high * 16 + low) as u8);
    }
    String::from_utf8(out).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_percent_escapes_and_rejects_invalid_ones() {
        assert_eq!(decode("a%2Fb%20c"), Some("a/b c".into()));
        assert_eq!(decode("%C3%A4"), Some("ä".into()));
        for bad in ["%", "%2", "%zz", "%ff"] {
            assert_eq!(decode(bad), None, "{bad}");
        }
    }
}
