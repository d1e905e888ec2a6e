//! The FUSE server behind a volume: one file, whose reads and writes complete on a [`Schedule`].
//!
//! It is a process of its own. As a thread, it would die with a killed benchmark, whose other
//! threads would then wait for the volume forever. The layouts are those of `linux/fuse.h`.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::{Buf, BufMut};

use super::speed::{Schedule, Speed};
use super::{BYTES, DISK, LARGEST_REQUEST, SPEED, checked, mount::mount};

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const FLUSH: u32 = 25;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const DESTROY: u32 = 38;
const BATCH_FORGET: u32 = 42;

const REQUEST_HEADER_BYTES: usize = 40;
const RESPONSE_HEADER_BYTES: usize = 16;
/// The arguments of a read or a write, which precede the written data.
const TRANSFER_ARGUMENT_BYTES: usize = 40;
const PAGE_BYTES: usize = 4096;

/// A read or a write that waits for its time.
struct Transfer {
    due: Duration,
    request: u64,
    offset: u64,
    bytes: usize,
    is_write: bool,
}

struct Server {
    fuse: File,
    contents: File,
    speed: File,
    start: Instant,
    schedule: Schedule,
    pending: VecDeque<Transfer>,
}

/// Mounts the disk file of a volume's directory, and serves it until it is unmounted.
pub fn serve(directory: &Path) -> Result<()> {
    let mut server = Server::mount(directory)?;
    // SAFETY: both calls take integers. They keep responses punctual on a busy machine.
    unsafe {
        libc::prctl(libc::PR_SET_TIMERSLACK, 1 as libc::c_ulong);
        libc::setpriority(libc::PRIO_PROCESS, 0, -20);
    }
    let mut buffer = vec![0; LARGEST_REQUEST + 2 * PAGE_BYTES];
    loop {
        server.complete_due(&mut buffer)?;
        match server.fuse.read(&mut buffer) {
            Ok(length) => server.handle(&buffer[..length])?,
            Err(error) => match error.raw_os_error() {
                Some(libc::ENODEV) => return Ok(()),
                Some(libc::EAGAIN | libc::EINTR | libc::ENOENT) => server.wait(),
                _ => return Err(error).context("cannot read from /dev/fuse"),
            },
        }
    }
}

impl Server {
    fn mount(directory: &Path) -> Result<Self> {
        // SAFETY: the name is a terminated string.
        let fd = checked(unsafe { libc::memfd_create(c"volume".as_ptr(), 0) })?;
        // SAFETY: the descriptor is new, so nothing else owns it.
        let contents = unsafe { File::from_raw_fd(fd) };
        contents.set_len(BYTES)?;
        let fuse = File::options()
            .read(true)
            .write(true)
            .custom_flags(libc::O_NONBLOCK)
            .open("/dev/fuse")
            .context("cannot open /dev/fuse")?;
        let fd = fuse.as_raw_fd();
        let options = format!("fd={fd},rootmode=100000,user_id=0,group_id=0");
        let source = Path::new("flower-compare");
        mount(source, &directory.join(DISK), c"fuse", 0, &options)?;
        Ok(Self {
            fuse,
            contents,
            speed: File::open(directory.join(SPEED))?,
            start: Instant::now(),
            schedule: Schedule::default(),
            pending: VecDeque::new(),
        })
    }

    fn handle(&mut self, message: &[u8]) -> Result<()> {
        let (mut header, body) = message.split_at(REQUEST_HEADER_BYTES);
        let _length = header.get_u32_ne();
        let opcode = header.get_u32_ne();
        let request = header.get_u64_ne();
        match opcode {
            READ | WRITE => self.enqueue(request, opcode == WRITE, body),
            INIT => self.respond(request, 0, &capabilities()),
            GETATTR => self.respond(request, 0, &attributes()),
            OPEN => self.respond(request, 0, &uncached_handle()),
            // The volume has no write cache, so there is nothing to flush.
            FLUSH | FSYNC | RELEASE | DESTROY => self.respond(request, 0, &[]),
            FORGET | BATCH_FORGET | INTERRUPT => Ok(()),
            _ => self.respond(request, libc::ENOSYS, &[]),
        }
    }

    fn enqueue(&mut self, request: u64, is_write: bool, body: &[u8]) -> Result<()> {
        let (mut arguments, data) = body.split_at(TRANSFER_ARGUMENT_BYTES);
        let _handle = arguments.get_u64_ne();
        let offset = arguments.get_u64_ne();
        let bytes = arguments.get_u32_ne() as usize;
        let mut speed = [0];
        self.speed.read_exact_at(&mut speed, 0)?;
        let speed = Speed::from_byte(speed[0]).context("unknown speed")?;
        let due = self.schedule.admit(self.start.elapsed(), bytes, speed);
        if is_write {
            self.contents.write_all_at(data, offset)?;
        }
        self.pending.push_back(Transfer {
            due,
            request,
            offset,
            bytes,
            is_write,
        });
        Ok(())
    }

    fn complete_due(&mut self, buffer: &mut [u8]) -> Result<()> {
        let now = self.start.elapsed();
        while let Some(transfer) = self.pending.pop_front_if(|next| next.due <= now) {
            if transfer.is_write {
                let mut written = [0; 8];
                written.as_mut_slice().put_u32_ne(transfer.bytes as u32);
                self.respond(transfer.request, 0, &written)?;
            } else {
                let data = &mut buffer[..transfer.bytes];
                self.contents.read_exact_at(data, transfer.offset)?;
                self.respond(transfer.request, 0, data)?;
            }
        }
        Ok(())
    }

    /// Sleeps until a request arrives or the next one is due.
    fn wait(&self) {
        let timeout = self.pending.front().map(|next| {
            let left = next.due.saturating_sub(self.start.elapsed());
            libc::timespec {
                tv_sec: left.as_secs() as _,
                tv_nsec: left.subsec_nanos().into(),
            }
        });
        let timeout = timeout
            .as_ref()
            .map_or(std::ptr::null(), std::ptr::from_ref);
        let mut readable = libc::pollfd {
            fd: self.fuse.as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: the pointers are null or to local variables. After an error, the caller reads.
        unsafe { libc::ppoll(&mut readable, 1, timeout, std::ptr::null()) };
    }

    fn respond(&self, request: u64, errno: i32, body: &[u8]) -> Result<()> {
        let mut header = [0; RESPONSE_HEADER_BYTES];
        let mut fields = header.as_mut_slice();
        fields.put_u32_ne((RESPONSE_HEADER_BYTES + body.len()) as u32);
        fields.put_i32_ne(-errno);
        fields.put_u64_ne(request);
        match (&self.fuse).write_vectored(&[IoSlice::new(&header), IoSlice::new(body)]) {
            // The kernel no longer knows a request that was interrupted.
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// `fuse_init_out`. It asks for large requests, many at a time.
fn capabilities() -> Vec<u8> {
    const ASYNC_READ: u32 = 1;
    const BIG_WRITES: u32 = 1 << 5;
    const ASYNC_DIO: u32 = 1 << 15;
    const MAX_PAGES: u32 = 1 << 22;
    let mut out = Vec::new();
    out.put_u32_ne(7); // major
    out.put_u32_ne(31); // minor
    out.put_u32_ne(0); // max_readahead
    out.put_u32_ne(ASYNC_READ | BIG_WRITES | ASYNC_DIO | MAX_PAGES);
    out.put_u16_ne(1024); // max_background
    out.put_u16_ne(1024); // congestion_threshold
    out.put_u32_ne(LARGEST_REQUEST as u32); // max_write
    out.put_u32_ne(0); // time_gran
    out.put_u16_ne((LARGEST_REQUEST / PAGE_BYTES) as u16); // max_pages
    out.resize(64, 0);
    out
}

/// `fuse_attr_out`.
fn attributes() -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64_ne(86_400); // attr_valid
    out.put_bytes(0, 8);
    out.put_u64_ne(1); // ino
    out.put_u64_ne(BYTES); // size
    out.put_u64_ne(BYTES / 512); // blocks
    out.put_bytes(0, 36); // times
    out.put_u32_ne(libc::S_IFREG | 0o600); // mode
    out.put_u32_ne(1); // nlink
    out.resize(104, 0);
    out
}

/// `fuse_open_out`, for a file that bypasses the kernel's cache.
fn uncached_handle() -> Vec<u8> {
    const DIRECT_IO: u32 = 1;
    let mut out = Vec::new();
    out.put_u64_ne(0); // fh
    out.put_u32_ne(DIRECT_IO);
    out.resize(16, 0);
    out
}
