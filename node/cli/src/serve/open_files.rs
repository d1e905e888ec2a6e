//! Raises the open-file limit and fits the connection limits to it, so that clients cannot use
//! up the descriptors that probes, peers and storage need.

use flower_runtime::{config::Config, warn};

/// Descriptors kept for the peer port (256 connections), outgoing connections and files.
const RESERVED: u64 = 384;

/// Raises the soft limit to the hard limit, and lowers the limits in `config` if that is not enough.
pub(super) fn raise_and_fit(config: &mut Config) {
    let limit = rlimit::increase_nofile_limit(u64::MAX).or_else(|error| {
        warn!(%error, "cannot raise the open-file limit");
        rlimit::Resource::NOFILE.get().map(|(soft, _)| soft)
    });
    let Ok(open_files) = limit else { return };
    let connections = connections_per_port(open_files);
    if connections >= config.limits.connections {
        return;
    }
    let needed = 2 * config.limits.connections + RESERVED;
    config.limits.connections = connections;
    // An HTTP/1.1 watch occupies a connection: keep half of them for calls.
    config.watches.watches = config.watches.watches.min(connections.div_ceil(2));
    warn!(
        open_files,
        connections,
        watches = config.watches.watches,
        "lowered the connection and watch limits to fit the open-file limit; raise the hard \
         limit (ulimit -Hn) to {needed}"
    );
}

/// The descriptors that remain when both ports are at their connection limit.
pub(super) fn spare(config: &Config) -> u64 {
    let open_files = rlimit::Resource::NOFILE.get().map_or(0, |(soft, _)| soft);
    open_files.saturating_sub(2 * config.limits.connections + RESERVED)
}

/// The client port and the admin port each get half of the unreserved descriptors.
fn connections_per_port(open_files: u64) -> u64 {
    let reserved = RESERVED.min(open_files / 2);
    ((open_files - reserved) / 2).max(1)
}
