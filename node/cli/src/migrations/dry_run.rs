//! `flower migrations --dry-run`.

use std::path::Path;

use flower_api::{
    admin::Endpoint,
    migrations::{DryRun, DryRunPage, Sample},
    request::Request,
    requests,
};
use flower_engine::partition::Partition;
use serde::Serialize;

use crate::{Failure, Output, admin_client::AdminClient, bundle, partition::each::each, print};

/// Changed rows, and failed rows, that are shown for each migration.
const SAMPLES: usize = 3;

/// The results of a migration in all partitions.
#[derive(Default, Serialize)]
struct Total {
    name: String,
    rows: u64,
    changed: u64,
    failed: u64,
    samples: Vec<Example>,
}

#[derive(Serialize)]
struct Example {
    partition: String,
    #[serde(flatten)]
    sample: Sample,
}

impl Total {
    fn add(&mut self, partition: &Partition, page: DryRunPage) {
        self.rows += page.rows;
        self.changed += page.changed;
        self.failed += page.failed;
        for sample in page.samples {
            let alike = self
                .samples
                .iter()
                .filter(|one| one.sample.error.is_some() == sample.error.is_some());
            if alike.count() < SAMPLES {
                self.samples.push(Example {
                    partition: partition.to_string(),
                    sample,
                });
            }
        }
    }

    fn print(&self) {
        let Self {
            name,
            rows,
            changed,
            failed,
            ..
        } = self;
        print::line(format!(
            "{name}: {rows} rows, {changed} would change, {failed} would fail"
        ));
        let shown = |row: &Option<serde_json::Value>| {
            row.as_ref().map_or("(deleted)".to_owned(), |row| {
                print::brief(&row.to_string(), 200)
            })
        };
        for Example { partition, sample } in &self.samples {
            let effect = match &sample.error {
                Some(error) => format!("fails: {}", error.lines().next().unwrap_or_default()),
                None => format!("becomes {}", shown(&sample.after)),
            };
            let line = format!(
                "  {partition}/{}: {}\n    {effect}",
                sample.id,
                shown(&sample.before)
            );
            print::line(print::printable(&line));
        }
    }
}

pub(super) async fn run(
    (client, at): (&AdminClient, &Endpoint),
    partitions: &[Partition],
    app: &Path,
    output: Output,
) -> Result<(), Failure> {
    let source = bundle::given(app).map_err(Failure::here)?;
    let visit = async |client: AdminClient| {
        let (mut call, mut pages) = (
            DryRun {
                source: source.clone(),
                from: None,
            },
            Vec::new(),
        );
        loop {
            let mut page: DryRunPage = requests::DryRun.send(&client, at, &call).await?;
            call.from = page.next.take();
            pages.push(page);
            if call.from.is_none() {
                return Ok(pages);
            }
        }
    };
    let mut totals = Vec::<Total>::new();
    for (partition, pages) in each(client, partitions, visit).await? {
        for mut page in pages {
            let Some(name) = page.name.take() else {
                continue;
            };
            let known = totals.iter().position(|total| total.name == name);
            let at = known.unwrap_or_else(|| {
                totals.push(Total {
                    name,
                    ..Total::default()
                });
                totals.len() - 1
            });
            totals[at].add(&partition, page);
        }
    }
    match output {
        Output::Json => print::json(&totals)?,
        Output::Text if totals.is_empty() => {
            print::line("This application would run no migrations.")
        }
        Output::Text => totals.iter().for_each(Total::print),
    }
    match totals.iter().any(|total| total.failed > 0) {
        true if output == Output::Json => Err(Failure::already_reported()),
        true => Err(Failure::refused(
            "a migration would fail; nothing was written",
        )),
        false => Ok(()),
    }
}
