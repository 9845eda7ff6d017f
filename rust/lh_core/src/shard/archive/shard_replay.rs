//! Applies archived entries of one shard to its store.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use lh_machine::{
    Command, MachineConfig, State,
    internal::{AppliedRecord, command::Kind},
};
use prost::Message;

use super::{ArchiveError, ReplayEnd, StampSetBack};
use crate::{
    ports::Store,
    shard::{batching::chunks::ChunkAssembler, doctor::apply_batch, log::LogEntry, opening::open},
};

/// Entries between two flushes. Bounds the changes that are only in memory.
const ENTRIES_PER_FLUSH: usize = 2_000;

/// Bytes of runs that stay in memory after a flush.
const CACHED_BYTES: usize = 64 << 20;

/// A shard and the entries that it has not applied yet.
pub struct ShardReplay {
    shard: u32,
    state: State,
    store: Arc<dyn Store>,
    chunks: ChunkAssembler,
    pending: VecDeque<LogEntry>,
    /// By shard: the last message that it has confirmed to this one.
    acknowledged: BTreeMap<u32, u64>,
    unflushed: usize,
    /// Time of the last applied entry, which may have no command.
    last_ms: i64,
    /// The set-backs in the whole log of the shard.
    set_backs: Vec<StampSetBack>,
}

impl ShardReplay {
    /// Loads the state of a shard from its store.
    pub fn open(config: MachineConfig, store: Arc<dyn Store>) -> Result<Self, ArchiveError> {
        let (shard, state) = (config.shard, open::load(config, &store)?);
        Ok(Self {
            shard,
            last_ms: state.applied().last_stamp_ms,
            state,
            store,
            chunks: ChunkAssembler::default(),
            pending: VecDeque::new(),
            acknowledged: BTreeMap::new(),
            unflushed: 0,
            set_backs: Vec::new(),
        })
    }

    /// Sets the places at which the times in the shard's log go back.
    pub fn with_set_backs(self, set_backs: Vec<StampSetBack>) -> Self {
        Self { set_backs, ..self }
    }

    /// Returns the set-backs that make the end of the replay uncertain: those that it has passed, and those that follow.
    pub fn uncertain_set_backs(&self) -> impl Iterator<Item = StampSetBack> {
        self.set_backs.iter().copied().filter(|it| it.is_passed || it.index > self.applied().index + 1)
    }

    /// Returns the progress of the shard.
    pub fn applied(&self) -> &AppliedRecord {
        self.state.applied()
    }

    /// Returns the last message that each other shard has confirmed, as far as the applied entries say.
    pub fn acknowledged(&self) -> &BTreeMap<u32, u64> {
        &self.acknowledged
    }

    /// Adds the next entries. Those that the store has already are left out.
    pub fn push(&mut self, entries: Vec<LogEntry>) -> Result<(), ArchiveError> {
        for entry in entries {
            let last = self.pending.back().map_or(self.state.applied().index, |last| last.index);
            if entry.index > last + 1 {
                return Err(ArchiveError::Gap { shard: self.shard, from: last + 1, to: entry.index - 1 });
            }
            if entry.index == last + 1 {
                self.pending.push_back(entry);
            }
        }
        Ok(())
    }

    /// Applies the entries up to `end`. Returns true if an entry beyond `end` follows, so that the shard needs no
    /// further segments.
    pub fn apply_until(&mut self, end: &ReplayEnd) -> Result<bool, ArchiveError> {
        while let Some(entry) = self.pending.front() {
            let is_later = match end {
                ReplayEnd::Moment(until_ms) => {
                    stamp_ms(entry).is_some_and(|ms| ms > *until_ms) && !self.pass_wrong_times(*until_ms)
                }
                ReplayEnd::Indexes(last) => last.get(&self.shard).is_none_or(|last| entry.index > *last),
            };
            if is_later {
                return Ok(true);
            }
            self.apply_next()?;
        }
        Ok(false)
    }

    /// Returns whether the next entry belongs to the moment although its time is later, and notes the reason.
    ///
    /// That is so if the log returns to a time between the last applied entry and the moment, as it does when a clock
    /// that was ahead has been corrected. A return to a still earlier time suggests a clock that is behind instead.
    fn pass_wrong_times(&mut self, until_ms: i64) -> bool {
        let (index, last_ms) = (self.state.applied().index, self.last_ms);
        let next = self.set_backs.iter_mut().find(|it| it.index > index && it.to_ms <= until_ms);
        next.is_some_and(|it| {
            it.is_passed |= last_ms <= it.to_ms || last_ms > until_ms;
            it.is_passed
        })
    }

    /// Applies the next entry; returns false if there is none.
    pub fn apply_next(&mut self) -> Result<bool, ArchiveError> {
        let Some(entry) = self.pending.pop_front() else { return Ok(false) };
        let shard = self.shard;
        let describe = |reason: String| ArchiveError::Replay {
            shard,
            reason: format!("log entry {} cannot be applied: {reason}", entry.index),
        };
        if !entry.is_membership {
            let batch = self.chunks.decode_entry(&entry.data).map_err(|error| describe(error.to_string()))?;
            apply_batch(&mut self.state, &self.store, &batch).map_err(describe)?;
            batch.commands.iter().for_each(|command| self.record_acknowledgement(command));
            self.last_ms = batch.stamp.map_or(self.last_ms, |stamp| stamp.now_ms);
        }
        self.state.set_applied(entry.index, entry.term);
        self.unflushed += 1;
        if self.unflushed >= ENTRIES_PER_FLUSH && !self.chunks.is_open() {
            self.flush()?;
        }
        Ok(true)
    }

    fn record_acknowledgement(&mut self, command: &Command) {
        if let Some(Kind::OutboxAcknowledged(acknowledged)) = &command.kind {
            self.acknowledged.insert(acknowledged.target_shard, acknowledged.sequence);
        }
    }

    /// Persists everything; returns index and term of the last entry. The chunks of an incomplete command are void,
    /// because the first entry of the next leader follows them.
    pub fn finish(mut self) -> Result<(u64, u64), ArchiveError> {
        self.flush()?;
        self.store.persist().map_err(|source| open::OpenError::Store { shard: self.shard, source })?;
        Ok((self.state.applied().index, self.state.applied().term))
    }

    fn flush(&mut self) -> Result<(), ArchiveError> {
        let writes = self.state.take_flush_set().writes;
        self.store.write(&writes).map_err(|source| open::OpenError::Store { shard: self.shard, source })?;
        self.state.on_flushed();
        self.state.drop_finished(usize::MAX);
        self.state.evict(CACHED_BYTES);
        self.unflushed = 0;
        Ok(())
    }
}

/// Returns the time of an entry. The first entry of a leader has none, nor has a change of the members.
pub fn stamp_ms(entry: &LogEntry) -> Option<i64> {
    /// The part of a [`Batch`] that is needed here.
    #[derive(Clone, PartialEq, Message)]
    struct StampedEntry {
        #[prost(message, optional, tag = "1")]
        stamp: Option<lh_machine::Stamp>,
    }
    if entry.is_membership {
        return None;
    }
    // An entry that cannot be decoded is reported when it is applied.
    StampedEntry::decode(entry.data.as_slice()).ok()?.stamp.map(|stamp| stamp.now_ms)
}
