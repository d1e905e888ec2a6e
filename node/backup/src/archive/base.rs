//! The components of a term on which the others build. Each uses only those listed before it.

use std::sync::Arc;

use super::{archiver::Archiver, inventory::Inventory, keys::Keys, origin::Ownership, term::Term};
use crate::archive::Archive;

pub(crate) struct Base {
    pub archive: Arc<Archive>,
    pub term: Arc<Term>,
    pub ownership: Arc<Ownership>,
    pub inventory: Arc<Inventory>,
    pub keys: Arc<Keys>,
    pub archiver: Arc<Archiver>,
}

impl Base {
    pub fn new(archive: &Arc<Archive>, term: u64) -> Self {
        let term = Arc::new(Term::new(archive, term));
        let ownership = Arc::new(Ownership::new(archive, &term));
        let inventory = Arc::new(Inventory::new(archive));
        let keys = Arc::new(Keys::new(archive, &inventory));
        let archiver = Archiver::new(archive, &term, &ownership, &inventory, &keys);
        Self {
            archive: archive.clone(),
            term,
            ownership,
            inventory,
            keys,
            archiver: Arc::new(archiver),
        }
    }
}
