//! Counts the rows that expire as soon as an export is imported.

use std::{
    fs::File,
    io::{self, BufRead, Seek},
    path::Path,
};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    PartitionId,
    expiry::{Candidate, ExpiredRows},
    export::{Bundle, Line},
    plain,
};
use flower_engine::admin::expired::ExpiryRules;
use flower_runtime::{
    env::{Clock, RealClock},
    host::text,
};

use super::{REACH, Sender, bad};
use crate::{Failure, expiry, export::check::kind, progress};

/// The rows that expire once a verified export is imported.
#[derive(Default)]
pub(super) struct Expired {
    /// Rows that the export's own application would have deleted by now.
    pub due: ExpiredRows,
    /// Rows that another application's rule deletes, in the export or in the cluster.
    pub newly: ExpiredRows,
}

pub(super) async fn count(
    sender: &Sender,
    partition: &str,
    bundle: Option<Bundle>,
    path: &Path,
    file: &File,
) -> Result<Expired, Failure> {
    let Some(bundle) = bundle else {
        return Ok(Expired::default());
    };
    let cluster = sender.client.clone().in_partition(None);
    let at = &sender.at;
    let mut rules = ExpiryRules::of(&bundle.manifest);
    let mut expired = ExpiredRows::default();
    if partition != PartitionId::ROOT {
        match crate::poll::retrying(REACH, sender.retry_limit, || {
            requests::GetDeployment.send(&cluster, at, &())
        })
        .await
        {
            Ok(Some(active)) => {
                rules = ExpiryRules::after_catch_up(&bundle.manifest, &active.manifest)
            }
            Ok(None) => {}
            Err(error) => expired.uncounted.push(error.to_string()),
        }
    } else if !rules.0.is_empty() {
        // The export's application becomes that of the named partitions too.
        let count = || expiry::count(&cluster, at, Candidate::Source(bundle.source.clone()));
        match crate::poll::retrying(REACH, sender.retry_limit, count).await {
            Ok(others) => expired = others,
            Err(error) => expired.uncounted.push(error.to_string()),
        }
    }
    let mut expired = Expired {
        newly: expired,
        ..Expired::default()
    };
    if !rules.0.is_empty() {
        let own = ExpiryRules::of(&bundle.manifest);
        count_rows(file, (&rules, &own), &mut expired).map_err(|error| bad(path, error))?;
    }
    Ok(expired)
}

/// Leaves it to the node to reject an invalid row.
fn count_rows(
    mut file: &File,
    (rules, own): (&ExpiryRules, &ExpiryRules),
    expired: &mut Expired,
) -> io::Result<()> {
    let now_ms = RealClock::new().wall_ms();
    let bar = progress::bytes("counting the rows that expire", file.metadata()?.len());
    for line in text::stream(bar.wrap_read(file))?.lines() {
        let line = line?;
        if kind(line.trim_ascii().as_bytes()) == "row"
            && let Ok(Line::Row(row)) = serde_json::from_str(&line)
            && let Some(rule) = rules.0.get(&row.table)
            && let Ok(fields) = plain::object(row.value.get())
            && rule.has_expired(&fields, now_ms)
        {
            match own
                .0
                .get(&row.table)
                .is_some_and(|own| own.has_expired(&fields, now_ms))
            {
                true => expired.due.add(&row.table, 1),
                false => expired.newly.add(&row.table, 1),
            }
        }
    }
    file.rewind()
}
