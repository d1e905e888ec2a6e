//! `flower bench`: executes `flower-bench`, a separate program that measures the heap with its own
//! allocator and is not part of a release.

use std::{ffi::OsString, os::unix::process::CommandExt, process::Command};

use clap::Args;

use super::{Failure, Output};

const PROGRAM: &str = "flower-bench";

#[derive(Debug, Args)]
pub(super) struct BenchArgs {
    /// Benchmark and options, such as `footprint --orders 10000`; use `help` for a list.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        required = true,
        value_name = "ARGS"
    )]
    args: Vec<OsString>,
}

/// Replaces this process with `flower-bench`. Returns only on failure.
pub(super) fn bench(args: BenchArgs, output: Output) -> Result<(), Failure> {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    let program =
        beside.map_err(|e| Failure::here(format!("cannot locate the flower executable: {e}")))?;
    if !program.exists() {
        return Err(Failure::here(format!(
            "{} not found; it is not part of a release. In a source checkout, run: cargo build \
             --release --bin flower --bin {PROGRAM}, then target/release/flower bench",
            program.display()
        )));
    }
    let mut command = Command::new(&program);
    command.args(&args.args);
    let has_format = args
        .args
        .iter()
        .any(|arg| arg.to_string_lossy().starts_with("--output"));
    if output == Output::Json && !has_format {
        command.args(["--output", "json"]);
    }
    let error = command.exec();
    let program = program.display();
    Err(Failure::here(format!("cannot run {program}: {error}")))
}
