//! Makes a local disk sync as slowly as a network volume.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::process;

/// Adds `micros` to every fsync of a dynamically linked server. Builds the library in `directory`.
pub fn delay_fsyncs(server: &mut Command, directory: &Path, micros: u32) -> Result<()> {
    let [source, library] = ["slow_disk.c", "slow_disk.so"].map(|name| directory.join(name));
    if !library.exists() {
        std::fs::write(&source, include_str!("slow_disk.c"))?;
        let mut compiler = Command::new("cc");
        compiler
            .args(["-std=c23", "-O2", "-shared", "-fPIC"])
            .arg(format!("-DDELAY_MICROS={micros}"))
            .arg("-o")
            .args([&library, &source]);
        process::output(&mut compiler)?;
    }
    server.env("LD_PRELOAD", library);
    Ok(())
}
