//! Makes ICU4X's collators from the keys of `collation.js`, and keeps the latest ones.

use std::{borrow::Cow, cell::RefCell, cmp::Ordering};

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
/// The first byte of a lone surrogate as QuickJS encodes it, and of some valid characters.
const SURROGATE_LEAD: u8 = 0xed;
/// Languages in which no digraph or accent moves a letter from its place between A and Z.
const ALPHABETIC: [&str; 6] = ["de", "en", "fr", "it", "nl", "pt"];

thread_local! {
    /// The latest collators. Neither results nor gas depend on them.
    static LATEST: RefCell<Vec<Collator>> = const { RefCell::new(Vec::new()) };
}

/// Compares two strings of UTF-8, or says why the key is not supported.
pub(super) fn compare(key: &[u8], left: &[u8], right: &[u8]) -> Result<Ordering, String> {
    LATEST.with_borrow_mut(|latest| {
        if let Some(collator) = latest.iter().find(|kept| *kept.key == *key) {
            return Ok(collator.compare(left, right));
        }
        let collator = Collator::new(key)?;
        let order = collator.compare(left, right);
        latest.truncate(KEPT - 1);
        latest.insert(0, collator);
        Ok(order)
    })
}

struct Collator {
    key: Box<[u8]>,
    icu: CollatorBorrowed<'static>,
    /// Whether [`alphabetic_order`] agrees with it.
    is_alphabetic: bool,
}

impl Collator {
    fn new(key: &[u8]) -> Result<Self, String> {
        if key.len() > LONGEST_KEY {
            return Err(format!(
                "the locale and the options exceed {LONGEST_KEY} bytes"
            ));
        }
        let text = String::from_utf8_lossy(key);
        let settings = Settings::parse(&text);
        let locale = settings.locale()?;
        let preferences = settings.preferences(&locale)?;
        let icu = CollatorBorrowed::try_new(preferences, settings.options()?);
        Ok(Self {
            key: key.into(),
            icu: icu.map_err(|e| e.to_string())?,
            is_alphabetic: ALPHABETIC.contains(&locale.id.language.as_str())
                && locale.id.variants.is_empty()
                && locale.extensions.is_empty()
                && settings.collation.is_none(),
        })
    }

    fn compare(&self, left: &[u8], right: &[u8]) -> Ordering {
        if self.is_alphabetic
            && let Some(order) = alphabetic_order(left, right)
        {
            return order;
        }
        let icu = &self.icu;
        icu.compare_utf8(&well_formed(left), &well_formed(right))
    }
}

/// The order of strings that first differ in letters between A and Z, which decides whatever the
/// options are. Most comparisons of a sort end here, much sooner than in ICU4X.
fn alphabetic_order(left: &[u8], right: &[u8]) -> Option<Ordering> {
    let mut pairs = left.iter().zip(right);
    let (one, other) = pairs.find(|(one, other)| !one.eq_ignore_ascii_case(other))?;
    let are_letters = one.is_ascii_alphabetic() && other.is_ascii_alphabetic();
    are_letters.then(|| one.to_ascii_lowercase().cmp(&other.to_ascii_lowercase()))
}

/// Moves lone surrogates to the unassigned plane 4. Node.js orders them like unassigned characters,
/// and ICU4X would take them all for the same one.
fn well_formed(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() || !text.contains(&SURROGATE_LEAD) {
        return Cow::Borrowed(text);
    }
    let mut moved = Vec::with_capacity(text.len());
    for (at, &byte) in text.iter().enumerate() {
        match (byte, text.get(at + 1)) {
            (SURROGATE_LEAD, Some(0xa0..)) => moved.extend([0xf1, 0x8d]),
            _ => moved.push(byte),
        }
    }
    Cow::Owned(moved)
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

    fn locale(&self) -> Result<Locale, String> {
        let tag = self.locale.filter(|tag| *tag != "default");
        let tag = tag.unwrap_or("en-US");
        Locale::try_from_str(tag)
            .map_err(|_| format!("invalid locale '{tag}'; use a language tag such as 'en-US'"))
    }

    fn preferences(&self, locale: &Locale) -> Result<CollatorPreferences, String> {
        let mut preferences = CollatorPreferences::from(locale);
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
