//! The records of feature level 5, as releases wrote them, still take effect: a file, an expiring row
//! and a finished step. Each is checked in the data directory, the archive and the export.

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{ClusterId, GroupId, admin::Bootstrap};
use serde_json::{Value, json};

use super::sample::{DUE_MS, LEVEL_FIVE, Sample, admin, file_url, records, rows, until_ready};
use crate::{
    common::{self, group::wait},
    support::{Http, TestNode, no_preconditions, quick, until},
};

/// Where a node gets the sample's state.
#[derive(Debug, Clone, Copy)]
enum Source {
    Data,
    Archive,
    Export,
}

/// Every sample with every source.
fn cases() -> impl Iterator<Item = (Sample, Source)> {
    let sources = [Source::Data, Source::Archive, Source::Export];
    LEVEL_FIVE
        .into_iter()
        .flat_map(move |sample| sources.map(|source| (sample, source)))
}

impl Source {
    /// Starts a node with that state.
    async fn open(self, sample: Sample) -> TestNode {
        match self {
            Self::Data => sample.open(quick()).await,
            Self::Archive => {
                let dir = tempfile::tempdir().unwrap();
                sample.restore(sample.unpack("archive").path(), dir.path(), &[]);
                let node = sample.start(dir, quick()).await;
                until_ready(&node).await;
                node
            }
            Self::Export => sample.import(quick()).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_row_and_job_is_as_the_release_exported_it() {
    for (sample, source) in cases() {
        let exported = records(&sample.file("export.ndjson"), "row");
        let node = source.open(sample).await;
        let found = rows(&node, "_");
        assert_eq!(found.len(), exported.len(), "{sample:?}, {source:?}");
        for (row, expected) in found.iter().zip(&exported) {
            assert_eq!(row, expected, "{sample:?}, {source:?}");
        }
        node.running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_expires_at_its_time() {
    for (sample, source) in cases() {
        let node = source
            .open(Sample {
                now_ms: DUE_MS,
                ..sample
            })
            .await;
        until(&format!("the offer from {source:?} expires"), async || {
            let extras = node.http.query("extras", "fresh", json!({})).await.ok();
            extras["offers"] == json!([])
        })
        .await;
        node.running.stop().await.unwrap();
    }
}

/// The first line of the last error of the job `settle`.
fn settle_error(node: &TestNode) -> Option<String> {
    let is_job = |row: &Value| row["table"] == "__queue_settle";
    let job = rows(node, "_").into_iter().find(is_job)?;
    Some(job["value"]["error"].as_str()?.lines().next()?.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_job_gets_the_stored_result_of_its_step() {
    for (sample, source) in cases() {
        // The job's next error shows the step's result, which differs if the step runs again.
        let app = sample
            .source()
            .replace("quoted 🌸", "repeated")
            .replace("await ctx.step", "const quote = await ctx.step")
            .replace(r#""not yet""#, "quote");
        let node = source.open(sample).await;
        node.http.deploy(&app).await.ok();
        admin(&node, &["queues", "retry", "settle", "--key", "settle"]);
        let error = common::eventually("the job fails again", || {
            settle_error(&node).filter(|error| error != "Error: not yet")
        });
        assert_eq!(error, "Error: quoted 🌸", "{sample:?}, {source:?}");
        node.running.stop().await.unwrap();
    }
}

/// Forms a cluster of one process, and imports the sample's export.
fn import(sample: Sample, node: &common::Node) {
    let report = node.report("it has started", |report| report.identity.member.is_some());
    let call = Bootstrap {
        fence: no_preconditions(),
        cluster: ClusterId("imported".into()),
        group: GroupId(0),
        member: report.identity.member.unwrap(),
        address: node.peer(),
        size: 1,
    };
    let admin = node.admin();
    wait(requests::Bootstrap.send(&node.admin_client(), &admin, &call)).unwrap();
    let file = sample.file("export.ndjson");
    common::json(&["import", file.to_str().unwrap(), "--admin-url", &admin.0]);
}

#[test]
fn a_file_downloads_from_the_released_store() {
    for (sample, source) in cases() {
        let store = sample.unpack("files");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("node");
        match source {
            Source::Data => sample.unpack_into("data", &data),
            Source::Archive => {
                sample.restore(sample.unpack("archive").path(), &data, &[]);
            }
            Source::Export => {}
        }
        let url = file_url(store.path());
        let node = common::Node::start(dir.path(), "node", &["--files-url", &url]);
        if matches!(source, Source::Export) {
            import(sample, &node);
        }
        node.report("it is ready", |report| report.ready);
        let swept = node.ok("files sweep");
        for (count, expected) in [("files", 1), ("missing", 0), ("unused", 0), ("deleted", 0)] {
            assert_eq!(swept[count], expected, "{sample:?}, {source:?}: {swept}");
        }

        let address = |port: u16| std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let http = Http::new(address(node.base), address(node.base + 2), false);
        let exported = records(&sample.file("export.ndjson"), "row");
        let scan = exported.iter().find(|row| row["table"] == "scans").unwrap();
        let path = format!("/v1/p/_/files/scans/{}", scan["id"].as_str().unwrap());
        let file = wait(http.get(&path));
        assert_eq!(
            file.body, r#"{"scanned": "\ud83c\udf38"}"#,
            "{sample:?}, {source:?}"
        );
    }
}
