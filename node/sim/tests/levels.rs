//! An upgraded group rises to the newest feature level by itself, but only with all its members.

use std::time::Duration;

use flower_api::features::{FeatureLevel, LevelPolicy};
use flower_sim::{
    entropy,
    stage::{HOSTS, Stage, hosts},
};
use flower_store::sabotage;

const PERIOD: Duration = Duration::from_secs(40);

fn levels(stage: &mut Stage, hosts: &[&str]) -> Vec<FeatureLevel> {
    let current = |host: &&str| FeatureLevel(stage.report(host).feature_levels.unwrap().current);
    hosts.iter().map(current).collect()
}

fn pass(stage: &mut Stage, time: Duration) {
    stage.pass(time, |_| false).unwrap();
}

#[test]
fn the_newest_level_waits_for_the_rollback_period_and_for_every_member() {
    entropy::with_seed(1, || {
        sabotage::set_substitute(LevelPolicy {
            first: FeatureLevel::BASELINE,
            rollback_period: PERIOD,
        });
        let mut stage = Stage::new(1);
        stage.write(&hosts(), 1..=5);
        pass(&mut stage, PERIOD / 4);
        assert_eq!(levels(&mut stage, &HOSTS), [FeatureLevel::BASELINE; 3]);

        // It may come back with the older release.
        stage.sim.crash("c", true);
        pass(&mut stage, PERIOD * 2);
        assert_eq!(levels(&mut stage, &["a", "b"]), [FeatureLevel::BASELINE; 2]);

        stage.sim.start("c");
        stage.begin_writing(6..=40);
        pass(&mut stage, PERIOD + PERIOD / 2);
        assert_eq!(levels(&mut stage, &HOSTS), [FeatureLevel::SUPPORTED; 3]);
        stage.written().unwrap();
        stage.all_there(40).unwrap();
    });
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    entropy::with_seed(2, || {
        let mut stage = Stage::new(2);
        stage.write(&hosts(), 1..=1);
        pass(&mut stage, Duration::from_secs(2));
        assert_eq!(levels(&mut stage, &HOSTS), [FeatureLevel::SUPPORTED; 3]);
    });
}
