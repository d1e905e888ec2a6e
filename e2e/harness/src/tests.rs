//! The cluster tests, one per file. Each gets a namespace and returns a summary.
//! [`crate::parts`] lists them.

use anyhow::Result;
use futures::future::BoxFuture;

use crate::cluster::Fixture;
use crate::flavor::Flavor;

pub mod action_canary;
pub mod admission;
pub mod adoption;
pub mod app_rollback;
pub mod auto_restore;
pub mod backup;
pub mod bad_image;
pub mod capacity;
pub mod cel;
mod conditions;
pub mod copied;
pub mod cordon;
pub mod damaged_file;
pub mod dashboards;
pub mod deletion_protection;
pub mod derived;
pub mod dns_outage;
pub mod drained;
pub mod encryption;
pub mod end_users;
pub mod etcd_restored;
pub mod expose;
pub mod faults;
pub mod files;
pub mod garden;
pub mod gitops;
pub mod group_faults;
pub mod groups;
pub mod grows;
pub mod helm_test;
pub mod hibernation;
pub mod image_rollback;
pub mod image_trial;
pub mod kept_backups;
pub mod large_bundle;
pub mod leader_killed;
pub mod loaded;
pub mod maintenance;
pub mod memory;
pub mod metrics;
pub mod misconfigured;
pub mod network_policy;
pub mod no_registry;
pub mod node_lost;
pub mod object_alerts;
pub mod on_call;
mod oom;
pub mod operator_killed;
pub mod operator_memory;
pub mod operator_quiet;
pub mod ownership;
pub mod plugin;
pub mod quarter_hour;
pub mod quickstart;
pub mod rbac;
pub mod readers;
pub mod rebalancing;
pub mod recover;
pub mod refusals;
pub mod release;
pub mod repairs;
pub mod restarts;
pub mod scales;
pub mod schedules;
pub mod secrets;
pub mod service_account;
pub mod set_deleted;
pub mod shrinks;
pub mod sidecars;
pub mod small_volumes;
pub mod standby;
pub mod storage_full;
pub mod surprises;
pub mod tenant_restore;
pub mod tenants;
pub mod tls;
pub mod tracker;
pub mod tutorial;
pub mod upgrade;
pub mod volume_lost;
pub mod volume_wiped;
pub mod watched;

/// One test on the real cluster.
pub struct Test {
    /// Its name, which also names its namespace and its failure folder.
    pub name: &'static str,
    /// The behavior that it verifies.
    pub description: &'static str,
    /// Runs it and returns a summary.
    pub run: fn(Fixture) -> BoxFuture<'static, Result<String>>,
}

/// The build of Flower that a test installs.
#[derive(PartialEq, Eq)]
pub enum Installs {
    /// Nothing: it uses the test images.
    Nothing,
    /// This build of the images beside the test images, with its charts.
    Images(Flavor),
    /// The files of `cargo e2e dist`.
    Release,
}

impl Test {
    /// Whether it replaces the operator's roles or restarts the API server, which refuses requests
    /// until it has loaded them.
    pub fn interrupts_authorization(&self) -> bool {
        let tests = [
            adoption::TEST,
            faults::API_GONE,
            etcd_restored::TEST,
            on_call::TEST,
        ];
        self.installs() != Installs::Nothing || tests.iter().any(|test| test.name == self.name)
    }

    /// The build that replaces the test images for this test.
    pub fn installs(&self) -> Installs {
        if [release::CHARTS.name, release::PLAIN.name].contains(&self.name) {
            return Installs::Release;
        }
        if [upgrade::DENSE.name, upgrade::PLAIN.name].contains(&self.name) {
            return Installs::Images(upgrade::PREVIOUS);
        }
        Installs::Nothing
    }
}
