//! Parses Kubernetes quantities and durations (`512Mi`, `0.5`, `24h`) to numbers. Pure; the
//! original strings are passed on unchanged.

use std::{borrow::Cow, fmt};

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize};

/// A quantity, given as a number or as text (`512Mi`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Amount(pub String);

impl Amount {
    /// A byte count in Gi or Mi where that is exact.
    pub fn of_bytes(bytes: u64) -> Self {
        Self(match bytes.trailing_zeros() {
            30.. => format!("{}Gi", bytes >> 30),
            20.. => format!("{}Mi", bytes >> 20),
            _ => bytes.to_string(),
        })
    }
    /// The amount in thousandths; `None` if the text is not a quantity.
    pub fn milli(&self) -> Option<u128> {
        milli(&self.0)
    }
    /// Whole bytes, rounded up; `None` if the text is not a quantity or overflows 64 bits.
    pub fn bytes(&self) -> Option<u64> {
        u64::try_from(self.milli()?.div_ceil(1_000)).ok()
    }
    /// Like [`Self::bytes`], but `None` for a size such as `500m`, which is a mistyped `500M`.
    pub(crate) fn plausible_bytes(&self) -> Option<u64> {
        self.bytes().filter(|_| !self.0.ends_with(['m', 'u', 'n']))
    }
    /// Converts to the Kubernetes API type.
    pub fn quantity(&self) -> Quantity {
        Quantity(self.0.clone())
    }
}

impl From<&str> for Amount {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        // Any other JSON type is kept as text, so that validation can name the field.
        Ok(Self(match serde_json::Value::deserialize(d)? {
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        }))
    }
}

/// Non-negative Kubernetes quantities.
const PATTERN: &str = r"^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$";

/// Schema of a resource list. Values are untyped because int-or-string rejects `cpu: 0.5`.
pub(crate) fn resource_list(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "additionalProperties": {
            "x-kubernetes-preserve-unknown-fields": true,
            "pattern": PATTERN,
            "maxLength": 32,
        },
    })
}

impl JsonSchema for Amount {
    fn schema_name() -> Cow<'static, str> {
        "Amount".into()
    }
    fn inline_schema() -> bool {
        true
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "x-kubernetes-int-or-string": true,
            "pattern": PATTERN,
            "maxLength": 32,
        })
    }
}

/// Parses a quantity to thousandths. Smaller fractions are rounded up, as the API server does.
pub fn milli(text: &str) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    // The suffix as powers of two and of ten.
    let (binary, decimal): (u32, i8) = match suffix {
        "n" => (0, -9),
        "u" => (0, -6),
        "m" => (0, -3),
        "" => (0, 0),
        "k" => (0, 3),
        "M" => (0, 6),
        "G" => (0, 9),
        "T" => (0, 12),
        "P" => (0, 15),
        "E" => (0, 18),
        "Ki" => (10, 0),
        "Mi" => (20, 0),
        "Gi" => (30, 0),
        "Ti" => (40, 0),
        "Pi" => (50, 0),
        "Ei" => (60, 0),
        _ => (0, suffix.strip_prefix(['e', 'E'])?.parse().ok()?),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let value = digits.checked_mul(1 << binary)?;
    let exponent = i32::from(decimal) + 3 - i32::try_from(fraction.len()).ok()?;
    let scale = 10u128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 {
        Some(value.div_ceil(scale))
    } else {
        value.checked_mul(scale)
    }
}

/// Whether two quantities mean the same number, however written.
pub fn same(a: &str, b: &str) -> bool {
    a == b || matches!((milli(a), milli(b)), (Some(x), Some(y)) if x == y)
}

/// Parses a Go duration with hours, minutes and seconds (`24h`, `1h30m`) to milliseconds.
pub fn duration_ms(text: &str) -> Option<u64> {
    let mut total: u64 = 0;
    let mut rest = text;
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = rest[..end].parse().ok()?;
        let unit = rest[end..].chars().next()?;
        let ms = match unit {
            'h' => 3_600_000,
            'm' => 60_000,
            's' => 1_000,
            _ => return None,
        };
        total = total.checked_add(number.checked_mul(ms)?)?;
        rest = &rest[end + 1..];
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_quantities_exactly_and_rejects_invalid_ones() {
        for (text, expected) in [
            ("1", Some(1_000)),
            ("500m", Some(500)),
            ("0.5", Some(500)),
            ("1Gi", Some(1_073_741_824_000)),
            ("1024Mi", Some(1_073_741_824_000)),
            ("1.5Gi", Some(1_610_612_736_000)),
            ("1G", Some(1_000_000_000_000)),
            ("", None),
            ("Gi", None),
            ("1Gb", None),
            ("-1", None),
            ("1e3", Some(1_000_000)),
            ("5e-1", Some(500)),
            ("+.5", Some(500)),
            ("1500u", Some(2)),
            ("1.2.3", None),
            ("1e99", None),
            ("999999999999999999999Ei", None),
        ] {
            assert_eq!(milli(text), expected, "{text}");
        }
        assert!(same("1Gi", "1024Mi") && !same("1Gi", "1G") && same("?", "?"));
    }

    #[test]
    fn parses_durations_and_rejects_invalid_ones() {
        for (text, expected) in [
            ("24h", Some(86_400_000)),
            ("1h30m", Some(5_400_000)),
            ("90s", Some(90_000)),
            ("", None),
            ("24", None),
            ("1d", None),
            ("h", None),
            ("99999999999999h", None),
        ] {
            assert_eq!(duration_ms(text), expected, "{text}");
        }
    }
}
