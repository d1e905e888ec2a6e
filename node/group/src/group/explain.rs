//! Runs explanations of stored cells and of uncached query evaluations. Both read the disk, so they
//! run on a worker. The engine produces their contents.

use std::sync::Arc;

use flower_api::{
    Revision,
    access::Caller,
    errors,
    explain::{AskCell, AskQuery, Budget, CellExplained, QueryExplained, class},
    wire::Problem,
};
use flower_engine::{
    CallError, Cost, Deployment, Limits, ReadSet, View, admin::explain, deploy, limits::setting,
};
use flower_runtime::{env::Mono, net::problem::malformed};

use super::Tenant;
use crate::{
    read::cache::evaluation::read_stamp,
    workers::{
        Call, Isolates, Purpose,
        problems::{no_application, unreadable},
    },
};

impl Tenant<'_> {
    /// Explains where a cell's value comes from.
    pub async fn explain_cell(
        &self,
        ask: AskCell,
        deadline: Mono,
    ) -> Result<CellExplained, Box<Problem>> {
        let (view, revision) = self.explained_view(ask.read.as_deref(), deadline).await?;
        let work = move |_: &mut Isolates, _: &_| {
            let found = deploy::current(&*view)?;
            let explained = found.map(|d| explain::cell(&*view, &d, revision, &ask.name, &ask.key));
            explained.transpose()
        };
        let explained = self
            .group
            .workers
            .run(Purpose::Query, None, deadline, work)
            .await?;
        match explained.map_err(|e| unreadable(&self.group.env.tasks, &e))? {
            None => Err(Box::new(no_application())),
            Some(Err(why)) => Err(malformed(why)),
            Some(Ok(explained)) => Ok(explained),
        }
    }

    /// Evaluates a query and reports its reads and cost.
    pub async fn explain_query(
        &self,
        ask: AskQuery,
        deadline: Mono,
    ) -> Result<QueryExplained, Box<Problem>> {
        let (view, revision) = self.explained_view(ask.read.as_deref(), deadline).await?;
        let found = deploy::current(&*view).map_err(|e| unreadable(&self.group.env.tasks, &e))?;
        let deployment = found.ok_or_else(|| Box::new(no_application()))?;
        let stamp = read_stamp(&self.group.env, "explain", revision);
        let (hash, clock) = (deployment.hash.clone(), self.group.env.clock.clone());
        let work = move |isolates: &mut Isolates, deadline: &_| {
            // Load the application first, so that loading is not timed.
            isolates.warm(&*view, &hash)?;
            let begun = clock.mono();
            let args = ask.args.to_string();
            let call = Call {
                hash: &hash,
                purpose: Purpose::Query,
                name: &ask.name,
                args: &args,
                view: view.clone(),
                stamp,
            };
            let ended = isolates.evaluate_as(Caller::Admin, call, deadline);
            let micros = (clock.mono() - begun).as_micros() as u64;
            let ended = match ended {
                Ok(done) => Ok((done.result.len() as u64, done.cost, done.reads)),
                Err(CallError::Storage(error)) => return Err(CallError::Storage(error)),
                Err(CallError::Refused(mut problem) | CallError::Fault(mut problem)) => {
                    // Clients do not see exceptions, but an administrator could also read them in
                    // the log.
                    if let Some(thrown) = isolates.thrown() {
                        thrown.trim_end().clone_into(&mut problem.detail);
                    }
                    let cost = isolates.failed_cost();
                    Err((problem, cost, isolates.take_failed_reads()))
                }
            };
            Ok((micros, ended))
        };
        let bundle = deployment.hash.clone();
        let ran = self.group.workers.explain(&bundle, deadline, work).await?;
        let (micros, ended) = match ran {
            Ok(ran) => ran,
            Err(CallError::Storage(error)) => {
                return Err(unreadable(&self.group.env.tasks, &error));
            }
            Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                return Err(Box::new(problem));
            }
        };
        Ok(explanation(
            &deployment,
            revision,
            micros,
            ended,
            self.group.workers.limits(),
        ))
    }

    async fn explained_view(
        &self,
        read: Option<&str>,
        deadline: Mono,
    ) -> Result<(Arc<dyn View>, Revision), Box<Problem>> {
        let class = class(read).map_err(malformed)?;
        self.view(class, deadline).await
    }
}

/// The result size, cost and read set. The last two are `None` for a query that was rejected before
/// it started.
type Measurements = Result<(u64, Cost, ReadSet), (Problem, Option<Cost>, Option<ReadSet>)>;

/// The timeout that a normal call would get. The explanation succeeded only because it has a longer
/// limit.
fn too_slow(wall_ms: u64) -> Problem {
    let detail = format!("the query exceeds the time limit of {wall_ms} ms");
    errors::BUDGET.problem(detail).setting(setting::WALL_MS)
}

fn explanation(
    deployment: &Deployment,
    revision: Revision,
    micros: u64,
    ended: Measurements,
    limits: &Limits,
) -> QueryExplained {
    let (result_bytes, problem, budgets, reads) = match ended {
        Ok((bytes, cost, reads)) => {
            let budgets = budgets(&cost, micros, bytes, limits);
            let late = micros.div_ceil(1_000) > limits.wall_ms;
            let problem = late.then(|| too_slow(limits.wall_ms));
            (Some(bytes), problem, budgets, reads)
        }
        Err((problem, cost, reads)) => {
            let budgets = cost.map(|cost| budgets(&cost, micros, 0, limits));
            let (budgets, reads) = (budgets.unwrap_or_default(), reads.unwrap_or_default());
            (None, Some(problem), budgets, reads)
        }
    };
    let (listed, more_reads) = explain::reads(deployment, &reads);
    QueryExplained {
        revision,
        result_bytes,
        problem,
        micros,
        budgets,
        volatile: reads.clock,
        reads: listed,
        more_reads,
    }
}

fn budgets(cost: &Cost, micros: u64, result: u64, limits: &Limits) -> Vec<Budget> {
    let all = [
        (
            "rows and index entries read",
            cost.rows_read,
            limits.rows_read,
            setting::ROWS_READ,
        ),
        (
            "bytes read",
            cost.bytes_read,
            limits.bytes_read,
            setting::BYTES_READ,
        ),
        ("ranges opened", cost.ranges, limits.ranges, setting::RANGES),
        (
            "derived values evaluated",
            cost.cells,
            limits.cells,
            setting::CELLS,
        ),
        ("gas", cost.gas, limits.gas, setting::GAS),
        ("result bytes", result, limits.result_bytes, setting::RESULT),
        (
            "milliseconds",
            micros.div_ceil(1_000),
            limits.wall_ms,
            setting::WALL_MS,
        ),
    ];
    let budget = |(what, used, limit, setting): (&str, u64, u64, &str)| Budget {
        what: what.to_owned(),
        used,
        limit,
        setting: setting.to_owned(),
    };
    all.map(budget).into()
}
