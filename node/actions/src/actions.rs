//! The state that a node's actions share. An action alternates between steps of JavaScript, on threads
//! that run nothing else, and waiting for its requests, which takes no thread.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use flower_api::{
    access::{Caller, forbidden},
    limits::MIB,
    sizing::{self, ActionPlan, CachePolicy, Workload},
    wire::Problem,
};
use flower_cluster::{Coordinator, calls::Dispatcher, files::Files};
use flower_engine::{Deployment, LogScope, partition::Partition};
use flower_group::{capacity::Monitor, group::Group, users::User};
use flower_runtime::{env::Fut, net::turns::Turns};
use parking_lot::Mutex;
use prometheus::IntCounter;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::{fetch, memory, passwords, slots::ActionSlots};

const DRAIN_POLL: Duration = Duration::from_millis(50);

/// Verifies the tokens of end users.
pub trait Users: Send + Sync {
    /// Whether a token with these claims grants a partition.
    fn grants(&self, claims: &str, partition: &Partition) -> bool;

    /// The user whose valid token is in an `Authorization` header, if it grants
    /// `partition`.
    fn user(
        &self,
        header: String,
        partition: Option<Partition>,
    ) -> Fut<'static, Result<Option<Arc<User>>, Box<Problem>>>;
}

/// A request to run an action or an endpoint.
pub struct Invocation {
    /// The partition that it runs in.
    pub partition: Partition,
    /// The function's name.
    pub name: String,
    /// Whether the function is an endpoint.
    pub endpoint: bool,
    /// Who calls.
    pub caller: Caller,
    /// Whether the caller has a named token that is limited to some partitions.
    pub is_confined: bool,
    /// The token of an end user.
    pub user: Option<Arc<User>>,
    /// Separates the idempotency keys of different callers.
    pub subject: String,
    /// JSON of the arguments, or of the request.
    pub input: String,
    /// Present if it was scheduled.
    pub job: Option<Attempt>,
    /// The request's id and trace, for its log lines.
    pub scope: LogScope,
}

impl Invocation {
    /// The action's declaration, unless it reaches beyond the caller's partitions.
    pub(crate) fn declaration(
        &self,
        deployment: &Deployment,
    ) -> Result<flower_api::actions::Action, Box<Problem>> {
        let name = &self.name;
        let declared = deployment
            .manifest
            .actions
            .get(name)
            .cloned()
            .unwrap_or_default();
        if self.is_confined && declared.manages_partitions {
            let why = format!("'{name}' manages partitions, so it needs a token for all of them");
            return Err(forbidden(why).into());
        }
        Ok(declared)
    }
}

/// The parts of a node that actions use.
pub struct Node {
    /// The group that this node belongs to.
    pub group: Arc<Group>,
    /// The way to other partitions and groups.
    pub cluster: Arc<Coordinator>,
    /// Runs their queries and mutations.
    pub dispatcher: Arc<Dispatcher>,
    /// The memory plan, which sizes the actions' limits.
    pub capacity: Arc<Monitor>,
    /// Present if the node has a file store.
    pub files: Option<Arc<Files>>,
}

/// The actions of a node.
pub struct Actions {
    pub(crate) node: Node,
    pub(crate) users: Box<dyn Users>,
    pub(crate) slots: ActionSlots,
    pub(crate) pool: memory::Pool,
    pub(crate) passwords: passwords::Passwords,
    pub(crate) fetcher: fetch::Fetcher,
    /// The bundles that an action or one of their heaps holds.
    pub(crate) bundles: Mutex<Vec<Weak<Deployment>>>,
    pub(crate) random: Mutex<StdRng>,
    pub(crate) retry_mismatches: IntCounter,
    pub(crate) call_turns: Turns,
}

impl Actions {
    /// The ceilings of actions. A node without a memory plan has those of the default limit.
    pub(crate) fn plan(&self) -> ActionPlan {
        let default = || {
            sizing::Profile::Standard
                .split(
                    512 * MIB,
                    CachePolicy::default(),
                    Workload::default(),
                    false,
                )
                .ok()
        };
        let plan = self.node.capacity.plan().or_else(default);
        let plan = plan.expect("the default settings fit the default limit");
        let settings = &self.node.group.settings;
        ActionPlan::of(&plan, settings.workers, settings.limits.heap_bytes)
    }

    /// Lets no further action start, and waits up to `limit` for the running ones.
    pub async fn drain(&self, limit: Duration) {
        self.slots.close();
        let env = &self.node.group.env;
        let deadline = env.clock.mono() + limit;
        while !self.slots.is_idle() && env.clock.mono() < deadline {
            env.sleep(DRAIN_POLL).await;
        }
    }
}

/// One attempt of a job.
pub struct Attempt {
    /// The job's id.
    pub id: String,
    /// The number of this attempt.
    pub attempt: u64,
    /// The claim on the job, which its steps and its end must present.
    pub lease: Value,
    /// Absent if a leader of release 0.2.0 took over while the job was being claimed.
    pub(crate) created_at: Option<u64>,
    /// The JSON text of the results that earlier attempts have stored.
    pub steps: BTreeMap<String, String>,
    pub(crate) mutations: Arc<crate::journal::Journal>,
}

impl Attempt {
    /// A key for other services. It depends only on what every release keeps unchanged in a job.
    pub fn idempotency_key(&self, action: &Invocation) -> Option<String> {
        let identity = json!([
            action.partition.name(),
            action.name,
            self.id,
            self.created_at?
        ]);
        let digest = Sha256::digest(identity.to_string());
        let key = uuid::Builder::from_random_bytes(*digest.first_chunk()?);
        Some(key.into_uuid().to_string())
    }

    pub(crate) fn steps_bytes(&self) -> usize {
        self.steps
            .iter()
            .map(|(name, json)| name.len() + json.len())
            .sum()
    }
}
