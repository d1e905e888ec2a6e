//! `flower fork`: turns a node's copied data directory into an independent cluster.

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{ClusterId, admin::Fork};

use super::{AdminTarget, Failure, Output, print};

pub(super) async fn fork(target: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let identity = requests::GetIdentity.send(&client, &at, &()).await?;
    let member = identity.member.ok_or_else(|| {
        Failure::here("the node cannot read its data directory; fork another copy")
    })?;
    let cluster = ClusterId(uuid::Uuid::now_v7().to_string());
    let call = Fork { member, cluster };
    requests::Fork.send(&client, &at, &call).await?;
    match output {
        Output::Json => print::json(&call),
        Output::Text => {
            print::line(format!(
                "{} is now the only member of the new cluster {}.\nThe node exits now; start it \
                 again. Further members must join with empty data directories.",
                identity.name, call.cluster
            ));
            Ok(())
        }
    }
}
