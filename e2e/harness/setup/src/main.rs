//! The entry point of `cargo e2e`. The harness takes many minutes to compile, so this program
//! installs the tools meanwhile, and then replaces itself with the harness.

use std::ffi::OsString;
use std::io::Result;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use flower_e2e_setup::folders::root;
use flower_e2e_setup::{cargo, debian, host, programs, state, step};

/// The commands whose needs are known in advance. For others, the harness installs tools on demand.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
enum Task {
    Up,
    DefaultTests,
}

fn task(args: &[OsString]) -> Option<Task> {
    let (command, options) = args.split_first()?;
    let only = |allowed: &[&str]| {
        let mut options = options.iter();
        options.all(|option| {
            let option = option.to_string_lossy();
            option
                .split('=')
                .all(|word| allowed.contains(&word) || word.parse::<u32>().is_ok())
        })
    };
    match command.to_str()? {
        "up" if only(&["--only-kubernetes"]) => Some(Task::Up),
        "test" if only(&["--require-kubernetes", "--all", "--jobs", "--keep"]) => {
            Some(Task::DefaultTests)
        }
        _ => None,
    }
}

fn main() -> ExitCode {
    let args: Vec<_> = std::env::args_os().skip(1).collect();
    if let Some(task) = task(&args)
        && !prepare(task)
    {
        return ExitCode::FAILURE;
    }
    // `cargo run` selects one package, whose dependencies would then have other features.
    match cargo_build().arg("--bin=flower-e2e").status() {
        Ok(status) if status.success() => {
            eprintln!("error: cannot run flower-e2e: {}", exec_harness(&args));
        }
        Ok(_) => {}
        Err(error) => eprintln!("error: cannot run cargo: {error}"),
    }
    ExitCode::FAILURE
}

/// Replaces this process with the harness, which Cargo puts in the same folder.
fn exec_harness(args: &[OsString]) -> std::io::Error {
    match std::env::current_exe() {
        Ok(setup) => Command::new(setup.with_file_name("flower-e2e"))
            .args(args)
            .exec(),
        Err(error) => error,
    }
}

fn cargo_build() -> Command {
    let mut command = Command::new("cargo");
    command.arg("build").args(cargo::packages());
    for name in cargo::package_variables() {
        command.env_remove(name);
    }
    command
}

/// Checks the host, and then builds and installs side by side. Returns whether the task can go on.
fn prepare(task: Task) -> bool {
    let mut build = cargo_build();
    build.arg("--timings");
    let mut installers: Vec<fn() -> Result<()>> = Vec::new();
    if task == Task::DefaultTests {
        build.args(cargo::DEFAULT_TARGETS);
        installers.push(test_tools);
    }
    match host::check(&state::folder()) {
        Ok(()) => {
            installers.push(unpack_packages);
            installers.push(programs::install_cluster);
        }
        Err(why) if task == Task::Up => {
            eprintln!("error: {why}");
            return false;
        }
        Err(why) => eprintln!("warning: the cluster tests will not run, because {why}"),
    }
    std::thread::scope(|scope| {
        for install in installers {
            scope.spawn(move || {
                if let Err(error) = install() {
                    eprintln!("warning: {error}\nThis is tried again when it is needed.");
                }
            });
        }
        if !build.status().is_ok_and(|status| status.success()) {
            eprintln!(
                "error: the build failed; correct the errors above and try again. Installations that have begun finish first."
            );
            return false;
        }
        true
    })
}

fn unpack_packages() -> Result<()> {
    debian::CLUSTER.root()?;
    debian::PROMETHEUS.root().map(drop)
}

fn test_tools() -> Result<()> {
    let mut npm = Command::new(root().join("node/tests/npm/install"));
    step::run("npm packages", &mut npm)?;
    let mut nextest = Command::new(root().join("e2e/harness/with-tool"));
    step::run("nextest", nextest.args(["cargo-nextest", "--version"])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_need_the_tools_install_them() {
        let of = |line: &str| task(&Vec::from_iter(line.split_whitespace().map(Into::into)));
        assert_eq!(of("test"), Some(Task::DefaultTests));
        assert_eq!(of("test --require-kubernetes"), Some(Task::DefaultTests));
        assert_eq!(of("test --jobs 2"), Some(Task::DefaultTests));
        assert_eq!(of("test --keep"), Some(Task::DefaultTests));
        assert_eq!(of("up"), Some(Task::Up));
        for line in ["", "down", "up --help", "test --list", "test links"] {
            assert_eq!(of(line), None, "{line}");
        }
    }
}
