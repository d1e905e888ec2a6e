//! Restores of a partition from the archives of earlier clusters and stores, and of an encrypted
//! group into its cluster.

use flower_api::request::Request;
use flower_api::requests;
use serde_json::{Value, from_value, json};
use std::{
    fs::{self, File},
    time::{Duration, SystemTime},
};

use super::{
    backup::{archived, finished},
    call_in,
    common::{
        self, Node,
        group::{leads, wait},
    },
    encryption::{NEW, OLD, is_blocked, needs, strs},
    groups::{Site, bootstrap, register},
    in_place::{add, assert_rolled_back, now, restore, restore_fails},
    send,
    tenants::{cluster, count, deploy, form},
    tls::write,
};

/// A site with the key files `old`, `next` and `both`.
fn site() -> Site {
    let site = Site::new();
    write(site.0.path(), "old", OLD[0]);
    write(site.0.path(), "next", NEW[0]);
    write(site.0.path(), "both", &[NEW[0], OLD[0]].join("\n"));
    site
}

fn url(site: &Site, store: &str) -> String {
    format!("file://{}", site.path(store))
}

fn settings(site: &Site, group: usize, store: &str, keys: Option<&str>) -> Vec<String> {
    let mut settings = Vec::from(site.settings(group));
    settings.retain(|flag| !flag.starts_with("--backup-url"));
    settings.push(format!("--backup-url={}", url(site, store)));
    settings.push(format!("--files-url={}", url(site, "files")));
    settings.extend(keys.map(|keys| format!("--backup-keys-file={}", site.path(keys))));
    settings
}

fn start(site: &Site, name: &str, store: &str, keys: &str) -> [Node; 2] {
    [0, 1].map(|group| {
        let settings = settings(site, group, store, Some(keys));
        let mut node = Node::start(site.0.path(), &format!("{name}{group}"), &strs(&settings));
        node.ca_file = Some(site.path("tls/ca.crt").into());
        node
    })
}

/// Stops a group, and ages its last upload so that no restore waits for another.
fn stop(site: &Site, node: &mut Node, store: &str) {
    let identity = archived(node).identity;
    node.stop();
    let (cluster, group) = (identity.cluster.unwrap(), identity.group);
    let head = File::open(site.path(&format!("{store}/{cluster}/g{group}/r0/head.json")));
    let earlier = SystemTime::now() - Duration::from_secs(60);
    head.unwrap().set_modified(earlier).unwrap();
}

/// Restores the cluster `name` from the store `archive`.
fn recover(site: &Site, nodes: &[Node], name: &str, source: &str, target: &Value) {
    for node in nodes {
        let call = json!({
            "bootstrap": bootstrap(node, name), "source": source, "groups": nodes.len(), "target": target,
            "store": { "url": site.archive(), "keysFile": site.path("old") },
        });
        let call = from_value(call).unwrap();
        let job = finished(|| {
            wait(requests::Restore.send(&node.admin_client(), &node.admin(), &call)).unwrap()
        });
        assert_eq!(job.error, None);
        leads(node);
    }
    if let [first, second] = nodes {
        register([first, second]).unwrap();
    }
    nodes.iter().for_each(|node| drop(archived(node)));
}

/// The times of the first two generations, named after the number of rows in `acme`.
struct Times {
    two: String,
    /// After the point that the second generation was restored to.
    four: String,
    thirteen: String,
    /// After the second generation has stopped.
    fourteen: String,
}

/// `live` is restored as `second`, which encrypts. That is restored as `third`, which has another
/// store and another key.
fn three_generations(site: &Site) -> ([Node; 2], Times) {
    let mut live = cluster(site);
    let two = now();
    add(&live[0], "acme", None);
    let fork: jiff::Timestamp = now().parse().unwrap();
    add(&live[0], "acme", None);
    let four = now();
    add(&live[0], "acme", None);
    live.iter_mut().for_each(|node| stop(site, node, "archive"));

    let mut second = start(site, "second", "archive", "old");
    recover(
        site,
        &second,
        "second",
        "live",
        &json!({ "timeMs": fork.as_millisecond() }),
    );
    site.run(&second[0], &["partition", "move", "acme", "--group=0"]);
    for _ in 0..10 {
        add(&second[0], "acme", None);
    }
    let thirteen = now();
    add(&second[0], "acme", None);
    second
        .iter_mut()
        .for_each(|node| stop(site, node, "archive"));
    let fourteen = now();

    let third = start(site, "third", "moved", "next");
    recover(site, &third, "third", "second", &json!("latest"));
    (
        third,
        Times {
            two,
            four,
            thirteen,
            fourteen,
        },
    )
}

#[test]
fn a_partition_goes_back_through_restores_but_not_into_another_history() {
    let site = site();
    let (nodes, times) = three_generations(&site);
    let node = &nodes[0];
    deploy(
        &site,
        node,
        false,
        "export const version = query({ args: {} }, () => 3);",
    );
    let last_id = add(node, "acme", Some("last"));
    let (from, keys) = (site.archive(), site.path("old"));
    let earlier = ["--from", &from, "--keys-file", &keys];
    let at = |time: &str, more: &[&str]| {
        let flags = [&["--time", time], &earlier[..], more].concat();
        Vec::from_iter(flags.into_iter().map(str::to_owned))
    };
    let refused = |flags: Vec<String>, reason| restore_fails(&site, node, &strs(&flags), reason);

    let no_store = ["--time", &times.thirteen, "--id=no-store"];
    restore_fails(
        &site,
        node,
        &no_store,
        "no archive of cluster second was found",
    );
    let no_key = ["--time", &times.thirteen, "--id=no-key", "--from", &from];
    restore_fails(&site, node, &no_key, &format!("needs key {}", OLD[1]));
    refused(at(&times.four, &[]), "name live with --source");
    refused(at(&times.four, &["--source=other"]), "not known to descend");
    refused(
        at("2020-01-01T00:00:00Z", &[]),
        "outside the recoverable window",
    );
    assert_eq!(count(node, "acme"), 15);

    for (flags, rows, warning) in [
        (at(&times.thirteen, &[]), 13, None),
        (
            at(&times.fourteen, &[]),
            14,
            Some("the archive of cluster second ends"),
        ),
        (
            at(&times.four, &["--source=live"]),
            4,
            Some("not encrypted"),
        ),
        (at(&times.two, &[]), 2, Some("not encrypted")),
    ] {
        let warnings = restore(&site, node, &strs(&flags))["warnings"].to_string();
        assert!(warnings.contains(warning.unwrap_or("null")), "{warnings}");
        assert_eq!(count(node, "acme"), rows);
    }
    assert_eq!(call_in(node, "acme/q/version", &json!({}), None), 3);
    assert_rolled_back(node, "last");
    assert!(
        add(node, "acme", None).as_str() > last_id.as_str(),
        "ids are not reused"
    );
    restore(&site, node, &["--undo"]);

    fs::remove_dir_all(site.path("archive/live")).unwrap();
    refused(
        at(&times.two, &["--id=gone"]),
        "no archive of cluster live was found",
    );
    assert_eq!(count(node, "acme"), 4);
}

#[test]
fn a_partition_with_files_goes_back_to_a_source_with_fewer_groups() {
    const FILES: &str = r#"
import { files } from "@flower/sdk";
files("scans", { maxBytes: 100 });
"#;
    let site = site();
    let [mut live, _] = start(&site, "live", "archive", "old");
    form(&live);
    deploy(&site, &live, false, FILES);
    site.run(&live, &["partition", "create", "acme"]);
    add(&live, "acme", None);
    let upload = send(&live, "acme/files/scans", &json!("bytes"), None);
    assert!(upload.status.is_success(), "{upload:?}");
    archived(&live);
    let before = now();
    add(&live, "acme", None);
    stop(&site, &mut live, "archive");

    let nodes = start(&site, "second", "archive", "both");
    recover(&site, &nodes[..1], "second", "live", &json!("latest"));
    let call = from_value(bootstrap(&nodes[1], "second")).unwrap();
    wait(requests::Bootstrap.send(&nodes[1].admin_client(), &nodes[1].admin(), &call)).unwrap();
    register(nodes.each_ref()).unwrap();
    site.run(&nodes[0], &["partition", "move", "acme", "--group=1"]);
    let restored = restore(&site, &nodes[0], &["--time", &before]);
    assert!(
        restored["warnings"][0]
            .to_string()
            .contains("flower files check"),
        "{restored}"
    );
    assert_eq!(count(&nodes[0], "acme"), 1);
    let checked = site.run(&nodes[0], &["files", "check"]);
    assert_eq!(
        [&checked["files"], &checked["missing"]],
        [1, 0],
        "{checked}"
    );
}

/// An encrypted cluster with one row in the partition `acme` of group 1.
fn encrypted_cluster(site: &Site, name: &str, store: &str) -> [Node; 2] {
    let nodes = start(site, name, store, "old");
    nodes.iter().for_each(form);
    register(nodes.each_ref()).unwrap();
    deploy(site, &nodes[0], false, "");
    site.run(&nodes[0], &["partition", "create", "acme", "--group=1"]);
    add(&nodes[0], "acme", None);
    nodes.iter().for_each(|node| drop(archived(node)));
    nodes
}

#[test]
fn a_partition_goes_back_to_a_previous_store_but_not_to_that_of_a_namesake() {
    let site = site();
    let mut namesake = encrypted_cluster(&site, "namesake", "foreign");
    let mut nodes = encrypted_cluster(&site, "node", "archive");
    let before = now();
    add(&nodes[0], "acme", None);
    namesake
        .iter_mut()
        .for_each(|node| stop(&site, node, "foreign"));
    for (group, node) in nodes.iter_mut().enumerate() {
        stop(&site, node, "archive");
        node.restart(&strs(&settings(&site, group, "moved", Some("both"))));
        archived(node);
    }
    let (node, foreign) = (&nodes[0], url(&site, "foreign"));
    assert_eq!(count(node, "acme"), 2);
    for (more, reason) in [
        (&["--id=own"][..], "outside the recoverable window"),
        (
            &["--id=foreign", "--from", &foreign],
            "belongs to another cluster",
        ),
        (&["--from", "ftp://host"], "must be s3://"),
    ] {
        restore_fails(&site, node, &[&["--time", &before], more].concat(), reason);
    }
    restore(&site, node, &["--time", &before, "--from", &site.archive()]);
    assert_eq!(count(node, "acme"), 1);
}

#[test]
fn a_rejoined_group_stays_encrypted_and_reports_the_keys_of_its_earlier_timeline() {
    let site = site();
    let mut nodes = encrypted_cluster(&site, "node", "archive");
    stop(&site, &mut nodes[1], "archive");
    let data = site.path("node1");
    fs::remove_dir_all(&data).unwrap();
    let (from, keys, peer) = (site.archive(), site.path("old"), nodes[1].peer());
    let store = ["--from", &from, "--keys-file", &keys];
    let rejoin = [
        "restore",
        "--rejoin",
        "--group=1",
        "--data",
        &data,
        "--advertise",
        &peer,
    ];
    common::json(&[&rejoin[..], &store].concat());

    nodes[1].restart(&strs(&settings(&site, 1, "archive", None)));
    is_blocked(&nodes[1], "is encrypted, but");
    nodes[1].stop();
    nodes[1].restart(&strs(&settings(&site, 1, "archive", Some("both"))));
    needs(&nodes[1], &[OLD[1], NEW[1]]);
    register(nodes.each_ref()).unwrap();
    assert_eq!(count(&nodes[0], "acme"), 1);
}
