//! Kills, isolates and damages nodes at the times that the administrator's script sets.

use std::{cell::RefCell, rc::Rc, time::Duration};

use flower_store::{FileName, sabotage::reach};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::plan::{Kill, Victim};
use crate::{audit::now, simulation::Simulation};

const PAGE: usize = 4_096;
/// Text in the rows of the application.
const ROW_TEXT: &[u8] = br#""serial":"#;

enum Event {
    Begin(Kill),
    Restart(String),
    Reconnect(String),
}

#[derive(Default)]
struct State {
    due: Vec<(Duration, Event)>,
    has_begun: bool,
    damaged: Vec<String>,
}

/// A handle on the outages to come.
#[derive(Clone, Default)]
pub struct Outages(Rc<RefCell<State>>);

impl Outages {
    pub fn schedule(&self, kill: Kill) {
        let at = now() + Duration::from_millis(kill.after_ms);
        self.0.borrow_mut().due.push((at, Event::Begin(kill)));
    }

    /// Whether any node has been unreachable.
    pub fn has_begun(&self) -> bool {
        self.0.borrow().has_begun
    }

    pub fn are_over(&self) -> bool {
        self.0.borrow().due.is_empty()
    }

    /// Whether bits were flipped on this host.
    pub fn has_damaged(&self, host: &String) -> bool {
        self.0.borrow().damaged.contains(host)
    }

    /// Carries out the events that are due.
    pub fn apply(&self, sim: &mut Simulation, groups: &[Vec<String>]) {
        let state = &mut *self.0.borrow_mut();
        let elapsed = sim.elapsed();
        let due = Vec::from_iter(state.due.extract_if(.., |(at, _)| *at <= elapsed));
        for (_, event) in due {
            match event {
                Event::Begin(kill) => {
                    state.has_begun = true;
                    let end = elapsed + Duration::from_millis(kill.down_ms);
                    let repairs = begin(sim, groups, kill, &mut state.damaged).into_iter();
                    state.due.extend(repairs.map(|event| (end, event)));
                }
                Event::Restart(host) => sim.start(&host),
                Event::Reconnect(host) => {
                    others(groups, &host).for_each(|other| sim.net().repair(&*host, other));
                }
            }
        }
    }
}

fn others<'a>(groups: &'a [Vec<String>], host: &'a str) -> impl Iterator<Item = &'a str> {
    let all = groups.iter().flatten().map(String::as_str);
    all.filter(move |other| *other != host)
}

/// Returns the events that end the outage.
fn begin(
    sim: &mut Simulation,
    groups: &[Vec<String>],
    kill: Kill,
    damaged: &mut Vec<String>,
) -> Vec<Event> {
    let leads = |host: &String| {
        let live = sim.registry.live(host);
        live.and_then(|live| live.consensus?.elected()).is_some()
    };
    let mut hosts = groups[kill.group].clone();
    hosts.retain(|host| sim.places[host].up);
    hosts.retain(|host| matches!(kill.victim, Victim::Group) || leads(host));
    if matches!(kill.victim, Victim::LeadersFile { .. }) {
        // A former leader may not know yet, and a majority must stay sound.
        hosts.truncate(1);
    }
    let hit = |host: String| {
        reach("node lost");
        if matches!(kill.victim, Victim::LeadersLinks) {
            sim.audit.log(format!("{host}: isolated"));
            others(groups, &host).for_each(|other| sim.net().partition(&*host, other));
            return Event::Reconnect(host);
        }
        sim.crash(&host, kill.power);
        if let Victim::LeadersFile { seed } = kill.victim {
            flip_bits(sim, &host, seed);
            damaged.push(host.clone());
        }
        Event::Restart(host)
    };
    hosts.into_iter().map(hit).collect()
}

/// Flips a bit in a row of every page that has rows, because most pages are stale copies.
fn flip_bits(sim: &Simulation, host: &str, seed: u64) {
    let (disk, rng) = (&sim.places[host].disk, &mut StdRng::seed_from_u64(seed));
    let file = disk.contents(FileName::State).expect("a state file");
    for (number, page) in file.chunks(PAGE).enumerate() {
        let mut windows = page.windows(ROW_TEXT.len());
        if let Some(at) = windows.position(|text| text == ROW_TEXT) {
            let byte = number * PAGE + at + ROW_TEXT.len();
            disk.flip(FileName::State, 8 * byte as u64 + rng.random_range(0..3));
        }
    }
    sim.audit.log(format!("{host}: bits flipped"));
    reach("bits flipped");
}
