//! Compiles only if the public module paths of releases ae76e98 and 26cf4d7 still resolve.
#![allow(unused_imports)]

use flower_engine::{
    deploy as _, derived as _, entry as _, error as _, explain as _, export as _, import as _,
    js::{BundleError as _, CallError as _, Evaluated as _},
    key as _, lane as _, limits as _,
    lint::missing as _,
    reads as _, receipt as _, view as _,
};
use flower_node::{
    admin_client as _, auth as _, cgroup as _, cli as _,
    client::sse as _,
    config as _, consensus as _, deploy as _, dev as _, dial as _, env as _, explain as _,
    export as _, footprint as _, forward as _, host as _, http as _, import as _, logging as _,
    metrics as _, node as _, prepare as _,
    query::{Answered as _, Queries as _},
    read as _, recent as _, route as _, run as _, serve as _, service as _, share as _,
    watch::{Wanted as _, WatchStats as _, Watches as _, hub as _},
    workers as _, write as _,
};

/// The paths of 26cf4d7 whose items have moved since.
mod moved {
    use flower_node::{
        backup::{BackupSettings, Schedule},
        group::{
            deploy, explain,
            export::Pages,
            import,
            service::{Found, ServeSettings, Service},
        },
        http::{Front, auth::Tokens},
        net::{dial, forward, share::Share, tls::Tls},
        partition::read::watch::hub::Told,
        server::{lifecycle::Node, logging, run::Running},
        users::{JwtSettings, KeySource, UserSettings},
    };
}
