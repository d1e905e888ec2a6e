//! The time after which a client is asked to reconnect. A load balancer places only new connections,
//! so without it a node that has just started would get none of the existing load.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};

/// Between half of `max_age` and all of it, so that clients that came together leave apart.
pub fn draw(max_age: Duration, rng: &mut StdRng) -> Duration {
    rng.random_range(max_age / 2..=max_age)
}
