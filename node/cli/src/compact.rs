//! `flower compact`: schedules a compaction of one node's state file.

use flower_api::capacity::Compact;
use flower_api::request::Request;
use flower_api::requests;

use super::{AdminTarget, Failure, Output, print};

pub(super) async fn compact(target: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let identity = requests::GetIdentity.send(&client, &at, &()).await?;
    let unreadable = || Failure::here("the node cannot read its data; replace the member instead");
    let call = Compact {
        member: identity.member.ok_or_else(unreadable)?,
    };
    requests::Compact.send(&client, &at, &call).await?;
    match output {
        Output::Json => print::json(&call),
        Output::Text => {
            print::line(format!(
                "{} will compact its state file when it next starts.",
                identity.name
            ));
            Ok(())
        }
    }
}
