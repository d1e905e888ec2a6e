//! Randomness as a tree of seeds. A child depends only on its parent and its role, so one number
//! reproduces a whole simulation run. In production, the operating system provides the root.

use std::io;

use rand::{SeedableRng, TryRng, rngs::StdRng};
use sha2::{Digest, Sha256};

/// A seed from which child seeds are derived.
#[derive(Clone)]
pub struct SeedTree([u8; 32]);

impl SeedTree {
    /// A deterministic root, for simulation and tests.
    pub fn from_number(seed: u64) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"flower-seed");
        hash.update(seed.to_be_bytes());
        Self(hash.finalize().into())
    }

    /// An unpredictable root.
    ///
    /// # Errors
    /// When the operating system provides no randomness.
    pub(crate) fn from_os() -> io::Result<Self> {
        let mut seed = [0; 32];
        rand::rngs::SysRng.try_fill_bytes(&mut seed).map_err(|e| {
            io::Error::other(format!("cannot get random bytes from the system: {e}"))
        })?;
        Ok(Self(seed))
    }

    /// Derives the seed for `role` deterministically.
    #[must_use]
    pub fn child(&self, role: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(self.0);
        hash.update(role.as_bytes());
        Self(hash.finalize().into())
    }

    /// One random number, without the cost of a generator. Use the seed for nothing else.
    pub fn into_number(self) -> u64 {
        u64::from_be_bytes(std::array::from_fn(|at| self.0[at]))
    }

    /// A generator that begins at this seed. Cryptographically strong when the root is.
    pub fn rng(&self) -> StdRng {
        StdRng::from_seed(self.0)
    }
}

#[cfg(test)]
mod tests {
    use rand::Rng;

    use super::*;

    #[test]
    fn children_depend_on_root_and_role_alone() {
        let draw = |seed, role| SeedTree::from_number(seed).child(role).rng().next_u64();
        assert_eq!(draw(1, "a"), draw(1, "a"));
        assert_ne!(draw(1, "a"), draw(1, "b"));
        assert_ne!(draw(1, "a"), draw(2, "a"));
    }
}
