//! Writes and compacts the log: one write and one sync for any number of records of any shards.
//!
//! The log is a series of numbered segment files. When the current segment is full, the log *rolls* to the next one,
//! which begins with a *preamble*: the hard state and the compaction point of each shard (its *marks*). An old segment
//! is therefore needed only for its entries, and is *retired* once all shards have compacted them and no reader needs
//! it.
//!
//! A retired file is usually recycled, so its old bytes stay on the disk until they are overwritten. To erase data,
//! [`Log::expire`] marks all present segments as *expired*, which means that they are deleted when they are retired.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::Arc,
};

use lh_machine::mutants::{self, Mutant};

use super::{
    HardState, LastWrite, LogConfig, LogError, LogRecord, RecordKind, RecoveredShards, SegmentPins, SyncedExtent,
    encrypted_entries,
    format::{self, ChainLink, SEGMENT_HEADER, SegmentHeader},
    recover::{self, LastWriteCopy, LogEnd, RecoveredSegment},
    segment_pins::{ExpiryCaller, PinState},
    segment_pool::{self, PreparedSegments, SegmentPool, SegmentSource},
};
use crate::{
    encryption::Keyring,
    ports::{Disk, DiskFile, FailureHandler, JobSpawner, SharedDiskSpace},
};

/// An open log.
pub struct Log {
    config: LogConfig,
    keyring: Keyring,
    segment_source: Box<dyn SegmentSource>,
    /// Segments with records, oldest first; the last one is being written.
    segments: VecDeque<RecoveredSegment>,
    current: Option<OpenSegment>,
    /// State that every segment repeats at its start, so that older segments can be deleted.
    marks: BTreeMap<u32, ShardMarks>,
    /// Checksum of the last record, which the next record repeats.
    chain: u32,
    /// Number of the last write.
    write: u64,
    next_sequence: u64,
    /// Last segment that is deleted instead of recycled, see [`Self::expire`].
    expired_to: u64,
    /// Callers that wait until all expired segments are deleted.
    expiry_callers: Vec<ExpiryCaller>,
    buffer: Vec<u8>,
    segment_pins: SegmentPins,
}

struct OpenSegment {
    name: String,
    file: Box<dyn DiskFile>,
    offset: u64,
    seed: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct ShardMarks {
    hard_state: HardState,
    compacted_to: (u64, u64),
}

impl Log {
    /// Opens the log on `disk` without a background job: segments are created when they are needed.
    pub fn open(disk: Arc<dyn Disk>, config: LogConfig) -> Result<(Self, RecoveredShards), LogError> {
        Self::open_with(&disk, config, |pool, _| Ok(Box::new(pool)))
    }

    /// Opens the log on `disk` with a background job that prepares segments and updates `disk_space`.
    pub fn open_prepared(
        disk: Arc<dyn Disk>,
        jobs: &dyn JobSpawner,
        config: LogConfig,
        disk_space: &SharedDiskSpace,
        failure: &FailureHandler,
    ) -> Result<(Self, RecoveredShards), LogError> {
        segment_pool::check_disk_space(disk_space, disk.as_ref()).map_err(LogError::io("directory"))?;
        Self::open_with(&disk, config, |pool, next| {
            Ok(Box::new(PreparedSegments::start(jobs, pool, next, disk_space.clone(), failure.clone())?))
        })
    }

    fn open_with(
        disk: &Arc<dyn Disk>,
        config: LogConfig,
        source: impl FnOnce(SegmentPool, u64) -> io::Result<Box<dyn SegmentSource>>,
    ) -> Result<(Self, RecoveredShards), LogError> {
        let scan = recover::scan(disk, &config.cluster)?;
        let prepared = match scan.prepared {
            // The prepared segment contains an incomplete write, so it must be created again.
            Some((sequence, true)) => {
                let name = format::segment_name(sequence);
                disk.remove(&name).map_err(LogError::io(&name))?;
                disk.sync_directory().map_err(LogError::io("directory"))?;
                None
            }
            prepared => prepared.map(|(sequence, _)| sequence),
        };
        let current = match (scan.segments.last(), scan.end) {
            (Some(segment), Some(end)) => {
                Some(reopen(disk, &config, segment.sequence, end, scan.torn_until, &scan.rewrite)?)
            }
            _ => None,
        };
        let next_sequence = scan.segments.last().map_or(1, |segment| segment.sequence + 1);
        let source = source(SegmentPool::new(disk.clone(), config.segment_bytes, prepared), next_sequence)
            .map_err(LogError::io("directory"))?;
        let marks = scan
            .shards
            .iter()
            .map(|(shard, recovered)| {
                (*shard, ShardMarks { hard_state: recovered.hard_state, compacted_to: recovered.compacted_to })
            })
            .collect();
        let log = Self {
            config,
            keyring: disk.keyring(),
            segment_source: source,
            segments: scan.segments.into(),
            current,
            marks,
            chain: scan.end.map_or(0, |end| end.chain),
            write: scan.end.map_or(0, |end| end.write),
            next_sequence,
            expired_to: 0,
            expiry_callers: Vec::new(),
            buffer: Vec::new(),
            segment_pins: SegmentPins::default(),
        };
        // Unneeded segments stay until the first write, because the archive may lack them.
        log.publish_extent(&mut log.segment_pins.lock());
        Ok((log, scan.shards))
    }

    /// Writes and syncs these records. After `Ok` they survive a crash. After an error their state is unknown, and the
    /// log must not be used any more.
    pub fn append(&mut self, records: &[LogRecord]) -> Result<(), LogError> {
        let records = encrypted_entries::encrypt(&self.keyring, &self.config.cluster, records);
        let records = records.map_err(LogError::io("directory"))?;
        let mut remaining = records.as_ref();
        while let Some(first) = remaining.first() {
            let mut preamble = Vec::new();
            if self.free_bytes() < format::record_length(first.payload.len()) as u64 {
                preamble = self.roll()?;
            }
            let count = self.records_that_fit(&preamble, remaining);
            if count == 0 {
                let error = io::Error::new(io::ErrorKind::InvalidInput, "a record is larger than a segment");
                return Err(LogError::Io { file: format::segment_name(self.next_sequence), source: error });
            }
            let (fitting, others) = remaining.split_at(count);
            self.write(&preamble, fitting)?;
            remaining = others;
        }
        self.retire_unneeded()
    }

    /// Returns the number of segments that the log may have before shards count as lagging, if disk space is ample.
    pub fn usual_segments(&self) -> usize {
        self.config.persist_bytes.div_ceil(self.config.segment_bytes) as usize
    }

    /// Returns the shards with uncompacted entries in segments older than the newest `segments`.
    pub fn lagging_shards(&self, segments: usize) -> BTreeSet<u32> {
        let old = self.segments.len().saturating_sub(segments);
        self.shards_that_need(self.segments.iter().take(old))
    }

    /// Returns the shards with uncompacted entries in expired segments.
    pub fn expired_shards(&self) -> BTreeSet<u32> {
        self.shards_that_need(self.segments.iter().take_while(|segment| segment.sequence <= self.expired_to))
    }

    fn shards_that_need<'a>(&self, segments: impl Iterator<Item = &'a RecoveredSegment>) -> BTreeSet<u32> {
        let entries = segments.flat_map(|segment| &segment.last_index);
        entries.filter(|(shard, last)| self.is_needed(**shard, **last)).map(|(shard, _)| *shard).collect()
    }

    /// Lets all present entries expire: their segments are deleted, not recycled, as soon as all shards have compacted
    /// them. Deleted values of runs leave the disk with them. Notifies `callers` afterwards.
    pub fn expire(&mut self, mut callers: Vec<ExpiryCaller>) -> Result<(), LogError> {
        let has_records = !self.marks.is_empty();
        if has_records {
            self.expiry_callers.append(&mut callers);
        }
        self.segment_source.remove_retired(callers).map_err(LogError::io("directory"))?;
        if !has_records {
            return Ok(());
        }
        // The first new segment may have been prepared from a recycled one, whose content stays until it is
        // overwritten. The second one is prepared only now.
        for _ in 0..2 {
            self.expired_to = self.next_sequence - 1;
            let preamble = self.roll()?;
            self.write(&preamble, &[])?;
        }
        self.retire_unneeded()
    }

    /// Returns whether expired segments are left.
    pub fn has_expired_segments(&self) -> bool {
        self.segments.front().is_some_and(|segment| segment.sequence <= self.expired_to)
    }

    fn is_needed(&self, shard: u32, last: u64) -> bool {
        self.marks.get(&shard).is_none_or(|marks| marks.compacted_to.0 < last)
    }

    /// Returns the free bytes of the current segment. Its configured size is the limit, even if the file was not
    /// preallocated.
    fn free_bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |current| {
            let taken = if current.offset == 0 { SEGMENT_HEADER as u64 } else { current.offset };
            self.config.segment_bytes.saturating_sub(taken)
        })
    }

    /// Returns how many of `records` fit into the current segment after `preamble`.
    fn records_that_fit(&self, preamble: &[LogRecord], records: &[LogRecord]) -> usize {
        let length = |record: &LogRecord| format::record_length(record.payload.len()) as u64;
        let mut free_bytes = self.free_bytes().saturating_sub(preamble.iter().map(length).sum());
        records
            .iter()
            .take_while(|record| {
                let fits = length(record) <= free_bytes;
                free_bytes = free_bytes.saturating_sub(length(record));
                fits
            })
            .count()
    }

    /// Starts the next segment. Returns the records that it must begin with.
    fn roll(&mut self) -> Result<Vec<LogRecord>, LogError> {
        let sequence = self.next_sequence;
        let name = format::segment_name(sequence);
        let file = self.segment_source.open_segment(sequence).map_err(LogError::io(&name))?;
        self.next_sequence += 1;
        self.segments.push_back(RecoveredSegment { sequence, ..RecoveredSegment::default() });
        // The header is written together with the first records: offset 0 means that it is still missing.
        self.current =
            Some(OpenSegment { name, file, offset: 0, seed: format::checksum_seed(&self.config.cluster, sequence) });
        let mut preamble = Vec::new();
        for (shard, marks) in &self.marks {
            preamble.push(marks.hard_state.into_record(*shard));
            let (index, term) = marks.compacted_to;
            preamble.push(LogRecord { shard: *shard, kind: RecordKind::Compacted, term, index, payload: Vec::new() });
        }
        Ok(preamble)
    }

    fn write(&mut self, preamble: &[LogRecord], records: &[LogRecord]) -> Result<(), LogError> {
        let Some(current) = self.current.as_mut() else {
            return Err(LogError::Io { file: "directory".to_owned(), source: io::Error::other("no segment is open") });
        };
        self.buffer.clear();
        if current.offset == 0 {
            let sequence = self.next_sequence - 1;
            let header = SegmentHeader { cluster: self.config.cluster, sequence, chain: self.chain, write: self.write };
            self.buffer.extend_from_slice(&header.encode());
            debug_assert_eq!(self.buffer.len(), SEGMENT_HEADER);
        }
        let write = self.write + 1;
        let count = preamble.len() + records.len();
        for (position, record) in preamble.iter().chain(records).enumerate() {
            let link = ChainLink { previous: self.chain, write, last_of_write: position + 1 == count };
            self.chain = format::encode_record(&mut self.buffer, current.seed, record, link);
        }
        current.file.write_at(current.offset, &self.buffer).map_err(LogError::io(&current.name))?;
        if !mutants::is_on(Mutant::AckBeforeSync) {
            let synced = current.file.sync();
            if !mutants::is_on(Mutant::FailedSyncIgnored) {
                synced.map_err(LogError::io(&current.name))?;
            }
        }
        let is_first = current.offset == 0;
        current.offset += self.buffer.len() as u64;
        self.write = write;
        if is_first {
            self.segment_source.on_header_written(self.next_sequence - 1);
        }
        for record in records {
            self.track_record(record);
        }
        Ok(())
    }

    fn track_record(&mut self, record: &LogRecord) {
        if let Some(segment) = self.segments.back_mut() {
            segment.record_entry(record);
        }
        let marks = self.marks.entry(record.shard).or_default();
        match record.kind {
            RecordKind::HardState => {
                let vote = record.payload.as_slice().try_into().map_or(0, u64::from_le_bytes);
                marks.hard_state = HardState { term: record.term, vote, commit: record.index };
            }
            RecordKind::Compacted => marks.compacted_to = marks.compacted_to.max((record.index, record.term)),
            RecordKind::Snapshot => marks.compacted_to = (record.index, record.term),
            RecordKind::Entry | RecordKind::Membership => {}
        }
    }

    /// Returns the last write.
    pub fn end(&self) -> LastWrite {
        LastWrite { number: self.write, checksum: self.chain }
    }

    /// Returns the pins of this log's segments.
    pub fn segment_pins(&self) -> SegmentPins {
        self.segment_pins.clone()
    }

    /// Retires the oldest segments that no shard and no reader needs. The current segment stays.
    fn retire_unneeded(&mut self) -> Result<(), LogError> {
        let segment_pins = self.segment_pins.clone();
        let mut state = segment_pins.lock();
        if state.pins == 0 {
            self.retire(state.retained_from.unwrap_or(u64::MAX))?;
        }
        self.publish_extent(&mut state);
        Ok(())
    }

    fn publish_extent(&self, state: &mut PinState) {
        let ends = self.segments.front().zip(self.segments.back()).zip(self.current.as_ref());
        state.extent = ends.map(|((first, last), current)| SyncedExtent {
            first: first.sequence,
            last: last.sequence,
            end: current.offset,
        });
    }

    /// Retires unneeded segments before the segment `retained_from`.
    fn retire(&mut self, retained_from: u64) -> Result<(), LogError> {
        while self.segments.len() > 1 && self.segments.front().is_some_and(|segment| segment.sequence < retained_from) {
            let needed = self
                .segments
                .front()
                .is_some_and(|segment| segment.last_index.iter().any(|(shard, last)| self.is_needed(*shard, *last)));
            if needed {
                return Ok(());
            }
            if let Some(segment) = self.segments.pop_front() {
                let mut result = self.segment_source.retire(segment.sequence);
                if segment.sequence <= self.expired_to {
                    let callers =
                        if self.has_expired_segments() { Vec::new() } else { std::mem::take(&mut self.expiry_callers) };
                    result = result.and_then(|()| self.segment_source.remove_retired(callers));
                }
                result.map_err(LogError::io(&format::segment_name(segment.sequence)))?;
            }
        }
        Ok(())
    }
}

/// Opens the last segment for writing. Overwrites an incomplete write, so that it can never be taken for a record, and
/// repeats the last complete one: its sync may have failed, and the bytes that were read may never have reached the
/// disk.
fn reopen(
    disk: &Arc<dyn Disk>,
    config: &LogConfig,
    sequence: u64,
    end: LogEnd,
    torn_until: Option<u64>,
    rewrite: &LastWriteCopy,
) -> Result<OpenSegment, LogError> {
    let name = format::segment_name(sequence);
    let seed = format::checksum_seed(&config.cluster, sequence);
    let mut file = disk.open(&name, config.segment_bytes).map_err(LogError::io(&name))?;
    let mut write = |offset, bytes: &[u8]| file.write_at(offset, bytes).and_then(|()| file.sync());
    if let Some(length) = torn_until {
        // The zeros are preceded by a marker: the first record of a write that has no last record. If the zeros cannot
        // be synced, the next start finds that incomplete write, and overwrites it again. Once they are synced,
        // `rewrite` overwrites the marker.
        let mut overwritten = Vec::new();
        let mark = LogRecord { shard: 0, kind: RecordKind::Compacted, term: 0, index: 0, payload: Vec::new() };
        let link = ChainLink { previous: end.chain, write: end.write + 1, last_of_write: false };
        format::encode_record(&mut overwritten, seed, &mark, link);
        overwritten.resize(length.saturating_sub(end.offset) as usize, 0);
        write(end.offset, &overwritten).map_err(LogError::io(&name))?;
    }
    write(rewrite.offset, &rewrite.bytes).map_err(LogError::io(&name))?;
    Ok(OpenSegment { name, file, offset: end.offset, seed })
}
