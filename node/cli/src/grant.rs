//! `flower grant`.

use clap::Args;
use flower_group::users::issue_token;
use serde_json::json;

use super::{Failure, Output, print};

#[derive(Debug, Args)]
pub(super) struct GrantArgs {
    /// The person or service, as the audit log will name it.
    name: String,
    /// The token's role.
    #[arg(long, value_parser = ["admin", "reader", "client"])]
    role: String,
    /// A client's partitions, separated by commas, or `*` for all.
    #[arg(long, value_name = "NAMES", required_if_eq("role", "client"))]
    partitions: Option<String>,
}

pub(super) fn grant(args: GrantArgs, output: Output) -> Result<(), Failure> {
    let partitions = args.partitions.unwrap_or_default();
    let (token, line) =
        issue_token(&args.name, &args.role, &partitions, rand::random()).map_err(Failure::here)?;
    match output {
        Output::Json => return print::json(&json!({ "token": token, "line": line })),
        Output::Text => print::line(format!(
            "Token, which is shown only once:\n  {token}\n\
             To enable it, add this line to `grants` in the cluster's Secret or FLOWER_AUTH_DIR:\n  {line}"
        )),
    }
    Ok(())
}
