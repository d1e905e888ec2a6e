//! Runs esbuild on applications that use TypeScript or import other modules.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    process::Command,
};

use flower_engine::js::source_map;
use serde::{Deserialize, de::IgnoredAny};

/// The runtime is closest to a web worker, so packages resolve to their builds for one.
const FLAGS: [&str; 11] = [
    "--bundle",
    "--format=esm",
    "--target=es2022",
    "--platform=browser",
    "--conditions=worker,module",
    "--external:@flower/sdk",
    "--define:process.env.NODE_ENV=\"production\"",
    "--define:global=globalThis",
    "--legal-comments=eof",
    "--log-level=error",
    "--color=false",
];

pub(super) struct Esbuild {
    entry: PathBuf,
    /// Paths in the bundle are relative to this, so its hash is the same from any directory.
    root: PathBuf,
}

#[derive(Deserialize)]
struct Metafile {
    inputs: BTreeMap<PathBuf, IgnoredAny>,
}

impl Esbuild {
    pub fn new(app: &Path) -> io::Result<Self> {
        let entry = app.canonicalize()?;
        let project = entry
            .ancestors()
            .find(|dir| dir.join("package.json").is_file());
        let root = project.or(entry.parent()).unwrap_or(&entry).to_owned();
        Ok(Self { entry, root })
    }

    /// One module with an inline source map.
    pub fn bundle(&self) -> io::Result<String> {
        let bundle = self.run(&["--sourcemap=inline", "--sources-content=false"])?;
        Ok(source_map::compact(&bundle).unwrap_or(bundle))
    }

    /// The files that affect the bundle. This takes a run of its own: esbuild lists them only when
    /// it writes to a file, which would change the paths in the source map.
    pub fn inputs(&self) -> io::Result<Vec<PathBuf>> {
        let out = tempfile::tempdir()?;
        let meta = out.path().join("meta.json");
        self.run(&[
            &format!("--outdir={}", out.path().display()),
            &format!("--metafile={}", meta.display()),
        ])?;
        let Metafile { inputs } = serde_json::from_slice(&std::fs::read(meta)?)?;
        let settings = ["package.json", "tsconfig.json"].map(PathBuf::from);
        Ok(inputs
            .into_keys()
            .chain(settings)
            .map(|file| self.root.join(file))
            .collect())
    }

    fn run(&self, flags: &[&str]) -> io::Result<String> {
        let mut installed = self
            .root
            .ancestors()
            .map(|dir| dir.join("node_modules/.bin/esbuild"));
        let program = installed
            .find(|path| path.is_file())
            .unwrap_or_else(|| "esbuild".into());
        let output = Command::new(&program)
            .current_dir(&self.root)
            .arg(&self.entry)
            .args(FLAGS)
            .args(flags)
            .output();
        let output = output.map_err(|e| {
            io::Error::other(format!(
                "cannot run {}: {e}. TypeScript and imports need esbuild; run `npm install --save-dev esbuild` in {}",
                program.display(),
                self.root.display()
            ))
        })?;
        if output.status.success() {
            return String::from_utf8(output.stdout).map_err(io::Error::other);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        // Without its install script, esbuild runs under Node.js, which adds its own crash report.
        let (errors, _) = errors
            .split_once("\nnode:child_process:")
            .unwrap_or((&errors, ""));
        // esbuild's own advice for these is a flag that does not apply here.
        let lines = errors.trim_end().lines().map(|line| match line.contains("is built into node") {
            true => "  Node.js modules are not available in Flower; use a package that also runs in browsers.",
            false => line,
        });
        Err(io::Error::other(format!(
            "esbuild failed ({})\n{}",
            output.status,
            Vec::from_iter(lines).join("\n")
        )))
    }
}
