//! `flower action`.

use std::time::Duration;

use clap::Args;
use flower_api::{actions::MAX_TIMEOUT_MS, wire::Problem};
use http::Method;
use serde_json::json;

use super::{
    ClientTarget, Failure, Output, arguments,
    call::{part, result},
    client::NoAnswer,
    partition::Scope,
    print,
    progress::with_spinner,
};

#[derive(Debug, Args)]
pub(super) struct ActionArgs {
    /// The action's name.
    name: String,
    /// Its arguments as JSON, or @FILE, or - for standard input.
    #[arg(default_value = "{}")]
    args: String,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    at: ClientTarget,
}

pub(super) async fn action(args: ActionArgs, output: Output) -> Result<(), Failure> {
    let (json, api) = (arguments::resolve(&args.args)?, args.at.api()?);
    let path = format!("{}/a/{}", args.scope.prefix(), part(&args.name));
    let limit = Duration::from_millis(MAX_TIMEOUT_MS) + Duration::from_secs(15);
    let sent = api.send(Method::POST, &path, &[], json.into(), limit);
    let lost = |why: String| {
        Failure::uncertain(format!("{why}; the action may have run, wholly or in part"))
    };
    let response = match with_spinner(&format!("running {}", args.name), sent).await {
        Ok(response) => response,
        Err(why @ NoAnswer::Lost { .. }) => return Err(lost(why.to_string())),
        Err(why) => return Err(why.into()),
    };
    if !response.status.is_success() {
        return Err(
            match serde_json::from_slice::<Box<Problem>>(&response.body) {
                Ok(problem) => (*problem).into(),
                Err(_) => lost(format!(
                    "HTTP status {} without a Flower error body",
                    response.status
                )),
            },
        );
    }
    match output {
        Output::Text => print::json(&result(&response)?),
        Output::Json => print::json(&json!({ "result": result(&response)? })),
    }
}
