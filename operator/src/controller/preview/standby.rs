//! The effects of a change on a standby and its source.

use super::{
    EffectKind::{DataAtRisk, Disruption, Info},
    Effects,
};
use crate::{
    controller::{plan::standby::mode, validate::ValidatedCluster},
    crd::{
        FlowerCluster,
        standby::{StandbyMode, StandbyPhase},
    },
};

pub(super) fn describe(
    old: &ValidatedCluster,
    new: &ValidatedCluster,
    wanted: &FlowerCluster,
    effects: &mut Effects,
) {
    let standby = wanted
        .status
        .as_ref()
        .and_then(|status| status.standby.as_ref());
    if standby.is_some_and(|standby| standby.phase != StandbyPhase::Promoted) {
        if let Some(mode) = mode(new).filter(|new| mode(old) != Some(*new)) {
            promotion(mode, effects);
        }
        let restore = wanted.spec.restore.as_ref();
        if mode(new) == Some(StandbyMode::ForcePromote)
            && restore.is_some_and(|restore| restore.accept_moved_source)
        {
            let message = "takes over even if the source backs up elsewhere; its writes since then are lost, and it is not stopped";
            effects.add(DataAtRisk, message);
        }
    } else if let (Some(old), Some(new)) = (&old.backup, &new.backup)
        && old.location.store.url != new.location.store.url
    {
        let message = "moves the backups; a standby is cut off, and cannot stop this cluster, until its spec.restore.store is changed too";
        effects.add(Info, message);
    }
}

fn promotion(mode: StandbyMode, effects: &mut Effects) {
    if mode == StandbyMode::Follow {
        return effects.add(
            Info,
            "cancels the promotion; the source accepts writes again",
        );
    }
    let message = "stops the source's writes and takes over, as soon as the standby is able to";
    effects.add(Disruption, message);
    if mode == StandbyMode::ForcePromote {
        let message = "loses the writes that the standby has not read; both clusters accept writes until the source reads of the promotion";
        effects.add(DataAtRisk, message);
    }
}
