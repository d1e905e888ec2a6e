//! Progress indicators for operations that take over a second, shown only on a terminal.

use std::{pin::pin, time::Duration};

use indicatif::ProgressBar;

/// Awaits `work`, showing a spinner labelled `what` after a second.
pub(super) async fn with_spinner<T>(what: &str, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    if let Ok(done) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
        return done;
    }
    // Draws to standard error, and only when that is a terminal.
    let bar = ProgressBar::new_spinner().with_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(120));
    let done = work.await;
    bar.finish_and_clear();
    done
}

/// A progress bar that counts rows, cleared when it is dropped.
pub(super) fn rows(what: &'static str, total: u64) -> ProgressBar {
    let template = "{msg} {wide_bar} {human_pos}/{human_len} rows, {eta} left";
    let style = indicatif::ProgressStyle::with_template(template).expect("a valid template");
    ProgressBar::new(total).with_style(style).with_message(what)
}

/// A progress bar that counts partitions, and starts without any.
pub(super) fn partitions() -> ProgressBar {
    let template = "{bar:30} {human_pos}/{human_len} partitions  {wide_msg}";
    let style = indicatif::ProgressStyle::with_template(template).expect("a valid template");
    ProgressBar::new(0).with_style(style)
}

/// A progress bar for a transfer, cleared when it is dropped.
pub(super) fn bytes(what: &'static str, total: u64) -> ProgressBar {
    let template = "{msg} {wide_bar} {bytes}/{total_bytes}, {eta} left";
    let style = indicatif::ProgressStyle::with_template(template).expect("a valid template");
    ProgressBar::new(total).with_style(style).with_message(what)
}
