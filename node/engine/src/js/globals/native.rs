//! The native functions of the scripts in this directory. The scripts charge gas and bound the
//! arguments; see `tools.d.ts` for the signatures.

use std::{cell::RefCell, rc::Rc};

use encoding_rs::Encoding;
use rand_chacha::{
    ChaCha20Rng,
    rand_core::{Rng, SeedableRng},
};
use rquickjs::{ArrayBuffer, Ctx, Error, Exception, Function, Object};
use url::{Url, form_urlencoded, quirks};

use super::{Globals, INTL, LATE_INTL, locales, multipart, zones};
use crate::js::{collation, host::Slot, meter::Meter};

/// The generator behind `crypto` and `tx.uuid`. It is independent of the 64-bit seed of a call.
#[derive(Clone, Default)]
pub struct Random(Rc<RefCell<Option<ChaCha20Rng>>>);

impl Random {
    pub fn seed(&self, entropy: [u8; 32]) {
        self.0.replace(Some(ChaCha20Rng::from_seed(entropy)));
    }

    /// Exchanges the generator's state for another.
    pub fn exchange(&self, other: Option<ChaCha20Rng>) -> Option<ChaCha20Rng> {
        self.0.replace(other)
    }

    /// `uuid()`: a random UUID.
    pub(in crate::js) fn uuid<'js>(
        &self,
        ctx: &Ctx<'js>,
        meter: &Rc<Meter>,
        slot: &Slot,
    ) -> Result<Function<'js>, Error> {
        let (random, meter, slot) = (self.clone(), Rc::clone(meter), Rc::clone(slot));
        Function::new(ctx.clone(), move |ctx: Ctx<'js>| {
            let bytes = random.bytes(&slot, &meter, size_of::<uuid::Bytes>());
            let bytes = bytes.map_err(|why| Exception::throw_type(&ctx, why))?;
            let uuid = uuid::Builder::from_random_bytes(bytes.try_into().unwrap_or_default());
            Ok::<_, Error>(uuid.into_uuid().to_string())
        })
    }

    fn bytes(&self, slot: &Slot, meter: &Meter, length: usize) -> Result<Vec<u8>, &'static str> {
        if slot.borrow().is_none() && !meter.in_action.get() {
            return Err("crypto is only available in a function; generate the value there");
        }
        let (mut generator, mut bytes) = (self.0.borrow_mut(), vec![0; length]);
        generator
            .as_mut()
            .ok_or("crypto has no source of entropy")?
            .fill_bytes(&mut bytes);
        Ok(bytes)
    }
}

pub(super) fn functions<'js>(
    ctx: &Ctx<'js>,
    meter: &Rc<Meter>,
    slot: &Slot,
    globals: &Globals,
) -> Result<Object<'js>, Error> {
    let (meter, slot, random) = (Rc::clone(meter), Rc::clone(slot), globals.random.clone());
    let state = Rc::clone(&meter);
    let random = move |ctx: Ctx<'js>, length: usize| {
        let bytes = random
            .bytes(&slot, &state, length)
            .map_err(|why| Exception::throw_type(&ctx, why))?;
        ArrayBuffer::new_copy(ctx, bytes)
    };
    let encode = |ctx: Ctx<'js>, text: String| ArrayBuffer::new_copy(ctx, text.as_bytes());
    let decode = move |label: String, bytes: ArrayBuffer<'js>, fatal: bool| {
        // SAFETY: no script runs while the bytes are borrowed.
        let bytes = unsafe { bytes.as_bytes() }?;
        // The temporary UTF-8 copy counts against the heap limit.
        meter.admit(3 * bytes.len()).then_some(())?;
        let (text, malformed) =
            Encoding::for_label(label.as_bytes())?.decode_without_bom_handling(bytes);
        (!(fatal && malformed)).then(|| text.into_owned())
    };
    let overrides = globals.overrides.clone();
    let overridden = move || vec![overrides.classes.clone(), overrides.methods.clone()];
    let native = Object::new(ctx.clone())?;
    for (name, function) in [
        ("random", Function::new(ctx.clone(), random)),
        ("encode", Function::new(ctx.clone(), encode)),
        ("decode", Function::new(ctx.clone(), decode)),
        ("encoding", Function::new(ctx.clone(), encoding)),
        ("parseUrl", Function::new(ctx.clone(), parse_url)),
        ("changeUrl", Function::new(ctx.clone(), change_url)),
        ("parsePair", Function::new(ctx.clone(), parse_pair)),
        ("parseForm", Function::new(ctx.clone(), parse_form)),
        (
            "zoneName",
            Function::new(ctx.clone(), zones::canonical_name),
        ),
        ("zoneAt", Function::new(ctx.clone(), zones::lookup())),
        ("localeLine", Function::new(ctx.clone(), locales::line)),
        ("overridden", Function::new(ctx.clone(), overridden)),
    ] {
        native.set(name, function?)?;
    }
    if globals.groups & INTL != 0 {
        native.set("collationKey", collation::key_function(ctx)?)?;
        native.set("withholdsAllIntl", globals.groups & LATE_INTL != 0)?;
    }
    Ok(native)
}

fn encoding(label: String) -> Option<String> {
    Encoding::for_label_no_replacement(label.as_bytes()).map(|found| found.name().to_lowercase())
}

fn parse_form<'js>(
    ctx: Ctx<'js>,
    body: ArrayBuffer<'js>,
    content_type: String,
) -> Result<Vec<Object<'js>>, Error> {
    // SAFETY: no script runs while the bytes are borrowed.
    let body = bytes::Bytes::copy_from_slice(unsafe { body.as_bytes() }.unwrap_or_default());
    let parts = multipart::parse(body, &content_type).map_err(|why| {
        Exception::throw_type(&ctx, &format!("the multipart body is invalid: {why:.150}"))
    })?;
    let object = |part: multipart::Part| {
        let object = Object::new(ctx.clone())?;
        object.set("name", part.name)?;
        object.set("fileName", part.file_name)?;
        object.set("type", part.content_type)?;
        object.set("bytes", ArrayBuffer::new_copy(ctx.clone(), &part.bytes)?)?;
        Ok(object)
    };
    parts.into_iter().map(object).collect()
}

fn parse_pair(pair: String) -> Vec<String> {
    let (name, value) = form_urlencoded::parse(pair.as_bytes())
        .next()
        .unwrap_or_default();
    vec![name.into_owned(), value.into_owned()]
}

fn parse_url(input: String, base: Option<String>) -> Option<Vec<String>> {
    let base = base.as_deref().map(Url::parse).transpose().ok()?;
    Some(parts(
        &Url::options().base_url(base.as_ref()).parse(&input).ok()?,
    ))
}

/// Returns `None` for an invalid value.
fn change_url(href: String, part: String, value: String) -> Option<Vec<String>> {
    let url = &mut Url::parse(&href).ok()?;
    match part.as_str() {
        "protocol" => quirks::set_protocol(url, &value).ok()?,
        "username" => quirks::set_username(url, &value).ok()?,
        "password" => quirks::set_password(url, &value).ok()?,
        "host" => quirks::set_host(url, &value).ok()?,
        "hostname" => quirks::set_hostname(url, &value).ok()?,
        "port" => quirks::set_port(url, &value).ok()?,
        "pathname" => quirks::set_pathname(url, &value),
        "search" => quirks::set_search(url, &value),
        "hash" => quirks::set_hash(url, &value),
        _ => return None,
    }
    Some(parts(url))
}

/// In the order of `PARTS` in `url.js`.
fn parts(url: &Url) -> Vec<String> {
    // The crate recurses into nested `blob:` URLs; the standard looks only at HTTP ones.
    let origin = match url.scheme() == "blob" && !url.path().starts_with("http") {
        true => "null".to_owned(),
        false => quirks::origin(url),
    };
    let parts = [
        quirks::href(url),
        quirks::search(url),
        &origin,
        quirks::protocol(url),
        quirks::username(url),
        quirks::password(url),
        quirks::host(url),
        quirks::hostname(url),
        quirks::port(url),
        quirks::pathname(url),
        quirks::hash(url),
    ];
    parts.map(str::to_owned).into()
}
