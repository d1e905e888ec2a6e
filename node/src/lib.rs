//! The `flower` binary's package. The code is in `flower-server` and `flower-cli`; this library only
//! keeps the module paths of earlier releases. `tests/released/paths.rs` checks that they resolve.

#[doc(hidden)]
pub use flower_cli::{self as cli, admin_client, client, dev, serve};
#[doc(hidden)]
pub use flower_server::{
    backup, config,
    consensus::{self, recent},
    env,
    group::{self, deploy, explain, export, import, service},
    host::{self, cgroup, footprint},
    http::{self, auth},
    metrics,
    net::{self, dial, forward, share},
    partition::{
        self,
        read::{self, query, watch},
        write::{self, prepare, route},
    },
    server::{self, lifecycle as node, logging, run},
    users, workers,
};
