//! Benchmarks of the Flower server beside other databases. Run them with `cargo e2e bench`.

mod benchmarks;
mod garden;
mod host;
mod http;
mod load;
mod options;
mod paired;
mod report;
mod systems;
mod workload;

use std::io::Write;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use benchmarks::Name;
use options::{Options, Output, spelling};
use report::{Report, Results, page, tables};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Backtraces of errors are never printed, and capturing one costs more than a refused call.
    // SAFETY: no other thread has started.
    unsafe { std::env::set_var("RUST_LIB_BACKTRACE", "0") };
    let options = Options::parse();
    let result = if let Some(port) = options.serve_echo {
        systems::echo::serve(port)
    } else if let Some(directory) = &options.serve_volume {
        host::volume::server::serve(directory)
    } else if options.render {
        page::render(options.page_directory())
    } else {
        run_until_signal(&options)
    };
    if let Err(error) = result {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// A signal drops the running benchmark, which removes its processes, directories, cgroups and volumes.
#[tokio::main(flavor = "current_thread")]
async fn run_until_signal(options: &Options) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        result = run(options) => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    bail!("interrupted")
}

async fn run(options: &Options) -> Result<()> {
    rlimit::increase_nofile_limit(u64::MAX)?;
    if let Some(baseline) = &options.against {
        return paired::run(options, baseline).await;
    }
    let names = select(options)?;
    let directory = options.page_directory();
    let mut results = Results::new();
    let mut failures = Vec::new();
    for (index, name) in names.iter().copied().enumerate() {
        eprintln!("[{}/{}] {}", index + 1, names.len(), spelling(&name));
        let start = Instant::now();
        let report = match benchmarks::run(name, options).await {
            Ok(report) => report,
            Err(error) => {
                eprintln!("  failed: {error:#}");
                failures.push(format!("{}: {error:#}", spelling(&name)));
                continue;
            }
        };
        let allows_failed_calls = !matches!(name, Name::Volume | Name::Workerd);
        let has_failed = !allows_failed_calls && report.failed_calls().next().is_some();
        if options.writes_page() && name.is_published() && !has_failed {
            match publish(options, name, &report) {
                Ok(()) => eprintln!("  updated the performance page"),
                Err(error) => failures.push(format!("{}: {error:#}", spelling(&name))),
            }
        }
        if let Some(garden) = &report.garden {
            failures.extend(garden.errors());
            let written = garden::report::write(&report, garden, &options.target);
            failures.extend(written.err().map(|error| format!("{error:#}")));
        }
        eprintln!("  finished in {} s\n", start.elapsed().as_secs());
        if options.gate || name == Name::Budgets {
            failures.extend(report.failures());
        } else if has_failed {
            failures.extend(report.failed_calls());
        }
        if options.output == Output::Table {
            print(name, &report)?;
        }
        results.insert(name, report);
    }
    if options.writes_page() {
        let remaining = page::remaining(directory, &benchmarks::build(options)?)?;
        match Vec::from_iter(remaining.iter().map(spelling))
            .join(" ")
            .as_str()
        {
            "" => eprintln!("The page is complete; name a benchmark to measure it again."),
            names => eprintln!("Not yet measured with this binary: {names}"),
        }
    }
    if options.output == Output::Json {
        let json = serde_json::to_string_pretty(&results)?;
        writeln!(std::io::stdout(), "{json}")?;
    }
    ensure!(
        failures.is_empty(),
        "the run failed:\n  {}",
        failures.join("\n  ")
    );
    Ok(())
}

/// Puts a report on the page and, unless that is a preview, in the README.
fn publish(options: &Options, name: Name, report: &Report) -> Result<()> {
    page::publish(options.page_directory(), name, report)?;
    if options.publish {
        page::update_readme(options.page_directory(), page::ROOT.as_ref())?;
    }
    Ok(())
}

/// The benchmarks to run. Fails if the options do not fit them.
fn select(options: &Options) -> Result<Vec<Name>> {
    if options.publish {
        page::check_builds(&options.flower()?, &std::env::current_exe()?)?;
    }
    if options.writes_page() {
        page::check(options.page_directory())?;
    }
    let names = match options.names.as_slice() {
        [] if options.publish => {
            page::remaining(options.page_directory(), &benchmarks::build(options)?)?
        }
        [] => Name::defaults(false).collect(),
        names => names.into(),
    };
    ensure!(
        options.target.url.is_empty() || names == [Name::Garden],
        "--url applies only to the garden benchmark"
    );
    options.check_selection(&names)?;
    Ok(names)
}

fn print(name: Name, report: &Report) -> Result<()> {
    let mut text = tables::provenance(report) + &tables::details(&report.measurements);
    text += &name.summary(&report.measurements).text;
    text += &tables::checks(&report.checks).text();
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}
