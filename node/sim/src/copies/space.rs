//! No copy of a partition stops the mutations of its destination.

use flower_api::{
    backup,
    partitions::{SPACE_SETTING, Volume, code},
    wire,
};
use flower_store::Disk;
use futures::future::join;

use super::*;
use crate::entropy;

const THREE: [&str; 3] = ["g1-0", "g1-1", "g1-2"];
const LEADER: &str = THREE[0];
const FOLLOWER: &str = THREE[2];

fn assert_no_space(problem: &Problem, phrase: &str) {
    assert_eq!(problem.code, code::MOVE_FAILED, "{problem}");
    assert_eq!(problem.setting.as_deref(), Some(SPACE_SETTING));
    assert!(problem.detail.contains(phrase), "{problem}");
}

fn free_bytes(scenario: &Scenario, host: &str) -> u64 {
    scenario.sim.places[host].disk.space().unwrap().free
}

#[test]
fn a_move_is_refused_unless_it_fits_on_every_member() {
    entropy::with_seed(1, || {
        let mut scenario = Scenario::new(&[&THREE], NodeLimits::default(), false);
        scenario.create("acme", 0, 2);
        // Enough for the rows, but not for their pages and the log.
        scenario.leave_for_copies(FOLLOWER, 4);
        let before = free_bytes(&scenario, FOLLOWER);
        let member = scenario.report(FOLLOWER, |_| true).identity.member.unwrap();
        let problem = scenario.relocate("acme", 1).unwrap_err();
        assert_no_space(&problem, &format!("member {member} has"));
        assert!(free_bytes(&scenario, FOLLOWER) + MIB > before);
        assert_eq!(scenario.count("acme"), 2 * ROWS_PER_MIB);

        scenario.leave_for_copies(FOLLOWER, 12);
        scenario.relocate("acme", 1).unwrap();
        assert_eq!(scenario.count("acme"), 2 * ROWS_PER_MIB);
    });
}

#[test]
fn a_move_that_runs_out_of_space_stops_early_and_frees_its_copy() {
    entropy::with_seed(1, || {
        let mut scenario = Scenario::new(&[&THREE], NodeLimits::default(), false);
        scenario.create("acme", 0, 6);
        scenario.create("neighbour", 1, 0);
        scenario.leave_for_copies(FOLLOWER, 26);
        let audit = scenario.sim.audit.clone();
        scenario.sim.spawn("mover", async move {
            let result = relocate(&Cluster::new("mover", &audit), "acme", 1).await;
            assert_no_space(&result.unwrap_err(), "must stay free");
        });
        scenario.sim.until("half is copied", |sim| {
            matches!(state(sim, LEADER, "acme")?, State::Incoming(12..)).then_some(())
        });
        // Something else takes most of the space that the move was admitted for.
        scenario.leave_for_copies(FOLLOWER, 1);
        scenario.sim.until("the copy is discarded", |sim| {
            let free = sim.places[FOLLOWER].disk.space().unwrap().free;
            assert!(free > 2 * RESERVE - 8 * MIB, "{free} bytes are free");
            let view = sim.registry.consensus(FOLLOWER)?.view();
            let is_gone = state(sim, FOLLOWER, "acme")? == State::Elsewhere;
            (is_gone && view.totals().stored_bytes() < MIB / 8).then_some(())
        });
        let problem = scenario.relocate("acme", 1).unwrap_err();
        assert_no_space(&problem, "must stay free");
        assert_eq!(scenario.count("acme"), 6 * ROWS_PER_MIB);

        // The neighbour's rows take the place of the copy.
        scenario.report(FOLLOWER, |report| {
            let volume = Volume::of(report);
            volume.reusable_bytes > MIB || volume.disk.free_bytes > 2 * RESERVE + MIB
        });
        scenario.fill("neighbour", 1);
        assert_eq!(scenario.count("neighbour"), ROWS_PER_MIB);
        scenario.leave_for_copies(FOLLOWER, 64);
        scenario.relocate("acme", 1).unwrap();
        assert_eq!(scenario.count("acme"), 6 * ROWS_PER_MIB);
    });
}

#[test]
fn two_moves_into_one_group_do_not_count_on_the_same_space() {
    entropy::with_seed(1, || {
        let mut scenario = Scenario::new(&[&[LEADER], &["g2-0"]], NodeLimits::default(), false);
        scenario.create("one", 0, 2);
        scenario.create("two", 2, 2);
        scenario.leave_for_copies(LEADER, 9);
        let results = scenario.run(async |cluster| {
            join(relocate(&cluster, "one", 1), relocate(&cluster, "two", 1)).await
        });
        match results {
            (Ok(()), Err(problem)) | (Err(problem), Ok(())) => {
                assert_no_space(&problem, "other copies under way: 1");
            }
            results => panic!("{results:?}"),
        }
    });
}

/// Imports the rows of `acme` into `copy`, or continues that. Returns their number.
async fn import(cluster: Cluster) -> Result<usize, Box<Problem>> {
    let request = AdminRequest::get("/v1/admin/p/acme/export");
    let export = cluster.admin().exchange(&endpoint(FIRST), request).await;
    let export = String::from_utf8(export.unwrap().body).unwrap();
    let lines: Vec<&str> = export.lines().collect();
    let step = async |step: Value, lines: &[&str]| {
        let call = json!({"fence": {}, "import": "acme", "step": step});
        let body = format!("{call}\n{}", lines.join("\n"));
        let done = send(&cluster, "/v1/admin/p/copy/import", body).await?;
        Ok::<_, Box<Problem>>(done["written"]["rows"].as_u64().unwrap() as usize)
    };
    let header: Value = serde_json::from_str(lines[0]).unwrap();
    let mut at = step(json!({"begin": header["header"]}), &lines[1..2]).await?;
    let rows = lines.iter().filter(|line| line.starts_with(r#"{"row""#));
    for page in Vec::from_iter(rows.skip(at).copied()).chunks(170) {
        at = step(json!({"page": {"at": at}}), page).await?;
    }
    Ok(at)
}

#[test]
fn an_import_stops_above_the_reserve_and_resumes_on_a_larger_volume() {
    entropy::with_seed(1, || {
        let mut scenario = Scenario::new(&[&THREE], NodeLimits::default(), false);
        scenario.create("acme", 0, 3);
        scenario.create("neighbour", 1, 0);
        let call = json!({"name": "copy", "group": 1, "forImport": true});
        scenario.post(path::PARTITIONS, call).unwrap();
        scenario.leave_for_copies(FOLLOWER, 2);
        let problem = scenario.run(import).unwrap_err();
        assert_eq!(problem.code, wire::code::STORAGE_FULL, "{problem}");
        assert!(!problem.retryable && problem.detail.contains("the import was stopped"));
        assert!(free_bytes(&scenario, FOLLOWER) > 2 * RESERVE - 8 * MIB);
        scenario.add("neighbour");

        scenario.leave_for_copies(FOLLOWER, 64);
        assert_eq!(scenario.run(import).unwrap() as u64, 3 * ROWS_PER_MIB);
    });
}

/// Restores a partition, and returns the final state of the restore.
fn restore(scenario: &mut Scenario, name: &'static str, time_ms: &Value) -> Value {
    let call = json!({"name": name, "id": "test", "timeMs": time_ms});
    scenario.run(async move |cluster| {
        loop {
            let state = post(&cluster, path::RESTORE, &call).await.unwrap();
            if state["phase"] == "completed" || state["phase"] == "failed" {
                return state;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
}

#[test]
fn a_restore_needs_room_for_its_partition_and_not_for_the_group() {
    entropy::with_seed(1, || {
        let mut scenario = Scenario::new(&[&[LEADER]], NodeLimits::default(), true);
        scenario.create("large", 0, 5);
        scenario.create("small", 0, 0);
        scenario.add("small");
        scenario.run(async |cluster| {
            let call = json!({"name": "full"});
            while post(&cluster, backup::path::BACKUP, &call).await.unwrap()["phase"] == "running" {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        // These are in the log, which ends with the target.
        scenario.fill("large", 1);
        let time_ms = json!(scenario.add("small").as_u64().unwrap() + 1);
        scenario.run(async |_| tokio::time::sleep(Duration::from_secs(3)).await);
        scenario.leave_for_copies(FIRST, 4);

        let failed = restore(&mut scenario, "large", &time_ms);
        assert!(failed["error"].to_string().contains("MiB free"), "{failed}");
        scenario.add("small");
        let restored = restore(&mut scenario, "small", &time_ms);
        assert_eq!(restored["phase"], "completed", "{restored}");
        assert_eq!(scenario.count("small"), 2);
        assert_eq!(scenario.count("large"), 6 * ROWS_PER_MIB);
    });
}
