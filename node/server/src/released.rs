//! The paths that releases offered, of items that the crates below define. Add none: the server
//! itself imports from those crates. `flower-released-paths` checks that they resolve.

#![allow(missing_docs, reason = "the items have their own")]

pub use flower_runtime::{debug, error, info, log_target, warn};

pub mod backup {
    pub use flower_backup::backup::{read_keys, rejoin_timeline};
    pub mod catalog {
        pub use flower_backup::backup::catalog::{
            Catalog, clusters, find_source, format_time, format_window, group_folder, groups,
            timeline_folder, timelines,
        };
    }
    pub mod copy {
        pub mod prune {
            pub use flower_backup::backup::copy::prune::{Pruned, PrunedGroup, Rules, prune};
        }
    }
    pub mod kept {
        pub use flower_backup::backup::kept::{list, time_of};
    }
    pub mod lineage {
        pub use flower_backup::backup::lineage::{read, source_of};
    }
    pub mod plan {
        pub use flower_backup::backup::plan::Plan;
    }
    pub mod store {
        pub use flower_backup::backup::store::Folder;
    }
}

pub mod capacity {
    pub mod limits {
        pub use flower_group::capacity::limits::Policy;
    }
}

pub mod config {
    pub use flower_runtime::config::{AppOptions, BackupSettings, BadSettings, CLI_VARIABLES, CallLimits, Config, CorsOrigins, Given, JwtSettings, KeySource, LogFormat, Options, Ports, ProviderOptions, RawSettings, SETTINGS, ServeSettings, Setting, UserSettings, WatchLimits, WriteOptions, storage_checksums, storage_format, unknown_variables};
    pub use flower_api::schedule::Schedule;
}

pub mod consensus {
    pub use flower_raft::consensus::{
        AppliedAt, AppliedSignal, Consensus, ConsensusReport, ConsensusSettings, Contact, Detached,
        FenceError, FixedSecrets, FlushedSignal, Founder, Hold, LeaderInfo, Leadership,
        LocalMember, Me, Note, PeerSecrets, Persist, Proposal, ProposeError, ReadIndexError,
        Timing,
    };
    pub mod node {
        pub use flower_raft::consensus::node::{Node, NodeSettings};
    }
    pub mod recent {
        pub use flower_raft::consensus::recent::{Recent, Ring, Touched, Written};
    }
}

pub mod env {
    pub use flower_runtime::env::{
        ByteStream, Clock, Env, External, Fatal, Fut, Job, LaneGone, LaneId, LaneLocal, Lanes,
        Listener, Mono, Net, NoProbe, Probe, RealClock, RealLanes, RealNet, RealThreads,
        RequestBody, ResponseBody, SeedTree, Tasks, ThreadGone, ThreadId, ThreadLocal, Threads,
        VariableValues, until,
    };
    pub mod tls {
        pub use flower_runtime::env::tls::{Tls, connect, host};
        pub mod files {
            pub use flower_runtime::env::tls::files::{
                certificates, install_provider, read, roots,
            };
        }
    }
}

pub mod group {
    pub use flower_group::group::{Found, KeyLookup, Pages};
}

pub mod host {
    pub use flower_runtime::host::Host;
    pub mod allocations {
        pub use flower_runtime::host::allocations::Counting;
    }
    #[cfg(feature = "mimalloc")]
    pub mod allocator {
        pub use flower_runtime::host::allocator::Allocator;
    }
    pub mod cgroup {
        pub use flower_runtime::host::cgroup::{Cgroup, LimitSource, cpu_limit, memory_limit};
    }
    pub mod footprint {
        pub use flower_runtime::host::footprint::Meter;
    }
    pub mod text {
        pub use flower_runtime::host::text::{decode, decompressed, detect, stream};
    }
}

#[doc(hidden)]
pub mod log {
    pub use flower_runtime::log::Target;
}

pub mod metrics {
    pub use flower_group::metrics::{
        CacheUse, CallKind, CallOutcome, Direction, FileUse, Kind, METRICS, Metric, Metrics,
        Observed, WatchStats,
    };
}

pub mod net {
    pub mod dial {
        pub use flower_runtime::net::dial::{Answer, BufferedResponse, Dialed, Dialer};
    }
    pub mod forward {
        pub use flower_runtime::net::forward::{Forwarder, NoAnswer};
    }
    pub mod permit {
        pub use flower_runtime::net::permit::MemoryPermit;
    }
}

pub mod partition {
    pub mod read {
        pub use flower_group::partition::read::{Answer, QueryResult, Reader};
        pub mod query {
            pub use flower_group::partition::read::query::{
                Answered, Board, CacheStats, Etag, FinishedEvaluation, Key, Landed, Outcome,
                Queries, QueryOutcome, QueryRegistry, VersionedOutcome, canonical, index, is_named,
            };
        }
        pub mod watch {
            pub use flower_group::partition::read::watch::{
                Allowed, Stream, Wanted, WatchRequest, WatchStats, Watches, bounds, gone, stopping,
            };
            pub mod hub {
                pub use flower_group::partition::read::watch::hub::{
                    Ask, Bounds, ChangedResult, Hub, Number, Refused, Told, WatchedQuery,
                };
            }
        }
    }
    pub mod write {
        pub use flower_group::partition::write::{Writer, WriterParts, unknown};
        pub mod prepare {
            pub use flower_group::partition::write::prepare::{
                LAST_REVISION, Outcome, bad_bundle, no_application, not_empty, number, owner,
                owner_after, prepare, revision,
            };
        }
        pub mod route {
            pub use flower_group::partition::write::route::{
                DEADLINE_MS, KEY_MINTED, Origin, Routed, Router,
            };
        }
    }
}

pub mod users {
    pub mod dev {
        pub use flower_group::users::dev::issue;
    }
    pub mod tokens {
        pub use flower_group::users::tokens::{
            Api, BadTokens, Subject, Tokens, Unauthenticated, tokens,
        };
    }
}

pub mod workers {
    pub use flower_group::workers::{Call, Isolates, Purpose, Workers};
}
