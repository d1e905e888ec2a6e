//! Samples reuse distances: how much other data was used between two uses of a page. A cache that
//! evicts the least recently used page misses exactly the reads whose distance exceeds its size.
//!
//! Only pages whose hash is below a threshold are followed, and each stands for all those that are
//! not (SHARDS, Waldspurger and others, FAST 2015). Pure.

use xxhash_rust::xxh3::xxh3_64;

pub(super) const PAGE_BYTES: u64 = 4096;
/// The most pages that are followed, at four bytes each.
const MAX_SAMPLES: u64 = 16_384;
/// At most one page in this many is followed.
const MIN_STRIDE: u64 = 32;
/// The buckets of distances grow by 4% each, from 1 MiB to 16 TiB.
const FIRST_BUCKET_BYTES: f64 = 1_048_576.0;
const BUCKETS_PER_DOUBLING: usize = 16;
const BUCKETS: usize = 24 * BUCKETS_PER_DOUBLING;

/// Page reads by their reuse distance.
#[derive(Debug, Clone)]
pub struct Distances {
    /// The last bucket has the first reads, and those beyond the horizon.
    reads: Vec<f64>,
}

impl Default for Distances {
    fn default() -> Self {
        Self {
            reads: vec![0.0; BUCKETS + 1],
        }
    }
}

/// The bucket of a distance, with its place in that bucket as the fraction.
fn bucket(bytes: u64) -> f64 {
    let doublings = (bytes as f64 / FIRST_BUCKET_BYTES).log2();
    (doublings * BUCKETS_PER_DOUBLING as f64).clamp(0.0, BUCKETS as f64)
}

impl Distances {
    /// Adds reads at a distance in bytes, or at an unknown one.
    pub fn add(&mut self, distance: Option<u64>, reads: f64) {
        self.reads[distance.map_or(BUCKETS, |bytes| bucket(bytes) as usize)] += reads;
    }

    /// The reads that a cache of this size would miss.
    pub fn misses(&self, cache_bytes: u64) -> f64 {
        let edge = bucket(cache_bytes);
        let beyond = &self.reads[edge as usize..];
        beyond.iter().sum::<f64>() - beyond[0] * edge.fract()
    }

    /// Updates each bucket from the same bucket of `other`.
    pub fn merge(&mut self, other: &Self, update: impl Fn(&mut f64, f64)) {
        for (own, other) in self.reads.iter_mut().zip(&other.reads) {
            update(own, *other);
        }
    }
}

pub(super) fn hash(page: u64) -> u32 {
    xxh3_64(&page.to_le_bytes()) as u32
}

/// Follows no page until it has a horizon.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// The hashes of the followed pages, most recently used first.
    stack: Vec<u32>,
    capacity: usize,
    /// One page in this many is followed.
    stride: u64,
    distances: Distances,
}

impl Sampler {
    /// Pages with a lower hash are followed.
    pub fn threshold(&self) -> u32 {
        u64::from(u32::MAX).checked_div(self.stride).unwrap_or(0) as u32
    }

    /// Sets the longest distance that is measured.
    pub(crate) fn set_horizon(&mut self, bytes: u64) {
        let pages = bytes.div_ceil(PAGE_BYTES).max(1);
        let stride = pages.div_ceil(MAX_SAMPLES).max(MIN_STRIDE);
        if stride > self.stride {
            self.stride = stride;
            let threshold = self.threshold();
            self.stack.retain(|hash| *hash < threshold);
        } else if stride < self.stride / 4 {
            // A denser sample must start over, so a somewhat coarse one is kept.
            self.stride = stride;
            self.stack.clear();
        }
        self.capacity = pages.div_ceil(self.stride) as usize;
        self.stack.truncate(self.capacity);
    }

    /// Whether the pages used so far reach the horizon.
    pub fn is_full(&self) -> bool {
        self.stack.len() == self.capacity
    }

    pub fn read(&mut self, hash: u32) {
        if hash < self.threshold() {
            let depth = self.move_to_front(hash);
            let distance = depth.map(|depth| (depth as u64 + 1) * self.stride * PAGE_BYTES);
            self.distances.add(distance, self.stride as f64);
        }
    }

    /// A written page enters the cache without a read.
    pub fn write(&mut self, hash: u32) {
        if hash < self.threshold() {
            self.move_to_front(hash);
        }
    }

    /// The reads since the last call.
    pub fn take(&mut self) -> Distances {
        std::mem::take(&mut self.distances)
    }

    /// Returns the page's former depth.
    fn move_to_front(&mut self, hash: u32) -> Option<usize> {
        let depth = self.depth(hash);
        if depth.is_none() && !self.is_full() {
            self.stack.push(hash);
        }
        let end = depth.unwrap_or(self.stack.len() - 1);
        self.stack.copy_within(..end, 1);
        self.stack[0] = hash;
        depth
    }

    fn depth(&self, hash: u32) -> Option<usize> {
        // `contains` is vectorized, and `position` is not.
        const CHUNK: usize = 128;
        let mut chunks = self.stack.chunks(CHUNK);
        let start = CHUNK * chunks.position(|chunk| chunk.contains(&hash))?;
        let rest = &self.stack[start..];
        Some(start + rest.iter().position(|other| *other == hash)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn pages(mib: u64) -> impl Iterator<Item = u32> {
        (0..mib * MIB / PAGE_BYTES).map(hash)
    }

    fn sampler(horizon_mib: u64) -> Sampler {
        let mut sampler = Sampler::default();
        sampler.set_horizon(horizon_mib * MIB);
        sampler
    }

    #[test]
    fn uniform_reads_miss_by_the_share_that_does_not_fit() {
        let mut sampler = sampler(1_024);
        pages(200).for_each(|page| sampler.write(page));
        for read in 0..400_000 {
            let page = u64::from(hash(!read)) % (200 * MIB / PAGE_BYTES);
            sampler.read(hash(page));
        }
        let distances = sampler.take();
        for (mib, expected) in [(0, 1.0), (50, 0.75), (150, 0.25), (230, 0.0)] {
            let share = distances.misses(mib * MIB) / 400_000.0;
            assert!((share - expected).abs() < 0.06, "{mib} MiB: {share}");
        }
    }

    #[test]
    fn distances_survive_a_resize() {
        let mut sampler = sampler(1_024);
        pages(200).for_each(|page| sampler.write(page));
        for horizon_mib in [8_192, 2_048] {
            sampler.set_horizon(horizon_mib * MIB);
            pages(200).for_each(|page| sampler.read(page));
            let distances = sampler.take();
            assert!(distances.misses(170 * MIB) > 43_000.0);
            assert!(distances.misses(240 * MIB) < 1.0);
        }
    }

    #[test]
    fn pages_beyond_the_horizon_are_forgotten() {
        assert!(sampler(1 << 24).capacity as u64 <= MAX_SAMPLES);
        let mut sampler = sampler(64);
        pages(200).for_each(|page| sampler.write(page));
        pages(200).for_each(|page| sampler.read(page));
        assert_eq!(sampler.stack.len(), 512);
        assert!(sampler.take().misses(u64::MAX) > 46_000.0);
    }
}
