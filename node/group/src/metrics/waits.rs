//! The metrics of disk reads, CPU throttling and pressure, whose totals are counted elsewhere.

use std::sync::Arc;

use flower_runtime::host::stalls::{RESOURCES, Stalls};
use flower_store::CallReads;
use parking_lot::Mutex;
use prometheus::proto::MetricFamily;

use super::scrape::Scrape;

/// The latest values. Those that the host does not report are left out.
#[derive(Debug, Clone, Default)]
pub struct WaitMetrics(Arc<Mutex<Vec<MetricFamily>>>);

impl WaitMetrics {
    pub fn observe(&self, read_bytes: Option<u64>, calls: Option<&CallReads>, stalls: Stalls) {
        let mut scrape = Scrape::default();
        scrape.known("flower_disk_read_bytes_total", read_bytes);
        if let Some(calls) = calls {
            scrape.number("flower_call_disk_reads_total", calls.disk_pages());
            let seconds = calls.disk_wait().as_secs_f64();
            scrape.set("flower_call_disk_wait_seconds_total", &[], seconds);
        }
        if let Some(cpu) = stalls.throttling {
            scrape.number("flower_cpu_periods_total", cpu.periods);
            scrape.number("flower_cpu_throttled_periods_total", cpu.throttled_periods);
            let seconds = cpu.throttled.as_secs_f64();
            scrape.set("flower_cpu_throttled_seconds_total", &[], seconds);
        }
        if let Some(pressure) = stalls.pressure {
            let scope = match pressure.is_host_wide {
                true => "host",
                false => "container",
            };
            for (resource, waited) in RESOURCES.into_iter().zip(pressure.waited) {
                let seconds = waited.as_secs_f64();
                scrape.set("flower_pressure_seconds_total", &[resource, scope], seconds);
            }
        }
        *self.0.lock() = scrape.into_families();
    }

    pub(super) fn gather(&self) -> Vec<MetricFamily> {
        self.0.lock().clone()
    }
}
