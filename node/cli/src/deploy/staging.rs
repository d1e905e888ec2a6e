//! `flower deploy --stage`, `--activate`, `--abort` and `--rollback`.

use std::time::Duration;

use clap::Args;
use flower_api::{
    admin::{AdminError, Deployed, Endpoint},
    expiry::Candidate,
    request::Request,
    requests,
    staging::{Activate, Deployments, Stage, StageState},
};

use super::{DeployArgs, POLL_INTERVAL};
use crate::{Failure, Output, admin_client::AdminClient, poll, print, progress::with_spinner};

type Node = (AdminClient, Endpoint);

#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct Switch {
    /// Activate the staged bundle.
    #[arg(long)]
    activate: bool,
    /// Discard the staged bundle, or cancel a running backfill.
    #[arg(long)]
    abort: bool,
    /// Deploy the previous bundle again. Rows stay as they are, unless it lets them expire.
    #[arg(long)]
    rollback: bool,
}

pub(super) async fn stage(node: &Node, source: String, output: Output) -> Result<(), Failure> {
    let deployed = post(node, &requests::Stage, &Stage { source }).await?;
    let hash = &deployed.hash;
    wait(node, hash).await?;
    let headline = match deployed.changed {
        true => format!("Staged {hash:.12}; finish with `flower deploy --activate` or `--abort`"),
        false => format!("{hash:.12} is already active; nothing is staged"),
    };
    report(&headline, &deployed, output)
}

pub(super) async fn switch(node: &Node, args: &DeployArgs, output: Output) -> Result<(), Failure> {
    let switch = &args.switch;
    let partial = args.allow_partial;
    let state = with_spinner("querying the node", deployments(node)).await?;
    let (hash, done) = match (state.pending, state.failed) {
        _ if switch.rollback => (state.previous, "Rolled back to"),
        (Some(_), _) if switch.abort => (state.active, "Aborted; the active bundle is still"),
        (Some(pending), _) => match state.rejection.filter(|_| !partial) {
            Some(why) => return Err(Failure::refused(format!("not activated: {why}"))),
            None => (Some(pending.hash), "Activated"),
        },
        (None, Some(failed)) => {
            return Err(Failure::refused(format!(
                "nothing is staged; {:.12} failed: {}",
                failed.hash, failed.why
            )));
        }
        (None, None) => {
            return Err(Failure::refused(
                "nothing is staged; run `flower deploy --stage APP` first",
            ));
        }
    };
    let hash = hash.ok_or_else(|| {
        Failure::refused("no previous bundle is stored; deploy it from its source")
    })?;
    let mut shown = None;
    if !switch.abort {
        let bundle = Candidate::Hash(hash.clone());
        shown = args.expiry.check_bundle(&node.0, &node.1, bundle).await?;
    }
    let revision = state.revision;
    let call = Activate { hash, revision };
    let request = requests::Accepting(requests::Activate, args.accepted());
    let deployed = post(node, &request, &call).await?;
    super::warn(&deployed, shown.as_deref());
    wait(node, &deployed.hash).await?;
    report(&format!("{done} {:.12}", deployed.hash), &deployed, output)
}

async fn post<R: Request<Response = Deployed>>(
    (client, at): &Node,
    request: &R,
    body: &R::Body,
) -> Result<Deployed, AdminError> {
    with_spinner("deploying", super::post(client, at, request, body)).await
}

async fn deployments((client, at): &Node) -> Result<Deployments, AdminError> {
    requests::ListDeployments.send(client, at, &()).await
}

/// Waits until the bundle is active, or staged and ready, in every partition.
async fn wait(node: &Node, hash: &str) -> Result<(), Failure> {
    let mut pause = Duration::from_millis(25);
    loop {
        let state = poll::again(pause, async || deployments(node).await).await?;
        pause = POLL_INTERVAL.min(pause * 2);
        match progress(state, hash).map_err(Failure::refused)? {
            None => return Ok(()),
            Some(line) if pause == POLL_INTERVAL => print::error_line(line),
            Some(_) => {}
        }
    }
}

/// A progress line, or `None` when the bundle is done.
fn progress(state: Deployments, hash: &str) -> Result<Option<String>, String> {
    match state.pending.filter(|pending| pending.hash == hash) {
        Some(pending) if pending.stage != Some(StageState::Ready) => Ok(Some(pending.to_string())),
        None if state.active.as_deref() != Some(hash) => Err(match state.failed {
            Some(failed) if failed.hash == hash => format!(
                "the backfill failed and the active bundle is unchanged: {}",
                failed.why
            ),
            _ => "superseded by another deployment".into(),
        }),
        _ if state.rollout.is_some() => Ok(state.rollout),
        Some(_) => state.rejection.map_or(Ok(None), Err),
        None => state.rejection.map_or(Ok(None), |why| {
            Err(format!("{hash:.12} is deployed, but {why}"))
        }),
    }
}

fn report(headline: &str, deployed: &Deployed, output: Output) -> Result<(), Failure> {
    if output == Output::Json {
        return print::json(deployed);
    }
    print::line(headline);
    for change in &deployed.changes {
        print::line(format_args!("  {change}"));
    }
    Ok(())
}
