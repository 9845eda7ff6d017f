//! Tests the log with crashes, torn writes, damage, failing syncs and full disks.
#![allow(clippy::unwrap_used)]

use std::{
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use super::{format::RECORD_HEADER, segment_pool::SegmentPool, *};
use crate::{
    environment::{SystemClock, ThreadSpawner},
    ports::{Disk, DiskSpace, FailureHandler, ServerFailure, ServerMetrics, SharedDiskSpace},
    shard::testing::MemoryDisk,
};

const CLUSTER: ClusterId = *b"cluster of tests";
const FIRST: &str = "log-0000000000000001.seg";
const SECOND: &str = "log-0000000000000002.seg";
/// Small, so that tests use many segments.
const SEGMENT: u64 = 4096;

fn config() -> LogConfig {
    LogConfig { cluster: CLUSTER, segment_bytes: SEGMENT, persist_bytes: 2 * SEGMENT }
}

fn metrics() -> Arc<ServerMetrics> {
    Arc::new(ServerMetrics::new(Arc::new(SystemClock::new())))
}

fn open(disk: &MemoryDisk) -> Result<(Log, RecoveredShards), LogError> {
    Log::open(Arc::new(disk.clone()), config())
}

fn entry(shard: u32, index: u64, data: &[u8]) -> LogRecord {
    LogEntry { term: 1, index, is_membership: false, data: data.to_vec() }.into_record(shard)
}

fn compacted(shard: u32, index: u64) -> LogRecord {
    LogRecord { shard, kind: RecordKind::Compacted, term: 1, index, payload: Vec::new() }
}

fn indexes(recovered: &RecoveredShards, shard: u32) -> Vec<u64> {
    recovered.get(&shard).map_or(Vec::new(), |shard| shard.entries.iter().map(|entry| entry.index).collect())
}

/// Makes three writes of one entry each. Returns the offsets at which the last one starts and ends.
fn three_writes(disk: &MemoryDisk) -> (usize, usize) {
    let (mut log, _) = open(disk).unwrap();
    log.append(&[entry(0, 1, b"one")]).unwrap();
    log.append(&[entry(0, 2, b"two")]).unwrap();
    log.append(&[entry(0, 3, b"three, a little longer")]).unwrap();
    let start = format::SEGMENT_HEADER + 2 * format::record_length(3);
    (start, start + format::record_length(22))
}

fn damaged_at(result: Result<(Log, RecoveredShards), LogError>) -> (String, u64) {
    match result.map(|(_, recovered)| recovered) {
        Err(LogError::Damaged { file, offset, .. }) => (file, offset),
        other => panic!("expected damage, got {other:?}"),
    }
}

/// I1: acknowledged records of every shard are recovered, with hard states.
#[test]
fn synced_records_are_recovered() {
    let disk = MemoryDisk::default();
    let (mut log, recovered) = open(&disk).unwrap();
    assert!(recovered.is_empty());
    let hard_state = HardState { term: 3, vote: 1, commit: 0 };
    log.append(&[hard_state.into_record(7), entry(7, 1, b"a"), entry(9, 1, b"b")]).unwrap();
    log.append(&[entry(7, 2, b"c")]).unwrap();
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 7), [1, 2]);
    assert_eq!(recovered[&7].hard_state, hard_state);
    assert_eq!(recovered[&7].entries[1].data, b"c");
    assert_eq!(indexes(&recovered, 9), [1]);
}

/// One sync per append, however many records it has.
#[test]
fn an_append_costs_one_sync() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(0, 1, b"a")]).unwrap();
    let before = disk.syncs();
    log.append(&[entry(0, 2, b"b"), entry(1, 1, b"c"), entry(2, 1, b"d")]).unwrap();
    assert_eq!(disk.syncs(), before + 1);
}

/// I19: a last write that is torn at any byte is truncated, and the log continues after the previous one.
#[test]
fn a_torn_write_is_truncated_at_every_byte() {
    let original = MemoryDisk::default();
    let (start, end) = three_writes(&original);
    for torn_at in start..end {
        let disk = original.copy();
        let mut intact = Vec::new();
        disk.damage(FIRST, |bytes| {
            intact = bytes.clone();
            bytes[torn_at..].fill(0);
        });
        let padding = intact[torn_at..end].iter().all(|byte| *byte == 0);
        let (mut log, recovered) = open(&disk).unwrap();
        let expected = if padding { vec![1, 2, 3] } else { vec![1, 2] };
        assert_eq!(indexes(&recovered, 0), expected, "torn at {torn_at}");
        let next = expected.len() as u64 + 1;
        log.append(&[entry(0, next, b"again")]).unwrap();
        let (_, recovered) = open(&disk).unwrap();
        assert_eq!(recovered[&0].last_index(), next, "torn at {torn_at}");
    }
}

/// Sectors of one write may reach the disk in any order. An incomplete write is dropped as a whole, even if a
/// later part of it is intact, and its remains are never read as records.
#[test]
fn an_incomplete_write_is_dropped_whole() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(0, 1, b"one")]).unwrap();
    log.append(&[entry(0, 2, b"two"), entry(0, 3, b"tri"), entry(0, 4, b"for")]).unwrap();
    let second = format::SEGMENT_HEADER + format::record_length(3);
    let one = format::record_length(3);
    for bad in [second, second + one, second + 2 * one] {
        let disk = disk.copy();
        disk.damage(FIRST, |bytes| bytes[bad + RECORD_HEADER] ^= 1);
        let (mut log, recovered) = open(&disk).unwrap();
        assert_eq!(indexes(&recovered, 0), [1]);
        log.append(&[entry(0, 2, b"new")]).unwrap();
        let (_, recovered) = open(&disk).unwrap();
        assert_eq!(indexes(&recovered, 0), [1, 2]);
        assert_eq!(recovered[&0].entries[1].data, b"new");
    }
}

/// No write exceeds the size of a segment, header and marks included: bytes beyond it would not be overwritten.
#[test]
fn a_segment_keeps_its_size() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(0, 1, b"whose hard state every later segment repeats.........")]).unwrap();
    let marks = format::record_length(8) + format::record_length(0);
    let fits = SEGMENT as usize - format::SEGMENT_HEADER - marks - RECORD_HEADER;
    for (index, length) in (2..).zip(fits - 16..=fits) {
        log.append(&[entry(0, index, &vec![b'x'; length])]).unwrap();
    }
    assert!(log.append(&[entry(0, 19, &vec![b'x'; fits + 1])]).is_err());
    assert_eq!(indexes(&open(&disk).unwrap().1, 0), (1..=18).collect::<Vec<_>>());
    let sizes: Vec<usize> = disk.list().unwrap().iter().map(|name| disk.read(name).unwrap().len()).collect();
    assert!(sizes.iter().all(|size| *size as u64 == SEGMENT), "{sizes:?}");
}

/// An incomplete write is overwritten up to the end of the file, even if the file is larger than a segment.
#[test]
fn an_incomplete_write_is_overwritten_to_the_end_of_the_file() {
    let disk = MemoryDisk::default();
    let larger = LogConfig { segment_bytes: 3 * SEGMENT, ..config() };
    let (mut log, _) = Log::open(Arc::new(disk.clone()), larger).unwrap();
    log.append(&[entry(0, 1, b"one")]).unwrap();
    let long = vec![b'x'; SEGMENT as usize];
    log.append(&[entry(0, 2, b"bad"), entry(0, 3, &long), entry(0, 4, b"late")]).unwrap();
    let second = format::SEGMENT_HEADER + format::record_length(3);
    disk.damage(FIRST, |bytes| bytes[second + RECORD_HEADER] ^= 1);
    let (mut log, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 0), [1]);
    log.append(&[entry(0, 2, b"new")]).unwrap();
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 0), [1, 2]);
}

/// I1, I21: a flipped bit in an acknowledged record before the last one is refused, with file and offset.
#[test]
fn a_flipped_bit_before_the_tail_is_refused() {
    let original = MemoryDisk::default();
    three_writes(&original);
    let first = format::SEGMENT_HEADER;
    for at in first..first + RECORD_HEADER + 3 {
        let disk = original.copy();
        disk.damage(FIRST, |bytes| bytes[at] ^= 0x10);
        assert_eq!(damaged_at(open(&disk)), (FIRST.to_owned(), first as u64), "bit flipped at {at}");
    }
}

/// I19: an older record at the position of a newer one is refused, even at the end.
#[test]
fn a_misplaced_record_is_refused() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    for index in 1..=3 {
        log.append(&[entry(0, index, b"same")]).unwrap();
    }
    let length = format::record_length(4);
    let (first, last) = (format::SEGMENT_HEADER, format::SEGMENT_HEADER + 2 * length);
    disk.damage(FIRST, |bytes| bytes.copy_within(first..first + length, last));
    assert_eq!(damaged_at(open(&disk)), (FIRST.to_owned(), last as u64));
}

fn fill(log: &mut Log, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        log.append(&[entry(0, index, &[index as u8; 1000])]).unwrap();
    }
}

/// A segment that is truncated, has no header, or is missing, is refused.
#[test]
fn gaps_between_segments_are_refused() {
    let original = MemoryDisk::default();
    fill(&mut open(&original).unwrap().0, 1..=9);
    assert_eq!(indexes(&open(&original).unwrap().1, 0), (1..=9).collect::<Vec<_>>());

    let disk = original.copy();
    disk.damage(FIRST, |bytes| bytes.truncate(3000));
    assert_eq!(damaged_at(open(&disk)).0, FIRST);

    let disk = original.copy();
    disk.damage(SECOND, |bytes| bytes[9] ^= 1);
    assert_eq!(damaged_at(open(&disk)), (SECOND.to_owned(), 0));

    let disk = original.copy();
    disk.remove(SECOND).unwrap();
    assert!(matches!(open(&disk).err(), Some(LogError::Missing { file }) if file == SECOND));

    let disk = original.copy();
    disk.remove(FIRST).unwrap();
    assert_eq!(damaged_at(open(&disk)).0, SECOND);
}

/// A log of another cluster is refused.
#[test]
fn another_clusters_log_is_refused() {
    let disk = MemoryDisk::default();
    three_writes(&disk);
    let other = LogConfig { cluster: [7; 16], ..config() };
    assert!(matches!(Log::open(Arc::new(disk), other).err(), Some(LogError::WrongCluster { .. })));
}

/// I22, I19: fully compacted segments are recycled, and their old content is never read as records.
#[test]
fn recycled_bytes_are_not_records() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let hard_state = HardState { term: 1, vote: 1, commit: 0 };
    log.append(&[hard_state.into_record(0)]).unwrap();
    for round in 0..40 {
        let first = round * 3 + 1;
        fill(&mut log, first..=first + 2);
        log.append(&[compacted(0, first + 2)]).unwrap();
        assert!(disk.list().unwrap().len() <= 3 + limits::RETIRED_SEGMENTS);
        let (_, recovered) = open(&disk.copy()).unwrap();
        assert_eq!(recovered[&0].compacted_to.0, first + 2);
        assert_eq!(indexes(&recovered, 0), [] as [u64; 0]);
        assert_eq!(recovered[&0].hard_state.vote, 1, "every segment repeats the hard state");
    }
    assert!(!disk.list().unwrap().contains(&FIRST.to_owned()));
    // The first write of a segment in a recycled file is torn: exactly the entries before it are recovered.
    let newest = |disk: &MemoryDisk| disk.list().unwrap().pop().unwrap();
    let before = newest(&disk);
    let mut index = 120;
    while newest(&disk) == before {
        index += 1;
        fill(&mut log, index..=index);
    }
    disk.damage(&newest(&disk), |bytes| bytes[..64].fill(0xEE));
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 0), (121..index).collect::<Vec<_>>());
}

/// A rename or removal that fails during recycling leaves no gap between segments.
#[test]
fn a_failed_recycling_leaves_no_gap() {
    let disk = MemoryDisk::default();
    let mut pool = SegmentPool::new(Arc::new(disk.clone()), SEGMENT, None);
    let names = |numbers: std::ops::RangeInclusive<u64>| numbers.map(format::segment_name).collect::<Vec<_>>();
    for sequence in 1..=7 {
        pool.create(sequence).unwrap();
    }
    for sequence in 1..=3 {
        pool.recycle(sequence).unwrap();
    }
    disk.fail_move();
    assert_eq!(pool.create(8).err().unwrap().kind(), io::ErrorKind::StorageFull);
    pool.create(8).unwrap();
    assert_eq!(disk.list().unwrap(), names(2..=8));
    pool.recycle(4).unwrap();
    disk.fail_move();
    pool.recycle(5).unwrap_err();
    pool.create(9).unwrap();
    assert_eq!(disk.list().unwrap(), names(3..=9));
}

/// A segment that cannot be created fails the log. No later one is created, because that would leave a gap.
#[test]
fn a_segment_that_cannot_be_created_fails_the_log() {
    let disk = MemoryDisk::default();
    let recorder = failure_recorder();
    let disk_space = SharedDiskSpace::default();
    let (mut log, _) =
        Log::open_prepared(Arc::new(disk.clone()), &ThreadSpawner, config(), &disk_space, &recorder.hook).unwrap();
    let mut index = 1;
    fill(&mut log, 1..=1);
    disk.fail_creation();
    // One segment may have been prepared before.
    let error = loop {
        index += 1;
        match log.append(&[entry(0, index, &[1; 1000])]) {
            Ok(()) => assert!(index < 100, "the log continues without a segment"),
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains("injected failure of a creation"), "{error}");
    drop(log);
    assert_eq!(indexes(&open(&disk).unwrap().1, 0), (1..index).collect::<Vec<_>>());
}

/// A lagging shard retains the log. One that lags far behind is reported.
#[test]
fn a_segment_stays_until_all_shards_have_compacted_it() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(5, 1, b"idle shard")]).unwrap();
    fill(&mut log, 1..=20);
    log.append(&[compacted(0, 20)]).unwrap();
    assert!(disk.list().unwrap().contains(&FIRST.to_owned()));
    assert_eq!(log.lagging_shards(log.usual_segments()).into_iter().collect::<Vec<_>>(), [5]);
    assert_eq!(indexes(&open(&disk.copy()).unwrap().1, 5), [1]);
    log.append(&[compacted(5, 1)]).unwrap();
    assert!(log.lagging_shards(log.usual_segments()).is_empty());
    drop(log);
    let (mut log, recovered) = open(&disk).unwrap();
    assert_eq!(recovered[&5].compacted_to, (1, 1));
    fill(&mut log, 21..=40);
    assert!(!disk.list().unwrap().contains(&FIRST.to_owned()));
}

fn segments_with(disk: &MemoryDisk, value: &[u8]) -> Vec<String> {
    let has_value = |name: &String| disk.read(name).unwrap().windows(value.len()).any(|bytes| bytes == value);
    disk.list().unwrap().into_iter().filter(has_value).collect()
}

/// Expired entries leave the disk as soon as all shards have compacted them, also those in segments that were recycled.
/// Later entries stay.
#[test]
fn expired_entries_leave_the_disk() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.expire(Vec::new()).unwrap();
    assert!(!log.has_expired_segments(), "a log without entries has nothing to remove");
    for first in [1, 6, 11] {
        (first..first + 5).for_each(|index| log.append(&[entry(0, index, &[b'V'; 1000])]).unwrap());
        log.append(&[compacted(0, first + 4)]).unwrap();
    }
    log.append(&[entry(5, 1, &[b'V'; 1000])]).unwrap();
    assert!(segments_with(&disk, &[b'V'; 1000]).len() > 2, "recycled segments have their old content");
    log.expire(Vec::new()).unwrap();
    assert!(log.has_expired_segments());
    assert_eq!(log.expired_shards().into_iter().collect::<Vec<_>>(), [5]);
    log.append(&[entry(0, 16, b"later"), compacted(5, 1)]).unwrap();
    assert!(!log.has_expired_segments());
    assert_eq!(segments_with(&disk, &[b'V'; 8]), [] as [&str; 0]);
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 0), [16]);
    assert_eq!(recovered[&5].compacted_to, (1, 1));
}

/// An entry of a new leader replaces those that the old one could not commit.
#[test]
fn an_entry_replaces_those_from_its_index_on() {
    let disk = MemoryDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(0, 1, b"a"), entry(0, 2, b"b"), entry(0, 3, b"c")]).unwrap();
    let mut newer = entry(0, 2, b"B");
    newer.term = 2;
    log.append(&[newer]).unwrap();
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(indexes(&recovered, 0), [1, 2]);
    assert_eq!(recovered[&0].entries[1].term, 2);
}

struct FailureRecorder {
    failures: Arc<Mutex<Vec<String>>>,
    hook: FailureHandler,
}

fn failure_recorder() -> FailureRecorder {
    let failures = Arc::new(Mutex::new(Vec::new()));
    let seen = failures.clone();
    FailureRecorder {
        failures,
        hook: Arc::new(move |failure: ServerFailure| seen.lock().unwrap().push(failure.message)),
    }
}

/// I1, I2 (fsyncgate): after a failed sync nothing is ever acknowledged, and the sync is not retried.
#[test]
fn a_failed_sync_is_reported_once_and_nothing_is_acknowledged() {
    let disk = MemoryDisk::default();
    let recorder = failure_recorder();
    let (log, _) = open(&disk).unwrap();
    let handle = spawn(&ThreadSpawner, log, metrics(), recorder.hook.clone()).unwrap();
    let (acknowledged, receiver) = mpsc::channel();
    let append = |index| {
        let acknowledged = acknowledged.clone();
        handle.append(vec![entry(0, index, b"x")], Some(Box::new(move || acknowledged.send(index).unwrap())));
    };
    append(1);
    assert_eq!(receiver.recv_timeout(Duration::from_secs(10)).unwrap(), 1);
    disk.fail_sync(1);
    append(2);
    assert!(handle.clone().close().join());
    append(3);
    drop(acknowledged);
    let syncs = disk.syncs();
    assert!(receiver.try_recv().is_err());
    assert_eq!(disk.syncs(), syncs);
    let failures = recorder.failures.lock().unwrap();
    assert_eq!(failures.len(), 1);
    assert!(failures[0].contains("injected sync failure") && failures[0].contains(FIRST), "{failures:?}");
}

/// I1: after a failed sync the system treats its pages as written. A restart that reads them writes them again
/// before they count as acknowledged, even in the first write of a segment.
#[test]
fn records_of_a_failed_sync_are_written_again() {
    for written in 0..3 {
        let disk = MemoryDisk::default();
        let (mut log, _) = open(&disk).unwrap();
        for index in 1..=written {
            log.append(&[entry(0, index, b"synced")]).unwrap();
        }
        disk.fail_sync(1);
        log.append(&[entry(0, written + 1, b"not synced"), entry(0, written + 2, b"nor this")]).unwrap_err();
        assert_eq!(indexes(&open(&disk.after_power_cut()).unwrap().1, 0), (1..=written).collect::<Vec<_>>());
        let (mut log, recovered) = open(&disk).unwrap();
        assert_eq!(recovered[&0].last_index(), written + 2);
        assert_eq!(open(&disk.after_power_cut()).unwrap().1, recovered);
        log.append(&[entry(0, written + 3, b"later")]).unwrap();
        let (_, recovered) = open(&disk.after_power_cut()).unwrap();
        assert_eq!(indexes(&recovered, 0), (1..=written + 3).collect::<Vec<_>>());
    }
}

/// The remains of an incomplete write are overwritten on the disk, even if the first attempts fail.
#[test]
fn an_incomplete_write_is_overwritten_although_syncs_fail() {
    for failing in 1..=2 {
        let disk = MemoryDisk::default();
        let (mut log, _) = open(&disk).unwrap();
        log.append(&[entry(0, 1, b"one")]).unwrap();
        log.append(&[entry(0, 2, b"two"), entry(0, 3, b"tri"), entry(0, 4, b"for")]).unwrap();
        let second = format::SEGMENT_HEADER + format::record_length(3);
        disk.damage(FIRST, |bytes| bytes[second + RECORD_HEADER] ^= 1);
        disk.fail_sync(failing);
        assert!(matches!(open(&disk).err(), Some(LogError::Io { .. })));
        let (mut log, recovered) = open(&disk).unwrap();
        assert_eq!(indexes(&recovered, 0), [1]);
        log.append(&[entry(0, 2, b"")]).unwrap();
        assert_eq!(indexes(&open(&disk.after_power_cut()).unwrap().1, 0), [1, 2], "sync {failing} failed");
    }
}

/// While no segment can be created, appends wait without a reply and the disk counts as full. Once there is
/// space, they are written without a restart. An exceeded quota counts as a full disk.
#[test]
fn a_full_disk_delays_and_recovers() {
    delays_and_recovers(io::ErrorKind::StorageFull);
    delays_and_recovers(io::ErrorKind::QuotaExceeded);
}

fn delays_and_recovers(full: io::ErrorKind) {
    let disk = MemoryDisk::default();
    let recorder = failure_recorder();
    let disk_space = SharedDiskSpace::default();
    let (log, _) =
        Log::open_prepared(Arc::new(disk.clone()), &ThreadSpawner, config(), &disk_space, &recorder.hook).unwrap();
    let handle = spawn(&ThreadSpawner, log, metrics(), recorder.hook.clone()).unwrap();
    let (acknowledged, receiver) = mpsc::channel();
    let append = |index: u64| {
        let acknowledged = acknowledged.clone();
        let done = Box::new(move || acknowledged.send(index).unwrap());
        handle.append(vec![entry(0, index, &[1; 1000])], Some(done));
    };
    append(1);
    assert_eq!(receiver.recv_timeout(Duration::from_secs(10)).unwrap(), 1);
    disk.set_full(Some(full));
    let mut index = 1;
    while disk_space.get() != DiskSpace::Failed {
        assert!(recorder.failures.lock().unwrap().is_empty(), "{full} fails the log");
        index += 1;
        append(index);
        std::thread::yield_now();
    }
    (index + 1..=index + 30).for_each(append);
    let on_disk = open(&disk.copy()).unwrap().1[&0].last_index();
    assert!(on_disk < index + 30, "there is no space for all of them");
    disk.set_full(None);
    for expected in 2..=index + 30 {
        assert_eq!(receiver.recv_timeout(Duration::from_secs(10)).unwrap(), expected);
    }
    assert!(recorder.failures.lock().unwrap().is_empty());
    assert_eq!(indexes(&open(&disk).unwrap().1, 0), (1..=index + 30).collect::<Vec<_>>());
}

/// The disk space is classified, including its recovery.
#[test]
fn the_disk_space_is_monitored() {
    let disk = MemoryDisk::default();
    let disk_space = SharedDiskSpace::default();
    for (free, expected) in [
        (limits::TIGHT_BYTES, DiskSpace::Ample),
        (limits::TIGHT_BYTES - 1, DiskSpace::Tight),
        (limits::RESERVE_BYTES - 1, DiskSpace::Low),
        (limits::FULL_BYTES - 1, DiskSpace::Full),
        (u64::MAX, DiskSpace::Ample),
    ] {
        disk.set_free(free);
        segment_pool::check_disk_space(&disk_space, &disk).unwrap();
        assert_eq!(disk_space.get(), expected);
    }
}

/// New work leaves the space for a compaction, and existing runs may use it.
#[test]
fn space_is_reserved_for_compactions() {
    let (disk, disk_space, reserved) = (MemoryDisk::default(), SharedDiskSpace::default(), 1 << 30);
    disk_space.reserve_for_compaction(reserved);
    for (free, expected) in [
        (reserved + limits::TIGHT_BYTES, DiskSpace::Ample),
        (reserved + limits::RESERVE_BYTES, DiskSpace::Tight),
        (reserved + limits::RESERVE_BYTES - 1, DiskSpace::Low),
        (limits::FULL_BYTES, DiskSpace::Low),
        (limits::FULL_BYTES - 1, DiskSpace::Full),
    ] {
        disk.set_free(free);
        segment_pool::check_disk_space(&disk_space, &disk).unwrap();
        assert_eq!(disk_space.get(), expected);
    }
}

/// A record that is larger than a segment is an error, not an endless loop.
#[test]
fn an_oversized_record_is_an_error() {
    let (mut log, _) = open(&MemoryDisk::default()).unwrap();
    assert!(matches!(log.append(&[entry(0, 1, &[0; SEGMENT as usize])]), Err(LogError::Io { .. })));
}

/// 10/E-9312: a key comes into use and is replaced within one segment.
#[test]
fn each_entry_needs_the_key_of_its_time() {
    let (disk, old, new) = (MemoryDisk::default(), [1; 32], [2; 32]);
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[entry(0, 1, b"before")]).unwrap();
    disk.keyring().set(&[old]).unwrap();
    log.append(&[entry(0, 2, b"secret two"), entry(0, 3, b"")]).unwrap();
    disk.keyring().set(&[new, old]).unwrap();
    log.append(&[entry(0, 4, b"secret four")]).unwrap();
    let bytes = disk.read(FIRST).unwrap();
    assert_eq!([b"before", b"secret"].map(|text| bytes.windows(6).any(|it| it == text)), [true, false]);

    let entries = open(&disk).unwrap().1.remove(&0).unwrap().entries;
    let data: Vec<_> = entries.iter().map(|entry| entry.data.as_slice()).collect();
    assert_eq!(data, [b"before".as_slice(), b"secret two", b"", b"secret four"]);
    disk.keyring().set(&[new]).unwrap();
    let error = open(&disk).map(drop).unwrap_err();
    assert!(matches!(error, LogError::MissingKey { .. }), "{error}");
    assert_eq!(error.failure_kind(), FailureKind::Other, "a member must not replace its data");
    assert_eq!(disk.read(FIRST).unwrap(), bytes);
}

/// The checksums are right here, so only the cipher can notice.
#[test]
fn an_encrypted_entry_in_another_place_is_damage() {
    let disk = MemoryDisk::default();
    disk.keyring().set(&[[1; 32]]).unwrap();
    let original = [entry(0, 1, b"secret")];
    let encrypted = encrypted_entries::encrypt(&disk.keyring(), &CLUSTER, &original).unwrap();
    disk.keyring().set(&[]).unwrap();
    open(&disk).unwrap().0.append(&[entry(1, 1, &encrypted[0].payload)]).unwrap();
    disk.keyring().set(&[[1; 32]]).unwrap();
    assert_eq!(damaged_at(open(&disk)), (FIRST.to_owned(), format::SEGMENT_HEADER as u64));
}
