//! Runs the steps of an import. A worker inspects the bundle, and all writes go through the
//! sequencer. `partition::write::prepare` evaluates each step.

use std::sync::Arc;

use flower_api::{
    errors,
    export::{self, Bundle, Header, Import, Imported, Line, Step},
    manifest::Manifest,
    wire::Problem,
};
use flower_engine::{
    admin::import::{Mark, is_empty},
    sequencer::{self, Command, Reply},
};
use flower_runtime::env::Mono;

use super::Tenant;
use crate::{
    workers::{Isolates, problems::unreadable},
    write::{
        prepare::{LAST_REVISION, bad_bundle, not_empty},
        route::unexpected_reply,
    },
};

impl Tenant<'_> {
    /// Runs one import step with its `lines` of the export.
    pub async fn import(
        &self,
        call: Import,
        lines: Arc<str>,
        deadline: Mono,
    ) -> Result<Imported, Box<Problem>> {
        if let Some(problem) = self.group.storage_full() {
            return Err(Box::new(problem));
        }
        self.group.act_for(&call.fence, deadline).await?;
        let manifest = match &call.step {
            Step::Begin(header) => self.inspect_export(header, &lines, deadline).await?,
            _ => None,
        };
        let has_lines = !lines.is_empty();
        let at = match &call.step {
            Step::Page { at } => Some(*at),
            _ => None,
        };
        let work = Command::Import(sequencer::Import {
            import: call.import,
            step: call.step,
            lines,
            manifest: manifest.map(Arc::new),
            replaces: call.fence.deployment,
        })
        .within(&self.partition);
        // After half the remaining time, report progress to the caller.
        let now = self.group.now();
        let enough = now + (deadline - now) / 2;
        loop {
            self.group.consensus.retention().wait_for_archiver().await;
            match self.group.lead_gated(work.clone(), deadline).await? {
                // Only some of the roots are evaluated, so continue with the rest.
                Reply::Imported(part)
                    if !part.finished
                        && has_lines
                        && at == Some(part.written.imported())
                        && self.group.now() < enough => {}
                Reply::Imported(imported) => {
                    if imported.finished {
                        info!(rows = imported.written.rows, "import finished");
                    }
                    return Ok(imported);
                }
                other => return Err(unexpected_reply("an import", &other)),
            }
        }
    }

    /// Inspects the export's application. Also ensures that a rejected import leaves the revision
    /// unchanged.
    async fn inspect_export(
        &self,
        header: &Header,
        lines: &Arc<str>,
        deadline: Mono,
    ) -> Result<Option<Manifest>, Box<Problem>> {
        if header.format != export::FORMAT || header.revision > LAST_REVISION {
            return Err(refused(&format!(
                "the export has format {} and revision {}; this version supports format {} and \
                 revisions up to {LAST_REVISION}",
                header.format,
                header.revision,
                export::FORMAT
            )));
        }
        let view = self.partition.view(self.group.consensus.view());
        let may_import =
            is_empty(&*view).and_then(|empty| Ok(empty || Mark::read(&*view)?.is_some()));
        if !may_import.map_err(|error| unreadable(&self.group.env.tasks, &error))? {
            return Err(Box::new(not_empty()));
        }
        if lines.is_empty() {
            return Ok(None);
        }
        let line: Result<Line, _> = serde_json::from_str(lines);
        let bundle = match line {
            Ok(Line::Bundle(Bundle { source, .. })) => source,
            Ok(_) => return Err(refused("the bundle is missing")),
            Err(why) => return Err(refused(&format!("invalid bundle: {why}"))),
        };
        let inspect =
            move |isolates: &mut Isolates, deadline: &_| isolates.inspect(&bundle, deadline);
        let inspected = self.group.workers.load(deadline, inspect).await?;
        inspected
            .map(Some)
            .map_err(|why| Box::new(bad_bundle(&why.problems.join("; "))))
    }
}

fn refused(why: &str) -> Box<Problem> {
    let detail = format!("{why}; nothing was written");
    let problem = errors::BAD_EXPORT.problem(detail);
    Box::new(problem)
}
