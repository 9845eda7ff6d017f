//! Provides a disk and a store in memory, with injected faults, for the tests of log and shard.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use lh_machine::Writes;

use crate::encryption::Keyring;
use crate::ports::{Disk, DiskFile, Store};

#[derive(Clone, Default)]
struct File {
    /// Content that a read returns.
    now: Vec<u8>,
    /// Content after a power failure.
    durable: Vec<u8>,
    /// Writes since the last sync.
    unsynced: Vec<(usize, Vec<u8>)>,
}

#[derive(Default)]
struct Content {
    files: BTreeMap<String, File>,
    syncs: u64,
    fail_sync_at: Option<u64>,
    free: Option<u64>,
    full: Option<io::ErrorKind>,
    fail_move: bool,
    fail_creation: bool,
    keyring: Keyring,
}

/// A disk in memory; clones are the same disk.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<Content>>);

impl MemoryDisk {
    /// Returns an independent disk with the same files and without faults, as a restart after a crash finds it.
    pub fn copy(&self) -> Self {
        let files = self.0.lock().unwrap().files.clone();
        Self(Arc::new(Mutex::new(Content { files, ..Content::default() })))
    }

    /// Returns an independent disk with the synced content only, as after a power failure.
    pub fn after_power_cut(&self) -> Self {
        let disk = self.copy();
        for file in disk.0.lock().unwrap().files.values_mut() {
            *file = File { now: file.durable.clone(), durable: file.durable.clone(), unsynced: Vec::new() };
        }
        disk
    }

    /// Changes the stored bytes of a file.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut content = self.0.lock().unwrap();
        let file = content.files.get_mut(name).unwrap();
        change(&mut file.now);
        file.durable.clone_from(&file.now);
    }

    /// Makes the `nth` sync from now on fail (1 = the next).
    pub fn fail_sync(&self, nth: u64) {
        let mut content = self.0.lock().unwrap();
        content.fail_sync_at = Some(content.syncs + nth);
    }

    /// Returns the number of syncs so far.
    pub fn syncs(&self) -> u64 {
        self.0.lock().unwrap().syncs
    }

    /// Sets the result of [`Disk::free_bytes`].
    pub fn set_free(&self, free: u64) {
        self.0.lock().unwrap().free = Some(free);
    }

    /// Makes the next rename or removal fail.
    pub fn fail_move(&self) {
        self.0.lock().unwrap().fail_move = true;
    }

    /// Makes the next creation of a file fail.
    pub fn fail_creation(&self) {
        self.0.lock().unwrap().fail_creation = true;
    }

    /// Sets the error with which new files are refused, if any.
    pub fn set_full(&self, full: Option<io::ErrorKind>) {
        self.0.lock().unwrap().full = full;
    }
}

impl Disk for MemoryDisk {
    fn keyring(&self) -> Keyring {
        self.0.lock().unwrap().keyring.clone()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().unwrap().files.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0
            .lock()
            .unwrap()
            .files
            .get(name)
            .map(|file| file.now.clone())
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn open(&self, name: &str, preallocate: u64) -> io::Result<Box<dyn DiskFile>> {
        let mut content = self.0.lock().unwrap();
        if !content.files.contains_key(name) {
            if std::mem::take(&mut content.fail_creation) {
                return Err(io::Error::other("injected failure of a creation"));
            }
            if let Some(error) = content.full {
                return Err(error.into());
            }
            let zeros = vec![0; preallocate as usize];
            content.files.insert(name.to_owned(), File { now: zeros.clone(), durable: zeros, unsynced: Vec::new() });
        }
        Ok(Box::new(MemoryFile { disk: self.clone(), name: name.to_owned() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut content = self.0.lock().unwrap();
        if std::mem::take(&mut content.fail_move) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let bytes = content.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        content.files.insert(to.to_owned(), bytes);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut content = self.0.lock().unwrap();
        if std::mem::take(&mut content.fail_move) {
            return Err(io::Error::other("injected failure of a removal"));
        }
        content.files.remove(name).map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.0.lock().unwrap().free.unwrap_or(u64::MAX))
    }
}

fn write(target: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if target.len() < end {
        target.resize(end, 0);
    }
    target[offset..end].copy_from_slice(bytes);
}

struct MemoryFile {
    disk: MemoryDisk,
    name: String,
}

impl DiskFile for MemoryFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut content = self.disk.0.lock().unwrap();
        let file = content.files.get_mut(&self.name).ok_or(io::ErrorKind::NotFound)?;
        write(&mut file.now, offset as usize, bytes);
        file.unsynced.push((offset as usize, bytes.to_vec()));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut content = self.disk.0.lock().unwrap();
        content.syncs += 1;
        let fails = content.fail_sync_at == Some(content.syncs);
        let file = content.files.get_mut(&self.name).ok_or(io::ErrorKind::NotFound)?;
        // After a failed sync the kernel treats the pages as written, so they are lost.
        let unsynced = std::mem::take(&mut file.unsynced);
        if fails {
            return Err(io::Error::other("injected sync failure"));
        }
        for (offset, bytes) in unsynced {
            write(&mut file.durable, offset, &bytes);
        }
        Ok(())
    }

    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.disk.damage(&self.name, |bytes| bytes.resize(length as usize, 0));
        Ok(())
    }
}

/// A store in memory; clones are the same store. [`MemoryStore::crash`] loses writes that were not persisted.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<StoreContent>>);

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Default)]
struct StoreContent {
    now: Map,
    persisted: Map,
    writes: u64,
    reads: u64,
    read_calls: u64,
    read_delay: std::time::Duration,
    failure: Option<io::ErrorKind>,
}

impl MemoryStore {
    /// Returns an independent store with the persisted content, as a restart after a crash finds it.
    pub fn crash(&self) -> Self {
        let persisted = self.0.lock().unwrap().persisted.clone();
        Self(Arc::new(Mutex::new(StoreContent { now: persisted.clone(), persisted, ..StoreContent::default() })))
    }

    /// Returns the whole content.
    pub fn content(&self) -> Map {
        self.0.lock().unwrap().now.clone()
    }

    /// Returns the number of written batches.
    pub fn writes(&self) -> u64 {
        self.0.lock().unwrap().writes
    }

    /// Returns the number of keys that were read.
    pub fn reads(&self) -> u64 {
        self.0.lock().unwrap().reads
    }

    /// Returns the number of read calls, each for one or more keys.
    pub fn read_calls(&self) -> u64 {
        self.0.lock().unwrap().read_calls
    }

    /// Makes each read return its values only after this time.
    pub fn delay_reads(&self, delay: std::time::Duration) {
        self.0.lock().unwrap().read_delay = delay;
    }

    /// Makes all writes fail with this error from now on.
    pub fn fail(&self, failure: Option<io::ErrorKind>) {
        self.0.lock().unwrap().failure = failure;
    }
}

impl Store for MemoryStore {
    fn get_many(&self, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let mut stored = self.0.lock().unwrap();
        stored.reads += keys.len() as u64;
        stored.read_calls += 1;
        let (values, delay) = (keys.iter().map(|key| stored.now.get(key).cloned()).collect(), stored.read_delay);
        drop(stored);
        std::thread::sleep(delay);
        Ok(values)
    }

    fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let stored = self.0.lock().unwrap();
        let range = stored.now.range(start.to_vec()..end.to_vec());
        Ok(range.take(limit).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn write(&self, writes: &Writes) -> io::Result<()> {
        let mut stored = self.0.lock().unwrap();
        if let Some(failure) = stored.failure {
            return Err(failure.into());
        }
        stored.writes += 1;
        for (key, value) in writes {
            match value {
                Some(value) => stored.now.insert(key.clone(), value.clone()),
                None => stored.now.remove(key),
            };
        }
        Ok(())
    }

    fn persist(&self) -> io::Result<()> {
        let mut stored = self.0.lock().unwrap();
        stored.persisted = stored.now.clone();
        Ok(())
    }
}
