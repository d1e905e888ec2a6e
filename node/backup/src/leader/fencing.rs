//! Stops a group's writes once its archive says that a standby has been promoted.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use flower_api::{ClusterId, features::FeatureLevel};
use flower_engine::{
    data::key::meta,
    partition::{self, Successor},
    sequencer::{Command, Mark},
};
use flower_group::write::prepare;

use crate::archive::{
    Archive,
    archiver::Archiver,
    base::Base,
    health::Health,
    origin::{Origin, Ownership},
    promotion::{Promotion, Promotions},
};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct PromotionWatch {
    archive: Arc<Archive>,
    ownership: Arc<Ownership>,
    archiver: Arc<Archiver>,
    pub health: Health,
}

impl PromotionWatch {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            ownership: base.ownership.clone(),
            archiver: base.archiver.clone(),
            health: Health::new("checking for a promoted standby"),
        }
    }

    pub async fn run(&self) {
        loop {
            let next = self
                .archive
                .env
                .tick(self.archive.settings.probe_interval() / 4);
            let result = self.obey_promotion().await;
            self.health.record(&self.archive, &result);
            next.await;
        }
    }

    async fn obey_promotion(&self) -> Result<()> {
        let archive = &self.archive;
        let own = archive.cluster()?;
        let latest = Promotions::of(&archive.root().await?, &own)
            .latest()
            .await?;
        let stored = Successor::of(&*archive.consensus.view())?;
        let wanted = successor(&own, stored.as_ref(), latest);
        if wanted != stored {
            let origins = (Origin::read(&archive.group().await?).await?)
                .map(|stored| anyhow::Ok((stored, self.ownership.origin()?)));
            let is_foreign = (origins.transpose()?)
                .is_some_and(|(stored, own)| own.is_none_or(|own| !own.has_same_owner(&stored)));
            // The promotion of another cluster with the same id does not concern this one.
            if wanted.is_some() && is_foreign {
                return Ok(());
            }
            let command = partition::Command::SetSuccessor(wanted.clone());
            self.commit(Command::Partitions(command.into())).await?;
            match &wanted {
                Some(one) => {
                    warn!(standby = %one.cluster, "a standby was promoted; refusing calls")
                }
                None => warn!("the standby's promotion was cancelled; accepting calls"),
            }
        }
        // A planned promotion waits for this level, below which a member may ignore the record.
        let level = FeatureLevel::BASELINE;
        let reached = prepare::number(&*archive.consensus.view(), meta::FEATURE_LEVEL)?;
        if wanted.is_some() && reached < level.0.into() {
            let raised = archive.consensus.members().raise_feature_level(level).await;
            raised
                .map_err(|problem| anyhow!("the standby's promotion waits: {}", problem.detail))?;
            self.commit(Command::Mark(Mark::FeatureLevel(level)))
                .await?;
        }
        if wanted != stored {
            // The archiver reports a failure.
            let _ = self.archiver.archive_log(false).await;
        }
        Ok(())
    }

    pub(crate) async fn cancel(&self) -> Result<()> {
        let archive = &self.archive;
        let promotions = Promotions::of(&archive.root().await?, &archive.cluster()?);
        let stored = Successor::of(&*archive.consensus.view())?.map(|successor| Promotion {
            id: successor.promotion,
            standby: successor.cluster,
            cancelled: false,
        });
        let all = stored.into_iter().chain(promotions.latest().await?);
        if let Some(newest) = all.max_by_key(|promotion| promotion.id) {
            promotions.cancel_all(newest).await?;
        }
        self.obey_promotion().await
    }

    async fn commit(&self, command: Command) -> Result<()> {
        let deadline = self.archive.env.clock.mono() + COMMIT_TIMEOUT;
        let done = self.archive.router.lead(command, deadline).await;
        done.map(drop)
            .map_err(|problem| anyhow!("cannot record a standby's promotion: {problem}"))
    }
}

/// The record that a group should have. A delayed write of an earlier document changes nothing.
fn successor(
    own: &ClusterId,
    stored: Option<&Successor>,
    latest: Option<Promotion>,
) -> Option<Successor> {
    let stored = stored.filter(|promotion| promotion.source == *own);
    match latest.filter(|new| stored.is_none_or(|old| new.id >= old.promotion)) {
        None => stored.cloned(),
        Some(new) => (!new.cancelled).then(|| Successor {
            promotion: new.id,
            cluster: new.standby,
            source: own.clone(),
        }),
    }
}
