//! `GET /v1/admin/export` and `POST /v1/admin/import`, which stream JSON Lines.

use std::collections::BTreeSet;

use axum::{
    body::Body,
    extract::Query,
    response::{IntoResponse, Response},
};
use flower_api::{
    explain,
    export::{Import, Imported, Step},
    limits, requests,
};
use flower_cluster::coordinator::admission;
use flower_engine::partition::catalog::{self, List, Tenancy};
use flower_group::group::{Contents, Group};
use futures::FutureExt;
use http::header::CONTENT_TYPE;
use serde::Deserialize;

use super::{
    call::{AdminCall, Result},
    summary::Summary,
};
use crate::http::{admin::Table, wire::problem::malformed};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportOptions {
    #[serde(default)]
    cells: bool,
    #[serde(default)]
    read: Option<String>,
    #[serde(default)]
    salvage: bool,
    #[serde(default)]
    tables: Option<String>,
}

impl ExportOptions {
    fn tables(&self) -> Result<Option<BTreeSet<String>>> {
        let Some(list) = &self.tables else {
            return Ok(None);
        };
        if self.cells || self.salvage {
            return Err(malformed(
                "'tables' cannot be combined with 'cells' or 'salvage'",
            ));
        }
        let names = BTreeSet::from_iter(list.split(',').map(str::to_owned));
        let is_invalid = |name: &String| name.is_empty() || name.starts_with("__");
        if names.len() > limits::TABLES || names.iter().any(is_invalid) {
            return Err(malformed(format!(
                "'tables' must list 1 to {} of the application's tables, separated by commas",
                limits::TABLES
            )));
        }
        Ok(Some(names))
    }
}

pub(super) fn routes(table: &mut Table) {
    let handler = Box::new(|call| export(call).boxed());
    table.add_raw(requests::EXPORT, Summary::STREAM, handler);
    table.add(requests::Import, import);
}

async fn export(call: AdminCall) -> Result<Response> {
    let Query(wanted): Query<ExportOptions> =
        Query::try_from_uri(&call.parts.uri).map_err(|e| malformed(e.to_string()))?;
    let class = explain::class(wanted.read.as_deref()).map_err(malformed)?;
    let node = call.node()?;
    if wanted.salvage && call.scope()?.is_none() && node.group.consensus.damage().is_withdrawn() {
        require_salvage_scope(&node.group)?;
    }
    require_scope(&call).await?;
    let contents = Contents {
        cells: wanted.cells,
        salvage: wanted.salvage,
        tables: wanted.tables()?,
    };
    let tenant = call.tenant(&node)?;
    let pages = tenant.export(contents, class, call.deadline).await?;
    let headers = [(CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(pages)).into_response())
}

async fn import(call: AdminCall, body: Import) -> Result<Imported> {
    let text =
        str::from_utf8(&call.body).map_err(|_| malformed("the request body is not UTF-8"))?;
    let (_, lines) = text.split_once('\n').unwrap_or_default();
    let node = call.node()?;
    if matches!(body.step, Step::Begin(_)) {
        require_scope(&call).await?;
    }
    if !matches!(body.step, Step::Finish(_)) {
        let partition = call.scope()?.unwrap_or_default();
        admission::admit_import(&node.cluster, &partition).await?;
    }
    let tenant = call.tenant(&node)?;
    tenant.import(body, lines.into(), call.deadline).await
}

/// A member that takes no calls cannot list partitions, so this names the ones that it holds.
fn require_salvage_scope(group: &Group) -> Result<()> {
    const NAMED: usize = 1_000;
    let view = group.consensus.view();
    if group.stored(catalog::config(&*view))?.is_none() {
        return Ok(());
    }
    let page = group.stored(List::Tenancies.page::<Tenancy>(&*view, "", NAMED))?;
    let held = page
        .iter()
        .filter(|(_, tenancy)| !tenancy.state.is_tombstone());
    let names: String = held.map(|(name, _)| format!(", {name}")).collect();
    let more = if page.len() < NAMED { "" } else { " and more" };
    Err(malformed(format!(
        "a salvage export holds one partition; choose each with --partition NAME: _{names}{more}"
    )))
}

/// Once named partitions exist, defaulting to `_` would make an export omit them, and an import
/// put a tenant's rows in the wrong place and replace everyone's application.
async fn require_scope(call: &AdminCall) -> Result<()> {
    if call.scope()?.is_none() && call.node()?.deployer.has_named_partitions().await? {
        return Err(malformed(
            "this cluster has named partitions, and an export holds only one; choose it with \
             --partition NAME, or --partition _ for the default partition",
        ));
    }
    Ok(())
}
