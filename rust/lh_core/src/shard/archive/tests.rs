//! Tests which entries of an archive are applied.
#![allow(clippy::unwrap_used)]

use std::{collections::BTreeMap, sync::Arc};

use lh_machine::{
    MachineConfig, Stamp, Writes,
    internal::{AppliedRecord, Batch},
    key,
    run::encoding::record::with_format,
};
use prost::Message;

use super::{ArchiveError, ArchivedLog, ArchivedShards, ReplayEnd, causality, replay_until, shard_replay::ShardReplay};
use crate::{
    ports::Store,
    shard::{
        log::{Log, LogConfig, LogEntry, LogRecord},
        testing::{MemoryDisk, MemoryStore},
    },
};

const CLUSTER: [u8; 16] = *b"the first server";
/// Small, so that a few entries fill many segments.
const SEGMENT: u64 = 4096;

fn entry(index: u64, term: u64, now_ms: i64) -> LogRecord {
    let stamp = Stamp { now_ms, ..Default::default() };
    let data = Batch { stamp: Some(stamp), ..Default::default() }.encode_to_vec();
    LogEntry { term, index, is_membership: false, data }.into_record(0)
}

/// Archives a log with these writes.
fn archived(writes: &[LogRecord]) -> ArchivedLog {
    let disk = Arc::new(MemoryDisk::default());
    let config = LogConfig { cluster: CLUSTER, segment_bytes: SEGMENT, persist_bytes: 2 * SEGMENT };
    let (mut log, _) = Log::open(disk.clone(), config).unwrap();
    writes.iter().for_each(|record| log.append(std::slice::from_ref(record)).unwrap());
    let extent = log.segment_pins().retain(None).unwrap();
    ArchivedLog { disk, cluster: CLUSTER, first: extent.first, end: (extent.last, extent.end) }
}

fn restore(log: ArchivedLog, until_ms: i64) -> Result<(u64, u64), ArchiveError> {
    replay_to(log, &ReplayEnd::Moment(until_ms))
}

fn replay_to(log: ArchivedLog, end: &ReplayEnd) -> Result<(u64, u64), ArchiveError> {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let stores = BTreeMap::from([(0, store)]);
    replay_until(vec![ArchivedShards { log, stores }], 1, end).map(|outcome| outcome.ends[&0])
}

/// A moment includes the entries of its millisecond, and none of later ones, in whichever segment they are.
#[test]
fn entries_are_applied_up_to_the_moment() {
    let writes: Vec<LogRecord> = (1..=200).map(|index| entry(index, 1, index as i64 * 10)).collect();
    for (until_ms, last) in [(10, 1), (19, 1), (20, 2), (1_234, 123), (5_000, 200)] {
        assert_eq!(restore(archived(&writes), until_ms).unwrap(), (last, 1));
    }
}

/// Returns the last entry of a restore, and for each set-back that it reports whether it has passed it.
fn restore_with_set_backs(writes: &[LogRecord], until_ms: i64) -> (u64, Vec<bool>) {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let source = ArchivedShards { log: archived(writes), stores: BTreeMap::from([(0, store)]) };
    let outcome = replay_until(vec![source], 1, &ReplayEnd::Moment(until_ms)).unwrap();
    (outcome.ends[&0].0, outcome.set_backs.iter().map(|it| it.is_passed).collect())
}

/// Returns an entry for each second. The clock is wrong by `offset_ms` from the 51st to the 150th.
fn with_wrong_clock(offset_ms: i64) -> Vec<LogRecord> {
    let time_ms = |index: i64| 10_000_000 + index * 1_000 + if (51..=150).contains(&index) { offset_ms } else { 0 };
    (1..=200).map(|index| entry(index, 1, time_ms(index as i64))).collect()
}

/// Entries of a leader whose clock was ahead do not end a replay to a moment after the correction.
#[test]
fn a_clock_that_was_ahead_does_not_end_a_replay() {
    assert_eq!(restore_with_set_backs(&with_wrong_clock(3_600_000), 10_180_000), (180, vec![true]));
}

/// The log does not say which entries belong to a moment at which the clock was wrong.
#[test]
fn a_moment_before_a_set_back_is_reported() {
    assert_eq!(restore_with_set_backs(&with_wrong_clock(3_600_000), 10_100_000), (50, vec![false]));
    assert_eq!(restore_with_set_backs(&with_wrong_clock(0), 10_100_000), (100, vec![]));
}

/// A later leader whose clock is behind does not bring later entries into a moment.
#[test]
fn a_clock_that_is_behind_does_not_extend_a_replay() {
    assert_eq!(restore_with_set_backs(&with_wrong_clock(-3_600_000), 10_030_000), (30, vec![false]));
}

/// A set-back among entries that a new leader has replaced is void.
#[test]
fn a_replaced_set_back_is_left_out() {
    let mut writes = with_wrong_clock(3_600_000);
    // These fill the segment, so that the new entries are in a later one.
    writes.extend((201..=500).map(|index| entry(index, 1, 10_200_000)));
    writes.extend((151..=160).map(|index| entry(index, 2, 14_000_000)));
    assert_eq!(restore_with_set_backs(&writes, 10_180_000), (50, vec![]));
}

/// An index ends a replay also among entries of the same millisecond.
#[test]
fn entries_are_applied_up_to_an_index() {
    let writes: Vec<LogRecord> = (1..=200).map(|index| entry(index, 1, 10)).collect();
    assert_eq!(replay_to(archived(&writes), &ReplayEnd::Indexes([(0, 123)].into())).unwrap(), (123, 1));
}

/// A leader that could not commit its last entries is replaced. Its successor writes others in their place.
#[test]
fn replaced_entries_are_left_out() {
    let mut writes: Vec<LogRecord> = (1..=100).map(|index| entry(index, 1, index as i64)).collect();
    writes.extend((51..=60).map(|index| entry(index, 2, 200 + index as i64)));
    assert_eq!(restore(archived(&writes), 150).unwrap(), (50, 1));
    assert_eq!(restore(archived(&writes), 255).unwrap(), (55, 2));
}

/// Entries that are missing between store and archive are reported, not skipped.
#[test]
fn a_gap_is_an_error() {
    let error = restore(archived(&[entry(5, 1, 10)]), 100).unwrap_err();
    assert!(matches!(error, ArchiveError::Gap { shard: 0, from: 1, to: 4 }), "{error}");
}

fn replay(shard: u32, applied: AppliedRecord) -> (u32, (usize, ShardReplay)) {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    store.write(&Writes::from([(key::applied(), Some(with_format(&applied)))])).unwrap();
    (shard, (0, ShardReplay::open(MachineConfig { shard, run_shards: 2 }, store).unwrap()))
}

/// A shard that has received a message which its sender has not sent yet needs later entries of the sender.
#[test]
fn senders_are_extended() {
    let applied = |outbox_sequence, received: &[(u32, u64)]| AppliedRecord {
        counts_runs: true,
        outbox_sequence,
        received: received.iter().copied().collect(),
        ..Default::default()
    };
    let behind = BTreeMap::from([replay(0, applied(3, &[])), replay(1, applied(0, &[(0, 5)]))]);
    assert_eq!(causality::lagging_shard(&behind), Some(0));
    let equal = BTreeMap::from([replay(0, applied(5, &[])), replay(1, applied(0, &[(0, 5)]))]);
    assert_eq!(causality::lagging_shard(&equal), None);
}
