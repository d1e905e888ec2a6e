//! The random numbers of one operation.

use std::io;

use flower_engine::Deadline;
use rand::{Rng, SeedableRng, rngs::StdRng};
use rsa::rand_core::{TryCryptoRng, TryRng};

pub(super) struct Random {
    generator: StdRng,
    deadline: Deadline,
}

impl Random {
    pub fn new(seed: [u8; 32], deadline: &Deadline) -> Self {
        Self {
            generator: StdRng::from_seed(seed),
            deadline: deadline.clone(),
        }
    }

    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.generator.fill_bytes(&mut bytes);
        bytes
    }

    /// Fails after the deadline, which ends a search for primes.
    fn in_time(&mut self) -> io::Result<&mut StdRng> {
        match self.deadline.passed() {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(&mut self.generator),
        }
    }
}

impl TryRng for Random {
    type Error = io::Error;

    fn try_next_u32(&mut self) -> io::Result<u32> {
        self.in_time().map(Rng::next_u32)
    }

    fn try_next_u64(&mut self) -> io::Result<u64> {
        self.in_time().map(Rng::next_u64)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.in_time().map(|generator| generator.fill_bytes(bytes))
    }
}

impl TryCryptoRng for Random {}
