//! Converts the controller's steps and observations into metric values.

use std::time::Instant;

use super::{
    act::Acted, observe::observed::AuthView, plan::Step, status::Inputs, validate::ValidatedCluster,
};
use crate::{
    error::Error,
    metrics::{Metrics, whole},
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
        run: impl Future<Output = Result<Acted, Error>>,
    ) -> Result<Acted, Error> {
        if *step == Step::None {
            return run.await;
        }
        let began = Instant::now();
        let result = run.await;
        let outcome = match &result {
            Ok(Acted::Held(_) | Acted::Stale(_) | Acted::BundleRefused(_)) => "held",
            Ok(_) => "done",
            Err(_) => "failed",
        };
        self.steps.with_label_values(&[step.name(), outcome]).inc();
        self.step_seconds
            .with_label_values(&[step.name()])
            .observe(began.elapsed().as_secs_f64());
        result
    }

    /// Gauges of a cluster.
    pub fn cluster(&self, cluster: &ValidatedCluster, inputs: &Inputs<'_>) {
        let labels = [cluster.namespace.as_str(), cluster.name.as_str()];
        let role = |role: &str, number: usize| {
            self.members
                .with_label_values(&[labels[0], labels[1], role])
                .set(whole(number));
        };
        let known = inputs.observed.group(cluster.group);
        let asked = matches!(inputs.observed.auth, AuthView::Present(_));
        let margin = match inputs.view {
            Some(view) => {
                let voters = view.voters();
                let good = voters.iter().filter(|id| view.caught_up(**id)).count();
                role("voter", voters.len());
                role("learner", view.learners().len());
                Some(whole(good) - whole(voters.len() / 2 + 1))
            }
            None if asked && known.is_some_and(|group| group.bootstrapped) => Some(-1),
            // A group that is not there yet, or that could not be asked, has not lost its quorum.
            None => None,
        };
        let silent = inputs.observed.nodes.len() - inputs.observed.reports().count();
        role("unreachable", silent);
        match margin {
            Some(margin) => self.margin.with_label_values(&labels).set(margin),
            None => drop(self.margin.remove_label_values(&labels)),
        }
        let reports = || {
            inputs
                .observed
                .reports()
                .map(|(_, report)| &report.footprint)
        };
        let stored = reports().map(|one| one.stored_bytes).max();
        self.stored
            .with_label_values(&labels)
            .set(bytes(stored.unwrap_or(0)));
        // Absent when one is unknown, never too small.
        match reports().map(|one| one.resident_bytes).sum::<Option<u64>>() {
            Some(resident) => self
                .resident
                .with_label_values(&labels)
                .set(bytes(resident)),
            None => drop(self.resident.remove_label_values(&labels)),
        }
        let left = inputs.view.map_or(0, |view| {
            let images = view.followers.values().filter_map(|lag| lag.image);
            images
                .map(|image| image.total_bytes.saturating_sub(image.sent_bytes))
                .sum()
        });
        self.catching_up.with_label_values(&labels).set(bytes(left));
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

fn bytes(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
