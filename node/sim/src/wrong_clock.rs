//! Scaling down to a member whose clock is wrong.
//!
//! It gives up any leadership that it gets, and would fire timers early if it were alone. So the
//! operator must wait for the clock's correction.

use std::time::Duration;

use crate::{
    APP, entropy, kube::Kube, managed, node::NodeLimits, operator::host, simulation::Simulation,
    whole::is_whole,
};

const HOUR_MS: i64 = 3_600_000;

struct Run {
    sim: Simulation,
    kube: Kube,
}

impl Run {
    /// Advances until `met`, for at most a minute.
    fn until(&mut self, what: &str, met: impl Fn(&Self) -> bool) {
        let limit = self.sim.elapsed() + Duration::from_secs(60);
        while !met(self) {
            managed::advance(&mut self.sim, &self.kube).unwrap();
            assert!(self.sim.elapsed() < limit, "never: {what}");
        }
    }

    fn is_whole(&self) -> bool {
        is_whole(&self.sim, &self.kube)
    }

    fn set_first_clock(&self, offset_ms: i64) {
        self.sim.places[&host(0)].controls.set_wall(offset_ms);
    }

    /// The term and the number of voters.
    fn group(&self) -> (u64, usize) {
        let report = self.sim.registry.consensus(&host(0)).unwrap().report();
        let voters = report.configuration.unwrap().voters.concat();
        (report.term, voters.len())
    }
}

#[test]
fn scaling_down_to_a_wrong_clock_waits_for_its_correction() {
    entropy::with_seed(1, || {
        let (sim, kube) = managed::start(1, NodeLimits::small_log(), APP);
        let mut run = Run { sim, kube };
        run.until("the group forms", Run::is_whole);
        run.set_first_clock(HOUR_MS);
        run.until("another member leads", |run| {
            run.sim.leader().is_some_and(|leader| leader != host(0))
        });
        {
            let mut objects = run.kube.objects();
            objects.replicas = 1;
            objects.generation += 1;
        }
        run.until("the operator names the clock", |run| {
            run.kube.objects().awaits_clock()
        });
        let (term, _) = run.group();
        let later = run.sim.elapsed() + Duration::from_secs(5);
        run.until("time passes", |run| run.sim.elapsed() >= later);
        assert_eq!(run.group(), (term, 3));

        run.set_first_clock(0);
        run.until("the group shrinks", Run::is_whole);
        assert_eq!(run.group().1, 1);
    });
}
