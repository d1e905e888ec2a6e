//! The metrics of FlowerPartitions and FlowerRestores.

use serde_json::json;

use super::{
    restores,
    support::tenants::{Fleet, wait},
};

/// The series of a family for one kind.
fn series(fleet: &Fleet, family: &str, kind: &str) -> Vec<String> {
    let prefix = format!(r#"flower_operator_{family}{{flower_cluster="orders",kind="{kind}","#);
    let text = fleet.env.ctx.metrics.text();
    let lines = text.lines().filter_map(|line| line.strip_prefix(&prefix));
    lines
        .map(|rest| rest.replace(r#"namespace="shop","#, "").replace('"', ""))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn stalled_tenants_are_all_counted_and_ten_are_named_until_they_are_deleted() {
    let mut fleet = Fleet::with_groups(1).await;
    let stalled: Vec<String> = (0..25).map(|number| format!("t{number:02}")).collect();
    for name in &stalled {
        fleet.declare(name, json!({ "group": 9 }));
    }
    fleet.declare("acme", json!({}));
    for _ in 0..2 {
        wait(30).await;
        assert_eq!(
            series(&fleet, "objects", "FlowerPartition"),
            [
                "state=Ready} 1",
                "state=Reconciling} 0",
                "state=Stalled} 25"
            ]
        );
        let named = series(
            &fleet,
            "object_unready_timestamp_seconds",
            "FlowerPartition",
        );
        assert_eq!(named.len(), 10);
        assert_eq!(
            named[0],
            "name=t00,reason=UnknownGroup,state=Stalled} 1800000000"
        );
        fleet.restart().await;
    }
    stalled.iter().for_each(|name| fleet.delete(name));
    fleet.delete("acme");
    wait(30).await;
    assert!(!fleet.env.ctx.metrics.text().contains("FlowerPartition\""));
}

#[tokio::test(start_paused = true)]
async fn a_failed_restore_is_named_until_it_is_deleted() {
    let fleet = restores::with_tenant().await;
    restores::declare(&fleet, json!({ "time": "yesterday" }));
    wait(30).await;
    let named = series(&fleet, "object_unready_timestamp_seconds", "FlowerRestore");
    assert!(
        named[0].starts_with("name=oops,") && named[0].contains("state=Stalled"),
        "{named:?}"
    );
    fleet.env.delete(restores::KEY);
    wait(1).await;
    assert!(!fleet.env.ctx.metrics.text().contains("FlowerRestore\""));
}
