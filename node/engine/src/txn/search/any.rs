//! Searches for the rows that contain any of the words, and ranks them with BM25.
//!
//! An entry holds BM25's term frequency part. The inverse document frequency comes from counting a
//! word's entries, among the rows that contain any word of the search, so no statistics are stored.
//! A search ranks a bounded number of entries, best first for each word. A word that has more counts
//! as present in every row, and the rows that only its further entries find come last.
//!
//! A cursor keeps the frequencies and the bounds, so that writes do not reorder other rows.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use flower_api::plain;
use serde::{Deserialize, Serialize};

use super::{KEYS_PER_ROW, PAGE_READS, Posting, Query, RACE_ENTRIES, SearchRequest};
use crate::{
    data::record::Row,
    txn::{
        transaction::{DbError, Result, Transaction, damaged},
        versions::NOW,
    },
};

/// An inverse document frequency of 1, in the fixed-point form that makes scores exact.
const IDF_ONE: f64 = 65_536.0;
/// Unranked entries that are read at once.
const CHUNK: u64 = 256;

/// How a word takes part in the ranking.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Term {
    idf: u32,
    /// The key of the last ranked entry; empty if all are ranked.
    end: Vec<u8>,
}

/// The place of a row in the results.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum ResultPosition {
    /// A score and an id.
    Ranked(Reverse<u64>, String),
    /// A word, and the key of its entry.
    Unranked(usize, Vec<u8>),
}

/// The contents of a cursor.
#[derive(Clone, Serialize, Deserialize)]
struct Position {
    terms: Vec<Term>,
    /// The last row that was examined.
    last: Option<ResultPosition>,
}

impl Position {
    /// The fingerprint is inverted, so that the cursors of the two kinds of search differ.
    fn encode(&self, tx: &Transaction, query: &Query) -> String {
        let bytes = postcard::to_vec(&(!query.fingerprint(), self));
        tx.cursor_text(query.index.table, &bytes.unwrap_or_default())
    }

    /// Parses a client's cursor; `None` if it is empty. It must come from the same search.
    fn decode(tx: &Transaction, text: &str, query: &Query) -> Result<Option<Self>> {
        let parse = |bytes: Vec<u8>| {
            let (fingerprint, position): (u32, Self) = postcard::from_bytes(&bytes).ok()?;
            let words = query.words.len();
            let belongs = |word, key: &[u8]| word < words && key.starts_with(&query.prefix(word));
            let mut terms = position.terms.iter().enumerate();
            let valid = fingerprint == !query.fingerprint()
                && position.terms.len() == words
                && terms.all(|(word, term)| term.end.is_empty() || belongs(word, &term.end))
                && !matches!(&position.last, Some(ResultPosition::Unranked(word, key)) if !belongs(*word, key));
            valid.then_some(position)
        };
        let bytes = tx.cursor_position(query.index.table, text)?;
        bytes
            .map(|bytes| parse(bytes).ok_or(DbError::BadCursor))
            .transpose()
    }
}

/// A page while it is filled.
struct Page<'a> {
    rows: &'a mut Vec<String>,
    size: u64,
    at: Position,
    until: Option<Position>,
    /// The further rows that it may read without finding a result.
    spare_reads: u64,
}

impl Page<'_> {
    fn ends_before(&self, place: &ResultPosition) -> bool {
        match &self.until {
            Some(until) => until.last.as_ref() < Some(place),
            None => self.rows.len() as u64 >= self.size || self.spare_reads == 0,
        }
    }

    fn add(&mut self, place: ResultPosition, row: Option<String>) {
        self.spare_reads = self.spare_reads.saturating_sub(row.is_none().into());
        self.rows.extend(row);
        self.at.last = Some(place);
    }
}

/// The distinct rows of some entries.
fn ids<'a>(postings: impl IntoIterator<Item = &'a Posting>) -> BTreeSet<&'a str> {
    postings.into_iter().map(Posting::id).collect()
}

/// The inverse document frequency of a word that `matching` of the rows contain. Like Lucene's, it
/// is always positive.
fn idf(matching: usize, rows: usize) -> u32 {
    let odds = ((rows - matching) as f64 + 0.5) / (matching as f64 + 0.5);
    (odds.ln_1p() * IDF_ONE).ceil() as u32
}

/// The scores by row id. A prefix can match several terms of a row, and only the first counts.
fn scores<'a>(terms: &[Term], postings: &'a [Vec<Posting>]) -> BTreeMap<&'a str, u64> {
    let mut scores = BTreeMap::new();
    for (word, (term, postings)) in terms.iter().zip(postings).enumerate() {
        for posting in postings {
            let (score, last_word) = scores.entry(posting.id()).or_insert((0, None));
            if last_word.replace(word) != Some(word) {
                *score += u64::from(term.idf) * u64::from(posting.score);
            }
        }
    }
    let scores = scores.into_iter();
    scores.map(|(id, (score, _))| (id, score)).collect()
}

impl Transaction {
    /// Adds a page of results to `rows`, and returns the cursor of the next one if there may be one.
    pub(super) fn fill_page_of_any(
        &mut self,
        query: &Query,
        request: &SearchRequest,
        rows: &mut Vec<String>,
    ) -> Result<Option<String>> {
        let from = Position::decode(self, request.cursor, query)?;
        let until = Position::decode(self, request.end, query)?;
        let (terms, postings) = match (&from, &until) {
            (Some(from), Some(until)) if from.terms != until.terms => {
                return Err(DbError::BadCursor);
            }
            (Some(known), _) | (_, Some(known)) => {
                (known.terms.clone(), self.reread(query, &known.terms)?)
            }
            (None, None) => self.survey(query)?,
        };
        let scores = scores(&terms, &postings);
        let last = from.and_then(|from| from.last);
        let mut page = Page {
            rows,
            size: request.size,
            at: Position { terms, last },
            until,
            spare_reads: PAGE_READS.min(self.limits.rows_read.div_ceil(8)),
        };
        let is_full = self.add_ranked(query, &scores, &mut page)?
            || self.add_unranked(query, &scores, &mut page)?;
        let next = page.until.or(is_full.then_some(page.at));
        Ok(next.map(|next| next.encode(self, query)))
    }

    /// Reads the entries to rank, and counts them. The words share an eighth of the call's rows, and
    /// about a quarter of its bytes; those that need less leave the rest to the others.
    fn survey(&mut self, query: &Query) -> Result<(Vec<Term>, Vec<Vec<Posting>>)> {
        let mut left = RACE_ENTRIES
            .min(self.limits.rows_read / 8 * KEYS_PER_ROW)
            .min(self.limits.bytes_read / 4 / query.entry_bytes());
        let mut all: Vec<Vec<Posting>> = query.words.iter().map(|_| Vec::new()).collect();
        let mut open = Vec::from_iter(0..all.len());
        while !open.is_empty() {
            let share = (left / open.len() as u64).max(KEYS_PER_ROW);
            for word in std::mem::take(&mut open) {
                let start = all[word].last().map_or(&[][..], |last| &last.key);
                let more = self.postings(query, word, &query.range(word, start, &[]), share)?;
                left = left.saturating_sub(more.len() as u64);
                open.extend((more.len() as u64 == share).then_some(word));
                all[word].extend(more);
            }
            if left < KEYS_PER_ROW * open.len() as u64 {
                break;
            }
        }
        let rows = ids(all.iter().flatten()).len();
        let term = |(word, postings): (usize, &Vec<Posting>)| match postings.last() {
            Some(last) if open.contains(&word) => Term {
                idf: idf(rows, rows),
                end: last.key.clone(),
            },
            _ => Term {
                idf: idf(ids(postings).len(), rows),
                end: Vec::new(),
            },
        };
        let terms = all.iter().enumerate().map(term).collect();
        Ok((terms, all))
    }

    /// Reads the entries that an earlier page has ranked.
    fn reread(&mut self, query: &Query, terms: &[Term]) -> Result<Vec<Vec<Posting>>> {
        let read = |(word, term): (usize, &Term)| {
            self.postings(query, word, &query.range(word, &[], &term.end), u64::MAX)
        };
        terms.iter().enumerate().map(read).collect()
    }

    /// Returns whether the page has ended.
    fn add_ranked(
        &mut self,
        query: &Query,
        scores: &BTreeMap<&str, u64>,
        page: &mut Page,
    ) -> Result<bool> {
        let mut ranked = Vec::from_iter(scores.iter().map(|(id, score)| (Reverse(*score), *id)));
        ranked.sort_unstable();
        let passed = ranked.partition_point(|(score, id)| {
            Some(&ResultPosition::Ranked(*score, (*id).to_owned())) <= page.at.last.as_ref()
        });
        for (score, id) in ranked.drain(passed..) {
            let place = ResultPosition::Ranked(score, id.to_owned());
            if page.ends_before(&place) {
                return Ok(true);
            }
            let row = self.result(query, id, |_| true)?;
            page.add(place, row);
        }
        Ok(false)
    }

    /// Adds the rows without a ranked entry, each under its first word. Returns whether the page has ended.
    fn add_unranked(
        &mut self,
        query: &Query,
        scores: &BTreeMap<&str, u64>,
        page: &mut Page,
    ) -> Result<bool> {
        for word in 0..query.words.len() {
            let mut start = match &page.at.last {
                Some(ResultPosition::Unranked(later, _)) if *later > word => continue,
                Some(ResultPosition::Unranked(same, key)) if *same == word => key.clone(),
                _ => page.at.terms[word].end.clone(),
            };
            while !start.is_empty() {
                let postings =
                    self.postings(query, word, &query.range(word, &start, &[]), CHUNK)?;
                let last = postings.get(CHUNK as usize - 1);
                start = last.map(|last| last.key.clone()).unwrap_or_default();
                for posting in postings.iter().filter(|one| !scores.contains_key(one.id())) {
                    let place = ResultPosition::Unranked(word, posting.key.clone());
                    if page.ends_before(&place) {
                        return Ok(true);
                    }
                    let is_first = |terms: &BTreeMap<String, u32>| {
                        let first =
                            |word: usize| terms.keys().find(|term| query.words[word].matches(term));
                        (0..word).all(|earlier| first(earlier).is_none())
                            && first(word).map(String::as_bytes) == posting.term()
                    };
                    let row =
                        self.result(query, posting.id(), |row| is_first(&query.terms(row)))?;
                    page.add(place, row);
                }
            }
        }
        Ok(false)
    }

    /// A row as a handler sees it, if it satisfies the conditions of the search and `accept`.
    fn result(
        &mut self,
        query: &Query,
        id: &str,
        accept: impl Fn(&Row) -> bool,
    ) -> Result<Option<String>> {
        let table = query.index.table;
        // A newer version of Unicode can leave an entry behind when its row is deleted.
        let Some(body) = self.row_body(NOW, table, id)? else {
            return Ok(None);
        };
        let row = plain::object(&body).map_err(|_| damaged(table, id))?;
        let is_result = query.holds(&row) && accept(&row);
        is_result
            .then(|| self.for_handler(table, id, body))
            .transpose()
    }
}
