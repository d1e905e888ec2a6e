//! Kills and isolates nodes at the times that the administrator's script sets.

use std::{cell::RefCell, rc::Rc, time::Duration};

use flower_store::sabotage::reach;

use super::plan::{Kill, Victim};
use crate::{audit::now, world::World};

enum Event {
    Begin(Kill),
    Restart(String),
    Reconnect(String),
}

#[derive(Default)]
struct State {
    due: Vec<(Duration, Event)>,
    has_begun: bool,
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

    /// Carries out the events that are due.
    pub fn apply(&self, world: &mut World, groups: &[Vec<String>]) {
        let state = &mut *self.0.borrow_mut();
        let elapsed = world.elapsed();
        let due = Vec::from_iter(state.due.extract_if(.., |(at, _)| *at <= elapsed));
        for (_, event) in due {
            match event {
                Event::Begin(kill) => {
                    state.has_begun = true;
                    let end = elapsed + Duration::from_millis(kill.down_ms);
                    let repairs = begin(world, groups, kill).into_iter();
                    state.due.extend(repairs.map(|event| (end, event)));
                }
                Event::Restart(host) => world.start(&host),
                Event::Reconnect(host) => {
                    others(groups, &host).for_each(|other| world.net().repair(&*host, other));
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
fn begin(world: &mut World, groups: &[Vec<String>], kill: Kill) -> Vec<Event> {
    let leads = |host: &String| {
        let live = world.registry.live(host);
        live.and_then(|live| live.consensus?.elected()).is_some()
    };
    let mut hosts = groups[kill.group].clone();
    hosts.retain(|host| world.places[host].up);
    hosts.retain(|host| matches!(kill.victim, Victim::Group) || leads(host));
    let hit = |host: String| {
        reach("node lost");
        if matches!(kill.victim, Victim::LeadersLinks) {
            world.audit.say(format!("{host}: isolated"));
            others(groups, &host).for_each(|other| world.net().partition(&*host, other));
            return Event::Reconnect(host);
        }
        world.crash(&host, kill.power);
        Event::Restart(host)
    };
    hosts.into_iter().map(hit).collect()
}
