//! Searches a text index for the rows that contain all words. [`any`] finds those with any of them.
//!
//! One word of the search, the driver, supplies the candidates: its entries, best first, in blocks
//! of [`BLOCK`]. Each block is ranked by the scores of all words. The ranking is therefore exact
//! if any word is in at most that many rows, and a common word costs no more than one block.
//! The driver is the rarest word, unless all are common and often occur together.

mod any;
mod entries;
mod intersection;
mod position;

use std::{cmp::Reverse, collections::BTreeMap, ops::Bound, sync::Arc};

use flower_api::plain;
use serde_json::{Map, Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    cursor::KEYS_PER_ROW,
    transaction::{DbError, Result, Transaction, damaged, declared},
    versions::NOW,
};
use crate::{
    CallError, Deployment, Space,
    data::{
        codec,
        index::StoredIndex,
        range::{self, KeyRange},
        record::{self, Row},
        text::{self, Tokenizer, Word},
    },
    problem,
};
use entries::{WordEntries, row_id};
use position::{Position, Rank};

const BLOCK: u64 = 1_000;
/// A page ends early, with a cursor, after the block that takes it past this many rows read.
const PAGE_READS: u64 = 4_000;
/// The candidates that are tried when all words are common, and how many of them must match for
/// their word to be the driver.
const SAMPLE: u64 = 64;
const SAMPLE_MATCHES: usize = 16;
/// The most entries that are read to find the rarest of several common words.
const RACE_ENTRIES: u64 = 64 * BLOCK;
const MAX_WORDS: usize = 32;
/// The limit of a search for any word, which takes whole questions.
const MAX_ANY_WORDS: usize = 128;
const MAX_TEXT_BYTES: usize = 1_024;
/// The bytes of an entry after its term: the weight and the id.
const TAIL_BYTES: usize = 9 + codec::ID_CHARS;
/// The assumed size of an entry's term and value.
const TYPICAL_BYTES: usize = 24;

/// A handler's request for a page of results.
pub(crate) struct SearchRequest<'a> {
    pub table: &'a str,
    pub index: &'a str,
    pub text: &'a str,
    /// JSON of the equality conditions.
    pub conditions: &'a str,
    /// The cursor of the previous page; empty for the first.
    pub cursor: &'a str,
    /// A cursor at which the page ends, whatever its size; may be empty.
    pub end: &'a str,
    pub size: u64,
    /// Whether one word suffices for a row to match.
    pub any: bool,
}

struct Query<'a> {
    index: StoredIndex<'a>,
    /// The key prefix of the entries that satisfy the conditions on indexed fields.
    scope: Vec<u8>,
    words: Vec<Word>,
    /// The conditions on other fields.
    conditions: Map<String, Value>,
}

/// An index entry.
struct Posting {
    /// Its key without the query's scope.
    key: Vec<u8>,
    score: u32,
}

impl Posting {
    fn id(&self) -> &str {
        record::id_of_index_key(&self.key).unwrap_or_default()
    }

    fn term(&self) -> Option<&[u8]> {
        self.key.get(1..self.key.len().checked_sub(TAIL_BYTES + 2)?)
    }
}

impl<'a> Query<'a> {
    fn new(deployment: &'a Deployment, request: &SearchRequest<'a>) -> Result<Self> {
        let wrong =
            |why| DbError::Wrong(format!("{}.{}.search: {why}", request.table, request.index));
        let table = declared(deployment, request.table)?;
        let physical = deployment.stored_index(request.table, request.index);
        let index = (deployment.indexes(request.table, table))
            .find(|index| index.physical == physical && index.declared.search.is_some())
            .ok_or_else(|| wrong("the text index does not exist".to_owned()))?;
        let mut conditions = plain::object(request.conditions).map_err(|e| wrong(e.to_string()))?;
        for (field, value) in &mut conditions {
            let unknown = || wrong(format!("the table has no field '{field:.64}'"));
            let ty = table.field(field).ok_or_else(unknown)?;
            *value = (range::indexed(field, ty, value).map_err(wrong)?).into_owned();
        }
        let mut scope = record::index_prefix(request.table, physical);
        for (field, ty) in (index.declared.on.iter()).filter_map(|on| Some((on, table.field(on)?)))
        {
            let missing = || wrong(format!("pass a value for '{field}', which the index is on"));
            let value = conditions.remove(field).ok_or_else(missing)?;
            range::push_checked(&mut scope, field, ty, &value).map_err(wrong)?;
        }
        let tokenizer = index.tokenizer().unwrap_or(Tokenizer::V1);
        let words =
            (request.text.len() <= MAX_TEXT_BYTES).then(|| text::words(tokenizer, request.text));
        let most = if request.any {
            MAX_ANY_WORDS
        } else {
            MAX_WORDS
        };
        let Some(words) = words.filter(|words| words.len() <= most) else {
            let why = format!("a search has at most {most} words and {MAX_TEXT_BYTES} bytes");
            return Err(CallError::Refused(problem::invalid_args(why)).into());
        };
        Ok(Self {
            index,
            scope,
            words,
            conditions,
        })
    }

    /// The start of the keys of a word's entries, without the scope.
    fn prefix(&self, word: usize) -> Vec<u8> {
        let (word, mut key) = (&self.words[word], Vec::new());
        codec::push_text(&mut key, &word.text);
        key.truncate(key.len() - if word.prefix { 2 } else { 0 });
        key
    }

    /// Identifies the scope and the words. A cursor of another search would skip results.
    fn fingerprint(&self) -> u32 {
        let words = (0..self.words.len()).flat_map(|word| self.prefix(word));
        let bytes: Vec<u8> = self.scope.iter().copied().chain(words).collect();
        xxh3_64(&bytes) as u32
    }

    /// The entries of a word after `start` and up to `end`. An empty bound is open.
    fn range(&self, word: usize, start: &[u8], end: &[u8]) -> KeyRange {
        let key = |suffix: &[u8]| [&self.scope, suffix].concat();
        let mut range = KeyRange::of_prefix(&key(&self.prefix(word)));
        if !start.is_empty() {
            range.from = Bound::Excluded(key(start));
        }
        if !end.is_empty() {
            range.to = Bound::Included(key(end));
        }
        range
    }

    /// The estimated size of an entry.
    fn entry_bytes(&self) -> u64 {
        (self.scope.len() + TAIL_BYTES + TYPICAL_BYTES) as u64
    }

    /// The score of a word's entry, from its key without the scope; `None` if that is malformed.
    fn entry_score(&self, word: usize, key: &[u8]) -> Option<u32> {
        let term_bytes = key.len().checked_sub(TAIL_BYTES + 3)?;
        let weight = codec::pop(&key[key.len() - TAIL_BYTES..])?.0.as_i64()?;
        Some(self.words[word].score(term_bytes, u32::try_from(-weight).ok()?))
    }

    /// Whether a row satisfies the conditions on fields outside the index.
    fn holds(&self, row: &Row) -> bool {
        let index: StoredIndex = self.index;
        let equal =
            |a: &Value, b: &Value| a == b || a.as_f64().is_some_and(|a| Some(a) == b.as_f64());
        let holds = |(field, wanted): (&String, &Value)| match index.value(row, field) {
            Value::Array(items) => items.iter().any(|item| equal(item, wanted)),
            value => equal(value, wanted),
        };
        self.conditions.iter().all(holds)
    }

    /// The terms of a row that match a word, with their weights.
    fn terms(&self, row: &Row) -> BTreeMap<String, u32> {
        let index: StoredIndex = self.index;
        index.terms(row, |term| self.words.iter().any(|word| word.matches(term)))
    }

    /// The row's score, if it matches and `posting` is its first entry for the driver. A prefix can
    /// match several terms of a row, and only the first counts.
    fn score(&self, row: &Row, driver: usize, posting: &Posting) -> Option<u32> {
        self.holds(row).then_some(())?;
        let terms = self.terms(row);
        let first = |word: &Word| terms.iter().find(|(term, _)| word.matches(term));
        (first(&self.words[driver])?.0.as_bytes() == posting.term()?).then_some(())?;
        let score = |word| first(word).map(|(term, weight)| word.score(term.len(), *weight));
        self.words.iter().map(score).sum()
    }
}

/// The word with the fewest entries, or else the longest, which is likely to be the rarest.
fn driver(words: &[Word], entries: &[WordEntries]) -> usize {
    let rows = |word: &usize| entries[*word].rows().unwrap_or(usize::MAX);
    let best = (0..words.len()).min_by_key(|word| (rows(word), words[*word].prefix));
    best.unwrap_or(0)
}

impl Transaction {
    /// A page of matching rows, best first, and the cursor of the next page if there may be one.
    pub fn search(&mut self, request: &SearchRequest) -> Result<String> {
        if self.graph.evaluating() {
            return Err(DbError::Wrong("a derived value cannot search".into()));
        }
        let deployment = Arc::clone(&self.deployment);
        let query = Query::new(&deployment, request)?;
        let mut rows = Vec::new();
        let cursor = json!(match request.any {
            _ if query.words.is_empty() => None,
            true => self.fill_page_of_any(&query, request, &mut rows)?,
            false =>
                (self.fill_page(&query, request, &mut rows)?).map(|next| next.encode(self, &query)),
        });
        Ok(format!(
            "{{\"rows\":[{}],\"cursor\":{cursor}}}",
            rows.join(",")
        ))
    }

    fn fill_page(
        &mut self,
        query: &Query,
        request: &SearchRequest,
        rows: &mut Vec<String>,
    ) -> Result<Option<Position>> {
        let from = Position::decode(self, request.cursor, query)?;
        let until = Position::decode(self, request.end, query)?;
        let mut read_limit = self.cost.rows_read + PAGE_READS;
        let byte_limit = self.cost.bytes_read + self.limits.bytes_read / 4;
        let mut entries = self.probe(query)?;
        let race_bytes = byte_limit.saturating_sub(self.cost.bytes_read);
        let is_first = from.is_none() && until.is_none();
        if is_first && self.is_sparse(query, &entries)? {
            self.race(query, &mut entries, race_bytes)?;
            read_limit = self.cost.rows_read + PAGE_READS;
        }
        let chosen = until.as_ref().map(|until| until.driver);
        let mut at = from.unwrap_or_else(|| {
            Position::block(
                chosen.unwrap_or_else(|| driver(&query.words, &entries)),
                Vec::new(),
            )
        });
        if chosen.is_some_and(|driver| driver != at.driver) {
            return Err(DbError::BadCursor);
        }
        loop {
            let ending = until.as_ref().filter(|until| at.start >= until.start);
            let mut postings = self.block(query, &mut at, until.as_ref())?;
            let saved = intersection::narrow(self, query, at.driver, &mut entries, &mut postings)?;
            // A page ends at the same candidate, whether entries or rows have ruled out the others.
            read_limit = read_limit.saturating_add_signed(-saved);
            for (rank, posting) in self.rank(query, at.driver, postings, &entries)? {
                if at.last.as_ref() >= Some(&rank) {
                    continue;
                }
                match ending {
                    Some(until) if until.last.as_ref() < Some(&rank) => break,
                    _ if until.is_none() && rows.len() as u64 >= request.size => {
                        return Ok(Some(at));
                    }
                    _ => {}
                }
                if let Some((_, row)) = self.verify(query, at.driver, &posting)? {
                    rows.push(self.for_handler(request.table, posting.id(), row)?);
                    at.last = Some(rank);
                }
            }
            match at.end.take() {
                Some(end) if ending.is_none() && !end.is_empty() => {
                    at = Position::block(at.driver, end)
                }
                _ => return Ok(until),
            }
            if until.is_none() && self.cost.rows_read > read_limit {
                return Ok(Some(at));
            }
        }
    }

    fn postings(
        &mut self,
        query: &Query,
        word: usize,
        range: &KeyRange,
        most: u64,
    ) -> Result<Vec<Posting>> {
        let (mut keys, skip) = (Vec::new(), query.scope.len());
        self.scan_keys(Space::Index, range, most, &mut |key| {
            keys.push(key[skip..].to_vec());
            true
        })?;
        let parse = |key: Vec<u8>| {
            let score = query.entry_score(word, &key)?;
            Some(Posting { key, score })
        };
        let postings = keys.into_iter().map(parse).collect::<Option<_>>();
        postings.ok_or_else(|| damaged(query.index.table, "?"))
    }

    /// Reads the entries of each word, unless they are many more than those of the rarest so far.
    fn probe(&mut self, query: &Query) -> Result<Vec<WordEntries>> {
        let mut all = Vec::from_iter((0..query.words.len()).map(WordEntries::new));
        let mut most = BLOCK;
        for entries in all.iter_mut().filter(|_| query.words.len() > 1) {
            let count = entries.read(self, query, most)?;
            most = most.min(KEYS_PER_ROW * count);
        }
        Ok(all)
    }

    /// Whether all words are common, and the one that would be the driver yields few results.
    fn is_sparse(&mut self, query: &Query, entries: &[WordEntries]) -> Result<bool> {
        if entries.len() < 2 || entries.iter().any(WordEntries::is_complete) {
            return Ok(false);
        }
        let word = driver(&query.words, entries);
        let mut matches = 0;
        for posting in self.postings(query, word, &query.range(word, &[], &[]), SAMPLE)? {
            matches += usize::from(self.verify(query, word, &posting)?.is_some());
            if matches == SAMPLE_MATCHES {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads another block of every word in turn, until one of them ends. With the first blocks, it
    /// takes at most an eighth of the call's rows. It stops once it has read `bytes`.
    fn race(&mut self, query: &Query, all: &mut [WordEntries], bytes: u64) -> Result<()> {
        let most = RACE_ENTRIES.min(self.limits.rows_read / 8 * KEYS_PER_ROW);
        let byte_limit = self.cost.bytes_read + bytes;
        for _ in 1..most / BLOCK / all.len() as u64 {
            if all.iter().any(WordEntries::is_complete) || self.cost.bytes_read >= byte_limit {
                break;
            }
            for entries in &mut *all {
                entries.read(self, query, BLOCK)?;
            }
        }
        Ok(())
    }

    /// Reads the block at a position, and fixes its end there if it is new.
    fn block(
        &mut self,
        query: &Query,
        at: &mut Position,
        until: Option<&Position>,
    ) -> Result<Vec<Posting>> {
        let ending = until.filter(|until| at.start >= until.start);
        if let Some(end) = at
            .end
            .as_ref()
            .or(ending.and_then(|until| until.end.as_ref()))
        {
            let range = query.range(at.driver, &at.start, end);
            at.end = Some(end.clone());
            return self.postings(query, at.driver, &range, u64::MAX);
        }
        if ending.is_some() {
            return Ok(Vec::new());
        }
        let limit = until.map_or(&[][..], |until| &until.start);
        let range = query.range(at.driver, &at.start, limit);
        let postings = self.postings(query, at.driver, &range, BLOCK)?;
        let last = postings.get(BLOCK as usize - 1).map(|last| &last.key[..]);
        at.end = Some(last.unwrap_or(limit).to_vec());
        Ok(postings)
    }

    /// Orders the candidates that may match. It reads a row only if a word's score is unknown.
    fn rank(
        &mut self,
        query: &Query,
        driver: usize,
        postings: Vec<Posting>,
        entries: &[WordEntries],
    ) -> Result<BTreeMap<Rank, Posting>> {
        let others = || entries.iter().filter(|entries| entries.word != driver);
        let is_complete = others().all(WordEntries::is_complete);
        let mut ranked = Vec::new();
        for posting in postings {
            let score = if is_complete {
                let scores = others().map(|entries| entries.score(row_id(&posting.key)));
                scores.chain([Some(posting.score)]).sum()
            } else {
                self.verify(query, driver, &posting)?
                    .map(|(score, _)| score)
            };
            ranked.extend(score.map(|score| ((Reverse(score), posting.key.clone()), posting)));
        }
        Ok(BTreeMap::from_iter(ranked))
    }

    /// The score and stored body of a candidate that is a result.
    fn verify(
        &mut self,
        query: &Query,
        driver: usize,
        posting: &Posting,
    ) -> Result<Option<(u32, String)>> {
        let (table, id) = (query.index.table, posting.id());
        // A newer version of Unicode can leave an entry behind when its row is deleted.
        let Some(body) = self.row_body(NOW, table, id)? else {
            return Ok(None);
        };
        let row = plain::object(&body).map_err(|_| damaged(table, id))?;
        Ok(query
            .score(&row, driver, posting)
            .map(|score| (score, body)))
    }
}
