//! Delivers the operator's admin calls again, much later. The group may accept only those that undo
//! no later decision.

use std::sync::{Arc, Mutex, PoisonError};

use flower_api::{Revision, admin::AdminError};
use flower_operator::{controller::plan::Step, names::Ordinal};
use flower_store::sabotage;
use rand::{RngExt, rngs::StdRng};

use crate::{
    admin::SimAdmin,
    http::Http,
    kube::{Kube, Sent},
    operator,
    simulation::{ADMIN_TOKEN, Simulation},
};

/// Replays old calls, and records the first that should have been rejected.
#[derive(Default)]
pub struct Stale {
    count: u32,
    accepted: Arc<Mutex<Option<String>>>,
}

/// A random past call, if there is one.
fn any(kube: &Kube, rng: &mut StdRng) -> Option<Sent> {
    let objects = kube.objects();
    let at = rng.random_range(0..objects.sent.len().max(1));
    objects.sent.get(at).cloned()
}

/// The group's current versions.
#[derive(Debug, Clone, Copy)]
pub struct Current {
    /// Term and index of the newest configuration.
    pub configuration: (u64, u64),
    /// The last deployment.
    pub deployed: Option<Revision>,
    /// Generation of the FlowerCluster that it last acted for.
    pub generation: i64,
}

/// Whether the group must reject a call because of decisions made since it was planned.
fn is_stale(call: &Sent, current: Current) -> bool {
    let planned = call
        .fence
        .configuration
        .map_or((0, 0), |c| (c.term, c.index));
    let is_past = match call.step {
        // The group exists, and is bootstrapped only once.
        Step::Bootstrap { .. } => true,
        Step::AddLearner { .. }
        | Step::Promote { .. }
        | Step::Remove { .. }
        | Step::Transfer { .. } => planned < current.configuration,
        Step::Deploy { .. } => {
            call.fence.deployment.is_some() && call.fence.deployment < current.deployed
        }
        _ => false,
    };
    is_past || call.fence.generation < current.generation
}

impl Stale {
    /// Replays an old call, alternately to the leader and to its original recipient, which may no
    /// longer lead or may have another volume.
    pub fn deliver(
        &mut self,
        sim: &mut Simulation,
        kube: &Kube,
        rng: &mut StdRng,
        leader: Ordinal,
        current: Current,
    ) {
        let Some(call) = any(kube, rng) else { return };
        self.count += 1;
        let to = match self.count.is_multiple_of(2) {
            true => call.to,
            false => leader,
        };
        let name = format!("stale{}", self.count);
        let admin = SimAdmin(Http::new(&name, &sim.audit, ADMIN_TOKEN, true));
        let (accepted, audit) = (self.accepted.clone(), sim.audit.clone());
        sim.spawn(&name, async move {
            let summary = format!(
                "stale call to pod {to} at {current:?}: {}, {:?}",
                call.step, call.fence
            );
            let is_stale = is_stale(&call, current);
            let sent = operator::send(&admin, to, call).await;
            audit.log(format!("{summary}: {sent:?}"));
            match sent {
                Ok(()) if is_stale => {
                    let mut cell = accepted.lock().unwrap_or_else(PoisonError::into_inner);
                    cell.get_or_insert(format!("accepted: {summary}"));
                }
                Err(AdminError::Refused(_)) if is_stale => sabotage::reach("stale call refused"),
                _ => {}
            }
        });
    }

    /// The first call that was wrongly accepted.
    pub fn accepted(&self) -> Option<String> {
        let cell = self.accepted.lock();
        cell.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use flower_api::{ClusterId, MemberId, admin::Preconditions, report::ConfigVersion};

    use super::*;

    #[test]
    fn a_later_decision_makes_a_call_stale() {
        let member = MemberId(1);
        let remove = Step::Remove {
            ordinal: 1,
            member,
            why: "",
        };
        let bootstrap = Step::Bootstrap {
            cluster: ClusterId("c".into()),
            member,
        };
        let current = Current {
            configuration: (2, 9),
            deployed: None,
            generation: 4,
        };
        for (step, index, generation, expected) in [
            (&remove, 9, 4, false),
            (&remove, 8, 4, true),
            (&remove, 9, 3, true),
            (&Step::MarkFormed, 8, 4, false),
            (&Step::MarkFormed, 9, 3, true),
            (&bootstrap, 9, 4, true),
        ] {
            let call = Sent {
                to: 0,
                step: step.clone(),
                fence: Preconditions {
                    configuration: Some(ConfigVersion { term: 2, index }),
                    deployment: None,
                    uid: String::new(),
                    generation,
                    adopt: false,
                },
                bundle: String::new(),
            };
            assert_eq!(is_stale(&call, current), expected, "{call:?}");
        }
    }
}
