//! Typed arrays, `Proxy` and the web APIs that libraries expect.
//!
//! An isolate gets only the groups that its bundle names, so other applications do not pay for
//! them. Code cannot be generated at run time, so the only other way to reach a global is through
//! the global object, and naming that installs every group. Installing before the bundle runs,
//! rather than on first use, keeps a call's gas independent of earlier calls.

mod locales;
pub mod multipart;
mod native;
mod overrides;
mod zones;

use std::rc::Rc;

use rquickjs::{Ctx, Error, Function, Object, qjs};

use super::{
    host::Slot,
    meter::Meter,
    scripts::{SDK_NAME, script},
    source_map,
    tokens::is_word,
};
pub(super) use native::Random;
use overrides::Overrides;

const BINARY: u16 = 1;
const PROXY: u16 = 2;
const URL: u16 = 4;
const TEXT: u16 = 8;
const CLONE: u16 = 16;
const CRYPTO: u16 = 32;
/// Includes `DOMException`.
const BASE64: u16 = 64;

/// `fetch`, timers and `crypto.subtle`. Libraries test for these, so only a bundle that declares
/// actions has them.
const ACTIONS: u16 = 128;
/// Streams, blobs, forms and channels. A body leads to most without a name, so the isolates of actions
/// always have them. The others need them only if the bundle might use them while it loads.
const STREAMS: u16 = 256;
/// The `toLocale…` methods of numbers and dates.
const FORMATS: u16 = 512;
const INTL: u16 = 1024;
const OVERRIDES: u16 = 2048;
/// The bundle's top level runs without `Intl.Collator` and `Intl.NumberFormat`.
const LATE_INTL_PARTS: u16 = 4096;
/// The bundle's top level runs without `Intl`.
const LATE_INTL: u16 = 8192;

/// The unchanged package, in a function that gives it somewhere to put its exports.
const STREAMS_PACKAGE: &str = concat!(
    "({ actions }) => { const exports = (actions.streams = {}), module = {};",
    include_str!("../../vendor/web-streams-polyfill/ponyfill.js"),
    "\n}"
);

const SCRIPTS: &[(u16, &str, &str)] = &[
    // Before binary.js, which meters a method of numbers.js.
    (FORMATS, "locales.js", include_str!("globals/locales.js")),
    (FORMATS, "numbers.js", include_str!("globals/numbers.js")),
    (BINARY, "binary.js", include_str!("globals/binary.js")),
    (PROXY, "proxy.js", include_str!("globals/proxy.js")),
    (URL, "url.js", include_str!("globals/url.js")),
    (TEXT, "text.js", include_str!("globals/text.js")),
    (CLONE, "clone.js", include_str!("globals/clone.js")),
    (CRYPTO, "crypto.js", include_str!("globals/crypto.js")),
    (BASE64, "base64.js", include_str!("globals/base64.js")),
    (
        ACTIONS,
        "interfaces.js",
        include_str!("globals/interfaces.js"),
    ),
    (ACTIONS, "requests.js", include_str!("globals/requests.js")),
    (ACTIONS, "events.js", include_str!("globals/events.js")),
    (STREAMS, "web-streams-polyfill.js", STREAMS_PACKAGE),
    (STREAMS, "streams.js", include_str!("globals/streams.js")),
    (STREAMS, "codecs.js", include_str!("globals/codecs.js")),
    (STREAMS, "blob.js", include_str!("globals/blob.js")),
    (STREAMS, "form.js", include_str!("globals/form.js")),
    (STREAMS, "channel.js", include_str!("globals/channel.js")),
    (ACTIONS, "headers.js", include_str!("globals/headers.js")),
    (ACTIONS, "body.js", include_str!("globals/body.js")),
    (ACTIONS, "fetch.js", include_str!("globals/fetch.js")),
    (ACTIONS, "subtle.js", include_str!("globals/subtle.js")),
    (ACTIONS, "actions.js", include_str!("globals/actions.js")),
    (ACTIONS, "endpoint.js", include_str!("globals/endpoint.js")),
    (
        ACTIONS,
        "passwords.js",
        include_str!("globals/passwords.js"),
    ),
    (ACTIONS, "files.js", include_str!("globals/files.js")),
    (FORMATS, "dates.js", include_str!("globals/dates.js")),
    (INTL, "intl.js", include_str!("globals/intl.js")),
    (
        LATE_INTL_PARTS | LATE_INTL,
        "late-intl.js",
        include_str!("globals/late-intl.js"),
    ),
    (
        OVERRIDES,
        "overrides.js",
        include_str!("globals/overrides.js"),
    ),
];

/// The groups that a word of the bundle requires.
fn required_by(word: &str) -> u16 {
    match word {
        "globalThis" | "self" => BINARY | PROXY | URL | TEXT | CLONE | CRYPTO | BASE64,
        "Intl" => INTL | FORMATS,
        "toLocaleLowerCase" | "toLocaleUpperCase" => 0,
        "ArrayBuffer" | "DataView" | "Int8Array" | "Uint8Array" | "Uint8ClampedArray"
        | "Int16Array" | "Uint16Array" | "Int32Array" | "Uint32Array" | "BigInt64Array"
        | "BigUint64Array" | "Float16Array" | "Float32Array" | "Float64Array" => BINARY,
        "Proxy" => PROXY,
        "URL" | "URLSearchParams" => URL,
        "TextEncoder" | "TextDecoder" => TEXT | BINARY,
        "structuredClone" => CLONE | BINARY | BASE64,
        "crypto" => CRYPTO | BINARY | BASE64,
        "atob" | "btoa" | "DOMException" => BASE64,
        "ReadableStream"
        | "WritableStream"
        | "TransformStream"
        | "TextEncoderStream"
        | "TextDecoderStream"
        | "DecompressionStream"
        | "CountQueuingStrategy"
        | "ByteLengthQueuingStrategy"
        | "MessageChannel"
        | "MessagePort"
        | "MessageEvent"
        | "Blob"
        | "File"
        | "FormData" => STREAMS,
        // Also the start of a computed name.
        _ if word.starts_with("toLocale") => FORMATS,
        _ => 0,
    }
}

/// Whether a bundle imports one of these functions from the SDK, by name or through a namespace.
fn imports(code: &str, functions: &[&str]) -> bool {
    let is_declaration = |word: &str| functions.contains(&word);
    code.match_indices(SDK_NAME).any(|(end, _)| {
        let statement = code[..end].rsplit(';').next().unwrap_or_default();
        let imported = statement.rsplit("import").next().unwrap_or_default();
        let namespace = imported
            .split_once('*')
            .and_then(|(_, rest)| rest.split_whitespace().nth(1));
        match namespace {
            Some(name) => functions
                .iter()
                .any(|one| code.contains(&format!("{name}.{one}("))),
            None => (imported.split(['{', ',', '}']))
                .any(|item| item.split_whitespace().next().is_some_and(is_declaration)),
        }
    })
}

/// The optional globals of one isolate.
#[derive(Clone)]
pub(super) struct Globals {
    groups: u16,
    overrides: Overrides,
    pub random: Random,
}

impl Globals {
    pub fn of(bundle: &str) -> Self {
        let code = source_map::split(bundle).0;
        let words = code.split(|c| !is_word(c));
        let named = words.fold(0, |groups, word| groups | required_by(word));
        let overrides = Overrides::of(code);
        let only = |groups: u16, is_needed: bool| if is_needed { groups } else { 0 };
        let groups = match imports(code, &["action", "endpoint"]) {
            true => named | ACTIONS | required_by("globalThis"),
            false => named & !STREAMS,
        };
        Self {
            groups: groups | only(OVERRIDES, !overrides.is_empty()),
            overrides,
            random: Random::default(),
        }
    }

    /// With everything that an action can reach.
    pub fn for_actions(bundle: &str) -> Self {
        let mut globals = Self::of(bundle);
        globals.groups |= ACTIONS | STREAMS | required_by("globalThis");
        globals
    }

    /// The globals for the next attempt to load a bundle. A library that finds a part of `Intl` may
    /// go on to use what is missing, although it works without. So that stored bundles always load,
    /// these steps lead back through what earlier releases showed to a bundle's top level.
    pub fn with_less_intl(&self) -> Option<Self> {
        let mut steps = [LATE_INTL_PARTS, LATE_INTL].into_iter();
        let step = steps.find(|step| self.groups & step == 0)?;
        (self.groups & INTL != 0).then(|| Self {
            groups: self.groups | step,
            ..self.clone()
        })
    }

    /// The memory that the globals may take beyond the heap limit, so that they leave a bundle as
    /// much room as the releases without them did.
    pub fn allowance_bytes(&self) -> u64 {
        let parts = [
            (ACTIONS, 384 << 10),
            (STREAMS, 592 << 10),
            (FORMATS, 96 << 10),
            (INTL, 32 << 10),
            (OVERRIDES, 32 << 10),
        ];
        let present = parts
            .into_iter()
            .filter(|(group, _)| self.groups & group != 0);
        present.map(|(_, bytes)| bytes).sum()
    }

    /// Adds QuickJS's own classes. Returns the scripts that meter them and define the other
    /// globals, and their native functions; the prelude runs them before it freezes everything.
    pub fn prepare<'js>(
        &self,
        ctx: &Ctx<'js>,
        meter: &Rc<Meter>,
        slot: &Slot,
    ) -> Result<(Vec<Function<'js>>, Option<Object<'js>>), Error> {
        let (raw, has) = (ctx.as_raw().as_ptr(), |group: u16| self.groups & group != 0);
        // SAFETY: the context is live, and each intrinsic is added at most once.
        let failed = unsafe {
            (has(BINARY) && qjs::JS_AddIntrinsicTypedArrays(raw) < 0)
                || (has(PROXY) && qjs::JS_AddIntrinsicProxy(raw) < 0)
                || (has(BASE64) && qjs::JS_AddIntrinsicAToB(raw) < 0)
        };
        if failed {
            return Err(Error::Exception);
        }
        let wanted = SCRIPTS.iter().filter(|(group, ..)| has(*group));
        let scripts = wanted.map(|(_, name, source)| script(ctx, name, source));
        let native = has(URL | TEXT | CRYPTO | FORMATS | OVERRIDES)
            .then(|| native::functions(ctx, meter, slot, self));
        Ok((scripts.collect::<Result<_, _>>()?, native.transpose()?))
    }
}
