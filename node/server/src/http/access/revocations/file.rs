//! The file that keeps a node's revocations across a restart, when group 0 may be down.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use flower_group::users::revocations::Revocations;
use flower_runtime::env::{Env, ThreadId};

const NAME: &str = "revocations.bin";

pub(super) struct RevocationFile {
    env: Env,
    directory: PathBuf,
}

impl RevocationFile {
    pub fn new(env: &Env, directory: PathBuf) -> Self {
        Self {
            env: env.clone(),
            directory,
        }
    }

    pub async fn read(&self) -> io::Result<Revocations> {
        let path = self.directory.join(NAME);
        let read = self.env.run_on(ThreadId::Files, move || fs::read(path));
        match read.await.map_err(io::Error::other)? {
            Ok(bytes) => Revocations::decode(&bytes)
                .ok_or_else(|| io::Error::other(format!("{NAME} is damaged"))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Revocations::default()),
            Err(error) => Err(error),
        }
    }

    /// A power cut leaves either the old or the new contents.
    pub async fn write(&self, bytes: Vec<u8>) -> io::Result<()> {
        let directory = self.directory.clone();
        let work = move || replace(&directory, &bytes);
        let written = self.env.run_on(ThreadId::Files, work).await;
        written.map_err(io::Error::other)?
    }
}

fn replace(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{NAME}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(NAME))?;
    File::open(directory)?.sync_all()
}
