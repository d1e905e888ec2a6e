//! The directory of an export. It has a temporary name until it is complete.

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions},
    io::{self, BufWriter, Read, Seek, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use tempfile::TempDir;
use tokio::sync::Mutex;

use super::{decode::Section, manifest::Manifest};
use crate::Failure;

/// Other downloads get a turn after this many bytes are copied, so that their nodes do not give up.
const SLICE_BYTES: u64 = 1 << 20;

pub(super) struct Folder {
    temporary: TempDir,
    destination: PathBuf,
    /// Keeps the lines of two partitions apart.
    appending: Mutex<()>,
}

impl Folder {
    /// Creates an empty file for each table.
    pub fn create(destination: &Path, tables: &BTreeSet<String>) -> Result<Self, Failure> {
        let is_new = destination != Path::new("-") && destination.symlink_metadata().is_err();
        let place = destination.parent().zip(destination.file_name());
        let Some((parent, name)) = place.filter(|_| is_new) else {
            return Err(Failure::here(format!(
                "cannot export to {}; name a directory that does not exist yet",
                destination.display()
            )));
        };
        let temporary = tempfile::Builder::new()
            .prefix(&format!("{}.", name.display()))
            .suffix(".part")
            .permissions(Permissions::from_mode(0o770))
            .tempdir_in(parent);
        let folder = Self {
            temporary: temporary.map_err(|why| unwritten(destination, &why))?,
            destination: parent.join(name),
            appending: Mutex::default(),
        };
        for table in tables {
            File::create_new(folder.path_of(table)).map_err(|why| folder.unwritten(&why))?;
        }
        Ok(folder)
    }

    /// A file without a name, on the same volume.
    pub fn spool(&self) -> io::Result<File> {
        tempfile::tempfile_in(&self.temporary)
    }

    /// Copies each section of `spool` to the file of its table.
    pub async fn append(&self, mut spool: &File, sections: &[Section]) -> io::Result<()> {
        let _appending = self.appending.lock().await;
        spool.rewind()?;
        for section in sections {
            let path = self.path_of(&section.table);
            let mut file = File::options().append(true).open(path)?;
            let mut left = section.bytes;
            while left > 0 {
                match io::copy(&mut spool.take(left.min(SLICE_BYTES)), &mut file)? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    copied => left -= copied,
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Writes the manifest, and gives the directory its name.
    pub fn keep(mut self, manifest: &Manifest) -> Result<(), Failure> {
        self.publish(manifest).map_err(|why| self.unwritten(&why))?;
        self.temporary.disable_cleanup(true);
        Ok(())
    }

    fn publish(&self, manifest: &Manifest) -> io::Result<()> {
        let directory = self.temporary.path();
        for entry in fs::read_dir(directory)? {
            File::open(entry?.path())?.sync_all()?;
        }
        let mut file = BufWriter::new(File::create_new(directory.join("manifest.json"))?);
        serde_json::to_writer_pretty(&mut file, manifest)?;
        writeln!(file)?;
        file.into_inner()?.sync_all()?;
        File::open(directory)?.sync_all()?;
        fs::rename(directory, &self.destination)
    }

    pub fn unwritten(&self, why: &io::Error) -> Failure {
        unwritten(&self.destination, why)
    }

    fn path_of(&self, table: &str) -> PathBuf {
        self.temporary.path().join(format!("{table}.jsonl"))
    }
}

fn unwritten(destination: &Path, why: &io::Error) -> Failure {
    Failure::here(format!("cannot write {}: {why}", destination.display()))
}
