//! Installs the methods of strings, numbers and dates that depend on a locale.

use std::rc::Rc;

use rquickjs::{Ctx, Error};

use super::{collation, meter::Meter, scripts::script};

/// Call it before the prelude, which meters and freezes these methods.
pub(super) fn install(ctx: &Ctx<'_>, meter: &Rc<Meter>) -> Result<(), Error> {
    // SAFETY: the engine keeps its meter until it has dropped the context.
    let locale_compare = unsafe { collation::method(ctx, meter) }?;
    script(ctx, "locale.js", include_str!("locale.js"))?.call((locale_compare,))
}
