//! Limits the calls in progress to each destination, and lets partitions and users take turns for
//! the places. Without it, a call would queue behind all of another tenant's, in arrival order.

use std::{collections::BTreeMap, sync::Arc};

use flower_engine::fair::{Account, FairQueue};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::env::{Clock, Mono};

/// The places of all destinations. Cheap to clone.
#[derive(Clone)]
pub struct Turns(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    places: usize,
    /// Only those with a call in progress.
    destinations: Mutex<BTreeMap<Arc<str>, Destination>>,
}

#[derive(Default)]
struct Destination {
    running: usize,
    waiting: FairQueue<oneshot::Sender<Turn>>,
}

/// A place. Its account is charged for the time until it is dropped.
pub struct Turn {
    turns: Turns,
    destination: Arc<str>,
    account: Account,
    begun: Mono,
}

impl Turns {
    /// Allows `places` calls at once to each destination.
    pub fn new(clock: Arc<dyn Clock>, places: usize) -> Self {
        Self(Arc::new(Shared {
            clock,
            places,
            destinations: Mutex::default(),
        }))
    }

    /// Waits for a place.
    pub async fn take(&self, destination: &str, account: Account) -> Turn {
        let name = Arc::<str>::from(destination);
        loop {
            let turn = {
                let mut destinations = self.0.destinations.lock();
                let destination = destinations.entry(name.clone()).or_default();
                if destination.running < self.0.places {
                    destination.running += 1;
                    return self.begin(name, account);
                }
                let (sender, turn) = oneshot::channel();
                destination.waiting.push(account, sender);
                turn
            };
            if let Ok(turn) = turn.await {
                return turn;
            }
        }
    }

    fn begin(&self, destination: Arc<str>, account: Account) -> Turn {
        Turn {
            turns: self.clone(),
            destination,
            account,
            begun: self.0.clock.mono(),
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut destinations = self.turns.0.destinations.lock();
        let Some(destination) = destinations.get_mut(&self.destination) else {
            return;
        };
        let waiting = &mut destination.waiting;
        if !waiting.is_empty() {
            waiting.charge(self.account, self.turns.0.clock.mono() - self.begun);
        }
        let next = std::iter::from_fn(|| waiting.start(|_| true)).find(|(_, to)| !to.is_closed());
        let Some((account, next)) = next else {
            destination.running -= 1;
            if destination.running == 0 {
                destinations.remove(&self.destination);
            }
            return;
        };
        drop(destinations);
        // If that caller has just left, dropping its turn passes the place on.
        let _ = next.send(self.turns.begin(self.destination.clone(), account));
    }
}

#[cfg(test)]
mod tests {
    use flower_api::access::Caller;
    use futures::FutureExt;

    use super::*;
    use crate::env::RealClock;

    #[tokio::test]
    async fn a_quiet_tenant_passes_a_backlog_and_no_place_is_lost() {
        let turns = Turns::new(Arc::new(RealClock::new()), 1);
        let take = |partition| Box::pin(turns.take("a", Account::new(partition, &Caller::Service)));
        let first = take("noisy").await;
        let mut waiting = Vec::from_iter((0..100).map(|_| take("noisy")));
        waiting.push(take("quiet"));
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(turns.take("b", Account::default()).now_or_never().is_some());
        drop(first);
        let quiet = waiting.pop().unwrap().now_or_never().expect("its turn");
        waiting.drain(..99);
        drop(quiet);
        assert!(waiting.pop().unwrap().now_or_never().is_some());
        assert!(turns.0.destinations.lock().is_empty());
    }
}
