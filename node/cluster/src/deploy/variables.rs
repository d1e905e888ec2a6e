//! Checks that a bundle's variables have reached every node before it becomes active. Kubelets
//! deliver a changed Secret to their pods a minute or more apart.

use flower_api::{GroupId, errors, manifest::Manifest, wire::Problem};
use flower_engine::deploy;
use flower_group::group::variables::{Declarations, declarations};
use flower_runtime::env::Mono;
use flower_runtime::net::peers::Origin;
use flower_store::sabotage::{Fix, is_reverted};
use futures::future::join_all;

use crate::{
    coordinator::{Coordinator, locate::SURVEY},
    deploy::Deployer,
    protocol::{
        Result,
        messages::Shortages,
        requests::{GROUP_VARIABLES, OWN_VARIABLES},
    },
};

/// The nodes that an error names.
const LISTED: usize = 10;

pub(crate) async fn own_shortage(cluster: &Coordinator, declared: &Declarations) -> Shortages {
    let shortage = cluster.group.variables(declared).await.shortage();
    Shortages::from_iter(shortage.map(|why| (cluster.group.identity().name, why)))
}

/// Those of the members of this group that respond.
pub(crate) async fn group_shortages(
    cluster: &Coordinator,
    declared: &Declarations,
    origin: &Origin,
) -> Shortages {
    let request = OWN_VARIABLES.of(declared.clone());
    let others = cluster.ask_members(&request, origin).await;
    let own = own_shortage(cluster, declared).await;
    others.into_iter().flatten().chain(own).collect()
}

impl Deployer {
    /// Fails if a node that responds lacks a value that the bundle needs. Nodes of a release without
    /// this check count as not responding.
    pub(crate) async fn check_variables(
        &self,
        hash: &str,
        manifest: &Manifest,
        deadline: Mono,
    ) -> Result<()> {
        let declared = declarations(manifest);
        if declared.is_empty() || self.has_begun(hash)? {
            return Ok(());
        }
        if let Some(why) = self.group.variables(&declared).await.shortage() {
            return Err(missing(why));
        }
        if is_reverted(Fix::VariablesOnAllNodes) {
            return Ok(());
        }
        let request = GROUP_VARIABLES.of(declared);
        let deadline = deadline.min(self.group.now() + SURVEY);
        let groups = self.cluster.all_groups();
        let groups = groups.unwrap_or_else(|_| vec![self.group.id()]);
        let ask = |group: &GroupId| self.cluster.ask(*group, &request, deadline);
        let responses = join_all(groups.iter().map(ask)).await;
        let shortages: Shortages = responses.into_iter().flatten().flatten().collect();
        let Some(why) = shortages.values().next() else {
            return Ok(());
        };
        let mut nodes = Vec::from_iter(shortages.keys().take(LISTED).cloned()).join(", ");
        if shortages.len() > LISTED {
            nodes = format!("{nodes} and {} more", shortages.len() - LISTED);
        }
        Err(missing(format!(
            "not every node has the values yet; deploy again once they have reached {nodes}. \
             There, {why}"
        )))
    }

    /// Whether the bundle is active, or becomes so when its backfill ends. The operator and
    /// `flower dev` send such a bundle again, which must keep working.
    fn has_begun(&self, hash: &str) -> Result<bool> {
        let view = self.group.consensus.view();
        let active = self.group.stored(deploy::active(&*view))?;
        let pending = self.group.stored(deploy::pending(&*view))?;
        Ok(active.is_some_and(|(active, ..)| active == hash)
            || pending.is_some_and(|backfill| backfill.hash == hash && backfill.stage.is_none()))
    }
}

fn missing(detail: String) -> Box<Problem> {
    let problem = errors::MISSING_VARIABLE.problem(detail);
    Box::new(problem.setting("FLOWER_APP_ENV"))
}
