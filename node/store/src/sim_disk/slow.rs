//! A file whose reads or writes are slow. A simulated thread cannot block, so the disk only counts
//! those operations, and the simulator makes the thread wait for them afterwards.

use super::{Device, SimDisk};
use crate::disk::{FileName, pending::Access};

#[derive(Clone, Copy)]
pub(super) struct SlowFile {
    file: FileName,
    access: Access,
    operations: u32,
    /// Whether its file system cannot tell that a read would wait.
    pub is_opaque: bool,
}

impl Device {
    /// Records an operation that has reached the device.
    pub(super) fn count_if_slow(&mut self, file: FileName, access: Access) {
        if let Some(slow) = &mut self.slow
            && (slow.file, slow.access) == (file, access)
        {
            slow.operations += 1;
        }
    }
}

impl SimDisk {
    /// Begins to count the operations on this file in this direction.
    pub fn set_slow_file(&self, file: FileName, access: Access) {
        self.device.lock().slow = Some(SlowFile {
            file,
            access,
            operations: 0,
            is_opaque: false,
        });
    }

    /// From now on, the file system cannot tell which reads of the slow file would wait.
    pub fn hide_cache(&self) {
        (self.device.lock().slow.iter_mut()).for_each(|slow| slow.is_opaque = true);
    }

    /// The number of slow operations that nobody has waited for yet.
    pub fn slow_operations(&self) -> u32 {
        self.device.lock().slow.map_or(0, |slow| slow.operations)
    }

    /// Like [`Self::slow_operations`], for the caller that waits for them.
    pub fn take_slow_operations(&self) -> u32 {
        let slow = &mut self.device.lock().slow;
        (slow.as_mut()).map_or(0, |slow| std::mem::take(&mut slow.operations))
    }
}
