//! The names of partitions in requests.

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
