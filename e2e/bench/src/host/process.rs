//! Child processes that do not outlive the benchmark.

use std::cell::RefCell;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

/// The error for a server that is no longer running.
#[derive(Debug)]
pub struct Exited(String);

impl std::fmt::Display for Exited {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Exited {}

/// A server process, stopped when dropped.
pub struct Process {
    command: Command,
    child: RefCell<Child>,
    log: PathBuf,
    stop_signal: libc::c_int,
}

impl Process {
    /// Starts a server. It receives `stop_signal` when dropped or when this process dies.
    pub fn start(mut command: Command, log: PathBuf, stop_signal: libc::c_int) -> Result<Self> {
        let file = File::create(&log)?;
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        // SAFETY: the closure makes two system calls and does not allocate.
        unsafe {
            command.pre_exec(move || {
                // Linux shares the CPU among sessions, and each PostgreSQL process starts its own.
                libc::setsid();
                libc::prctl(libc::PR_SET_PDEATHSIG, stop_signal as libc::c_ulong);
                Ok(())
            });
        }
        let child = command.spawn().with_context(|| cannot_run(&command))?;
        Ok(Self {
            command,
            child: child.into(),
            log,
            stop_signal,
        })
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.borrow().id()
    }

    /// Fails with the end of the log if the process has exited.
    pub fn check(&self) -> Result<()> {
        let Some(status) = self.child.borrow_mut().try_wait()? else {
            return Ok(());
        };
        let log = super::usage::read(&self.log);
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(8)..].join("\n");
        let program = self.command.get_program().display();
        Err(Exited(format!("{program} exited ({status}):\n{tail}")).into())
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(&self, signal: libc::c_int) {
        let mut child = self.child.borrow_mut();
        if let Ok(None) = child.try_wait() {
            // SAFETY: `kill` takes two integers. The child is not reaped, so the id is its own.
            unsafe { libc::kill(child.id() as libc::pid_t, signal) };
        }
    }

    /// Sends the stop signal and waits for the exit.
    pub fn stop(&self) {
        self.signal(self.stop_signal);
        let _ = self.child.borrow_mut().wait();
    }

    /// Like [`Self::restart`], with further environment variables.
    pub fn restart_with(&mut self, variables: &[(&str, &str)]) -> Result<()> {
        self.command.envs(variables.iter().copied());
        self.restart()
    }

    /// Stops the process and runs the same command again.
    pub fn restart(&mut self) -> Result<()> {
        self.stop();
        self.child = self.command.spawn()?.into();
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An instrumented build writes its counters only when it exits normally. Two signals make
        // it do so at once.
        let mut variables = self.command.get_envs();
        if variables.any(|(name, _)| name == "LLVM_PROFILE_FILE") {
            self.signal(libc::SIGINT);
            self.stop_signal = libc::SIGTERM;
        }
        self.stop();
    }
}

/// A command that inherits only `PATH`, so that the caller's environment changes no setting.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

/// Runs a command to completion and returns its standard output.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| cannot_run(command))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The version number that `program --version` prints.
pub fn version(program: &Path) -> Result<String> {
    let printed = output(command(program).arg("--version"))?;
    let mut words = printed
        .split([' ', '=', '\n'])
        .map(|word| word.trim_start_matches('v'));
    let number = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    Ok(number
        .with_context(|| format!("no version in {printed:?}"))?
        .to_owned())
}

fn cannot_run(command: &Command) -> String {
    let program = command.get_program().display();
    format!("cannot run {program}; `cargo e2e bench` builds or installs it")
}
