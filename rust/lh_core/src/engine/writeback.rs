//! Syncs table files while they are written, so that little is left for their last sync.
//!
//! RocksDB writes a table through the page cache and syncs it once it is complete. For the 60 MB of a compaction, this
//! takes up to 100 ms, in which the disk completes no sync of the log either: every caller waits. RocksDB's own remedy,
//! `bytes_per_sync`, needs a system call that the published builds of rocksdict leave out. Therefore, a thread is
//! notified of each write by inotify and syncs the file.

use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::File,
    io,
    mem::MaybeUninit,
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::JoinHandle,
};

use rustix::{
    fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags},
    io::Errno,
};

use crate::environment;

/// Extension of the files that RocksDB writes in bulk.
const TABLE_EXTENSION: &str = "sst";
/// Buffer for some tens of events; more wait in the kernel, which merges equal ones.
const EVENT_BYTES: usize = 4096;

/// Directories by their watch descriptor.
#[derive(Clone, Default)]
struct WatchedDirectories(Arc<Mutex<HashMap<i32, PathBuf>>>);

impl WatchedDirectories {
    fn lock(&self) -> MutexGuard<'_, HashMap<i32, PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Thread that syncs the tables which are written in some directories, until this is dropped.
pub struct Writeback {
    events: Arc<OwnedFd>,
    watched: WatchedDirectories,
    thread: Option<JoinHandle<()>>,
}

impl Writeback {
    /// Starts the thread. Errors: a directory does not exist, or the system has no watch left for this user.
    pub fn start(directories: &[PathBuf]) -> io::Result<Self> {
        Self::start_with(directories, |table| {
            // The table may be deleted already. RocksDB gets the same disk errors and handles them, because it has had
            // the file open for longer.
            let _ = File::open(table).and_then(|table| table.sync_data());
        })
    }

    fn start_with(directories: &[PathBuf], on_write: impl FnMut(&Path) + Send + 'static) -> io::Result<Self> {
        let events = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
        let watched = WatchedDirectories::default();
        let mut writeback = Self { events: events.clone(), watched: watched.clone(), thread: None };
        directories.iter().try_for_each(|directory| writeback.watch(directory))?;
        let thread = std::thread::Builder::new().name("writeback".to_owned());
        writeback.thread = Some(thread.spawn(move || run_on_each_write(&events, &watched, on_write))?);
        Ok(writeback)
    }

    /// Watches another directory, until it is deleted. Errors: as [`Writeback::start`].
    pub fn watch(&self, directory: &Path) -> io::Result<()> {
        // The lock keeps the thread from reading an event of the directory before it is listed.
        let mut watched = self.watched.lock();
        watched.insert(inotify::add_watch(&self.events, directory, WatchFlags::MODIFY)?, directory.to_owned());
        Ok(())
    }
}

/// Logs that a directory cannot be watched.
pub fn warn(error: &io::Error) {
    environment::warn(format_args!(
        "answers may have to wait for compactions, because the engine cannot watch them: {error}"
    ));
}

impl Drop for Writeback {
    fn drop(&mut self) {
        for watch in self.watched.lock().keys() {
            // Fails if the directory is gone, which has ended the watch already.
            let _ = inotify::remove_watch(&self.events, *watch);
        }
        // A panic has logged its message. Without the thread, replies are slower, but nothing is lost.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Calls `on_write` for each write to a table, until the last watch has ended.
fn run_on_each_write(events: &OwnedFd, watched: &WatchedDirectories, mut on_write: impl FnMut(&Path)) {
    let mut buffer = [MaybeUninit::uninit(); EVENT_BYTES];
    let mut events = Reader::new(events, &mut buffer);
    while !watched.lock().is_empty() {
        let event = match events.next() {
            Ok(event) => event,
            Err(Errno::INTR) => continue,
            Err(error) => return environment::warn(format_args!("tables are no longer written back early: {error}")),
        };
        if event.events().contains(ReadFlags::IGNORED) {
            watched.lock().remove(&event.wd());
            continue;
        }
        let directory = watched.lock().get(&event.wd()).cloned();
        if let (Some(directory), Some(name)) = (directory, event.file_name()) {
            let file = directory.join(OsStr::from_bytes(name.to_bytes()));
            if file.extension().is_some_and(|extension| extension == TABLE_EXTENSION) {
                on_write(&file);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::{fs, sync::mpsc};

    use super::*;
    use crate::{environment::SystemEntropy, ports::Entropy};

    #[test]
    fn reports_each_written_table_until_it_is_dropped() {
        let path = std::env::temp_dir().join(format!("littlehorse-writeback-{:x}", SystemEntropy.next_u64()));
        let stores = [path.join("shard-0"), path.join("meta")];
        stores.iter().for_each(|store| fs::create_dir_all(store).unwrap());
        let (sender, receiver) = mpsc::channel();
        let writeback =
            Writeback::start_with(&stores[..1], move |table| sender.send(table.to_owned()).unwrap()).unwrap();
        writeback.watch(&stores[1]).unwrap();
        for file in ["shard-0/LOG", "shard-0/000007.sst", "meta/000003.sst"] {
            fs::write(path.join(file), b"table").unwrap();
        }
        drop(writeback);
        let mut tables: Vec<_> = receiver.iter().collect();
        tables.dedup();
        assert_eq!(tables, [path.join("shard-0/000007.sst"), path.join("meta/000003.sst")]);
        fs::remove_dir_all(path).unwrap();
    }

    #[test]
    fn a_directory_that_does_not_exist_is_an_error() {
        let missing = std::env::temp_dir().join("littlehorse-writeback-of-nothing");
        assert_eq!(Writeback::start(&[missing]).err().map(|error| error.kind()), Some(io::ErrorKind::NotFound));
    }
}
