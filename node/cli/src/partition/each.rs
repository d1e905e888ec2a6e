//! Runs a request in every partition of a cluster.

use flower_api::{
    admin::{AdminError, Endpoint},
    errors,
    partitions::PartitionList,
    request::Request,
    requests,
    transport::AdminTransport,
    wire::code,
};
use flower_engine::partition::Partition;
use futures::{StreamExt, TryStreamExt, stream};

use crate::{Failure, admin_client::AdminClient, progress};

const CONCURRENCY: usize = 8;

/// The partitions by name. One that is moving has an entry for each of its two groups.
pub(crate) async fn list(client: &AdminClient, at: &Endpoint) -> Result<PartitionList, AdminError> {
    let client = client.clone().in_partition(None);
    let request = requests::ListPartitions.encode(at, &())?;
    client.exchange(at, request).await?.decoded(at)
}

/// Fails if the list lacks a group.
pub(crate) fn check_complete(list: &PartitionList) -> Result<(), Failure> {
    if let Some(group) = list.unavailable.first() {
        let why = format!(
            "group {group} does not respond, so its partitions would be left out; check `flower status`"
        );
        let problem = errors::GROUP_UNAVAILABLE.problem(why);
        return Err(problem.retryable().into());
    }
    Ok(())
}

/// `_` and all named partitions. A list that lacks a group is an error.
pub(crate) async fn all(client: &AdminClient, at: &Endpoint) -> Result<Vec<Partition>, Failure> {
    let mut list = list(client, at).await?;
    check_complete(&list)?;
    list.partitions
        .dedup_by(|next, last| next.name == last.name);
    let named = list
        .partitions
        .iter()
        .flat_map(|one| Partition::new(&one.name.0));
    Ok([Partition::ROOT]
        .into_iter()
        .chain(named.filter(|one| !one.is_root()))
        .collect())
}

/// The result of `work` in each partition, in order. One that has been deleted since it was listed
/// is left out.
pub(crate) async fn each<T>(
    client: &AdminClient,
    partitions: &[Partition],
    work: impl AsyncFn(AdminClient) -> Result<T, Failure>,
) -> Result<Vec<(Partition, T)>, Failure> {
    let (bar, work) = (
        &progress::rows("partitions", partitions.len() as u64),
        &work,
    );
    let one = |partition: &Partition| {
        let partition = partition.clone();
        async move {
            let result = work(client.clone().in_partition(Some(partition.clone()))).await;
            bar.inc(1);
            match result {
                Ok(value) => Ok(Some((partition, value))),
                Err(failure) if failure.is(code::UNKNOWN_PARTITION) && partitions.len() > 1 => {
                    Ok(None)
                }
                Err(failure) => {
                    Err(failure.reworded(|why| format!("partition {partition}: {why}")))
                }
            }
        }
    };
    let results: Result<Vec<_>, _> = stream::iter(partitions)
        .map(one)
        .buffered(CONCURRENCY)
        .try_collect()
        .await;
    bar.finish_and_clear();
    Ok(results?.into_iter().flatten().collect())
}
