//! The subset of Kubernetes that the operator needs: the FlowerCluster's spec and status, a
//! StatefulSet's pods, and volume claims. Data only; `kubelet` acts on it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use flower_api::admin::Preconditions;
use flower_operator::{controller::plan::Step, crd::FlowerClusterStatus, names::Ordinal};

/// The API server's objects. Clones share them.
#[derive(Clone, Default)]
pub struct Kube(Arc<Mutex<Objects>>);

/// All objects of the run's single FlowerCluster.
#[derive(Default)]
pub struct Objects {
    /// `spec.replicas`.
    pub replicas: u32,
    /// Generation of the object.
    pub generation: i64,
    /// Stands for the pod template's content.
    pub template: u64,
    /// The application, one ES module.
    pub bundle: String,
    /// Replicas of the StatefulSet, once it is applied.
    pub set_replicas: Option<u32>,
    /// The object's status.
    pub status: FlowerClusterStatus,
    /// The message of the operator's current hold.
    pub hold: Option<String>,
    /// Pods.
    pub pods: BTreeMap<Ordinal, Pod>,
    /// Volume claims.
    pub claims: BTreeMap<Ordinal, Claim>,
    /// Past admin calls, which the network may deliver twice or late.
    pub sent: Vec<Sent>,
    next_uid: u64,
}

/// An admin API call.
#[derive(Debug, Clone)]
pub struct Sent {
    /// The pod that it was sent to.
    pub to: Ordinal,
    /// The requested step.
    pub step: Step,
    /// Its preconditions.
    pub fence: Preconditions,
    /// The desired application, for a deployment.
    pub bundle: String,
}

/// A pod.
#[derive(Debug, Clone, Default)]
pub struct Pod {
    /// Its uid.
    pub uid: String,
    /// The template that it was created from.
    pub template: u64,
    /// The kubelet reports its process as running. This is visible even if the pod is unreachable.
    pub running: bool,
    /// Deleted; its process has been asked to stop.
    pub terminating: bool,
    /// When a stopping process is killed, or an exited one is restarted.
    pub due: Option<Duration>,
}

/// A volume claim.
#[derive(Debug, Clone, Default)]
pub struct Claim {
    /// Its uid.
    pub uid: String,
    /// Deleted; it is removed with its pod.
    pub terminating: bool,
}

impl Kube {
    /// Locks the objects.
    pub fn objects(&self) -> MutexGuard<'_, Objects> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Objects {
    /// Whether the operator asks for a clock to be corrected.
    pub(crate) fn awaits_clock(&self) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| hold.contains("the clock of pod"))
    }

    /// Allocates a unique uid.
    pub fn uid(&mut self) -> String {
        self.next_uid += 1;
        format!("uid-{}", self.next_uid)
    }
}
