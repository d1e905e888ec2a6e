//! Log output: JSON in a cluster, and text for terminals. Spans use the field names `request_id`,
//! `member` and `revision`.

pub mod queued;
mod text;
mod throttle;

use std::{io::IsTerminal, time::Duration};

use flower_api::HEADER_LOG_TARGETS;
use flower_runtime::{config::LogFormat, log::AUDIT};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    EnvFilter,
    filter::Targets,
    fmt::{self, writer::BoxMakeWriter},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

/// An invalid log filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "FLOWER_LOG is '{filter}', which is not a valid log filter: {why}; use a comma-separated \
     list of levels (error, warn, info, debug, trace) or target=level pairs"
)]
pub struct BadFilter {
    filter: String,
    why: String,
}

/// Writes log lines to standard error from now on. A second call changes nothing.
///
/// # Errors
/// `BadFilter`.
pub fn start(format: LogFormat, filter: &str) -> Result<(), BadFilter> {
    let output = Output {
        writer: BoxMakeWriter::new(std::io::stderr),
        shows_targets: false,
    };
    install(format, filter, output)
}

struct Output {
    writer: BoxMakeWriter,
    /// Whether the text format names the target of each line, as JSON does.
    shows_targets: bool,
}

fn install(format: LogFormat, filter: &str, output: Output) -> Result<(), BadFilter> {
    // The last directive for a target replaces earlier ones.
    let directives = format!("{filter},{AUDIT}=info");
    let filter = EnvFilter::builder()
        .parse(directives)
        .map_err(|e| BadFilter {
            filter: filter.to_owned(),
            why: e.to_string(),
        })?;
    let is_terminal = std::io::stderr().is_terminal();
    let lines = fmt::layer()
        .with_writer(output.writer)
        .with_ansi(is_terminal);
    let registry = tracing_subscriber::registry()
        .with(filter)
        .with(no_headers())
        .with(throttle::Throttle::new(Duration::from_secs(5)));
    // Keeps an existing subscriber, such as a test's.
    let _kept = match format {
        LogFormat::Json => {
            let json = lines
                .json()
                .flatten_event(true)
                .with_current_span(true)
                .with_span_list(false);
            registry.with(json).try_init()
        }
        LogFormat::Text => {
            let text = fmt::format()
                .with_target(output.shows_targets)
                .with_ansi(is_terminal);
            registry
                .with(lines.event_format(text::Indented(text)))
                .try_init()
        }
    };
    Ok(())
}

/// A separate filter, because a more specific user directive would override it in a combined one.
fn no_headers() -> Targets {
    Targets::new()
        .with_default(LevelFilter::TRACE)
        .with_targets(HEADER_LOG_TARGETS.map(|target| (target, LevelFilter::INFO)))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn no_filter_enables_logging_of_headers() {
        let filter = EnvFilter::new("trace,hyper::proto=trace");
        let all = tracing_subscriber::registry()
            .with(filter)
            .with(no_headers());
        tracing::subscriber::with_default(all, || {
            assert!(enabled!(target: "flower_node", Level::TRACE));
            assert!(enabled!(target: "hyper::proto", Level::INFO));
            assert!(!enabled!(target: "hyper::proto", Level::DEBUG));
            assert!(!enabled!(target: "h2", Level::TRACE));
        });
    }

    #[test]
    fn an_invalid_filter_error_lists_the_valid_syntax() {
        let error = start(LogFormat::Text, "a=b=c=d").unwrap_err().to_string();
        assert!(error.starts_with("FLOWER_LOG is 'a=b=c=d'"), "{error}");
        assert!(error.contains("info"));
    }
}
