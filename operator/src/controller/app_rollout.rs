//! Advances the application rollout of `spec.rollout.app`: a new bundle runs in the canary
//! partitions first, and the planner deploys it only once it has passed. Each phase is saved in the
//! status before the nodes follow it, so a restarted operator continues where it was.

use flower_api::{
    admin::{self, AdminError, Done},
    partitions::{CanaryList, InspectCanaries, StartCanaries, code, path},
    wire,
};
use futures::future::join_all;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use super::{
    groups::Group,
    leader::{Leader, is_unsupported},
    observe::observed::AppView,
    pass::{Mode, Next},
    plan::{
        Hold,
        app_canary::{self, Verdict},
    },
    status,
};
use crate::{
    conditions::Reason,
    context::{Ctx, PARTITIONS_REJECTED, ROLLED_BACK},
    crd::{
        FlowerCluster,
        rollout::{AppPhase, AppPolicy, AppRolloutStatus},
    },
    error::Error,
};

/// How long the nodes' error rates include a bundle that has stopped running.
const SETTLE_SECONDS: i64 = 120;

/// The inputs of one reconciliation.
struct Rollout<'a> {
    ctx: &'a Ctx,
    groups: &'a [Group],
    now: Timestamp,
    /// The hash of the bundle in the ConfigMap.
    wanted: Option<&'a String>,
    /// Why the nodes have refused it.
    refused: Option<&'a String>,
    /// The policy, if that bundle must pass it before it is deployed.
    policy: Option<AppPolicy>,
    /// Whether any partition is a canary.
    has_canaries: bool,
    /// Whether every group has a leader and may be changed.
    is_steady: bool,
}

/// Updates the status and the canaries, and keeps the planner from deploying an unproven bundle.
pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    groups: &mut [Group],
    mode: Mode,
) -> Result<Next, Error> {
    let rollout = Rollout::new(ctx, object, groups);
    let old = object
        .status
        .as_ref()
        .and_then(|status| status.app_rollout.clone());
    let mut state = rollout.follow_spec(old.clone());
    let phase = state.as_ref().map(|state| state.phase);
    let is_managed = old.is_some() || object.spec.app.is_some();
    let stops = rollout.has_canaries
        && is_managed
        && !matches!(phase, Some(AppPhase::Canary | AppPhase::Passed));
    let checks = rollout.policy.is_some()
        && rollout.refused.is_none()
        && matches!(phase, None | Some(AppPhase::Canary));
    let leader = Leader::of(ctx, object, &groups[0]).filter(|_| !groups[0].is_frozen());
    let mut hold = None;
    if let Some(leader) = leader.filter(|_| state == old && (stops || checks)) {
        if mode == Mode::Check {
            return Ok(Next::Again);
        }
        hold = match stops {
            true => rollout.stop(&leader, &mut state).await,
            false => rollout.check(&leader, &mut state).await,
        };
    }
    let is_gated = rollout.policy.is_some() && rollout.refused.is_none();
    let wanted = rollout.wanted.cloned().unwrap_or_default();
    if state != old {
        status::update(ctx, object, |status| status.app_rollout.clone_from(&state)).await?;
    }
    if state.as_ref().map(|state| state.phase) != old.map(|old| old.phase) {
        if let Some(state) = &state {
            announce(ctx, object, state).await;
        }
        return Ok(Next::Again);
    }
    let failed: u64 = groups
        .iter()
        .filter_map(|group| Some(group.partitioning()?.failed))
        .sum();
    let observed = &mut groups[0].observed;
    match (
        state.as_ref().filter(|state| state.hash == wanted),
        &mut observed.app,
    ) {
        (Some(state), AppView::Bundle { refused, .. }) if state.phase == AppPhase::RolledBack => {
            *refused = Some(failure(state, failed));
        }
        (Some(state), _) if state.phase == AppPhase::Passed => {}
        _ if is_gated => {
            let why = match phase {
                Some(AppPhase::Stopped) => {
                    "waiting two minutes for the error rates of the last bundle to fade"
                }
                _ => "waiting to check it",
            };
            let hold = hold.get_or_insert_with(|| waiting(&wanted, why));
            observed.put_off = Some(hold.message.clone());
        }
        _ => {}
    }
    Ok(Next::Go(hold))
}

impl<'a> Rollout<'a> {
    fn new(ctx: &'a Ctx, object: &FlowerCluster, groups: &'a [Group]) -> Self {
        let (wanted, refused) = match &groups[0].observed.app {
            AppView::Bundle { hash, refused } => (Some(hash), refused.as_ref()),
            _ => (None, None),
        };
        // The first bundle has nothing to be compared with, and one that is being built has passed.
        let is_new = groups[0].view.as_ref().is_some_and(|view| {
            let building = view.build.as_ref().map(|build| &build.hash);
            view.deployment.is_some() && view.deployment.as_ref() != wanted && building != wanted
        });
        let policy = object.spec.rollout.as_ref().and_then(|all| all.app.clone());
        let counts = || groups.iter().map(Group::partitioning);
        let now = (ctx.now)();
        Self {
            ctx,
            groups,
            now: Timestamp::from_second(now.as_second()).unwrap_or(now),
            wanted,
            refused,
            policy: policy.filter(|_| is_new && wanted.is_some()),
            has_canaries: counts().flatten().any(|counts| counts.canaries > 0),
            is_steady: counts().all(|counts| counts.is_some())
                && !groups.iter().any(Group::is_frozen),
        }
    }

    /// The transitions that follow from the spec and the reports, without a request.
    fn follow_spec(&self, state: Option<AppRolloutStatus>) -> Option<AppRolloutStatus> {
        let mut state = state?;
        let Some(view) = self.groups[0]
            .view
            .as_ref()
            .filter(|_| !self.groups[0].is_frozen())
        else {
            return Some(state);
        };
        let is_unreadable = matches!(self.groups[0].observed.app, AppView::Unusable { .. });
        let is_wanted = self.wanted == Some(&state.hash);
        let is_active = view.deployment.as_ref() == Some(&state.hash);
        let is_over = self.is_steady && !self.has_canaries;
        let age = state
            .since
            .as_ref()
            .map(|since| self.now.as_second() - since.0.as_second());
        let names = state.partitions.iter().map(|one| &one.name);
        state.phase = match (state.phase, &self.policy, self.refused) {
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
    async fn stop(&self, leader: &Leader, state: &mut Option<AppRolloutStatus>) -> Option<Hold> {
        let stopped = leader.post::<Done>(path::STOP_CANARIES, ()).await;
        let state = state.get_or_insert_with(|| AppRolloutStatus {
            phase: AppPhase::Stopped,
            hash: String::new(),
            partitions: Vec::new(),
            since: None,
            failure: None,
        });
        match stopped {
            Ok(_) => state.since = Some(Time(self.now)),
            Err(error) => {
                let message =
                    format!("the canaries have yet to return to the cluster's bundle: {error}");
                return Some(Hold::new(Reason::CanaryBlocked, message));
            }
        }
        None
    }

    /// Begins or judges the canary phase.
    async fn check(&self, leader: &Leader, state: &mut Option<AppRolloutStatus>) -> Option<Hold> {
        let (hash, policy) = self.wanted.zip(self.policy.as_ref())?;
        let list = match inspect(leader, &policy.partitions).await {
            Ok(list) => list,
            Err(error) => {
                if let Some(state) = state
                    && let Verdict::Failed(why) = self.judge_reachable(leader, policy, state).await
                {
                    (state.phase, state.failure) = (AppPhase::RolledBack, Some(why));
                    return None;
                }
                return self.obstacle(hash, error);
            }
        };
        let Some(state) = state else {
            *state = Some(AppRolloutStatus {
                phase: AppPhase::Canary,
                hash: hash.clone(),
                partitions: app_canary::baseline(&list.partitions),
                since: None,
                failure: None,
            });
            return None;
        };
        match app_canary::judge(state, policy, &list.partitions, self.now) {
            Verdict::Waiting(why) => return Some(waiting(hash, &why)),
            Verdict::Passed => (state.phase, state.since) = (AppPhase::Passed, None),
            Verdict::Failed(why) => {
                (state.phase, state.failure) = (AppPhase::RolledBack, Some(why))
            }
            Verdict::Unstarted => {
                let first = &self.groups[0];
                let call = StartCanaries {
                    fence: leader.fence.clone(),
                    partitions: policy.partitions.clone(),
                    source: first.observed.bundle.clone()?,
                    partial: first.cluster.app.as_ref()?.allow_partial,
                };
                let started = leader.post::<CanaryList>(path::START_CANARIES, call).await;
                return self.obstacle(hash, started.err()?);
            }
        }
        None
    }

    /// A canary that is gone or unreachable must not keep a bad bundle in the others.
    async fn judge_reachable(
        &self,
        leader: &Leader,
        policy: &AppPolicy,
        state: &AppRolloutStatus,
    ) -> Verdict {
        let requests = policy.partitions.chunks(1).map(|one| inspect(leader, one));
        let lists = join_all(requests).await.into_iter().flatten();
        let partitions: Vec<_> = lists.flat_map(|list| list.partitions).collect();
        app_canary::judge(&mut state.clone(), policy, &partitions, self.now)
    }

    /// The hold for a failed request. A bundle that is at fault counts as refused.
    fn obstacle(&self, hash: &str, error: AdminError) -> Option<Hold> {
        let detail = match &error {
            AdminError::Refused(problem) => problem.detail.clone(),
            _ => error.to_string(),
        };
        let refusal = match error.code() {
            _ if is_unsupported(&error) => {
                let message = "the running version does not support spec.rollout.app; upgrade spec.image, or remove that field";
                return Some(Hold::new(Reason::UpgradeRequired, message));
            }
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
        self.ctx
            .refuse(&self.groups[0].cluster.uid, hash, None, &refusal);
        None
    }
}

async fn inspect(leader: &Leader, names: &[String]) -> Result<CanaryList, AdminError> {
    let partitions = names.to_vec();
    let call = InspectCanaries { partitions };
    leader.post(path::INSPECT_CANARIES, call).await
}

fn waiting(hash: &str, why: &str) -> Hold {
    Hold::new(
        Reason::CheckingApp,
        format!("bundle {hash:.12} goes to the canaries first: {why}"),
    )
}

/// `failed` is the number of partitions that have rejected a bundle.
fn failure(state: &AppRolloutStatus, failed: u64) -> String {
    let stuck = match failed {
        0 => "",
        _ => {
            ". The rows of some partitions do not fit the previous bundle, so they keep theirs; `flower partition list` shows them"
        }
    };
    format!(
        "{ROLLED_BACK}, because {}{stuck}. Correct the bundle, or remove spec.rollout.app to deploy it all the same",
        state.failure.as_deref().unwrap_or_default()
    )
}

/// A rollback gets its warning from the condition `AppDeployed`.
async fn announce(ctx: &Ctx, object: &FlowerCluster, state: &AppRolloutStatus) {
    let names: Vec<_> = state
        .partitions
        .iter()
        .map(|one| one.name.as_str())
        .collect();
    let (hash, names) = (&state.hash, names.join(", "));
    let note = match state.phase {
        AppPhase::Canary => format!("trying bundle {hash:.12} in these partitions: {names}"),
        AppPhase::Passed => format!("deploying bundle {hash:.12} to all partitions"),
        AppPhase::Stopped | AppPhase::RolledBack => return,
    };
    ctx.events.normal(object, Reason::CheckingApp, &note).await;
}
