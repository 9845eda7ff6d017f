//! Implements the role of a replica that does not lead: it applies the log, forwards commands and reads to the leader,
//! and serves searches from its own store once that has applied every acknowledged write.
//!
//! Committed entries are queued until the records that they need are in memory. Fetches do not block, because other
//! shards of this server share the thread. The records for later entries are fetched along: one read of the store for
//! each entry would take longer than the leader needs for the entry, and the next leader must apply all queued entries
//! first.
//!
//! An entry moves from `unapplied_entries` to `applying`. If one of its commands lacks records, `apply_next` sets
//! `fetching` and returns; after `on_fetched`, the next call continues with that command.
//!
//! A former leader may bring an *uncertain batch*, which it had proposed but not seen committed. There are three
//! outcomes:
//!
//! * The batch is committed. The follower applies it, and replies to its callers.
//! * An entry of a later term is committed instead. The commands were not executed, and go to the next leader.
//! * Neither happens in time. The callers are told that their commands may still take effect, and later the batch is
//!   dropped (`retry_held`).

use std::collections::{BTreeSet, VecDeque};

use lh_machine::{
    internal::{Batch, command::Kind},
    missing_records,
    mutants::{self, Mutant},
};
use prost::Message;
use tokio::{sync::oneshot, time::Instant};

use super::{
    batching::accompanying_polls,
    commit::{BatchEffects, InFlightBatch},
    limits,
    replica_core::{ReplicaCore, applied_entry},
    store_jobs::fetch::{FetchExtent, FetchReply},
};
use crate::ports::{ShardActivity, ShardError, ShardMessage};
use crate::shard::replication::{
    consensus::{CommittedEntry, Consensus, EntryId, EntryPayload},
    leaderless_requests::LeaderlessRequests,
    read_index::ReadIndexQueue,
};

/// Error for callers that have waited too long for the outcome of their commands.
const LEADER_CHANGED: &str = "the leader of the shard has changed; the command may still take effect";
/// Error for callers whose outcome is still unknown after [`limits::UNKNOWN_OUTCOME_TIMEOUT`].
const OUTCOME_LATE: &str =
    "the leader of the shard has changed, and its result is late; the command may still take effect";

/// State of a replica that does not lead.
#[derive(Default)]
pub struct Follower {
    /// This replica opens, and will lead as soon as it has applied its log. Callers wait in its inbox meanwhile. If
    /// false, another replica leads, or may lead.
    pub is_opening: bool,
    /// Requests that wait for a leader.
    leaderless_requests: LeaderlessRequests,
    /// Batch that this replica had proposed when it stepped down, and the time of that. The log will show whether it
    /// was committed.
    uncertain_batch: Option<(Instant, InFlightBatch)>,
    /// Searches and metadata reads that wait for a read index.
    pub read_index: ReadIndexQueue,
    /// Committed entries that are not applied yet, in order.
    unapplied_entries: VecDeque<UnappliedEntry>,
    /// Number of entries at the front of that queue whose missing records have been requested.
    prefetched_entries: usize,
    applying: Option<PartlyAppliedBatch>,
    /// Ticket of the fetch that the next command waits for, and the number of its keys.
    fetching: Option<(u64, usize)>,
}

/// A committed entry that is not applied yet.
struct UnappliedEntry {
    entry: CommittedEntry,
    /// Its batch, if it was decoded for prefetching.
    batch: Option<Batch>,
}

/// A batch of which some commands may be applied.
struct PartlyAppliedBatch {
    entry_id: EntryId,
    batch: Batch,
    /// The proposed batch with its reply senders, and its effects so far, if this replica had proposed it.
    in_flight: Option<(InFlightBatch, BatchEffects)>,
    /// Number of applied commands.
    applied_commands: usize,
}

impl Follower {
    /// Creates the follower of a replica that opens as the only voter of its group.
    pub fn for_startup() -> Self {
        Self { is_opening: true, ..Self::default() }
    }

    /// Creates the follower of a former leader, with the last batch that it had proposed.
    pub fn after_leadership(proposed: Option<InFlightBatch>) -> Self {
        Self { uncertain_batch: proposed.map(|batch| (Instant::now(), batch)), ..Self::default() }
    }

    /// Queues the next committed entry.
    pub fn push_committed(&mut self, entry: CommittedEntry) {
        self.unapplied_entries.push_back(UnappliedEntry { entry, batch: None });
    }

    /// Returns whether all known committed entries are applied.
    pub fn has_applied_all(&self) -> bool {
        self.unapplied_entries.is_empty() && self.applying.is_none()
    }

    /// Applies the next entry without those effects that only the leader executes. Returns `None` if there is no entry,
    /// if its records are being fetched, or if a flush must free memory first.
    pub async fn apply_next<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) -> Option<EntryId> {
        if self.fetching.is_some() || core.has_failed {
            return None;
        }
        if self.applying.is_none() {
            if self.unapplied_entries.is_empty() || core.flush_before_entry() {
                return None;
            }
            let UnappliedEntry { entry: CommittedEntry { id: entry_id, payload }, batch } =
                self.unapplied_entries.pop_front()?;
            self.prefetched_entries = self.prefetched_entries.saturating_sub(1);
            let in_flight = self.resolve_uncertain_batch(core, entry_id);
            match payload {
                EntryPayload::Membership(members) => {
                    core.parts.state.set_conf_state(members);
                    return Some(entry_id);
                }
                EntryPayload::Blank => {
                    core.chunks.clear();
                    return Some(entry_id);
                }
                EntryPayload::Batch(bytes) => {
                    self.applying = Some(PartlyAppliedBatch::read(core, entry_id, &bytes, batch, in_flight)?)
                }
            }
        }
        let applying = self.applying.as_mut()?;
        core.is_amid_entry = true;
        let stamp = applying.batch.stamp.unwrap_or_default();
        while let Some(command) = applying.batch.commands.get(applying.applied_commands) {
            if !missing_records(&core.parts.state, command, 0).is_empty() && !mutants::is_on(Mutant::RecordsNotAwaited)
            {
                // One read of the store covers most missing records. The exceptions are claims of entries that become
                // the head of their queue within this batch, and records that refer to others.
                let remaining = &applying.batch.commands[applying.applied_commands..];
                let mut keys =
                    remaining.iter().flat_map(|command| missing_records(&core.parts.state, command, 0)).collect();
                collect_prefetch_keys(
                    core,
                    self.unapplied_entries.iter_mut().skip(self.prefetched_entries),
                    &mut self.prefetched_entries,
                    &mut keys,
                );
                self.fetching = Some(fetch_in_order(core, keys));
                return None;
            }
            let effects = core.apply(&stamp, command)?;
            match &mut applying.in_flight {
                Some((_, batch_effects)) => batch_effects.add(effects),
                None if mutants::is_on(Mutant::PollsMixedUp) => {
                    core.parts.effector.dispatch_tasks(core.parts.shard, effects.tasks);
                }
                None if effects.thrown_events.is_empty() => {}
                None => core.parts.effector.publish_events(effects.thrown_events),
            }
            applying.applied_commands += 1;
            core.share_thread().await;
        }
        core.is_amid_entry = false;
        let PartlyAppliedBatch { entry_id, batch, in_flight, .. } = self.applying.take()?;
        if let Some((proposed, mut batch_effects)) = in_flight {
            batch_effects.perform_as_follower(core.parts.shard, core.parts.effector.as_ref());
            core.pending_replies.reply(&core.parts, &batch, proposed.replies, batch_effects);
            core.unpin(&proposed.pins);
        }
        core.pending_replies.release_acknowledged(&core.parts.state);
        Some(entry_id)
    }

    /// Compares a committed entry with the batch that this replica had proposed. Returns the batch if it is the
    /// committed one. If another leader has replaced it, its commands were not executed, and they wait for the next
    /// leader.
    fn resolve_uncertain_batch<C>(&mut self, core: &mut ReplicaCore<C>, committed: EntryId) -> Option<InFlightBatch> {
        let (_, proposed) = self
            .uncertain_batch
            .take_if(|(_, proposed)| proposed.entry_id == committed || proposed.entry_id.term < committed.term)?;
        if proposed.entry_id == committed {
            return Some(proposed);
        }
        core.parts.effector.requeue_polls(proposed.claimed_polls());
        core.unpin(&proposed.pins);
        for (command, reply) in proposed.batch.commands.into_iter().zip(proposed.replies) {
            if !matches!(command.kind, Some(Kind::ClaimTask(_))) {
                self.hold_request(ShardMessage::Propose { command: Box::new(command), reply });
            }
        }
        None
    }

    /// Fails the callers of the batch that this replica had proposed, because its outcome stays unknown.
    pub fn abandon_uncertain_batch<C>(&mut self, core: &mut ReplicaCore<C>) {
        let Some((_, proposed)) = self.uncertain_batch.take() else { return };
        core.parts.effector.give_up_polls(proposed.claimed_polls());
        core.unpin(&proposed.pins);
        for reply in proposed.replies.into_iter().flatten() {
            // The receiver may have been dropped.
            let _ = reply.send(Err(ShardError::Unavailable(LEADER_CHANGED.to_owned())));
        }
    }

    /// Handles a message of this server.
    pub fn handle_message<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, message: ShardMessage) {
        match message {
            ShardMessage::Propose { .. }
            | ShardMessage::Read { .. }
            | ShardMessage::Watch { .. }
            | ShardMessage::ForwardPoll { .. } => {
                self.forward_to_leader(core, message);
            }
            ShardMessage::Flush { .. } | ShardMessage::Metadata { .. } | ShardMessage::AwaitDelivery { .. } => {
                // `push` returns the request to a sole voter that is about to lead. It is held until then, because only
                // then has the replica applied everything that it has acknowledged.
                self.read_index.push(core, message).into_iter().for_each(|message| self.hold_request(message));
            }
            // Only the leader requests polls of other servers.
            ShardMessage::PollWaiting { .. } | ShardMessage::RemoteBacklog(_) => {}
            // The receiver may have been dropped. Only the leader reports queues, so that they are counted once.
            ShardMessage::TaskLoads { reply } => drop(reply.send(Ok(Vec::new()))),
            ShardMessage::Activity { reply } => {
                let (applied_index, is_busy) = (applied_entry(&core.parts.state).index, !self.has_applied_all());
                drop(reply.send(Ok(ShardActivity { applied_index, is_busy, queues: Vec::new() })));
            }
            ShardMessage::Stop { .. } | ShardMessage::Group(_) => {
                unreachable!("the event loop of the shard handles it")
            }
        }
    }

    /// Forwards a request to the leader, or queues it if there is none. A request of a disconnected caller is dropped:
    /// the caller may have repeated it at another server and continued from there, and it would take effect a second
    /// time. For the same reason a request that was forwarded by another server is returned to that server, which
    /// checks its caller.
    fn forward_to_leader<C: Consensus>(&mut self, core: &ReplicaCore<C>, message: ShardMessage) {
        let consensus = &core.parts.consensus;
        match consensus.leader_id() {
            _ if message.is_abandoned() => {}
            _ if consensus.is_leader() || mutants::is_on(Mutant::NothingHandedOn) => self.hold_request(message),
            // The exception is a command that another shard has sent on, see `ShardMessage::is_sent_on`.
            leader if message.is_forwarded() && !(message.is_sent_on() && leader != 0) => {
                message.reject(ShardError::NotLeader)
            }
            0 => self.hold_request(message),
            leader => {
                if let ShardMessage::Propose { command, .. } = &message {
                    accompanying_polls::forward_before(core, leader, command);
                }
                core.parts.network.forward_request(core.parts.shard, leader, message)
            }
        }
    }

    /// Queues a request that was not executed for the next leader. Forwarded polls are returned instead.
    pub fn hold_request(&mut self, message: ShardMessage) {
        if !message.is_ephemeral() {
            self.leaderless_requests.push(message);
        }
    }

    /// Retries queued requests, as another replica may lead by now, and fails expired ones.
    pub fn retry_held<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        self.leaderless_requests.fail_expired();
        if self.uncertain_batch.as_ref().is_some_and(|(since, _)| since.elapsed() >= limits::UNCERTAIN_BATCH_TIMEOUT) {
            self.abandon_uncertain_batch(core);
        }
        // The batch stays, so that its claims still reach their workers if it was committed.
        if let Some((since, proposed)) = &mut self.uncertain_batch
            && since.elapsed() >= limits::UNKNOWN_OUTCOME_TIMEOUT
        {
            for reply in proposed.replies.iter_mut().flatten().filter(|reply| !reply.is_closed()) {
                // A closed sender marks the command as abandoned, so it is not proposed again.
                let reply = std::mem::replace(reply, oneshot::channel().0.into());
                // The receiver may have been dropped.
                let _ = reply.send(Err(ShardError::Unavailable(OUTCOME_LATE.to_owned())));
            }
        }
        let leader = core.parts.consensus.leader_id();
        // Without a connection to the leader, forwarded requests would come back and be queued again, and never expire.
        if leader != 0 && !core.parts.consensus.is_leader() && !core.parts.network.is_unreachable(leader) {
            self.leaderless_requests.drain().into_iter().for_each(|message| self.forward_to_leader(core, message));
        }
        self.read_index.retry(core);
    }

    /// Removes and returns all queued requests.
    pub fn drain(&mut self) -> Vec<ShardMessage> {
        let mut waiting = self.leaderless_requests.drain();
        waiting.extend(self.read_index.drain());
        waiting
    }

    /// Serves a request from the applied state, which includes every acknowledged write.
    pub fn serve<C>(core: &mut ReplicaCore<C>, message: ShardMessage) {
        match message {
            ShardMessage::Flush { reply } => core.flushes.add_waiter(reply),
            // The receiver may have been dropped.
            ShardMessage::Metadata { reply } => drop(reply.send(Ok(core.parts.state.meta().clone()))),
            ShardMessage::AwaitDelivery { reply } => {
                core.pending_replies.wait_for_outbox(&core.parts.state, reply.into())
            }
            other => unreachable!("only the leader handles {other:?}"),
        }
    }

    /// Loads fetched records. Replies to fetches that this replica started as a leader are ignored.
    pub async fn on_fetched<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, ticket: u64, values: &FetchReply) {
        // Nothing is evicted while an entry is partly applied, so the fetched values are still current.
        if let Some((_, requested)) = self.fetching.filter(|(awaited, _)| *awaited == ticket)
            && core.insert(values).await
        {
            self.fetching = None;
            // The fetch has stopped at its size limit, so the records of later entries must be requested again.
            if values.len() < requested {
                self.prefetched_entries = 0;
            }
        }
    }
}

/// Requests each key once, in the order of their use, because the fetch may stop before the last keys. Returns the
/// ticket and the number of keys.
fn fetch_in_order<C>(core: &mut ReplicaCore<C>, mut keys: Vec<Vec<u8>>) -> (u64, usize) {
    let mut seen = BTreeSet::new();
    keys.retain(|key| seen.insert(key.clone()));
    (core.fetch(keys, FetchExtent::Bounded), seen.len())
}

/// Adds the keys that these entries need, as far as they are known before the preceding entries are applied, and counts
/// the entries.
fn collect_prefetch_keys<'a, C>(
    core: &ReplicaCore<C>,
    entries: impl Iterator<Item = &'a mut UnappliedEntry>,
    prefetched: &mut usize,
    keys: &mut Vec<Vec<u8>>,
) {
    let limit = core.free_run_capacity().min(limits::FETCH_KEYS);
    for UnappliedEntry { entry, batch } in entries {
        if keys.len() >= limit {
            return;
        }
        *prefetched += 1;
        if let EntryPayload::Batch(bytes) = &entry.payload
            && !bytes.is_empty()
            && batch.is_none()
        {
            // A decoding error is reported when the entry is applied.
            *batch = Batch::decode(bytes.as_slice()).ok();
        }
        // Claims are skipped: which run a claim needs depends on the preceding entries, and these have usually brought
        // that run into memory.
        let commands = batch.iter().flat_map(|batch| &batch.commands);
        let commands = commands.filter(|command| !matches!(command.kind, Some(Kind::ClaimTask(_))));
        keys.extend(commands.flat_map(|command| missing_records(&core.parts.state, command, 0)));
    }
}

impl PartlyAppliedBatch {
    /// Decodes an entry; `batch` is its content if it was decoded before. Returns `None` if it cannot be decoded, which
    /// fails the replica.
    fn read<C>(
        core: &mut ReplicaCore<C>,
        entry_id: EntryId,
        bytes: &[u8],
        batch: Option<Batch>,
        in_flight: Option<InFlightBatch>,
    ) -> Option<Self> {
        let complete = match batch {
            Some(batch) => core.chunks.complete_batch(batch),
            None => core.chunks.decode_entry(bytes),
        };
        match complete {
            Ok(mut batch) => {
                if mutants::is_on(Mutant::AppliedTwiceAfterRestart) {
                    batch.commands.extend_from_within(..);
                }
                let in_flight = in_flight.map(|proposed| (proposed, BatchEffects::default()));
                Some(Self { entry_id, batch, in_flight, applied_commands: 0 })
            }
            Err(error) => {
                core.fail(&format!("log entry {}: {error}", entry_id.index));
                None
            }
        }
    }
}
