//! Implements the traits of [`crate::ports`] with the operating system: clocks, random numbers, a directory, threads.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread::JoinHandle,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

pub use crate::logging::warn;
use crate::{
    encryption::Keyring,
    ports::{
        BackgroundJob, Clock, Disk, DiskFile, Entropy, Environment, JobHandle, JobSpawner, NextRun, TimerPrecision,
    },
};

/// Bytes written between two syncs while a file is filled with zeros: the log's own syncs wait for one such chunk at
/// most.
const FILL_BYTES: usize = 1 << 20;

/// Suffix of a file that is not complete yet.
const UNFINISHED_SUFFIX: &str = ".unfinished";

/// Environment variable for tests that need the whole log: a directory to which segments are copied before they are
/// renamed or removed.
const LOG_ARCHIVE_VARIABLE: &str = "LH_TEST_LOG_ARCHIVE";

/// Creates the real environment with the log in `log_directory`, which is created if it does not exist.
pub fn real(log_directory: &Path) -> io::Result<Environment> {
    let log = DirectoryDisk::open(log_directory)?;
    Ok(Environment {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        log_disk: Arc::new(match std::env::var_os(LOG_ARCHIVE_VARIABLE) {
            Some(archive) => log.with_archive(archive.into()),
            None => log,
        }),
        jobs: Arc::new(ThreadSpawner),
        timer_precision: TimerPrecision::SubMillisecond,
    })
}

/// The clocks of the operating system.
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts now.
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn wall_us(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_micros()).unwrap_or(i64::MAX),
            // A clock before 1970 belongs to a machine whose time was never set.
            Err(_) => 0,
        }
    }

    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Asks the runtime, because each thread has its own. Unlike processor time, the result includes the time in which
    /// the thread has waited for a processor.
    fn thread_busy_ns(&self) -> u64 {
        let busy = tokio::runtime::Handle::current().metrics().worker_total_busy_duration(0);
        u64::try_from(busy.as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Random numbers of the kernel.
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn next_u64(&self) -> u64 {
        getrandom::u64().expect("the kernel has random numbers once the system is up")
    }
}

/// A directory of a file system.
pub struct DirectoryDisk {
    path: PathBuf,
    /// Directory to which files are copied before they are renamed or removed.
    archive: Option<PathBuf>,
}

impl DirectoryDisk {
    /// Opens the directory, creating it if needed.
    pub fn open(path: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(path)?;
        Ok(Self { path: path.to_owned(), archive: None })
    }

    /// Copies files to `archive` before they are renamed or removed, for tests that need the whole log.
    pub fn with_archive(self, archive: PathBuf) -> Self {
        Self { archive: Some(archive), ..self }
    }

    /// Copies a file to the archive. A copy that a crash interrupts is repeated: the file keeps its name until the copy
    /// is complete.
    fn archive_file(&self, name: &str) -> io::Result<()> {
        match &self.archive {
            Some(archive) => std::fs::copy(self.path.join(name), archive.join(name)).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Creates a file of zeros whose blocks are all written, so that syncs of later writes have no metadata to update.
    /// The file gets its name when it is complete, so that a full disk leaves no short file behind.
    fn create(&self, name: &str, length: u64) -> io::Result<()> {
        let unfinished = self.path.join(format!("{name}{UNFINISHED_SUFFIX}"));
        let filled = File::create(&unfinished).and_then(|file| fill(file, length));
        if let Err(error) = filled {
            // This only frees space: the file may not exist, and the next attempt overwrites a leftover.
            let _ = std::fs::remove_file(&unfinished);
            return Err(error);
        }
        std::fs::rename(&unfinished, self.path.join(name))
    }
}

fn fill(mut file: File, length: u64) -> io::Result<()> {
    let zeros = vec![0; FILL_BYTES];
    let mut remaining = length;
    while remaining > 0 {
        let chunk = remaining.min(FILL_BYTES as u64);
        file.write_all(&zeros[..chunk as usize])?;
        file.sync_data()?;
        remaining -= chunk;
    }
    file.sync_all()
}

impl Disk for DirectoryDisk {
    fn keyring(&self) -> Keyring {
        Keyring::of_process().clone()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            if let Ok(name) = entry?.file_name().into_string()
                && !name.ends_with(UNFINISHED_SUFFIX)
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        std::fs::read(self.path.join(name))
    }

    fn open(&self, name: &str, preallocate: u64) -> io::Result<Box<dyn DiskFile>> {
        let path = self.path.join(name);
        if !path.try_exists()? {
            self.create(name, preallocate)?;
        }
        Ok(Box::new(SystemFile(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.archive_file(from)?;
        std::fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.archive_file(name)?;
        std::fs::remove_file(self.path.join(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let status = rustix::fs::statvfs(&self.path)?;
        Ok(status.f_bavail.saturating_mul(status.f_frsize))
    }
}

struct SystemFile(File);

impl DiskFile for SystemFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }
}

/// Spawner that runs each background job on a thread of its own.
pub struct ThreadSpawner;

impl JobSpawner for ThreadSpawner {
    fn spawn(&self, name: String, mut job: Box<dyn BackgroundJob>) -> io::Result<Arc<dyn JobHandle>> {
        // One pending wake-up is enough, because the next run processes everything that is queued. A wake-up during a
        // run is not lost.
        let (wake_sender, wake_receiver) = mpsc::sync_channel(1);
        let run = move || {
            loop {
                // If the handle has been dropped, `recv` returns at once, and the job finds its queue closed.
                match job.run_once() {
                    NextRun::OnWake => drop(wake_receiver.recv()),
                    NextRun::OnWakeOrAfter(time) => drop(wake_receiver.recv_timeout(time)),
                    NextRun::Never => return,
                }
            }
        };
        let thread = std::thread::Builder::new().name(name).spawn(run)?;
        Ok(Arc::new(ThreadJobHandle { wake: wake_sender, thread: Mutex::new(Some(thread)) }))
    }
}

struct ThreadJobHandle {
    wake: mpsc::SyncSender<()>,
    /// `None` after the thread has been joined.
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl JobHandle for ThreadJobHandle {
    fn wake(&self) {
        // `Full` means that a wake-up is already pending, `Disconnected` that the job has ended.
        let _ = self.wake.try_send(());
    }

    fn join(&self) -> bool {
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        thread.is_none_or(|thread| thread.join().is_ok())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn directory(test: &str) -> PathBuf {
        std::env::temp_dir().join(format!("littlehorse-{test}-{}-{:x}", std::process::id(), SystemEntropy.next_u64()))
    }

    #[test]
    fn a_file_is_created_written_and_listed() {
        let path = directory("disk");
        let disk = DirectoryDisk::open(&path).unwrap();
        let mut file = disk.open("a.seg", 3 << 20).unwrap();
        file.write_at(2 << 20, b"here").unwrap();
        file.sync().unwrap();
        std::fs::write(path.join("b.seg.unfinished"), b"half").unwrap();
        let bytes = disk.read("a.seg").unwrap();
        assert_eq!(bytes.len(), 3 << 20);
        assert_eq!(&bytes[2 << 20..(2 << 20) + 4], b"here");
        disk.rename("a.seg", "c.seg").unwrap();
        disk.sync_directory().unwrap();
        assert_eq!(disk.list().unwrap(), ["c.seg"]);
        assert!(disk.free_bytes().unwrap() > 0);
        disk.remove("c.seg").unwrap();
        assert!(disk.list().unwrap().is_empty());
        std::fs::remove_dir_all(path).unwrap();
    }

    #[test]
    fn renamed_and_removed_files_are_archived() {
        let (path, archive) = (directory("disk"), directory("archive"));
        std::fs::create_dir_all(&archive).unwrap();
        let disk = DirectoryDisk::open(&path).unwrap().with_archive(archive.clone());
        for (name, content) in [("a.seg", b"first"), ("b.seg", b"other")] {
            disk.open(name, 0).unwrap().write_at(0, content).unwrap();
        }
        disk.rename("a.seg", "c.seg").unwrap();
        disk.remove("b.seg").unwrap();
        assert_eq!(disk.list().unwrap(), ["c.seg"]);
        assert_eq!(std::fs::read(archive.join("a.seg")).unwrap(), b"first");
        assert_eq!(std::fs::read(archive.join("b.seg")).unwrap(), b"other");
        std::fs::remove_dir_all(path).unwrap();
        std::fs::remove_dir_all(archive).unwrap();
    }

    #[test]
    fn monotonic_time_never_goes_back_and_entropy_differs() {
        let clock = SystemClock::new();
        let (first, second) = (clock.monotonic_ns(), clock.monotonic_ns());
        assert!(first <= second);
        assert!(clock.wall_ms() > 1_600_000_000_000);
        assert_ne!(SystemEntropy.next_u64(), SystemEntropy.next_u64());
    }
}
