//! A benchmark's main figures, as the performance page shows them.
//!
//! The losses are computed from the cells of the printed table, so they cannot omit a column.

use serde::{Deserialize, Serialize};

use super::tables::Table;
use super::wording::Difference;
use super::{Measurement, Metric, find, number};
use crate::systems::System;

/// The tables of a benchmark, and where they show Flower behind another system.
#[derive(Default)]
pub struct Summary {
    /// Markdown.
    pub text: String,
    /// One for each pair of columns with a loss.
    pub losses: Vec<Loss>,
    /// Its rows in the project's README.
    pub headlines: Vec<Headline>,
}

impl From<String> for Summary {
    fn from(text: String) -> Self {
        Self {
            text,
            ..Self::default()
        }
    }
}

/// A row of the table in the project's README.
#[derive(Serialize, Deserialize)]
pub struct Headline {
    /// The workload and the unit.
    pub title: String,
    /// Flower's figure.
    pub flower: Option<f64>,
    /// That of Node with PostgreSQL.
    pub node: Option<f64>,
    /// That of PostgreSQL alone.
    pub postgres: Option<f64>,
}

/// The row in which one of Flower's columns is furthest behind another system's.
#[derive(Serialize, Deserialize)]
pub struct Loss {
    /// Flower's column.
    pub column: String,
    /// The other system.
    pub peer: String,
    /// The row's title.
    pub figure: String,
    /// How many times worse Flower is.
    pub factor: f64,
    /// The same in words.
    pub words: String,
    /// The number of rows in which Flower is behind.
    pub lost: usize,
    /// The number of rows that have both figures.
    pub compared: usize,
}

struct Row {
    title: String,
    metric: Metric,
    values: Vec<Option<f64>>,
}

impl Row {
    fn difference(&self, subject: usize, reference: usize) -> Option<Difference> {
        Difference::new(self.metric, self.values[subject]? / self.values[reference]?)
    }
}

/// A table of configurations of Flower, the *subjects*, beside *references*.
pub struct Comparison<'a> {
    subjects: &'a [&'a str],
    references: &'a [&'a str],
    rows: Vec<Row>,
}

impl<'a> Comparison<'a> {
    /// An empty table with these headings. A reference with the name of a system can cause losses.
    pub fn new(subjects: &'a [&'a str], references: &'a [&'a str]) -> Self {
        Self {
            subjects,
            references,
            rows: Vec::new(),
        }
    }

    /// Adds a row with the subjects' values and then the references', unless all are missing.
    pub fn push(&mut self, title: &str, metric: Metric, values: &[Option<f64>]) {
        assert_eq!(values.len(), self.subjects.len() + self.references.len());
        if values.iter().any(Option::is_some) {
            self.rows.push(Row {
                title: title.into(),
                metric,
                values: values.into(),
            });
        }
    }

    /// The table and its losses.
    pub fn summary(&self) -> Summary {
        let peers = System::PEERS.map(System::name);
        let count = self.subjects.len();
        let mut losses = Vec::new();
        for (reference, name) in (count..).zip(self.references) {
            if peers.contains(name) {
                losses.extend((0..count).filter_map(|subject| self.loss(subject, reference)));
            }
        }
        Summary {
            losses,
            ..self.table().text().into()
        }
    }

    /// The last columns compare the first subject that has a value with each reference.
    fn table(&self) -> Table {
        let mut table = Table::new([&["Figure"], self.subjects, self.references].concat(), 1);
        table.rows[0].extend(self.references.iter().map(|name| match self.references {
            [_] => format!("{}, in words", self.subjects[0]),
            _ => format!("Flower against {name}"),
        }));
        let count = self.subjects.len();
        for row in &self.rows {
            let subject = row.values[..count].iter().position(Option::is_some);
            let words = (count..row.values.len())
                .map(|reference| Some(row.difference(subject?, reference)?.to_string()));
            let figures = row.values.iter().map(|value| value.map(number));
            let mut cells = vec![row.title.clone()];
            cells.extend(figures.chain(words).map(Option::unwrap_or_default));
            table.rows.push(cells);
        }
        table
    }

    fn loss(&self, subject: usize, reference: usize) -> Option<Loss> {
        let compared = self
            .rows
            .iter()
            .filter_map(|row| Some((row, row.difference(subject, reference)?)));
        let lost = compared
            .clone()
            .filter(|(_, difference)| difference.is_loss());
        let (row, largest) = lost
            .clone()
            .max_by(|(_, a), (_, b)| a.deficit.total_cmp(&b.deficit))?;
        Some(Loss {
            column: self.subjects[subject].into(),
            peer: self.references[reference - self.subjects.len()].into(),
            figure: row.title.clone(),
            factor: (largest.deficit * 100.0).round() / 100.0,
            words: largest.to_string(),
            lost: lost.count(),
            compared: compared.count(),
        })
    }
}

/// A table of titles and results, without those that were not measured.
pub fn results(rows: impl IntoIterator<Item = (impl AsRef<str>, Option<String>)>) -> String {
    let mut table = Table::new(["Figure", "Result"], 1);
    for (title, result) in rows {
        if let Some(result) = result {
            table.push(&[title.as_ref(), &result], &[]);
        }
    }
    table.text()
}

/// A table with a row for each measurement, and a column for each heading.
pub fn by_case<'a>(
    heading: &str,
    all: impl IntoIterator<Item = &'a Measurement>,
    columns: &[(&str, Metric)],
) -> String {
    let headings = columns.iter().map(|(heading, _)| *heading);
    let mut table = Table::new(std::iter::once(heading).chain(headings), 1);
    for measured in all {
        let values = Vec::from_iter(columns.iter().map(|(_, metric)| measured.get(*metric)));
        table.push(&[&measured.case], &values);
    }
    table.text()
}

/// A table of cases named "STEP, SIZE", with a column for each size. A row is a title, a step and a metric.
pub fn by_size(all: &[Measurement], rows: &[(&str, &str, Metric)]) -> String {
    let cases = all
        .iter()
        .filter_map(|measured| measured.case.split_once(", "));
    let mut sizes = Vec::from_iter(cases.map(|(_, size)| size));
    sizes.sort_by_key(|size| (size.len(), *size));
    sizes.dedup();
    let mut table = Table::new(std::iter::once("Figure").chain(sizes.iter().copied()), 1);
    for &(title, step, metric) in rows {
        let value = |size| find(all, &format!("{step}, {size}"), System::Flower, metric);
        table.push(&[title], &Vec::from_iter(sizes.iter().map(value)));
    }
    table.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_cover_every_pair_of_columns() {
        let mut table = Comparison::new(&["all", "leader"], &["PostgreSQL", "etcd", "Without TLS"]);
        table.push(
            "p99",
            Metric::P99Ms,
            &[361.0, 63.6, 7.58, 340.0, 1.0].map(Some),
        );
        table.push(
            "rate",
            Metric::CallsPerSecond,
            &[None, Some(1.0), Some(2.0), Some(3.0), None],
        );
        let describe = |loss: &Loss| {
            let Loss {
                column,
                words,
                peer,
                figure,
                lost,
                compared,
                ..
            } = loss;
            format!("{column}: {words} than {peer} in {figure}, {lost}/{compared}")
        };
        assert_eq!(
            Vec::from_iter(table.summary().losses.iter().map(describe)),
            [
                "all: 48 times slower than PostgreSQL in p99, 1/1",
                "leader: 8.4 times slower than PostgreSQL in p99, 2/2",
                "leader: 3 times slower than etcd in rate, 1/2",
            ]
        );
        let rows = table.table().rows;
        assert_eq!(rows[1][6..8], ["48 times slower", "about the same"]);
        assert_eq!(rows[2][6..], ["2 times slower", "3 times slower", ""]);
    }

    #[test]
    fn sizes_ascend() {
        let size = |case, mib| Measurement::single(case, "Flower", Metric::DataMib, mib);
        let all = [
            size("load, 5,000 orders", 9.0),
            size("load, 500 orders", 1.0),
        ];
        let text = by_size(&all, &[("File", "load", Metric::DataMib)]).replace(' ', "");
        assert!(text.contains("|500orders|5,000orders|") && text.contains("|File|1|9|"));
    }
}
