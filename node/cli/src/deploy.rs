//! `flower deploy` and `flower prepare-stop`.

mod staging;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use flower_api::{
    Revision,
    admin::{ActiveDeployment, AdminError, Deploy, Deployed, Endpoint, code},
    expiry::Candidate,
    manifest::Manifest,
    partitions::WARNING,
    report::BuildInfo,
    request::Request,
    requests,
    staging::Accepted,
};
use flower_engine::{
    deploy::{Difference, Impact, compare},
    jobs::expiry,
};
use flower_runtime::config::CallLimits;
use sha2::{Digest, Sha256};

use crate::{
    AdminTarget, Failure, Output, admin_client::AdminClient, bundle, expiry::ExpiryGuard, poll,
    print, progress::with_spinner, status::admin_url,
};

/// Polling interval for a backfill.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct DeployArgs {
    /// The application, a JavaScript or TypeScript module; - for standard input.
    #[arg(required_unless_present = "Switch", conflicts_with = "Switch")]
    app: Option<PathBuf>,
    /// Backfill indexes and derived values, but keep the current version active.
    #[arg(long, conflicts_with = "Switch")]
    stage: bool,
    /// Go ahead even if some partitions' rows do not fit; they keep their current version.
    #[arg(long, conflicts_with_all = ["stage", "abort"])]
    allow_partial: bool,
    /// Go ahead even if a migration has not finished, or would skip rows.
    #[arg(long, conflicts_with_all = ["stage", "abort"])]
    accept_unmigrated: bool,
    /// Keep the stored cells of a derived value whose function has changed, but not its version.
    #[arg(long, conflicts_with = "Switch")]
    keep_cells: bool,
    #[command(flatten)]
    switch: staging::Switch,
    #[command(flatten)]
    expiry: ExpiryGuard,
    #[command(flatten)]
    at: AdminTarget,
}

impl DeployArgs {
    fn accepted(&self) -> Accepted {
        Accepted {
            partial: self.allow_partial,
            accept_expiry: self.expiry.accept_expiry,
            accept_unmigrated: self.accept_unmigrated,
        }
    }
}

pub(super) async fn deploy(args: DeployArgs, output: Output) -> Result<(), Failure> {
    let Some(app) = &args.app else {
        return staging::switch(&args.at.client()?, &args, output).await;
    };
    let source = bundle::given(app).map_err(Failure::here)?;
    let (client, at) = args.at.client()?;
    let call = Deploy {
        fence: bundle::no_preconditions(),
        source,
        managed_by: None,
    };
    let looked = bundle::inspect_bundle(&call.source, &CallLimits::default());
    for error in looked.iter().flat_map(|(_, found)| bundle::errors(found)) {
        print::error_line(format_args!("{}: {error}", app.display()));
    }
    if let Some((manifest, found)) = &looked {
        if !found.always_passing.is_empty() {
            let why = "nothing was deployed, because a check would always pass";
            return Err(Failure::here(why));
        }
        let has_edits = crate::versions::warn_of_edits(&client, &at, &call.source, manifest).await;
        if has_edits && !args.keep_cells {
            let why = "nothing was deployed; change the version, or pass --keep-cells if the results stay the same";
            return Err(Failure::refused(why));
        }
        show_growth(&client, &at, &call.source, manifest).await;
    }
    if args.stage {
        return staging::stage(&(client, at), call.source, output).await;
    }
    let mut shown = None;
    if looked.is_none_or(|(manifest, _)| expiry::tables(&manifest).next().is_some()) {
        let bundle = Candidate::Source(call.source.clone());
        shown = args.expiry.check_bundle(&client, &at, bundle).await?;
    }
    let what = format!("deploying {}", app.display());
    let sent = send(&client, &at, call.clone(), args.accepted());
    let deployed = match with_spinner(&what, sent).await? {
        Ok(deployed) => deployed,
        Err(error) => match pending_deployment(&error) {
            None => {
                // The bundle may be active in all but the partitions that rejected it.
                if let Some(deployed) = in_error(&error) {
                    warn(&deployed, shown.as_deref());
                }
                return Err(error.into());
            }
            Some(deployed) => {
                warn(&deployed, shown.as_deref());
                wait_for_backfill(&client, &at, &deployed.hash, |b| print::error_line(b)).await?;
                rolled_out(&client, &at, call, &deployed.hash).await?;
                deployed
            }
        },
    };
    match output {
        Output::Json => print::json(&deployed),
        Output::Text => {
            print::line(bundle::describe(&deployed));
            Ok(())
        }
    }
}

/// Sends a deployment, and again if a restart loses its response. The inner result is the response.
async fn send(
    client: &AdminClient,
    at: &Endpoint,
    call: Deploy,
    accepted: Accepted,
) -> Result<Result<Deployed, AdminError>, Failure> {
    let attempt = async |call: &Deploy| {
        let request = requests::Accepting(requests::Deploy, accepted);
        match post_at_leader(client, at, &request, call).await {
            Err(error @ (AdminError::Unreachable { .. } | AdminError::Garbled { .. })) => {
                Err(error)
            }
            response => Ok(response),
        }
    };
    let before = requests::GetDeployment.send(client, at, &()).await;
    let before = match (attempt(&call).await, before) {
        (Err(_), Ok(before)) => before.map(newest),
        (response, _) => return Ok(response?),
    };
    let hash = hex::encode(Sha256::digest(&call.source));
    poll::again(Duration::ZERO, async || {
        let mut call = call.clone();
        if let Some(active) = requests::GetDeployment.send(client, at, &()).await? {
            let newest = newest(active);
            if newest.1 != hash && Some(&newest) != before.as_ref() {
                return Err(Failure::here("superseded by another deployment"));
            }
            // The precondition keeps the repeated request from undoing a later deployment.
            call.fence.deployment = Some(newest.0);
        }
        match attempt(&call).await? {
            Err(error) if poll::is_transient(&error) && in_error(&error).is_none() => {
                Err(error.into())
            }
            // The newer deployment may be an earlier attempt that came late, so look again.
            Err(error) if error.code() == Some(code::STALE_DEPLOYMENT) => {
                let mut failure = Failure::from(error);
                failure.is_transient = true;
                Err(failure)
            }
            response => Ok(response),
        }
    })
    .await
}

/// The revision and the hash of the last deployment, which may be a running or a failed build.
fn newest(active: ActiveDeployment) -> (Revision, String) {
    let begun = active.build.map(|build| (build.since, build.hash));
    let failed = active
        .failed_build
        .map(|failed| (failed.revision, failed.hash));
    begun
        .into_iter()
        .chain(failed)
        .fold((active.revision, active.hash), Ord::max)
}

/// Asks only if the bundle builds or migrates something, so that other deployments take no longer.
async fn show_growth(client: &AdminClient, at: &Endpoint, source: &str, manifest: &Manifest) {
    let Ok(Some(active)) = requests::GetDeployment.send(client, at, &()).await else {
        return;
    };
    let builds = |difference: &Difference| difference.impact == Impact::NeedsBuild;
    if compare(&active.manifest, manifest).iter().any(builds)
        || active.manifest.migrations != manifest.migrations
    {
        let growth = crate::growth::predict(client, at, source).await;
        growth.lines().into_iter().for_each(print::error_line);
    }
}

/// Prints the warnings of a deployment whose rollout may wait or fail, except the one `shown` before.
fn warn(deployed: &Deployed, shown: Option<&str>) {
    let warnings = deployed.changes.iter().filter(|c| c.starts_with(WARNING));
    let new = warnings.filter(|warning| warning.strip_prefix(WARNING) != shown);
    new.for_each(print::error_line);
}

/// Waits until the named partitions have accepted or rejected the bundle that `_` runs.
async fn rolled_out(
    client: &AdminClient,
    at: &Endpoint,
    mut call: Deploy,
    hash: &str,
) -> Result<(), Failure> {
    if requests::GetReport
        .send(client, at, &())
        .await?
        .partitioning
        .unwrap_or_default()
        == Default::default()
    {
        return Ok(());
    }
    // The precondition keeps the repeated request from undoing a later deployment.
    let active = requests::GetDeployment
        .send(client, at, &())
        .await?
        .filter(|active| active.hash == hash);
    call.fence.deployment = Some(
        active
            .ok_or_else(|| Failure::here("superseded by another deployment"))?
            .revision,
    );
    let is_done = async || match post_at_leader(client, at, &requests::Deploy, &call).await {
        Err(AdminError::Refused(problem)) if problem.code == code::BUILDING => {
            print::error_line(problem.detail.split(';').next().unwrap_or_default());
            Ok(false)
        }
        result => result.map(|_| true),
    };
    while !poll::again(Duration::ZERO, &is_done).await? {}
    Ok(())
}

/// The pending deployment in a `building` error.
pub(crate) fn pending_deployment(error: &AdminError) -> Option<Deployed> {
    in_error(error).filter(|_| error.code() == Some(code::BUILDING))
}

/// The deployment that has taken place or begun despite an error.
fn in_error(error: &AdminError) -> Option<Deployed> {
    match error {
        AdminError::Refused(problem) => serde_json::from_value(problem.data.clone()?).ok(),
        _ => None,
    }
}

/// Shows the progress of this bundle's backfill until the bundle is active.
pub(crate) async fn wait_for_backfill(
    client: &AdminClient,
    at: &Endpoint,
    hash: &str,
    mut on_progress: impl FnMut(&BuildInfo),
) -> Result<(), Failure> {
    let mut pause = Duration::ZERO;
    loop {
        let found = poll::again(pause, async || {
            requests::GetDeployment.send(client, at, &()).await
        })
        .await?;
        let found = found.ok_or_else(|| Failure::here("no deployment is active"))?;
        match (found.build, found.failed_build) {
            (Some(build), _) if build.hash == hash && build.stage.is_none() => on_progress(&build),
            _ if found.hash == hash => return Ok(()),
            (None, Some(failed)) if failed.hash == hash => {
                return Err(Failure::here(format!(
                    "the build failed and the previous deployment remains active: {}",
                    failed.why
                )));
            }
            _ => return Err(Failure::here("superseded by another deployment")),
        }
        pause = POLL_INTERVAL;
    }
}

/// Sends a request to the given node or, if it does not lead, to the leader that it names.
pub(crate) async fn post_at_leader<R: Request>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    call: &R::Body,
) -> Result<R::Response, AdminError> {
    let refused = match post(client, at, request, call).await {
        Err(error) if error.code() == Some(code::NOT_LEADER) => error,
        other => return other,
    };
    let report = requests::GetReport.send(client, at, &()).await?;
    let leader = report.leader.zip(report.configuration);
    let address = leader.and_then(|(id, configuration)| configuration.members.get(&id).cloned());
    match address.as_deref().and_then(admin_url) {
        Some(leader) => post(client, &leader, request, call).await,
        None => Err(refused),
    }
}

/// Sends a deployment request, and repeats it while the partitions are being read.
pub(crate) async fn post<R: Request>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    body: &R::Body,
) -> Result<R::Response, AdminError> {
    loop {
        match request.send(client, at, body).await {
            Err(AdminError::Refused(problem))
                if problem.code == code::BUILDING && problem.data.is_none() =>
            {
                print::error_line(problem.detail.split(';').next().unwrap_or_default());
            }
            result => return result,
        }
    }
}

pub(super) async fn prepare_stop(at: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = at.client()?;
    with_spinner(
        "transferring leadership",
        requests::PrepareStop.send(&client, &at, &()),
    )
    .await?;
    match output {
        Output::Json => print::json(&serde_json::json!({ "safeToStop": true })),
        Output::Text => {
            print::line(format_args!(
                "{} is not the leader and is marked not ready; it can be stopped",
                at.0
            ));
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use flower_api::wire::Problem;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn follows_a_backfill_across_a_node_restart() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = Endpoint(format!("http://{}", listener.local_addr().unwrap()));
        let starts = Problem::new(503, "not-ready", "t", "it is opening its data").retryable();
        let active = ActiveDeployment {
            hash: "h".into(),
            revision: flower_api::Revision(1),
            managed_by: None,
            manifest: flower_api::manifest::Manifest::default(),
            dormant: Default::default(),
            previous: None,
            build: None,
            failed_build: None,
        };
        let node = async {
            drop(listener.accept().await.unwrap());
            let mut open = Vec::new();
            for (status, body) in [
                (503, serde_json::to_string(&starts).unwrap()),
                (200, serde_json::to_string(&active).unwrap()),
            ] {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
                let length = body.len();
                let head = format!("HTTP/1.1 {status} x\r\nconnection: close\r\n");
                let response = format!("{head}content-length: {length}\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
                open.push(stream);
            }
            open
        };
        let client = AdminClient::default();
        let (result, _) = tokio::join!(wait_for_backfill(&client, &at, "h", |_| {}), node);
        result.unwrap();
    }
}
