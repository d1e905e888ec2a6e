//! Raises the group's feature level when a command first needs it.

use flower_api::{admin::code, wire::Problem};
use flower_engine::sequencer::{Command, Mark, Reply};

use super::service::Service;
use crate::env::Mono;

impl Service {
    /// Runs a command on this leader, enabling [`Command::feature_level`] first if necessary.
    pub(crate) async fn lead_gated(
        &self,
        work: Command,
        deadline: Mono,
    ) -> Result<Reply, Box<Problem>> {
        match self.router.lead(work.clone(), deadline).await {
            Err(problem) if problem.code == code::UPGRADE_REQUIRED => {
                let level = work.feature_level();
                self.consensus.raise_feature_level(level).await?;
                self.mark(Mark::FeatureLevel(level), deadline).await?;
                self.router.lead(work, deadline).await
            }
            outcome => outcome,
        }
    }
}
