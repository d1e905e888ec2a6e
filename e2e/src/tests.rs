//! The cluster tests, one per file. Each has its own namespace and returns a summary.

use anyhow::Result;
use futures::future::BoxFuture;

use crate::cluster::Fixture;
use crate::flavor::Flavor;

mod admission;
mod adoption;
mod app_rollback;
mod auto_restore;
mod backup;
mod bad_image;
mod capacity;
mod cel;
mod conditions;
mod copied;
mod cordon;
mod derived;
mod dns_outage;
mod drained;
mod end_users;
mod etcd_restored;
mod expose;
mod faults;
mod gitops;
mod group_faults;
mod groups;
mod grows;
mod helm_test;
mod hibernation;
mod image_rollback;
mod large_bundle;
mod leader_killed;
mod loaded;
mod memory;
mod metrics;
mod misconfigured;
mod network_policy;
mod node_lost;
mod oom;
mod operator_killed;
mod operator_memory;
mod operator_quiet;
mod ownership;
mod plugin;
mod quarter_hour;
pub mod rbac;
mod rebalancing;
mod recover;
mod refusals;
pub mod release;
mod restarts;
mod scales;
mod secrets;
mod set_deleted;
mod shrinks;
mod storage_full;
mod tenant_restore;
mod tenants;
mod tls;
mod tracker;
mod upgrade;
mod volume_lost;
mod volume_wiped;
mod watched;

/// One test on the real cluster.
pub struct Test {
    /// Its name, which also names its namespace and its failure folder.
    pub name: &'static str,
    /// Whether it runs without `--all`.
    pub in_ci: bool,
    /// The behavior that it verifies.
    pub description: &'static str,
    /// Runs it and returns a summary.
    pub run: fn(Fixture) -> BoxFuture<'static, Result<String>>,
}

/// The error of a test that is skipped because an optional program is missing.
#[derive(Debug)]
pub struct Unavailable(pub &'static str);

impl std::fmt::Display for Unavailable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for Unavailable {}

/// The build of Flower that a test installs.
#[derive(PartialEq, Eq)]
pub enum Installs {
    /// Nothing: it uses the test images.
    Nothing,
    /// These builds of the images, with their charts.
    Images([Flavor; 2]),
    /// The files of `cargo e2e dist`.
    Release,
}

impl Test {
    /// The build that replaces the test images for this test.
    pub fn installs(&self) -> Installs {
        if [release::CHARTS.name, release::PLAIN.name].contains(&self.name) {
            return Installs::Release;
        }
        match self.name.strip_prefix("upgrade-") {
            Some(commit) => Installs::Images([Flavor::Release, Flavor::Previous(commit)]),
            None => Installs::Nothing,
        }
    }
}

/// All tests, in the order in which they run.
pub const ALL: &[Test] = &[
    grows::TEST,
    quarter_hour::TEST,
    leader_killed::TEST,
    volume_lost::FOLLOWER,
    volume_lost::LEADER,
    volume_wiped::TEST,
    metrics::TEST,
    cel::TEST,
    helm_test::TEST,
    refusals::TEST,
    storage_full::TEST,
    bad_image::TEST,
    image_rollback::TEST,
    large_bundle::TEST,
    expose::TEST,
    adoption::TEST,
    ownership::TEST,
    admission::QUOTA,
    admission::UID_RANGE,
    copied::TEST,
    operator_killed::ONE,
    set_deleted::TEST,
    scales::TEST,
    restarts::TEST,
    watched::TEST,
    groups::TEST,
    group_faults::TEST,
    tenants::TEST,
    rebalancing::TEST,
    shrinks::SHRINKS,
    shrinks::AUTOSCALING,
    tenant_restore::TEST,
    app_rollback::TEST,
    gitops::TEST,
    hibernation::TEST,
    network_policy::TEST,
    tls::SWITCH,
    tls::ROTATION,
    backup::S3S,
    backup::SEAWEEDFS,
    auto_restore::TEST,
    misconfigured::TEST,
    plugin::TEST,
    end_users::TEST,
    tracker::TEST,
    derived::REPLACED,
    derived::BUILT,
    capacity::resize::TEST,
    capacity::volumes::TEST,
    capacity::catch_up::TEST,
    capacity::returning::TEST,
    capacity::compaction::TEST,
    capacity::conversion::TEST,
    capacity::resize::SHRINK,
    capacity::forecast::TEST,
    memory::TEST,
    cordon::TEST,
    drained::TEST,
    node_lost::TEMPORARY,
    node_lost::PERMANENT,
    operator_killed::GROWING,
    operator_killed::CHANGING,
    operator_quiet::TEST,
    operator_memory::TEST,
    rbac::TEST,
    loaded::TEST,
    secrets::TEST,
    faults::TWO_KILLED,
    faults::ALL_KILLED,
    faults::RESTART_LOOPS,
    faults::LEADER_STOPPED,
    faults::SLOW_DISK,
    faults::OPERATORS,
    faults::API_GONE,
    dns_outage::TEST,
    release::CHARTS,
    release::PLAIN,
    upgrade::FROM_AE76E98,
    upgrade::FROM_26CF4D7,
    recover::VOLUMES,
    recover::NODES,
    etcd_restored::TEST,
];
