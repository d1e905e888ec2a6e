//! The choice and timing of customer calls, shared by the Flower and etcd runs.

use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::settings::Settings;

/// The measured interval. Calls that start before it are the warm-up.
#[derive(Clone, Copy)]
pub struct Window {
    /// Its start.
    pub start: Instant,
    /// No call starts after this.
    pub end: Instant,
}

impl Window {
    /// The window of a run whose warm-up starts now.
    pub fn after_warmup(settings: &Settings) -> Self {
        let start = Instant::now() + Duration::from_secs(settings.warmup);
        Self {
            start,
            end: start + Duration::from_secs(settings.duration),
        }
    }

    /// The share of the window that has passed.
    pub fn progress(&self) -> f64 {
        self.start
            .elapsed()
            .div_duration_f64(self.end - self.start)
            .min(1.0)
    }
}

/// A customer's next call.
pub struct Choice {
    /// When it was due. Latency is measured from here.
    pub start: Instant,
    /// The tenant, numbered across all groups.
    pub tenant: usize,
    /// The shop, numbered within the tenant.
    pub shop: usize,
    /// Whether it is a read.
    pub read: bool,
}

/// One customer's sequence of calls.
pub struct Choices<'a> {
    /// The customer's random numbers.
    pub random: StdRng,
    settings: &'a Settings,
    window: Window,
    customer: usize,
    calls: usize,
}

/// The random numbers of one customer or courier.
pub fn random(settings: &Settings, actor: usize) -> StdRng {
    StdRng::seed_from_u64(settings.seed.rotate_left(32) ^ actor as u64)
}

impl<'a> Choices<'a> {
    /// The calls of a customer, numbered across all groups.
    pub fn new(settings: &'a Settings, window: Window, customer: usize) -> Self {
        Self {
            random: random(settings, customer),
            settings,
            window,
            customer,
            calls: 0,
        }
    }

    /// Waits until the next call is due; `None` after the window.
    pub async fn next(&mut self) -> Option<Choice> {
        let Self {
            settings,
            window,
            random,
            ..
        } = self;
        let now = Instant::now();
        let start = match settings.offered_rate {
            0 => now,
            rate => {
                let position = self.calls * settings.customers() + self.customer;
                window.start + Duration::from_secs(position as u64) / rate
                    - Duration::from_secs(settings.warmup)
            }
        };
        if start.max(now) >= window.end {
            return None;
        }
        if start > now {
            tokio::time::sleep_until(start.into()).await;
        }
        self.calls += 1;
        let hot = random.random_bool(settings.hot_probability);
        Some(Choice {
            start,
            tenant: self.customer % settings.groups * settings.tenants
                + random.random_range(0..settings.tenants),
            shop: random.random_range(
                0..if hot {
                    settings.hot_shops
                } else {
                    settings.shops
                },
            ),
            read: random.random_bool(settings.read_rate),
        })
    }
}
