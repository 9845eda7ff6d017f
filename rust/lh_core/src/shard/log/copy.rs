//! Copies the part of a log that its stores lack into a new log: for a backup, for a server that is restored from one,
//! and for another server of the same cluster. Reads one segment at a time, so that memory does not depend on the log's
//! length.

use std::{collections::BTreeMap, sync::Arc};

use lh_machine::internal::{Batch, Stamp};
use prost::Message;

use super::{
    ClusterId, HardState, LastWrite, Log, LogConfig, LogEntry, LogError, LogRecord, RecordKind, SyncedExtent, format,
    recover::SegmentReader,
};
use crate::ports::Disk;

/// Records that are written and synced at a time, so that the copy takes little memory in addition to the segment.
const RECORDS_PER_WRITE: usize = 64;

/// The log that is copied.
pub struct SourceLog {
    /// Its directory.
    pub disk: Arc<dyn Disk>,
    /// Identity of the cluster in its files.
    pub cluster: ClusterId,
    /// The part to copy if the log is in use; `None` = all of it.
    pub extent: Option<SyncedExtent>,
    /// The expected last write, if it is known.
    pub end: Option<LastWrite>,
}

impl SourceLog {
    /// Writes all entries after those in `compacted_to` (per shard index and term of its store) to the empty directory
    /// `target`, and returns the end of the new log. An incomplete last write is left out, and so are votes, because
    /// the server that gets the copy has given none. Membership changes are copied only within the same cluster.
    ///
    /// # Errors
    /// The source is damaged, or a disk operation failed.
    pub fn copy_to(
        &self,
        compacted_to: &BTreeMap<u32, (u64, u64)>,
        target: Arc<dyn Disk>,
        config: LogConfig,
    ) -> Result<LastWrite, LogError> {
        let is_same_cluster = config.cluster == self.cluster;
        let (mut log, _) = Log::open(target, config)?;
        let to_record = |(shard, (index, term)): (&u32, &(u64, u64))| LogRecord {
            shard: *shard,
            kind: RecordKind::Compacted,
            term: *term,
            index: *index,
            payload: Vec::new(),
        };
        log.append(&compacted_to.iter().map(to_record).collect::<Vec<_>>())?;
        let mut reader = SegmentReader::new(&self.cluster, self.disk.keyring());
        let sequences = self.sequences()?;
        for sequence in &sequences {
            let name = format::segment_name(*sequence);
            let mut bytes = self.disk.read(&name).map_err(LogError::io(&name))?;
            if let Some(extent) = self.extent.filter(|extent| extent.last == *sequence) {
                bytes.truncate(extent.end as usize);
            }
            reader.read_segment(&name, *sequence, &bytes, Some(sequence) == sequences.last())?;
            drop(bytes);
            for (shard, entries) in reader.take_entries() {
                // Shards without a store on this server have no entries that matter.
                let Some((stored_index, _)) = compacted_to.get(&shard) else { continue };
                let missing = entries.into_iter().filter(|entry| entry.index > *stored_index);
                let convert = |entry: LogEntry| if is_same_cluster { entry } else { without_membership(entry) };
                let records: Vec<LogRecord> = missing.map(|entry| convert(entry).into_record(shard)).collect();
                records.chunks(RECORDS_PER_WRITE).try_for_each(|some| log.append(some))?;
            }
        }
        if self.end.is_some() && self.end != reader.end() {
            return Err(LogError::Shortened);
        }
        let without_vote = |(shard, state)| HardState { vote: 0, ..state }.into_record(shard);
        let hard_states = reader.hard_states().into_iter().filter(|(shard, _)| compacted_to.contains_key(shard));
        log.append(&hard_states.map(without_vote).collect::<Vec<_>>())?;
        Ok(log.end())
    }

    fn sequences(&self) -> Result<Vec<u64>, LogError> {
        match self.extent {
            Some(extent) => Ok((extent.first..=extent.last).collect()),
            None => super::recover::sequences(self.disk.as_ref()),
        }
    }
}

/// Replaces a membership change by a batch without commands, so that later entries keep their index.
fn without_membership(entry: LogEntry) -> LogEntry {
    if !entry.is_membership {
        return entry;
    }
    let empty_batch = Batch { stamp: Some(Stamp::default()), ..Batch::default() };
    LogEntry { is_membership: false, data: empty_batch.encode_to_vec(), ..entry }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::shard::{
        log::{HardState, LogEntry, inspect},
        testing::MemoryDisk,
    };

    const OLD: ClusterId = *b"the old cluster!";
    const NEW: ClusterId = *b"the new cluster!";
    /// Small, so that a few entries fill many segments.
    const SEGMENT: u64 = 4096;

    fn config(cluster: ClusterId) -> LogConfig {
        LogConfig { cluster, segment_bytes: SEGMENT, persist_bytes: 2 * SEGMENT }
    }

    fn entry(shard: u32, index: u64) -> LogRecord {
        LogEntry { term: 1, index, is_membership: false, data: vec![index as u8; 500] }.into_record(shard)
    }

    fn compacted(shard: u32, index: u64) -> LogRecord {
        LogRecord { shard, kind: RecordKind::Compacted, term: 1, index, payload: Vec::new() }
    }

    /// I1: a copy has the entries that were acknowledged when its extent was taken and no later ones, while the log
    /// continues.
    #[test]
    fn a_pinned_log_is_copied_while_it_is_written() {
        let (disk, target) = (Arc::new(MemoryDisk::default()), Arc::new(MemoryDisk::default()));
        let (mut log, _) = Log::open(disk.clone(), config(OLD)).unwrap();
        log.append(&[HardState { term: 1, vote: 1, commit: 0 }.into_record(0)]).unwrap();
        (1..=40).for_each(|index| log.append(&[entry(0, index), entry(3, index)]).unwrap());
        let pin = log.segment_pins().pin();
        let extent = pin.extent();
        // More than the recycled segments could take; everything before is compacted.
        for index in 41..=120 {
            log.append(&[entry(0, index), entry(3, index), compacted(0, index), compacted(3, index)]).unwrap();
        }
        let source = SourceLog { disk: disk.clone(), cluster: OLD, extent, end: None };
        let end = source.copy_to(&[(0, (25, 1)), (3, (0, 0))].into(), target.clone(), config(NEW)).unwrap();
        drop(pin);
        assert_eq!(inspect(&(target.clone() as Arc<dyn Disk>), &NEW).unwrap().end, Some(end));

        let (_, copied) = Log::open(target, config(NEW)).unwrap();
        let indexes = |shard| copied[&shard].entries.iter().map(|entry| entry.index).collect::<Vec<u64>>();
        assert_eq!(indexes(0), (26..=40).collect::<Vec<u64>>());
        assert_eq!(indexes(3), (1..=40).collect::<Vec<u64>>());
        assert_eq!(copied[&0].compacted_to, (25, 1));
        assert_eq!(copied[&0].hard_state, HardState { term: 1, vote: 0, commit: 0 });

        let before = disk.list().unwrap().len();
        log.append(&[entry(0, 121)]).unwrap();
        assert!(disk.list().unwrap().len() < before, "segments are retired once they are unpinned");
    }
    /// A copy for the same cluster contains its members; one for another cluster does not, but has all other entries.
    #[test]
    fn members_are_copied_within_their_cluster_only() {
        let disk = Arc::new(MemoryDisk::default());
        let (mut log, _) = Log::open(disk.clone(), config(OLD)).unwrap();
        let members = LogEntry { term: 1, index: 2, is_membership: true, data: vec![7] };
        log.append(&[entry(0, 1), members.clone().into_record(0), entry(0, 3)]).unwrap();
        let extent = log.segment_pins().pin().extent();
        let source = SourceLog { disk, cluster: OLD, extent, end: None };
        for (cluster, has_members) in [(OLD, true), (NEW, false)] {
            let target = Arc::new(MemoryDisk::default());
            source.copy_to(&[(0, (0, 0))].into(), target.clone(), config(cluster)).unwrap();
            let copied = Log::open(target, config(cluster)).unwrap().1.remove(&0).unwrap().entries;
            assert_eq!(copied.iter().map(|entry| entry.index).collect::<Vec<_>>(), [1, 2, 3]);
            assert_eq!(copied[1] == members, has_members);
            // An entry without data would mark a new leader.
            assert!(!copied[1].data.is_empty());
        }
    }
}
