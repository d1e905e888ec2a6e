//! Mounts that only this process and its children see.

use std::ffi::{CStr, CString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use super::checked;

/// Moves the calling thread into a new mount namespace, once. Its mounts then end with the
/// process, even after SIGKILL, and no namespace of another program can inherit them.
pub fn enter_private_namespace() -> io::Result<()> {
    static HAS_ENTERED: AtomicBool = AtomicBool::new(false);
    if !HAS_ENTERED.load(Ordering::Relaxed) {
        // SAFETY: the call takes an integer.
        checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
        let root = Path::new("/");
        mount(root, root, c"none", libc::MS_REC | libc::MS_SLAVE, "")?;
        HAS_ENTERED.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// The system call.
pub fn mount(
    source: &Path,
    target: &Path,
    kind: &CStr,
    flags: libc::c_ulong,
    options: &str,
) -> io::Result<()> {
    let source = c_path(source)?;
    let target = c_path(target)?;
    let options = CString::new(options)?;
    // SAFETY: all pointers are to terminated strings that outlive the call.
    let result = unsafe {
        libc::mount(
            source.as_ptr(),
            target.as_ptr(),
            kind.as_ptr(),
            flags,
            options.as_ptr().cast(),
        )
    };
    checked(result).map(drop)
}

fn c_path(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}

/// A mount point, unmounted when dropped.
pub struct Mount(PathBuf);

impl Mount {
    /// Takes charge of whatever is mounted at `target` by the time that it is dropped.
    pub fn at(target: PathBuf) -> Self {
        Self(target)
    }

    /// Mounts the file system on `device`.
    pub fn ext4(device: &Path, target: PathBuf) -> io::Result<Self> {
        mount(device, &target, c"ext4", libc::MS_NOATIME, "")?;
        Ok(Self(target))
    }

    fn unmount(&self) -> io::Result<()> {
        let target = c_path(&self.0)?;
        // SAFETY: the pointer is to a terminated string that outlives the call.
        checked(unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH) }).map(drop)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // EINVAL means that nothing was mounted.
        if let Err(error) = self.unmount()
            && error.raw_os_error() != Some(libc::EINVAL)
        {
            eprintln!("warning: cannot unmount {}: {error}", self.0.display());
        }
    }
}
