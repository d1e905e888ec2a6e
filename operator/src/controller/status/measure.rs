//! Converts the controller's steps and observations into metric values.

use std::time::Instant;

use prometheus::IntGaugeVec;

use super::Inputs;
use crate::{
    controller::{
        execute::act::StepOutcome,
        observe::observed::AuthView,
        plan::{Step, hibernation},
        validate::ValidatedCluster,
    },
    error::Error,
    metrics::{Metrics, whole},
    pki::Pki,
};

impl Metrics {
    /// Registers all families; counters start at 0.
    ///
    /// # Errors
    /// If two families have the same name.
    pub fn new() -> Result<Self, prometheus::Error> {
        Self::with_steps(&Step::NAMES)
    }

    /// Runs a step and counts it.
    ///
    /// # Errors
    /// Those of the step.
    pub async fn step(
        &self,
        step: &Step,
        run: impl Future<Output = Result<StepOutcome, Error>>,
    ) -> Result<StepOutcome, Error> {
        if *step == Step::None {
            return run.await;
        }
        let began = Instant::now();
        let result = run.await;
        let outcome = match &result {
            Ok(StepOutcome::Held(_) | StepOutcome::Stale(_) | StepOutcome::BundleRefused(_)) => {
                "held"
            }
            Ok(_) => "done",
            Err(_) => "failed",
        };
        self.steps.with_label_values(&[step.name(), outcome]).inc();
        self.step_seconds
            .with_label_values(&[step.name()])
            .observe(began.elapsed().as_secs_f64());
        result
    }

    /// Sets the gauges of a cluster of one group.
    pub fn cluster(&self, cluster: &ValidatedCluster, inputs: &Inputs<'_>) {
        self.groups(cluster, std::slice::from_ref(inputs));
    }

    /// Sets the gauges of a cluster and of each of its groups.
    pub(in crate::controller) fn groups(&self, cluster: &ValidatedCluster, all: &[Inputs<'_>]) {
        let labels = [cluster.namespace.as_str(), cluster.name.as_str()];
        for inputs in all {
            let labels = [labels[0], labels[1], &inputs.cluster.group.to_string()];
            set(&self.group_margin, &labels, margin(inputs));
            set(
                &self.group_voters,
                &labels,
                inputs.view.map(|view| whole(view.voters().len())),
            );
        }
        for removed in all.len() as u32..flower_api::partitions::MAX_GROUPS {
            let labels = [labels[0], labels[1], &removed.to_string()];
            set(&self.group_margin, &labels, None);
            set(&self.group_voters, &labels, None);
        }
        set(&self.margin, &labels, all.iter().filter_map(margin).min());
        let views = || all.iter().filter_map(|one| one.view);
        let reports = || all.iter().flat_map(|one| one.observed.reports());
        let role = |role, number: usize| {
            set(
                &self.members,
                &[labels[0], labels[1], role],
                Some(whole(number)),
            )
        };
        if views().count() == all.len() {
            role("voter", views().map(|view| view.voters().len()).sum());
            role("learner", views().map(|view| view.learners().len()).sum());
        }
        let polled: usize = all.iter().map(|one| one.observed.nodes.len()).sum();
        role("unreachable", polled - reports().count());
        let stored = all.iter().map(|one| one.observed.stored_bytes()).sum();
        set(&self.stored, &labels, Some(bytes(stored)));
        let resident: Option<u64> = reports().map(|(_, one)| one.footprint.resident_bytes).sum();
        set(&self.resident, &labels, resident.map(bytes));
        let left = views()
            .flat_map(|view| view.followers.values())
            .filter_map(|lag| lag.image)
            .map(|image| image.total_bytes.saturating_sub(image.sent_bytes))
            .sum();
        set(&self.catching_up, &labels, Some(bytes(left)));
        let pki = all[0].observed.pki.as_ref();
        let lifetime = pki.and_then(Pki::lifetime_seconds);
        set(&self.certificate_lifetime, &labels, lifetime);
    }

    /// Exports `status.oomKills`, which survives restarts of both the pods and the operator.
    pub fn oom_kills(&self, cluster: &ValidatedCluster, total: i32) {
        let counter = self
            .oom_kills
            .with_label_values(&[cluster.namespace.as_str(), cluster.name.as_str()]);
        let total = u64::try_from(total).unwrap_or(0);
        if total < counter.get() {
            counter.reset();
        }
        counter.inc_by(total - counter.get());
    }
}

/// Sets a series, or removes it if the value is unknown.
fn set(family: &IntGaugeVec, labels: &[&str], value: Option<i64>) {
    match value {
        Some(value) => family.with_label_values(labels).set(value),
        None => drop(family.remove_label_values(labels)),
    }
}

/// Voters that a group can lose. `None` if it does not exist yet, hibernates or could not be asked.
fn margin(inputs: &Inputs<'_>) -> Option<i64> {
    if hibernation::is_active(inputs.cluster, inputs.observed) {
        return None;
    }
    let Some(view) = inputs.view else {
        let polled = matches!(inputs.observed.auth, AuthView::Present(_));
        return (polled && inputs.observed.group(inputs.cluster.group)?.bootstrapped).then_some(-1);
    };
    let voters = view.voters();
    let good = voters.iter().filter(|id| view.caught_up(**id)).count();
    Some(whole(good) - whole(voters.len() / 2 + 1))
}

fn bytes(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
