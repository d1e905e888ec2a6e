//! The metrics of files.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counter, counters, opts, registered};

#[derive(Debug, Clone)]
pub struct FileMetrics {
    pub uploaded_bytes: IntCounter,
    pub downloaded_bytes: IntCounter,
    pub store_errors: IntCounter,
    pub sweep_failures: IntCounter,
    pub missing: IntCounter,
    pub sweep_failing: IntGauge,
    pub folder_taken: IntGauge,
}

impl FileMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let bytes = counters(registry, "flower_files_transferred_bytes_total");
        let gauge = |name| registered(registry, IntGauge::with_opts(opts(name)));
        Self {
            uploaded_bytes: bytes.with_label_values(&["upload"]),
            downloaded_bytes: bytes.with_label_values(&["download"]),
            store_errors: counter(registry, "flower_file_store_errors_total"),
            sweep_failures: counter(registry, "flower_file_sweep_failures_total"),
            missing: counter(registry, "flower_files_missing_total"),
            sweep_failing: gauge("flower_file_sweep_failing"),
            folder_taken: gauge("flower_file_folder_taken"),
        }
    }
}
