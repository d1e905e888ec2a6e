//! Opens redb on a [`Disk`]. A read-only probe checks the format first. Writes pass through a gate
//! that is closed before the database is dropped, because redb would otherwise make pending commits
//! durable, possibly ahead of the log.

use std::{
    cell::Cell,
    io,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use flower_api::capacity::StorageFormat;
use parking_lot::Mutex;
use redb::{Builder, ReadableDatabase, StorageBackend, TableHandle, WriteTransaction};

use crate::{
    disk::{Disk, FileName},
    error::OpenError,
    tables::{DENSE_FORMAT, FIRST_FORMAT, FORMAT, JOURNALED_FORMAT, OWN, own},
    upgrade,
};

/// An open file.
pub(crate) struct OpenFile {
    pub(crate) db: redb::Database,
    /// The format that an empty state takes; `None` leaves that to the group.
    pub(crate) wanted: Option<StorageFormat>,
    sealed: Arc<AtomicBool>,
}

impl OpenFile {
    /// Blocks all further writes to the file. Existing read transactions keep working.
    pub(crate) fn seal(&self) {
        self.sealed.store(true, Ordering::SeqCst);
    }
}

/// The result of opening a file.
pub(crate) struct Found {
    pub(crate) open: OpenFile,
    /// Whether redb scanned the whole file to repair it.
    pub(crate) walked: bool,
}

/// Opens `file`, and initializes it with `init` if it is new.
pub(crate) fn open(
    disk: &dyn Disk,
    file: FileName,
    cache_bytes: u64,
    init: &dyn Fn(&WriteTransaction) -> Result<(), redb::Error>,
) -> Result<Found, OpenError> {
    let length = disk.len(file).map_err(|e| OpenError::io(file, &e))?;
    let stored = match length {
        None | Some(0) => None,
        Some(_) => probe(disk, file)?,
    };
    let begun = stored.is_some();
    let backend = disk.open(file).map_err(|e| OpenError::io(file, &e))?;
    let sealed = Arc::new(AtomicBool::new(false));
    let gate = Gate {
        inner: backend,
        sealed: sealed.clone(),
    };
    let walked = Rc::new(Cell::new(false));
    let seen = walked.clone();
    let db = Builder::new()
        .set_cache_size(usize::try_from(cache_bytes).unwrap_or(usize::MAX))
        .set_repair_callback(move |_| seen.set(true))
        .create_with_backend(gate)
        .map_err(|e| OpenError::from_redb(file, e.into()))?;
    if !begun {
        initialize(&db, init).map_err(|e| OpenError::from_redb(file, e))?;
        disk.sync_dir().map_err(|e| OpenError::io(file, &e))?;
    }
    if let Some(old) = stored.filter(|format| *format < FORMAT) {
        upgrade::from_old(&db, file, old).map_err(|e| OpenError::from_redb(file, e))?;
    }
    Ok(Found {
        open: OpenFile {
            db,
            wanted: disk.storage_format(),
            sealed,
        },
        walked: walked.get() && begun,
    })
}

fn initialize(
    db: &redb::Database,
    init: &dyn Fn(&WriteTransaction) -> Result<(), redb::Error>,
) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    init(&txn)?;
    txn.open_table(OWN)?
        .insert(own::FORMAT, &FORMAT.to_be_bytes()[..])?;
    txn.commit()?;
    Ok(())
}

/// Reads the format without writing. Returns `None` if a power cut interrupted the file's creation.
fn probe(disk: &dyn Disk, file: FileName) -> Result<Option<u64>, OpenError> {
    let backend = disk.open(file).map_err(|e| OpenError::io(file, &e))?;
    let length = backend.len().map_err(|e| OpenError::io(file, &e))?;
    let probe = Probe {
        inner: backend,
        over: Mutex::new(Over {
            length,
            writes: Vec::new(),
        }),
    };
    let db = Builder::new()
        .set_cache_size(1 << 20)
        .create_with_backend(probe)
        .map_err(|e| OpenError::from_redb(file, e.into()))?;
    match stored_format(&db).map_err(|e| OpenError::from_redb(file, e))? {
        Stored::Nothing => Ok(None),
        Stored::Format(known @ FIRST_FORMAT..=FORMAT) => Ok(Some(known)),
        Stored::Format(JOURNALED_FORMAT) if file == FileName::Log => Ok(Some(FORMAT)),
        Stored::Format(DENSE_FORMAT) if file != FileName::Log => Ok(Some(FORMAT)),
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

/// A backend that forwards operations until it is sealed. It omits redb's file locks, because the
/// whole directory is locked.
#[derive(Debug)]
struct Gate {
    inner: Box<dyn StorageBackend>,
    sealed: Arc<AtomicBool>,
}

impl Gate {
    fn check(&self) -> io::Result<()> {
        if self.sealed.load(Ordering::SeqCst) {
            return Err(io::Error::other("the file is no longer in use"));
        }
        Ok(())
    }
}

impl StorageBackend for Gate {
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.inner.read(offset, out)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check()?;
        self.inner.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.check()?;
        self.inner.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check()?;
        self.inner.write(offset, data)
    }
    fn close(&self) -> io::Result<()> {
        self.inner.close()
    }
}

/// A backend that keeps all writes in memory.
#[derive(Debug)]
struct Probe {
    inner: Box<dyn StorageBackend>,
    over: Mutex<Over>,
}

#[derive(Debug)]
struct Over {
    length: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

impl StorageBackend for Probe {
    fn len(&self) -> io::Result<u64> {
        Ok(self.over.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let over = self.over.lock();
        let end = offset + out.len() as u64;
        if end > over.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        out.fill(0);
        let stored = self.inner.len()?.clamp(offset, end) - offset;
        self.inner.read(offset, &mut out[..stored as usize])?;
        for (at, data) in &over.writes {
            let from = offset.max(*at);
            let to = end.min(at + data.len() as u64);
            if from < to {
                let source = &data[(from - at) as usize..(to - at) as usize];
                out[(from - offset) as usize..(to - offset) as usize].copy_from_slice(source);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.over.lock().length = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.over.lock().writes.push((offset, data.to_vec()));
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.inner.close()
    }
}
