//! The upgrade gate: raises the feature level of every member before a new feature is used.
//!
//! A member's level is stored in its data directory and sent in its handshakes. Members adopt a
//! peer's higher level and refuse a lower one, so later joiners and interrupted attempts converge.
//! A replicated flag alone would not do, because an older release would ignore it.

use flower_api::{MemberId, errors, features::FeatureLevel, wire::Problem};
use futures::future::try_join_all;

use crate::{
    links::Links,
    members::membership::Members,
    wire::{
        Purpose,
        handshake::{HandshakeError, PROBE, Refusal, level_of},
    },
};

impl Members {
    /// Durably raises all members, including learners, to `level`. Leader only.
    ///
    /// # Errors
    /// `upgrade-required` if a member is too old or unreachable; `not-leader`.
    pub(crate) async fn raise_feature_level(&self, level: FeatureLevel) -> Result<(), Problem> {
        let _no_membership_change = self.lock().await;
        let membership = self.local.leading()?.membership_config;
        let links = &self.local.links;
        let others = || {
            let all = membership
                .nodes()
                .map(|(id, peer)| (MemberId(*id), &peer.address));
            all.filter(|(member, _)| *member != self.local.me.member)
        };
        let check_all = || {
            let checks = others().map(|(member, at)| links.check_support(member, at, level));
            try_join_all(checks.collect::<Vec<_>>())
        };
        let refused = |why: String| {
            let detail = format!(
                "enabling {level} requires every member to be upgraded and running, but {why}. \
                 Upgrade, start or remove that member, then retry"
            );
            errors::UPGRADE_REQUIRED.problem(detail).retryable()
        };
        // The first round changes nothing, so a refusal leaves rollback possible. In the second,
        // each member saves the new level before it completes the handshake.
        check_all().await.map_err(refused)?;
        links.raise_feature_level(level).await.map_err(refused)?;
        check_all().await.map(drop).map_err(refused)
    }
}

impl Links {
    /// Checks that a member supports `level` and accepts this node's current level.
    async fn check_support(
        &self,
        member: MemberId,
        address: &str,
        level: FeatureLevel,
    ) -> Result<(), String> {
        let probe = self
            .handshake_with(PROBE, member, address, Purpose::Control)
            .await;
        let why = match probe {
            Some(Err(HandshakeError::Refused(Refusal::Protocol { acceptor, .. }))) => {
                if level_of(acceptor) >= level {
                    let connected = self.connect(member, address, Purpose::Control).await;
                    return connected.map(drop).map_err(|error| error.to_string());
                }
                "runs an older release".to_owned()
            }
            Some(Err(error)) => format!("cannot be reached: {error}"),
            _ => "did not report its version".to_owned(),
        };
        Err(format!("member {member} at {address} {why}"))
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
