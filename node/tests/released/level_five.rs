//! The records of feature level 5, as f759853 wrote them, still take effect: its file, expiring row
//! and finished step. Each is checked in the data directory, the archive and the export.

use flower_api::{
    ClusterId, GroupId,
    admin::{AdminApi, Bootstrap},
};
use serde_json::{Value, json};

use super::sample::{DUE_MS, F759853, Sample, admin, file_url, records, rows, until_ready};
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

const SOURCES: [Source; 3] = [Source::Data, Source::Archive, Source::Export];

impl Source {
    /// Starts a node with that state, whose clock stands at `now_ms`.
    async fn open(self, now_ms: u64) -> TestNode {
        let sample = Sample { now_ms, ..F759853 };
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
    let exported = records(&F759853.file("export.ndjson"), "row");
    for source in SOURCES {
        let node = source.open(F759853.now_ms).await;
        let found = rows(&node, "_");
        assert_eq!(found.len(), exported.len(), "{source:?}");
        for (row, expected) in found.iter().zip(&exported) {
            assert_eq!(row, expected, "{source:?}");
        }
        node.running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_expires_at_its_time() {
    for source in SOURCES {
        let node = source.open(DUE_MS).await;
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
    // The job's next error shows the step's result, which differs if the step runs again.
    let app = F759853
        .source()
        .replace("quoted 🌸", "repeated")
        .replace("await ctx.step", "const quote = await ctx.step")
        .replace(r#""not yet""#, "quote");
    for source in SOURCES {
        let node = source.open(F759853.now_ms).await;
        node.http.deploy(&app).await.ok();
        admin(&node, &["queues", "retry", "settle", "--key", "settle"]);
        let error = common::eventually("the job fails again", || {
            settle_error(&node).filter(|error| error != "Error: not yet")
        });
        assert_eq!(error, "Error: quoted 🌸", "{source:?}");
        node.running.stop().await.unwrap();
    }
}

/// Forms a cluster of one process, and imports the sample's export.
fn import(node: &common::Node) {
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
    wait(node.admin_client().bootstrap(&admin, &call)).unwrap();
    let file = F759853.file("export.ndjson");
    common::json(&["import", file.to_str().unwrap(), "--admin-url", &admin.0]);
}

#[test]
fn a_file_downloads_from_the_released_store() {
    for source in SOURCES {
        let store = F759853.unpack("files");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("node");
        match source {
            Source::Data => F759853.unpack_into("data", &data),
            Source::Archive => {
                F759853.restore(F759853.unpack("archive").path(), &data, &[]);
            }
            Source::Export => {}
        }
        let url = file_url(store.path());
        let node = common::Node::start(dir.path(), "node", &["--files-url", &url]);
        if matches!(source, Source::Export) {
            import(&node);
        }
        node.report("it is ready", |report| report.ready);
        let swept = node.ok("files sweep");
        for (count, expected) in [("files", 1), ("missing", 0), ("unused", 0), ("deleted", 0)] {
            assert_eq!(swept[count], expected, "{source:?}: {swept}");
        }

        let address = |port: u16| std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let http = Http::new(address(node.base), address(node.base + 2), false);
        let file = wait(http.get("/v1/p/_/files/scans/00000000000f0000"));
        assert_eq!(file.body, r#"{"scanned": "\ud83c\udf38"}"#, "{source:?}");
    }
}
