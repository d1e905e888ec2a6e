//! Makes ICU4X's collators from the keys of `collation.js`, and keeps the latest ones.

use std::{cell::RefCell, cmp::Ordering};

use icu_collator::{
    CollatorBorrowed, CollatorPreferences,
    options::{AlternateHandling, CaseLevel, CollatorOptions, Strength},
    preferences::{CollationCaseFirst, CollationNumericOrdering, CollationType},
};
use icu_locale_core::{Locale, extensions::unicode::Value};

/// The key for the default locale and options.
pub(super) const DEFAULT: &[u8] = b"en-US";
/// A sort by several fields may alternate between collators.
const KEPT: usize = 8;
const LONGEST_KEY: usize = 256;

thread_local! {
    /// The latest collators and their keys. Neither results nor gas depend on them.
    static LATEST: RefCell<Vec<(Box<[u8]>, CollatorBorrowed<'static>)>> = RefCell::default();
}

/// Compares two strings of UTF-8, or says why the key is not supported.
pub(super) fn compare(key: &[u8], left: &[u8], right: &[u8]) -> Result<Ordering, String> {
    LATEST.with_borrow_mut(|latest| {
        if let Some((_, collator)) = latest.iter().find(|(kept, _)| **kept == *key) {
            return Ok(collator.compare_utf8(left, right));
        }
        let collator = collator(key)?;
        let order = collator.compare_utf8(left, right);
        latest.truncate(KEPT - 1);
        latest.insert(0, (key.into(), collator));
        Ok(order)
    })
}

fn collator(key: &[u8]) -> Result<CollatorBorrowed<'static>, String> {
    if key.len() > LONGEST_KEY {
        return Err(format!(
            "the locale and the options exceed {LONGEST_KEY} bytes"
        ));
    }
    let key = String::from_utf8_lossy(key);
    let settings = Settings::parse(&key);
    CollatorBorrowed::try_new(settings.preferences()?, settings.options()?)
        .map_err(|e| e.to_string())
}

/// The locale and the options of `Intl.Collator`.
struct Settings<'a> {
    locale: Option<&'a str>,
    usage: Option<&'a str>,
    collation: Option<&'a str>,
    sensitivity: Option<&'a str>,
    case_first: Option<&'a str>,
    numeric: Option<bool>,
    ignore_punctuation: Option<bool>,
}

fn unsupported(option: &str, value: &str) -> String {
    format!("{option} '{value}' is not supported")
}

impl<'a> Settings<'a> {
    fn parse(key: &'a str) -> Self {
        let mut fields = key.split('\0');
        let locale = fields.next();
        let mut next = || fields.next().filter(|field| *field != "undefined");
        Self {
            locale,
            usage: next(),
            collation: next(),
            sensitivity: next(),
            case_first: next(),
            numeric: next().map(|field| field == "true"),
            ignore_punctuation: next().map(|field| field == "true"),
        }
    }

    fn preferences(&self) -> Result<CollatorPreferences, String> {
        let tag = self.locale.filter(|tag| *tag != "default");
        let tag = tag.unwrap_or("en-US");
        let locale = Locale::try_from_str(tag)
            .map_err(|_| format!("invalid locale '{tag}'; use a language tag such as 'en-US'"))?;
        let mut preferences = CollatorPreferences::from(&locale);
        if let Some(name) = self.collation.filter(|name| *name != "default") {
            let value = Value::try_from_str(name).ok();
            let known = value.and_then(|value| CollationType::try_from(&value).ok());
            preferences.collation_type = Some(known.ok_or_else(|| unsupported("collation", name))?);
        }
        preferences.case_first = match self.case_first {
            None => preferences.case_first,
            Some("upper") => Some(CollationCaseFirst::Upper),
            Some("lower") => Some(CollationCaseFirst::Lower),
            Some("false") => Some(CollationCaseFirst::False),
            Some(other) => return Err(unsupported("caseFirst", other)),
        };
        preferences.numeric_ordering = match self.numeric {
            None => preferences.numeric_ordering,
            Some(true) => Some(CollationNumericOrdering::True),
            Some(false) => Some(CollationNumericOrdering::False),
        };
        Ok(preferences)
    }

    fn options(&self) -> Result<CollatorOptions, String> {
        // ICU4X's compiled data leaves out the search collations.
        if let Some(usage) = self.usage.filter(|usage| *usage != "sort") {
            return Err(unsupported("usage", usage));
        }
        let (strength, case_level) = match self.sensitivity {
            Some("base") => (Strength::Primary, CaseLevel::Off),
            Some("accent") => (Strength::Secondary, CaseLevel::Off),
            Some("case") => (Strength::Primary, CaseLevel::On),
            Some("variant") | None => (Strength::Tertiary, CaseLevel::Off),
            Some(other) => return Err(unsupported("sensitivity", other)),
        };
        let mut options = CollatorOptions::default();
        options.strength = Some(strength);
        options.case_level = Some(case_level);
        options.alternate_handling = self.ignore_punctuation.map(|ignore| match ignore {
            true => AlternateHandling::Shifted,
            false => AlternateHandling::NonIgnorable,
        });
        Ok(options)
    }
}
