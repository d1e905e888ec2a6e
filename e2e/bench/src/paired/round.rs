//! One round: new servers of both binaries, which take turns at each workload.
//!
//! A process can be slightly fast or slow for its whole life. If rounds shared their servers, that
//! would look like a difference between the binaries.

use anyhow::{Context, Result, ensure};

use super::{Calls, Pair, SIDES, keys};
use crate::benchmarks::{Name, table::end_turn};
use crate::load::Load;
use crate::load::arrivals::{Arrivals, CLIENTS};
use crate::options::Options;
use crate::report::{Metric, Values};
use crate::systems::notes::{Callers, Notes};
use crate::systems::{Client, Group, System};
use crate::workload::Operation;

/// Swaps a pair in every other round. Doing so again restores it.
fn in_order<T>(round: u32, mut pair: Pair<T>) -> [T; 2] {
    pair.rotate_left(round as usize % 2);
    pair
}

/// Three replicas of one binary, with their data.
enum Servers {
    Notes(Notes),
    KeyValue(Group),
}

impl Servers {
    async fn start(name: Name, options: &Options) -> Result<Self> {
        if name == Name::Notes {
            let notes = Notes::start(System::Flower, options, keys(options)).await?;
            return Ok(Self::Notes(notes));
        }
        let group = Group::start(System::Flower, options).await?;
        group.fill(keys(options)).await?;
        Ok(Self::KeyValue(group))
    }

    fn group(&self) -> &Group {
        match self {
            Self::Notes(notes) => &notes.group,
            Self::KeyValue(group) => group,
        }
    }

    async fn connect(&self, options: &Options, calls: Calls) -> Result<Vec<Client>> {
        let (node, count) = match calls {
            Calls::Closed(load) => (load.nodes(self.group()).await?.receiver, load.clients),
            Calls::Open(_) => (self.group().leader().await?, CLIENTS),
        };
        match self {
            Self::Notes(notes) => Ok(notes.connect(Callers::Users, count).await?.1),
            Self::KeyValue(group) => group.connect(node, options.protocols[0], count).await,
        }
    }
}

/// The servers of a round. Dropping it stops them.
pub struct Round<'a> {
    number: u32,
    options: &'a Options,
    /// Each side's name and servers, in the order of their turns.
    turns: Vec<(&'static str, Servers)>,
}

impl<'a> Round<'a> {
    /// Starts and loads the servers of a benchmark. Rounds are numbered from 0.
    pub async fn start(name: Name, sides: &'a Pair<Options>, number: u32) -> Result<Self> {
        let mut turns = Vec::new();
        for index in in_order(number, [0, 1]) {
            let side = SIDES[index];
            eprintln!("  starting the {side}");
            let servers = Servers::start(name, &sides[index]).await;
            turns.push((
                side,
                servers.with_context(|| format!("cannot start the {side}"))?,
            ));
        }
        end_turn(turns[1].1.group(), true).await;
        Ok(Self {
            number,
            options: &sides[0],
            turns,
        })
    }

    /// Runs a workload on both binaries. A failed call is an error.
    pub async fn measure(&self, calls: Calls) -> Result<Pair<Values>> {
        let values = match calls {
            Calls::Closed(load) => self.closed(load).await?,
            Calls::Open(arrivals) => self.open(arrivals).await?,
        };
        paired(self.number, values)
    }

    async fn closed(&self, load: Load) -> Result<Vec<Values>> {
        let mut sides = Vec::new();
        for (_, servers) in &self.turns {
            let clients = servers.connect(self.options, Calls::Closed(load)).await?;
            sides.push((servers.group(), clients));
        }
        let last = sides[1].0;
        let values = load.alternate(sides, self.options.duration()).await?;
        end_turn(last, load.operation == Operation::Write).await;
        Ok(values)
    }

    /// Each side has one long turn. In short ones, its background work would delay the other's calls.
    async fn open(&self, arrivals: Arrivals) -> Result<Vec<Values>> {
        let options = self.options;
        let mut all = Vec::new();
        for (side, servers) in &self.turns {
            let group = servers.group();
            let clients = servers.connect(options, Calls::Open(arrivals)).await?;
            let values = arrivals.measure_with(group, clients, keys(options), options.duration());
            all.push(values.await.with_context(|| format!("the {side}"))?);
            end_turn(group, true).await;
        }
        Ok(all)
    }
}

/// Assigns the figures of a round's two turns to the binaries, unless a call failed.
fn paired(round: u32, turns: Vec<Values>) -> Result<Pair<Values>> {
    let turns = Pair::<Values>::try_from(turns)
        .ok()
        .context("a round has two sides")?;
    let pair = in_order(round, turns);
    for (side, values) in SIDES.iter().zip(&pair) {
        let failed = values[&Metric::Failed];
        ensure!(failed == 0.0, "{failed} of the {side}'s calls failed");
    }
    Ok(pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(seconds: f64, failed: f64) -> Values {
        [(Metric::Seconds, seconds), (Metric::Failed, failed)].into()
    }

    #[test]
    fn the_binaries_take_turns_at_going_first() {
        let first = [0, 1, 2, 3].map(|round| in_order(round, SIDES)[0]);
        assert_eq!(first, ["baseline", "candidate", "baseline", "candidate"]);
    }

    #[test]
    fn figures_stay_with_their_binary() -> Result<()> {
        for (round, expected) in [(0, [1.0, 2.0]), (1, [2.0, 1.0])] {
            let pair = paired(round, vec![turn(1.0, 0.0), turn(2.0, 0.0)])?;
            assert_eq!(pair.map(|values| values[&Metric::Seconds]), expected);
        }
        Ok(())
    }

    #[test]
    fn failed_calls_give_no_figures() {
        let result = paired(1, vec![turn(1.0, 3.0), turn(1.0, 0.0)]);
        let error = result.map(drop).unwrap_err();
        assert_eq!(error.to_string(), "3 of the candidate's calls failed");
    }
}
