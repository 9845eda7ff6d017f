//! Reads the archived log of one server, segment by segment.

use std::{collections::BTreeMap, sync::Arc};

use super::set_backs::SetBackSearch;
use crate::{
    ports::Disk,
    shard::log::{ClusterId, LogEntry, LogError, SegmentReader, segment_name, segment_sequences},
};

/// Copies of the log segments of one server, without gaps.
pub struct ArchivedLog {
    /// Directory of the segments.
    pub disk: Arc<dyn Disk>,
    /// Identity of the cluster that has written them.
    pub cluster: ClusterId,
    /// Number of the first segment to read.
    pub first: u64,
    /// Number of the last segment, and the bytes of it that are archived.
    pub end: (u64, u64),
}

/// The archived log while it is read.
pub struct ArchivedLogReader {
    log: ArchivedLog,
    reader: SegmentReader,
    /// Segments that were not read yet, in reverse order. Each has, by shard, the lowest index that a later segment
    /// contains. Its own entries from that index on are void: a new leader has replaced them before they were
    /// committed.
    unread: Vec<(u64, BTreeMap<u32, u64>)>,
    /// The set-backs in all segments.
    pub set_backs: SetBackSearch,
}

impl ArchivedLog {
    /// Checks all segments.
    ///
    /// # Errors
    /// A segment is damaged or missing.
    pub fn open(self) -> Result<ArchivedLogReader, LogError> {
        let mut sequences = segment_sequences(self.disk.as_ref())?;
        sequences.retain(|sequence| (self.first..=self.end.0).contains(sequence));
        for needed in [self.first, self.end.0] {
            if !sequences.contains(&needed) {
                return Err(LogError::Missing { file: segment_name(needed) });
            }
        }
        let mut reader = SegmentReader::new(&self.cluster, self.disk.keyring());
        let (mut first_entries, mut set_backs) = (Vec::new(), SetBackSearch::default());
        for sequence in sequences {
            let entries = self.read(&mut reader, sequence)?;
            entries.iter().for_each(|(shard, entries)| set_backs.add(*shard, entries));
            let first = |(shard, entries): (u32, Vec<LogEntry>)| Some((shard, entries.first()?.index));
            first_entries.push((sequence, entries.into_iter().filter_map(first).collect::<BTreeMap<u32, u64>>()));
        }
        let (mut unread, mut replaced_from) = (Vec::new(), BTreeMap::<u32, u64>::new());
        for (sequence, first_entries) in first_entries.into_iter().rev() {
            unread.push((sequence, replaced_from.clone()));
            for (shard, index) in first_entries {
                let lowest = replaced_from.entry(shard).or_insert(index);
                *lowest = index.min(*lowest);
            }
        }
        let reader = SegmentReader::new(&self.cluster, self.disk.keyring());
        Ok(ArchivedLogReader { log: self, reader, unread, set_backs })
    }

    fn read(&self, reader: &mut SegmentReader, sequence: u64) -> Result<Vec<(u32, Vec<LogEntry>)>, LogError> {
        let name = segment_name(sequence);
        let mut bytes = self.disk.read(&name).map_err(|source| LogError::Io { file: name.clone(), source })?;
        let is_last = sequence == self.end.0;
        if is_last {
            bytes.truncate(self.end.1 as usize);
        }
        reader.read_segment(&name, sequence, &bytes, is_last)?;
        // The bytes after the last intact record could also be a write that a crash has interrupted. But only complete
        // writes are archived.
        if is_last && reader.end_offset() != Some(self.end.1) {
            let detail = format!("its records must end at offset {}", self.end.1);
            return Err(LogError::Damaged { file: name, offset: reader.end_offset().unwrap_or_default(), detail });
        }
        Ok(reader.take_entries())
    }
}

/// Entries of a segment by shard.
type SegmentEntries = Vec<(u32, Vec<LogEntry>)>;

impl ArchivedLogReader {
    /// Returns the valid entries of the next segment by shard; `None` at the end.
    ///
    /// # Errors
    /// The segment cannot be read any more.
    pub fn next_segment(&mut self) -> Result<Option<SegmentEntries>, LogError> {
        let Some((sequence, replaced_from)) = self.unread.pop() else { return Ok(None) };
        let mut entries = self.log.read(&mut self.reader, sequence)?;
        for (shard, entries) in &mut entries {
            let end = replaced_from.get(shard).copied().unwrap_or(u64::MAX);
            entries.retain(|entry| entry.index < end);
        }
        Ok(Some(entries))
    }
}
