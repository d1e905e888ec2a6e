//! Markdown tables, aligned so that they are also readable in a terminal.

use std::collections::BTreeSet;

use super::targets::{Check, LINES};
use super::{Measurement, Metric, Report, number};
use crate::http::Protocol;
use crate::systems::System;

/// The columns of the comparison table and the bars of the chart.
pub const COLUMNS: [(System, Protocol); 4] = [
    (System::Flower, Protocol::Http1),
    (System::Flower, Protocol::H2c),
    (System::Postgres, Protocol::Http1),
    (System::Etcd, Protocol::H2c),
];

/// Formats a heading row and its body. Columns after the first `text_columns` are right-aligned.
pub fn table(rows: &[Vec<String>], text_columns: usize) -> String {
    if rows.len() < 2 {
        return String::new();
    }
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .fold(3, usize::max)
    };
    let widths: Vec<_> = (0..rows[0].len()).map(width).collect();
    let rule = |(column, width): (usize, &usize)| {
        "-".repeat(width - 1) + if column < text_columns { "-" } else { ":" }
    };
    let rule = widths.iter().enumerate().map(rule).collect();
    let mut text = String::new();
    for row in [&rows[0], &rule].into_iter().chain(&rows[1..]) {
        for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
            text += &if column < text_columns {
                format!("| {cell:<width$} ")
            } else {
                format!("| {cell:>width$} ")
            };
        }
        text += "|\n";
    }
    text + "\n"
}

fn cell(value: Option<f64>) -> String {
    value.map(number).unwrap_or_default()
}

/// The headline figures, with one column per system.
pub fn comparison(all: &[Measurement]) -> String {
    let row =
        |title: &str, cells: [String; 4]| [title.to_owned()].into_iter().chain(cells).collect();
    let mut rows = vec![row(
        "Workload",
        COLUMNS.map(|(system, protocol)| system.label(protocol)),
    )];
    for line in &LINES {
        let values = COLUMNS.map(|(system, protocol)| line.value(all, system, protocol));
        if values.iter().any(Option::is_some) {
            rows.push(row(line.title, values.map(cell)));
        }
    }
    table(&rows, 1)
}

/// Every figure. A new table starts where the kind of measurement changes.
pub fn details(all: &[Measurement]) -> String {
    let kind = |measured: &Measurement| {
        [Metric::P50Ms, Metric::DirtiedBytesPerCall].map(|metric| measured.get(metric).is_some())
    };
    all.chunk_by(|a, b| kind(a) == kind(b))
        .map(|section| table(&detail_rows(section), 2))
        .collect()
}

/// A heading row and one row for each measurement.
pub fn detail_rows(section: &[Measurement]) -> Vec<Vec<String>> {
    let metrics: BTreeSet<_> = section
        .iter()
        .flat_map(|measured| measured.values.keys())
        .collect();
    let headings = ["Workload", "System"]
        .into_iter()
        .chain(metrics.iter().map(|metric| metric.label()));
    let mut rows = vec![headings.map(String::from).collect()];
    for measured in section {
        let mut row = vec![measured.case.clone(), measured.system.clone()];
        row.extend(metrics.iter().map(|metric| cell(measured.get(**metric))));
        rows.push(row);
    }
    rows
}

/// The targets and their results. The results for two protocols share a cell.
pub fn checks(all: &[Check]) -> String {
    table(&check_rows(all), 5)
}

/// A heading row and one row for each target.
pub fn check_rows(all: &[Check]) -> Vec<Vec<String>> {
    let mut rows = vec![
        ["Target", "Required", "Result", "Goal", "Result"]
            .map(String::from)
            .to_vec(),
    ];
    let result = |check: &Check| match check.value {
        Some(_) if !check.met() => format!("{} (missed)", check.figure()),
        _ => check.figure(),
    };
    for Check { title, .. } in all {
        if rows.iter().any(|row| row[0] == *title) {
            continue;
        }
        let mut row = vec![title.clone()];
        for required in [true, false] {
            let checks = all
                .iter()
                .filter(|check| check.title == *title && check.required == required);
            row.push(checks.clone().next().map(Check::bound).unwrap_or_default());
            row.push(checks.map(result).collect::<Vec<_>>().join(" / "));
        }
        rows.push(row);
    }
    if all.iter().all(|check| check.required) {
        rows.iter_mut().for_each(|row| row.truncate(3));
    } else if all.iter().all(|check| !check.required) {
        rows.iter_mut().for_each(|row| drop(row.drain(1..3)));
    }
    rows
}

/// The command, date, hardware and versions.
pub fn provenance(report: &Report) -> String {
    let Report {
        command,
        date,
        machine,
        ..
    } = report;
    let setup = format!("{machine}; {}", report.versions.join(", "));
    format!(
        "`{command}` on {date}: {}.\n\n",
        setup.trim_end_matches("; ")
    )
}
