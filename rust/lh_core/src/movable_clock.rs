//! Implements a clock that tests can move ahead. The data directory stores the offset: if a restart took the clock
//! back, timers would fire that much later.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError, atomic::AtomicI64, atomic::Ordering},
};

use crate::{
    environment::SystemClock,
    ports::{Clock, MovableClock},
};

/// File of a data directory with the number of microseconds by which its clock is ahead.
const OFFSET_FILE: &str = "CLOCK_AHEAD_US";

/// A clock that is ahead of the system's clock by a stored offset.
pub struct OffsetClock {
    system: SystemClock,
    offset_us: AtomicI64,
    /// The offset at the start, which may be negative.
    first_offset_us: i64,
    file: PathBuf,
    /// Held while the clock is moved.
    move_lock: Mutex<()>,
}

impl OffsetClock {
    /// Opens the clock of a data directory with its stored offset.
    ///
    /// # Errors
    /// The directory cannot be read, or the file contains no number.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let first_offset_us = stored_offset_us(directory)?;
        Ok(Self {
            system: SystemClock::new(),
            offset_us: AtomicI64::new(first_offset_us),
            first_offset_us,
            file: directory.join(OFFSET_FILE),
            move_lock: Mutex::default(),
        })
    }
}

/// Rejects a data directory whose clock is ahead: by the system's clock, its timers would fire that much later.
///
/// # Errors
/// The clock is ahead, or the directory cannot be read.
pub fn require_zero_offset(directory: &Path) -> io::Result<()> {
    if stored_offset_us(directory)? == 0 {
        return Ok(());
    }
    let text = format!(
        "the clock of {} was moved ahead for tests: start with --movable-clock, or choose another --data-dir",
        directory.display()
    );
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

fn stored_offset_us(directory: &Path) -> io::Result<i64> {
    let file = directory.join(OFFSET_FILE);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    let damaged = |_| io::Error::new(io::ErrorKind::InvalidData, format!("{} contains no number", file.display()));
    text.trim().parse().map_err(damaged)
}

impl Clock for OffsetClock {
    fn wall_us(&self) -> i64 {
        self.system.wall_us().saturating_add(self.offset_us.load(Ordering::Relaxed))
    }

    /// Moves apply here as well: a moved clock must not look like a wall clock that was set.
    fn monotonic_ns(&self) -> u64 {
        let moved_us = self.offset_us.load(Ordering::Relaxed).abs_diff(self.first_offset_us);
        self.system.monotonic_ns().saturating_add(moved_us.saturating_mul(1_000))
    }

    fn thread_busy_ns(&self) -> u64 {
        self.system.thread_busy_ns()
    }
}

impl MovableClock for OffsetClock {
    fn advance_to(&self, wall_ms: i64) -> io::Result<()> {
        let _guard = self.move_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let offset_us = wall_ms.saturating_mul(1_000).saturating_sub(self.system.wall_us());
        if offset_us > self.offset_us.load(Ordering::Relaxed) {
            // Stored before anything happens at the new time. The rename keeps the file complete if the process is
            // killed.
            let unfinished = self.file.with_extension("unfinished");
            fs::write(&unfinished, format!("{offset_us}\n"))?;
            fs::rename(&unfinished, &self.file)?;
            self.offset_us.store(offset_us, Ordering::Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::{environment::SystemEntropy, ports::Entropy};

    #[test]
    fn a_clock_keeps_its_offset_over_a_restart_and_never_goes_back() {
        let name = format!("littlehorse-clock-{}-{:x}", std::process::id(), SystemEntropy.next_u64());
        let directory = std::env::temp_dir().join(name);
        fs::create_dir_all(&directory).unwrap();
        let clock = OffsetClock::open(&directory).unwrap();
        clock.advance_to(clock.wall_ms() - 1_000).unwrap();
        require_zero_offset(&directory).unwrap();
        let tomorrow_ms = clock.wall_ms() + 86_400_000;
        clock.advance_to(tomorrow_ms).unwrap();
        clock.advance_to(tomorrow_ms - 3_600_000).unwrap();
        assert!(clock.wall_ms() >= tomorrow_ms);
        assert!(OffsetClock::open(&directory).unwrap().wall_ms() >= tomorrow_ms);
        let error = require_zero_offset(&directory).unwrap_err();
        assert!(error.to_string().contains("--movable-clock"), "{error}");
        fs::write(directory.join(OFFSET_FILE), "soon").unwrap();
        assert!(OffsetClock::open(&directory).is_err());
        fs::remove_dir_all(directory).unwrap();
    }
}
