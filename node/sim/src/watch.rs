//! Captures node logs and panics for failure reports. They affect neither the run nor the audit's
//! hash.

use std::{
    cell::RefCell,
    io::{self, Write},
    sync::Once,
};

use tracing_subscriber::{EnvFilter, fmt::MakeWriter};

use crate::audit::Audit;

thread_local! {
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Until the guard is dropped, this thread's log lines go into the audit's events.
pub fn logs(audit: &Audit, to_stderr: bool) -> tracing::subscriber::DefaultGuard {
    static HOOK: Once = Once::new();
    HOOK.call_once(quiet_panics);
    let filter = if to_stderr {
        "info,openraft=warn"
    } else {
        "warn,openraft=off,flower_node=info"
    };
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_ansi(false)
        .without_time()
        .with_target(false)
        .with_writer(Lines {
            audit: audit.clone(),
            to_stderr,
        })
        .finish();
    tracing::subscriber::set_default(subscriber)
}

/// Records simulation panics instead of printing them, because injected bugs cause many.
fn quiet_panics() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if std::thread::current().name() == Some("world") {
            // Opening a damaged file may panic: that is caught, and is no failure.
            if flower_store::is_opening() {
                return;
            }
            // Keep the first panic; later ones are its consequences.
            let text = info.to_string();
            PANIC.with_borrow_mut(|kept| {
                if kept.is_empty() {
                    *kept = text;
                }
            });
        } else {
            default_hook(info);
        }
    }));
}

/// Takes the panic message of this thread's simulation.
pub fn last_panic() -> String {
    PANIC.take()
}

#[derive(Clone)]
struct Lines {
    audit: Audit,
    to_stderr: bool,
}

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        if self.to_stderr {
            eprint!("{:>10.3} {text}", crate::audit::now().as_secs_f64());
        }
        self.audit.note(text.trim_end());
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = Self;
    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}
