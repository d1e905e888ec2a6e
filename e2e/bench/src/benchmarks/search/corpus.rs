//! Seeded text, searches of it, and the check of their results.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

const VOCABULARY: usize = 50_000;
const WORDS_PER_ROW: usize = 6;
const LETTERS: usize = 6;
/// About three words of the vocabulary share a prefix of this length.
const PREFIX_LETTERS: usize = 3;
/// The number of results that a search requests.
const TOP: usize = 20;
/// Words outside the vocabulary. Each is in [`TOP`] rows, whatever the size of the table.
const RARE_WORDS: usize = 100;
const SEARCHES_PER_KIND: usize = 10;

/// A kind of search.
#[derive(Clone, Copy)]
pub enum Kind {
    Rare,
    Medium,
    Common,
    TwoWords,
    Prefix,
}

impl Kind {
    pub const ALL: [Self; 5] = [
        Self::Rare,
        Self::Medium,
        Self::Common,
        Self::TwoWords,
        Self::Prefix,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Rare => "rare word",
            Self::Medium => "medium word",
            Self::Common => "common word",
            Self::TwoWords => "two words",
            Self::Prefix => "prefix",
        }
    }

    /// The word of rank `r` is in about one of `2 r` rows.
    fn words(self, index: usize) -> Vec<String> {
        match self {
            Self::Rare => vec![word(VOCABULARY + 1 + index)],
            Self::Medium => vec![word(500 + index)],
            Self::Common => vec![word(5 + index)],
            Self::TwoWords => vec![word(20 + index), word(100 + index)],
            Self::Prefix => vec![word(500 + index)[..PREFIX_LETTERS].to_owned()],
        }
    }
}

/// The spelling of the word with this rank. The factor is prime, so no two ranks share one.
fn word(rank: usize) -> String {
    let value = rank as u64 * 2_654_435_761;
    (0..LETTERS as u32)
        .map(|place| char::from(b'a' + (value / 26_u64.pow(place) % 26) as u8))
        .collect()
}

/// The text of each row.
pub struct Corpus(pub Vec<String>);

impl Corpus {
    /// Draws words by Zipf's law. `rows` must be a multiple of 2,000.
    pub fn new(rows: usize) -> Self {
        let vocabulary: Vec<String> = (1..=VOCABULARY).map(word).collect();
        let (mut cumulative, mut total) = (Vec::new(), 0.0_f64);
        for rank in 1..=VOCABULARY {
            total += 1.0 / rank as f64;
            cumulative.push(total);
        }
        let mut rng = SmallRng::seed_from_u64(1);
        let stride = rows / (RARE_WORDS * TOP);
        let mut texts = Vec::with_capacity(rows);
        for row in 0..rows {
            let mut words = Vec::new();
            for _ in 0..WORDS_PER_ROW {
                let drawn = rng.random::<f64>() * total;
                words.push(vocabulary[cumulative.partition_point(|sum| *sum < drawn)].clone());
            }
            if row.is_multiple_of(stride) {
                words[0] = word(VOCABULARY + 1 + row / stride % RARE_WORDS);
            }
            texts.push(words.join(" "));
        }
        Self(texts)
    }

    /// The searches of one kind.
    pub fn searches(&self, kind: Kind) -> Vec<Search> {
        let search = |index: usize| {
            let words = kind.words(index);
            let matching = self.0.iter().filter(|text| contains(text, &words));
            let results = matching.take(TOP).count();
            Search { words, results }
        };
        (0..SEARCHES_PER_KIND).map(search).collect()
    }

    /// Requires the right number of distinct rows that match. The systems rank them differently.
    pub fn check(&self, search: &Search, found: &[usize]) -> Result<()> {
        let Search { words, results } = search;
        let matches = |row: &&usize| self.0.get(**row).is_some_and(|text| contains(text, words));
        let correct: BTreeSet<&usize> = found.iter().filter(matches).collect();
        ensure!(
            found.len() == *results && correct.len() == *results,
            "the search for {words:?} returned {found:?}; expected {results} matching rows"
        );
        Ok(())
    }
}

/// All whole words have the same length, so one test serves them and prefixes.
fn contains(text: &str, words: &[String]) -> bool {
    words
        .iter()
        .all(|word| text.split(' ').any(|term| term.starts_with(word.as_str())))
}

/// A search for the best rows that contain all words.
pub struct Search {
    words: Vec<String>,
    results: usize,
}

impl Search {
    /// Flower's syntax, in which a space ends a whole word.
    pub fn text(&self) -> String {
        self.words.join(" ") + if self.is_prefix() { "" } else { " " }
    }

    /// PostgreSQL's syntax.
    pub fn tsquery(&self) -> String {
        self.words.join(" & ") + if self.is_prefix() { ":*" } else { "" }
    }

    fn is_prefix(&self) -> bool {
        self.words.iter().any(|word| word.len() < LETTERS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_missing_repeated_and_wrong_rows() {
        let corpus = Corpus::new(4_000);
        let search = &corpus.searches(Kind::Rare)[0];
        let mut rows: Vec<usize> = (0..4_000).step_by(200).collect();
        assert!(corpus.check(search, &rows).is_ok());
        assert!(corpus.check(search, &rows[1..]).is_err());
        for wrong in [200, 1, 4_000] {
            rows[0] = wrong;
            assert!(corpus.check(search, &rows).is_err());
        }
    }
}
