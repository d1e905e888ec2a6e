//! Maps positions in a bundle to its source files, through an inline source map.

use std::{cell::OnceCell, collections::BTreeMap, fmt, sync::Arc};

use sourcemap::{DecodedMap, SourceMapBuilder};

use super::scripts::BUNDLE_NAME;

const COMMENT: &str = "\n//# sourceMappingURL=";
/// Larger maps are ignored: a decoded map is several times as large, and outside the heap limit.
const MAX_BYTES: usize = 2 << 20;

/// Splits a bundle into its code and the URL in its final source map comment, which may be empty.
pub(crate) fn split(bundle: &str) -> (&str, &str) {
    let bundle = bundle.trim_end();
    let (code, last) = bundle.split_at(bundle.rfind('\n').unwrap_or(0));
    last.strip_prefix(COMMENT)
        .map_or((bundle, ""), |url| (code, url))
}

/// Whether a source file belongs to an installed package. npm links Flower's own from `vendor`.
pub(crate) fn is_library(file: &str) -> bool {
    file.contains("node_modules/") || file.contains("vendor/flower/")
}

/// The installed package that a source file belongs to.
fn package(file: &str) -> Option<&str> {
    let (_, path) = file.rsplit_once("node_modules/")?;
    let mut slashes = path.match_indices('/').map(|(at, _)| at);
    Some(&path[..slashes.nth(usize::from(path.starts_with('@')))?])
}

/// The bytes of a bundle's code that come from each installed package. Empty without a source map.
pub fn package_bytes(bundle: &str) -> BTreeMap<String, usize> {
    let (code, url) = split(bundle);
    let mut sizes = BTreeMap::new();
    let Some(map) = decode(url) else {
        return sizes;
    };
    let breaks = code.match_indices('\n').map(|(at, _)| at + 1);
    let lines: Vec<usize> = std::iter::once(0).chain(breaks).collect();
    // Columns count UTF-16 units, which is close enough to bytes.
    let start = |(line, column): (u32, u32)| match lines.get(line as usize) {
        Some(line) => code.len().min(line + column as usize),
        None => code.len(),
    };
    let ends = map.tokens().skip(1).map(|next| start(next.get_dst()));
    for (token, end) in map.tokens().zip(ends.chain([code.len()])) {
        if let Some(name) = token.get_source().and_then(package) {
            let bytes = end.saturating_sub(start(token.get_dst()));
            *sizes.entry(name.to_owned()).or_default() += bytes;
        }
    }
    sizes
}

fn decode(url: &str) -> Option<sourcemap::SourceMap> {
    match sourcemap::decode_data_url(url).ok()? {
        DecodedMap::Regular(map) => Some(map),
        _ => None,
    }
}

/// Shrinks a bundle's inline source map by keeping one position per line of library code.
/// Returns `None` if the bundle has no valid map.
pub fn compact(bundle: &str) -> Option<String> {
    let (code, url) = split(bundle);
    let (mut compacted, mut previous) = (SourceMapBuilder::new(None), None);
    for token in decode(url)?.tokens() {
        let (to, from, file) = (token.get_dst(), token.get_src(), token.get_source());
        if previous.replace(to.0) != Some(to.0) || !file.is_some_and(is_library) {
            compacted.add(to.0, to.1, from.0, from.1, file, None, false);
        }
    }
    let url = compacted.into_sourcemap().to_data_url().ok()?;
    Some(format!("{code}{COMMENT}{url}\n"))
}

/// The bundle that an isolate has loaded, for messages that refer to its code.
#[derive(Default)]
pub(super) struct Source {
    text: OnceCell<Arc<str>>,
    /// Parsed when it is first needed.
    map: OnceCell<SourceMap>,
}

impl Source {
    pub fn set(&self, bundle: &Arc<str>) {
        self.text.get_or_init(|| bundle.clone());
    }

    pub fn text(&self) -> &str {
        self.text.get().map_or("", |text| text)
    }

    fn map(&self) -> &SourceMap {
        self.map.get_or_init(|| SourceMap::of(self.text()))
    }

    /// Whether a position is known to be outside libraries. A bundle without a map has none.
    pub fn is_own(&self, line: u32, column: u32) -> bool {
        match self.map().find(line, column) {
            Some((file, ..)) => !is_library(file),
            None => split(self.text()).1.is_empty(),
        }
    }

    /// Points the stack traces in a message at the source files.
    pub fn locate(&self, message: String) -> String {
        match message.contains(BUNDLE_NAME) {
            true => self.map().translate(&message),
            false => message,
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

/// A bundle's source map. Without a valid one, positions stay as they are.
pub(crate) struct SourceMap(Option<sourcemap::SourceMap>);

impl SourceMap {
    pub fn of(bundle: &str) -> Self {
        Self(
            Some(split(bundle).1)
                .filter(|url| url.len() <= MAX_BYTES)
                .and_then(decode),
        )
    }

    pub fn exists(&self) -> bool {
        self.0.is_some()
    }

    /// The file, line and column of the last mapping at or before a position. All count from 1.
    pub fn find(&self, line: u32, column: u32) -> Option<(&str, u32, u32)> {
        let token = self
            .0
            .as_ref()?
            .lookup_token(line.checked_sub(1)?, column.saturating_sub(1))?;
        let (line, column) = token.get_src();
        Some((
            token.get_source()?,
            line.saturating_add(1),
            column.saturating_add(1),
        ))
    }

    /// Rewrites the bundle positions in a stack trace or an error message.
    pub fn translate(&self, text: &str) -> String {
        let mut pieces = text.split(BUNDLE_NAME);
        let mut out = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            out += &self
                .translate_position(piece)
                .unwrap_or_else(|| format!("{BUNDLE_NAME}{piece}"));
        }
        out
    }

    fn translate_position(&self, text: &str) -> Option<String> {
        let (line, rest) = number(text)?;
        let (column, rest) = number(rest)?;
        let (file, line, column) = self.find(line, column)?;
        Some(format!("{file:.300}:{line}:{column}{rest}"))
    }
}

/// Parses a leading `:123`.
fn number(text: &str) -> Option<(u32, &str)> {
    let text = text.strip_prefix(':')?;
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    Some((text[..text.len() - rest.len()].parse().ok()?, rest))
}
