//! `flower backup mark-moved`.

use clap::Args;
use flower_api::backup::moved::{MarkMoved, Moved};
use flower_api::request::Request;
use flower_api::requests;

use crate::{AdminTarget, Failure, Output, print};

#[derive(Debug, Args)]
pub(super) struct MovedArgs {
    /// The new backup URL, which standbys and restores then name.
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Clear the mark, once all nodes back up to this archive again.
    #[arg(long, conflicts_with = "to")]
    clear: bool,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn mark(args: MovedArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let moved = (!args.clear).then_some(Moved { to: args.to });
    let done = requests::MarkMoved
        .send(&client, &at, &MarkMoved { moved })
        .await?;
    if output == Output::Json {
        return print::json(&done);
    }
    print::line(match args.clear {
        true => "The archive is no longer marked as moved.",
        false => {
            "Marked the archive as moved. Now change or remove FLOWER_BACKUP_URL on every node."
        }
    });
    Ok(())
}
