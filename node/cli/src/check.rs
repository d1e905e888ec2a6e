//! `flower check`: inspects a bundle without deploying it.

use std::{
    cmp::Reverse,
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{growth::Growth, manifest::Manifest, partitions::WARNING};
use flower_engine::{
    Deployment, Isolate,
    admin::lint::{self, LintReport},
    deploy::{Difference, Impact, Inputs, compare_with, stored_manifests},
    jobs, js,
};
use flower_runtime::config::CallLimits;
use serde::Serialize;

use super::{AdminTarget, Failure, Output, bundle, print};

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// The application's JavaScript or TypeScript entry module; - for a bundle on standard input.
    #[arg(required_unless_present = "deployed")]
    app: Option<PathBuf>,
    /// If the check passes, write the bundle to this file, for a ConfigMap or `kubectl flower deploy`.
    #[arg(long, value_name = "FILE", requires = "app")]
    emit: Option<PathBuf>,
    /// Compare with the deployed application, predict the growth of the stored data, and exit with 3
    /// if a change can lose data. Without an application, check the deployed one. Without this flag, no
    /// node is contacted.
    #[arg(long)]
    deployed: bool,
    #[command(flatten)]
    at: AdminTarget,
}

/// The packages that the text output lists.
const LISTED_PACKAGES: usize = 5;

/// An npm package, and the size of its code in the bundle.
#[derive(Debug, Serialize)]
struct Package {
    name: String,
    bytes: usize,
}

/// The findings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    hash: String,
    bytes: usize,
    bytes_limit: u64,
    heap_bytes: u64,
    heap_limit: u64,
    gas: u64,
    gas_limit: u64,
    /// Largest first.
    packages: Vec<Package>,
    /// Present if calls would have to load the bundle again.
    #[serde(skip_serializing_if = "Option::is_none")]
    reload_warning: Option<String>,
    manifest: Manifest,
    #[serde(flatten)]
    found: LintReport,
    /// `None` if no node was contacted.
    #[serde(skip_serializing_if = "Option::is_none")]
    against: Option<Comparison>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Comparison {
    /// The active deployment's hash, if any.
    hash: Option<String>,
    differences: Vec<Difference>,
    growth: Growth,
}

pub(super) async fn check(args: CheckArgs, output: Output) -> Result<(), Failure> {
    let (source, origin) = match &args.app {
        Some(app) => (bundle::given(app).map_err(Failure::here)?, js::Origin::New),
        None => (deployed_source(&args.at).await?, js::Origin::Stored),
    };
    let limits = CallLimits::default();
    let (reload_warning, manifest) = {
        let inspected = js::inspect(&source, &limits.engine(), &js::Deadline::never(), origin)
            .map_err(|why| Failure::here(why.to_string()))?;
        (inspected.reload_warning(), inspected.manifest)
    };
    let deployment = Deployment::fresh(&source, manifest.clone());
    let hash = deployment.hash.clone();
    let isolate = Isolate::new(deployment.into(), &limits.engine())
        .map_err(|why| Failure::here(why.to_string()))?;
    let found = lint::run(&source, &manifest, &limits.engine())
        .map_err(|why| Failure::here(why.to_string()))?;
    let against = match args.deployed && args.app.is_some() {
        true => Some(differences(&args.at, &source, &hash, &manifest).await?),
        false => None,
    };
    let report = Report {
        hash,
        bytes: source.len(),
        bytes_limit: limits.bundle,
        heap_bytes: isolate.heap_bytes(),
        heap_limit: limits.heap,
        gas: isolate.gas(),
        gas_limit: limits.gas,
        packages: packages(&source),
        reload_warning,
        found,
        manifest,
        against,
    };
    let losses = report.against.as_ref().map_or(0, Comparison::losses);
    if let (Some(app), Some(file), 0, None) = (&args.app, &args.emit, losses, wrong(&report.found))
    {
        emit(app, &source, file).map_err(Failure::here)?;
    }
    match output {
        Output::Json => print::json(&report)?,
        Output::Text => print(&report),
    }
    match (losses, wrong(&report.found), output) {
        (0, None, _) => Ok(()),
        // The report already contains the error.
        (0, _, Output::Json) => Err(Failure::here("")),
        (_, _, Output::Json) => Err(Failure::already_reported()),
        (0, Some(wrong), Output::Text) => Err(Failure::here(wrong)),
        (many, _, Output::Text) => Err(Failure::refused(format!(
            "{many} of these changes may lose data: the deployment will be rejected if existing \
             rows do not match the new schema"
        ))),
    }
}

async fn deployed_source(at: &AdminTarget) -> Result<String, Failure> {
    let (client, at) = at.client()?;
    let source = requests::GetSource.send(&client, &at, &()).await?;
    source.ok_or_else(|| Failure::here("nothing is deployed yet; name the application to check"))
}

fn packages(source: &str) -> Vec<Package> {
    let sizes = js::source_map::package_bytes(source).into_iter();
    let mut packages = Vec::from_iter(sizes.map(|(name, bytes)| Package { name, bytes }));
    packages.sort_by_key(|package| Reverse(package.bytes));
    packages
}

fn emit(app: &Path, source: &str, file: &Path) -> Result<(), String> {
    let name = file.display();
    if let Ok(existing) = file.canonicalize()
        && bundle::inputs(app).is_some_and(|inputs| {
            inputs
                .iter()
                .flat_map(fs::canonicalize)
                .any(|input| input == existing)
        })
    {
        return Err(format!(
            "{name} is a source file of the application; choose another file for --emit"
        ));
    }
    let directory = file.parent().map_or(Ok(()), fs::create_dir_all);
    directory
        .and_then(|()| fs::write(file, source))
        .map_err(|e| format!("cannot write {name}: {e}"))
}

/// The reason why the bundle would fail regardless of the current deployment, if any.
fn wrong(found: &LintReport) -> Option<&'static str> {
    let reasons = [
        (
            found.misuses.len(),
            "derived values use forbidden operations and would fail",
        ),
        (
            found.missing.len(),
            "functions read undeclared tables or indexes",
        ),
        (
            found.always_passing.len(),
            "some access checks let everyone in; fix the lines above",
        ),
        (
            found.refused.len(),
            "some calls would fail; fix the lines above",
        ),
    ];
    let mut reasons = reasons.into_iter();
    reasons.find_map(|(count, why)| (count > 0).then_some(why))
}

impl Comparison {
    fn losses(&self) -> usize {
        let loses = |d: &&Difference| d.impact == Impact::LosesData;
        self.differences.iter().filter(loses).count()
    }
}

async fn differences(
    at: &AdminTarget,
    source: &str,
    hash: &str,
    manifest: &Manifest,
) -> Result<Comparison, Failure> {
    let (client, at) = at.client()?;
    let running = requests::GetDeployment.send(&client, &at, &()).await?;
    crate::versions::warn_of_edits(&client, &at, source, manifest).await;
    let [before, after] = match &running {
        Some(running) => stored_manifests(running, hash, manifest),
        None => [Manifest::default(), manifest.clone()],
    };
    let hash = running.map(|running| running.hash);
    let inputs = match before.derived.values().any(|value| value.version.is_some()) {
        true => requests::GetDerivedInputs.send(&client, &at, &()).await?,
        false => Inputs::new(),
    };
    let growth = match hash {
        Some(_) => crate::growth::predict(&client, &at, source).await,
        None => Growth::default(),
    };
    Ok(Comparison {
        hash,
        growth,
        differences: compare_with(&before, &after, &inputs),
    })
}

fn print(report: &Report) {
    let short: String = report.hash.chars().take(12).collect();
    print::line(format_args!(
        "{short} loads: source {} of {}, heap {} of {}, gas {} of {}",
        print::bytes(report.bytes as u64),
        print::bytes(report.bytes_limit),
        print::bytes(report.heap_bytes),
        print::bytes(report.heap_limit),
        report.gas,
        report.gas_limit,
    ));
    if !report.packages.is_empty() {
        let largest = (report.packages.iter().take(LISTED_PACKAGES))
            .map(|Package { name, bytes }| format!("{name} {}", print::bytes(*bytes as u64)));
        let largest = print::printable(&Vec::from_iter(largest).join(", "));
        print::line(format_args!("  largest packages: {largest}"));
    }
    if let Some(warning) = &report.reload_warning {
        print::line(format_args!("  {WARNING}{warning}"));
    }
    let names = |names: Vec<&String>| match names.is_empty() {
        true => "none".to_owned(),
        false => names.into_iter().cloned().collect::<Vec<_>>().join(", "),
    };
    let tables = report.manifest.tables.iter();
    for (name, table) in tables.filter(|(name, _)| !jobs::is_hidden(name)) {
        print::line(format_args!(
            "  table {name}, indexes: {}",
            names(table.indexes.keys().collect())
        ));
    }
    print::line(format_args!(
        "  derived values: {}",
        names(report.manifest.derived.keys().collect())
    ));
    print::line(format_args!(
        "  functions: {}",
        names(report.manifest.functions.keys().collect())
    ));
    print_declarations(&report.manifest);
    print_found(&report.found);
    if let Some(against) = &report.against {
        print_against(against, &report.hash);
    }
}

fn print_declarations(manifest: &flower_api::manifest::Manifest) {
    let jobs = manifest
        .jobs
        .iter()
        .filter(|(name, _)| !manifest.actions.contains_key(*name));
    for (name, declaration) in jobs {
        print::line(format_args!("  {} {name}", declaration.kind));
    }
    for (name, action) in &manifest.actions {
        let kind = if action.endpoint {
            "endpoint"
        } else {
            "action"
        };
        let grant = if action.manages_partitions {
            " (manages partitions)"
        } else {
            ""
        };
        print::line(format_args!("  {kind} {name}{grant}"));
    }
    for (name, variable) in &manifest.variables {
        let kind = if variable.secret {
            "secret"
        } else {
            "variable"
        };
        let optional = if variable.optional { " (optional)" } else { "" };
        print::line(format_args!("  {kind} {name}{optional}"));
    }
    for migration in &manifest.migrations {
        print::line(format_args!(
            "  migration {} on {}",
            migration.name, migration.table
        ));
    }
}

fn print_found(found: &LintReport) {
    for error in bundle::errors(found) {
        print::line(format_args!("  {error}"));
    }
    for place in &found.whole_tables {
        print::line(format_args!(
            "  {}: {} scans the whole table {}; use an index range to read only matching \
             rows",
            lint::location(place.file.as_deref(), place.line),
            place.text,
            place.table
        ));
    }
    for note in &found.access_notes {
        print::line(format_args!("  note: {note}"));
    }
    for advice in &found.advice {
        print::line(format_args!("  {advice}"));
    }
}

fn print_against(against: &Comparison, checked: &str) {
    match &against.hash {
        None => print::line("nothing is deployed yet"),
        Some(hash) if hash == checked => print::line("this bundle is already deployed"),
        Some(hash) => {
            let hash: String = hash.chars().take(12).collect();
            print::line(format_args!("compared with the active deployment {hash}:"));
            if against.differences.is_empty() {
                print::line("  changes code only");
            }
            for Difference { impact, what } in &against.differences {
                print::line(format_args!("  {:<15} {what}", word(*impact)));
            }
            for line in against.growth.lines() {
                print::line(format_args!("  {:<15} {line}", "disk"));
            }
        }
    }
}

fn word(impact: Impact) -> &'static str {
    match impact {
        Impact::Safe => "safe",
        Impact::NeedsBuild => "needs a build",
        Impact::BreaksClients => "breaks clients",
        Impact::LosesData => "loses data",
    }
}
