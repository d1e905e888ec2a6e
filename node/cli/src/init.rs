//! `flower init`: creates a TypeScript project.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use serde_json::json;

use super::{Failure, Output, print};

/// Pairs each path with the contents of the file between `$prefix` and `$suffix`.
macro_rules! embed {
    ($prefix:literal, $suffix:literal, [$($path:literal),* $(,)?]) => {
        &[$(($path, include_str!(concat!($prefix, $path, $suffix)))),*]
    };
}

type Files = &'static [(&'static str, &'static str)];

const PROJECT: Files = embed!(
    "init/",
    ".template",
    [
        "package.json",
        "tsconfig.json",
        "src/app.ts",
        "src/schema.ts",
        "test/app.test.ts"
    ]
);
/// With `--auth`, these replace or join the files of [`PROJECT`].
const LOGINS: Files = embed!(
    "init/auth/",
    ".template",
    [
        "package.json",
        "src/app.ts",
        "src/auth.ts",
        "src/schema.ts",
        "test/app.test.ts"
    ]
);
/// With `--tenants`, these replace or join the files of [`LOGINS`].
const TENANTS: Files = embed!(
    "init/tenants/",
    ".template",
    [
        "tsconfig.json",
        "src/app.ts",
        "src/auth.ts",
        "src/page.ts",
        "src/schema.ts",
        "test/app.test.ts",
        "web/index.html",
        "web/main.js"
    ]
);
/// Kept if they exist, as they do in most new repositories.
const OPTIONAL: Files = embed!("init/", ".template", [".gitignore", "README.md"]);
/// Flower's packages are not on the npm registry, so each project gets a copy.
const PACKAGES: Files = embed!(
    "../../sdk/",
    "",
    [
        "package.json",
        "index.js",
        "index.d.ts",
        "actions.js",
        "files.js",
        "files.d.ts",
        "jobs.js",
        "schema.js",
        "testing.js",
        "testing.d.ts",
        "client/package.json",
        "client/client.js",
        "client/client.d.ts",
        "client/files.js",
        "client/worker.js",
        "client/pages.js",
        "client/pages.d.ts",
        "client/react.js",
        "client/react.d.ts",
        "auth/package.json",
        "auth/adapter.js",
        "auth/api.js",
        "auth/backend.js",
        "auth/client.d.ts",
        "auth/client.js",
        "auth/credentials.js",
        "auth/deletions.js",
        "auth/edits.js",
        "auth/index.d.ts",
        "auth/index.js",
        "auth/inputs.js",
        "auth/invitations.js",
        "auth/keys.js",
        "auth/limits.js",
        "auth/links.js",
        "auth/mail.js",
        "auth/member-copy.js",
        "auth/member-rules.js",
        "auth/members.js",
        "auth/node.js",
        "auth/notes.js",
        "auth/options.js",
        "auth/organizations.js",
        "auth/passwords.js",
        "auth/revocations.js",
        "auth/rows.js",
        "auth/secrets.js",
        "auth/sessions.js",
        "auth/store.js",
        "auth/tables.js",
        "auth/tenants.js",
        "auth/testing.d.ts",
        "auth/testing.js",
        "auth/tokens.js",
        "auth/where.js",
    ]
);
const VENDOR: &str = "vendor/flower";

#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// The project directory; created if it does not exist.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// Only write or replace Flower's packages in vendor/flower, for an existing project.
    #[arg(long)]
    sdk_only: bool,
    /// Start with sign-up and password logins, through @flower/auth.
    #[arg(long, conflicts_with = "sdk_only")]
    auth: bool,
    /// Start with logins and organizations, each of which has its own partition.
    #[arg(long, conflicts_with = "sdk_only")]
    tenants: bool,
}

pub(super) fn init(args: InitArgs, output: Output) -> Result<(), Failure> {
    let InitArgs {
        dir,
        sdk_only,
        auth,
        tenants,
    } = args;
    let within = |dir: &Path, files: Files| {
        Vec::from_iter(files.iter().map(|(path, text)| (dir.join(path), *text)))
    };
    let mut files = within(&dir.join(VENDOR), PACKAGES);
    if !sdk_only {
        let mut project = within(&dir, PROJECT);
        let layers = [(auth || tenants, LOGINS), (tenants, TENANTS)];
        for (_, layer) in layers.into_iter().filter(|(is_wanted, _)| *is_wanted) {
            let layer = within(&dir, layer);
            project.retain(|(path, _)| layer.iter().all(|(other, _)| other != path));
            project.extend(layer);
        }
        files.splice(..0, project);
        if let Some((path, _)) = files.iter().find(|(path, _)| path.exists()) {
            return Err(Failure::here(format!(
                "{} already exists; nothing was written. Choose another directory, or use --sdk-only \
                 to add the SDK to this project",
                path.display()
            )));
        }
        files.extend(
            within(&dir, OPTIONAL)
                .into_iter()
                .filter(|(path, _)| !path.exists()),
        );
    }
    for (path, text) in &files {
        fs::create_dir_all(path.parent().unwrap_or(&dir))
            .and_then(|()| fs::write(path, text))
            .map_err(|e| Failure::here(format!("cannot write {}: {e}", path.display())))?;
    }
    if output == Output::Json {
        let paths = files.iter().map(|(path, _)| path.to_string_lossy());
        return print::json(&json!({ "files": Vec::from_iter(paths) }));
    }
    let dir = std::path::absolute(&dir).unwrap_or(dir);
    let dir = dir.display();
    let page = match tenants {
        true => "\nThen open http://127.0.0.1:7700/app",
        false => "",
    };
    print::line(match sdk_only {
        true => format!(
            "Wrote {VENDOR} in {dir}. In that directory, run:\n  npm install ./{VENDOR} ./{VENDOR}/client\nIf package.json lists those already, `npm install` is enough."
        ),
        false => format!(
            "Created a project in {dir}. In that directory, run:\n  npm install\n  npm test\n  npm run dev{page}"
        ),
    });
    Ok(())
}
