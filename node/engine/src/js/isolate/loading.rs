//! Loads a bundle into a new engine.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use crate::js::{
    BundleError, Deadline, Limits, engine::Engine, globals::Globals, host::Slot, meter::Meter,
};

/// An engine that has evaluated a bundle's top level.
pub(crate) struct Loaded {
    // Dropped in this order: the engine's closures hold the slot and the meter.
    pub(super) engine: Engine,
    pub(super) slot: Slot,
    pub(super) meter: Rc<Meter>,
    /// The bundle's error with all of `Intl`, if it has loaded only with less.
    pub intl_error: Option<BundleError>,
}

impl Loaded {
    /// Tries again with less of `Intl` until the bundle loads. The error is that of the first attempt.
    pub(super) fn new(
        source: &Arc<str>,
        limits: &Limits,
        deadline: &Deadline,
        mut globals: Globals,
    ) -> Result<Self, BundleError> {
        let attempt = |globals: &Globals| {
            let meter = Rc::new(Meter::new(limits).with_allowance(globals.allowance_bytes()));
            let slot: Slot = Rc::new(RefCell::new(None));
            meter.begin(limits, deadline);
            meter.source.set(source);
            let engine = Engine::new(&meter, &slot, globals.clone())?;
            engine.load(source)?;
            Ok(Self {
                engine,
                slot,
                meter,
                intl_error: None,
            })
        };
        let error: BundleError = match attempt(&globals) {
            Ok(loaded) => return Ok(loaded),
            Err(error) => error,
        };
        while let Some(less) = globals.with_less_intl() {
            if let Ok(mut loaded) = attempt(&less) {
                loaded.intl_error = Some(error);
                return Ok(loaded);
            }
            globals = less;
        }
        Err(error)
    }

    /// Loads a bundle for [`Self::error_of`].
    pub fn for_trials(source: &str, limits: &Limits) -> Result<Self, BundleError> {
        let globals = Globals::of(source);
        Self::new(&source.into(), limits, &Deadline::never(), globals)
    }

    /// The error of a statement that runs after the bundle, with the gas that is left.
    pub fn error_of(&self, statement: &str) -> Option<String> {
        if self.meter.stopped().is_some() {
            return None;
        }
        let error = self.engine.load(statement).err()?;
        let is_thrown = self.meter.stopped().is_none();
        is_thrown.then(|| error.problems.concat())
    }
}
