//! Classifies the free space on the disk of the log.

use std::sync::{
    Arc,
    atomic::{AtomicU8, AtomicU64, Ordering},
};

/// Level of free space on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum DiskSpace {
    /// Enough.
    Ample = 0,
    /// The log is compacted as far as the stores allow.
    Tight = 1,
    /// Commands that start something new are rejected.
    Low = 2,
    /// Only deletions are proposed.
    Full = 3,
    /// The log or a store could not be written: nothing is proposed.
    Failed = 4,
}

/// The latest level, shared with everything that depends on it. The job that prepares log segments updates it.
#[derive(Clone, Debug, Default)]
pub struct SharedDiskSpace {
    level: Arc<AtomicU8>,
    compaction_bytes: Arc<AtomicU64>,
}

impl DiskSpace {
    /// Returns the level with this number.
    pub fn from_u8(number: u8) -> Self {
        match number {
            0 => Self::Ample,
            1 => Self::Tight,
            2 => Self::Low,
            3 => Self::Full,
            _ => Self::Failed,
        }
    }
}

impl SharedDiskSpace {
    /// Returns the latest level.
    pub fn get(&self) -> DiskSpace {
        DiskSpace::from_u8(self.level.load(Ordering::Relaxed))
    }

    /// Records a new level.
    pub fn set(&self, space: DiskSpace) {
        self.level.store(space as u8, Ordering::Relaxed);
    }

    /// Returns the free bytes that the stores need for a compaction, which new work must not take.
    pub fn compaction_bytes(&self) -> u64 {
        self.compaction_bytes.load(Ordering::Relaxed)
    }

    /// Sets [`Self::compaction_bytes`]; the next check of the free space uses it.
    pub fn reserve_for_compaction(&self, bytes: u64) {
        self.compaction_bytes.store(bytes, Ordering::Relaxed);
    }
}
