//! `cargo e2e test`: runs the checks and cluster tests, and prints a table of the results.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::OnceCell;

use crate::checks::{self, Check};
use crate::cluster::{Cluster, Fixture};
use crate::paths::{Paths, target};
use crate::progress::{heading, note, step};
use crate::report::{self, Outcome, Row};
use crate::run::last_lines;
use crate::tests::Installs;
use crate::{charts, collect, deploy, dist, host, image, programs, status, tests};

/// Test selection.
#[derive(clap::Args)]
pub struct Options {
    /// Also run the slow cluster tests, packaging, upgrades, and long searches with fresh seeds
    #[arg(long)]
    pub all: bool,
    /// Run only formatting, lints and the fast tests; needs no Kubernetes
    #[arg(long, conflicts_with_all = ["all", "require_kubernetes"])]
    pub quick: bool,
    /// Fail instead of skipping tests that this host cannot run
    #[arg(long)]
    pub require_kubernetes: bool,
    /// Run the `release-` tests on the files in this folder, instead of building them
    #[arg(long, value_name = "DIR")]
    pub dist: Option<PathBuf>,
    /// Run only the checks and tests whose name contains one of these
    pub filter: Vec<String>,
}

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.filter.is_empty() || self.filter.iter().any(|part| name.contains(part.as_str()))
    }

    /// Whether tests outside the default suite run: with `--all`, or when named.
    fn extended(&self) -> bool {
        self.all || !self.filter.is_empty()
    }

    /// The folder of the release under test. Unless one is given, it is built on first use.
    async fn release(&self, paths: &Paths) -> Result<&Path> {
        static BUILT: OnceCell<dist::Release> = OnceCell::const_new();
        match &self.dist {
            Some(folder) => Ok(folder),
            None => Ok(&BUILT
                .get_or_try_init(|| dist::build(paths, None))
                .await?
                .folder),
        }
    }

    /// The row of a test that this host cannot run.
    fn unavailable(&self, name: &str, why: &str) -> Row {
        let mut row = skipped(name, why);
        if self.require_kubernetes {
            row.outcome = Outcome::Failed;
        }
        row
    }
}

/// The row of the check that `down` leaves nothing behind.
const LEFTOVERS: &str = "down-leaves-nothing";
/// The row of the check of a release's files.
const RELEASE_FILES: &str = "release-files";
const ONLY_WITH_ALL: &str = "runs with --all";

/// How long one cluster test may take.
const TEST_LIMIT: Duration = Duration::from_secs(1_200);

/// Runs the selected tests; true when none failed.
pub async fn run(paths: &Paths, options: &Options) -> Result<bool> {
    let rows = if options.quick {
        local(options, checks::quick_tests(), false).await
    } else {
        full(paths, options).await?
    };
    ensure!(!rows.is_empty(), "no test matches {:?}", options.filter);
    let file = report::write(&rows, options.all, &options.filter).await?;
    println!("\nJSON report: {}", file.display());
    Ok(report::table(&rows))
}

async fn full(paths: &Paths, options: &Options) -> Result<Vec<Row>> {
    let unsupported = host::check(paths).err().map(|why| why.to_string());
    if unsupported.is_none() {
        host::packages().await?;
    }
    let fresh = options.all.then(|| uuid::Uuid::new_v4().as_fields().0);
    let cluster_needed = unsupported.is_none() && options.filter.is_empty();
    let mut rows = local(options, checks::tests(fresh), cluster_needed).await;
    rows.extend(run_checks(options, checks::exclusive(fresh)).await);
    if options.wants("browser") {
        rows.push(match checks::ensure_chromium().await {
            Ok(()) => timed("browser", checks::browser()).await,
            Err(why) => options.unavailable("browser", &format!("{why:#}")),
        });
    }
    for (name, work) in charts::checks(paths) {
        match charts::missing_tool(name) {
            _ if !options.wants(name) => {}
            Some(why) => rows.push(options.unavailable(name, why)),
            None => rows.push(timed(name, work).await),
        }
    }
    rows.extend(extended_checks(paths, options, unsupported.as_deref()).await);
    let (chosen, left_out): (Vec<_>, Vec<_>) = tests::ALL
        .iter()
        .filter(|test| options.wants(test.name))
        .partition(|test| test.in_ci || options.extended());
    if options.wants(LEFTOVERS) {
        rows.push(match &unsupported {
            Some(why) => options.unavailable(LEFTOVERS, why),
            None => leftovers(paths).await,
        });
    }
    let on_cluster = async {
        match &unsupported {
            Some(why) => chosen
                .iter()
                .map(|test| options.unavailable(test.name, why))
                .collect(),
            None => cluster_tests(paths, options, &chosen).await,
        }
    };
    let searches = run_checks(options, fresh.map(checks::searches).unwrap_or_default());
    let (searched, tested) = tokio::join!(searches, on_cluster);
    rows.extend(searched.into_iter().chain(tested));
    rows.extend(
        left_out
            .iter()
            .map(|test| skipped(test.name, ONLY_WITH_ALL)),
    );
    Ok(rows)
}

/// Runs the checks of policies and packaging, which are outside the default suite.
async fn extended_checks(paths: &Paths, options: &Options, unsupported: Option<&str>) -> Vec<Row> {
    let portable = [
        checks::policies(),
        checks::gitops(),
        checks::traces(),
        checks::packaging(),
    ];
    let portable = Vec::from_iter(portable.into_iter().flatten());
    let platforms = checks::platforms();
    if !options.extended() {
        let names = portable.iter().chain(&platforms).map(|check| check.name);
        let names = names.chain([RELEASE_FILES]);
        return names.map(|name| skipped(name, ONLY_WITH_ALL)).collect();
    }
    let mut rows = run_checks(options, portable).await;
    for check in platforms
        .into_iter()
        .filter(|check| options.wants(check.name))
    {
        rows.push(match unsupported {
            Some(why) => options.unavailable(check.name, why),
            None => timed(check.name, check.run()).await,
        });
    }
    if options.wants(RELEASE_FILES) {
        let work = async { checks::release_files(options.release(paths).await?).await };
        rows.push(timed(RELEASE_FILES, work).await);
    }
    rows
}

/// Runs the source checks and Rust tests. Many tests mostly wait, so the lints and the build of
/// the Kubernetes programs use the idle CPU beside them.
async fn local(options: &Options, tests: Vec<Check>, cluster_needed: bool) -> Vec<Row> {
    let mut rows = run_checks(options, checks::sources()).await;
    if tests.iter().any(|check| options.wants(check.name)) {
        rows.push(timed("test-build", checks::build_tests()).await);
    }
    let background = async {
        let mut rows = Vec::new();
        if cluster_needed {
            let built = async { programs::build_missing().await.map(|()| String::new()) };
            rows.push(timed("kubernetes-programs", built).await);
        }
        rows.extend(run_checks(options, checks::lints()).await);
        rows
    };
    let (tested, others) = tokio::join!(run_checks(options, tests), background);
    rows.extend(tested.into_iter().chain(others));
    rows
}

async fn run_checks(options: &Options, checks: Vec<Check>) -> Vec<Row> {
    let mut rows = Vec::new();
    for check in checks.into_iter().filter(|check| options.wants(check.name)) {
        rows.push(timed(check.name, check.run()).await);
    }
    rows
}

/// Brings the cluster up to date and runs tests on it.
async fn cluster_tests(paths: &Paths, options: &Options, chosen: &[&tests::Test]) -> Vec<Row> {
    if chosen.is_empty() {
        return Vec::new();
    }
    let mut rows = vec![timed("cluster", bring_up(paths)).await];
    let up = rows[0].outcome == Outcome::Passed;
    for test in chosen {
        if up {
            heading(&format!("{}: {}", test.name, test.description));
            rows.push(timed(test.name, one(paths, options, test)).await);
        } else {
            rows.push(skipped(test.name, "the cluster did not start"));
        }
    }
    rows
}

/// Checks that `down` leaves nothing behind.
async fn leftovers(paths: &Paths) -> Row {
    if paths.state().exists() {
        let why = "a cluster is up; it runs after `cargo e2e down`";
        return skipped(LEFTOVERS, why);
    }
    let work = async {
        programs::build_missing().await?;
        crate::leftovers::check(paths).await
    };
    timed(LEFTOVERS, work).await
}

async fn bring_up(paths: &Paths) -> Result<String> {
    let state = if status::is_up(paths) {
        "was up"
    } else {
        "brought up"
    };
    crate::up(paths, false).await?;
    deploy::installed(paths).await?;
    Ok(state.to_owned())
}

/// Runs one test in its own namespace, and saves diagnostics if it fails.
async fn one(paths: &Paths, options: &Options, test: &tests::Test) -> Result<String> {
    // Built outside the test's time limit.
    match test.installs() {
        Installs::Nothing => {}
        Installs::Images(flavors) => {
            for flavor in flavors {
                deploy::import(paths, &image::build_all(flavor).await?).await?;
            }
        }
        Installs::Release => tests::release::stage(paths, options.release(paths).await?).await?,
    }
    let cluster = Cluster::connect(paths).await?;
    let fixture = Fixture::open(&cluster, &format!("e2e-{}", test.name)).await?;
    let result = match tokio::time::timeout(TEST_LIMIT, (test.run)(fixture.clone())).await {
        Ok(result) => result,
        Err(_) => Err(anyhow::anyhow!(
            "not finished within {}",
            crate::progress::seconds(TEST_LIMIT)
        )),
    };
    if let Err(error) = &result
        && !error.is::<tests::Unavailable>()
    {
        match collect::collect(&fixture, test.name, error).await {
            Ok(folder) => note(&format!("diagnostics: {}", folder.display())),
            Err(why) => note(&format!("cannot write the diagnostics: {why:#}")),
        }
        // The test may have left an injected fault, which would fail the next one.
        if let Err(why) = crate::kube::repair(paths).await {
            note(&format!("cannot repair the cluster: {why:#}"));
        }
    }
    if test.installs() != Installs::Nothing {
        deploy::charts(paths)
            .await
            .context("reinstalling the test operator")?;
    }
    let closed = fixture.close().await;
    let summary = result?;
    closed.context("cleaning up after the test")?;
    Ok(summary)
}

/// Runs one row of the table.
async fn timed(name: &str, work: impl Future<Output = Result<String>>) -> Row {
    let start = Instant::now();
    let result = step(name, work).await;
    let seconds = start.elapsed().as_secs_f64();
    let (outcome, summary) = match result {
        Ok(summary) => (Outcome::Passed, summary),
        Err(error) if error.is::<tests::Unavailable>() => (Outcome::Skipped, error.to_string()),
        Err(error) => (Outcome::Failed, format!("{error:#}")),
    };
    if !summary.is_empty() {
        note(&summary);
    }
    Row {
        name: name.to_owned(),
        outcome,
        seconds,
        summary,
    }
}

fn skipped(name: &str, why: &str) -> Row {
    Row {
        name: name.to_owned(),
        outcome: Outcome::Skipped,
        seconds: 0.0,
        summary: why.to_owned(),
    }
}

/// Compares `now` with a golden file and fails with the diff; `FLOWER_E2E_BLESS=1` updates the file.
pub fn golden(file: &Path, now: &str) -> Result<()> {
    let before = std::fs::read_to_string(file).unwrap_or_default();
    if before == now {
        return Ok(());
    }
    if std::env::var_os("FLOWER_E2E_BLESS").is_some() {
        if let Some(folder) = file.parent() {
            std::fs::create_dir_all(folder)?;
        }
        return Ok(std::fs::write(file, now)?);
    }
    let other = target().join("golden-now");
    std::fs::write(&other, now)?;
    let diff = std::process::Command::new("diff")
        .args(["-u", "--label", "committed", "--label", "now"])
        .arg(file)
        .arg(&other)
        .output()?;
    bail!(
        "{} is out of date; set FLOWER_E2E_BLESS=1 to update it\n{}",
        file.display(),
        last_lines(&String::from_utf8_lossy(&diff.stdout), 40)
    );
}
