//! Divides the process's anonymous memory by the kind of mapping, from `/proc/self/smaps`.

use flower_api::limits::{KIB, MIB};

/// The allocator reserves its addresses in larger ranges than this, and stacks are smaller.
const MIN_ARENA_BYTES: u64 = 32 * MIB;

/// The resident bytes of the allocator's arenas, and those of stacks and static data. The written
/// pages of saved JavaScript heaps are in neither.
pub(super) fn arenas_and_stacks(smaps: &str) -> (u64, u64) {
    let (mut arenas, mut stacks) = (0, 0);
    let (mut is_heap, mut is_arena) = (false, false);
    for line in smaps.lines() {
        let mut words = line.split_ascii_whitespace();
        let name = words.next().unwrap_or_default();
        let kib = words.next().and_then(|kib| kib.parse::<u64>().ok());
        match (name, kib.map(|kib| kib.saturating_mul(KIB))) {
            ("Size:", Some(bytes)) => is_arena = bytes >= MIN_ARENA_BYTES,
            ("Anonymous:", _) if is_heap => {}
            ("Anonymous:", Some(bytes)) if is_arena => arenas = bytes.saturating_add(arenas),
            ("Anonymous:", Some(bytes)) => stacks = bytes.saturating_add(stacks),
            _ if name.ends_with(':') => {}
            _ => is_heap = line.contains("flower-heap"),
        }
    }
    (arenas, stacks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_heaps_count_as_neither() {
        let smaps = "\
            1-2 rw-p 0 00:01 7 /memfd:flower-heap (deleted)\nSize: 40000 kB\nAnonymous: 600 kB\n\
            2-3 rw-p 0 00:00 0\nSize: 1048576 kB\nRss: 9000 kB\nAnonymous: 9000 kB\nVmFlags: rd\n\
            3-4 rw-p 0 00:00 0 [stack]\nSize: 132 kB\nAnonymous: 40 kB\n";
        assert_eq!(arenas_and_stacks(smaps), (9_000 * KIB, 40 * KIB));
    }
}
