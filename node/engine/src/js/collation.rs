//! `String.prototype.localeCompare`, backed by ICU4X. The collation data is compiled in, so the
//! order does not depend on the host's locale.

use std::cell::RefCell;

use icu_collator::{
    CollatorBorrowed, CollatorPreferences,
    options::{AlternateHandling, CaseLevel, CollatorOptions, Strength},
    preferences::{CollationCaseFirst, CollationNumericOrdering, CollationType},
};
use icu_locale_core::{Locale, extensions::unicode::Value};
use rquickjs::{Ctx, Error, Exception, Function};
use serde::Deserialize;

/// The locale and the options of `Intl.Collator`, as `locale.js` passes them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Settings {
    locale: Option<String>,
    usage: Option<String>,
    collation: Option<String>,
    sensitivity: Option<String>,
    case_first: Option<String>,
    numeric: Option<bool>,
    ignore_punctuation: Option<bool>,
}

fn unsupported(option: &str, value: &str) -> String {
    format!("{option} '{value}' is not supported")
}

impl Settings {
    fn preferences(&self) -> Result<CollatorPreferences, String> {
        let tag = self.locale.as_deref().filter(|tag| *tag != "default");
        let tag = tag.unwrap_or("en-US");
        let locale = Locale::try_from_str(tag)
            .map_err(|_| format!("invalid locale '{tag}'; use a language tag such as 'en-US'"))?;
        let mut preferences = CollatorPreferences::from(&locale);
        if let Some(name) = self.collation.as_deref().filter(|name| *name != "default") {
            let value = Value::try_from_str(name).ok();
            let known = value.and_then(|value| CollationType::try_from(&value).ok());
            preferences.collation_type = Some(known.ok_or_else(|| unsupported("collation", name))?);
        }
        preferences.case_first = match self.case_first.as_deref() {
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
        if let Some(usage) = self.usage.as_deref().filter(|usage| *usage != "sort") {
            return Err(unsupported("usage", usage));
        }
        let (strength, case_level) = match self.sensitivity.as_deref() {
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

fn collator(settings: &str) -> Result<CollatorBorrowed<'static>, String> {
    let settings: Settings =
        serde_json::from_str(settings).map_err(|e| format!("invalid options: {e}"))?;
    CollatorBorrowed::try_new(settings.preferences()?, settings.options()?)
        .map_err(|e| e.to_string())
}

/// The host function `collate(left, right, settings)`, which returns -1, 0 or 1.
pub(super) fn function<'js>(ctx: &Ctx<'js>) -> Result<Function<'js>, Error> {
    // A sort passes the same settings for every comparison.
    let cached = RefCell::new(None::<(String, CollatorBorrowed<'static>)>);
    let collate = move |ctx: Ctx<'_>, left: String, right: String, settings: String| {
        if let Some((key, collator)) = &*cached.borrow()
            && *key == settings
        {
            return Ok(collator.compare(&left, &right) as i32);
        }
        let collator = collator(&settings)
            .map_err(|why| Exception::throw_range(&ctx, &format!("localeCompare: {why}")))?;
        let order = collator.compare(&left, &right);
        cached.replace(Some((settings, collator)));
        Ok::<_, Error>(order as i32)
    };
    Function::new(ctx.clone(), collate)
}
