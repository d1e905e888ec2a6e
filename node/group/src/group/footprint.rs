//! The sizes of one partition's tables, indexes and derived values.

use flower_api::{
    report::parts::{MeasurePartition, PartitionPage},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    admin::footprint::{MeasuredUpTo, measure_partition},
    data::parts::Tenants,
};
use flower_runtime::{env::Mono, net::problem::malformed};

use super::Tenant;
use crate::workers::Isolates;

impl Tenant<'_> {
    /// The sizes of `_` are maintained. Those of a named partition take a scan.
    pub async fn measure(
        &self,
        call: MeasurePartition,
        deadline: Mono,
    ) -> Result<PartitionPage, Box<Problem>> {
        let from = match &call.from {
            None => Some(MeasuredUpTo::START),
            Some(text) => MeasuredUpTo::parse(text),
        };
        let from = from.ok_or_else(|| malformed("from must be the next of the previous page"))?;
        let (reader, partition) = (&self.group.reader, &self.partition);
        let view = reader
            .view_of(partition, ReadClass::Fresh, deadline)
            .await?;
        let stored_bytes = view.committed_bytes_of(partition);
        let (parts, next) = match view.part_sizes() {
            Some(sizes) if partition.is_root() && call.from.is_none() => {
                (sizes.parts(Tenants::Root), None)
            }
            _ => {
                let view = partition.view(view);
                let scan = move |_: &mut Isolates, _: &_| measure_partition(&*view, from);
                (self.group).stored(self.group.workers.build(deadline, scan).await?)?
            }
        };
        Ok(PartitionPage {
            parts,
            next: next.map(|next| next.text()),
            stored_bytes,
        })
    }
}
