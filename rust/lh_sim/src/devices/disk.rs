//! Simulates a disk that keeps synced data and any of the unsynced sectors. It tears writes, fails, fills up and flips
//! bits.
//!
//! Each file has two contents: `now`, which reads return, and `durable`, which survives a power failure. A write
//! changes `now` and waits in `unsynced` until a sync copies it to `durable`. File names work in the same way, with
//! `names`, `durable_names` and `pending`. A power failure keeps random sectors of the unsynced writes, and a random
//! number of the oldest pending name changes.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use lh_core::ports::{Disk, DiskFile};

use super::process_faults::{OperationOutcome, ProcessFaults};
use crate::random::Random;

/// Unit of an atomic write, in bytes.
const SECTOR: usize = 512;

/// Free bytes of a disk that is not full.
const FREE_BYTES: u64 = 1 << 40;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessEnd {
    /// The process is killed. The kernel keeps its cached writes, and those that it wrongly considers written.
    Killed,
    /// The power fails. Unsynced data may be lost, sector by sector.
    PowerCut,
}

#[derive(Clone, Default)]
struct Inode {
    /// Content that a read returns. After a failed sync it may differ from the disk.
    now: Vec<u8>,
    /// Content that survives a power failure.
    durable: Vec<u8>,
    /// Writes that may survive, oldest first.
    unsynced: Vec<(usize, Vec<u8>)>,
    /// End of the synced data that was written since the file was last reused.
    synced_to: usize,
}

#[derive(Clone)]
enum NameChange {
    Add(String, usize),
    Rename(String, String),
    Remove(String),
}

#[derive(Clone, Default)]
struct DiskContent {
    inodes: Vec<Inode>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    /// Name changes since the last sync of the directory.
    pending: Vec<NameChange>,
    full: bool,
    /// Inode and range of the last synced write.
    last_synced: Option<(usize, std::ops::Range<usize>)>,
    /// Content of files when they were renamed or removed: the whole history of the log.
    archive: BTreeMap<String, Vec<u8>>,
    /// See [`SimulatedDisk::ignoring_rewrites`].
    ignores_rewrites: bool,
}

/// The log directory as one process has opened it. Clones share the directory.
#[derive(Clone, Default)]
pub struct SimulatedDisk {
    content: Arc<Mutex<DiskContent>>,
    faults: Arc<ProcessFaults>,
}

impl SimulatedDisk {
    fn lock(&self) -> MutexGuard<'_, DiskContent> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a disk that ignores writes of bytes which a read already returns. It shows that a server must not rely
    /// on repeating a write that may have been lost in a failed sync.
    pub fn ignoring_rewrites() -> Self {
        let content = DiskContent { ignores_rewrites: true, ..DiskContent::default() };
        Self { content: Arc::new(Mutex::new(content)), faults: Arc::default() }
    }

    /// Returns the disk that the next process finds after this one has ended without warning.
    pub fn crash(&self, end: ProcessEnd, random: &mut Random, faults: Arc<ProcessFaults>) -> Self {
        let mut content = self.lock().clone();
        content.full = false;
        if end == ProcessEnd::Killed {
            content.durable_names = content.names.clone();
        } else {
            let count = random.within(0..content.pending.len() as u64 + 1) as usize;
            let pending: Vec<NameChange> = content.pending.drain(..).take(count).collect();
            pending.iter().for_each(|change| rename(&mut content.durable_names, change));
        }
        content.pending.clear();
        content.names = content.durable_names.clone();
        if end == ProcessEnd::PowerCut {
            for inode in &mut content.inodes {
                keep_some(inode, random);
                inode.now.clone_from(&inode.durable);
            }
        }
        Self { content: Arc::new(Mutex::new(content)), faults }
    }

    /// Returns an independent copy of the disk for another process.
    pub fn copy(&self, faults: Arc<ProcessFaults>) -> Self {
        Self { content: Arc::new(Mutex::new(self.lock().clone())), faults }
    }

    /// Returns a copy that has every file that ever existed under its first name: the log without compaction.
    pub fn with_history(&self) -> Self {
        let mut content = self.lock().clone();
        for (name, bytes) in std::mem::take(&mut content.archive) {
            if !content.names.contains_key(&name) {
                content.names.insert(name, content.inodes.len());
                content.inodes.push(Inode { now: bytes.clone(), durable: bytes, ..Inode::default() });
            }
        }
        Self { content: Arc::new(Mutex::new(content)), faults: Arc::default() }
    }

    /// Flips a bit of synced data, but not in the last write, because a server takes damage there for an unfinished
    /// write. Returns false if there is nothing to flip.
    pub fn flip_bit(&self, random: &mut Random) -> bool {
        let mut content = self.lock();
        let files: Vec<usize> = content.names.values().copied().collect();
        if files.is_empty() {
            return false;
        }
        let file = *random.pick(&files);
        let last_synced = content.last_synced.clone();
        let synced_to = content.inodes[file].synced_to;
        if synced_to == 0 {
            return false;
        }
        let at = random.within(0..synced_to as u64) as usize;
        if last_synced.is_some_and(|(inode, range)| inode == file && range.contains(&at)) {
            return false;
        }
        let (inode, bit) = (&mut content.inodes[file], 1 << random.within(0..8));
        inode.now[at] ^= bit;
        inode.durable[at] ^= bit;
        true
    }

    /// Sets whether the disk is full.
    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
    }
}

fn rename(names: &mut BTreeMap<String, usize>, change: &NameChange) {
    match change {
        NameChange::Add(name, inode) => {
            names.insert(name.clone(), *inode);
        }
        NameChange::Rename(from, to) => {
            if let Some(inode) = names.remove(from) {
                names.insert(to.clone(), inode);
            }
        }
        NameChange::Remove(name) => {
            names.remove(name);
        }
    }
}

/// Persists some sectors of each unsynced write: none, all, or each with a probability of one half.
fn keep_some(inode: &mut Inode, random: &mut Random) {
    for (offset, bytes) in std::mem::take(&mut inode.unsynced) {
        let mode = random.within(0..4);
        let mut from = 0;
        while from < bytes.len() {
            let sector_end = ((offset + from) / SECTOR + 1) * SECTOR - offset;
            let to = sector_end.min(bytes.len());
            if mode == 0 || (mode > 1 && random.chance(50)) {
                write(&mut inode.durable, offset + from, &bytes[from..to]);
            }
            from = to;
        }
    }
}

fn write(target: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if target.len() < end {
        target.resize(end, 0);
    }
    target[offset..end].copy_from_slice(bytes);
}

impl DiskContent {
    fn name(&mut self, change: NameChange) {
        if let NameChange::Rename(name, _) | NameChange::Remove(name) = &change
            && let Some(inode) = self.names.get(name)
        {
            self.archive.insert(name.clone(), self.inodes[*inode].now.clone());
        }
        rename(&mut self.names, &change);
        self.pending.push(change);
    }
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.faults.next_outcome().result()?;
        Ok(self.lock().names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.faults.next_outcome().result()?;
        let content = self.lock();
        let inode = content.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(content.inodes[*inode].now.clone())
    }

    fn open(&self, name: &str, preallocate: u64) -> io::Result<Box<dyn DiskFile>> {
        let known = self.lock().names.get(name).copied();
        let inode = match known {
            Some(inode) => inode,
            None => {
                self.faults.next_outcome().result()?;
                let mut content = self.lock();
                if content.full {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                // A file gets its name only after its zeros are synced.
                let zeros = vec![0; preallocate as usize];
                content.inodes.push(Inode { now: zeros.clone(), durable: zeros, ..Inode::default() });
                let inode = content.inodes.len() - 1;
                content.name(NameChange::Add(name.to_owned(), inode));
                inode
            }
        };
        Ok(Box::new(SimulatedFile { disk: self.clone(), inode }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.faults.next_outcome().result()?;
        self.lock().name(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.faults.next_outcome().result()?;
        self.lock().name(NameChange::Remove(name.to_owned()));
        Ok(())
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.faults.next_outcome().result()?;
        let mut content = self.lock();
        content.pending.clear();
        content.durable_names = content.names.clone();
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(if self.lock().full { 0 } else { FREE_BYTES })
    }
}

struct SimulatedFile {
    disk: SimulatedDisk,
    inode: usize,
}

impl DiskFile for SimulatedFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let outcome = self.disk.faults.next_outcome();
        let mut content = self.disk.lock();
        let ignores_rewrites = content.ignores_rewrites;
        let inode = &mut content.inodes[self.inode];
        if ignores_rewrites && inode.now.get(offset as usize..offset as usize + bytes.len()) == Some(bytes) {
            return outcome.result();
        }
        // Some sectors may be written even if the process ends during the write.
        write(&mut inode.now, offset as usize, bytes);
        inode.unsynced.push((offset as usize, bytes.to_vec()));
        // A write at the start of a file means that the log reuses the file, so its earlier records no longer count.
        if offset == 0 {
            inode.synced_to = 0;
        }
        outcome.result()
    }

    fn sync(&mut self) -> io::Result<()> {
        let outcome = self.disk.faults.next_outcome();
        let mut content = self.disk.lock();
        let inode = &mut content.inodes[self.inode];
        match outcome {
            OperationOutcome::Succeeds => {
                let unsynced = std::mem::take(&mut inode.unsynced);
                for (offset, bytes) in &unsynced {
                    write(&mut inode.durable, *offset, bytes);
                }
                // Zeros erase an unfinished write and contain no records.
                if let Some((offset, bytes)) = unsynced.iter().rfind(|(_, bytes)| bytes.iter().any(|byte| *byte != 0)) {
                    inode.synced_to = offset + bytes.len();
                    content.last_synced = Some((self.inode, *offset..offset + bytes.len()));
                }
            }
            // The kernel drops pages that it could not write, so a later successful sync does not cover them.
            OperationOutcome::Fails => inode.unsynced.clear(),
            OperationOutcome::EndsProcess => {}
        }
        outcome.result()
    }

    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.disk.faults.next_outcome().result()?;
        let mut content = self.disk.lock();
        let inode = &mut content.inodes[self.inode];
        inode.now.resize(length as usize, 0);
        inode.durable.resize(length as usize, 0);
        Ok(())
    }
}
