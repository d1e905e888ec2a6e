//! Admin routes for the application, the jobs and the migrations of one partition.

use flower_api::{jobs::Selection, requests};
use flower_engine::jobs::Command;

use super::call::AdminCall;
use crate::http::admin::Table;

pub(super) fn routes(table: &mut Table) {
    table.add(requests::GetDeployment, async |call, ()| {
        call.tenant(&call.node()?)?.active_deployment()
    });
    table.add(requests::GetSource, async |call, ()| {
        call.tenant(&call.node()?)?.source()
    });
    table.add(requests::GetDerivedInputs, async |call, ()| {
        call.tenant(&call.node()?)?.derived_inputs()
    });
    table.add(requests::MeasurePartition, async |call, body| {
        let node = call.node()?;
        call.tenant(&node)?.measure(body, call.deadline).await
    });
    table.add(requests::ExplainCell, async |call, body| {
        let node = call.node()?;
        call.tenant(&node)?.explain_cell(body, call.deadline).await
    });
    table.add(requests::ExplainQuery, async |call, body| {
        let args = body.args.to_string();
        call.token.details.lock().add_call(&body.name, &args);
        let node = call.node()?;
        call.tenant(&node)?.explain_query(body, call.deadline).await
    });
    table.add(requests::ListMigrations, async |call, ()| {
        call.tenant(&call.node()?)?.migrations(call.deadline).await
    });
    table.add(requests::GetMigrationGaps, async |call, ()| {
        let node = call.node()?;
        call.tenant(&node)?.migration_gaps(call.deadline).await
    });
    table.add(requests::DryRun, async |call, body| {
        let node = call.node()?;
        call.tenant(&node)?.dry_run(body, call.deadline).await
    });
    table.add(requests::SummarizeJobs, async |call, ()| {
        let node = call.node()?;
        call.tenant(&node)?.job_summaries(call.deadline).await
    });
    table.add(requests::ListJobs, async |call, body| {
        let node = call.node()?;
        call.tenant(&node)?.list_jobs(body, call.deadline).await
    });
    let change = |command: fn(Selection) -> Command| {
        move |call: AdminCall, body| async move {
            let node = call.node()?;
            let tenant = call.tenant(&node)?;
            tenant.change_jobs(command(body), call.deadline).await
        }
    };
    table.add(requests::CancelJobs, change(Command::Cancel));
    table.add(requests::RetryJobs, change(Command::Retry));
}
