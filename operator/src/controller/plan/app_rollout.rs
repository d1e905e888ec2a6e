//! Application rollouts under `spec.rollout.app`: a new bundle runs in the canary partitions first,
//! and is deployed only once it has passed. Pure.

use flower_api::{
    admin::{self, AdminError},
    partitions::code,
    wire,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    Hold,
    app_canary::{self, CanaryState},
    cluster::{ClusterPlan, ClusterRequest, ClusterState, Inspection},
};
use crate::{
    conditions::Reason,
    context::PARTITIONS_REJECTED,
    controller::observe::{groups::Group, observed::AppView},
    crd::rollout::{AppPhase, AppPolicy, AppRolloutStatus},
};

/// How long the nodes' error rates include a bundle that has stopped running.
const SETTLE_SECONDS: i64 = 120;

/// The facts that a rollout depends on.
struct Rollout<'a> {
    cluster: &'a ClusterState,
    /// The hash of the bundle in the ConfigMap.
    wanted: Option<&'a String>,
    /// Why the nodes have refused it.
    refused: Option<&'a String>,
    /// The policy, if that bundle must pass it before it is deployed.
    policy: Option<&'a AppPolicy>,
    /// Whether any partition is a canary.
    has_canaries: bool,
    /// Whether every group has a leader and may be changed.
    is_steady: bool,
}

/// Advances `status.appRollout`, and sets [`ClusterPlan::app`] while the bundle is unproven.
pub(super) fn advance(cluster: &ClusterState, plan: &mut ClusterPlan) {
    let (rollout, first) = (Rollout::new(cluster), &cluster.groups[0]);
    let old = plan.status.app_rollout.take();
    let mut state = rollout.follow_spec(old.clone());
    let phase = |state: &Option<AppRolloutStatus>| state.as_ref().map(|state| state.phase);
    let has_leader = first.view.as_ref().is_some_and(|view| view.formed) && !first.is_frozen();
    let stops = |state: &Option<AppRolloutStatus>| {
        rollout.has_canaries
            && (old.is_some() || cluster.object.spec.app.is_some())
            && !matches!(phase(state), Some(AppPhase::Canary | AppPhase::Passed))
    };
    let is_gated = rollout.policy.is_some() && rollout.refused.is_none();
    let is_trial = matches!(phase(&state), None | Some(AppPhase::Canary));
    let mut hold = None;
    if has_leader && is_gated && is_trial && !stops(&state) {
        hold = rollout.check(&mut state, plan);
    }
    if has_leader && stops(&state) {
        hold = rollout.stop(&mut state, plan);
    }
    if phase(&state) != phase(&old) {
        plan.events.extend(state.as_ref().and_then(announcement));
    }
    let current = state
        .as_ref()
        .filter(|one| Some(&one.hash) == rollout.wanted);
    match (current.map(|one| (one.phase, one)), rollout.wanted) {
        (Some((AppPhase::RolledBack, state)), _) => plan.app = Some(rollout.failure(state)),
        (Some((AppPhase::Passed, _)), _) => {}
        (_, Some(hash)) if is_gated => {
            let why = match phase(&state) {
                Some(AppPhase::Stopped) => {
                    "waiting two minutes for the error rates of the last bundle to fade"
                }
                _ => "waiting to check it",
            };
            let hold = hold.get_or_insert_with(|| waiting(hash, why));
            plan.app = Some(Hold::new(Reason::CheckingApp, &hold.message));
        }
        _ => {}
    }
    plan.holds.extend(hold);
    plan.status.app_rollout = state;
}

impl<'a> Rollout<'a> {
    fn new(cluster: &'a ClusterState) -> Self {
        let (object, first) = (&cluster.object, &cluster.groups[0]);
        let (wanted, refused) = match &first.observed.app {
            AppView::Bundle { hash, refused } => (Some(hash), refused.as_ref()),
            _ => (None, None),
        };
        // The first bundle has nothing to be compared with, and one that is being built has passed.
        let is_new = first.view.as_ref().is_some_and(|view| {
            let building = view.build.as_ref().map(|build| &build.hash);
            view.deployment.is_some() && view.deployment.as_ref() != wanted && building != wanted
        });
        let mut history = (object.status.iter().flat_map(|status| &status.app))
            .flat_map(|app| app.previous_hashes.iter().chain(&app.hash));
        let is_revert = history.any(|hash| Some(hash) == wanted);
        let policy = object
            .spec
            .rollout
            .as_ref()
            .and_then(|all| all.app.as_ref());
        let counts = || cluster.groups.iter().map(Group::partitioning);
        Self {
            cluster,
            wanted,
            refused,
            policy: policy.filter(|_| is_new && !is_revert && wanted.is_some()),
            has_canaries: counts().flatten().any(|counts| counts.canaries > 0),
            is_steady: counts().all(|counts| counts.is_some()) && !cluster.is_frozen(),
        }
    }

    /// The transitions that follow from the spec and the reports, without a request.
    fn follow_spec(&self, state: Option<AppRolloutStatus>) -> Option<AppRolloutStatus> {
        let mut state = state?;
        let Some(view) = self.cluster.groups[0]
            .view
            .as_ref()
            .filter(|_| !self.cluster.groups[0].is_frozen())
        else {
            return Some(state);
        };
        let is_unreadable = matches!(
            self.cluster.groups[0].observed.app,
            AppView::Unusable { .. }
        );
        let is_wanted = self.wanted == Some(&state.hash);
        let is_active = view.deployment.as_ref() == Some(&state.hash);
        let is_over = self.is_steady && !self.has_canaries;
        let age = state
            .since
            .as_ref()
            .map(|since| self.cluster.now.as_second() - since.0.as_second());
        let names = state.partitions.iter().map(|one| &one.name);
        state.phase = match (state.phase, self.policy, self.refused) {
            (AppPhase::Stopped, ..) if is_over && age.is_none_or(|age| age >= SETTLE_SECONDS) => {
                return None;
            }
            (AppPhase::Passed, ..) if is_over && is_active => return None,
            (AppPhase::Stopped, ..) => return Some(state),
            (AppPhase::Passed, ..) if is_active => return Some(state),
            (AppPhase::RolledBack, ..) if is_unreadable => return Some(state),
            _ if !is_wanted => AppPhase::Stopped,
            (AppPhase::Canary | AppPhase::RolledBack, None, _) => AppPhase::Passed,
            (AppPhase::Passed, Some(_), Some(why)) => {
                state.failure = Some(format!(
                    "the cluster refused it after its canaries had passed: {why}"
                ));
                AppPhase::RolledBack
            }
            (AppPhase::Canary | AppPhase::Passed, _, Some(_)) => AppPhase::Stopped,
            (AppPhase::Canary, Some(policy), _) if names.ne(&policy.partitions) => {
                AppPhase::Stopped
            }
            _ => return Some(state),
        };
        // The time is set again when the canaries are stopped.
        state.since.take_if(|_| state.phase == AppPhase::Passed);
        Some(state)
    }

    /// Returns the canaries to the cluster's bundle.
    fn stop(&self, state: &mut Option<AppRolloutStatus>, plan: &mut ClusterPlan) -> Option<Hold> {
        let Some(stopped) = &self.cluster.responses.stop else {
            plan.ask(ClusterRequest::StopCanaries);
            return None;
        };
        let state = state.get_or_insert_with(|| AppRolloutStatus {
            phase: AppPhase::Stopped,
            hash: String::new(),
            partitions: Vec::new(),
            since: None,
            failure: None,
        });
        if let Err(error) = stopped {
            let message =
                format!("the canaries have yet to return to the cluster's bundle: {error}");
            return Some(Hold::new(Reason::CanaryBlocked, message));
        }
        state.since = Some(Time(self.cluster.now));
        None
    }

    /// Begins or assesses the canary phase.
    fn check(&self, state: &mut Option<AppRolloutStatus>, plan: &mut ClusterPlan) -> Option<Hold> {
        let (hash, policy) = self.wanted.zip(self.policy)?;
        let (responses, now) = (&self.cluster.responses, self.cluster.now);
        let Some(Inspection { partitions, error }) = &responses.inspection else {
            plan.ask(ClusterRequest::InspectCanaries(policy.partitions.clone()));
            return None;
        };
        if let Some(error) = error {
            // A canary that is gone or unreachable must not keep a bad bundle in the others.
            if let Some(state) = state
                && let CanaryState::Failed(why) =
                    app_canary::assess(&mut state.clone(), policy, partitions, now)
            {
                (state.phase, state.failure) = (AppPhase::RolledBack, Some(why));
                return None;
            }
            return obstacle(hash, error, plan);
        }
        let state = state.get_or_insert_with(|| AppRolloutStatus {
            phase: AppPhase::Canary,
            hash: hash.clone(),
            partitions: app_canary::baseline(partitions),
            since: None,
            failure: None,
        });
        match app_canary::assess(state, policy, partitions, now) {
            CanaryState::Waiting(why) => return Some(waiting(hash, &why)),
            CanaryState::Passed => (state.phase, state.since) = (AppPhase::Passed, None),
            CanaryState::Failed(why) => {
                (state.phase, state.failure) = (AppPhase::RolledBack, Some(why));
            }
            CanaryState::Unstarted => match &responses.start {
                None => plan.ask(ClusterRequest::StartCanaries(policy.partitions.clone())),
                Some(Ok(_)) => {}
                Some(Err(error)) => return obstacle(hash, error, plan),
            },
        }
        None
    }

    fn failure(&self, state: &AppRolloutStatus) -> Hold {
        let mut counts = self.cluster.groups.iter().filter_map(Group::partitioning);
        let stuck = match counts.any(|counts| counts.failed > 0) {
            false => "",
            true => {
                ". The rows of some partitions do not fit the previous bundle, so they keep theirs; `flower partition list` shows them"
            }
        };
        let message = format!(
            "bundle {:.12} was rolled back, because {}{stuck}. Correct the bundle, or remove spec.rollout.app to deploy it all the same",
            state.hash,
            state.failure.as_deref().unwrap_or_default()
        );
        Hold::new(Reason::RolledBack, message)
    }
}

/// The hold for a failed request. A bundle that is at fault counts as refused.
fn obstacle(hash: &str, error: &AdminError, plan: &mut ClusterPlan) -> Option<Hold> {
    let detail = match error {
        AdminError::Refused(problem) => problem.detail.clone(),
        _ => error.to_string(),
    };
    let refusal = match error.code() {
        Some(wire::code::UNKNOWN_PARTITION | wire::code::MALFORMED) => {
            let message = format!(
                "bundle {hash:.12} cannot be checked; correct spec.rollout.app.partitions: {detail}"
            );
            return Some(Hold::new(Reason::CanaryBlocked, message));
        }
        Some(code::REJECTED) => {
            format!("{PARTITIONS_REJECTED}; fix them, or set spec.app.allowPartial: {detail}")
        }
        Some(admin::code::BAD_BUNDLE | wire::code::TOO_LARGE) => error.to_string(),
        _ => return Some(waiting(hash, &error.to_string())),
    };
    plan.refused_bundle = Some((hash.to_owned(), refusal));
    None
}

fn waiting(hash: &str, why: &str) -> Hold {
    Hold::new(
        Reason::CheckingApp,
        format!("bundle {hash:.12} goes to the canaries first: {why}"),
    )
}

/// A rollback gets its warning from the condition `AppDeployed`.
fn announcement(state: &AppRolloutStatus) -> Option<(Reason, String)> {
    let names = state.partitions.iter().map(|one| one.name.as_str());
    let (hash, names) = (&state.hash, Vec::from_iter(names).join(", "));
    let note = match state.phase {
        AppPhase::Canary => format!("trying bundle {hash:.12} in these partitions: {names}"),
        AppPhase::Passed => format!("deploying bundle {hash:.12} to all partitions"),
        AppPhase::Stopped | AppPhase::RolledBack => return None,
    };
    Some((Reason::CheckingApp, note))
}
