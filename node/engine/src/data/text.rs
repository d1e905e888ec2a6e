//! The tokenizer and ranking of text indexes. Both determine stored keys, so a change to either
//! needs a new [`Tokenizer`].
//!
//! Scripts that do not put spaces between words are indexed as overlapping pairs of characters,
//! which needs no dictionary. A term's weight depends only on its own row, so writers share no
//! statistics, and a row keeps its rank when other rows change.

use std::collections::BTreeMap;

use flower_api::manifest::Search;
use icu_normalizer::{
    ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed,
    properties::CanonicalCombiningClassMapBorrowed,
};
use serde_json::Value;

/// Longer words are truncated.
const TERM_BYTES: usize = 64;
/// BM25's parameters, and the field length in terms at which they make no adjustment.
const K1: f64 = 1.2;
const B: f64 = 0.75;
const TYPICAL_TERMS: f64 = 32.0;

/// The version of a text index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tokenizer {
    /// Folds text and then splits it, so "Acme™" is the word "acmetm".
    V1 = 1,
    /// Symbols separate words, even those that fold to letters.
    V2 = 2,
}

/// Ends the stored name of an index of version 2. The manifest cannot say which version an index
/// has, because partitions share it by the bundle's hash, whatever release built their indexes.
pub(crate) const V2_SUFFIX: &str = ".v2";

impl Tokenizer {
    /// The version of a text index with this stored name. A declaration has version 1 unless it asks
    /// for another.
    pub fn of(declared: &Search, physical: &str) -> Self {
        match declared.version == Self::V2 as u32 || physical.ends_with(V2_SUFFIX) {
            true => Self::V2,
            false => Self::V1,
        }
    }

    /// The form of a text in which each run of word characters is a word.
    fn prepare(self, text: &str) -> String {
        match self == Self::V1 || text.is_ascii() {
            true => fold(text),
            false => fold(&separate(text)),
        }
    }
}

/// Keeps folding from joining words: a symbol such as ™ becomes punctuation, and ½ starts a word.
/// Radicals and other symbols that stand for a character of an unspaced script stay.
fn separate(text: &str) -> String {
    let folds_to_letters = |c: char| {
        let mut parts = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter([c].into_iter());
        parts.any(|part| part.is_ascii_alphanumeric() || part.is_lowercase() || part.is_uppercase())
    };
    let mut separated = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '¼'..='¾' | '\u{2150}'..='\u{215f}' => separated.extend(['/', c]),
            c if !c.is_ascii() && !is_word(c) && folds_to_letters(c) => separated.push('/'),
            c => separated.push(c),
        }
    }
    separated
}

/// Accents, and the optional vowel marks of Hebrew and Arabic. Other marks distinguish letters.
fn is_accent(c: char) -> bool {
    matches!(c,
        '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5bd}' | '\u{5c1}' | '\u{5c2}' | '\u{640}'
        | '\u{64b}'..='\u{65f}' | '\u{1ab0}'..='\u{1aff}' | '\u{1dc0}'..='\u{1dff}'
        | '\u{20d0}'..='\u{20ff}' | '\u{fe00}'..='\u{fe0f}' | '\u{fe20}'..='\u{fe2f}' | '\u{ad}')
}

/// Thai, Lao, Myanmar, Khmer, kana, Han and Hangul.
fn is_unspaced(c: char) -> bool {
    matches!(c,
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}'
        | '\u{3005}'..='\u{3007}' | '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}'
        | '\u{ac00}'..='\u{d7af}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || !c.is_ascii() && CanonicalCombiningClassMapBorrowed::new().get_u8(c) != 0
}

/// Removes differences of case, accents and width.
fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let bare = DecomposingNormalizerBorrowed::new_nfkd()
        .normalize_iter(text.chars())
        .flat_map(char::to_lowercase)
        .filter(|c| !is_accent(*c));
    let mut folded = String::with_capacity(text.len());
    for c in ComposingNormalizerBorrowed::new_nfc().normalize_iter(bare) {
        match c {
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'đ' => folded.push('d'),
            'ħ' => folded.push('h'),
            'ı' => folded.push('i'),
            'ł' => folded.push('l'),
            'ø' => folded.push('o'),
            'ς' => folded.push('σ'),
            c => folded.push(c),
        }
    }
    folded
}

/// The runs of word characters in folded text, and whether each is in an unspaced script.
fn runs(mut text: &str) -> impl Iterator<Item = (&str, bool)> {
    std::iter::from_fn(move || {
        text = &text[text.find(is_word)?..];
        let unspaced = text.starts_with(is_unspaced);
        let end = text.find(|c| !is_word(c) || is_unspaced(c) != unspaced);
        let (run, rest) = text.split_at(end.unwrap_or(text.len()));
        text = rest;
        Some((run, unspaced))
    })
}

/// The terms of a run. In an unspaced one, each character starts a term.
fn terms_of((run, unspaced): (&str, bool)) -> impl Iterator<Item = &str> {
    let starts = run
        .char_indices()
        .take(if unspaced { run.len() } else { 1 });
    starts.map(move |(at, _)| {
        let rest = &run[at..];
        let end = match unspaced {
            true => rest
                .char_indices()
                .nth(2)
                .map_or(rest.len(), |(end, _)| end),
            false => rest.floor_char_boundary(TERM_BYTES),
        };
        &rest[..end]
    })
}

/// The terms of a row that `keep` selects, with their weights. `fields` yields each searchable
/// value, which is a string or a list of them, with the weight of its field.
pub(crate) fn weights<'a>(
    tokenizer: Tokenizer,
    fields: impl Iterator<Item = (&'a Value, u8)>,
    keep: impl Fn(&str) -> bool,
) -> BTreeMap<String, u32> {
    let mut weights = BTreeMap::new();
    for (value, field_weight) in fields {
        let items = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        let texts = items.iter().filter_map(Value::as_str);
        let texts = Vec::from_iter(texts.map(|text| tokenizer.prepare(text)));
        let (mut counts, mut length) = (BTreeMap::<&str, f64>::new(), 0_u32);
        for term in texts.iter().flat_map(|text| runs(text)).flat_map(terms_of) {
            length += 1;
            if keep(term) {
                *counts.entry(term).or_default() += 1.0;
            }
        }
        // Rounded, so that a small edit leaves the row's other entries as they are.
        let length = f64::from(length.next_power_of_two()) / TYPICAL_TERMS;
        for (term, count) in counts {
            let saturation = count / (count + K1 * (1.0 - B + B * length));
            let weight = (f64::from(field_weight) * saturation * 256.0).ceil() as u32;
            *weights.entry(term.to_owned()).or_default() += weight;
        }
    }
    weights
}

/// A term that a row must contain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Word {
    pub text: String,
    /// Whether any term that starts with the text will do.
    pub prefix: bool,
}

impl Word {
    pub fn matches(&self, term: &str) -> bool {
        term == self.text || self.prefix && term.starts_with(&self.text)
    }

    /// The score for a matching term of this length and weight. A completion counts for half.
    pub fn score(&self, term_bytes: usize, weight: u32) -> u32 {
        if term_bytes == self.text.len() {
            2 * weight
        } else {
            weight
        }
    }
}

/// The distinct words of a search, longest first. The last is a prefix, unless a space follows it.
pub(crate) fn words(tokenizer: Tokenizer, search: &str) -> Vec<Word> {
    let folded = tokenizer.prepare(search);
    let mut words = Vec::new();
    let mut runs = runs(&folded).peekable();
    while let Some(run @ (text, unspaced)) = runs.next() {
        let characters = text.chars().count();
        let (count, prefix) = match unspaced {
            true => ((characters - 1).max(1), characters == 1),
            false => (
                1,
                runs.peek().is_none() && !folded.ends_with(char::is_whitespace),
            ),
        };
        let word = |text: &str| Word {
            text: text.into(),
            prefix,
        };
        words.extend(terms_of(run).take(count).map(word));
    }
    words.sort_by(|a, b| (b.text.len(), a).cmp(&(a.text.len(), b)));
    words.dedup_by(|later, earlier| later.text == earlier.text);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(tokenizer: Tokenizer, text: &str) -> String {
        let all = weights(tokenizer, [(&Value::from(text), 1)].into_iter(), |_| true);
        Vec::from_iter(all.into_keys()).join(" ")
    }

    #[test]
    fn terms_of_both_versions() {
        for (text, expected) in [
            (
                "The QUICK-brown fox's 2nd_run",
                "2nd brown fox quick run s the",
            ),
            ("Crème Brûlée, cre\u{300}me", "brulee creme"),
            (
                "Straße İstanbul Łódź ΟΔΟΣ οδός",
                "istanbul lodz strasse οδοσ",
            ),
            ("ＡＢＣ ﬁn", "abc fin"),
            ("東京タワー", "タワ ワー ー 京タ 東京"),
            ("ｶﾞｽ abc数据", "abc ガス ス 据 数据"),
            ("हिन्दी", "हिन्दी"),
            ("\0 🙂 …", ""),
        ] {
            for tokenizer in [Tokenizer::V1, Tokenizer::V2] {
                assert_eq!(terms(tokenizer, text), expected, "{text}");
            }
        }
        assert_eq!(terms(Tokenizer::V1, &"ж".repeat(100)), "ж".repeat(32));
    }

    #[test]
    fn only_version_2_splits_words_at_symbols() {
        for (text, old, new) in [
            ("Acme™ Widget℠", "acmetm widgetsm", "acme widget"),
            ("Acme™\u{fe0f}Pro", "acmetmpro", "acme pro"),
            ("№5 20℃ 3㎏", "20 3kg c no5", "20 3 5"),
            ("1½ m²", "11 2 m2", "1 2 m2"),
            ("\u{2f08}口", "人口 口", "人口 口"),
            ("co\u{ad}op", "coop", "coop"),
        ] {
            assert_eq!(
                [Tokenizer::V1, Tokenizer::V2].map(|one| terms(one, text)),
                [old, new]
            );
        }
    }

    #[test]
    fn weights_of_version_1() {
        let (title, body) = (Value::from("red fox"), Value::from(vec!["red red", "hen"]));
        let all = weights(Tokenizer::V1, [(&title, 3), (&body, 1)].into_iter(), |_| {
            true
        });
        assert_eq!(Vec::from_iter(all.into_values()), [567, 182, 567 + 213]);
    }

    #[test]
    fn only_the_last_word_and_lone_characters_are_prefixes() {
        for (search, expected) in [
            ("red fo", "red fo*"),
            ("red fo ", "red fo"),
            ("fo fo", "fo"),
            ("数据库", "据库 数据"),
            ("猫 a b", "猫* a b*"),
            ("!?", ""),
        ] {
            let shown = |word: Word| word.text + if word.prefix { "*" } else { "" };
            let found: Vec<_> = words(Tokenizer::V2, search)
                .into_iter()
                .map(shown)
                .collect();
            assert_eq!(found.join(" "), expected);
        }
    }
}
