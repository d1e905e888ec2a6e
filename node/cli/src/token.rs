//! `flower token`.

use clap::Args;
use flower_group::users::dev;
use serde_json::{Map, Value, json};

use super::{Failure, Output, print};

#[derive(Debug, Args)]
pub(super) struct TokenArgs {
    /// The user's id (the `sub` claim).
    user: String,
    /// Further claims, as a JSON object.
    #[arg(default_value = "{}", value_parser = |text: &str| serde_json::from_str::<Map<String, Value>>(text))]
    claims: Map<String, Value>,
    /// The token's lifetime.
    #[arg(long, value_name = "SECONDS", default_value_t = 3_600)]
    expires_in: u32,
}

pub(super) fn token(mut args: TokenArgs, output: Output) -> Result<(), Failure> {
    args.claims.extend([
        ("sub".into(), json!(args.user)),
        ("expiresIn".into(), json!(args.expires_in)),
    ]);
    let now_ms = jiff::Timestamp::now().as_millisecond() as u64;
    let token = dev::issue(args.claims, now_ms).map_err(Failure::here)?;
    match output {
        Output::Json => return print::json(&json!({ "token": token })),
        Output::Text => print::line(token),
    }
    Ok(())
}
