//! The `flower` binary's package. The code is in `flower-server` and `flower-cli`; this library only
//! keeps the module paths of earlier releases. `tests/released/paths.rs` checks that they resolve.

#[doc(hidden)]
pub use {
    flower_cli::{self as cli, admin_client, client, dev, serve},
    flower_server::{
        config,
        consensus::{self, node, recent},
        env,
        host::{self, cgroup, footprint},
        metrics,
        net::{dial, forward},
        partition::{
            self,
            read::{self, query, watch},
            write::{self, prepare, route},
        },
        server::{logging, run},
        users::tokens as auth,
        workers,
    },
    group::{deploy, explain, export, import, service},
    net::share,
};

#[doc(hidden)]
pub mod backup {
    pub use flower_server::config::{BackupSettings, Schedule};
}

#[doc(hidden)]
pub mod group {
    pub mod deploy {}
    pub mod explain {}
    pub mod export {
        pub use flower_server::group::Pages;
    }
    pub mod import {}
    pub mod service {
        pub use flower_server::{config::ServeSettings, group::Found, service::Service};
    }
}

#[doc(hidden)]
pub mod http {
    pub use flower_server::{http::*, users::tokens as auth};
}

#[doc(hidden)]
pub mod net {
    pub use flower_server::{
        env::tls,
        net::{dial, forward},
    };
    pub mod share {
        pub use flower_server::net::permit::MemoryPermit as Share;
    }
}

#[doc(hidden)]
pub mod server {
    pub use flower_server::{consensus::node as lifecycle, server::*};
}

#[doc(hidden)]
pub mod users {
    pub use flower_server::config::{JwtSettings, KeySource, UserSettings};
}
