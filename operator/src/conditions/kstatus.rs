//! The conditions `Reconciling` and `Stalled`, which kstatus and thus Flux read. By its conventions
//! they are present only while True, and never both. Pure.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};

use super::{DesiredCondition, Reason, Type, set, unset};

/// How far an object is from its spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Nothing is left to do.
    Done,
    /// The operator is working, or waiting for something that may come by itself.
    Reconciling(Reason, String),
    /// The spec cannot be reached until someone acts.
    Stalled(Reason, String),
}

impl Progress {
    /// Writes `Reconciling` and `Stalled`.
    pub(crate) fn write(&self, conditions: &mut Vec<Condition>, generation: i64, now: Timestamp) {
        for type_ in [Type::Reconciling, Type::Stalled] {
            match self.abnormal().filter(|wanted| wanted.type_ == type_) {
                Some(wanted) => set(conditions, wanted, generation, now),
                None => unset(conditions, type_),
            }
        }
    }

    /// Also writes `Ready`, which is True, with the message `done`, when nothing is left to do.
    pub(crate) fn write_with_ready(
        &self,
        done: &str,
        conditions: &mut Vec<Condition>,
        generation: i64,
        now: Timestamp,
    ) {
        let (reason, message) = match self.abnormal() {
            Some(wanted) => (wanted.reason, wanted.message),
            None => (Reason::AsDesired, done.to_owned()),
        };
        let ready = DesiredCondition {
            type_: Type::Ready,
            status: *self == Self::Done,
            reason,
            message,
        };
        set(conditions, ready, generation, now);
        self.write(conditions, generation, now);
    }

    fn abnormal(&self) -> Option<DesiredCondition> {
        let (type_, reason, message) = match self {
            Self::Done => return None,
            Self::Reconciling(reason, message) => (Type::Reconciling, reason, message),
            Self::Stalled(reason, message) => (Type::Stalled, reason, message),
        };
        Some(DesiredCondition {
            type_,
            status: true,
            reason: *reason,
            message: message.clone(),
        })
    }
}
