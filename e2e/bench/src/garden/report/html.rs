//! A single HTML file without scripts or external resources.

use super::sections::{self, Section, count, figure, verdict};
use crate::garden::audit::Audit;
use crate::garden::results::{Garden, Run};
use crate::garden::settings::Consistency;
use crate::options::spelling;
use crate::report::{Report, number};

const STYLE: &str = include_str!("style.css");

/// The whole report.
pub fn render(report: &Report, garden: &Garden) -> String {
    let mut body = header(report, garden) + &cards(&garden.main);
    if garden.main.settings.read_consistency == Consistency::Local {
        body += "<p>Customer reads are replica-local: each sees one consistent state, which may lag. \
                 These figures do not describe linearizable reads.</p>\n";
    }
    body += &section(&sections::targets(report), "");
    body += &section(&sections::comparison(report), "");
    body += &details(&garden.main);
    body += &section(&sections::sizing(report), "");
    body += &section(&sections::settings(report, garden), "");
    for run in &garden.comparisons {
        let name = escape(&run.name);
        body += &format!(
            "<details><summary>One round of the comparison run: {name}</summary>\n{}{}</details>\n",
            cards(run),
            details(run)
        );
    }
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>Flower garden benchmark</title>\n<style>\n{STYLE}</style>\n<main>\n{body}</main>\n</html>\n"
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

fn header(report: &Report, garden: &Garden) -> String {
    let (errors, missed) = (garden.errors(), report.failures());
    let (class, status, reasons) = match (errors.is_empty(), missed.is_empty()) {
        (false, _) => ("bad", "Failed", errors),
        (true, false) => ("bad", "Audits passed, targets missed", missed),
        (true, true) => ("good", "Passed", missed),
    };
    let Run {
        settings,
        started,
        groups,
        ..
    } = &garden.main;
    let replicas = if groups.iter().any(|group| group.resources.is_some()) {
        format!("Replicas per group: {}", settings.nodes)
    } else {
        "Existing cluster".into()
    };
    let mut html = format!(
        "<h1>Flower garden benchmark</h1>\n\
         <p>Groups: {} · {replicas} · Tenants: {} · Customers: {} · Routing: {} · {} s from {}</p>\n\
         <p class=\"status {class}\">{status}</p>\n",
        settings.groups,
        settings.groups * settings.tenants,
        settings.customers(),
        spelling(&settings.routing),
        settings.duration,
        escape(started),
    );
    for reason in reasons {
        html += &format!("<p class=\"bad\">{}</p>\n", escape(&reason));
    }
    html
}

fn cards(
    Run {
        calls,
        orders,
        audits,
        ..
    }: &Run,
) -> String {
    let mix = format!(
        "{} reads, {} mutations, {} failed",
        count(calls.reads.samples),
        count(calls.mutations.samples),
        count(calls.failed)
    );
    let audited = format!(
        "{} orders, {} pizzas, {} replays",
        count(orders.count),
        count(orders.pizzas),
        count(audits.checks(Audit::Replays))
    );
    let cards = [
        (
            "Goodput",
            number(calls.goodput),
            "successful customer calls per second",
        ),
        (
            "Customer p99",
            figure(calls.all.p99),
            "milliseconds, including retries",
        ),
        ("Customer calls", count(calls.all.samples), &mix),
        ("Audits", verdict(audits.violations()), &audited),
    ];
    let cards = cards.map(|(title, value, note)| {
        format!("<div>{title}<strong>{value}</strong><small>{note}</small></div>\n")
    });
    format!("<div class=\"cards\">\n{}</div>\n", cards.concat())
}

fn details(run: &Run) -> String {
    let groups = run
        .groups
        .iter()
        .enumerate()
        .map(|(index, group)| (format!("Group {index}"), group.calls.goodput));
    let rates: Vec<_> = [("Total".into(), run.calls.goodput)]
        .into_iter()
        .chain(groups)
        .collect();
    let buckets: Vec<_> = run
        .histogram
        .iter()
        .map(|(bound, calls)| (format!("< {} ms", number(*bound)), *calls as f64))
        .collect();
    [
        section(&sections::goodput(run), &timeline(run)),
        section(
            &sections::groups(run),
            &bars("Successful customer calls per second", &rates),
        ),
        section(
            &sections::latency(run),
            &bars("Customer calls by latency", &buckets),
        ),
        section(&sections::recovery(run), ""),
        section(&sections::orders(run), ""),
        section(&sections::probes(run), ""),
        section(&sections::audits(run), ""),
        section(&sections::resources(run), ""),
        section(&sections::routing(run), ""),
    ]
    .concat()
}

fn section(section: &Section, chart: &str) -> String {
    if !section.has_rows() {
        return String::new();
    }
    let mut html = format!(
        "<h2>{}</h2>\n<p>{}</p>\n<div class=\"scroll\"><table>\n",
        section.title, section.note
    );
    for (index, row) in section.rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html += "<tr>";
        for (column, cell) in row.iter().enumerate() {
            let class = if column < section.text_columns {
                " class=\"text\""
            } else {
                ""
            };
            html += &format!("<{tag}{class}>{}</{tag}>", escape(cell));
        }
        html += "</tr>\n";
    }
    html + "</table></div>\n" + chart
}

fn bars(caption: &str, values: &[(String, f64)]) -> String {
    let top = values.iter().map(|(_, value)| *value).fold(1.0, f64::max);
    let mut html = format!("<figure><figcaption>{caption}</figcaption><div class=\"bars\">\n");
    for (label, value) in values {
        html += &format!(
            "<span>{}</span><i style=\"width:{:.1}%\"></i><span>{}</span>\n",
            escape(label),
            100.0 * value / top,
            number(*value)
        );
    }
    html + "</div></figure>\n"
}

/// One column for each whole second of the window.
fn timeline(run: &Run) -> String {
    let seconds = run.settings.duration as usize;
    let top = run.timeline.iter().copied().take(seconds).fold(1, u64::max);
    let legend = if run.settings.chaos {
        "; failovers are orange"
    } else {
        ""
    };
    let mut html = format!(
        "<figure><figcaption>Successful calls in each second, from 0 to {}{legend}</figcaption><div class=\"columns\">\n",
        count(top)
    );
    for second in 0..seconds {
        let calls = run.timeline.get(second).copied().unwrap_or(0);
        let mut kills = run
            .groups
            .iter()
            .filter_map(|group| group.failover.as_ref());
        let failover = kills.any(|kill| {
            (kill.at_seconds.floor()..kill.at_seconds + kill.caught_up_ms as f64 / 1e3)
                .contains(&(second as f64))
        });
        let class = if failover { " class=\"failover\"" } else { "" };
        html += &format!(
            "<i{class} style=\"height:{}%\" title=\"{second} s: {calls}\"></i>\n",
            100 * calls / top
        );
    }
    html + &format!(
        "</div><div class=\"axis\"><span>0 s</span><span>{seconds} s</span></div></figure>\n"
    )
}
