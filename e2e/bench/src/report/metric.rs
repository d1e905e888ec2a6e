//! The measured quantities.

use serde::{Deserialize, Serialize};

/// A measured quantity. Table columns follow this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Metric {
    /// Successful calls per second.
    CallsPerSecond,
    /// Calls sent per second.
    OfferedPerSecond,
    /// Successful calls per second of CPU time on all replicas.
    CallsPerCoreSecond,
    /// MiB transferred per second of the server's CPU time.
    MibPerCoreSecond,
    /// One run's calls per second, divided by those of the next run.
    GoodputRatio,
    /// The same for calls per core-second.
    CoreSecondRatio,
    /// The CPU time per call of one node, divided by that of another in the same round.
    CpuRatio,
    /// Duration of an event.
    Seconds,
    /// That duration as the server predicted it.
    PredictedSeconds,
    /// Range of the duration, rate or median write latency over the rounds, relative to the median.
    SpreadPercent,
    /// Median latency.
    P50Ms,
    /// 99th percentile of latency.
    P99Ms,
    /// 99th percentile of the time until a refusal.
    RefusalP99Ms,
    /// 99th percentile of mutation latency outside failovers.
    MutationP99Ms,
    /// 99th percentile of timer lateness outside failovers.
    LatenessP99Ms,
    /// Median latency of writes.
    AcknowledgedMs,
    /// 99th percentile of write latency.
    WriteP99Ms,
    /// Median latency of reads.
    ReadP50Ms,
    /// 99th percentile of read latency.
    ReadP99Ms,
    /// Median time from a mutation's response to a watch update.
    AfterAcknowledgedMs,
    /// The longest time without a successful call.
    PauseSeconds,
    /// The age of the oldest write that a follower lacks, at the end of a load.
    LagSeconds,
    /// The highest such age during the load.
    PeakLagSeconds,
    /// Megabytes per second that a volume read.
    ReadMbPerSecond,
    /// Megabytes per second that reached the recipient.
    DeliveredMbPerSecond,
    /// Open watches.
    Watches,
    /// Evaluations of queries.
    EvaluationsPerCall,
    /// CPU time of all replicas.
    ServerMicrosPerCall,
    /// CPU time of the load generator.
    DriverMicrosPerCall,
    /// CPU used by all replicas.
    ServerCores,
    /// CPU used by the load generator.
    DriverCores,
    /// CPU used by kernel threads, other processes and the hypervisor.
    OtherCores,
    /// Resident memory of one node.
    ResidentMib,
    /// Anonymous and shared memory of one node, without the program's pages.
    OwnMib,
    /// The same for the leader, at the end of a phase.
    LeaderOwnMib,
    /// Proportional set size of all processes of a system.
    SystemMib,
    /// Highest resident memory since the node started.
    PeakMib,
    /// The growth of a node's own memory outside its caches, for each open watch.
    KibPerWatch,
    /// The part of that in read sets.
    ReadSetKibPerWatch,
    /// The contents of the value cache.
    ValueCacheMib,
    /// The cgroup's memory limit.
    LimitMib,
    /// Pages per second that a node predicted its calls to read from the disk.
    PredictedReads,
    /// Those that they did read.
    CallReads,
    /// Those that the whole process read, by the kernel's count.
    ProcessReads,
    /// Those that the memory recommendation allows.
    GoalReads,
    /// Size of a node's files, or of a snapshot.
    DataMib,
    /// Disk space of the state file for each order.
    BytesPerOrder,
    /// File descriptors of one node.
    OpenFiles,
    /// Bytes of keys and values written.
    LogicalBytesPerCall,
    /// Read requests to the block device.
    ReadsPerCall,
    /// Write requests to the block device.
    WritesPerCall,
    /// Bytes read from the block device.
    ReadBytesPerCall,
    /// Bytes written to the block device.
    DiskBytesPerCall,
    /// Bytes of file pages dirtied.
    DirtiedBytesPerCall,
    /// Fsyncs on the leader.
    FsyncsPerCall,
    /// Mean size of a log entry.
    MutationsPerEntry,
    /// Heap allocations on the node that executes the call.
    AllocationsPerCall,
    /// Share of reads served by the query cache.
    CacheHitPercent,
    /// Voluntary context switches of one node.
    WakeupsPerSecond,
    /// Keys that the server reports.
    Keys,
    /// Greatest age of a write that could not be restored yet.
    UnarchivedSeconds,
    /// Named partitions that the server reports.
    Partitions,
    /// Failed audit checks.
    Violations,
    /// Processes killed for exceeding the memory limit.
    OomKills,
    /// Increase of the Raft term.
    Elections,
    /// Connections that the driver opened.
    NewConnections,
    /// Calls that the driver dropped at its bound on connections.
    Unsent,
    /// Calls refused with `overloaded`.
    Refused,
    /// Errors with one code.
    Errors,
    /// Calls with an error or a wrong result.
    Failed,
}

impl Metric {
    /// The column heading.
    #[allow(clippy::too_many_lines)] // a table
    pub fn label(self) -> &'static str {
        match self {
            Self::CallsPerSecond => "Calls/s",
            Self::OfferedPerSecond => "Offered/s",
            Self::CallsPerCoreSecond => "Calls/core-s",
            Self::MibPerCoreSecond => "MiB/core-s",
            Self::GoodputRatio => "Goodput ratio",
            Self::CoreSecondRatio => "Calls/core-s ratio",
            Self::CpuRatio => "CPU per call ratio",
            Self::Seconds => "Seconds",
            Self::PredictedSeconds => "Predicted s",
            Self::SpreadPercent => "Spread %",
            Self::P50Ms => "p50 ms",
            Self::P99Ms => "p99 ms",
            Self::RefusalP99Ms => "Refusal p99 ms",
            Self::MutationP99Ms => "Mutation p99 ms",
            Self::LatenessP99Ms => "Timer lateness p99 ms",
            Self::AcknowledgedMs => "Write p50 ms",
            Self::WriteP99Ms => "Write p99 ms",
            Self::ReadP50Ms => "Read p50 ms",
            Self::ReadP99Ms => "Read p99 ms",
            Self::AfterAcknowledgedMs => "After write p50 ms",
            Self::PauseSeconds => "Longest pause s",
            Self::LagSeconds => "Lag s",
            Self::PeakLagSeconds => "Peak lag s",
            Self::ReadMbPerSecond => "Read MB/s",
            Self::DeliveredMbPerSecond => "Delivered MB/s",
            Self::Watches => "Watches",
            Self::EvaluationsPerCall => "Evaluations/call",
            Self::ServerMicrosPerCall => "Server µs/call",
            Self::DriverMicrosPerCall => "Driver µs/call",
            Self::ServerCores => "Server cores",
            Self::DriverCores => "Driver cores",
            Self::OtherCores => "Other cores",
            Self::ResidentMib => "RSS MiB",
            Self::OwnMib => "Own MiB",
            Self::LeaderOwnMib => "Leader own MiB",
            Self::SystemMib => "System MiB",
            Self::PeakMib => "Peak MiB",
            Self::KibPerWatch => "KiB/watch",
            Self::ReadSetKibPerWatch => "Read set KiB",
            Self::ValueCacheMib => "Value cache MiB",
            Self::LimitMib => "Limit MiB",
            Self::PredictedReads => "Predicted reads/s",
            Self::CallReads => "Reads/s of calls",
            Self::ProcessReads => "All reads/s",
            Self::GoalReads => "Goal reads/s",
            Self::DataMib => "Data MiB",
            Self::BytesPerOrder => "Bytes/order",
            Self::OpenFiles => "Open files",
            Self::LogicalBytesPerCall => "Record B/call",
            Self::ReadsPerCall => "Reads/call",
            Self::WritesPerCall => "Writes/call",
            Self::ReadBytesPerCall => "Read B/call",
            Self::DiskBytesPerCall => "Disk B/call",
            Self::DirtiedBytesPerCall => "Dirtied B/call",
            Self::FsyncsPerCall => "Fsyncs/call",
            Self::MutationsPerEntry => "Mutations/entry",
            Self::AllocationsPerCall => "Allocations/call",
            Self::CacheHitPercent => "Cache hits %",
            Self::WakeupsPerSecond => "Wake-ups/s",
            Self::Keys => "Keys",
            Self::UnarchivedSeconds => "Unarchived s",
            Self::Partitions => "Partitions",
            Self::Violations => "Violations",
            Self::OomKills => "OOM kills",
            Self::Elections => "Elections",
            Self::NewConnections => "New connections",
            Self::Unsent => "Unsent",
            Self::Refused => "Refused",
            Self::Errors => "Errors",
            Self::Failed => "Failed",
        }
    }

    /// Whether it belongs in a short summary of a run under load.
    pub fn is_basic(self) -> bool {
        matches!(
            self,
            Self::CallsPerSecond
                | Self::P50Ms
                | Self::P99Ms
                | Self::ServerMicrosPerCall
                | Self::ResidentMib
                | Self::Failed
        )
    }

    /// Whether an increase is an improvement.
    pub fn higher_is_better(self) -> bool {
        matches!(
            self,
            Self::CallsPerSecond
                | Self::CallsPerCoreSecond
                | Self::MibPerCoreSecond
                | Self::GoodputRatio
                | Self::CoreSecondRatio
                | Self::MutationsPerEntry
                | Self::ReadMbPerSecond
                | Self::DeliveredMbPerSecond
        )
    }

    /// Whether it is a time that somebody waits.
    pub fn is_duration(self) -> bool {
        matches!(self, Self::Seconds | Self::PauseSeconds) || self.label().ends_with(" ms")
    }
}

/// Formats a non-negative figure with thousands separators, or with up to three decimals below 100.
pub fn number(value: f64) -> String {
    if value < 100.0 {
        let decimals = 1 + usize::from(value < 10.0) + usize::from(value < 1.0);
        let text = format!("{value:.decimals$}");
        return text.trim_end_matches('0').trim_end_matches('.').into();
    }
    let mut text = format!("{value:.0}");
    for position in (1..text.len() - 2).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_are_rounded_and_grouped() {
        let texts = [0.0, 0.0314, 1.25, 10.0, 99.99, 999.6, 123_456.0, 1e6].map(super::number);
        assert_eq!(
            texts,
            [
                "0",
                "0.031",
                "1.25",
                "10",
                "100",
                "1,000",
                "123,456",
                "1,000,000"
            ]
        );
    }
}
