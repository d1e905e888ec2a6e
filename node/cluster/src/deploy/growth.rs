//! Predicts what a deployment adds to the stored data of every group.

use std::{collections::BTreeSet, time::Duration};

use flower_api::{
    growth::{GroupGrowth, Growth, PredictGrowth},
    manifest::Manifest,
    partitions::CopySize,
    report::parts::Parts,
    wire::ReadClass,
};
use flower_engine::{
    Deadline, Stamp, ViewError,
    deploy::growth::{Predicted, Prediction},
};
use flower_group::{
    group::Group, read::cache::evaluation::read_stamp, workers::Isolates,
    write::prepare::bad_bundle,
};
use flower_runtime::{env::Mono, net::problem::malformed};
use futures::future::join_all;

use crate::{
    deploy::Deployer,
    protocol::{Result, messages::Response, requests::PREDICT_GROWTH},
    validator::dry_run::next_revision,
};

/// How long a group samples its rows. With the last step, it stays below an admin call's limit.
const SAMPLE_LIMIT: Duration = Duration::from_secs(12);

impl Deployer {
    /// Unlike a deployment, it needs neither free space nor the bundle's variables.
    pub async fn predict_growth(&self, call: PredictGrowth, deadline: Mono) -> Result<Growth> {
        self.admit_bundle_size(&call.source)?;
        let source = call.source.clone();
        let inspect =
            move |isolates: &mut Isolates, deadline: &_| isolates.inspect(&source, deadline);
        let inspected = self.group.workers.load(deadline, inspect).await?;
        let manifest = inspected.map_err(|why| bad_bundle(&why.problems.join("; ")))?;
        let manifest = serde_json::to_string(&manifest).unwrap_or_default();
        let request = &PREDICT_GROWTH.of((call.source, manifest));
        let ask = async |group| (group, self.cluster.ask(group, request, deadline).await);
        let (mut groups, mut unpredicted) = (Vec::new(), BTreeSet::new());
        for (group, response) in join_all(self.cluster.all_groups()?.into_iter().map(ask)).await {
            let failed = |detail| {
                (
                    None,
                    vec![format!("group {group}, which failed ({detail})")],
                )
            };
            let (growth, reasons) = response.unwrap_or_else(|problem| failed(problem.detail));
            groups.extend(growth);
            unpredicted.extend(reasons);
        }
        let unpredicted = unpredicted.into_iter().collect();
        Ok(Growth {
            groups,
            unpredicted,
        })
    }
}

/// The prediction for this node's group, given a bundle's source and the JSON of its manifest.
pub(crate) async fn own_growth(
    group: &Group,
    (source, manifest): &(String, String),
    deadline: Mono,
) -> Result<Response> {
    let manifest: Manifest = serde_json::from_str(manifest)
        .map_err(|why| malformed(format!("cannot read the manifest: {why}")))?;
    let view = group.reader.view(ReadClass::Fresh, deadline).await?;
    let Some(parts) = view.part_sizes().filter(|_| view.is_measured()).cloned() else {
        let why = format!("group {}, which is still measuring its tables", group.id());
        return Ok((None, vec![why]));
    };
    let partitions = view.committed_sizes();
    let partitions = Vec::from_iter(partitions.map(|(name, bytes)| (name.clone(), bytes)));
    let (source, revision) = (source.clone(), next_revision(&view));
    let begin = move |_: &mut Isolates, _: &Deadline| {
        let encode = flower_store::dense_bytes;
        Prediction::begin(
            view,
            (parts, partitions),
            (&source, manifest, revision),
            encode,
        )
    };
    let mut prediction = group.stored(group.workers.build(deadline, begin).await?)?;
    let (end, stamp) = (
        group.now() + SAMPLE_LIMIT,
        read_stamp(&group.env, "growth", revision),
    );
    while !prediction.is_done() && group.now() < end {
        let step = move |isolates: &mut Isolates, deadline: &Deadline| {
            step(&mut prediction, isolates, stamp, deadline).map(|()| prediction)
        };
        prediction = group.stored(group.workers.build(deadline, step).await?)?;
    }
    Ok(describe(group, prediction.finish()).await)
}

fn step(
    prediction: &mut Prediction,
    isolates: &mut Isolates,
    stamp: Stamp,
    deadline: &Deadline,
) -> std::result::Result<(), ViewError> {
    prediction.step(&mut |deployment, roots, view| {
        let store =
            |isolate: &mut flower_engine::Isolate| isolate.store(roots, view, stamp, deadline);
        let (patch, _) = isolates.with_next(deployment, deadline, store)?;
        Ok(patch)
    })
}

async fn describe(group: &Group, predicted: Predicted) -> Response {
    let volume = group.consensus.volume().measure().await;
    let (added, rebuilt) = (Parts(predicted.added), Parts(predicted.rebuilt));
    let size = CopySize {
        plain_bytes: added.bytes(),
        dense_bytes: predicted.added_dense_bytes,
    };
    let growth = GroupGrowth {
        group: group.id(),
        size: size + volume.size_of(rebuilt.bytes()),
        added,
        rebuilt,
        sampled_rows: predicted.sampled_rows,
        volume,
    };
    (Some(growth), predicted.unpredicted.into_iter().collect())
}
