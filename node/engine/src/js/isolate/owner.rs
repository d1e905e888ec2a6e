//! Keeps the module state of one partition or user from reaching another.

use bytes::Bytes;
use flower_api::access::Caller;

use super::Isolate;
use crate::{
    CallError, Space, View,
    data::{key::meta, partition::Partition},
    problem,
};

/// The calls that may see each other's module state.
#[derive(PartialEq)]
pub(super) struct Owner {
    partition: Partition,
    /// The record of a named partition's deployment. Its revision distinguishes a new partition
    /// from a deleted one of the same name.
    activation: Option<Bytes>,
    caller: Caller,
}

impl Isolate {
    /// Resets the heap to the freshly loaded bundle, unless the last call had the same owner.
    pub(super) fn switch_owner(
        &mut self,
        view: &dyn View,
        caller: &Caller,
    ) -> Result<(), CallError> {
        let owner = Owner {
            partition: view.partition().clone(),
            activation: match view.is_named_partition() {
                true => view.get(Space::Meta, meta::ACTIVE)?,
                false => None,
            },
            caller: caller.clone(),
        };
        // Two calls without an identity may come from different people. That includes the
        // application's own calls, which serve actions, endpoints, file rules and timers.
        let is_known = !matches!(caller, Caller::Anonymous | Caller::AnyUser | Caller::Action);
        let is_clean = (self.owner.as_ref()).is_none_or(|last| is_known && *last == owner);
        if !is_clean && !self.engine.reset() {
            let why = "this isolate cannot be reset; replace it when `must_recycle` says so";
            return Err(CallError::Refused(problem::internal(why)));
        }
        self.owner = Some(owner);
        Ok(())
    }
}
