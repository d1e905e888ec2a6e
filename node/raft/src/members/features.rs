//! The upgrade gate: raises the feature level of every member before a new format is written.
//!
//! A member's level is stored in its data directory and sent in its handshakes. Members adopt a
//! peer's higher level and refuse a lower one, so later joiners and interrupted attempts converge.
//! A replicated flag alone would not do, because an older release would ignore it.

use flower_api::{MemberId, errors, features::FeatureLevel, wire::Problem};
use futures::future::{join_all, try_join_all};

use crate::{
    links::Links,
    members::membership::Members,
    wire::{
        Purpose,
        handshake::{HandshakeError, PROBE, Refusal, level_of},
    },
};

impl Members {
    /// The other members, including learners, with their addresses.
    fn others(&self) -> Vec<(MemberId, String)> {
        let membership = self.local.metrics().membership_config;
        let all = membership
            .nodes()
            .map(|(id, peer)| (MemberId(*id), peer.address.clone()));
        all.filter(|(member, _)| *member != self.local.me.member)
            .collect()
    }

    /// The highest level that all members support; `None` if one does not respond.
    pub async fn supported_level(&self) -> Option<FeatureLevel> {
        let others = self.others();
        let probes = others
            .iter()
            .map(|(member, at)| self.local.links.probe(*member, at));
        let levels = join_all(Vec::from_iter(probes)).await;
        let lowest = levels
            .iter()
            .flatten()
            .copied()
            .fold(FeatureLevel::SUPPORTED, Ord::min);
        levels.iter().all(Result::is_ok).then_some(lowest)
    }

    /// Durably raises all members, including learners, to `level`. Leader only. A member that is
    /// down does not hold up the baseline, which every release that may share the group supports.
    ///
    /// # Errors
    /// `upgrade-required` if a member is too old or unreachable; `not-leader`.
    pub async fn raise_feature_level(&self, level: FeatureLevel) -> Result<(), Problem> {
        let _no_membership_change = self.lock().await;
        self.local.leading()?;
        let (links, others) = (&self.local.links, self.others());
        let check_all = || {
            let checks = others
                .iter()
                .map(|(member, at)| links.check_support(*member, at, level));
            try_join_all(Vec::from_iter(checks))
        };
        let refused = |why: String| {
            let detail = format!(
                "enabling {level} requires every member to be upgraded and running, but {why}. \
                 Upgrade, start or remove that member, then retry"
            );
            errors::UPGRADE_REQUIRED.problem(detail).retryable()
        };
        if level > FeatureLevel::SUPPORTED {
            return Err(refused("the leader runs an older release".into()));
        }
        // The first round changes nothing, so a refusal leaves rollback possible. In the second,
        // each member saves the new level before it completes the handshake.
        check_all().await.map_err(refused)?;
        links.raise_feature_level(level).await.map_err(refused)?;
        check_all().await.map(drop).map_err(refused)
    }
}

impl Links {
    /// The highest level that a member supports, or the reason why that is unknown.
    async fn probe(&self, member: MemberId, address: &str) -> Result<FeatureLevel, String> {
        match self
            .handshake_with(PROBE, member, address, Purpose::Control)
            .await
        {
            Some(Err(HandshakeError::Refused(Refusal::Protocol { acceptor, .. }))) => {
                Ok(level_of(acceptor))
            }
            Some(Err(error)) => Err(format!("cannot be reached: {error}")),
            _ => Err("did not report its version".to_owned()),
        }
    }

    /// Checks that a member supports `level` and accepts this node's current level.
    async fn check_support(
        &self,
        member: MemberId,
        address: &str,
        level: FeatureLevel,
    ) -> Result<(), String> {
        let silence = match self.probe(member, address).await {
            Ok(supported) if supported < level => {
                return Err(format!(
                    "member {member} at {address} runs an older release"
                ));
            }
            Ok(_) => {
                let connected = self.connect(member, address, Purpose::Control).await;
                connected.err().map(|error| error.to_string())
            }
            Err(why) => Some(format!("member {member} at {address} {why}")),
        };
        silence
            .filter(|_| level > FeatureLevel::BASELINE)
            .map_or(Ok(()), Err)
    }

    /// Raises this node's level. The node stops if it cannot save it.
    pub(crate) async fn raise_feature_level(&self, level: FeatureLevel) -> Result<(), String> {
        self.me().raise_feature_level(level).await.map_err(|error| {
            let why = format!("member {} cannot save {level}: {error}", self.me().member);
            self.env()
                .tasks
                .fail(flower_runtime::env::Fatal::new(why.clone()));
            why
        })
    }
}
