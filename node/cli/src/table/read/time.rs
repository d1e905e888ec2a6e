//! Reads dates and times as milliseconds since the Unix epoch.

use jiff::{
    SignedDuration, Timestamp,
    civil::{self, Date, DateTime, Time},
    tz::{Offset, TimeZone},
};

use super::{
    ambiguities::PLAUSIBLE_MS,
    convert::{Convention, Converter},
    number,
    options::{DateOrder, TimeUnit},
};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
const NOT_A_DATE: &str = "is not a valid date; write it like 2024-01-31 or 2024-01-31T14:30:00Z";

pub(super) fn parse(converter: &mut Converter, text: &str) -> Result<i64, String> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time.as_millisecond());
    }
    let text = number::to_ascii(text).to_lowercase();
    let compact = converter.options.date_order == Some(DateOrder::Ymd)
        && text.len() == 8
        && text.bytes().all(|b| b.is_ascii_digit());
    if compact {
        let date: Date = text.parse().map_err(|_| NOT_A_DATE)?;
        return instant(converter, date.into(), None);
    }
    if let Ok(number) = text.replace(',', ".").parse::<f64>()
        && number.is_finite()
    {
        return from_number(converter, number);
    }
    let (date_text, clock_text) = match text.find(':') {
        Some(colon) => {
            let date = text[..colon].trim_end_matches(|c: char| c.is_ascii_digit());
            text.split_at(date.len())
        }
        None => (text.as_str(), "0:00"),
    };
    let (time, offset) = clock(clock_text).ok_or(NOT_A_DATE)?;
    let date = date(converter, date_text)?;
    instant(converter, date.to_datetime(time), offset)
}

pub(super) fn from_number(converter: &mut Converter, number: f64) -> Result<i64, String> {
    let mut checked = |ms: f64| {
        converter.ambiguities.time_in_unit(number, ms);
        Ok(ms as i64)
    };
    match converter.options.time_unit {
        Some(TimeUnit::Ms) => Ok(number.round() as i64),
        None if number.abs() >= PLAUSIBLE_MS.start => {
            converter.ambiguities.time(number);
            Ok(number.round() as i64)
        }
        Some(TimeUnit::Microseconds) => checked((number / 1e3).floor()),
        Some(TimeUnit::Seconds) => checked((number * 1e3).round()),
        Some(TimeUnit::Excel) => {
            // Excel counts a 29 February 1900, which did not exist.
            let days = if number < 60.0 { number + 1.0 } else { number };
            let elapsed = SignedDuration::from_millis((days * 86_400e3).round() as i64);
            let local = civil::date(1899, 12, 30)
                .at(0, 0, 0, 0)
                .checked_add(elapsed);
            instant(converter, local.map_err(|_| NOT_A_DATE)?, None)
        }
        None => Err(
            "is ambiguous as a time; pass --time-unit ms, seconds or excel, or \
                     --date-order ymd for a date like 20240131"
                .to_owned(),
        ),
    }
}

fn instant(
    converter: &mut Converter,
    local: DateTime,
    offset: Option<Offset>,
) -> Result<i64, String> {
    let zone = offset.map(TimeZone::fixed);
    let zone = zone.or_else(|| converter.options.time_zone.clone());
    converter.found.assumed_utc |= zone.is_none();
    let time = zone.unwrap_or(TimeZone::UTC).to_ambiguous_timestamp(local);
    if time.is_ambiguous() {
        let why = "is skipped or repeated by a clock change; add its offset, such as +02:00, or \
                   pass an offset as --time-zone";
        return Err(why.to_owned());
    }
    Ok(time.unambiguous().map_err(|_| NOT_A_DATE)?.as_millisecond())
}

/// Reads `H:MM[:SS[.fraction]] [am|pm] [z|utc|gmt][±HH[:MM]]`.
fn clock(text: &str) -> Option<(Time, Option<Offset>)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c));
    let (digits, rest) = text.split_at(end.unwrap_or(text.len()));
    let (hour, minutes) = digits.split_once(':')?;
    let (hour, rest): (u8, _) = (hour.parse().ok()?, rest.replace([' ', '.'], ""));
    let (hour, zone) = match (rest.strip_prefix("am"), rest.strip_prefix("pm")) {
        (None, None) => (hour, rest.as_str()),
        _ if !(1..=12).contains(&hour) => return None,
        (Some(zone), _) => (hour % 12, zone),
        (_, Some(zone)) => (hour % 12 + 12, zone),
    };
    let time = format!("{hour:02}:{minutes}").parse().ok()?;
    let named = ["z", "utc", "gmt"]
        .iter()
        .find_map(|name| zone.strip_prefix(name));
    let offset = match named.unwrap_or(zone) {
        "" => named.map(|_| Offset::UTC),
        offset => {
            let zone = jiff::fmt::temporal::DateTimeParser::new().parse_time_zone(offset);
            Some(
                zone.ok()
                    .filter(|_| offset.starts_with(['+', '-']))?
                    .to_fixed_offset()
                    .ok()?,
            )
        }
    };
    Some((time, offset))
}

fn date(converter: &mut Converter, text: &str) -> Result<Date, String> {
    let abbreviates = |names: &[&str], word: &str| {
        names
            .iter()
            .position(|name| word.len() >= 3 && name.starts_with(word))
    };
    let mut month = None;
    for word in text.split(|c: char| !c.is_alphabetic()) {
        let filler = [
            "", "t", "at", "of", "st", "nd", "rd", "th", "年", "月", "日",
        ]
        .contains(&word);
        match abbreviates(&MONTHS, word) {
            Some(index) if month.is_none() => month = Some((index + 1).to_string()),
            None if filler || abbreviates(&WEEKDAYS, word).is_some() => {}
            _ => return Err(NOT_A_DATE.to_owned()),
        }
    }
    let numbers = text.split(|c: char| !c.is_ascii_digit());
    let numbers: Vec<&str> = numbers.filter(|number| !number.is_empty()).collect();
    let year_first = converter.options.date_order == Some(DateOrder::Ymd);
    let date = match (month.as_deref(), numbers.as_slice()) {
        (Some(month), [year, day]) if year.len() == 4 || (year_first && day.len() <= 2) => {
            build(converter, year, month, day)
        }
        (Some(month), [day, year]) => build(converter, year, month, day),
        (None, [year, month, day]) if year.len() == 4 || (year_first && day.len() <= 2) => {
            build(converter, year, month, day)
        }
        (None, [first, second, year]) => return year_last(converter, text, [first, second, year]),
        _ => None,
    };
    date.ok_or_else(|| NOT_A_DATE.to_owned())
}

/// Reads three numbers that do not start with a four-digit year.
fn year_last(converter: &mut Converter, text: &str, numbers: [&str; 3]) -> Result<Date, String> {
    const AMBIGUOUS: &str = "is ambiguous; pass --date-order dmy, mdy or ymd";
    let [first, second, year] = numbers;
    let day_first = build(converter, year, second, first);
    let month_first = build(converter, year, first, second);
    let order = match (converter.options.date_order, day_first, month_first) {
        (_, None, None) => return Err(NOT_A_DATE.to_owned()),
        (Some(order), _, _) => order,
        // 24-03-15 may also start with its year.
        (None, _, _) if year.len() == 2 && text.contains('-') => return Err(AMBIGUOUS.to_owned()),
        (None, Some(one), Some(other)) if one == other => return Ok(one),
        (None, Some(_), Some(_)) => {
            converter.ambiguities.date(text);
            match converter.known.date_order {
                Convention::Only(order) => order,
                // Dates with dots start with the day in every locale.
                Convention::Nothing if text.contains('.') => DateOrder::Dmy,
                _ => return Err(AMBIGUOUS.to_owned()),
            }
        }
        (None, day_first, _) => {
            let order = day_first.map_or(DateOrder::Mdy, |_| DateOrder::Dmy);
            converter.found.date_order.add(order);
            order
        }
    };
    let date = match order {
        DateOrder::Dmy => day_first,
        DateOrder::Mdy => month_first,
        DateOrder::Ymd => None,
    };
    date.ok_or_else(|| "is not a valid date in the order that --date-order names".to_owned())
}

fn build(converter: &mut Converter, year: &str, month: &str, day: &str) -> Option<Date> {
    let number: i16 = year.parse().ok()?;
    let century = match year.len() {
        4 => 0,
        2 if number < 69 => 2000,
        2 => 1900,
        _ => return None,
    };
    converter.found.assumed_century |= century > 0;
    Date::new(century + number, month.parse().ok()?, day.parse().ok()?).ok()
}
