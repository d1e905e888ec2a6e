//! Runs the cluster tests of a part, side by side where they allow it.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use flower_e2e_setup::state;
use futures::{StreamExt as _, stream};
use k8s_openapi::jiff::Timestamp;

use crate::checks::Context;
use crate::cluster::{Cluster, Fixture};
use crate::parts::Part;
use crate::progress::{self, heading, note, seconds};
use crate::report::{Outcome, Row, Unavailable};
use crate::tests::{self, Installs, Test};
use crate::{audit, collect, deploy, image};

/// How long one test may take.
const TEST_LIMIT: Duration = Duration::from_secs(1_200);

/// The selected cluster tests of a part, as in [`Part`].
pub struct Schedule {
    concurrent: Vec<Vec<&'static Test>>,
    exclusive: Vec<&'static Test>,
    newest: bool,
}

impl Schedule {
    /// Selects tests by name.
    pub fn new(part: &Part, wanted: impl Fn(&str) -> bool) -> Self {
        let is_wanted = |test: &&Test| wanted(test.name);
        let select = |tests: &'static [Test]| Vec::from_iter(tests.iter().filter(is_wanted));
        let sequences = part.sequences().map(select);
        Self {
            concurrent: sequences.filter(|tests| !tests.is_empty()).collect(),
            exclusive: part.exclusive_tests().filter(is_wanted).collect(),
            newest: part.newest,
        }
    }

    /// Starts the cluster, unless no test needs it or this host cannot run it.
    pub async fn start(&self, context: &Context) -> Option<Row> {
        let empty = self.concurrent.is_empty() && self.exclusive.is_empty();
        if empty || context.unsupported.is_some() {
            return None;
        }
        Some(Row::timed("cluster", start(context, self.newest)).await)
    }

    /// Runs the tests, at most `jobs` at a time. `started` is the result of [`Self::start`].
    pub async fn run(self, context: &Context, started: Option<Row>, jobs: usize) -> Vec<Row> {
        let skip_all = |why: &str| -> Vec<Row> {
            let tests = self.concurrent.iter().flatten().chain(&self.exclusive);
            tests.map(|test| Row::skipped(test.name, why)).collect()
        };
        if let Some(why) = &context.unsupported {
            return skip_all(why);
        }
        let mut rows = Vec::from_iter(started);
        if rows.iter().any(|row| row.outcome != Outcome::Passed) {
            rows.extend(skip_all("the cluster did not start"));
            return rows;
        }
        let sequences = self.concurrent.iter().map(|tests| sequence(context, tests));
        let sequences = stream::iter(sequences).buffer_unordered(jobs);
        rows.extend(sequences.concat().await);
        for test in self.exclusive {
            rows.push(row(test, exclusive(context, test)).await);
        }
        rows
    }
}

/// Starts Kubernetes and installs Flower, unless this run has done so with the same versions.
async fn start(context: &Context, newest: bool) -> Result<String> {
    static STARTED: AtomicBool = AtomicBool::new(false);
    let paths = &context.paths;
    if paths.exists() && state::has_newest(paths.state()) != newest {
        ensure!(
            !context.had_cluster,
            "the local cluster runs another version of Kubernetes than this part needs; run `cargo e2e down` first"
        );
        STARTED.store(false, Relaxed);
        crate::down::down(paths).await?;
    }
    if !STARTED.load(Relaxed) {
        if newest {
            paths.create()?;
            paths.write(state::NEWEST, "")?;
        }
        crate::up(paths, false).await?;
        deploy::installed(paths).await?;
        STARTED.store(true, Relaxed);
    }
    let version = crate::kube::client(paths)
        .await?
        .apiserver_version()
        .await?;
    Ok(format!("Kubernetes {}", version.git_version))
}

async fn row(test: &Test, work: impl Future<Output = Result<String>>) -> Row {
    collect::clear(test.name);
    heading(&format!("{}: {}", test.name, test.description));
    Row::timed(test.name, progress::within(test.name, work)).await
}

/// Runs tests in turn in one namespace. After a failure, the next test gets an empty one.
async fn sequence(context: &Context, tests: &[&Test]) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut shared = None;
    for (position, test) in tests.iter().enumerate() {
        let work = async {
            let fixture = match shared.take() {
                Some(fixture) => fixture,
                None => open(context, test).await?,
            };
            let result = execute(test, &fixture).await;
            if result.is_ok() && position + 1 < tests.len() {
                shared = Some(fixture);
                return result;
            }
            close(&fixture, result).await
        };
        rows.push(row(test, work).await);
    }
    rows
}

/// Runs a test that may change anything, and restores the cluster afterwards.
async fn exclusive(context: &Context, test: &Test) -> Result<String> {
    let paths = &context.paths;
    // Built outside the test's time limit.
    match test.installs() {
        Installs::Nothing => {}
        Installs::Images(flavor) => deploy::import(paths, &image::build_all(flavor).await?).await?,
        Installs::Release => tests::release::stage(paths, context.release().await?).await?,
    }
    let fixture = open(context, test).await?;
    let result = execute(test, &fixture).await;
    // The test may have left an injected fault, which would fail the next one.
    if result.is_err()
        && let Err(why) = crate::kube::repair(paths).await
    {
        note(&format!("cannot repair the cluster: {why:#}"));
    }
    if result.is_err() || test.installs() != Installs::Nothing {
        let installed = deploy::charts(paths).await;
        if let Err(why) = installed.context("reinstalling the test operator") {
            return result.and(Err(why));
        }
    }
    close(&fixture, result).await
}

async fn open(context: &Context, test: &Test) -> Result<Fixture> {
    let cluster = Cluster::connect(&context.paths).await?;
    Fixture::open(&cluster, &format!("e2e-{}", test.name)).await
}

async fn close(fixture: &Fixture, result: Result<String>) -> Result<String> {
    let closed = fixture.close().await;
    let summary = result?;
    closed.context("cleaning up after the test")?;
    Ok(summary)
}

/// Runs one test, and saves diagnostics if it fails.
async fn execute(test: &Test, fixture: &Fixture) -> Result<String> {
    let work = tokio::time::timeout(TEST_LIMIT, audited(test, fixture.clone()));
    // In a task of its own, a test that blocks or panics does not affect the others.
    let result = match tokio::spawn(progress::within(test.name, work)).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(anyhow!("not finished within {}", seconds(TEST_LIMIT))),
        Err(panic) => Err(panic.into()),
    };
    if let Err(error) = &result
        && !error.is::<Unavailable>()
    {
        match collect::collect(fixture, test.name, error).await {
            Ok(folder) => note(&format!("diagnostics: {}", folder.display())),
            Err(why) => note(&format!("cannot write the diagnostics: {why:#}")),
        }
    }
    result
}

/// The test, followed by a check that the operator had every permission that it needed.
fn audited(test: &Test, fixture: Fixture) -> impl Future<Output = Result<String>> + use<> {
    let (run, expects_refusals) = (test.run, test.interrupts_authorization());
    async move {
        let began = Timestamp::now();
        let summary = run(fixture.clone()).await?;
        if !expects_refusals {
            audit::ensure_no_refusals(&fixture.cluster, began).await?;
        }
        Ok(summary)
    }
}
