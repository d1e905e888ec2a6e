//! Streams an export. A task encodes one view in pages on the snapshot thread, at the pace of the
//! client. The engine defines the lines.

pub(super) mod tables;

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{
    errors,
    export::{GivenUp, Line},
    wire::{Problem, ReadClass, code},
};
use flower_engine::{
    View, ViewError,
    admin::export::{Exporter, Source},
    partition::Successor,
};
use flower_runtime::{
    env::{Env, Mono, ThreadId},
    memory::Owner,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Tenant, salvage::Salvage};
use crate::workers::problems::unreadable;
use tables::TableExporter;

/// The approximate size of a page.
const PAGE_BYTES: usize = 64 << 10;
/// The largest chunk sent at once. It exceeds a page with the largest row.
const PIECE_BYTES: usize = 1 << 20;
/// Channel capacity: the pages prepared in advance, plus the final line.
const AHEAD: usize = 3;
const MEMORY_BYTES: u64 = (AHEAD * PIECE_BYTES) as u64;

/// The pages of an export. A stream without the `end` line is truncated, and a final `givenUp` line
/// gives the reason.
pub type Pages = ReceiverStream<io::Result<Bytes>>;

const DAMAGE_ADVICE: &str =
    "Export from another node, or use `flower export --salvage` if this is the only one";

/// What an export includes.
pub struct Contents {
    /// Materialized values.
    pub cells: bool,
    /// Whether unreadable records are skipped instead of failing the export.
    pub salvage: bool,
    /// Only the rows of these tables.
    pub tables: Option<BTreeSet<String>>,
}

/// Returns the next page, or `None` after the last.
type NextPage = Box<dyn FnMut() -> Result<Option<Bytes>, ViewError> + Send>;
/// An exporter, and its view if that skips unreadable records.
type Reading = (NextPage, Option<Arc<Salvage>>);

impl Tenant<'_> {
    /// Exports a view that satisfies `class`. The view is held until the last page is read, unless
    /// disk space runs low or the client stalls.
    pub async fn export(
        &self,
        Contents {
            cells,
            salvage,
            tables,
        }: Contents,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Pages, Box<Problem>> {
        let permit = self.group.exporting.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Box::new(busy()))?;
        let memory = (self.group.env).reserve_memory(Owner::Exports, None, MEMORY_BYTES);
        let memory = memory.await?;
        let hold = self.group.consensus.hold();
        let reader = &self.group.reader;
        let group = reader.view_of(&self.partition, class, deadline).await?;
        if let Some(why) = group
            .damage()
            .filter(|_| !salvage && !group.has_checksums())
        {
            let detail = format!("the state file is damaged: {why}. {DAMAGE_ADVICE}");
            return Err(errors::EXPORT_DAMAGED.problem(detail).into());
        }
        // A scheduled export would otherwise repeat the same stale rows.
        if tables.is_some()
            && class != ReadClass::Local
            && let Some(successor) = self.group.stored(Successor::of(&*group))?
        {
            return Err(successor.refusal().into());
        }
        let revision = group.revision();
        let salvage = salvage.then(|| Arc::new(Salvage::new(group.clone())));
        let view: Arc<dyn View> = match &salvage {
            Some(salvage) => salvage.clone(),
            None => group,
        };
        let identity = self.group.identity();
        let source = Source {
            cluster: identity.cluster,
            group: identity.group,
            program: identity.version,
            revision,
            cells,
        };
        info!(revision = %source.revision, cells, "export started");
        let next_page: NextPage = match tables {
            Some(tables) => {
                let mut exporter = TableExporter::new(view, self.partition.clone(), source, tables);
                Box::new(move || exporter.page(PAGE_BYTES))
            }
            None => whole(self.partition.view(view), source),
        };
        let (sender, pages) = mpsc::channel(AHEAD);
        let stall = Duration::from_millis(self.group.settings.watches.stall_ms);
        let streaming = stream(
            self.group.env.clone(),
            (next_page, salvage),
            sender,
            stall,
            hold.ended(),
        );
        self.group.env.tasks.spawn_brief("export", async move {
            streaming.await;
            drop((permit, memory));
        });
        Ok(ReceiverStream::new(pages))
    }
}

fn whole(view: Arc<dyn View>, source: Source) -> NextPage {
    let mut exporter = Exporter::new(view, source);
    Box::new(move || exporter.page(PAGE_BYTES))
}

/// Sends the pages. If the view must be released early, as when `low_space` resolves, sends a final
/// line with the reason.
async fn stream(
    env: Env,
    exporter: Reading,
    sender: mpsc::Sender<io::Result<Bytes>>,
    stall: Duration,
    low_space: impl Future<Output = String>,
) {
    // Reserve a slot for the final line, so that it fits even if the client stalls.
    let Ok(last) = sender.clone().reserve_owned().await else {
        return;
    };
    let ended = tokio::select! {
        biased;
        () = env.tasks.stopping() => return,
        why = low_space => Err(why),
        ended = send_pages(&env, exporter, sender, stall) => ended,
    };
    if let Err(why) = ended {
        warn!(why, "export aborted");
        last.send(Ok(given_up(why)));
    }
}

async fn send_pages(
    env: &Env,
    (mut next_page, salvage): Reading,
    sender: mpsc::Sender<io::Result<Bytes>>,
    stall: Duration,
) -> Result<(), String> {
    loop {
        let work = move || {
            let page = next_page();
            (next_page, page)
        };
        let page: Result<Option<Bytes>, ViewError>;
        (next_page, page) = env
            .run_on(ThreadId::Image, work)
            .await
            .map_err(|gone| gone.to_string())?;
        let page = match page {
            Ok(Some(page)) if page.is_empty() => continue,
            Ok(Some(page)) => match &salvage {
                Some(salvage) => with_skipped(page, salvage),
                None => page,
            },
            Ok(None) => return Ok(()),
            Err(error) => {
                return Err(match &*unreadable(&env.tasks, &error).code {
                    code::STORAGE_DAMAGED if salvage.is_some() => format!(
                        "{}. It holds the application or other metadata, without which no row can \
                         be read; export from another node, or restore a backup",
                        error.0
                    ),
                    code::STORAGE_DAMAGED => format!("{}. {DAMAGE_ADVICE}", error.0),
                    _ => error.to_string(),
                });
            }
        };
        // The first page holds the whole bundle, which a slow client needs long for, so each chunk
        // gets the full timeout. Other pages fit in one chunk, so they are cut only at line ends.
        let mut left = page;
        while !left.is_empty() {
            let piece = left.split_to(left.len().min(PIECE_BYTES));
            match env.within(stall, sender.send(Ok(piece))).await {
                Some(Ok(())) => {}
                Some(Err(_)) => {
                    info!("export aborted: the client disconnected");
                    return Ok(());
                }
                None => {
                    return Err(format!(
                        "the client read nothing for {stall:?} [setting: FLOWER_CLIENT_STALL_MS]"
                    ));
                }
            }
        }
    }
}

/// Lists the skipped records in the `end` line, if the page has it. The checksum excludes that line.
fn with_skipped(page: Bytes, salvage: &Salvage) -> Bytes {
    let lines = page.strip_suffix(b"\n").unwrap_or(&page);
    let last = (lines.iter().rposition(|byte| *byte == b'\n')).map_or(0, |at| at + 1);
    let Ok(Line::End(mut end)) = serde_json::from_slice(&lines[last..]) else {
        return page;
    };
    end.skipped = salvage.skipped();
    let line = serde_json::to_vec(&Line::End(end)).unwrap_or_default();
    [&lines[..last], &line, b"\n"].concat().into()
}

fn given_up(why: String) -> Bytes {
    let line = Line::GivenUp(GivenUp { why });
    let mut line = serde_json::to_vec(&line).unwrap_or_default();
    line.push(b'\n');
    line.into()
}

fn busy() -> Problem {
    errors::OVERLOADED
        .problem("another export is in progress on this node; wait for it or use another node")
        .retryable()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flower_engine::data::view::MemoryView;
    use flower_store::SimDisk;

    use super::*;

    #[tokio::test]
    async fn a_stalled_client_or_low_disk_aborts_an_export_with_a_reason() {
        let env = Env::real(Arc::new(SimDisk::new(1))).unwrap();
        for (full, expected) in [(false, "the client read nothing"), (true, "no room")] {
            let source = Source {
                cluster: None,
                group: flower_api::GroupId(0),
                program: String::new(),
                revision: flower_api::Revision(0),
                cells: false,
            };
            let exporter = whole(Arc::new(MemoryView::default()), source);
            let low_space = async move {
                match full {
                    true => "no room".to_owned(),
                    false => std::future::pending().await,
                }
            };
            // Capacity for only the first of two pages.
            let (sender, mut pages) = mpsc::channel(2);
            let stall = Duration::from_millis(20);
            stream(env.clone(), (exporter, None), sender, stall, low_space).await;
            let mut last = Bytes::new();
            while let Some(page) = pages.recv().await {
                last = page.unwrap();
            }
            let last = String::from_utf8_lossy(&last);
            assert!(last.starts_with("{\"givenUp\""), "{last}");
            assert!(last.contains(expected), "{last}");
        }
    }
}
