//! Loads a bundle in a throwaway engine, to check it before it is deployed.

use std::rc::Rc;

use flower_api::{
    limits::{self, MIB},
    manifest::Manifest,
};

use super::Loaded;
use crate::{
    js::{BundleError, Deadline, Limits, bundle, engine::Engine, globals::Globals, meter::Meter},
    limits::setting,
};

/// The hard limit on a bundle's size. The caller enforces the configured limit, which may be lower.
const LARGEST_BUNDLE: u64 = 2 * limits::BUNDLE_BYTES;

/// The most groups of functions that are reported.
const MOST_GROUPS: usize = 10;

pub(super) fn group_warnings(engine: &Engine) -> Vec<String> {
    let groups = engine.groups().unwrap_or_default();
    let warning = |names: &Vec<String>| {
        let (group, function) = (names.first()?, names.get(1)?);
        let mut capitalized = function.clone();
        if let Some(first) = capitalized.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Some(format!(
            "the functions in the export '{group}' cannot be called; export each at the top level, \
             as in `export {{ {function} as {group}{capitalized} }}`, or write `export * from` for `export * as`"
        ))
    };
    groups
        .iter()
        .filter_map(warning)
        .take(MOST_GROUPS)
        .collect()
}

/// A bundle that has loaded.
pub struct Inspection {
    engine: Engine,
    meter: Rc<Meter>,
    /// Its declarations.
    pub manifest: Manifest,
}

/// Runs a bundle under limits in a throwaway isolate.
///
/// # Errors
/// If the bundle does not load or its declarations are invalid.
pub fn inspect(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
    origin: bundle::Origin,
) -> Result<Inspection, BundleError> {
    let (bytes, most) = (source.len() as u64, LARGEST_BUNDLE);
    if bytes > most {
        let setting = setting::BUNDLE;
        return Err(BundleError::one(format!(
            "the bundle has {bytes} bytes; the hard limit is {most}, regardless of {setting}"
        )));
    }
    let globals = Globals::of(source);
    let Loaded { engine, meter, .. } = Loaded::new(&source.into(), limits, deadline, globals)?;
    let manifest = bundle::manifest(&engine.describe()?, origin)?;
    // Do everything that an isolate does, so that a bundle that passes inspection can be served.
    engine.serve(&manifest)?;
    tracing::debug!(heap = meter.heap(), gas = meter.gas(), "inspected a bundle");
    Ok(Inspection {
        engine,
        meter,
        manifest,
    })
}

impl Inspection {
    /// A warning for each of the first exported groups of functions.
    pub fn group_warnings(&self) -> Vec<String> {
        group_warnings(&self.engine)
    }

    /// A warning if the heap limit leaves too little beside the bundle's snapshot. Calls then take
    /// the snapshot's memory, and the bundle is loaded again after each.
    pub fn reload_warning(&self) -> Option<String> {
        let limit = self.meter.heap_limit();
        if self.meter.heap() < limit / 4 {
            return None;
        }
        self.engine.save(&self.manifest);
        let heap = self.meter.heap();
        // What a modest call allocates, and the pages of the bundle that it writes.
        let needed = MIB + heap / 8;
        let calls = match self.engine.snapshot_bytes() {
            Some(snapshot) if heap + snapshot + needed <= limit => return None,
            Some(_) => "all but the smallest calls load",
            None => "every call loads",
        };
        Some(format!(
            "the bundle fills {:.1} of the {:.1} MiB of a JavaScript heap, so {calls} it again, \
             which is slow; raise {} to {}Mi or import less (`flower check` lists the largest \
             packages)",
            heap as f64 / MIB as f64,
            limit as f64 / MIB as f64,
            setting::HEAP,
            (5 * heap / 2 + needed).div_ceil(MIB),
        ))
    }
}
