//! Finds integers in JSON that would change when JavaScript reads and writes them.

/// Every integer with at most this many digits is exact as a double.
const EXACT_DIGITS: usize = 15;

/// The first integer literal in valid JSON that does not survive a round trip through a double.
/// Literals with a fraction or an exponent are floating-point numbers and may be rounded.
pub(super) fn first_rounded(json: &str) -> Option<&str> {
    let bytes = json.as_bytes();
    let (mut at, mut in_string) = (0, false);
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => at += 1,
            b'-' | b'0'..=b'9' if !in_string => {
                while let Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-') = bytes.get(at) {
                    at += 1;
                }
                if is_rounded(&json[start..at]) {
                    return Some(&json[start..at]);
                }
            }
            _ => {}
        }
    }
    None
}

fn is_rounded(literal: &str) -> bool {
    // Like JavaScript, Rust prints the shortest digits that identify the double.
    literal.len() > EXACT_DIGITS
        && !literal.contains(['.', 'e', 'E'])
        && literal
            .parse::<f64>()
            .is_ok_and(|n| n.to_string() != literal)
}
