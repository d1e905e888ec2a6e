//! Reads numbers as people and spreadsheets write them.

use serde_json::Number;

use super::{
    convert::{Convention, Converter},
    options::{Decimal, Percent},
};

const CURRENCIES: [char; 6] = ['$', '€', '£', '¥', '₹', '￥'];
const NOT_A_NUMBER: &str = "is not a number";

/// Reads a number for an integer field if `integer` is set, and otherwise for any number.
pub(super) fn parse(
    converter: &mut Converter,
    text: &str,
    integer: bool,
) -> Result<Number, String> {
    // Most numbers are plain integers, which no convention affects.
    if let Ok(whole) = text.parse::<i32>()
        && (text == "0" || !text.trim_start_matches(['-', '+']).starts_with('0'))
    {
        return Ok(whole.into());
    }
    let text = to_ascii(text);
    let (negative, text) = sign(&text);
    let (text, percent) = match text.strip_suffix('%') {
        Some(text) => (text.trim_end(), true),
        None => (text, false),
    };
    let (digits, mut exponent) = match text.split_once(['e', 'E']) {
        Some((digits, exponent)) => {
            let exponent: i16 = exponent.parse().map_err(|_| NOT_A_NUMBER)?;
            (digits, i32::from(exponent))
        }
        None => (text, 0),
    };
    let digits = resolve(converter, digits, integer && exponent == 0, exponent != 0)?;
    match (percent, converter.options.percent) {
        (true, None) => {
            let why =
                "is ambiguous; pass --percent fraction to divide it by 100, or --percent points";
            return Err(why.to_owned());
        }
        (true, Some(Percent::Fraction)) => exponent -= 2,
        _ => {}
    }
    let plain = format!("{}{digits}", if negative { "-" } else { "" });
    if let (0, Ok(whole)) = (exponent, plain.parse::<i64>()) {
        return Ok(whole.into());
    }
    let float = format!("{plain}e{exponent}").parse().ok();
    float
        .and_then(Number::from_f64)
        .ok_or_else(|| "is too large".to_owned())
}

/// Replaces full-width characters, and typographic minus signs, spaces and apostrophes.
pub(super) fn to_ascii(text: &str) -> String {
    let plain = |c: char| match c {
        '\u{ff01}'..='\u{ff5e}' => char::from((c as u32 - 0xfee0) as u8),
        '−' | '–' => '-',
        '’' => '\'',
        c if c.is_whitespace() => ' ',
        c => c,
    };
    text.chars().map(plain).collect()
}

/// Removes the sign and any currency symbol. Accountants write -5 as (5) or 5-.
fn sign(text: &str) -> (bool, &str) {
    fn bare(text: &str) -> &str {
        text.trim_matches(|c| c == ' ' || CURRENCIES.contains(&c))
    }
    let text = bare(text);
    let negative = (text
        .strip_prefix('(')
        .and_then(|text| text.strip_suffix(')')))
    .or_else(|| text.strip_prefix('-'))
    .or_else(|| text.strip_suffix('-'));
    let rest = negative.or_else(|| text.strip_prefix('+')).unwrap_or(text);
    (negative.is_some(), bare(rest))
}

/// Returns the digits with a decimal point and without grouping.
fn resolve(
    converter: &mut Converter,
    digits: &str,
    integer: bool,
    scientific: bool,
) -> Result<String, String> {
    let reading =
        |mark| read(digits, mark).filter(|plain| !scientific || plain.len() == digits.len());
    let (point, comma) = (reading(Decimal::Point), reading(Decimal::Comma));
    let given = converter
        .options
        .decimal
        .or(converter.options.is_postgres().then_some(Decimal::Point));
    let mark = match (given, &point, &comma) {
        (_, None, None) => return Err(NOT_A_NUMBER.to_owned()),
        (Some(mark), _, _) => mark,
        (None, Some(point), Some(comma)) if point == comma => Decimal::Point,
        (None, Some(point), Some(comma)) => {
            let usual = usual_mark(converter.delimiter, digits, integer);
            converter.ambiguities.number(digits, point, comma, usual);
            let likely = match converter.known.decimal {
                Convention::Only(mark) => Some(mark),
                Convention::Mixed => None,
                Convention::Nothing => usual,
            };
            likely.ok_or_else(|| {
                format!(
                    "is ambiguous; pass --decimal point to read it as {point}, or --decimal comma \
                     to read it as {comma}"
                )
            })?
        }
        (None, point, _) => {
            let mark = point.as_ref().map_or(Decimal::Comma, |_| Decimal::Point);
            converter.found.decimal.add(mark);
            mark
        }
    };
    let plain = if mark == Decimal::Point { point } else { comma };
    plain.ok_or_else(|| "does not have the decimal mark that --decimal names".to_owned())
}

/// Settles a value such as 1.234 or 1,234, if the file's separator or the field's type does.
fn usual_mark(delimiter: Option<u8>, digits: &str, integer: bool) -> Option<Decimal> {
    let has_point = digits.contains('.');
    // Locales with a decimal comma do not separate columns with commas.
    if matches!(delimiter, None | Some(b',')) && (has_point || integer) {
        return Some(Decimal::Point);
    }
    // An integer has no fraction, so the mark groups thousands. 1.000 could still be 1.
    (integer && !digits.ends_with("000")).then_some(match has_point {
        true => Decimal::Comma,
        false => Decimal::Point,
    })
}

/// The plain form of `digits` with this decimal mark, if their grouping is valid.
fn read(digits: &str, mark: Decimal) -> Option<String> {
    let (mark, group) = match mark {
        Decimal::Point => ('.', ','),
        Decimal::Comma => (',', '.'),
    };
    let (whole, fraction) = digits.split_once(mark).unwrap_or((digits, ""));
    let separator = whole.chars().find(|c| [group, ' ', '\''].contains(c));
    let groups: Vec<&str> = whole.split(separator.unwrap_or(group)).collect();
    if let [first, middle @ .., last] = groups.as_slice() {
        // Groups of two are the Indian style: 12,34,567.
        let regular = |size| middle.iter().all(|group| group.len() == size);
        let leads = (1..=3).contains(&first.len()) && !first.starts_with('0');
        if !leads || last.len() != 3 || !(regular(3) || regular(2)) {
            return None;
        }
    }
    let whole = groups.concat();
    let all_digits = whole
        .bytes()
        .chain(fraction.bytes())
        .all(|b| b.is_ascii_digit());
    match (all_digits, whole.is_empty(), fraction.is_empty()) {
        (false, _, _) | (_, true, true) => None,
        (_, _, true) => Some(whole),
        _ => Some(format!("{whole}.{fraction}")),
    }
}
