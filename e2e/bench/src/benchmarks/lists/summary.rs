//! The figures of the lists benchmark for the performance page.

use super::{FEW, FEW_WATCHES, FULL, LIMITS_MIB, MANY, RECONNECTING, RELIEVED, SHAPES, limit_case};
use crate::report::summary::{Headline, Summary};
use crate::report::{Measurement, Metric, find_labelled, number, tables::Table, wording::describe};

const CPU: Metric = Metric::ServerMicrosPerCall;

/// The title, label and metric of each figure of a full node.
#[rustfmt::skip]
const AT_THE_LIMIT: [(&str, &str, Metric); 7] = [
    ("Watches", FULL, Metric::Watches),
    ("Memory per watch, KiB", FULL, Metric::KibPerWatch),
    ("CPU time per write, µs", FULL, CPU),
    ("Queries run per write", FULL, Metric::EvaluationsPerCall),
    ("The same after memory pressure", RELIEVED, Metric::EvaluationsPerCall),
    ("Time until all have reconnected, s", RECONNECTING, Metric::Seconds),
    ("p99 of other calls meanwhile, ms", RECONNECTING, Metric::P99Ms),
];

/// The tables, and the README's row.
pub fn summary(all: &[Measurement]) -> Summary {
    Summary {
        headlines: Vec::from_iter(headline(all)),
        ..(by_limit(all) + &by_shape(all)).into()
    }
}

fn by_limit(all: &[Measurement]) -> String {
    let cases = LIMITS_MIB.map(limit_case);
    let headings = cases.iter().map(String::as_str);
    let mut table = Table::new(["Figure"].into_iter().chain(headings), 1);
    for (title, label, metric) in AT_THE_LIMIT {
        let figure = |case: &String| find_labelled(all, case, label, metric);
        let figures = cases.each_ref().map(figure);
        if figures.iter().any(Option::is_some) {
            table.push(&[title], &figures);
        }
    }
    table.text()
}

fn by_shape(all: &[Measurement]) -> String {
    let baseline = format!("With {FEW_WATCHES} watches, µs");
    let headings = [
        "Lists",
        "Watches",
        "CPU time per write, µs",
        &baseline,
        "In words",
    ];
    let mut table = Table::new(headings, 1);
    let row = |case: &str| {
        let watches = find_labelled(all, case, MANY, Metric::Watches)?;
        let many = find_labelled(all, case, MANY, CPU)?;
        let few = find_labelled(all, case, FEW, CPU)?;
        let words = describe(CPU, Some(many / few))?;
        Some(vec![
            case.into(),
            number(watches),
            number(many),
            number(few),
            words,
        ])
    };
    table
        .rows
        .extend(SHAPES.iter().filter_map(|(case, ..)| row(case)));
    table.text()
}

fn headline(all: &[Measurement]) -> Option<Headline> {
    let (case, ..) = SHAPES[0];
    let users = number(find_labelled(all, case, MANY, Metric::Watches)?);
    Some(Headline {
        title: format!(
            "CPU time per write on one node, while {users} users each \
             [watch {case}](docs/benchmarks/performance.md#watched-lists), µs"
        ),
        flower: find_labelled(all, case, MANY, CPU),
        node: None,
        postgres: None,
    })
}
