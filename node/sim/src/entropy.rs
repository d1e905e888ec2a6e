//! Overrides the system clock and randomness on simulation threads, so that libraries that use them
//! (hashers, hyper's `date` header, QuickJS) get values determined by the seed. Other threads are
//! unaffected. Not for shipped programs. Linux only: elsewhere simulations run, but a seed may not
//! replay exactly.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use rand::{SeedableRng, rngs::StdRng};

/// Unix time, in seconds, at which simulations start.
pub const BEGINNING_S: u64 = 1_700_000_000;

thread_local! {
    static RNG: RefCell<Option<StdRng>> = const { RefCell::new(None) };
    static NOW: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs `work` on a new thread whose system clock is set by [`set_clock`] and whose randomness is
/// determined by `seed`. Propagates its panic.
pub fn with_seed<T: Send>(seed: u64, work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let run = move || {
            RNG.set(Some(StdRng::seed_from_u64(seed)));
            set_clock(Duration::ZERO);
            work()
        };
        let thread = std::thread::Builder::new()
            .name("world".into())
            .stack_size(16 << 20)
            .spawn_scoped(scope, run)
            .expect("a thread starts");
        match thread.join() {
            Ok(value) => value,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}

/// Sets this thread's system clock to `elapsed` after the simulation's start.
pub fn set_clock(elapsed: Duration) {
    NOW.set(Some(elapsed));
}

/// This thread's time since the simulation's start; zero outside a simulation.
pub fn clock() -> Duration {
    NOW.get().unwrap_or_default()
}

#[cfg(target_os = "linux")]
fn fill(bytes: &mut [u8]) -> bool {
    use rand::Rng;
    // The generator is already destroyed while a thread exits.
    let filled = RNG.try_with(|rng| {
        let Ok(mut rng) = rng.try_borrow_mut() else {
            return false;
        };
        rng.as_mut().map(|rng| rng.fill_bytes(bytes)).is_some()
    });
    filled.unwrap_or(false)
}

/// Replaces libc's `getrandom`: seeded on simulation threads, and the system call elsewhere.
///
/// # Safety
/// As the system call: `buffer` has room for `length` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(
    buffer: *mut libc::c_void,
    length: libc::size_t,
    flags: libc::c_uint,
) -> libc::ssize_t {
    if !buffer.is_null() && length <= isize::MAX as usize {
        // SAFETY: the caller guarantees `length` writable bytes.
        let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
        if fill(bytes) {
            return length as libc::ssize_t;
        }
    }
    // SAFETY: the caller's arguments are forwarded unchanged.
    unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as libc::ssize_t }
}

/// Replaces libc's `clock_gettime`: simulated time on simulation threads, and the system call
/// elsewhere.
///
/// # Safety
/// As the system call: `time` is null or points to a `timespec`.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(
    clock: libc::clockid_t,
    time: *mut libc::timespec,
) -> libc::c_int {
    let now = NOW.try_with(Cell::get).ok().flatten();
    if let Some(elapsed) = now
        && !time.is_null()
        && matches!(
            clock,
            libc::CLOCK_REALTIME | libc::CLOCK_MONOTONIC | libc::CLOCK_REALTIME_COARSE
        )
    {
        let sample = libc::timespec {
            tv_sec: (BEGINNING_S + elapsed.as_secs()) as libc::time_t,
            tv_nsec: elapsed.subsec_nanos().into(),
        };
        // SAFETY: the caller guarantees that `time` points to a `timespec`.
        unsafe { time.write(sample) };
        return 0;
    }
    // SAFETY: the caller's arguments are forwarded unchanged.
    unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as libc::c_int }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::{collections::HashSet, time::SystemTime};

    use flower_engine::{Deadline, Limits, inspect};

    use super::*;

    /// Samples the standard library's hasher and clock.
    fn sample() -> (Vec<u32>, SystemTime) {
        let set: HashSet<u32> = (0..100).collect();
        (set.into_iter().collect(), SystemTime::now())
    }

    #[test]
    fn the_seed_determines_system_time_and_randomness() {
        let (order, time) = with_seed(1, sample);
        assert_eq!((order.clone(), time), with_seed(1, sample));
        assert_ne!(order, with_seed(2, sample).0);
        assert_eq!(
            time.duration_since(SystemTime::UNIX_EPOCH).unwrap(),
            Duration::from_secs(BEGINNING_S)
        );
        assert_ne!(time, SystemTime::now(), "other threads have the system's");
    }

    #[test]
    fn the_hash_seeds_of_quickjs_come_from_the_seed() {
        let next_bytes_after = |runtimes: usize| {
            with_seed(1, || {
                for _ in 0..runtimes {
                    drop(inspect(
                        "",
                        &Limits::default(),
                        &Deadline::never(),
                        flower_engine::js::Origin::New,
                    ));
                }
                let mut bytes = [0; 16];
                assert!(fill(&mut bytes));
                bytes
            })
        };
        assert_eq!(next_bytes_after(2), next_bytes_after(2));
        assert_ne!(next_bytes_after(2), next_bytes_after(1));
    }
}
