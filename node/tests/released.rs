//! Data written by released versions opens without loss.
//!
//! Each folder here holds an application as one release stored it: the data directory of a single
//! member, killed with entries past its last checkpoint; an export and, after the first release, a
//! backup archive of the same state; and the expected results. From f759853 on, it also holds the
//! file store, and the `keys` of the archive, which protect nothing else.
//!
//! `ae76e98/three.tar.gz` has the directories of three members, for `three`.
//! `encrypted.tar.gz` is an archive in the first encrypted format, with its keys, for
//! `backup_tls::encryption`. Never regenerate these files.

mod archive;
mod features;
mod level_five;
mod sample;
#[cfg(target_os = "linux")]
mod three;

use std::{collections::BTreeMap, ops::Bound::Unbounded, path::Path, sync::Arc};

use flower_engine::{Direction, Space, View};
use flower_store::{RealDisk, State};
use serde_json::json;

use crate::{common, support::quick};
use sample::{
    AE76E98, C5342E0, DDBD74A, F759853, LEVEL_FIVE, Sample, V5B47ADB, V26CF4D7, V83964B5, admin,
};

const SAMPLES: [Sample; 7] = [
    AE76E98, V26CF4D7, DDBD74A, F759853, V5B47ADB, V83964B5, C5342E0,
];

#[tokio::test(flavor = "multi_thread")]
async fn a_released_data_directory_opens() {
    for sample in SAMPLES {
        let node = sample.open(quick()).await;
        sample.check_queries(&node.http, |_| true).await;
        sample.check_retry(&node.http).await;
        node.running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_export_imports() {
    for sample in SAMPLES {
        let node = sample.import(quick()).await;
        let exported = |partition: &str| partition == "_";
        sample.check_queries(&node.http, exported).await;
        sample.check_retry(&node.http).await;
        node.running.stop().await.unwrap();
    }
}

#[test]
fn a_released_data_directory_is_served_at_another_address() {
    for sample in SAMPLES {
        let dir = tempfile::tempdir().unwrap();
        sample.unpack_into("data", &dir.path().join("moved"));
        sample.check_process(&common::Node::start(dir.path(), "moved", &[]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_state_file_has_page_checksums_and_passes_a_scrub() {
    for sample in SAMPLES {
        let node = sample.open(quick()).await;
        let integrity = admin(&node, &["scrub"]);
        assert_eq!(integrity["checksums"], true);
        node.running.stop().await.unwrap();
    }
}

#[test]
fn released_page_checksums_are_verified_and_not_rebuilt() {
    for sample in LEVEL_FIVE {
        let dir = sample.unpack("data");
        let file = dir.path().join("state.redb.checksums");
        let checksums = std::fs::read(&file).unwrap();
        std::fs::write(file, Vec::from_iter(checksums.iter().map(|byte| !byte))).unwrap();
        let disk = Arc::new(RealDisk::open(dir.path()).unwrap());
        let Err(error) = State::open(disk, 1 << 20, 0) else {
            panic!("the state file opened with wrong checksums");
        };
        let advice = "delete state.redb.checksums";
        assert!(error.to_string().contains(advice), "{error}");
    }
}

#[test]
fn the_salvage_of_a_file_without_checksums_names_its_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("node");
    DDBD74A.unpack_into("data", &data);
    let mut bytes = std::fs::read(data.join("state.redb")).unwrap();
    let text = br#""cents":1"#;
    for at in 0..bytes.len() - text.len() {
        if bytes[at..].starts_with(text) {
            bytes[at + text.len() - 1] = b'9';
        }
    }
    std::fs::write(data.join("state.redb"), bytes).unwrap();
    let node = common::Node::start(dir.path(), "node", &[]);
    node.report("it finds the damage", |report| {
        report.damage().is_some_and(|damage| !damage.serving)
    });
    let export = format!("export --salvage {}", dir.path().join("out").display());
    node.fails(&export, "--partition NAME: _, acme");
    node.ok(&format!("{export} --partition acme"));
}

#[test]
fn the_partitions_of_a_release_without_quotas_are_measured_and_limited() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("node");
    V26CF4D7.unpack_into("data", &data);
    let mut node = common::Node::start(dir.path(), "node", &[]);
    node.report("it is ready", |report| report.ready);
    let listed = common::eventually("the partitions are measured", || {
        let list = node.ok("partition list");
        let rows = list["partitions"].as_array().unwrap().iter();
        rows.map(|row| {
            Some((
                row["name"].as_str()?.into(),
                row["usage"]["storedBytes"].as_u64()?,
            ))
        })
        .collect::<Option<BTreeMap<String, u64>>>()
    });
    assert_eq!(node.stop(), Some(0));
    assert_eq!(listed, sizes(&data));

    node.restart(&[]);
    node.report("it is ready", |report| report.ready);
    let (name, bytes) = listed.iter().find(|(name, _)| *name != "_").unwrap();
    common::eventually("it is measured again", || {
        let set = node.ok(&format!("partition quota {name} --stored-bytes {bytes}"));
        (set["usage"]["storedBytes"] == *bytes).then_some(())
    });
    let sale = json!({ "receipt": "new", "shop": "new", "cents": 1 });
    node.fails(
        &format!("call sell {sale} --partition {name}"),
        "storage-quota-exceeded",
    );
}

/// The stored bytes of each partition in a data directory, by reading all of its records.
fn sizes(dir: &Path) -> BTreeMap<String, u64> {
    let disk = Arc::new(RealDisk::open(dir).unwrap());
    let (state, _) = State::open(disk, 1 << 20, 0).unwrap();
    let mut sizes = BTreeMap::new();
    for space in [Space::Data, Space::Index, Space::Readers, Space::Cells] {
        let add = &mut |key: &[u8], value: &[u8]| {
            let name = String::from_utf8_lossy(key.split(|byte| *byte == 0).next().unwrap());
            *sizes.entry(name.into_owned()).or_default() += (key.len() + value.len()) as u64;
            true
        };
        let scanned = state
            .view()
            .scan(space, Unbounded, Unbounded, Direction::Forward, add);
        scanned.unwrap();
    }
    sizes
}
