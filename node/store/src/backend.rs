//! Opens redb on a [`Disk`]. A read-only probe checks the format first. Writes pass through a gate
//! that is closed before the database is dropped, because redb would otherwise make pending commits
//! durable, possibly ahead of the log.

mod checksums;
mod layers;

use std::{
    cell::Cell,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use flower_engine::View;
use parking_lot::Mutex;
use redb::{Builder, ReadableDatabase, ReadableTable, TableHandle, WriteTransaction};

use self::layers::{Gate, Probe, Reader};
use crate::{
    damage::{self, Finding},
    disk::{Disk, FileName},
    error::OpenError,
    pages::PageFile,
    scrub::Scrub,
    tables::{self, FORMAT, JOURNALED_FORMAT, OWN, WITH_CHECKSUMS, own},
    view::stored,
};

/// Page cache of a file that is opened only to be checked.
const CHECK_CACHE_BYTES: usize = 1 << 20;

/// An open file.
pub(crate) struct OpenFile {
    pub(crate) db: redb::Database,
    /// Whether an empty state becomes dense even if its group was not created so.
    pub(crate) wants_dense: bool,
    pub(crate) pages: Arc<PageFile>,
    pub(crate) damage: Finding,
    pub(crate) scrub: Mutex<Option<Scrub>>,
    sealed: Arc<AtomicBool>,
}

impl OpenFile {
    /// Opens the last durable commit a second time, without this file's page cache. `None` if that
    /// would take a repair.
    pub(crate) fn uncached(&self) -> Option<Uncached> {
        let closed = Arc::new(AtomicBool::new(false));
        let opened = damage::contain(|| {
            let mut builder = Builder::new();
            builder.set_repair_callback(|repair| repair.abort());
            let db = open_copy(builder, &self.pages, &closed)?;
            Ok(Uncached {
                stored: stored::Stored::open(db.begin_read()?, None)?.with_pages(&self.pages),
                _db: db,
                closed,
            })
        });
        // Only a checksum tells damage from a file that redb has yet to make consistent.
        if let (Err(error), true) = (&opened, self.pages.has_checksums()) {
            self.damage.record_error(error);
        }
        opened.ok()
    }

    /// Blocks all further writes to the file. Existing read transactions keep working.
    pub(crate) fn seal(&self) {
        self.sealed.store(true, Ordering::SeqCst);
    }
}

/// A durable commit with a small page cache of its own. It can be read until the next checkpoint.
pub(crate) struct Uncached {
    stored: stored::Stored,
    _db: redb::Database,
    closed: Arc<AtomicBool>,
}

impl Uncached {
    pub(crate) fn view(&self) -> &dyn View {
        &self.stored
    }
}

impl Drop for Uncached {
    /// redb reads while it closes, and the pages may have been reused by now.
    fn drop(&mut self) {
        self.closed.store(true, Ordering::SeqCst);
    }
}

/// The result of opening a file.
pub(crate) struct OpenedFile {
    pub(crate) open: OpenFile,
    /// Whether redb scanned the whole file to repair it.
    pub(crate) walked: bool,
}

type Init<'a> = dyn Fn(&WriteTransaction) -> Result<(), redb::Error> + 'a;

/// Opens `file`, and initializes it with `init` if it is new. A state file gets page checksums.
pub(crate) fn open(
    disk: &dyn Disk,
    file: FileName,
    cache_bytes: u64,
    init: &Init<'_>,
) -> Result<OpenedFile, OpenError> {
    let length = disk.len(file).map_err(|e| OpenError::io(file, &e))?;
    let stored = match length {
        None | Some(0) => None,
        Some(_) => probe(disk, file)?,
    };
    let begun = stored.is_some();
    let additions = stored.and_then(tables::additions).unwrap_or_default();
    let had_checksums = additions.contains(&WITH_CHECKSUMS);
    let open_pages = || {
        if had_checksums {
            checksums::rebuild(disk, file)?;
        }
        let pages = Arc::new(PageFile::open(disk, file, had_checksums)?);
        let damage = Finding::default();
        if !had_checksums && file != FileName::Log {
            checksums::add(disk, file, &pages, begun, &damage)?;
        }
        if begun && pages.has_checksums() {
            try_checkpoints(&pages)?;
        }
        Ok((pages, damage))
    };
    let (pages, damage) = open_pages().map_err(|e| OpenError::from_redb(file, e))?;
    let sealed = Arc::new(AtomicBool::new(false));
    let gate = Gate {
        inner: pages.clone(),
        sealed: sealed.clone(),
    };
    let walked = Rc::new(Cell::new(false));
    let seen = walked.clone();
    let db = Builder::new()
        .set_cache_size(usize::try_from(cache_bytes).unwrap_or(usize::MAX))
        .set_repair_callback(move |_| seen.set(true))
        .create_with_backend(gate)
        .map_err(|e| OpenError::from_redb(file, e.into()))?;
    if !begun || pages.has_checksums() != had_checksums {
        let init = (!begun).then_some(init);
        initialize(&db, init, pages.has_checksums()).map_err(|e| OpenError::from_redb(file, e))?;
        disk.sync_dir().map_err(|e| OpenError::io(file, &e))?;
    }
    Ok(OpenedFile {
        open: OpenFile {
            db,
            wants_dense: disk.wants_dense(),
            pages,
            damage,
            scrub: Mutex::default(),
            sealed,
        },
        walked: walked.get() && begun,
    })
}

/// Opens the file with all writes kept in memory.
fn open_copy(
    mut builder: Builder,
    pages: &Arc<PageFile>,
    closed: &Arc<AtomicBool>,
) -> Result<redb::Database, redb::Error> {
    let reader = Reader {
        pages: pages.clone(),
        closed: closed.clone(),
    };
    builder.set_cache_size(CHECK_CACHE_BYTES);
    Ok(builder.create_with_backend(Probe::over(Box::new(reader))?)?)
}

/// Reads redb's lists of free pages. Damage there would stop the node at every checkpoint, so it
/// must make the directory broken instead. A page takes two commits to be freed.
fn try_checkpoints(pages: &Arc<PageFile>) -> Result<(), redb::Error> {
    let closed = Arc::default();
    let db = open_copy(Builder::new(), pages, &closed)?;
    for _ in 0..2 {
        let mut txn = db.begin_write()?;
        txn.set_quick_repair(true);
        txn.commit()?;
    }
    Ok(())
}

/// Creates the tables of a new file with `init`, and records the format.
fn initialize(
    db: &redb::Database,
    init: Option<&Init<'_>>,
    has_checksums: bool,
) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    if let Some(init) = init {
        init(&txn)?;
        txn.open_table(OWN)?
            .insert(own::FORMAT, &FORMAT.to_be_bytes()[..])?;
    }
    if has_checksums {
        tables::add_to_format(&txn, WITH_CHECKSUMS)?;
    }
    txn.commit()?;
    Ok(())
}

/// Reads the format without writing. Returns `None` if a power cut interrupted the file's creation.
fn probe(disk: &dyn Disk, file: FileName) -> Result<Option<u64>, OpenError> {
    let backend = disk.open(file).map_err(|e| OpenError::io(file, &e))?;
    let probe = Probe::over(backend).map_err(|e| OpenError::io(file, &e))?;
    let db = Builder::new()
        .set_cache_size(CHECK_CACHE_BYTES)
        .create_with_backend(probe)
        .map_err(|e| OpenError::from_redb(file, e.into()))?;
    match stored_format(&db).map_err(|e| OpenError::from_redb(file, e))? {
        Stored::Nothing => Ok(None),
        Stored::Format(FORMAT) => Ok(Some(FORMAT)),
        Stored::Format(JOURNALED_FORMAT) if file == FileName::Log => Ok(Some(FORMAT)),
        Stored::Format(known) if file != FileName::Log && tables::additions(known).is_some() => {
            Ok(Some(known))
        }
        // No release will count this far.
        Stored::Format(1_000_000..) => Err(OpenError::damaged(file, "its format is invalid")),
        Stored::Format(found) => Err(OpenError::UnknownFormat {
            file,
            found,
            known: FORMAT,
        }),
        Stored::Foreign => Err(OpenError::damaged(file, "it is not a Flower data file")),
    }
}

enum Stored {
    Nothing,
    Format(u64),
    Foreign,
}

fn stored_format(db: &redb::Database) -> Result<Stored, redb::Error> {
    let txn = db.begin_read()?;
    let mut tables = txn.list_tables()?.peekable();
    if tables.peek().is_none() {
        return Ok(Stored::Nothing);
    }
    if !tables.any(|table| table.name() == OWN.name()) {
        return Ok(Stored::Foreign);
    }
    let table = txn.open_table(OWN)?;
    Ok(match table.get(own::FORMAT)? {
        Some(raw) => match raw.value().try_into() {
            Ok(bytes) => Stored::Format(u64::from_be_bytes(bytes)),
            Err(_) => Stored::Foreign,
        },
        None => Stored::Foreign,
    })
}
