//! The speed of work that reads the whole state file, starting with an empty file cache.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use flower_api::admin::{AddLearner, Preconditions};
use flower_api::{request::Request as _, requests};
use http::Method;

use super::servers::Servers;
use crate::host::volume::{Speed, Volume};
use crate::http::{Route, http2, metrics::Metrics};
use crate::options::Options;
use crate::report::{Metric, Values};
use crate::systems::Group;
use crate::systems::flower::admin::{Loopback, endpoint, report};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Times `work`, which returns the bytes that it has delivered.
async fn measure(volume: &Volume, work: impl Future<Output = Result<f64>>) -> Result<Values> {
    volume.evict(Speed::Basic)?;
    let before = volume.traffic()?;
    let start = Instant::now();
    let delivered = work.await?;
    let seconds = start.elapsed().as_secs_f64();
    let read = volume.traffic()?.since(before).read_bytes;
    Ok(Values::from([
        (Metric::ReadMbPerSecond, read / 1e6 / seconds),
        (Metric::DeliveredMbPerSecond, delivered / 1e6 / seconds),
    ]))
}

/// Receives an export for `duration`, or to its end.
pub async fn export(servers: &Servers, duration: Duration) -> Result<Values> {
    let port = servers.group.admin_ports[0];
    measure(&servers.volumes[0], receive_export(port, duration)).await
}

async fn receive_export(port: u16, duration: Duration) -> Result<f64> {
    let end = tokio::time::Instant::now() + duration;
    let mut connection = http2::Connection::open(port).await?;
    let route = Route::new(Method::GET, "/v1/admin/export", &[]);
    let response = connection.start(&route, None, Bytes::new()).await?;
    let status = response.status();
    ensure!(status.is_success(), "the export was refused with {status}");
    let mut body = response.into_body();
    let mut bytes = 0;
    // The last line is short, but it can begin in the chunk before the last.
    let mut last_chunks = [Bytes::new(), Bytes::new()];
    while let Ok(chunk) = tokio::time::timeout_at(end, http2::chunk(&mut body)).await {
        let Some(chunk) = chunk? else {
            let tail = String::from_utf8_lossy(&last_chunks.concat()).into_owned();
            let line = tail.lines().last().unwrap_or_default();
            ensure!(
                line.starts_with(r#"{"end":"#),
                "the export ended with {line}"
            );
            break;
        };
        bytes += chunk.len();
        if !chunk.is_empty() {
            last_chunks.swap(0, 1);
            last_chunks[1] = chunk;
        }
    }
    Ok(bytes as f64)
}

/// Sends a snapshot for `duration`, or to its end. The new member's own disk is no limit.
pub async fn snapshot(
    options: &Options,
    servers: &mut Servers,
    duration: Duration,
) -> Result<Values> {
    servers.start_flower(options).await?;
    let group = &servers.group;
    let member = async || {
        let identity = report(group.admin_ports[1]).await?.identity;
        identity.member.context("it has no member id")
    };
    let configuration = report(group.admin_ports[0]).await?.configuration;
    let learner = AddLearner {
        fence: Preconditions {
            configuration: configuration.map(|known| known.version),
            ..Preconditions::default()
        },
        member: group.wait("the new member", member).await?,
        address: group.peers[1].clone(),
    };
    let transfer = async {
        let end = Instant::now() + duration;
        let leader = endpoint(group.admin_ports[0]);
        requests::AddLearner
            .send(&Loopback, &leader, &learner)
            .await?;
        follow_transfer(group, end).await
    };
    measure(&servers.volumes[0], transfer).await
}

/// The bytes that the first node has sent to the second by `end`, or when that has installed them.
async fn follow_transfer(group: &Group, end: Instant) -> Result<f64> {
    let mut sent = None;
    while Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        if report(group.admin_ports[1]).await?.images_received > 0 {
            let metrics = Metrics::scrape(group.admin_ports[1]).await?;
            return metrics.get("flower_image_bytes");
        }
        let followers = report(group.admin_ports[0]).await?.followers;
        if let Some(progress) = followers.iter().find_map(|follower| follower.image) {
            ensure!(
                sent <= Some(progress.sent_bytes),
                "the transfer started again"
            );
            sent = Some(progress.sent_bytes);
        }
    }
    Ok(sent.context("the new member was sent no snapshot")? as f64)
}
