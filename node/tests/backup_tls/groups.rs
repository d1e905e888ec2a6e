//! Restores of clusters with several groups or a recovered quorum. All nodes require TLS.

use flower_api::admin::{AdminError, Done, Recover};
use flower_api::backup::Target;
use flower_api::request::Request;
use flower_api::requests;
use serde_json::{Value, from_value, json};

use super::{
    backup::{APP, archived, finished},
    call, call_in,
    common::{
        self, Node, eventually,
        group::{form, leader, leads, wait},
    },
    fails,
    tls::{HOST, ca, install, issue, write},
};

pub struct Site(pub tempfile::TempDir);

impl Site {
    pub fn new() -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.new_certificates("tls");
        write(site.0.path(), "app.js", APP);
        site
    }

    fn new_certificates(&self, name: &str) {
        let (dir, ca) = (self.0.path().join(name), ca(name));
        write(&dir, "ca.crt", &ca.pem());
        install(&dir, &issue(&ca, HOST, 2999));
    }

    pub fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub fn archive(&self) -> String {
        format!("file://{}", self.path("archive"))
    }

    pub fn settings(&self, group: usize) -> [String; 5] {
        [
            format!("--group={group}"),
            format!("--tls-dir={}", self.path("tls")),
            format!("--backup-url={}", self.archive()),
            "--backup-interval-ms=200".into(),
            "--join-cluster=true".into(),
        ]
    }

    pub fn start(&self, name: &str, group: usize) -> Node {
        let settings = self.settings(group);
        let mut node = Node::start(self.0.path(), name, &settings.each_ref().map(|s| &**s));
        node.ca_file = Some(self.path("tls/ca.crt").into());
        node
    }

    pub fn run(&self, node: &Node, command: &[&str]) -> Value {
        let target = [
            "--admin-url",
            &node.admin().0,
            "--ca-file",
            &self.path("tls/ca.crt"),
        ];
        common::json(&[command, &target].concat())
    }
}

pub fn bootstrap(node: &Node, cluster: &str) -> Value {
    let me = node.report("it responds", |_| true).identity;
    json!({
        "fence": {}, "cluster": cluster, "group": me.group, "member": me.member,
        "address": node.peer(), "size": 1,
    })
}

pub fn registration(nodes: [&Node; 2]) -> Value {
    let groups = [0, 1].map(|group: usize| {
        let at = |offset| format!("{HOST}:{}", nodes[group].base + offset);
        json!({ "group": group, "nodes": [{ "client": at(0), "admin": at(2) }] })
    });
    json!({ "fence": {}, "groups": groups })
}

pub fn register(nodes: [&Node; 2]) -> Result<Done, AdminError> {
    let call = from_value(registration(nodes)).unwrap();
    wait(requests::SetGroups.send(&nodes[0].admin_client(), &nodes[0].admin(), &call))
}

/// Group 0 from after a move and group 1 from before it would both serve the partition.
fn a_split_partition_is_refused(site: &Site, source: &Node, early: &Node) {
    site.run(source, &["partition", "move", "acme", "--group", "0"]);
    archived(source);
    let late = site.start("late", 0);
    let call = json!({
        "bootstrap": bootstrap(&late, "new"), "store": { "url": site.archive() },
        "source": "old", "groups": 2, "target": "latest",
    });
    let call = from_value(call).unwrap();
    finished(|| wait(requests::Restore.send(&late.admin_client(), &late.admin(), &call)).unwrap());
    leads(&late);
    let error = register([&late, early]).unwrap_err().to_string();
    assert!(error.contains("'acme' is in two groups"), "{error}");
}

#[test]
fn partitions_of_all_groups_are_restored_beside_their_running_source() {
    let (site, none) = (Site::new(), json!({}));
    let source = [site.start("a", 0), site.start("b", 1)];
    for node in &source {
        let call = from_value(bootstrap(node, "old")).unwrap();
        wait(requests::Bootstrap.send(&node.admin_client(), &node.admin(), &call)).unwrap();
    }
    register(source.each_ref()).unwrap();
    site.run(&source[0], &["deploy", &site.path("app.js")]);
    site.run(&source[0], &["partition", "create", "acme", "--group", "1"]);
    call_in(&source[0], "acme/m/add", &none, None);
    source.iter().for_each(|node| drop(archived(node)));
    fails(
        &[
            "restore",
            "--from",
            &site.archive(),
            "--data",
            &site.path("z"),
        ],
        "has 2 groups",
    );

    let restored = [site.start("x", 0), site.start("y", 1)];
    for node in &restored {
        let error = |groups: u32, target: Value| {
            let call = json!({
                "bootstrap": bootstrap(node, "new"), "store": { "url": site.archive() },
                "groups": groups, "target": target,
            });
            let call = from_value(call).unwrap();
            finished(|| {
                wait(requests::Restore.send(&node.admin_client(), &node.admin(), &call)).unwrap()
            })
            .error
        };
        assert!(error(1, json!("latest")).unwrap().contains("has 2 groups"));
        assert!(
            error(2, json!({ "revision": 3 }))
                .unwrap()
                .contains("to a time")
        );
        assert_eq!(error(2, json!("latest")), None);
        assert_eq!(leads(node).partitioning.unwrap().groups, []);
    }

    // One group is enough to export one of its partitions.
    let revision = format!("--revision={}", leads(&source[1]).positions.revision);
    let command = [
        "restore",
        "--from",
        &site.archive(),
        "--data",
        &site.path("z"),
    ];
    common::json(&[&command[..], &["--source=old", "--group=1", &revision]].concat());
    let scratch = site.start("z", 1);
    leads(&scratch);
    site.run(
        &scratch,
        &["export", &site.path("acme"), "--partition=acme"],
    );

    a_split_partition_is_refused(&site, &source[0], &restored[1]);
    register(restored.each_ref()).unwrap();
    call_in(&restored[0], "acme/m/add", &none, None);
    assert_eq!(call_in(&restored[0], "acme/q/count", &none, None), 2);
    assert_eq!(call_in(&source[0], "acme/q/count", &none, None), 1);
}

#[test]
fn a_state_from_before_a_group_was_added_is_restored_without_it() {
    let (site, none) = (Site::new(), json!({}));
    let [first, second, new] =
        [("a", 0), ("b", 1), ("x", 0)].map(|(name, group)| site.start(name, group));
    form(std::slice::from_ref(&first), APP);
    call_in(&first, "_/m/add", &none, None);
    archived(&first);
    let time = jiff::Timestamp::now().as_millisecond() as u64;
    let call = from_value(bootstrap(&second, "test")).unwrap();
    wait(requests::Bootstrap.send(&second.admin_client(), &second.admin(), &call)).unwrap();
    register([&first, &second]).unwrap();
    call_in(&first, "_/m/add", &none, None);
    archived(&first);
    archived(&second);
    let error = |groups: u32| {
        let call = json!({
            "bootstrap": bootstrap(&new, "new"), "store": { "url": site.archive() },
            "groups": groups, "target": Target::TimeMs(time),
        });
        let call = from_value(call).unwrap();
        finished(|| wait(requests::Restore.send(&new.admin_client(), &new.admin(), &call)).unwrap())
            .error
    };
    assert!(error(2).unwrap().contains("fewer groups"));
    assert_eq!(error(1), None);
    assert_eq!(call_in(&new, "_/q/count", &none, None), 1);
}

#[test]
fn a_recovery_waits_for_untrusted_members_and_starts_a_timeline() {
    let (site, none) = (Site::new(), json!({}));
    let mut nodes = [site.start("a", 0), site.start("b", 0)];
    form(&nodes, APP);
    site.run(&nodes[0], &["partition", "create", "acme"]);
    call_in(&nodes[0], "acme/m/add", &none, None);
    let before = archived(&nodes[leader(&nodes, &[0, 1])]);
    let [survivor, lost] = &mut nodes;
    let (client, at) = (survivor.admin_client(), survivor.admin());
    let survey = || wait(requests::SurveyRecovery.send(&client, &at, &())).unwrap();

    lost.kill();
    site.new_certificates("foreign");
    lost.restart(&["--tls-dir", &site.path("foreign")]);
    eventually(
        "a member that fails the handshake counts as running",
        || {
            let other = survey().others.remove(0);
            (other.answers && other.why?.contains("not signed by a trusted CA")).then_some(())
        },
    );
    lost.kill();
    eventually("the recovery is accepted", || {
        let call = Recover {
            member: survey().identity.member?,
            accept_loss_after: survey().last_log?.index,
        };
        wait(requests::Recover.send(&client, &at, &call)).ok()
    });
    survivor.ended();
    survivor.restart(&site.settings(0).each_ref().map(|s| &**s));
    leads(survivor);
    call(survivor, "m/add", &none, None);
    let after = archived(survivor);

    let restore = |name, target: &[&str]| {
        let command = [
            "restore",
            "--from",
            &site.archive(),
            "--data",
            &site.path(name),
        ];
        common::json(&[&command, target].concat())["stateChecksum"].take()
    };
    let time = crate::backup_tls::backup::time(before.backup.unwrap().window.unwrap().latest_ms);
    assert_eq!(restore("x", &["--time", &time]), before.state_checksum);
    assert_eq!(restore("y", &[]), after.state_checksum);
    let restored = site.start("y", 0);
    leads(&restored);
    assert_eq!(call_in(&restored, "acme/q/count", &none, None), 1);
    site.run(&restored, &["partition", "create", "another"]);
}
