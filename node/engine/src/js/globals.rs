//! Typed arrays, `Proxy` and the web APIs that libraries expect.
//!
//! An isolate gets only the groups that its bundle names, so other applications do not pay for
//! them. Code cannot be generated at run time, so the only other way to reach a global is through
//! the global object, and naming that installs every group. Installing before the bundle runs,
//! rather than on first use, keeps a call's gas independent of earlier calls.

mod native;

use std::rc::Rc;

use rquickjs::{Ctx, Error, Function, Object, qjs};

use super::{
    engine::{SDK_NAME, script},
    host::Slot,
    meter::Meter,
    source_map,
    tokens::is_word,
};
pub(super) use native::Random;

const BINARY: u8 = 1;
const PROXY: u8 = 2;
const URL: u8 = 4;
const TEXT: u8 = 8;
const CLONE: u8 = 16;
const CRYPTO: u8 = 32;
/// Includes `DOMException`.
const BASE64: u8 = 64;

/// `fetch`, timers and `crypto.subtle`. Libraries test for these, so only a bundle that declares
/// actions has them.
const ACTIONS: u8 = 128;

const SCRIPTS: [(u8, &str, &str); 12] = [
    (BINARY, "binary.js", include_str!("globals/binary.js")),
    (PROXY, "proxy.js", include_str!("globals/proxy.js")),
    (URL, "url.js", include_str!("globals/url.js")),
    (TEXT, "text.js", include_str!("globals/text.js")),
    (CLONE, "clone.js", include_str!("globals/clone.js")),
    (CRYPTO, "crypto.js", include_str!("globals/crypto.js")),
    (BASE64, "base64.js", include_str!("globals/base64.js")),
    (ACTIONS, "events.js", include_str!("globals/events.js")),
    (ACTIONS, "fetch.js", include_str!("globals/fetch.js")),
    (ACTIONS, "subtle.js", include_str!("globals/subtle.js")),
    (ACTIONS, "actions.js", include_str!("globals/actions.js")),
    (
        ACTIONS,
        "passwords.js",
        include_str!("globals/passwords.js"),
    ),
];

/// The groups that a word of the bundle requires.
fn required_by(word: &str) -> u8 {
    match word {
        "globalThis" | "self" => !ACTIONS,
        "ArrayBuffer" | "DataView" | "Int8Array" | "Uint8Array" | "Uint8ClampedArray"
        | "Int16Array" | "Uint16Array" | "Int32Array" | "Uint32Array" | "BigInt64Array"
        | "BigUint64Array" | "Float16Array" | "Float32Array" | "Float64Array" => BINARY,
        "Proxy" => PROXY,
        "URL" | "URLSearchParams" => URL,
        "TextEncoder" | "TextDecoder" => TEXT | BINARY,
        "structuredClone" => CLONE | BINARY | BASE64,
        "crypto" => CRYPTO | BINARY | BASE64,
        "atob" | "btoa" | "DOMException" => BASE64,
        _ => 0,
    }
}

/// Whether a bundle imports `action` or `endpoint` from the SDK, by name or through a namespace.
fn declares_actions(code: &str) -> bool {
    let is_declaration = |word: &str| matches!(word, "action" | "endpoint");
    code.match_indices(SDK_NAME).any(|(end, _)| {
        let statement = code[..end].rsplit(';').next().unwrap_or_default();
        let imported = statement.rsplit("import").next().unwrap_or_default();
        let namespace = imported
            .split_once('*')
            .and_then(|(_, rest)| rest.split_whitespace().nth(1));
        match namespace {
            Some(name) => ["action", "endpoint"]
                .iter()
                .any(|one| code.contains(&format!("{name}.{one}("))),
            None => (imported.split(['{', ',', '}']))
                .any(|item| item.split_whitespace().next().is_some_and(is_declaration)),
        }
    })
}

/// The optional globals of one isolate.
pub(super) struct Globals {
    groups: u8,
    pub random: Random,
}

impl Globals {
    pub fn of(bundle: &str) -> Self {
        let code = source_map::split(bundle).0;
        let words = code.split(|c| !is_word(c));
        let least = if declares_actions(code) { u8::MAX } else { 0 };
        Self {
            groups: words.fold(least, |groups, word| groups | required_by(word)),
            random: Random::default(),
        }
    }

    /// Adds QuickJS's own classes. Returns the scripts that meter them and define the other
    /// globals, and their native functions; the prelude runs them before it freezes everything.
    pub fn prepare<'js>(
        &self,
        ctx: &Ctx<'js>,
        meter: &Rc<Meter>,
        slot: &Slot,
    ) -> Result<(Vec<Function<'js>>, Option<Object<'js>>), Error> {
        let (raw, has) = (ctx.as_raw().as_ptr(), |group: u8| self.groups & group != 0);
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
        let native =
            has(URL | TEXT | CRYPTO).then(|| native::functions(ctx, meter, slot, &self.random));
        Ok((scripts.collect::<Result<_, _>>()?, native.transpose()?))
    }
}
