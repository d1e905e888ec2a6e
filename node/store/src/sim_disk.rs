//! An in-memory disk with simulated power cuts, for tests and the simulator only.
//!
//! After a power cut, unsynced writes survive partially, torn at 512-byte sectors and with an
//! uncertain file length. The directory keeps a prefix of its unsynced changes. All choices derive
//! from the seed.

pub(crate) mod latency;
mod slow;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::Hash,
    io,
    sync::Arc,
};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::disk::{
    CachedFile, Disk, DiskSpace, FileName, cache,
    pending::{Access, PendingIo},
};

const SECTOR: u64 = 512;
const BLOCK: u64 = 4096;

/// A file, or with `true` its page checksums.
type Name = (FileName, bool);

/// A mutating disk operation. Each is added to the digest.
#[derive(Clone, Copy, Hash)]
enum Operation {
    Create(FileName),
    Write {
        file: usize,
        offset: u64,
        len: usize,
    },
    Length {
        file: usize,
        len: u64,
    },
    Sync(usize),
    WriteSmall(FileName),
    Replace(FileName),
    Rename(FileName, FileName),
    Remove(FileName),
    SyncDir,
}

impl Operation {
    /// Whether it can fail on a full disk.
    fn takes_space(self) -> bool {
        matches!(
            self,
            Self::Create(_) | Self::Write { .. } | Self::Length { .. } | Self::WriteSmall(_)
        )
    }
}

/// An injected disk failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The power is cut before the operation. Everything fails until [`SimDisk::cut_power`] is
    /// called and the files are reopened.
    PowerCut,
    /// Writes and syncs fail with an input/output error.
    Eio,
    /// Writes fail because the disk is full.
    Enospc,
}

/// A data directory in memory. Clones are the same disk.
#[derive(Clone)]
pub struct SimDisk {
    device: Arc<Mutex<Device>>,
    /// The epoch that this handle is bound to; see [`Self::for_program`].
    bound: Option<u64>,
    dense: bool,
    checksums: bool,
    /// Whether this is the result of [`Disk::checksum_files`].
    holds_checksums: bool,
    pending: Arc<PendingIo>,
}

#[derive(Clone)]
struct Device {
    random: Random,
    /// Increases with each power cut, which invalidates older handles.
    epoch: u64,
    files: Vec<FileData>,
    names: BTreeMap<Name, usize>,
    durable_names: BTreeMap<Name, usize>,
    /// Changes of the directory since the last sync, oldest first.
    pending_names: Vec<Vec<(Name, Option<usize>)>>,
    capacity: u64,
    /// Space that is taken by something other than the files.
    ballast: u64,
    operations: u64,
    syncs: u64,
    bytes_written: u64,
    fault: Option<(u64, Fault)>,
    dead: bool,
    lying: bool,
    digest: u64,
    /// Without one, reads take no time.
    cache: Option<latency::Cache>,
    slow: Option<slow::SlowFile>,
}

#[derive(Clone, Default)]
struct FileData {
    durable: Vec<u8>,
    current: Vec<u8>,
    pending: Vec<Change>,
    /// Blocks that take space.
    blocks: BTreeSet<u64>,
}

#[derive(Clone)]
enum Change {
    Write(u64, Vec<u8>),
    Length(u64),
}

/// A small seeded generator, the store's only source of randomness.
#[derive(Clone)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        xxh3_64_with_seed(&self.0.to_le_bytes(), 0)
    }
    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound.max(1)
    }
    fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

impl SimDisk {
    /// An empty disk of 1 TiB.
    pub fn new(seed: u64) -> Self {
        Self {
            device: Arc::new(Mutex::new(Device {
                random: Random(seed),
                epoch: 0,
                files: Vec::new(),
                names: BTreeMap::new(),
                durable_names: BTreeMap::new(),
                pending_names: Vec::new(),
                capacity: 1 << 40,
                ballast: 0,
                operations: 0,
                syncs: 0,
                bytes_written: 0,
                fault: None,
                dead: false,
                lying: false,
                digest: 0,
                cache: None,
                slow: None,
            })),
            bound: None,
            dense: false,
            checksums: true,
            holds_checksums: false,
            pending: Arc::default(),
        }
    }

    /// A handle for one process. It stops working after a power cut or a kill.
    #[must_use]
    pub fn for_program(&self) -> Self {
        let epoch = self.device.lock().epoch;
        Self {
            bound: Some(epoch),
            ..self.clone()
        }
    }

    /// A handle with this result of [`Disk::wants_dense`].
    #[must_use]
    pub fn with_dense(&self, dense: bool) -> Self {
        Self {
            dense,
            ..self.clone()
        }
    }

    /// A handle that has page checksums, or else writes files as release 0.2.0 did.
    #[must_use]
    pub fn with_checksums(&self, checksums: bool) -> Self {
        Self {
            checksums,
            ..self.clone()
        }
    }

    /// An independent disk with the same files.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self {
            device: Arc::new(Mutex::new(self.device.lock().clone())),
            bound: None,
            pending: Arc::default(),
            ..*self
        }
    }

    fn name(&self, file: FileName) -> Name {
        (file, self.holds_checksums)
    }

    /// Inverts one bit of a file, also while it is open.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn flip(&self, file: FileName, bit: u64) {
        let mut device = self.device.lock();
        let id = device.names[&self.name(file)];
        let data = &mut device.files[id];
        for copy in [&mut data.current, &mut data.durable] {
            if let Some(byte) = copy.get_mut((bit / 8) as usize) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }

    /// Cuts and restores the power. Existing handles stop working, and new ones see the surviving
    /// data. Pending faults are cleared.
    pub fn cut_power(&self) {
        self.device.lock().cut();
    }

    /// Kills the process without cutting the power. Existing handles stop working. No data is lost,
    /// but unsynced data remains unsynced.
    pub fn kill(&self) {
        let mut device = self.device.lock();
        device.epoch += 1;
        device.dead = false;
        device.fault = None;
    }

    /// Replaces the disk by an empty one of the same size.
    pub fn wipe(&self) {
        let mut device = self.device.lock();
        device.epoch += 1;
        (device.dead, device.fault) = (false, None);
        device.ballast = 0;
        device.files.clear();
        device.names.clear();
        device.durable_names.clear();
        device.pending_names.clear();
    }

    /// A hash of the kind, location and bytes of every operation so far.
    pub fn digest(&self) -> u64 {
        self.device.lock().digest
    }

    /// Makes all operations fail after `after` more have succeeded. Writes, length changes, syncs
    /// and directory changes count.
    pub fn fail_after(&self, after: u64, fault: Fault) {
        let mut device = self.device.lock();
        device.fault = Some((device.operations + after, fault));
    }

    /// Whether a fault has cut the power and it has not been restored.
    pub fn is_dead(&self) -> bool {
        self.device.lock().dead
    }

    /// Clears the fault.
    pub fn heal(&self) {
        self.device.lock().fault = None;
    }

    /// Makes file syncs succeed without doing anything. The damage from such hardware can at best
    /// be detected, not survived.
    pub fn lie_about_syncs(&self, lying: bool) {
        self.device.lock().lying = lying;
    }

    /// Takes up this much space beside the files, until the disk is wiped.
    pub fn set_ballast(&self, bytes: u64) {
        self.device.lock().ballast = bytes;
    }

    /// Sets the capacity, keeping the existing data.
    pub fn set_capacity(&self, bytes: u64) {
        self.device.lock().capacity = bytes;
    }

    /// Bytes in use.
    pub fn used(&self) -> u64 {
        self.device.lock().used()
    }

    /// The total number of mutating operations.
    pub fn operations(&self) -> u64 {
        self.device.lock().operations
    }

    /// The total number of file and directory syncs.
    pub fn syncs(&self) -> u64 {
        self.device.lock().syncs
    }

    /// The total number of bytes written.
    pub fn bytes_written(&self) -> u64 {
        self.device.lock().bytes_written
    }

    /// A file's current contents, including unsynced writes.
    pub fn contents(&self, file: FileName) -> Option<Vec<u8>> {
        let device = self.device.lock();
        device
            .names
            .get(&self.name(file))
            .map(|id| device.files[*id].current.clone())
    }

    /// Durably replaces a file's contents, to simulate corruption.
    pub fn overwrite(&self, file: FileName, bytes: Vec<u8>) {
        let mut device = self.device.lock();
        device.files.push(FileData {
            durable: bytes.clone(),
            current: bytes,
            ..FileData::default()
        });
        let id = device.files.len() - 1;
        device.names.insert(self.name(file), id);
        device.durable_names.insert(self.name(file), id);
    }
}

impl Device {
    /// Counts an operation, and fails it if a fault applies.
    fn operate(&mut self, epoch: u64, operation: Operation) -> io::Result<()> {
        self.alive(epoch)?;
        let at = self.operations;
        self.operations += 1;
        let mut digest = Xxh3::with_seed(self.digest);
        (at, operation).hash(&mut digest);
        self.digest = digest.digest();
        match self.fault {
            Some((from, Fault::PowerCut)) if at >= from => {
                self.dead = true;
                self.alive(epoch)
            }
            Some((from, Fault::Eio)) if at >= from => Err(io::Error::from_raw_os_error(5)),
            Some((from, Fault::Enospc)) if at >= from && operation.takes_space() => {
                Err(io::Error::from_raw_os_error(28))
            }
            _ => Ok(()),
        }
    }

    fn alive(&self, epoch: u64) -> io::Result<()> {
        if self.dead || epoch != self.epoch {
            return Err(io::Error::other("the power was cut"));
        }
        Ok(())
    }

    fn evict_cache(&mut self) {
        self.cache.iter_mut().for_each(latency::Cache::clear);
    }

    fn cut(&mut self) {
        self.evict_cache();
        self.epoch += 1;
        self.dead = false;
        self.fault = None;
        let kept = self.random.below(self.pending_names.len() as u64 + 1) as usize;
        let changes = std::mem::take(&mut self.pending_names);
        for (name, id) in changes.into_iter().take(kept).flatten() {
            set_name(&mut self.durable_names, name, id);
        }
        self.names = self.durable_names.clone();
        let named: BTreeSet<usize> = self.names.values().copied().collect();
        // A cache that was never written back is usually lost entirely.
        let all_lost = self.lying && !self.random.one_in(4);
        for (id, file) in self.files.iter_mut().enumerate() {
            if all_lost {
                file.pending.clear();
            }
            if named.contains(&id) {
                file.cut(&mut self.random);
            } else {
                *file = FileData::default();
            }
        }
    }

    /// Changes the directory atomically with respect to power cuts.
    fn change_names(&mut self, changes: Vec<(Name, Option<usize>)>) {
        for (name, id) in &changes {
            set_name(&mut self.names, *name, *id);
        }
        self.pending_names.push(changes);
    }

    fn create(&mut self, name: Name) -> usize {
        self.files.push(FileData::default());
        let id = self.files.len() - 1;
        self.change_names(vec![(name, Some(id))]);
        id
    }

    fn used(&self) -> u64 {
        let named: BTreeSet<&usize> = self.names.values().collect();
        named
            .into_iter()
            .map(|id| self.files[*id].blocks.len() as u64 * BLOCK)
            .sum()
    }

    fn write(&mut self, id: usize, offset: u64, data: &[u8]) -> io::Result<()> {
        let end = offset + data.len() as u64;
        let blocks = offset / BLOCK..end.div_ceil(BLOCK);
        let new = blocks
            .clone()
            .filter(|b| !self.files[id].blocks.contains(b))
            .count() as u64;
        if new > 0 && self.used() + self.ballast + new * BLOCK > self.capacity {
            return Err(io::Error::from_raw_os_error(28));
        }
        self.bytes_written += data.len() as u64;
        self.digest = xxh3_64_with_seed(data, self.digest ^ offset ^ id as u64);
        if let Some(cache) = &mut self.cache {
            cache.write(id, &(offset..end));
        }
        let file = &mut self.files[id];
        file.blocks.extend(blocks);
        write_at(&mut file.current, offset, data);
        file.pending.push(Change::Write(offset, data.to_vec()));
        Ok(())
    }
}

fn set_name(names: &mut BTreeMap<Name, usize>, name: Name, id: Option<usize>) {
    match id {
        Some(id) => names.insert(name, id),
        None => names.remove(&name),
    };
}

fn write_at(bytes: &mut Vec<u8>, offset: u64, data: &[u8]) {
    let (from, to) = (offset as usize, offset as usize + data.len());
    if bytes.len() < to {
        bytes.resize(to, 0);
    }
    bytes[from..to].copy_from_slice(data);
}

impl FileData {
    fn sync(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                Change::Write(offset, data) => write_at(&mut self.durable, offset, &data),
                Change::Length(len) => self.durable.resize(len as usize, 0),
            }
        }
    }

    /// Keeps or loses each unsynced sector and length change at random. One cut in four keeps or
    /// loses all of them, because the extremes expose the most bugs.
    fn cut(&mut self, random: &mut Random) {
        let mode = random.below(8);
        let keeps = |random: &mut Random| match mode {
            0 => true,
            1 => false,
            2 => random.one_in(8),
            3 => !random.one_in(8),
            _ => random.one_in(2),
        };
        for change in std::mem::take(&mut self.pending) {
            match change {
                Change::Length(len) => {
                    if keeps(random) {
                        self.durable.resize(len as usize, 0);
                    }
                }
                Change::Write(offset, data) => {
                    let mut at = 0;
                    while at < data.len() as u64 {
                        let rest = SECTOR - (offset + at) % SECTOR;
                        let next = (at + rest).min(data.len() as u64);
                        if keeps(random) {
                            let torn = &data[at as usize..next as usize];
                            write_at(&mut self.durable, offset + at, torn);
                        }
                        at = next;
                    }
                }
            }
        }
        self.current = self.durable.clone();
        self.blocks = (0..(self.current.len() as u64).div_ceil(BLOCK)).collect();
    }
}

impl Disk for SimDisk {
    fn open(&self, file: FileName) -> io::Result<Box<dyn StorageBackend>> {
        Ok(self.open_cached(file)?.file)
    }

    fn evict_cache(&self) {
        self.device.lock().evict_cache();
    }

    fn open_cached(&self, file: FileName) -> io::Result<CachedFile> {
        let mut device = self.device.lock();
        let epoch = self.bound.unwrap_or(device.epoch);
        let id = match device.names.get(&self.name(file)) {
            Some(id) => {
                device.alive(epoch)?;
                *id
            }
            None => {
                device.operate(epoch, Operation::Create(file))?;
                device.create(self.name(file))
            }
        };
        let handle = || SimFile {
            device: self.device.clone(),
            name: file,
            id,
            epoch,
        };
        let has_cache = device.cache.is_some() && file == FileName::State;
        Ok(CachedFile {
            file: Box::new(handle()),
            cache: has_cache.then(|| Arc::new(handle()) as Arc<dyn cache::FileCache>),
        })
    }

    fn len(&self, file: FileName) -> io::Result<Option<u64>> {
        let device = self.device.lock();
        device.alive(self.bound.unwrap_or(device.epoch))?;
        Ok(device
            .names
            .get(&self.name(file))
            .map(|id| device.files[*id].current.len() as u64))
    }

    fn allocated(&self, file: FileName) -> io::Result<u64> {
        let device = self.device.lock();
        device.alive(self.bound.unwrap_or(device.epoch))?;
        let id = device.names.get(&self.name(file));
        Ok(id.map_or(0, |id| device.files[*id].blocks.len() as u64 * BLOCK))
    }

    fn rename(&self, from: FileName, to: FileName) -> io::Result<()> {
        let mut device = self.device.lock();
        let epoch = self.bound.unwrap_or(device.epoch);
        device.operate(epoch, Operation::Rename(from, to))?;
        let Some(id) = device.names.get(&self.name(from)).copied() else {
            return Err(io::ErrorKind::NotFound.into());
        };
        device.change_names(vec![(self.name(from), None), (self.name(to), Some(id))]);
        Ok(())
    }

    fn remove(&self, file: FileName) -> io::Result<()> {
        let mut device = self.device.lock();
        let epoch = self.bound.unwrap_or(device.epoch);
        device.operate(epoch, Operation::Remove(file))?;
        if device.names.contains_key(&self.name(file)) {
            device.change_names(vec![(self.name(file), None)]);
        }
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut device = self.device.lock();
        let epoch = self.bound.unwrap_or(device.epoch);
        device.operate(epoch, Operation::SyncDir)?;
        device.syncs += 1;
        device.pending_names.clear();
        device.durable_names = device.names.clone();
        Ok(())
    }

    fn read_small(&self, file: FileName) -> io::Result<Option<Vec<u8>>> {
        let device = self.device.lock();
        device.alive(self.bound.unwrap_or(device.epoch))?;
        Ok(device
            .names
            .get(&self.name(file))
            .map(|id| device.files[*id].current.clone()))
    }

    fn write_small_atomically(&self, file: FileName, bytes: &[u8]) -> io::Result<()> {
        let mut device = self.device.lock();
        let epoch = self.bound.unwrap_or(device.epoch);
        device.operate(epoch, Operation::WriteSmall(file))?;
        device.files.push(FileData::default());
        let id = device.files.len() - 1;
        device.write(id, 0, bytes)?;
        device.operate(epoch, Operation::Sync(id))?;
        device.syncs += 1;
        device.files[id].sync();
        device.operate(epoch, Operation::Replace(file))?;
        device.change_names(vec![(self.name(file), Some(id))]);
        drop(device);
        self.sync_dir()
    }

    fn wants_dense(&self) -> bool {
        self.dense
    }

    fn checksum_files(&self) -> Option<Arc<dyn Disk>> {
        if !self.checksums {
            return None;
        }
        Some(Arc::new(Self {
            holds_checksums: true,
            ..self.clone()
        }))
    }

    fn pending_io(&self) -> Option<&PendingIo> {
        Some(&self.pending)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        let device = self.device.lock();
        Ok(DiskSpace {
            capacity: device.capacity,
            free: device
                .capacity
                .saturating_sub(device.used() + device.ballast),
        })
    }
}

struct SimFile {
    device: Arc<Mutex<Device>>,
    name: FileName,
    id: usize,
    epoch: u64,
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimFile({})", self.id)
    }
}

impl StorageBackend for SimFile {
    fn len(&self) -> Result<u64, BackendError> {
        let device = self.device.lock();
        device.alive(self.epoch)?;
        Ok(device.files[self.id].current.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        device.alive(self.epoch)?;
        self.fetch(&mut device, &(offset..offset + out.len() as u64));
        let from = offset as usize;
        let source = device.files[self.id].current.get(from..from + out.len());
        out.copy_from_slice(source.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        let file = self.id;
        device.operate(self.epoch, Operation::Length { file, len })?;
        let file = &mut device.files[file];
        file.current.resize(len as usize, 0);
        file.blocks.retain(|block| block * BLOCK < len);
        file.pending.push(Change::Length(len));
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        device.operate(self.epoch, Operation::Sync(self.id))?;
        device.count_if_slow(self.name, Access::Write);
        device.syncs += 1;
        if !device.lying {
            device.files[self.id].sync();
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        let (file, len) = (self.id, data.len());
        device.operate(self.epoch, Operation::Write { file, offset, len })?;
        device.count_if_slow(self.name, Access::Write);
        Ok(device.write(file, offset, data)?)
    }
}
