//! Log macros for the server and the CLI. Use them instead of those of `tracing`: users filter and
//! search logs by targets below `flower_node`, whichever crate holds the module.

pub mod queue;

/// The target of the audit log, which `FLOWER_LOG` does not turn off.
pub const AUDIT: &str = "flower_node::audit";

/// A module path with its crate name replaced by the public prefix.
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    /// The target of `module`, a path in one of the server's crates or in `flower_cli`.
    pub const fn of(module: &str) -> Self {
        let prefix = match module.as_bytes().split_at("flower_".len()).1 {
            [b'c', b'l', b'i', ..] => "flower_node::cli",
            _ => "flower_node",
        };
        let mut crate_len = 0;
        while crate_len < module.len() && module.as_bytes()[crate_len] != b':' {
            crate_len += 1;
        }
        let path = module.split_at(crate_len).1;
        let mut bytes = [0; 96];
        let (head, tail) = bytes.split_at_mut(prefix.len());
        head.copy_from_slice(prefix.as_bytes());
        tail.split_at_mut(path.len())
            .0
            .copy_from_slice(path.as_bytes());
        let len = prefix.len() + path.len();
        Self { bytes, len }
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(target) => target,
            Err(_) => unreachable!(),
        }
    }
}

/// The log target of the calling module.
#[macro_export]
macro_rules! log_target {
    () => {{
        const TARGET: &str = $crate::log::Target::of(module_path!()).as_str();
        TARGET
    }};
}

/// Like `tracing::error!`.
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => {
        tracing::event!(target: $crate::log_target!(), tracing::Level::ERROR, $($event)+)
    };
}

/// Like `tracing::warn!`.
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => {
        tracing::event!(target: $crate::log_target!(), tracing::Level::WARN, $($event)+)
    };
}

/// Like `tracing::info!`.
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => {
        tracing::event!(target: $crate::log_target!(), tracing::Level::INFO, $($event)+)
    };
}

/// Like `tracing::debug!`.
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => {
        tracing::event!(target: $crate::log_target!(), tracing::Level::DEBUG, $($event)+)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_below_flower_node() {
        assert_eq!(log_target!(), "flower_node::log::tests");
        for (module, target) in [
            ("flower_cli::serve", "flower_node::cli::serve"),
            ("flower_cli", "flower_node::cli"),
            ("flower_cluster::files", "flower_node::files"),
            ("flower_raft::consensus::lag", "flower_node::consensus::lag"),
            ("flower_server::http", "flower_node::http"),
        ] {
            assert_eq!(Target::of(module).as_str(), target);
        }
    }

    #[test]
    fn no_statement_uses_the_default_target() {
        let crates = "runtime raft group backup cluster actions server cli".split(' ');
        let sources = crates.map(|name| format!("../{name}/src").into());
        let mut pending: Vec<std::path::PathBuf> = sources.collect();
        while let Some(path) = pending.pop() {
            if let Ok(entries) = path.read_dir() {
                pending.extend(entries.map(|entry| entry.unwrap().path()));
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            for level in ["error", "warn", "info", "debug", "trace"] {
                for arguments in text.split(&format!("tracing::{level}!(")).skip(1) {
                    let has_target = arguments.trim_start().starts_with("target:");
                    assert!(has_target, "{path:?}: use this crate's `{level}!`");
                }
            }
        }
    }
}
