//! Recovers the log at start-up: reads every segment, checks every acknowledged byte, truncates a torn end, refuses
//! damage.
//!
//! A crash can leave only the last write incomplete, in any of its sectors. So after the first record that is not
//! intact there may be intact ones of the same write and nothing else; anything else means that synced bytes have
//! changed.
//!
//! The bytes that are read may be in the page cache only: after a failed sync the system treats its pages as written.
//! So the last write is repeated before any of its records are used ([`LastWriteCopy`]). Earlier writes were synced, or
//! the last one would not exist.

use std::{collections::BTreeMap, sync::Arc};

use lh_machine::mutants::{self, Mutant};

use super::{
    ClusterId, LogEntry, LogError, LogRecord, RecordKind, RecoveredShards, encrypted_entries,
    format::{self, ALIGNMENT, DecodedRecord, RECORD_HEADER, SEGMENT_HEADER, SegmentHeader},
};
use crate::{
    allocator,
    encryption::{DecryptionError, Keyring},
    ports::{Disk, shard_name},
};

/// A segment that contains records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveredSegment {
    /// Its number.
    pub sequence: u64,
    /// Highest entry index per shard. The segment can be retired once all of them are compacted.
    pub last_index: BTreeMap<u32, u64>,
}

impl RecoveredSegment {
    /// Records that an entry was written to this segment.
    pub fn record_entry(&mut self, record: &LogRecord) {
        if matches!(record.kind, RecordKind::Entry | RecordKind::Membership) {
            let last = self.last_index.entry(record.shard).or_default();
            *last = (*last).max(record.index);
        }
    }
}

/// Position of the next record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// Offset in the last segment.
    pub offset: u64,
    /// Checksum of the last record.
    pub chain: u32,
    /// Number of the last write.
    pub write: u64,
}

/// Bytes that must be written again before anything is replayed.
#[derive(Debug, Default)]
pub struct LastWriteCopy {
    /// Offset of the write in the last segment.
    pub offset: u64,
    /// The last write, with the header of the segment if that was part of it, and the bytes at the position of the next
    /// record header: zeros if an incomplete write was there.
    pub bytes: Vec<u8>,
}

/// Result of reading the whole log.
#[derive(Debug, Default)]
pub struct LogScan {
    /// Segments with records, oldest first.
    pub segments: Vec<RecoveredSegment>,
    /// End of the last segment; `None` if there is none.
    pub end: Option<LogEnd>,
    /// Last write, which may be missing on the disk although it was read.
    pub rewrite: LastWriteCopy,
    /// Set if records of an incomplete write follow the end. They must be overwritten up to this length of the file
    /// before anything else is written.
    pub torn_until: Option<u64>,
    /// A prepared segment without a header, and whether it must be created again because an incomplete write is in it.
    pub prepared: Option<(u64, bool)>,
    /// Content by shard.
    pub shards: RecoveredShards,
}

/// Block that is skipped at a time in unused parts of a segment.
const ZERO_BLOCK: [u8; 4096] = [0; 4096];

/// Reads and checks the whole log. Changes nothing on the disk.
pub fn scan(disk: &Arc<dyn Disk>, cluster: &ClusterId) -> Result<LogScan, LogError> {
    let scan = read(disk, cluster, drop_compacted)?.finish();
    // Other threads apply the log next, and cannot reuse what this one has freed.
    allocator::release_freed();
    scan
}

/// Returns all entries in the files, including compacted ones, for a replay from the beginning.
///
/// # Errors
/// As for opening the log.
pub fn all_entries(disk: &Arc<dyn Disk>, cluster: &ClusterId) -> Result<BTreeMap<u32, Vec<LogEntry>>, LogError> {
    let shards = read(disk, cluster, |_| {})?.scan.shards;
    Ok(shards.into_iter().map(|(shard, recovered)| (shard, recovered.entries)).collect())
}

/// Returns the numbers of the segments in a directory, oldest first.
pub fn sequences(disk: &dyn Disk) -> Result<Vec<u64>, LogError> {
    let mut sequences: Vec<u64> = disk
        .list()
        .map_err(LogError::io("directory"))?
        .iter()
        .filter_map(|name| format::segment_sequence(name))
        .collect();
    sequences.sort_unstable();
    if let Some(pair) = sequences.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return Err(LogError::Missing { file: format::segment_name(pair[0] + 1) });
    }
    Ok(sequences)
}

/// Frees the entries that are known to be compacted: another shard may have kept many of their segments (03/E-1933).
/// The last compacted entry stays, so that the next entry is checked against it.
fn drop_compacted(shards: &mut RecoveredShards) {
    for shard in shards.values_mut() {
        shard.entries.retain(|entry| entry.index >= shard.compacted_to.0);
    }
}

fn read(
    disk: &Arc<dyn Disk>,
    cluster: &ClusterId,
    after_segment: fn(&mut RecoveredShards),
) -> Result<SegmentReader, LogError> {
    let sequences = sequences(disk.as_ref())?;
    let mut reader = SegmentReader::new(cluster, disk.keyring());
    for (position, sequence) in sequences.iter().enumerate() {
        let name = format::segment_name(*sequence);
        let bytes = disk.read(&name).map_err(LogError::io(&name))?;
        reader.read_segment(&name, *sequence, &bytes, position + 1 == sequences.len())?;
        after_segment(&mut reader.scan.shards);
    }
    Ok(reader)
}

/// Reads segments in their order, and checks that they belong together.
pub struct SegmentReader {
    cluster: ClusterId,
    keyring: Keyring,
    scan: LogScan,
}

impl SegmentReader {
    /// Creates a reader for the log of this cluster.
    pub fn new(cluster: &ClusterId, keyring: Keyring) -> Self {
        Self { cluster: *cluster, keyring, scan: LogScan::default() }
    }

    /// Returns the entries that were read since the previous call, by shard.
    pub fn take_entries(&mut self) -> Vec<(u32, Vec<LogEntry>)> {
        self.scan.shards.iter_mut().map(|(shard, recovered)| (*shard, std::mem::take(&mut recovered.entries))).collect()
    }

    /// Returns the latest hard states that were read, by shard.
    pub fn hard_states(&self) -> Vec<(u32, super::HardState)> {
        self.scan.shards.iter().map(|(shard, recovered)| (*shard, recovered.hard_state)).collect()
    }

    /// Returns the last write that was read.
    pub fn end(&self) -> Option<super::LastWrite> {
        self.scan.end.map(|end| super::LastWrite { number: end.write, checksum: end.chain })
    }

    /// Returns the end of the last complete write in the segment that was read last.
    pub fn end_offset(&self) -> Option<u64> {
        self.scan.end.map(|end| end.offset)
    }

    /// Reads the next segment, and checks it against the previous ones.
    pub fn read_segment(&mut self, name: &str, sequence: u64, bytes: &[u8], newest: bool) -> Result<(), LogError> {
        let Some(header) = self.header(name, sequence, bytes)? else {
            return self.read_unused_segment(name, sequence, bytes, newest);
        };
        if let (Some(end), Some(previous)) = (self.scan.end, self.scan.segments.last())
            && (self.scan.torn_until.is_some() || header.chain != end.chain || header.write != end.write)
        {
            let detail = format!("its records stop here, but {name} contains later ones");
            return Err(damaged(&format::segment_name(previous.sequence), end.offset as usize, detail));
        }
        self.scan.segments.push(RecoveredSegment { sequence, ..RecoveredSegment::default() });
        self.records(name, header, bytes)
    }

    /// Decodes the header; `None` if the segment was not started under this number.
    fn header(&self, name: &str, sequence: u64, bytes: &[u8]) -> Result<Option<SegmentHeader>, LogError> {
        match SegmentHeader::decode(bytes) {
            Some(header) if header.cluster != self.cluster => Err(LogError::WrongCluster {
                file: name.to_owned(),
                found: hex(&header.cluster),
                expected: hex(&self.cluster),
            }),
            Some(header) if header.sequence == sequence => Ok(Some(header)),
            _ => Ok(None),
        }
    }

    fn read_unused_segment(&mut self, name: &str, sequence: u64, bytes: &[u8], newest: bool) -> Result<(), LogError> {
        if !newest {
            return Err(damaged(name, 0, "the header of this segment is damaged".to_owned()));
        }
        let write = self.scan.end.map_or(0, |end| end.write);
        let has_intact_records = self.has_intact_records(name, sequence, bytes, SEGMENT_HEADER, write + 1, 0)?;
        self.scan.prepared = Some((sequence, has_intact_records));
        Ok(())
    }

    /// Reads the records of a segment, and notes where its last complete write ends. Records wait in `incomplete` until
    /// the last record of their write has been read, so that a write counts entirely or not at all.
    fn records(&mut self, name: &str, header: SegmentHeader, bytes: &[u8]) -> Result<(), LogError> {
        let seed = format::checksum_seed(&self.cluster, header.sequence);
        let mut end = LogEnd { offset: SEGMENT_HEADER as u64, chain: header.chain, write: header.write };
        let (mut offset, mut chain) = (SEGMENT_HEADER, header.chain);
        let mut last_write = 0;
        let mut incomplete: Vec<(usize, DecodedRecord)> = Vec::new();
        while let Some(decoded) = format::decode_record(bytes, offset, seed) {
            if decoded.link.previous != chain || decoded.link.write != end.write + 1 {
                return Err(damaged(
                    name,
                    offset,
                    "there is another record than the one that was written here".to_owned(),
                ));
            }
            let (at, last_of_write) = (offset, decoded.link.last_of_write);
            offset += decoded.length;
            chain = decoded.checksum;
            incomplete.push((at, decoded));
            if last_of_write {
                // The header is part of the first write.
                last_write = incomplete.first().map_or(0, |(at, _)| if *at == SEGMENT_HEADER { 0 } else { *at });
                for (at, decoded) in incomplete.drain(..) {
                    self.take(name, at, decoded.record)?;
                }
                end = LogEnd { offset: offset as u64, chain, write: end.write + 1 };
            }
        }
        let has_intact_records =
            self.has_intact_records(name, header.sequence, bytes, offset, end.write + 1, offset)?;
        self.scan.torn_until = (has_intact_records || !incomplete.is_empty()).then_some(bytes.len() as u64);
        self.scan.rewrite = last_write_copy(bytes, last_write, end.offset as usize, self.scan.torn_until.is_some());
        self.scan.end = Some(end);
        Ok(())
    }

    /// Returns whether there are intact records from `from` on. They must belong to the write `torn_write`; any other
    /// record means damage at `bad`.
    fn has_intact_records(
        &self,
        name: &str,
        sequence: u64,
        bytes: &[u8],
        from: usize,
        torn_write: u64,
        bad: usize,
    ) -> Result<bool, LogError> {
        let seed = format::checksum_seed(&self.cluster, sequence);
        let mut has_records = false;
        let mut offset = from;
        while offset < bytes.len() {
            // Most of a segment is unused. No record starts where its whole header would be zeros.
            if bytes[offset..].starts_with(&ZERO_BLOCK) {
                offset += ZERO_BLOCK.len() - RECORD_HEADER;
                continue;
            }
            match format::decode_record(bytes, offset, seed) {
                Some(decoded) if decoded.link.write == torn_write => {
                    has_records = true;
                    offset += decoded.length;
                }
                Some(_) => {
                    let detail = format!("there is no intact record here, but one of a later write at offset {offset}");
                    return Err(damaged(name, bad, detail));
                }
                None => offset += ALIGNMENT,
            }
        }
        Ok(has_records)
    }

    /// Adds a record of a complete write to the recovered state of its shard.
    fn take(&mut self, name: &str, offset: usize, record: LogRecord) -> Result<(), LogError> {
        let record = encrypted_entries::decrypt(&self.keyring, &self.cluster, record).map_err(|error| match error {
            DecryptionError::MissingKey(key) => LogError::MissingKey { file: name.to_owned(), key },
            DecryptionError::Changed => damaged(name, offset, error.to_string()),
        })?;
        if let Some(segment) = self.scan.segments.last_mut() {
            segment.record_entry(&record);
        }
        let shard = self.scan.shards.entry(record.shard).or_default();
        match record.kind {
            RecordKind::HardState => {
                let vote = record.payload.as_slice().try_into().map(u64::from_le_bytes);
                let vote = vote.map_err(|_| damaged(name, offset, "a hard state without a vote".to_owned()))?;
                shard.hard_state = super::HardState { term: record.term, vote, commit: record.index };
            }
            RecordKind::Compacted => shard.compacted_to = shard.compacted_to.max((record.index, record.term)),
            RecordKind::Snapshot => {
                // Earlier entries belong to a former replica.
                shard.compacted_to = (record.index, record.term);
                if !mutants::is_on(Mutant::FormerLogKept) {
                    shard.entries.clear();
                }
            }
            RecordKind::Entry | RecordKind::Membership => {
                // A new leader replaces entries that its predecessor could not commit.
                while shard.entries.last().is_some_and(|last| last.index >= record.index) {
                    shard.entries.pop();
                }
                if let Some(last) = shard.entries.last()
                    && last.index + 1 != record.index
                {
                    let shard = shard_name(record.shard);
                    let detail = format!("entry {} of shard {shard} follows {}", record.index, last.index);
                    return Err(damaged(name, offset, detail));
                }
                let is_membership = record.kind == RecordKind::Membership;
                shard.entries.push(LogEntry {
                    term: record.term,
                    index: record.index,
                    is_membership,
                    data: record.payload,
                });
            }
        }
        Ok(())
    }

    /// Drops the compacted entries, and checks that the remaining entries of each shard follow them without a gap.
    fn finish(mut self) -> Result<LogScan, LogError> {
        let oldest = self.scan.segments.first().map_or(0, |segment| segment.sequence);
        for (number, shard) in &mut self.scan.shards {
            let compacted_to = shard.compacted_to.0;
            shard.entries.retain(|entry| entry.index > compacted_to);
            if let Some(first) = shard.entries.first().filter(|first| first.index > compacted_to + 1) {
                let name = shard_name(*number);
                let detail = format!("shard {name} lacks entries {}..={} before it", compacted_to + 1, first.index - 1);
                return Err(damaged(&format::segment_name(oldest), 0, detail));
            }
        }
        Ok(self.scan)
    }
}

/// Returns the last write, which is at `from..end`, and the space of the next record header, as far as the file
/// extends.
fn last_write_copy(bytes: &[u8], from: usize, end: usize, is_torn: bool) -> LastWriteCopy {
    let to = (end + RECORD_HEADER).min(bytes.len());
    let mut copy = bytes[from..to].to_vec();
    if is_torn {
        copy[end - from..].fill(0);
    }
    LastWriteCopy { offset: from as u64, bytes: copy }
}

fn damaged(file: &str, offset: usize, detail: String) -> LogError {
    LogError::Damaged { file: file.to_owned(), offset: offset as u64, detail }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
