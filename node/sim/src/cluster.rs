//! A scripted client for scenarios, which forms a cluster, deploys to it and calls it. All calls
//! use the simulated network, and failed ones are retried with the same idempotency key.

use std::time::Duration;

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, GroupId, MemberId, PartitionId,
    admin::{AddLearner, AdminError, Deploy, Endpoint, OfMember, Preconditions},
    formation::{Addresses, Formation},
    report::{Report, Role},
    wire::{Problem, header},
};
use flower_cli::client::Stream;
use flower_load::target::{self, AttemptResult, Target};
use http::Method;
use serde_json::Value;

use crate::{
    APP,
    admin::SimAdmin,
    audit::Audit,
    http::Http,
    node::{ADMIN, CLIENT, PEER},
    simulation::{ADMIN_TOKEN, CLIENT_TOKEN},
};

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Timeout for one attempt.
const CALL_TIMEOUT: Duration = Duration::from_secs(12);

/// A host's admin endpoint.
pub fn endpoint(host: &str) -> Endpoint {
    Endpoint(format!("http://{host}:{ADMIN}"))
}

/// A host's peer address.
pub fn peer(host: &str) -> String {
    format!("{host}:{PEER}")
}

/// The preconditions of a manual admin call.
pub fn preconditions(report: &Report) -> Preconditions {
    Preconditions {
        configuration: report.configuration.as_ref().map(|c| c.version),
        ..Preconditions::default()
    }
}

/// A client of the simulated cluster, on a script's host.
#[derive(Clone)]
pub struct Cluster {
    admin: SimAdmin,
    calls: Http,
    partition: &'static str,
}

impl Cluster {
    /// A client on the host `name`.
    pub fn new(name: &str, audit: &Audit) -> Self {
        Self {
            admin: SimAdmin(Http::new(name, audit, ADMIN_TOKEN, true)),
            calls: Http::new(name, audit, CLIENT_TOKEN, true),
            partition: PartitionId::ROOT,
        }
    }

    /// Sends calls and watches to this partition.
    #[must_use]
    pub fn in_partition(self, partition: &'static str) -> Self {
        Self { partition, ..self }
    }

    /// The admin API.
    pub fn admin(&self) -> &SimAdmin {
        &self.admin
    }

    /// A node's report, once it responds and satisfies `fits`.
    pub async fn report(&self, host: &str, fits: impl Fn(&Report) -> bool) -> Report {
        loop {
            match requests::GetReport
                .send(&self.admin, &endpoint(host), &())
                .await
            {
                Ok(report) if fits(&report) => return report,
                _ => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// The leader among `hosts` and its report, with a committed configuration.
    pub async fn leader(&self, hosts: &[String]) -> (String, Report) {
        loop {
            for host in hosts {
                if let Ok(report) = requests::GetReport
                    .send(&self.admin, &endpoint(host), &())
                    .await
                    && report.role == Role::Leader
                    && report.quorum_lease
                    && report.configuration.as_ref().is_some_and(|c| c.committed)
                {
                    return (host.clone(), report);
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Forms a group of `hosts`. In group 0, it also deploys the workload's application.
    ///
    /// # Panics
    /// If the deployment fails.
    pub async fn form(&self, hosts: &[String]) {
        let addresses = |host: &String| Addresses {
            admin: endpoint(host),
            peer: peer(host),
        };
        let formation = Formation {
            admin: &self.admin,
            nodes: hosts.iter().map(addresses).collect(),
        };
        let cluster = ClusterId("simulated".into());
        while formation.form(&cluster).await.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let (leader, report) = self.leader(hosts).await;
        if report.identity.group != GroupId(0) {
            return;
        }
        let deploy = Deploy {
            fence: preconditions(&report),
            source: APP.into(),
            managed_by: None,
        };
        let deployed = requests::Deploy
            .send(&self.admin, &endpoint(&leader), &deploy)
            .await;
        deployed.expect("the application is deployed");
    }

    /// Adds a learner.
    pub async fn add(&self, hosts: &[String], host: &str, member: MemberId) {
        self.retry_on_leader(hosts, async |leader: &str, fence: Preconditions| {
            let address = peer(host);
            let call = AddLearner {
                fence,
                member,
                address,
            };
            requests::AddLearner
                .send(&self.admin, &endpoint(leader), &call)
                .await
        })
        .await;
    }

    /// Promotes a learner to voter.
    pub async fn promote(&self, hosts: &[String], member: MemberId) {
        self.retry_on_leader(hosts, async |leader: &str, fence: Preconditions| {
            let call = OfMember { fence, member };
            requests::Promote
                .send(&self.admin, &endpoint(leader), &call)
                .await
        })
        .await;
    }

    /// Removes a member.
    pub async fn remove(&self, hosts: &[String], member: MemberId) {
        self.retry_on_leader(hosts, async |leader: &str, fence: Preconditions| {
            let call = OfMember { fence, member };
            requests::Remove
                .send(&self.admin, &endpoint(leader), &call)
                .await
        })
        .await;
    }

    async fn retry_on_leader<T>(
        &self,
        hosts: &[String],
        call: impl AsyncFn(&str, Preconditions) -> Result<T, AdminError>,
    ) -> T {
        loop {
            let (leader, report) = self.leader(hosts).await;
            match call(&leader, preconditions(&report)).await {
                Ok(done) => return done,
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// The value of a metric, named with its labels; `None` if the host does not report it.
    pub async fn metric(&self, host: &str, name: &str) -> Option<f64> {
        let authority = format!("{host}:{ADMIN}");
        let sent = (self.calls).send(&authority, Method::GET, "/metrics", &[], "", CALL_TIMEOUT);
        let body = sent.await.ok()?.body;
        let mut lines = str::from_utf8(&body).ok()?.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// Calls a mutation once.
    pub async fn mutate(&self, host: &str, name: &str, key: &str, args: &Value) -> AttemptResult {
        let path = format!("/v1/p/{}/m/{name}", self.partition);
        self.send(host, &path, (header::IDEMPOTENCY_KEY, key), args)
            .await
    }

    async fn send(
        &self,
        host: &str,
        path: &str,
        header: (&str, &str),
        args: &Value,
    ) -> AttemptResult {
        let authority = format!("{host}:{CLIENT}");
        let headers = [header];
        let sent = self.calls.send(
            &authority,
            Method::POST,
            path,
            &headers,
            args.to_string(),
            CALL_TIMEOUT,
        );
        match sent.await {
            Ok(response) => AttemptResult::of(&response),
            Err(why) => AttemptResult::None(why),
        }
    }

    /// Calls a mutation with one key, trying the hosts in turn until its outcome is known.
    ///
    /// # Panics
    /// If it is rejected permanently.
    pub async fn write(
        &self,
        hosts: &[String],
        name: &str,
        key: &str,
        args: &Value,
    ) -> (Value, bool) {
        target::write(self, hosts, name, key, args).await
    }

    /// Calls a query once.
    ///
    /// # Errors
    /// If it is rejected or gets no response.
    pub async fn query(
        &self,
        host: &str,
        name: &str,
        class: &str,
        args: &Value,
    ) -> Result<(Value, u64), Option<Box<Problem>>> {
        match Target::query(self, host, name, class, args).await {
            AttemptResult::Result {
                value, revision, ..
            } => Ok((value, revision)),
            AttemptResult::Problem(problem) => Err(Some(problem)),
            AttemptResult::None(_) => Err(None),
        }
    }

    /// Calls a query, trying the hosts in turn until it succeeds.
    pub async fn read(&self, hosts: &[String], name: &str, class: &str, args: &Value) -> Value {
        target::read(self, hosts, name, class, args).await
    }

    /// The serials of all traces, as a fresh read.
    pub async fn traces(&self, hosts: &[String]) -> Vec<u64> {
        target::traces(self, hosts).await
    }
}

impl Target for Cluster {
    async fn watch(
        &self,
        host: &str,
        headers: &[(&'static str, &str)],
        body: Vec<u8>,
    ) -> Option<Stream> {
        let authority = format!("{host}:{CLIENT}");
        self.calls
            .stream(
                &authority,
                &format!("/v1/p/{}/watch", self.partition),
                headers,
                body,
                CALL_TIMEOUT,
            )
            .await
    }

    async fn mutate(&self, host: &str, name: &str, key: &str, args: &Value) -> AttemptResult {
        Self::mutate(self, host, name, key, args).await
    }

    async fn query(&self, host: &str, name: &str, class: &str, args: &Value) -> AttemptResult {
        let path = format!("/v1/p/{}/q/{name}", self.partition);
        self.send(host, &path, (header::READ, class), args).await
    }
}
