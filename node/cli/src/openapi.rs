//! `flower openapi`.

mod document;

use clap::Args;

use super::{Failure, PartitionTarget, print, table::Remote};

#[derive(Debug, Args)]
pub(super) struct OpenApiArgs {
    /// The URL of the client API to state in the document.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:7700")]
    server: String,
    /// The title of the document.
    #[arg(long, value_name = "TEXT", default_value = "Flower application")]
    title: String,
    #[command(flatten)]
    at: PartitionTarget,
}

pub(super) async fn openapi(args: OpenApiArgs) -> Result<(), Failure> {
    let remote = Remote::new(&args.at)?;
    let deployment = remote.deployment().await?;
    let about = document::DocumentInfo {
        title: &args.title,
        version: &deployment.hash,
        server: &args.server,
        partition: remote.partition(),
    };
    print::json(&document::generate(&deployment.manifest, &about))
}
