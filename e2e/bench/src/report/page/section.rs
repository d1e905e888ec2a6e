//! One benchmark's part of the page. A comment before its tables holds what the rest of the page
//! says about it, so the page can be continued in a checkout that lacks the result file.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::benchmarks::Name;
use crate::report::summary::{Headline, Loss, Summary};
use crate::report::{Metric, Results, number};

const START: &str = "<!-- figures ";
const END: &str = "<!-- end of figures -->";

/// The benchmarks that a page shows.
pub type Sections = BTreeMap<Name, Section>;

/// The published part of a [`Report`](crate::report::Report).
#[derive(Serialize, Deserialize)]
pub struct Section {
    name: Name,
    pub date: String,
    pub machine: String,
    pub build: String,
    pub versions: Vec<String>,
    pub losses: Vec<Loss>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headlines: Vec<Headline>,
    #[serde(skip)]
    text: String,
}

impl Section {
    /// The section of a benchmark in `results`.
    pub fn new(name: Name, results: &Results) -> Self {
        let report = &results[&name];
        let all = &report.measurements;
        let Summary {
            mut text,
            losses,
            mut headlines,
        } = name.summary(all);
        headlines.retain(|headline| headline.flower.is_some());
        text += &format!(
            "Machine: {}. Binary: {}, SHA-256 `{}`.\n\n",
            report.machine,
            super::VERSION,
            report.build
        );
        if name == Name::Table {
            text += &format!("![Bar charts of the table above]({})\n\n", super::CHART);
        }
        let failed: f64 = all
            .iter()
            .filter_map(|measured| measured.get(Metric::Failed))
            .sum();
        if failed > 0.0 {
            text += &format!("Failed calls in the whole run: {}. ", number(failed));
        }
        Self {
            name,
            date: report.date.clone(),
            machine: report.machine.clone(),
            build: report.build.clone(),
            versions: report.versions.clone(),
            losses,
            headlines,
            text: format!("{text}Command: `{}`", report.command),
        }
    }

    /// Whether it measured this version of Flower.
    pub fn is_current(&self) -> bool {
        self.versions
            .iter()
            .any(|version| version == super::VERSION)
    }

    /// Its form on the page.
    pub fn markdown(&self) -> Result<String> {
        let comment = serde_json::to_string(self)?;
        Ok(format!("{START}{comment} -->\n\n{}\n\n{END}", self.text))
    }
}

/// The sections of a page that measured this version of Flower.
pub fn parse(page: &str) -> Result<Sections> {
    let mut sections = Sections::new();
    for part in page.split(START).skip(1) {
        let (part, _) = part.split_once(END).context("figures have no end")?;
        let (comment, text) = part.split_once(" -->").context("a comment has no end")?;
        let mut section: Section = serde_json::from_str(comment)?;
        section.text = text.trim().into();
        if section.is_current() {
            sections.insert(section.name, section);
        }
    }
    Ok(sections)
}
