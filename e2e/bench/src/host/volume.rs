//! An imitation of a network volume: ext4 on a loop device, over a FUSE file that responds late.
//!
//! The delay lies below the block device, so the kernel's file cache, readahead and cgroup
//! accounting work as on a real disk. The contents are in the memory of the FUSE server.

mod device;
mod mount;
pub mod server;
mod speed;

use std::fs::{File, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::process::{self, Process};
use super::{retry, scratch, usage};
use device::LoopDevice;
pub use device::Traffic;
use mount::Mount;
pub use speed::Speed;

/// The size of every volume. Only what is written takes memory.
const BYTES: u64 = 64 << 30;
/// Larger requests are split, and count as several I/Os.
const LARGEST_REQUEST: usize = 256 << 10;

/// The names in a volume's directory.
const DISK: &str = "disk";
const SPEED: &str = "speed";
const MOUNT_POINT: &str = "mounted";

/// A mounted volume. Drop the processes that use it first. Its fields are in the order of removal.
pub struct Volume {
    _file_system: Mount,
    device: LoopDevice,
    _disk: Mount,
    _server: Process,
    speed: File,
    directory: TempDir,
}

impl Volume {
    /// Creates an empty volume of unlimited speed, with its mount point under `parent`.
    pub async fn create(parent: &Path) -> Result<Self> {
        Self::try_create(parent).await.context(
            "cannot imitate a volume, which needs root, /dev/fuse, /dev/loop-control and mkfs.ext4",
        )
    }

    async fn try_create(parent: &Path) -> Result<Self> {
        mount::enter_private_namespace()?;
        let directory = scratch(parent)?;
        let path = directory.path();
        // PostgreSQL runs as another user.
        std::fs::set_permissions(path, Permissions::from_mode(0o711))?;
        let speed = File::create(path.join(SPEED))?;
        speed.write_all_at(&[Speed::Unlimited as u8], 0)?;
        File::create(path.join(DISK))?;

        let mut command = process::command(&std::env::current_exe()?);
        command.arg("--serve-volume").arg(path);
        // Declared before the server, which mounts the file, so that a failure stops that first.
        let disk = Mount::at(path.join(DISK));
        let server = Process::start(command, path.join("server.log"), libc::SIGKILL)?;
        retry("the FUSE server", async || {
            server.check()?;
            ensure!(path.join(DISK).metadata()?.len() == BYTES, "not mounted");
            Ok(())
        })
        .await?;

        let device = LoopDevice::attach(&path.join(DISK))?;
        // Lazy initialization would write in the background of a measurement.
        let mut format = process::command("mkfs.ext4".as_ref());
        format
            .args(["-q", "-N", "20000", "-J", "size=128", "-E"])
            .arg("nodiscard,lazy_itable_init=0,lazy_journal_init=0")
            .arg(device.path());
        process::output(&mut format)?;
        std::fs::create_dir(path.join(MOUNT_POINT))?;
        Ok(Self {
            _file_system: Mount::ext4(&device.path(), path.join(MOUNT_POINT))?,
            device,
            _disk: disk,
            _server: server,
            speed,
            directory,
        })
    }

    /// The root of its file system.
    pub fn path(&self) -> PathBuf {
        self.directory.path().join(MOUNT_POINT)
    }

    /// Sets the speed for all further requests.
    pub fn set_speed(&self, speed: Speed) -> Result<()> {
        Ok(self.speed.write_all_at(&[speed as u8], 0)?)
    }

    /// The requests that it has completed.
    pub fn traffic(&self) -> Result<Traffic> {
        self.device.traffic()
    }

    /// Removes its files from the kernel's cache without delay, and then sets the speed.
    pub fn evict(&self, then: Speed) -> Result<()> {
        self.set_speed(Speed::Unlimited)?;
        evict_directory(&self.path())?;
        self.set_speed(then)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Unmounting writes all modified pages.
        let _ = self.set_speed(Speed::Unlimited);
    }
}

/// Drops the files below a directory from the file cache.
pub fn evict_directory(path: &Path) -> Result<()> {
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            evict_directory(&entry.path())?;
        } else {
            usage::evict(&File::open(entry.path())?)?;
        }
    }
    Ok(())
}

/// Turns the result of a system call into an error if it is negative.
fn checked(result: libc::c_int) -> std::io::Result<libc::c_int> {
    match result {
        0.. => Ok(result),
        _ => Err(std::io::Error::last_os_error()),
    }
}
