//! A loop device with the queue of a network volume.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::{LARGEST_REQUEST, checked};

/// From `linux/loop.h`.
const LOOP_CONFIGURE: libc::Ioctl = 0x4C0A;
const LOOP_CTL_ADD: libc::Ioctl = 0x4C80;
const LOOP_CTL_REMOVE: libc::Ioctl = 0x4C81;
const LO_FLAGS_AUTOCLEAR: u32 = 4;
const LO_FLAGS_DIRECT_IO: u32 = 16;

/// `struct loop_config`, with names for the fields that are set.
#[repr(C, align(8))]
struct LoopConfig {
    fd: libc::c_int,
    before_flags: [u32; 14],
    flags: u32,
    after_flags: [u32; 60],
}

/// Far above the devices that other programs get when they ask for a free one.
const NUMBERS: std::ops::Range<libc::c_ulong> = 400..500;
const SECTOR_BYTES: f64 = 512.0;

/// A device that was created for this purpose, because its queue settings outlast its use.
/// It is removed when dropped.
pub struct LoopDevice {
    number: libc::c_ulong,
    /// The kernel detaches the file once the device is neither open nor mounted.
    open: Option<File>,
}

/// Counts of completed requests.
#[derive(Clone, Copy)]
pub struct Traffic {
    /// Read requests.
    pub reads: f64,
    /// Their bytes.
    pub read_bytes: f64,
    /// Write requests.
    pub writes: f64,
    /// Their bytes.
    pub written_bytes: f64,
}

impl Traffic {
    /// What was added after `earlier`.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            reads: self.reads - earlier.reads,
            read_bytes: self.read_bytes - earlier.read_bytes,
            writes: self.writes - earlier.writes,
            written_bytes: self.written_bytes - earlier.written_bytes,
        }
    }
}

impl LoopDevice {
    /// Creates a device that passes its requests to `file`, any number at a time.
    pub fn attach(file: &Path) -> Result<Self> {
        let mut device = Self::add()?;
        let file = open(file)?;
        let config = LoopConfig {
            fd: file.as_raw_fd(),
            before_flags: [0; _],
            flags: LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO,
            after_flags: [0; _],
        };
        let fd = device.open.insert(open(&device.path())?).as_raw_fd();
        // SAFETY: the kernel reads a `loop_config`, whose size and layout `config` has.
        checked(unsafe { libc::ioctl(fd, LOOP_CONFIGURE, &raw const config) })?;
        ensure!(
            std::fs::read_to_string(device.attribute("loop/dio"))?.trim() == "1",
            "the loop device lacks direct I/O, so its requests would not overlap"
        );
        for (name, value) in [
            ("scheduler", "none"),
            ("write_cache", "write through"),
            ("max_sectors_kb", &(LARGEST_REQUEST >> 10).to_string()),
            ("read_ahead_kb", "128"),
            ("nr_requests", "64"),
            ("rotational", "0"),
            ("nomerges", "0"),
        ] {
            std::fs::write(device.attribute("queue").join(name), value)
                .with_context(|| format!("cannot set {name} of the loop device"))?;
        }
        Ok(device)
    }

    fn add() -> Result<Self> {
        for number in NUMBERS {
            match control(LOOP_CTL_ADD, number) {
                Ok(()) => return Ok(Self { number, open: None }),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error).context("cannot add a loop device"),
            }
        }
        bail!("all loop devices in {NUMBERS:?} exist")
    }

    /// Its node in `/dev`.
    pub fn path(&self) -> PathBuf {
        format!("/dev/loop{}", self.number).into()
    }

    fn attribute(&self, name: &str) -> PathBuf {
        format!("/sys/block/loop{}/{name}", self.number).into()
    }

    /// The requests that it has completed.
    pub fn traffic(&self) -> Result<Traffic> {
        let text = std::fs::read_to_string(self.attribute("stat"))?;
        let fields = text.split_whitespace().map(str::parse);
        let fields: Vec<f64> = fields.collect::<Result<_, _>>()?;
        let [reads, _, read_sectors, _, writes, _, written_sectors, ..] = fields[..] else {
            bail!("unexpected statistics of the loop device: {text}");
        };
        Ok(Traffic {
            reads,
            read_bytes: read_sectors * SECTOR_BYTES,
            writes,
            written_bytes: written_sectors * SECTOR_BYTES,
        })
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        self.open = None;
        // It stays busy until the last process that used its file system has exited.
        for attempts_left in (0..600).rev() {
            match control(LOOP_CTL_REMOVE, self.number) {
                Ok(()) => return,
                Err(error) if attempts_left == 0 || error.kind() != io::ErrorKind::ResourceBusy => {
                    return eprintln!("warning: cannot remove {}: {error}", self.path().display());
                }
                Err(_) => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

fn control(request: libc::Ioctl, number: libc::c_ulong) -> io::Result<()> {
    let control = open("/dev/loop-control".as_ref())?;
    // SAFETY: these requests take an integer.
    checked(unsafe { libc::ioctl(control.as_raw_fd(), request, number) }).map(drop)
}
