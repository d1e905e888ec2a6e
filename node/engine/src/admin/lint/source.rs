//! Tells an application's own code from its libraries, and names places in its source files.

use crate::js::{
    source_map::{SourceMap, is_library},
    tokens::Token,
};

/// A bundle and its source map.
pub(super) struct Source<'a> {
    pub text: &'a str,
    map: SourceMap,
}

/// Formats a place as `src/app.ts:3`, or as `line 3` for a bundle without a source map.
pub fn location(file: Option<&str>, line: usize) -> String {
    file.map_or_else(|| format!("line {line}"), |file| format!("{file}:{line}"))
}

impl<'a> Source<'a> {
    pub fn new(text: &'a str) -> Self {
        Self {
            text,
            map: SourceMap::of(text),
        }
    }

    /// Each line and its source file. The file is empty without a map; with one, it is `None` for
    /// the helpers that the bundler adds.
    pub fn lines(&self) -> impl Iterator<Item = (&'a str, Option<&str>)> {
        self.text
            .split_inclusive('\n')
            .zip(1..)
            .map(|(line, number)| match self.map.exists() {
                true => (
                    line,
                    self.map
                        .find(number, line.len() as u32)
                        .map(|(file, ..)| file),
                ),
                false => (line, Some("")),
            })
    }

    /// The source file of each of the bundle's tokens, as in [`Self::lines`].
    pub fn files(&self, tokens: &[Token]) -> Vec<Option<&str>> {
        let mut lines = self.lines();
        let (mut end, mut file) = (0, None);
        let file_of = |token: &Token| {
            while end <= token.at
                && let Some((line, of)) = lines.next()
            {
                (end, file) = (end + line.len(), of);
            }
            file
        };
        tokens.iter().map(file_of).collect()
    }

    /// The bundle with all but the application's own lines blanked, so that offsets still apply.
    pub(crate) fn own_code(&self) -> String {
        let lines = self
            .lines()
            .map(|(line, file)| match file.is_none_or(is_library) {
                true => " ".repeat(line.len() - 1) + "\n",
                false => line.to_owned(),
            });
        lines.collect()
    }

    /// The file and line of a byte offset.
    pub fn position(&self, at: usize) -> (Option<String>, usize) {
        let before = &self.text[..at];
        let line = 1 + before.matches('\n').count();
        let column = before.rfind('\n').map_or(at + 1, |newline| at - newline);
        let found = self.map.find(line as u32, column as u32);
        found.map_or((None, line), |(file, line, _)| {
            (Some(file.to_owned()), line as usize)
        })
    }

    pub fn location(&self, at: usize) -> String {
        let (file, line) = self.position(at);
        location(file.as_deref(), line)
    }
}
