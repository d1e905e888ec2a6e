//! The log of `flower serve`, which a thread of its own writes.

use std::{io, time::Duration};

use flower_runtime::{
    config::LogFormat,
    log::queue::{Dropped, QUEUE, Source},
};
use tracing::Metadata;
use tracing_subscriber::fmt::{MakeWriter, writer::BoxMakeWriter};

/// How long a process that is ending waits for the reader of its log.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);

/// Like [`super::start`], but logging never blocks. Call [`flush`] before the process ends.
///
/// # Errors
/// If the filter is invalid, or the thread cannot start.
pub fn start(format: LogFormat, filter: &str) -> Result<(), String> {
    let output = super::Output {
        writer: BoxMakeWriter::new(Queued(Source::Node)),
        shows_targets: true,
    };
    super::install(format, filter, output).map_err(|error| error.to_string())?;
    let thread = std::thread::Builder::new().name("flower-stderr".into());
    let started = thread.spawn(write_lines).map(drop);
    started.map_err(|error| format!("cannot start the log's thread: {error}"))
}

/// Waits briefly for the queued lines. Returns false if standard error is blocked.
pub fn flush() -> bool {
    QUEUE.flush(FLUSH_LIMIT)
}

fn write_lines() {
    let mut reported = Dropped::default();
    loop {
        while !QUEUE.write_next(&mut io::stderr()) {}
        let dropped = QUEUE.dropped();
        if dropped != reported {
            warn!(
                audit_lines = dropped.audit - reported.audit,
                other_lines = dropped.other - reported.other,
                "log lines were lost; check the program or the disk that receives standard error"
            );
            reported = dropped;
        }
    }
}

/// Adds lines to the queue. The formatter writes each in one piece.
struct Queued(Source);

impl MakeWriter<'_> for Queued {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Self {
        Self(Source::of(metadata.target()))
    }
}

impl io::Write for Queued {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        QUEUE.push(self.0, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
