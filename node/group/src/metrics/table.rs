//! Every metric of a node by name. `docs/reference/metrics.md` is checked against this table.

/// Type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// One metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// Its name.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Names of its labels.
    pub labels: &'static [&'static str],
    /// What it says.
    pub help: &'static str,
}

const fn counter(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: Kind::Counter,
        labels,
        help,
    }
}
const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        name,
        kind: Kind::Gauge,
        labels,
        help,
    }
}
const fn histogram(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: Kind::Histogram,
        labels,
        help,
    }
}

/// Row of the table.
///
/// # Panics
/// For a name that is not there: a bug, found by the tests.
pub(super) fn find(name: &str) -> &'static Metric {
    METRICS
        .iter()
        .find(|metric| metric.name == name)
        .expect("a metric of the table")
}

/// All of them.
pub const METRICS: &[Metric] = &[
    gauge(
        "flower_up_info",
        &["version"],
        "Always 1, labelled with the Flower version.",
    ),
    gauge(
        "flower_role",
        &["role"],
        "1 for the node's current role, 0 for the others.",
    ),
    gauge(
        "flower_is_leader",
        &[],
        "1 if this node is the leader and is in contact with a quorum.",
    ),
    gauge(
        "flower_has_leader",
        &[],
        "1 if this node knows the current leader.",
    ),
    gauge("flower_ready", &[], "1 if the node reports ready."),
    gauge(
        "flower_health_fault",
        &["reason"],
        "1 for the fault that keeps the member from serving, 0 for the others.",
    ),
    gauge("flower_term", &[], "Raft term."),
    counter(
        "flower_leader_changes_total",
        &[],
        "Leader changes seen by this node.",
    ),
    gauge(
        "flower_log_last_index",
        &[],
        "Index of the last entry in the log.",
    ),
    gauge(
        "flower_log_committed_index",
        &[],
        "Index of the last entry known to be committed.",
    ),
    gauge(
        "flower_applied_index",
        &[],
        "Index of the last entry applied.",
    ),
    gauge(
        "flower_checkpoint_index",
        &[],
        "Applied index of the last durable checkpoint.",
    ),
    gauge(
        "flower_purged_index",
        &[],
        "Index of the last entry purged from the log.",
    ),
    gauge("flower_revision", &[], "Last applied revision."),
    gauge(
        "flower_voters",
        &[],
        "Voters in this node's current configuration.",
    ),
    gauge(
        "flower_follower_lag_entries",
        &["member"],
        "Replication lag of a member in log entries; reported by the leader.",
    ),
    gauge(
        "flower_apply_lag_seconds",
        &[],
        "Age of the oldest entry that is committed and not yet applied here.",
    ),
    counter(
        "flower_writes_held_seconds_total",
        &[],
        "Time for which the leader held writes back, because a majority of the voters was behind in applying.",
    ),
    counter(
        "flower_client_address_fallbacks_total",
        &[],
        "Anonymous and endpoint requests without a usable client address header, which shared the proxy's rate limits.",
    ),
    counter(
        "flower_client_calls_total",
        &["kind", "outcome"],
        "Completed queries and mutations, each counted only on the node that received it first.",
    ),
    histogram(
        "flower_client_call_duration_seconds",
        &["kind"],
        "Latency of those calls, including the time on other nodes.",
    ),
    counter(
        "flower_overloaded_requests_total",
        &[],
        "Client requests that got the error overloaded, each counted on one node.",
    ),
    counter("flower_cpu_seconds_total", &[], "CPU time of the process."),
    histogram("flower_batch_mutations", &[], "Mutations per log entry."),
    counter(
        "flower_mutation_conflicts_total",
        &[],
        "Mutations re-executed after a conflict with a concurrent write.",
    ),
    histogram(
        "flower_propagation_cells",
        &[],
        "Derived values evaluated per mutation, excluding mutations that evaluated none.",
    ),
    histogram(
        "flower_propagation_height",
        &[],
        "Greatest dependency height among the cells that a mutation updated.",
    ),
    counter(
        "flower_spanning_readers_seen_total",
        &[],
        "Dependents matched by a mutation's writes through ranges that span several values of an \
         index's first field.",
    ),
    histogram(
        "flower_log_flush_seconds",
        &[],
        "Duration of durable log commits.",
    ),
    histogram(
        "flower_checkpoint_seconds",
        &[],
        "Duration of durable state checkpoints.",
    ),
    gauge(
        "flower_resident_bytes",
        &[],
        "Resident set size of the process.",
    ),
    gauge(
        "flower_resident_mapped_bytes",
        &[],
        "The part of the resident set that maps files, mostly the program; 0 except on Linux.",
    ),
    gauge(
        "flower_resident_own_bytes",
        &[],
        "The part of the resident set that the kernel cannot reclaim.",
    ),
    gauge(
        "flower_resident_stack_bytes",
        &[],
        "The part of that in thread stacks and static data. Above 1 GiB of own memory, it is 0 and counted as slack.",
    ),
    gauge(
        "flower_allocator_live_bytes",
        &[],
        "Size of all live allocations. It includes the caches, but not the loaded part of JavaScript heaps.",
    ),
    gauge(
        "flower_allocator_slack_bytes",
        &[],
        "Resident pages of the allocator, minus its live allocations.",
    ),
    gauge(
        "flower_bundle_source_bytes",
        &[],
        "Source text of the loaded bundles.",
    ),
    gauge(
        "flower_memory_account_budget_bytes",
        &[],
        "Usage of the memory account up to which all work is admitted.",
    ),
    gauge(
        "flower_memory_account_used_bytes",
        &[],
        "Usage of the memory account: reservations, caches and other measured memory.",
    ),
    gauge(
        "flower_memory_reserved_bytes",
        &["owner"],
        "Reservations in the memory account, by kind of work.",
    ),
    counter(
        "flower_writes_postponed_total",
        &[],
        "Evaluations of large mutations and jobs that were dropped to wait for memory.",
    ),
    counter(
        "flower_memory_refusals_total",
        &["owner"],
        "Requests that the memory account refused, by kind of work.",
    ),
    gauge(
        "flower_cgroup_limit_bytes",
        &[],
        "Memory limit of the container.",
    ),
    gauge(
        "flower_cgroup_usage_bytes",
        &[],
        "Memory charged to the container, including file cache.",
    ),
    gauge(
        "flower_cgroup_working_set_bytes",
        &[],
        "That usage without the inactive file cache, as `kubectl top` shows it. The kernel can reclaim much of it.",
    ),
    counter("flower_oom_kills_total", &[], "OOM kills in the container."),
    gauge(
        "flower_memory_plan_bytes",
        &["part"],
        "Planned memory by component.",
    ),
    gauge(
        "flower_page_cache_bytes",
        &["file"],
        "Bytes in the page cache of a file.",
    ),
    counter(
        "flower_page_cache_hits_total",
        &["file"],
        "Page cache hits.",
    ),
    counter(
        "flower_page_cache_misses_total",
        &["file"],
        "Page cache misses.",
    ),
    counter(
        "flower_page_cache_evictions_total",
        &["file"],
        "Page cache evictions.",
    ),
    gauge("flower_value_cache_bytes", &[], "Size of the value cache."),
    counter("flower_value_cache_hits_total", &[], "Value cache hits."),
    counter(
        "flower_value_cache_misses_total",
        &[],
        "Value cache misses.",
    ),
    gauge(
        "flower_recent_writes_bytes",
        &[],
        "Memory used by recently written keys.",
    ),
    gauge(
        "flower_query_cache_bytes",
        &[],
        "Memory used by cached query results and their read sets.",
    ),
    counter("flower_query_cache_hits_total", &[], "Query cache hits."),
    counter(
        "flower_query_cache_misses_total",
        &[],
        "Query cache misses.",
    ),
    counter(
        "flower_query_cache_evictions_total",
        &[],
        "Query cache evictions.",
    ),
    counter(
        "flower_query_evaluations_total",
        &[],
        "Query evaluations for calls and watches.",
    ),
    counter(
        "flower_fsyncs_total",
        &[],
        "Syncs of the log, state and snapshot files.",
    ),
    gauge("flower_watches", &[], "Open watches."),
    gauge("flower_watch_limit", &[], "Limit on open watches."),
    gauge("flower_watched_queries", &[], "Distinct watched queries."),
    counter(
        "flower_watch_steps_total",
        &[],
        "Updates sent to watch clients.",
    ),
    gauge(
        "flower_watch_bytes",
        &[],
        "Memory used by watched query names, arguments and unsent frames.",
    ),
    gauge(
        "flower_watch_read_set_bytes",
        &[],
        "Memory used by the read sets of watched queries. It is part of the reservations of `watches`.",
    ),
    gauge(
        "flower_watch_read_sets_coarse",
        &[],
        "Read sets that are kept in a coarse form for lack of memory. Unrelated writes can rerun their queries.",
    ),
    gauge(
        "flower_javascript_heap_bytes",
        &[],
        "Total heap size of the JavaScript workers.",
    ),
    gauge(
        "flower_javascript_heaps",
        &[],
        "Loaded JavaScript heaps. A thread has one for each bundle that it keeps.",
    ),
    gauge(
        "flower_javascript_workers_stuck",
        &[],
        "Workers that did not stop at their deadline.",
    ),
    gauge(
        "flower_log_tail_bytes",
        &[],
        "Size of the in-memory log tail.",
    ),
    gauge(
        "flower_file_bytes",
        &["file"],
        "Length of a data file, with the holes that take no disk space.",
    ),
    gauge(
        "flower_file_disk_bytes",
        &["file"],
        "Disk space of a data file.",
    ),
    gauge(
        "flower_file_allocated_bytes",
        &["file"],
        "Bytes in use in a data file; an estimate above 32 MiB.",
    ),
    gauge(
        "flower_file_fragmented_bytes",
        &["file"],
        "Bytes lost to fragmentation in a data file; an estimate above 32 MiB.",
    ),
    gauge(
        "flower_stored_bytes",
        &[],
        "Total size of stored keys and values.",
    ),
    gauge(
        "flower_part_bytes",
        &["kind", "part"],
        "Stored bytes of the 20 largest tables, indexes, derived values and other parts; the kind `other` sums up the rest.",
    ),
    gauge(
        "flower_part_rows",
        &["kind", "part"],
        "Rows, index entries, cells, jobs or receipts of those parts.",
    ),
    gauge(
        "flower_resident_per_stored_ratio",
        &[],
        "Resident set divided by stored bytes.",
    ),
    gauge("flower_receipts", &[], "Stored receipts."),
    gauge(
        "flower_receipt_bytes",
        &[],
        "Total size of stored receipts.",
    ),
    gauge("flower_records", &["class"], "Stored records by key class."),
    gauge(
        "flower_disk_capacity_bytes",
        &[],
        "Capacity of the data volume.",
    ),
    gauge(
        "flower_disk_free_bytes",
        &[],
        "Free space on the data volume.",
    ),
    gauge(
        "flower_disk_reserve_bytes",
        &[],
        "Free space below which mutations are rejected.",
    ),
    gauge(
        "flower_disk_growth_bytes_per_second",
        &[],
        "Measured growth of the used space on the data volume.",
    ),
    gauge(
        "flower_disk_until_full_seconds",
        &[],
        "Forecast time until mutations are rejected; absent if the volume is not filling up.",
    ),
    gauge(
        "flower_recommended_memory_bytes",
        &[],
        "Memory limit that the node recommends, from its highest need of the last week.",
    ),
    gauge(
        "flower_memory_needed_bytes",
        &[],
        "Smallest memory limit for the load of the last minutes; absent if the node cannot tell.",
    ),
    gauge(
        "flower_memory_demand_bytes",
        &[],
        "Recent peak of the memory outside the caches, including refused work.",
    ),
    gauge(
        "flower_predicted_disk_reads_per_second",
        &["scale"],
        "Pages that calls would read from the disk at 0.25 to 4.00 times the memory limit.",
    ),
    gauge(
        "flower_goal_disk_reads_per_second",
        &[],
        "Disk reads of calls that the memory recommendation allows.",
    ),
    counter(
        "flower_call_disk_reads_total",
        &[],
        "Pages for which calls and applied entries waited for the disk.",
    ),
    counter(
        "flower_call_disk_wait_seconds_total",
        &[],
        "Time that calls and applied entries waited for disk reads, summed over threads.",
    ),
    counter(
        "flower_disk_read_bytes_total",
        &[],
        "All bytes that the process read from the disk, including backups and readahead.",
    ),
    counter(
        "flower_cpu_periods_total",
        &[],
        "Scheduler periods in which the container ran under a CPU limit.",
    ),
    counter(
        "flower_cpu_throttled_periods_total",
        &[],
        "Periods in which the CPU limit stopped the container.",
    ),
    counter(
        "flower_cpu_throttled_seconds_total",
        &[],
        "Time for which the CPU limit stopped the container.",
    ),
    counter(
        "flower_pressure_seconds_total",
        &["resource", "scope"],
        "Time in which some thread waited for cpu, memory or io, in the container or the host.",
    ),
    counter(
        "flower_function_calls_total",
        &["function", "kind", "outcome"],
        "Calls of each function: ok, fault (a declared one) or failed. Functions beyond the first \
         200 count as _other.",
    ),
    histogram(
        "flower_function_duration_seconds",
        &["function", "kind"],
        "Duration of each function's calls.",
    ),
    counter(
        "flower_function_rows_read_total",
        &["function", "kind"],
        "Rows and index entries that each function has read.",
    ),
    gauge(
        "flower_actions_running",
        &[],
        "Actions and endpoints that are running or waiting.",
    ),
    counter(
        "flower_retry_mismatches_total",
        &[],
        "Mutations that were not applied because an action repeated them with different arguments.",
    ),
    counter(
        "flower_files_transferred_bytes_total",
        &["direction"],
        "Bytes of files that were uploaded or downloaded through this node.",
    ),
    counter(
        "flower_file_store_errors_total",
        &[],
        "Requests to the file store that failed.",
    ),
    counter(
        "flower_file_sweep_failures_total",
        &[],
        "Scheduled sweeps of the file store that did not finish their work.",
    ),
    gauge(
        "flower_file_sweep_failing",
        &[],
        "1 on the leader of group 0 from a failed scheduled sweep until the next complete one.",
    ),
    gauge(
        "flower_file_folder_taken",
        &[],
        "1 while another cluster with the same id owns the folder in the file store.",
    ),
    counter(
        "flower_files_missing_total",
        &[],
        "Times that a download, a sweep or a check found a file's bytes missing or changed.",
    ),
    gauge(
        "flower_revocations_lag_seconds",
        &[],
        "How long this node has been unable to read revoked logins from group 0.",
    ),
    counter(
        "flower_revocations_dropped_total",
        &[],
        "Revocations that this node forgot early, because its copy was full.",
    ),
    gauge(
        "flower_workers",
        &[],
        "Number of permanent JavaScript workers.",
    ),
    gauge(
        "flower_workers_extra",
        &[],
        "JavaScript workers that have been added for the present load.",
    ),
    gauge(
        "flower_heap_page_tracking",
        &[],
        "1 if a JavaScript heap is reset by copying only its written pages, and 0 if every page is copied.",
    ),
    counter(
        "flower_cache_sheds_total",
        &[],
        "Times that memory pressure halved the caches.",
    ),
    gauge(
        "flower_storage_dense",
        &[],
        "1 if the state file has the dense format.",
    ),
    gauge(
        "flower_storage_checksums",
        &[],
        "1 if the state file has page checksums.",
    ),
    gauge(
        "flower_storage_damaged",
        &[],
        "1 if the state file is known to be damaged.",
    ),
    gauge(
        "flower_scrub_last_success_timestamp_seconds",
        &[],
        "When a scrub last found the state file intact; absent until one has since the node started.",
    ),
    gauge(
        "flower_snapshot_bandwidth_bytes",
        &[],
        "Limit on outgoing snapshot transfers, per second.",
    ),
    counter(
        "flower_log_lines_dropped_total",
        &["stream"],
        "Log lines that were lost because standard error was blocked or failed: `audit` or `other`.",
    ),
    gauge(
        "flower_log_retained_bytes",
        &[],
        "Disk space of the log that is retained for lagging voters, and given back as the volume fills.",
    ),
    gauge(
        "flower_rebuild_seconds",
        &["speed"],
        "Estimated time to rebuild a lost member, at a `measured` or `assumed` speed; reported by the leader.",
    ),
    gauge(
        "flower_snapshot_progress_ratio",
        &[],
        "Fraction sent of the outgoing snapshot; 0 when there is no transfer.",
    ),
    gauge(
        "flower_snapshot_remaining_seconds",
        &[],
        "Estimated time left for the outgoing snapshot; 0 when there is no transfer.",
    ),
    gauge(
        "flower_compaction_reclaimed_bytes",
        &[],
        "Reduction of the state file by the last compaction.",
    ),
    gauge(
        "flower_build_rows",
        &[],
        "Rows and cells processed by the current build (backfill); 0 if none is running.",
    ),
    gauge(
        "flower_build_total_rows",
        &[],
        "Rows and cells to process in the current build, estimated at its start.",
    ),
    gauge("flower_partitions", &[], "Named partitions in this group."),
    gauge(
        "flower_partitions_deploying",
        &[],
        "Named partitions that are switching to the cluster's application.",
    ),
    gauge(
        "flower_partitions_failed",
        &[],
        "Named partitions that rejected the application and run an earlier version.",
    ),
    gauge(
        "flower_partition_stored_bytes",
        &["partition"],
        "Bytes of a partition's rows, index entries and derived values, as of the last commit.",
    ),
    gauge(
        "flower_partition_cpu_cores",
        &["partition"],
        "Seconds of worker time per second that a partition used on this node in the last minute.",
    ),
    gauge(
        "flower_partition_calls_per_second",
        &["partition"],
        "Calls of a partition that this node admitted in the last minute. Mutations count on the leader.",
    ),
    gauge(
        "flower_partition_watches",
        &["partition"],
        "Open watches of a partition on this node.",
    ),
    gauge(
        "flower_partition_quota_used_ratio",
        &["partition", "quota"],
        "A partition's usage divided by its quota: storage, calls or watches. 0 without that quota.",
    ),
    gauge(
        "flower_partition_refusals_per_second",
        &["partition", "quota"],
        "Requests and timer runs of a partition that a quota refused in the last minute.",
    ),
    counter(
        "flower_quota_refusals_total",
        &["quota"],
        "Requests and timer runs that a quota refused, in all partitions.",
    ),
    counter(
        "flower_proxied_requests_total",
        &[],
        "Requests that this node proxied to another group.",
    ),
    gauge(
        "flower_feature_level",
        &[],
        "Feature level that a release must support to use this node's data.",
    ),
    gauge(
        "flower_clock_skew_seconds",
        &[],
        "Distance from this node's clock to those of a majority of its group.",
    ),
    gauge(
        "flower_clock_commit_lead_seconds",
        &[],
        "How far the latest commit timestamp is ahead of this node's clock.",
    ),
    gauge(
        "flower_timers",
        &["timer", "state"],
        "Timers and cron runs that are pending or have failed.",
    ),
    gauge(
        "flower_timer_overdue_seconds",
        &["timer"],
        "Time since the earliest pending timer was due; 0 if none is due.",
    ),
    counter(
        "flower_timer_runs_total",
        &["outcome"],
        "Timer and cron handlers run by this node as the leader.",
    ),
    histogram(
        "flower_timer_lateness_seconds",
        &[],
        "Time from a timer's due time to the commit of its handler.",
    ),
    gauge(
        "flower_queue_messages",
        &["queue", "state"],
        "Messages that are pending (including delayed and leased) or have failed.",
    ),
    gauge(
        "flower_queue_oldest_age_seconds",
        &["queue"],
        "Longest time that an available message has waited for a worker.",
    ),
    counter(
        "flower_images_sent_total",
        &[],
        "Snapshots sent successfully.",
    ),
    counter(
        "flower_images_received_total",
        &[],
        "Snapshots received and installed.",
    ),
    gauge(
        "flower_image_bytes",
        &["direction"],
        "Size of the last snapshot sent or received.",
    ),
    histogram(
        "flower_image_seconds",
        &[],
        "Duration of snapshot transfers.",
    ),
    gauge(
        "flower_backup_unarchived_seconds",
        &[],
        "Upper bound on the age of the oldest write that cannot be restored yet. Leader only.",
    ),
    gauge(
        "flower_backup_failing",
        &[],
        "1 while log archiving, snapshots or retention fail. Leader only.",
    ),
    gauge(
        "flower_backup_last_snapshot_timestamp_seconds",
        &[],
        "Time of the newest backup snapshot. Leader only.",
    ),
    gauge(
        "flower_backup_window_start_timestamp_seconds",
        &[],
        "Start of the most recent recoverable window. Leader only.",
    ),
    gauge(
        "flower_backup_gaps",
        &[],
        "Periods between the recoverable windows, which cannot be restored. Leader only.",
    ),
    gauge(
        "flower_backup_keys_missing",
        &[],
        "Encryption keys that uploads or restores need, and that the key file lacks. Leader only.",
    ),
    gauge(
        "flower_backup_kept_snapshots",
        &[],
        "Snapshots that are kept beyond the recovery window. Leader of group 0 only.",
    ),
    gauge(
        "flower_backup_keep_failing",
        &[],
        "1 while a kept snapshot is damaged, or cannot be made or deleted. Leader of group 0 only.",
    ),
    gauge(
        "flower_backup_copy_lag_seconds",
        &[],
        "Upper bound on the age of the oldest archived write that the second store lacks. Leader only.",
    ),
    gauge(
        "flower_backup_copy_failing",
        &[],
        "1 while copying to the second store fails. Leader only.",
    ),
    gauge(
        "flower_backup_last_drill_timestamp_seconds",
        &[],
        "Time of the last restore drill. Leader only.",
    ),
    gauge(
        "flower_backup_drill_failed",
        &[],
        "1 if the last restore drill failed. Leader only.",
    ),
    counter(
        "flower_backup_uploaded_bytes_total",
        &[],
        "Bytes uploaded to the backup store.",
    ),
    gauge(
        "flower_standby_lag_seconds",
        &[],
        "Upper bound on the age of the oldest write of its source that a standby's group lacks.",
    ),
    gauge(
        "flower_tls_certificate_expiry_timestamp_seconds",
        &[],
        "Expiry of the node's certificate.",
    ),
    gauge(
        "flower_tls_ca_expiry_timestamp_seconds",
        &[],
        "Expiry of the CA that issued the node's certificate.",
    ),
    gauge(
        "flower_tls_reload_failing",
        &[],
        "1 while the TLS files on disk are unusable.",
    ),
    counter(
        "flower_tls_handshake_failures_total",
        &[],
        "Failed TLS handshakes, incoming and outgoing.",
    ),
    gauge(
        "flower_view_oldest_age_seconds",
        &[],
        "Age of the oldest open read view.",
    ),
    counter(
        "flower_mutation_written_bytes_total",
        &[],
        "Bytes written by mutations while this node was the leader.",
    ),
];
