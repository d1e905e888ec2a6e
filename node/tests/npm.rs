//! The lock of `npm/install`, with `flock` and with Perl, which replaces it on macOS.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    os::unix::{
        fs::{PermissionsExt, symlink},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use tempfile::TempDir;

/// Records its run, says that it has started, and waits for the end of its input.
const NPM: &str = "#!/bin/sh\necho run >> runs\necho started\nread -r line\nexit 0\n";

fn find(program: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .map(|folder| folder.join(program))
        .find(|file| file.exists())
}

/// An empty target folder, and a `PATH` with few programs.
struct Host(TempDir);

impl Host {
    fn new(locker: Option<&str>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let basics = ["bash", "cmp", "cp", "dirname", "mkdir", "rm"];
        for program in basics.into_iter().chain(locker) {
            symlink(find(program).expect(program), dir.path().join(program)).unwrap();
        }
        let npm = dir.path().join("npm");
        fs::write(&npm, NPM).unwrap();
        fs::set_permissions(npm, fs::Permissions::from_mode(0o755)).unwrap();
        Self(dir)
    }

    /// One host for each locking program of this machine.
    fn all() -> Vec<Self> {
        let lockers = ["flock", "perl"].into_iter();
        let found = lockers.filter(|locker| find(locker).is_some());
        let hosts = Vec::from_iter(found.map(|locker| Self::new(Some(locker))));
        assert!(!hosts.is_empty(), "neither flock nor perl is on the PATH");
        hosts
    }

    fn install(&self) -> Command {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/npm/install");
        let mut command = Command::new(script);
        command
            .env("PATH", self.0.path())
            .env("CARGO_TARGET_DIR", self.0.path().join("target"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        command
    }

    /// Starts an installation in a process group of its own, and waits until it is in npm.
    fn hold(&self) -> std::process::Child {
        let mut command = self.install();
        command.stdin(Stdio::piped()).process_group(0);
        let mut holder = command.spawn().unwrap();
        let mut lines = BufReader::new(holder.stderr.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap() == "started"));
        holder
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join("target/npm").join(name)
    }

    fn runs(&self) -> usize {
        let runs = fs::read_to_string(self.file("runs"));
        runs.map_or(0, |runs| runs.lines().count())
    }
}

#[test]
fn concurrent_callers_install_once() {
    for host in Host::all() {
        let holder = host.hold();
        let lock = fs::File::open(host.file("lock")).unwrap();
        assert!(matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)));
        let others = Vec::from_iter((0..8).map(|_| host.install().spawn().unwrap()));
        // Waiting for the holder ends its input.
        for caller in [holder].into_iter().chain(others) {
            let output = caller.wait_with_output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        assert_eq!(host.runs(), 1);
    }
}

#[test]
fn the_next_caller_finishes_a_killed_installation() {
    for host in Host::all() {
        let mut holder = host.hold();
        let group = libc::pid_t::try_from(holder.id()).unwrap();
        // SAFETY: `killpg` takes no pointers, and the group's leader has not been reaped.
        assert_eq!(unsafe { libc::killpg(group, libc::SIGKILL) }, 0);
        holder.wait().unwrap();
        let output = host.install().output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(host.runs(), 2);
    }
}

#[test]
fn a_host_that_cannot_lock_is_told_what_it_lacks() {
    let host = Host::new(None);
    let output = host.install().output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("needs flock or perl"));
    assert_eq!(host.runs(), 0);
}
