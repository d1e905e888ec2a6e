//! Keeps unchanged clusters cheap for the API server.
//!
//! A cluster is quiet while no watch reports a change to its objects. Its periodic reconciliations
//! are then [read-only](read_only) and use cached objects, and they become rarer. Whatever would
//! change something is repeated on live state, so a cached object never justifies a write.

mod read_only;
mod responses;

use std::{collections::HashMap, sync::Arc, time::Duration};

use kube::{
    Resource, ResourceExt,
    runtime::{controller::Action, reflector::ObjectRef},
};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::Instant;

use super::{
    Watched,
    reconciliation::{self, End},
};
use crate::{
    conditions::{self, Reason, Type},
    context::Ctx,
    crd::{FlowerClusterStatus, status::MemberState},
    error::Error,
};
use responses::{Budget, Responses};

/// Interval between reconciliations of a dormant cluster.
const DORMANT: Duration = Duration::from_secs(4 * 3_600);
/// A waiting cluster is polled at this fraction of the time for which it has been quiet.
const POLL_DIVISOR: u32 = 8;

/// The quiet periods of a controller's clusters.
#[derive(Default)]
pub(super) struct Quiet {
    periods: Mutex<HashMap<ObjectRef<Watched>, Arc<Period>>>,
    budget: Budget,
}

/// One cluster since its last change. A change replaces the whole value, so a reconciliation that
/// is still running cannot put older objects into the new cache.
struct Period {
    /// The resource version of the FlowerCluster.
    version: Option<String>,
    start: Instant,
    responses: Arc<Responses>,
    dormant_until: Mutex<Option<Instant>>,
}

impl Quiet {
    /// Ends a cluster's quiet period.
    pub fn end(&self, cluster: &ObjectRef<Watched>) {
        self.periods.lock().remove(cluster);
    }

    /// Ends the quiet periods of all clusters that may have a leader.
    pub fn end_running(&self) {
        let mut periods = self.periods.lock();
        periods.retain(|_, period| period.dormant_until.lock().is_some());
    }

    /// The time until a dormant cluster's next reconciliation, unless that is due.
    pub fn dormant_for(&self, object: &Watched) -> Option<Duration> {
        let until = (*self.period(object).dormant_until.lock())?;
        Some(until.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero())
    }

    /// Reconciles a cluster, and schedules its next reconciliation.
    pub async fn reconcile(&self, ctx: &Ctx, object: &Watched) -> Result<(End, Action), Error> {
        let (period, key) = (self.period(object), ObjectRef::from_obj(object));
        let quiet_for = period.start.elapsed();
        if quiet_for >= ctx.settings.resync / 2 {
            let checked = read_only::reconcile(ctx, object.meta(), &period.responses).await;
            let status = object.0.as_ref().ok().and_then(|one| one.status.as_ref());
            match checked {
                Some(end @ (End::Waiting | End::Settled)) if status.is_some_and(is_dormant) => {
                    let pause = jitter(DORMANT);
                    period.responses.clear();
                    *period.dormant_until.lock() = Some(Instant::now() + pause);
                    return Ok((end, Action::requeue(pause)));
                }
                Some(end @ (End::Waiting | End::Settled | End::Refused)) => {
                    return Ok((end, action(ctx, end, quiet_for)));
                }
                Some(End::Gone | End::Stepped) | None => self.end(&key),
            }
        }
        let end = reconciliation::run(ctx, object.meta()).await?;
        if end == End::Gone {
            self.end(&key);
        }
        Ok((end, action(ctx, end, Duration::ZERO)))
    }

    fn period(&self, object: &Watched) -> Arc<Period> {
        let version = object.resource_version();
        let mut periods = self.periods.lock();
        let key = ObjectRef::from_obj(object);
        if let Some(period) = periods.get(&key).filter(|one| one.version == version) {
            return Arc::clone(period);
        }
        let app = object.0.as_ref().ok().and_then(|one| one.spec.app.as_ref());
        let bundle = app.map(|app| app.bundle.config_map_key_ref.name.clone());
        let period = Arc::new(Period {
            version,
            start: Instant::now(),
            responses: Arc::new(Responses::new(self.budget.clone(), bundle)),
            dormant_until: Mutex::default(),
        });
        periods.insert(key, Arc::clone(&period));
        period
    }
}

/// Whether the cluster is hibernated or none of its pods has ever started, so that only a watched
/// object can change its state. One that has run also acts as time passes, as when it goes back to
/// its last template. A missing reference rules it out, because Secrets and StorageClasses are not
/// watched.
fn is_dormant(status: &FlowerClusterStatus) -> bool {
    let hold = status.plan.as_ref().and_then(|plan| plan.hold.as_deref());
    let mut members = status.groups.iter().flat_map(|group| &group.members);
    let stopped = match hold.and_then(Reason::parse) {
        Some(Reason::Hibernated) => true,
        Some(Reason::WaitingForPods | Reason::WaitingForVolumes | Reason::NoLeader) => {
            status.cluster_id.is_none()
                && status.replicas > 0
                && members.all(|member| member.state == MemberState::Pending)
        }
        _ => false,
    };
    stopped && conditions::is_true(&status.conditions, Type::ReferencesResolved)
}

fn action(ctx: &Ctx, end: End, quiet_for: Duration) -> Action {
    let settings = &ctx.settings;
    match end {
        End::Gone => Action::await_change(),
        End::Stepped => Action::requeue(Duration::from_millis(300)),
        // Poll even under a rejected spec, because Raft state changes trigger no watch event.
        End::Waiting | End::Refused => {
            let pause = (quiet_for / POLL_DIVISOR).min(settings.resync);
            Action::requeue(pause.max(settings.poll))
        }
        End::Settled => Action::requeue(jitter(settings.resync)),
    }
}

fn jitter(pause: Duration) -> Duration {
    pause.mul_f64(rand::rng().random_range(0.8..1.2))
}

#[cfg(test)]
mod tests {
    use flower_api::ClusterId;
    use serde_json::{from_value, json};

    use super::*;
    use crate::crd::status::{GroupStatus, PlanStatus};

    #[test]
    fn a_cluster_that_has_run_is_not_dormant_while_its_pods_are_pending() {
        let member = json!({ "pod": "db-g0-0", "role": "", "state": MemberState::Pending, "caughtUp": false });
        let resolved = json!({
            "type": "ReferencesResolved", "status": "True", "reason": "", "message": "",
            "lastTransitionTime": "2026-01-02T03:04:05Z",
        });
        let mut status = FlowerClusterStatus {
            replicas: 1,
            groups: vec![GroupStatus {
                members: vec![from_value(member).unwrap()],
                ..GroupStatus::default()
            }],
            plan: Some(PlanStatus {
                hold: Some("WaitingForPods".into()),
                ..PlanStatus::default()
            }),
            conditions: vec![from_value(resolved).unwrap()],
            ..FlowerClusterStatus::default()
        };
        assert!(is_dormant(&status));
        status.cluster_id = Some(ClusterId("c-1".into()));
        assert!(!is_dormant(&status));
    }
}
