//! Converts a report and the observed values to metric families, omitting unknown values.

use std::collections::BTreeMap;

use flower_api::{
    capacity::StorageFormat,
    report::{Report, Role, memory::CURVE_PERCENTS},
};
use flower_engine::js::heap::tracks_heap_pages;
use prometheus::proto::{self, MetricFamily, MetricType};

use super::{
    observed::{Clocks, Observed},
    table::{self, Kind},
    tenants::Tenants,
};

/// Families by name.
#[derive(Default)]
pub(super) struct Scrape(BTreeMap<&'static str, MetricFamily>);

impl Scrape {
    /// Sets one value; `labels` in the order of the table.
    pub fn set(&mut self, name: &'static str, labels: &[&str], value: f64) {
        let row = table::find(name);
        assert_eq!(row.labels.len(), labels.len(), "labels of {name}");
        let family = self.0.entry(name).or_insert_with(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(row.help.to_owned());
            family.set_field_type(match row.kind {
                Kind::Counter => MetricType::COUNTER,
                Kind::Gauge | Kind::Histogram => MetricType::GAUGE,
            });
            family
        });
        let mut metric = proto::Metric::default();
        let pairs = row.labels.iter().zip(labels).map(|(name, value)| {
            let mut pair = proto::LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        });
        metric.set_label(pairs.collect());
        if row.kind == Kind::Counter {
            let mut counter = proto::Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
        family.mut_metric().push(metric);
    }

    pub fn into_families(self) -> Vec<MetricFamily> {
        self.0.into_values().collect()
    }

    pub fn number(&mut self, name: &'static str, value: u64) {
        self.set(name, &[], value as f64);
    }

    pub fn known(&mut self, name: &'static str, value: Option<u64>) {
        if let Some(value) = value {
            self.number(name, value);
        }
    }

    fn seconds(&mut self, name: &'static str, ms: u64) {
        self.set(name, &[], ms as f64 / 1_000.0);
    }

    fn flag(&mut self, name: &'static str, value: bool) {
        self.number(name, u64::from(value));
    }
}

/// All families with a known value.
pub(super) fn gather(
    report: &Report,
    observed: &Observed,
    clocks: Clocks,
    tenants: &Tenants,
) -> Vec<MetricFamily> {
    let mut scrape = Scrape::default();
    raft(&mut scrape, report);
    backup(&mut scrape, report);
    tls(&mut scrape, report);
    memory(&mut scrape, report, observed);
    stored(&mut scrape, report, observed);
    capacity(&mut scrape, report);
    advice(&mut scrape, report);
    integrity(&mut scrape, report);
    jobs(&mut scrape, observed);
    tenants.gather(&mut scrape);
    scrape.known("flower_proxied_requests_total", observed.proxied_requests);
    if let Some(counts) = &report.partitioning {
        scrape.number("flower_partitions", counts.partitions);
        scrape.number("flower_partitions_deploying", counts.deploying);
        scrape.number("flower_partitions_failed", counts.failed);
    }
    scrape.known("flower_feature_level", observed.feature_level);
    for (name, ms) in [
        ("flower_clock_skew_seconds", clocks.skew_ms),
        ("flower_clock_commit_lead_seconds", clocks.commit_lead_ms),
    ] {
        if let Some(ms) = ms {
            scrape.set(name, &[], ms as f64 / 1_000.0);
        }
    }
    let build = report.deployment.as_ref().and_then(|d| d.build.as_ref());
    let (done, total) = build.map_or((0, 0), |build| (build.done, build.total));
    scrape.number("flower_build_rows", done);
    scrape.number("flower_build_total_rows", total);
    if let Some(seconds) = observed.apply_lag_seconds {
        scrape.set("flower_apply_lag_seconds", &[], seconds);
    }
    if let Some(seconds) = observed.view_oldest_age_seconds {
        scrape.set("flower_view_oldest_age_seconds", &[], seconds);
    }
    scrape.into_families()
}

fn jobs(scrape: &mut Scrape, observed: &Observed) {
    for summary in &observed.jobs {
        let (count, age) = match summary.declaration.kind {
            flower_api::jobs::Kind::Queue => {
                ("flower_queue_messages", "flower_queue_oldest_age_seconds")
            }
            _ => ("flower_timers", "flower_timer_overdue_seconds"),
        };
        scrape.set(count, &[&summary.name, "pending"], summary.pending as f64);
        scrape.set(count, &[&summary.name, "failed"], summary.failed as f64);
        scrape.set(age, &[&summary.name], summary.overdue_ms as f64 / 1_000.0);
    }
}

fn backup(scrape: &mut Scrape, report: &Report) {
    let follower = report
        .backup
        .as_ref()
        .and_then(|backup| backup.follower.as_ref());
    if let Some(ms) = follower.and_then(|follower| follower.lag_ms) {
        scrape.seconds("flower_standby_lag_seconds", ms);
    }
    let Some(backup) = report.backup.as_ref().filter(|backup| backup.enabled) else {
        return;
    };
    scrape.number("flower_backup_uploaded_bytes_total", backup.uploaded_bytes);
    if let Some(ms) = backup.unarchived_ms {
        scrape.seconds("flower_backup_unarchived_seconds", ms);
        scrape.flag("flower_backup_failing", backup.error.is_some());
    }
    if let Some(last) = &backup.last_snapshot {
        scrape.seconds("flower_backup_last_snapshot_timestamp_seconds", last.at_ms);
    }
    if let Some(window) = &backup.window {
        scrape.seconds(
            "flower_backup_window_start_timestamp_seconds",
            window.earliest_ms,
        );
    }
    if let Some(gaps) = backup.gaps {
        scrape.number("flower_backup_gaps", gaps);
    }
    if let Some(keys) = &backup.encryption {
        let missing = keys.missing().len().max(usize::from(keys.error.is_some()));
        scrape.number("flower_backup_keys_missing", missing as u64);
    }
    if let Some(kept) = &backup.kept {
        scrape.flag("flower_backup_keep_failing", kept.error.is_some());
        if let Some(count) = kept.snapshots {
            scrape.number("flower_backup_kept_snapshots", count);
        }
    }
    if let Some(copy) = &backup.copy {
        scrape.seconds("flower_backup_copy_lag_seconds", copy.lag_ms);
        scrape.flag("flower_backup_copy_failing", copy.error.is_some());
    }
    if let Some(drill) = &backup.last_drill {
        scrape.seconds("flower_backup_last_drill_timestamp_seconds", drill.at_ms);
        scrape.flag("flower_backup_drill_failed", drill.error.is_some());
    }
}

fn tls(scrape: &mut Scrape, report: &Report) {
    if let Some(tls) = &report.tls {
        scrape.seconds(
            "flower_tls_certificate_expiry_timestamp_seconds",
            tls.expires_at_ms,
        );
        scrape.seconds(
            "flower_tls_ca_expiry_timestamp_seconds",
            tls.ca_expires_at_ms,
        );
        scrape.flag("flower_tls_reload_failing", tls.error.is_some());
        scrape.number(
            "flower_tls_handshake_failures_total",
            tls.handshake_failures,
        );
    }
}

fn integrity(scrape: &mut Scrape, report: &Report) {
    if let Some(integrity) = &report.integrity {
        scrape.flag("flower_storage_checksums", integrity.checksums);
        scrape.flag("flower_storage_damaged", integrity.damage.is_some());
        if let Some(ms) = integrity.scrub_passed_ms {
            scrape.seconds("flower_scrub_last_success_timestamp_seconds", ms);
        }
    }
}

fn advice(scrape: &mut Scrape, report: &Report) {
    let Some(advice) = (report.resources).and_then(|resources| resources.memory_advice) else {
        return;
    };
    let recommended = advice.recommended_bytes();
    scrape.number("flower_recommended_memory_bytes", recommended);
    let recent = advice.recent;
    scrape.number("flower_memory_demand_bytes", recent.work_bytes);
    let needed = recent.basis.is_conclusive().then_some(recent.needed_bytes);
    scrape.known("flower_memory_needed_bytes", needed);
    let goal = recent.goal_reads_per_second;
    scrape.number("flower_goal_disk_reads_per_second", goal);
    for (percent, point) in CURVE_PERCENTS.into_iter().zip(recent.curve) {
        if let Some(reads) = point.reads_per_second {
            let scale = format!("{:.2}", percent as f64 / 100.0);
            let name = "flower_predicted_disk_reads_per_second";
            scrape.set(name, &[&scale], reads as f64);
        }
    }
}

fn capacity(scrape: &mut Scrape, report: &Report) {
    let dropped = flower_runtime::log::queue::QUEUE.dropped();
    for (stream, lines) in [("audit", dropped.audit), ("other", dropped.other)] {
        scrape.set("flower_log_lines_dropped_total", &[stream], lines as f64);
    }
    if let Some(catch_up) = &report.catch_up {
        scrape.number("flower_log_retained_bytes", catch_up.retained_log_bytes);
        if let Some(rebuild) = catch_up.rebuild {
            let speed = if rebuild.measured {
                "measured"
            } else {
                "assumed"
            };
            scrape.set(
                "flower_rebuild_seconds",
                &[speed],
                rebuild.ms as f64 / 1_000.0,
            );
        }
    }
    if let Some(resources) = &report.resources {
        if let Some(format) = resources.storage_format {
            scrape.flag("flower_storage_dense", format == StorageFormat::Dense);
        }
        scrape.number("flower_watch_limit", resources.watch_limit);
        scrape.number("flower_cache_sheds_total", resources.cache_sheds);
    }
    let Some(capacity) = &report.capacity else {
        return;
    };
    if let Some(forecast) = capacity.forecast {
        let growth = forecast.growth_bytes_per_day as f64 / 86_400.0;
        scrape.set("flower_disk_growth_bytes_per_second", &[], growth);
        scrape.known(
            "flower_disk_until_full_seconds",
            forecast.seconds_until_full,
        );
    }
    scrape.number("flower_workers", capacity.workers.into());
    scrape.flag("flower_heap_page_tracking", tracks_heap_pages());
    scrape.number(
        "flower_snapshot_bandwidth_bytes",
        capacity.snapshot_bandwidth_bytes,
    );
    let transfer = report.followers.iter().find_map(|follower| follower.image);
    let sent = transfer.map_or(0.0, |at| {
        at.sent_bytes as f64 / at.total_bytes.max(1) as f64
    });
    scrape.set("flower_snapshot_progress_ratio", &[], sent.min(1.0));
    scrape.number(
        "flower_snapshot_remaining_seconds",
        capacity.snapshot_seconds_left.unwrap_or(0),
    );
    let last = capacity.compaction.last.as_ref();
    let reclaimed = last.map_or(0, |last| last.before_bytes.saturating_sub(last.after_bytes));
    scrape.number("flower_compaction_reclaimed_bytes", reclaimed);
}

fn raft(scrape: &mut Scrape, report: &Report) {
    scrape.set("flower_up_info", &[&report.identity.version], 1.0);
    let roles = [
        (Role::Leader, "leader"),
        (Role::Follower, "follower"),
        (Role::Candidate, "candidate"),
        (Role::Learner, "learner"),
        (Role::None, "none"),
    ];
    for (role, label) in roles {
        scrape.set(
            "flower_role",
            &[label],
            f64::from(u8::from(report.role == role)),
        );
    }
    // A leader that has lost its quorum reports itself as leader until it learns of another.
    let leads = report.role == Role::Leader && report.quorum_lease;
    scrape.flag("flower_is_leader", leads);
    scrape.flag("flower_has_leader", report.leader.is_some());
    scrape.flag("flower_ready", report.ready);
    if let Some(health) = &report.health {
        let fault = health.fault.as_ref().map(|fault| fault.kind);
        for (kind, label) in flower_api::report::health::FaultKind::LABELS {
            let has = f64::from(u8::from(fault == Some(kind)));
            scrape.set("flower_health_fault", &[label], has);
        }
    }
    scrape.number("flower_term", report.term);
    let at = &report.positions;
    scrape.number("flower_log_last_index", at.last_log);
    scrape.number("flower_log_committed_index", at.committed);
    scrape.number("flower_applied_index", at.applied);
    scrape.number("flower_checkpoint_index", at.checkpoint);
    scrape.number("flower_purged_index", at.purged);
    scrape.number("flower_revision", at.revision.0);
    if let Some(configuration) = &report.configuration {
        let members = configuration.members.keys();
        let voters = members.filter(|id| configuration.is_voter(**id)).count();
        scrape.number("flower_voters", voters as u64);
    }
    for follower in &report.followers {
        let member = follower.member.to_string();
        scrape.set(
            "flower_follower_lag_entries",
            &[&member],
            follower.lag_entries as f64,
        );
    }
}

fn memory(scrape: &mut Scrape, report: &Report, observed: &Observed) {
    let footprint = &report.footprint;
    scrape.known("flower_resident_bytes", footprint.resident_bytes);
    scrape.known("flower_cgroup_limit_bytes", footprint.limit_bytes);
    scrape.known("flower_cgroup_usage_bytes", footprint.cgroup_usage_bytes);
    scrape.known("flower_oom_kills_total", observed.oom_kills);
    if let Some(plan) = &footprint.plan {
        for (part, bytes) in [
            ("limit", plan.limit_bytes),
            ("fixed", plan.fixed_bytes),
            ("javascript", plan.heaps_bytes),
            ("log", plan.log_bytes),
            ("log-page-cache", plan.log_page_cache_bytes),
            ("page-cache", plan.page_cache_bytes),
            ("value-cache", plan.value_cache_bytes),
            ("recent-writes", plan.recent_bytes),
            ("query-cache", plan.query_cache_bytes),
            ("headroom", plan.headroom_bytes),
        ] {
            scrape.set("flower_memory_plan_bytes", &[part], bytes as f64);
        }
    }
    for (file, cache) in &observed.page_caches {
        scrape.set("flower_page_cache_bytes", &[file], cache.bytes as f64);
        for (name, counted) in [
            ("flower_page_cache_hits_total", cache.hits),
            ("flower_page_cache_misses_total", cache.misses),
            ("flower_page_cache_evictions_total", cache.evictions),
        ] {
            if let Some(counted) = counted {
                scrape.set(name, &[file], counted as f64);
            }
        }
    }
    if let Some(cache) = &observed.value_cache {
        scrape.number("flower_value_cache_bytes", cache.bytes);
        scrape.known("flower_value_cache_hits_total", cache.hits);
        scrape.known("flower_value_cache_misses_total", cache.misses);
    }
    scrape.known("flower_recent_writes_bytes", observed.recent_bytes);
    if let Some(cache) = &observed.query_cache {
        scrape.number("flower_query_cache_bytes", cache.bytes);
        scrape.known("flower_query_cache_hits_total", cache.hits);
        scrape.known("flower_query_cache_misses_total", cache.misses);
        scrape.known("flower_query_cache_evictions_total", cache.evictions);
    }
    let evaluations = observed.query_evaluations;
    scrape.known("flower_query_evaluations_total", evaluations);
    scrape.number("flower_fsyncs_total", flower_store::disk::fsyncs());
    if let Some(watches) = &observed.watches {
        scrape.number("flower_watches", watches.open);
        scrape.number("flower_watched_queries", watches.queries);
        scrape.number("flower_watch_steps_total", watches.steps);
        scrape.number("flower_watch_bytes", watches.bytes);
    }
    scrape.number("flower_javascript_heap_bytes", footprint.javascript_bytes);
    scrape.known("flower_javascript_workers_stuck", observed.workers_stuck);
    scrape.number("flower_log_tail_bytes", footprint.log_tail_bytes);
}

fn stored(scrape: &mut Scrape, report: &Report, observed: &Observed) {
    let footprint = &report.footprint;
    for (file, usage) in &observed.files {
        scrape.set("flower_file_bytes", &[file], usage.bytes as f64);
        if let Some(bytes) = usage.allocated {
            scrape.set("flower_file_allocated_bytes", &[file], bytes as f64);
        }
        if let Some(bytes) = usage.fragmented {
            scrape.set("flower_file_fragmented_bytes", &[file], bytes as f64);
        }
    }
    scrape.number("flower_stored_bytes", footprint.stored_bytes);
    if let Some(storage) = &report.storage {
        for (file, bytes) in ["state", "raft"].into_iter().zip(report.disk_bytes()) {
            scrape.set("flower_file_disk_bytes", &[file], bytes as f64);
        }
        for part in storage.parts.iter().flat_map(|parts| &parts.0) {
            let labels = [part.kind.name(), &part.name];
            scrape.set("flower_part_bytes", &labels, part.bytes as f64);
            scrape.set("flower_part_rows", &labels, part.rows as f64);
        }
    }
    // The ratio is meaningless for an empty database.
    if footprint.stored_bytes > 0 {
        let stored = footprint.stored_bytes as f64;
        if let Some(resident) = footprint.resident_bytes {
            scrape.set(
                "flower_resident_per_stored_ratio",
                &[],
                resident as f64 / stored,
            );
        }
    }
    scrape.number("flower_receipts", footprint.receipts);
    scrape.known("flower_receipt_bytes", observed.receipt_bytes);
    for (class, records) in &observed.records {
        scrape.set("flower_records", &[class], *records as f64);
    }
    let disk = &report.disk;
    // A capacity of 0 means that the file system could not be queried.
    if disk.capacity_bytes > 0 {
        scrape.number("flower_disk_capacity_bytes", disk.capacity_bytes);
        scrape.number("flower_disk_free_bytes", disk.free_bytes);
        scrape.number("flower_disk_reserve_bytes", disk.reserve_bytes);
    }
}
