//! Forms a group through the admin API, for `flower dev`, tests and benchmarks. The operator has
//! its own planner.
//!
//! Every step follows from the nodes' reports. A call therefore resumes an earlier one, and callers
//! repeat it until it succeeds.

use crate::request::Request;
use crate::requests;
use crate::{
    ClusterId, MemberId,
    admin::{AddLearner, AdminError, Bootstrap, Endpoint, OfMember, Preconditions},
    report::{Configuration, Lifecycle, Report, Role},
};

/// The addresses of a running node.
pub struct Addresses {
    /// Its admin API.
    pub admin: Endpoint,
    /// `host:port` of its peer port.
    pub peer: String,
}

/// Why the group is not complete yet.
#[derive(Debug, thiserror::Error)]
pub enum FormationError {
    /// An admin call failed.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// A node has not opened its data directory.
    #[error("the node at {0} has no member id")]
    NoMemberId(String),
    /// None of the nodes leads with a quorum.
    #[error("the group has no leader")]
    NoLeader,
}

/// The nodes of one group.
pub struct Formation<'a, A> {
    /// The client for their admin APIs.
    pub admin: &'a A,
    /// At least one node. The first leads a new group.
    pub nodes: Vec<Addresses>,
}

struct Leader<'a> {
    at: &'a Endpoint,
    configuration: Configuration,
    formed: bool,
}

impl Leader<'_> {
    fn preconditions(&self) -> Preconditions {
        Preconditions {
            configuration: Some(self.configuration.version),
            ..Preconditions::default()
        }
    }

    fn of(&self, member: MemberId) -> OfMember {
        let fence = self.preconditions();
        OfMember { fence, member }
    }
}

impl<A: crate::transport::AdminTransport> Formation<'_, A> {
    /// Makes exactly these nodes the voters of a formed group. If all are empty, it creates the
    /// group in `cluster`.
    ///
    /// # Errors
    /// The first step that failed.
    pub async fn form(&self, cluster: &ClusterId) -> Result<(), FormationError> {
        let (members, reports) = self.survey().await?;
        let is_empty = |report: &Report| report.identity.lifecycle == Lifecycle::Uninitialized;
        if reports.iter().all(is_empty) {
            let call = Bootstrap {
                fence: Preconditions::default(),
                cluster: cluster.clone(),
                group: reports[0].identity.group,
                member: members[0],
                address: self.nodes[0].peer.clone(),
                size: self.nodes.len() as u32,
            };
            requests::Bootstrap
                .send(self.admin, &self.nodes[0].admin, &call)
                .await?;
        }
        for member in self.leader().await?.configuration.members.into_keys() {
            if !members.contains(&member) {
                let leader = self.leader().await?;
                requests::Remove
                    .send(self.admin, leader.at, &leader.of(member))
                    .await?;
            }
        }
        self.join().await?;
        let leader = self.leader().await?;
        if !leader.formed {
            requests::MarkFormed
                .send(self.admin, leader.at, &leader.preconditions())
                .await?;
        }
        Ok(())
    }

    /// Makes all the nodes voters of the group that one of them leads. Other members stay.
    ///
    /// # Errors
    /// The first step that failed.
    pub async fn join(&self) -> Result<(), FormationError> {
        let (members, _) = self.survey().await?;
        for (node, member) in self.nodes.iter().zip(members) {
            let mut leader = self.leader().await?;
            if !leader.configuration.members.contains_key(&member) {
                let call = AddLearner {
                    fence: leader.preconditions(),
                    member,
                    address: node.peer.clone(),
                };
                requests::AddLearner
                    .send(self.admin, leader.at, &call)
                    .await?;
                leader = self.leader().await?;
            }
            if !leader.configuration.is_voter(member) {
                requests::Promote
                    .send(self.admin, leader.at, &leader.of(member))
                    .await?;
            }
        }
        Ok(())
    }

    /// Each node's member id and report.
    async fn survey(&self) -> Result<(Vec<MemberId>, Vec<Report>), FormationError> {
        let mut members = Vec::new();
        let mut reports = Vec::new();
        for node in &self.nodes {
            let report = requests::GetReport
                .send(self.admin, &node.admin, &())
                .await?;
            let missing = || FormationError::NoMemberId(node.admin.0.clone());
            members.push(report.identity.member.ok_or_else(missing)?);
            reports.push(report);
        }
        Ok((members, reports))
    }

    /// The node that leads with a quorum and a committed configuration.
    async fn leader(&self) -> Result<Leader<'_>, FormationError> {
        for node in &self.nodes {
            let report = requests::GetReport
                .send(self.admin, &node.admin, &())
                .await?;
            if report.role == Role::Leader
                && report.quorum_lease
                && let Some(configuration) = report.configuration.filter(|c| c.committed)
            {
                return Ok(Leader {
                    at: &node.admin,
                    configuration,
                    formed: report.formed,
                });
            }
        }
        Err(FormationError::NoLeader)
    }
}
