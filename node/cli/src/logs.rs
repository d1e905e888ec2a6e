//! `flower logs`: polls one node for the calls on all of them.

use std::time::Duration;

use clap::Args;
use flower_api::logs::{Call, Filter, Page};
use flower_engine::partition::Partition;

use super::{AdminTarget, Failure, Output, print};

const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct LogsArgs {
    /// Only the calls of this function.
    #[arg(long, value_name = "NAME")]
    function: Option<String>,
    /// Only the calls in this partition.
    #[arg(long, value_name = "NAME", value_parser = Partition::new)]
    partition: Option<Partition>,
    /// Only the calls that failed.
    #[arg(long)]
    failed: bool,
    /// Print the recent calls and exit. Nodes keep those that failed, printed or were slow.
    #[arg(long)]
    no_follow: bool,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn logs(args: LogsArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let mut filter = Filter {
        function: args.function,
        partition: args.partition.map(|partition| partition.to_string()),
        failed: args.failed,
        ..Filter::default()
    };
    let mut reported = Vec::new();
    loop {
        let page = match client.logs(&at, &filter).await {
            Ok(page) => page,
            // The node may be restarting.
            Err(why) if filter.cursor.is_some() && crate::poll::is_transient(&why) => Page {
                cursor: filter.cursor.clone().unwrap_or_default(),
                unreachable: vec![at.0.clone()],
                ..Page::default()
            },
            Err(why) => return Err(why.into()),
        };
        for call in &page.calls {
            match output {
                Output::Text => print::line(text(call)),
                Output::Json => print::line(serde_json::json!(call)),
            }
        }
        if page.dropped > 0 {
            print::error_line(format!(
                "warning: missed {} calls; narrow the filter",
                page.dropped
            ));
        }
        for node in page
            .unreachable
            .iter()
            .filter(|node| !reported.contains(*node))
        {
            print::error_line(format!("warning: cannot read the calls of {node}"));
        }
        if args.no_follow {
            return Ok(());
        }
        (reported, filter.cursor) = (page.unreachable, Some(page.cursor));
        tokio::time::sleep(POLL).await;
    }
}

/// A line for the call, and indented lines for its output and its error.
fn text(call: &Call) -> String {
    let Call {
        partition,
        kind,
        function,
        duration_ms,
        rows_read,
        node,
        ..
    } = call;
    let time = jiff::Timestamp::from_millisecond(call.at_ms as i64).unwrap_or_default();
    let outcome = call.error.as_ref().map_or("ok", |error| &error.code);
    let cost = match call.cached {
        true => "cached".to_owned(),
        false if call.rows_written == 0 => format!("{duration_ms:.1} ms, {rows_read} rows"),
        false => format!(
            "{duration_ms:.1} ms, {rows_read} rows, {} written",
            call.rows_written
        ),
    };
    // A line break in an id must not start what looks like console output.
    let user =
        (call.user.as_deref()).map_or_default(|id| format!(", user {}", print::printable(id)));
    let request = call
        .request_id
        .as_ref()
        .map(|id| format!(", request {id}"))
        .unwrap_or_default();
    let head = format!(
        "{time:.3} {partition} {kind} {function}: {outcome} ({cost}{user}, {node}{request})"
    );
    let console = call
        .console
        .iter()
        .map(|line| format!("{}: {}", line.level, line.text));
    let details = console.chain(call.error.iter().map(|error| error.message.clone()));
    let lines = Vec::from_iter([head].into_iter().chain(details)).join("\n");
    Vec::from_iter(lines.lines().map(print::printable)).join("\n    ")
}
