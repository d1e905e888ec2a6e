//! `flower scrub`: checks one node's state file, and waits for the result.

use std::time::Duration;

use flower_api::integrity::Scrub;
use flower_api::request::Request;
use flower_api::requests;
use indicatif::ProgressBar;

use super::{AdminTarget, Failure, Output, poll, print};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn scrub(target: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let report = requests::GetReport.send(&client, &at, &()).await?;
    let name = report.identity.name;
    if let Some(why) = report.identity.broken {
        return Err(Failure::here(format!("{name} is broken: {why}")));
    }
    let no_data = || {
        Failure::here(format!(
            "{name} has no data to scrub; wait until it has joined its group"
        ))
    };
    let member = report.integrity.and(report.identity.member);
    let member = member.ok_or_else(no_data)?;
    requests::Scrub
        .send(&client, &at, &Scrub { member })
        .await?;
    let bar = ProgressBar::new(100);
    let integrity = loop {
        let report = poll::again(POLL_INTERVAL, async || {
            requests::GetReport.send(&client, &at, &()).await
        })
        .await?;
        if let Some(why) = report.identity.broken {
            return Err(Failure::here(format!("{name} is broken: {why}")));
        }
        let integrity = report.integrity.ok_or_else(no_data)?;
        // A restart forgets the request, and starts a scrub of its own.
        let has_passed = !integrity.scrub_pending && integrity.scrub_passed_ms.is_some();
        if has_passed || integrity.damage.is_some() {
            break integrity;
        }
        bar.set_position(integrity.scrub_percent.unwrap_or(0).into());
    };
    bar.finish_and_clear();
    match (&integrity.damage, output) {
        (Some(damage), _) => Err(Failure::here(format!(
            "the state file of {name} is damaged: {}. Replace the member, or restore a backup if \
             it is the only one",
            damage.why
        ))),
        (None, Output::Json) => print::json(&integrity),
        (None, Output::Text) => {
            print::line(format!("The state file of {name} is intact."));
            Ok(())
        }
    }
}
