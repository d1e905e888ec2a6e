//! The output of `console`. It goes to the node's log, and is kept for the log of calls.

use std::rc::Rc;

use flower_api::logs::Line;
use rquickjs::{Ctx, Error, Function};

use super::meter::Meter;
use crate::{LogScope, problem::truncate};

/// The most lines that one call may log.
pub(super) const MOST_LINES: usize = 100;
const LINE_BYTES: usize = 4 << 10;

/// Truncates a line and writes it to the node's log.
pub(super) fn emit(line: &mut Line) {
    truncate(&mut line.text, LINE_BYTES);
    line.text.shrink_to_fit();
    let (text, _span) = (&line.text, LogScope::enter());
    match line.level.as_str() {
        "error" => tracing::error!(target: "app", "{text}"),
        "warn" => tracing::warn!(target: "app", "{text}"),
        "debug" => tracing::debug!(target: "app", "{text}"),
        _ => tracing::info!(target: "app", "{text}"),
    }
}

/// Emits the output of an evaluation whose isolate [held it](super::Isolate::hold_console).
pub fn emit_held(lines: &mut [Line]) {
    lines.iter_mut().for_each(emit);
}

/// `log(level, text)`. An action's lines are emitted later, once its secrets have been removed.
pub(super) fn function<'js>(ctx: &Ctx<'js>, meter: &Rc<Meter>) -> Result<Function<'js>, Error> {
    let meter = Rc::clone(meter);
    Function::new(ctx.clone(), move |level: String, mut text: String| {
        let mut lines = meter.console.borrow_mut();
        let mut line = match lines.len() {
            ..MOST_LINES => {
                // A secret that starts within the part that is kept must stay whole.
                truncate(&mut text, LINE_BYTES + 4 * super::action::MAX_VALUE_BYTES);
                text.shrink_to_fit();
                Line { level, text }
            }
            MOST_LINES => Line {
                level: "warn".into(),
                text: format!(
                    "further output of this call is omitted; the limit is {MOST_LINES} lines"
                ),
            },
            _ => return,
        };
        if !meter.in_action.get() {
            line.text = meter.source.locate(line.text);
            if !meter.holds_console.get() {
                emit(&mut line);
            }
        }
        lines.push(line);
    })
}
