//! The top-level names of an application's own code, and the code that a function reaches through them.

use std::{collections::BTreeMap, ops::Range};

use super::{before, is};
use crate::js::tokens::{Token, is_word, tokens};

/// Consecutive tokens.
pub(super) type Span = Range<usize>;

/// Words that begin the next statement.
const STATEMENTS: [&str; 6] = ["const", "let", "var", "export", "import", "class"];

pub(super) struct Outline<'a> {
    pub tokens: Vec<Token<'a>>,
    /// For each opening bracket, the position of the closing one.
    closers: BTreeMap<usize, usize>,
    /// The value of each top-level name.
    values: BTreeMap<&'a str, Span>,
    /// The names that are exported under another.
    renamed: BTreeMap<&'a str, &'a str>,
}

impl<'a> Outline<'a> {
    pub fn new(code: &'a str) -> Self {
        let (tokens, mut open, mut closers) = (tokens(code), Vec::new(), BTreeMap::new());
        for (at, token) in tokens.iter().enumerate() {
            match token.text {
                "(" | "[" | "{" => open.push(at),
                ")" | "]" | "}" => closers.extend(open.pop().map(|opener| (opener, at))),
                _ => {}
            }
        }
        let mut outline = Self {
            tokens,
            closers,
            values: BTreeMap::new(),
            renamed: BTreeMap::new(),
        };
        let top = Vec::from_iter(outline.siblings(0..outline.tokens.len()));
        for at in top {
            outline.declare(at);
        }
        outline
    }

    fn declare(&mut self, at: usize) {
        let (previous, text) = (before(&self.tokens, at), self.text(at));
        if previous == "function" && self.text(at + 1) == "(" {
            let start = at - 1 - usize::from(before(&self.tokens, at - 1) == "async");
            self.values
                .insert(text, start..self.after(self.after(at + 1)));
        } else if ["const", "let", "var", ","].contains(&previous) && self.text(at + 1) == "=" {
            let ends = |next: &usize| {
                let word = self.text(*next);
                let is_declaration = word == "function" && *next > at + 3;
                [";", ","].contains(&word) || STATEMENTS.contains(&word) || is_declaration
            };
            let end = self.siblings(at + 2..self.tokens.len()).find(ends);
            self.values
                .insert(text, at + 2..end.unwrap_or(self.tokens.len()));
        } else if (previous, text) == ("export", "{") {
            for at in at + 1..self.after(at) {
                if self.text(at) == "as" {
                    self.renamed.insert(self.text(at - 1), self.text(at + 1));
                }
            }
        }
    }

    /// The text of a token; empty beyond the end.
    pub fn text(&self, at: usize) -> &'a str {
        self.tokens.get(at).map_or("", |token| token.text)
    }

    /// The position after a token, or after the bracket that closes it.
    pub fn after(&self, at: usize) -> usize {
        self.closers.get(&at).unwrap_or(&at) + 1
    }

    /// The tokens of a span that are not within its brackets.
    pub fn siblings(&self, span: Span) -> impl Iterator<Item = usize> {
        let all = std::iter::successors(Some(span.start), |at| Some(self.after(*at)));
        all.take_while(move |at| *at < span.end)
    }

    /// The comma-separated items within the bracket at `open`.
    pub fn items(&self, open: usize) -> Vec<Span> {
        let (mut items, mut start, end) = (Vec::new(), open + 1, self.after(open) - 1);
        let commas = self.siblings(start..end).filter(|at| self.text(*at) == ",");
        for comma in commas.chain([end]) {
            items.extend(Some(start..comma).filter(|item| !item.is_empty()));
            start = comma + 1;
        }
        items
    }

    /// The tokens within a range of bytes.
    pub fn span_of(&self, bytes: Range<usize>) -> Span {
        let position = |byte| self.tokens.partition_point(|token| token.at < byte);
        position(bytes.start)..position(bytes.end)
    }

    /// The name under which a variable is exported, if it is.
    pub fn exported(&self, local: &'a str) -> &'a str {
        self.renamed.get(local).unwrap_or(&local)
    }

    /// The value of the top-level name that the token at `at` refers to.
    pub fn value_at(&self, at: usize) -> Option<&Span> {
        let is_property = before(&self.tokens, at) == "." && before(&self.tokens, at - 1) != ".";
        self.values.get(self.text(at)).filter(|_| !is_property)
    }

    /// Like [`Self::value_at`], for a name that holds a function.
    pub fn function_at(&self, at: usize) -> Option<&Span> {
        self.value_at(at).filter(|value| {
            let is_arrow = is(&self.tokens, self.after(value.start), &["=", ">"]);
            is_arrow || ["async", "function"].contains(&self.text(value.start))
        })
    }

    /// Whether an async function starts at `at`.
    pub fn is_async(&self, at: usize) -> bool {
        let next = self.text(at + 1);
        self.text(at) == "async"
            && before(&self.tokens, at) != "."
            && (next == "(" || next.starts_with(is_word))
    }

    /// A function, and the top-level functions that it calls or passes on, however indirectly.
    pub fn reach(&self, function: &Span) -> Vec<Span> {
        let (mut reached, mut next) = (vec![function.clone()], 0);
        while let Some(span) = reached.get(next).cloned() {
            for at in span {
                let is_passed = before(&self.tokens, at) == "(" && self.text(at + 1) == ")";
                let callee = self
                    .function_at(at)
                    .filter(|_| is_passed || self.text(at + 1) == "(");
                reached.extend(callee.filter(|callee| !reached.contains(callee)).cloned());
            }
            next += 1;
        }
        reached
    }

    /// Whether only the truth of an expression matters.
    pub fn is_condition(&self, expression: &Span) -> bool {
        let Span { start, end } = *expression;
        let (previous, earlier) = (
            before(&self.tokens, start),
            before(&self.tokens, start.saturating_sub(1)),
        );
        let is_operand = previous.starts_with(is_word) && previous != "return"
            || ["=", "<", "."].contains(&previous)
            || previous == ">" && earlier != "=";
        let in_test = || {
            let mut brackets = self.closers.range(..start).rev();
            let opener = brackets.find(|(_, closer)| **closer == end);
            opener
                .is_some_and(|(opener, _)| ["if", "while"].contains(&before(&self.tokens, *opener)))
        };
        match [self.text(end), self.text(end + 1)] {
            _ if is_operand => false,
            ["." | "(" | "[", _] | ["?", "." | "?"] => false,
            ["&", "&"] | ["|", "|"] | ["?", _] => true,
            _ if previous == "!" => true,
            [")", _] => ["(", "&", "|"].contains(&previous) && in_test(),
            _ => false,
        }
    }
}
