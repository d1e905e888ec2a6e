//! `spec.tls`, with real certificates. Pods load the Secret at different times, and after every
//! pass each pair of them must still be able to connect.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::tls::Mode;
use flower_operator::{
    controller::{observe::observed::PodView, reconciliation::End},
    crd::security::TlsMode,
    pki::{
        Identity, Pair, Pki,
        authority::{Authority, Policy},
        verify,
    },
};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::support::test_env::{SET, TestEnv, loaded, pod};

const SECRET: &str = "v1/namespaces/shop/secrets/orders-pki";
const NAMES: [&str; 2] = ["orders.shop.svc", "*.orders-g0-peers.shop.svc"];
const POLICY: Policy = Policy {
    lifetime_seconds: 90 * 86_400,
    overlap_seconds: 30 * 86_400,
    rotation: None,
};

/// Days from the fake clock.
fn day(days: i64) -> Timestamp {
    Timestamp::constant(1_800_000_000, 0) + SignedDuration::from_hours(24 * days)
}

fn issue(names: &[&str], at: Timestamp) -> Identity {
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    Authority::new(&POLICY, at)
        .unwrap()
        .identity(&Pair::default(), &names, &POLICY, at)
        .unwrap()
}

struct Pods {
    env: TestEnv,
    loaded: BTreeMap<u32, Option<Pki>>,
}

impl Pods {
    async fn start(spec: Value) -> Self {
        let mut pods = Self {
            env: TestEnv::new(spec),
            loaded: BTreeMap::new(),
        };
        pods.env.secrets_stall = true;
        pods.settle().await;
        pods
    }

    fn pki(&self) -> Pki {
        Pki::read(&serde_json::from_value(self.env.api.get(SECRET).unwrap()).unwrap()).unwrap()
    }

    fn mode(&self) -> Option<TlsMode> {
        Some(self.env.status().tls?.mode)
    }

    async fn change(&mut self, tls: Value) {
        self.env
            .edit(|spec| (spec["disableTls"], spec["tls"]) = (json!(tls.is_null()), tls));
        self.settle().await;
    }

    async fn settle(&mut self) {
        for round in 0..200 {
            self.env.restart_operator();
            if self.env.reconcile().await == End::Settled {
                return;
            }
            self.env.turn();
            (0..3).for_each(|ordinal| self.load(ordinal, round % 5 == ordinal));
            self.assert_connected();
        }
        panic!("not settled: {:#?}", self.env.status());
    }

    /// A pod loads the files when it starts and when the kubelet refreshes them.
    fn load(&mut self, ordinal: u32, refreshed: bool) {
        let object = serde_json::from_value(self.env.api.get(&pod(ordinal)).unwrap()).unwrap();
        if !PodView::of(&object).tls {
            self.loaded.insert(ordinal, None);
        } else if refreshed || self.env.node(ordinal, |node| node.tls.is_none()) {
            let status = loaded(&self.pki());
            self.env.node(ordinal, |node| node.tls = Some(status));
            self.loaded.insert(ordinal, Some(self.pki()));
        }
    }

    fn assert_connected(&self) {
        let mode = |files: &Option<Pki>| files.as_ref().map(|pki| pki.fingerprint().0);
        for from in self.loaded.values() {
            for to in self.loaded.values().filter(|to| *to != from) {
                if mode(from) < Some(Mode::Dial) {
                    assert!(mode(to) < Some(Mode::Require));
                    continue;
                }
                let (from, to) = (
                    &from.as_ref().unwrap().identity,
                    &to.as_ref().expect("TLS").identity,
                );
                verify::chain(&to.leaf, &from.ca_bundle, day(0)).unwrap();
                verify::chain(&from.leaf, &to.ca_bundle, day(0)).unwrap();
            }
        }
    }

    fn provide(&self, identity: &Identity) {
        let bytes = |text: &str| ByteString(text.into());
        let data = json!({
            "tls.crt": bytes(&identity.leaf.certificate),
            "tls.key": bytes(&identity.leaf.key),
            "ca.crt": bytes(&identity.ca_bundle),
        });
        self.env.api.put(
            "v1/namespaces/shop/secrets/mine",
            json!({ "metadata": { "name": "mine" }, "data": data }),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tls_is_switched_on_and_off_in_compatible_stages() {
    let mut pods = Pods::start(json!({ "disableTls": true })).await;
    let template = |pods: &Pods| pods.env.api.get(&pod(0)).unwrap()["spec"].take();
    let plain = template(&pods);
    for _ in 0..2 {
        pods.change(json!({ "allowPlaintextClients": true })).await;
        assert_eq!(pods.mode(), Some(TlsMode::Require));
        let uids = pods.env.uids("pods");
        pods.change(json!({})).await;
        assert_eq!(
            (pods.mode(), pods.env.uids("pods")),
            (Some(TlsMode::RequireAll), uids)
        );
        pods.change(Value::Null).await;
        assert_eq!((pods.mode(), &template(&pods)), (None, &plain));
    }
}

#[tokio::test(start_paused = true)]
async fn members_use_tls_by_default_and_its_certificate_outlasts_a_pause() {
    let mut pods = Pods::start(json!({})).await;
    assert_eq!(pods.mode(), Some(TlsMode::Require));
    pods.env.edit(|spec| spec["paused"] = json!(true));
    let issued = pods.pki();
    let later: [(fn() -> Timestamp, _); 2] = [(|| day(729), false), (|| day(731), true)];
    for (now, is_renewed) in later {
        Arc::get_mut(&mut pods.env.ctx).expect("the one owner").now = now;
        pods.env.reconcile().await;
        let (pki, in_a_year) = (pods.pki(), now() + SignedDuration::from_hours(24 * 365));
        assert_eq!(
            (pki.identity.leaf != issued.identity.leaf, pki.mode),
            (is_renewed, issued.mode)
        );
        verify::chain(&pki.identity.leaf, &issued.identity.ca_bundle, in_a_year).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_tls_gets_it_with_its_next_image_in_one_restart() {
    let mut pods = Pods::start(json!({ "image": "flower:0.6.0", "disableTls": true })).await;
    // This is what the operator of that release leaves behind.
    pods.env.edit_all(|object| {
        object["spec"]["disableTls"] = json!(false);
        object["status"]["tlsWasDisabled"] = json!(false);
    });
    let (uids, set) = (pods.env.uids("pods"), pods.env.api.get(SET));
    pods.settle().await;
    assert_eq!((pods.env.uids("pods"), pods.env.api.get(SET)), (uids, set));
    assert_eq!((pods.mode(), pods.env.api.get(SECRET)), (None, None));

    pods.env.api.take_log();
    pods.env.edit(|spec| spec["image"] = json!("flower:0.7.0"));
    pods.settle().await;
    assert_eq!(pods.mode(), Some(TlsMode::Require));
    let log = pods.env.api.take_log();
    assert_eq!(
        log.iter()
            .filter(|one| one.path.ends_with("/eviction"))
            .count(),
        3
    );
    pods.env.edit(|spec| spec["image"] = json!("flower:0.6.0"));
    pods.settle().await;
    assert_eq!(pods.mode(), Some(TlsMode::Require));
}

#[tokio::test(start_paused = true)]
async fn tls_returns_when_the_opt_out_is_removed() {
    let mut pods = Pods::start(json!({ "disableTls": true })).await;
    pods.env.edit(|spec| spec["disableTls"] = json!(false));
    pods.settle().await;
    assert_eq!(pods.mode(), Some(TlsMode::Require));
}

#[tokio::test(start_paused = true)]
async fn tls_stays_on_until_its_removal_is_approved() {
    let mut pods =
        Pods::start(json!({ "tls": {}, "maintenance": { "requireApproval": true } })).await;
    let template = pods.env.template();
    pods.env
        .edit(|spec| (spec["tls"], spec["disableTls"]) = (Value::Null, json!(true)));
    pods.env.run(8).await;
    pods.env.assert_holds("WaitingForMaintenance");
    assert_eq!(pods.pki().mode, TlsMode::RequireAll);
    assert_eq!(pods.env.template(), template);
    pods.env.approve();
    pods.settle().await;
    assert!(pods.mode().is_none() && pods.env.status().maintenance.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_never_starts_in_plaintext() {
    let mut env = TestEnv::new(json!({ "tls": {} }));
    env.run(1).await;
    assert_eq!(env.status().tls.unwrap().mode, TlsMode::RequireAll);
    let mut env = TestEnv::new(json!({ "tls": { "secretName": "mine" } }));
    env.unschedulable = vec![0, 1, 2];
    env.run(3).await;
    env.assert_holds("Secret mine cannot be used for TLS: it does not exist");
    assert!(
        env.api
            .get(&pod(0))
            .unwrap()
            .to_string()
            .contains("orders-pki")
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_ca_is_published_before_it_is_used() {
    let mut pods = Pods::start(json!({ "tls": {} })).await;
    let (old, uids) = (pods.pki().identity, pods.env.uids("pods"));
    pods.env.edit_all(|object| {
        object["metadata"]["annotations"] = json!({ "flowerdb.dev/rotate-ca": "1" })
    });
    pods.settle().await;
    assert_eq!(pods.pki().identity.leaf, old.leaf);
    let published = pods.env.status().tls.unwrap().ca_bundle;
    pods.change(json!({ "caOverlap": "0s" })).await;
    let new = pods.pki().identity;
    verify::chain(&new.leaf, &published, day(0)).unwrap();
    assert!(verify::chain(&old.leaf, &new.ca_bundle, day(0)).is_err());
    assert_eq!(pods.env.uids("pods"), uids);
}

#[tokio::test(start_paused = true)]
async fn a_new_group_gets_its_names_while_a_pod_is_down() {
    let mut pods = Pods::start(json!({ "tls": {} })).await;
    pods.env.node(2, |node| node.up = false);
    pods.env.add_group();
    pods.env.reconcile().await;
    let name = "orders-g1-0.orders-g1-peers.shop.svc".to_owned();
    verify::identity(&pods.pki().identity, &[name], day(0)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_provided_secret_is_checked_and_its_ca_can_change_at_once() {
    let mut pods = Pods::start(json!({ "tls": {} })).await;
    let [first, good] = [(); 2].map(|()| issue(&NAMES, day(0)));
    for identity in [&first, &good] {
        pods.provide(identity);
        pods.change(json!({ "secretName": "mine" })).await;
        assert_eq!(pods.pki().identity, *identity);
    }
    let (mut foreign, mut mismatched) = (good.clone(), good.clone());
    (foreign.ca_bundle, mismatched.leaf.key) = (first.ca_bundle, first.leaf.key);
    for (bad, says) in [
        (issue(&NAMES, day(-91)), "expired at"),
        (issue(&NAMES[..1], day(0)), "name orders-g0-0."),
        (foreign, "UnknownIssuer"),
        (mismatched, "does not match"),
        (Identity::default(), "no PEM certificate"),
    ] {
        pods.provide(&bad);
        pods.env.reconcile().await;
        pods.env.assert_holds(says);
        assert!(pods.env.is("Available") && pods.pki().identity == good);
    }
}

#[test]
fn keys_are_on_the_curve_that_every_client_supports() {
    let identity = issue(&NAMES, day(0));
    for text in [&identity.ca_bundle, &identity.leaf.certificate] {
        let (_, pem) = x509_parser::pem::parse_x509_pem(text.as_bytes()).unwrap();
        let certificate = pem.parse_x509().unwrap();
        assert_eq!(certificate.public_key().parsed().unwrap().key_size(), 256);
    }
}

#[test]
fn certificates_stay_valid_for_twenty_years_for_a_client_with_an_older_bundle() {
    let mut authority = Authority::new(&POLICY, day(0)).unwrap();
    let mut history = vec![Identity::default()];
    for days in (0..7_300).step_by(10) {
        let (current, now) = (history.last().unwrap(), day(days));
        authority = authority.rotated(&POLICY, now).unwrap();
        let wanted = authority
            .identity(&current.leaf, &NAMES.map(Into::into), &POLICY, now)
            .unwrap();
        history.push(current.toward(&wanted, true, now));
        let client = &history[history.len().saturating_sub(3).max(1)];
        verify::chain(
            &history.last().unwrap().leaf,
            &client.ca_bundle,
            day(days + 15),
        )
        .unwrap();
    }
    history.dedup_by(|a, b| a.leaf == b.leaf);
    assert!(history.len() < 130, "{} renewals", history.len());
    history.retain(|one| one.ca_bundle.matches("BEGIN").count() == 1);
    history.dedup_by(|a, b| a.ca_bundle == b.ca_bundle);
    assert_eq!(history.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn pods_that_are_too_old_get_new_certificates_but_no_other_mode() {
    let mut pods =
        Pods::start(json!({ "image": "flower:0.6.0", "tls": { "duration": "2160h" } })).await;
    let (before, template) = (pods.pki(), pods.env.template());
    (0..3).for_each(|at| pods.env.node(at, |node| node.version = "0.5.0".to_owned()));
    pods.env.edit(|spec| spec["tls"]["mode"] = json!("Accept"));
    Arc::get_mut(&mut pods.env.ctx).expect("the one owner").now = || day(80);
    for _ in 0..3 {
        pods.env.reconcile().await;
    }
    pods.env.assert_holds("UpgradeRequired");
    assert_ne!(pods.pki().identity, before.identity);
    assert_eq!(pods.pki().mode, before.mode);
    assert_eq!(pods.env.template(), template);
}
