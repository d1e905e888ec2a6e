//! What the kernel knows about a thread. Other systems than Linux tell nothing.

use std::time::Duration;

/// A thread of this process. Once it has exited, nothing is known about it.
#[derive(Debug, Clone, Copy)]
pub(super) struct KernelThread {
    id: libc::pid_t,
    clock: libc::clockid_t,
}

impl KernelThread {
    #[cfg(target_os = "linux")]
    pub fn current() -> Option<Self> {
        let mut clock = 0;
        // SAFETY: the handle is that of the calling thread, and `clock` is writable.
        let code = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) };
        // SAFETY: the call has no arguments, and cannot fail.
        let id = unsafe { libc::gettid() };
        (code == 0).then_some(Self { id, clock })
    }

    #[cfg(not(target_os = "linux"))]
    pub fn current() -> Option<Self> {
        None
    }

    pub fn cpu_time(self) -> Option<Duration> {
        let mut time = libc::timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // SAFETY: `time` is writable, and the clock of a thread that has exited is only an error.
        let code = unsafe { libc::clock_gettime(self.clock, &raw mut time) };
        (code == 0).then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    pub fn is_runnable(self) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/self/task/{}/stat", self.id));
        // The state follows the name, which may itself have parentheses.
        stat.is_ok_and(|stat| (stat.rsplit_once(") ")).is_some_and(|(_, it)| it.starts_with('R')))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_a_thread_that_works_is_runnable_and_uses_cpu_time() {
        let me = KernelThread::current().unwrap();
        let before = me.cpu_time();
        assert!(me.is_runnable());
        while me.cpu_time() == before {}
        let ((send, receive), (_wake, sleep)) =
            (std::sync::mpsc::channel(), std::sync::mpsc::channel::<()>());
        std::thread::spawn(move || (send.send(KernelThread::current()), sleep.recv()));
        let other = receive.recv().unwrap().unwrap();
        while other.is_runnable() {}
        assert!(other.cpu_time().is_some());
    }
}
