//! The read and write paths of a partition.

pub(crate) mod quota;
pub mod read;
pub mod write;

use flower_api::{errors, wire::Problem};
use flower_engine::partition::Partition;

/// The partition that a request names. An invalid name is `unknown-partition`.
pub fn parse(name: &str) -> Result<Partition, Box<Problem>> {
    Partition::new(name).map_err(|why| {
        Box::new(
            errors::UNKNOWN_PARTITION
                .titled("No such partition")
                .problem(why),
        )
    })
}
