//! Progress output: the current step, and how long each step took.

use std::io::IsTerminal as _;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// The spinners of the running steps.
static SPINNERS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

tokio::task_local! {
    /// The name of the current test.
    static TEST: &'static str;
}

/// Runs a test with its name before each of its lines, because those of others come between them.
pub async fn within<T>(test: &'static str, work: impl Future<Output = T>) -> T {
    TEST.scope(test, work).await
}

fn labelled(text: &str) -> String {
    TEST.try_with(|test| format!("{test}: {text}"))
        .unwrap_or_else(|_| text.to_owned())
}

fn print(line: &str) {
    SPINNERS.suspend(|| eprintln!("{line}"));
}

/// Runs one step, showing its progress and its result.
pub async fn step<T>(name: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let start = Instant::now();
    let name = labelled(name);
    let bar = std::io::stderr().is_terminal().then(|| spinner(&name));
    tokio::pin!(work);
    let mut beat = tokio::time::interval_at(
        tokio::time::Instant::now() + Duration::from_secs(2),
        Duration::from_secs(30),
    );
    let result = loop {
        tokio::select! {
            result = &mut work => break result,
            _ = beat.tick() => if bar.is_none() {
                eprintln!("  … {name} ({})", seconds(start.elapsed()));
            },
        }
    };
    if let Some(bar) = bar {
        bar.finish_and_clear();
    }
    let mark = if result.is_ok() { "✓" } else { "✗" };
    print(&format!("  {mark} {name} ({})", seconds(start.elapsed())));
    result
}

fn spinner(name: &str) -> ProgressBar {
    let bar = SPINNERS.add(ProgressBar::new_spinner().with_message(name.to_owned()));
    if let Ok(style) = ProgressStyle::with_template("  {spinner} {msg} ({elapsed})") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(120));
    bar
}

/// A heading above a group of steps.
pub fn heading(text: &str) {
    print(text);
}

/// A line that belongs to the step before it.
pub fn note(text: &str) {
    print(&format!("    {}", labelled(text)));
}

/// Formats a duration.
pub fn seconds(time: Duration) -> String {
    let s = time.as_secs_f64();
    if s < 60.0 {
        format!("{s:.1} s")
    } else {
        format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
    }
}

/// The error for a condition that can no longer be met, which ends a wait early.
#[derive(Debug)]
pub struct Ended(pub String);

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Ended {}

/// How long a test waits for a condition. Only a hang may reach it: on a busy machine with two
/// cores, one rollout takes over three minutes.
pub const WAIT_LIMIT: Duration = Duration::from_secs(600);

/// A time limit, multiplied by `FLOWER_E2E_SLOWDOWN` for an emulated machine.
pub fn slowed(limit: Duration) -> Duration {
    let factor = std::env::var("FLOWER_E2E_SLOWDOWN").ok();
    limit
        * factor
            .and_then(|text| text.parse().ok())
            .unwrap_or(1)
            .max(1)
}

/// Polls until `probe` succeeds, for up to [`WAIT_LIMIT`].
///
/// `probe` returns `Ok(value)` when it is ready, or `Err` with the reason it is not. A timeout error
/// includes the last reason.
pub async fn wait_for<T, F>(what: &str, probe: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    wait_within(what, WAIT_LIMIT, probe).await
}

/// Like [`wait_for`], with another limit.
pub async fn wait_within<T, F>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let limit = slowed(limit);
    let start = Instant::now();
    let mut pause = Duration::from_millis(50);
    let mut why = anyhow::anyhow!("no response");
    loop {
        let attempt = tokio::time::timeout(
            limit
                .saturating_sub(start.elapsed())
                .max(Duration::from_secs(1)),
            probe(),
        );
        if let Ok(result) = attempt.await {
            match result {
                Ok(value) => return Ok(value),
                Err(reason) => why = reason,
            }
        }
        if why.is::<Ended>() {
            return Err(why.context(what.to_owned()));
        }
        if start.elapsed() >= limit {
            bail!("{what}: not within {}: {why:#}", seconds(limit));
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 3 / 2).min(Duration::from_secs(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_that_the_limit_interrupts_does_not_hide_the_last_reason() {
        let mut reasons = ["true of 2 members"].into_iter();
        let wait = wait_within::<(), _>("three members", Duration::from_secs(1), || {
            let reason = reasons.next();
            async move {
                match reason {
                    Some(reason) => bail!(reason),
                    None => std::future::pending().await,
                }
            }
        });
        assert_eq!(
            wait.await.unwrap_err().to_string(),
            "three members: not within 1.0 s: true of 2 members"
        );
    }
}
