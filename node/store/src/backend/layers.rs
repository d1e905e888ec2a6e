//! Backends that restrict what redb can do to a file.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use crate::pages::PageFile;

/// A backend that forwards operations until it is sealed. It omits redb's file locks, because the
/// whole directory is locked.
#[derive(Debug)]
pub(super) struct Gate {
    pub inner: Arc<PageFile>,
    pub sealed: Arc<AtomicBool>,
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
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check()?;
        self.inner.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        self.check()?;
        self.inner.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check()?;
        // A reader whose cache is full writes committed pages, and would wait with the volume. For
        // redb that write is optional: it keeps the page, and remembers no error.
        if crate::misses::is_in_call() {
            return Err(io::Error::from(io::ErrorKind::WouldBlock).into());
        }
        self.inner.write(offset, data)
    }
    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }
}

/// A backend that reads another's file until it is closed.
#[derive(Debug)]
pub(super) struct Reader {
    pub pages: Arc<PageFile>,
    pub closed: Arc<AtomicBool>,
}

impl StorageBackend for Reader {
    fn len(&self) -> Result<u64, BackendError> {
        self.pages.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        match self.closed.load(Ordering::SeqCst) {
            true => Err(io::Error::from(io::ErrorKind::NotConnected).into()),
            false => self.pages.read(offset, out),
        }
    }
    fn set_len(&self, _: u64) -> Result<(), BackendError> {
        Err(io::Error::from(io::ErrorKind::Unsupported).into())
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        Err(io::Error::from(io::ErrorKind::Unsupported).into())
    }
    fn write(&self, _: u64, _: &[u8]) -> Result<(), BackendError> {
        Err(io::Error::from(io::ErrorKind::Unsupported).into())
    }
}

/// A backend that keeps all writes in memory.
#[derive(Debug)]
pub(super) struct Probe {
    inner: Box<dyn StorageBackend>,
    over: Mutex<OverlayWrites>,
}

#[derive(Debug)]
struct OverlayWrites {
    length: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

impl Probe {
    pub fn over(inner: Box<dyn StorageBackend>) -> io::Result<Self> {
        let over = Mutex::new(OverlayWrites {
            length: inner.len()?,
            writes: Vec::new(),
        });
        Ok(Self { inner, over })
    }
}

impl StorageBackend for Probe {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.over.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let over = self.over.lock();
        let end = offset + out.len() as u64;
        if end > over.length {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        out.fill(0);
        let stored = self.inner.len()?.clamp(offset, end) - offset;
        let covers = |(at, data): &(u64, Vec<u8>)| *at <= offset && end <= at + data.len() as u64;
        if !over.writes.iter().any(covers) {
            self.inner.read(offset, &mut out[..stored as usize])?;
        }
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

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.over.lock().length = len;
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.over.lock().writes.push((offset, data.to_vec()));
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }
}
