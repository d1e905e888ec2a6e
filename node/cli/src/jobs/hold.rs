//! `flower jobs`: shows and ends the hold on the jobs of a restored or forked cluster.

use clap::{Args, Subcommand};
use flower_api::{request::Request, requests};
use serde_json::json;

use crate::{AdminTarget, Failure, Output, print};

#[derive(Debug, Args)]
#[command(mut_args = |arg: clap::Arg| arg.global(true))]
pub(crate) struct HoldArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    at: AdminTarget,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start the timers, jobs and expiry in all groups. Overdue ones run at once.
    Release,
}

pub(crate) async fn run(args: HoldArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let hold = match args.action {
        Some(Action::Release) => requests::ReleaseJobs
            .send(&client, &at, &())
            .await
            .map(|_| None)?,
        None => {
            let report = requests::GetReport.send(&client, &at, &()).await?;
            if let Some(why) = crate::status::superseded(&report) {
                return Err(Failure::here(why));
            }
            report.backup.and_then(|backup| backup.jobs_held)
        }
    };
    if output == Output::Json {
        return print::json(&json!({ "jobsHeld": hold }));
    }
    print::line(match hold {
        Some(hold) => format!("The {hold}."),
        None => "Timers, jobs and expiry run.".to_owned(),
    });
    Ok(())
}
