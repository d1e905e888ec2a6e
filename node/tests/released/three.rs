//! Three members of the first release, at feature level 0 and with plain files, all start with this
//! one. They were killed with `c` behind. One test does everything, since their addresses are stored.

use flower_api::{capacity::StorageFormat, features::FeatureLevel, report::Report};
use serde_json::{Value, json};

use super::sample::AE76E98;
use crate::common::{self, Node, eventually, group::leader};

const HOSTS: [(&str, &str); 3] = [
    ("a", "127.77.0.1"),
    ("b", "127.77.0.2"),
    ("c", "127.77.0.3"),
];
const BASE_PORT: u16 = 17700;

fn balances(node: &Node) -> Value {
    common::json(&["query", "balances", "--url", &node.client()])["result"].take()
}

fn level(report: &Report) -> FeatureLevel {
    FeatureLevel(report.feature_levels.map_or(0, |levels| levels.current))
}

#[test]
fn a_released_group_keeps_its_data_and_rises_once_all_members_run() {
    let dir = AE76E98.unpack("three");
    let mut nodes = HOSTS.map(|(name, host)| Node::at(host, BASE_PORT, dir.path().join(name)));
    nodes[0].restart(&[]);
    nodes[1].restart(&["--storage-format", "dense"]);
    let first = &nodes[leader(&nodes, &[0, 1])];
    assert_eq!(balances(first), json!([1_000_000, 7]));
    common::json(&["call", "raise", "--url", &first.client()]);
    for (node, format) in nodes
        .iter()
        .zip([StorageFormat::Plain, StorageFormat::Dense])
    {
        let report = node.report("it is ready", |report| report.ready);
        assert_eq!(report.resources.unwrap().storage_format, Some(format));
        assert_eq!(level(&report), FeatureLevel::BASE, "c might be older");
        assert!(report.integrity.unwrap().checksums);
    }

    // A bit has flipped in the file of `c` before it got checksums.
    crate::damage::flip(&dir.path().join("c"), &[50]);
    nodes[2].restart(&[]);
    let report = nodes[2].report("it finds the damage", |report| report.damage().is_some());
    assert!(!report.ready && !report.damage().unwrap().serving);
    for node in &nodes[..2] {
        node.report("it has risen", |report| {
            level(report) == FeatureLevel::BASELINE
        });
        eventually("it has the write", || {
            (balances(node) == json!([1_000_001, 8])).then_some(())
        });
    }
}
