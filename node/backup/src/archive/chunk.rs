//! Downloads, decrypts and decompresses a snapshot part or a log segment.

use anyhow::{Result, bail};
use flower_runtime::env::{Env, ThreadId};

use super::{
    encryption::KeyError,
    format::read_chunk,
    store::{Folder, Object},
};

/// A missing or corrupt object.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Damaged(pub String);

/// A downloaded snapshot part or log segment.
pub(crate) struct Chunk {
    folder: Folder,
    name: String,
    pub object: Object,
}

impl Chunk {
    pub async fn fetch(folder: &Folder, name: String) -> Result<Self> {
        let path = folder.path(&name);
        let missing = || Damaged(format!("{path} is missing from the backup store"));
        let object = folder.get(&name).await?.ok_or_else(missing)?;
        Ok(Self {
            folder: folder.clone(),
            name,
            object,
        })
    }

    /// Passes each frame to `visit` on the disk thread.
    pub async fn feed<S: Send + 'static>(
        self,
        env: &Env,
        mut state: S,
        visit: impl Fn(&mut S, &[u8]) -> Result<()> + Send + 'static,
    ) -> Result<S> {
        let work = move || {
            let chunk = self.folder.decrypt(&self.name, self.object.bytes);
            match chunk.and_then(|chunk| read_chunk(&chunk, |frame| visit(&mut state, frame))) {
                Ok(()) => Ok(state),
                Err(error) if error.is::<flower_store::Fatal>() || error.is::<KeyError>() => {
                    Err(error)
                }
                Err(error) => {
                    let path = self.folder.path(&self.name);
                    bail!(Damaged(format!("{path} is corrupt: {error}")))
                }
            }
        };
        env.run_on(ThreadId::Backup, work).await?
    }
}
