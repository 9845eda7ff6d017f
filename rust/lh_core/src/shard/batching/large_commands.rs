//! Gives large commands a budget of bytes in each batch, so that they share syncs without delaying small commands.
//!
//! A *bystander* is a small command whose caller waits, and whose workflow sends no large ones. The budget depends on
//! whether there are any:
//!
//! * Without bystanders, a batch takes large commands up to [`limits::CHUNKS_PER_BATCH_MAX`] chunks, and the next batch
//!   follows at once. A workflow is never slowed down for the sake of its own few small commands.
//! * With bystanders, the budget is as many bytes as prolong a usual batch by half, so it grows with the duration of a
//!   sync. Afterwards, large commands *rest* for a multiple of the work that those bytes cause.
//!
//! A command that exceeds the budget by far is split, and takes the budget of several batches. For each batch,
//! `batch_builder.rs` calls `take` for whole commands, `take_to_split` and `split` to begin the next split command, and
//! `next_chunk` for one chunk of it.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{State, advanced_wf_spec, internal::CommandChunk};
use prost::Message;

use crate::shard::{batching::admission::PendingCommand, limits};

/// The queue of large commands.
pub struct LargeCommands {
    pending: VecDeque<PendingCommand>,
    /// The command of which some chunks are in the log.
    split: Option<SplitCommand>,
    /// See [`limits::CHUNK_BYTES`].
    chunk_bytes: usize,
    /// The WfSpecs that have sent large commands recently, by tenant and name.
    senders: BTreeMap<String, BTreeMap<String, LargeSender>>,
    /// Whether a bystander has arrived since the latest batch was closed.
    has_new_bystander: bool,
    /// Time until which the shard counts as having bystanders.
    bystanders_until_ns: u64,
    /// Smoothed duration of the batches without large commands, in ns.
    usual_batch_ns: f64,
    /// Bytes of large commands in the batch in flight.
    bytes_in_flight: usize,
    /// Size of the largest command to which those bytes belong.
    largest_in_flight: usize,
    /// End of the rest.
    next_ns: u64,
    /// Time at which the latest batch was closed.
    closed_ns: u64,
}

/// A WfSpec that sends large commands.
#[derive(Default)]
struct LargeSender {
    /// Number of its next small commands that are no bystanders.
    own_commands: usize,
    expires_ns: u64,
}

struct SplitCommand {
    pending: PendingCommand,
    /// The encoded command.
    bytes: Vec<u8>,
    /// Number of bytes that have been proposed.
    proposed_bytes: usize,
}

impl LargeCommands {
    /// Creates an empty queue. A command counts as large if it takes more than `chunk_bytes`.
    pub fn new(chunk_bytes: usize) -> Self {
        Self {
            pending: VecDeque::new(),
            split: None,
            chunk_bytes,
            senders: BTreeMap::new(),
            has_new_bystander: false,
            bystanders_until_ns: 0,
            usual_batch_ns: 0.0,
            bytes_in_flight: 0,
            largest_in_flight: 0,
            next_ns: 0,
            closed_ns: 0,
        }
    }

    /// Queues a command with a caller if it is large, and otherwise returns it.
    pub fn enqueue(&mut self, pending: PendingCommand, state: &State) -> Option<PendingCommand> {
        if pending.bytes <= self.chunk_bytes {
            self.has_new_bystander |= self.senders.is_empty() || !self.count_as_own(&pending, state);
            return Some(pending);
        }
        if let Some(name) = advanced_wf_spec(state, &pending.command) {
            let of_tenant = self.senders.entry(pending.command.tenant.clone()).or_default();
            if of_tenant.len() < limits::LARGE_SENDERS_MAX || of_tenant.contains_key(name) {
                let sender = of_tenant.entry(name.to_owned()).or_default();
                sender.own_commands =
                    (sender.own_commands + limits::OWN_COMMANDS_PER_LARGE_ONE).min(limits::BATCH_COMMANDS);
                sender.expires_ns = self.closed_ns + limits::LARGE_SENDER_TTL_NS;
            }
        }
        self.pending.push_back(pending);
        None
    }

    /// Returns whether a small command is one of the few that accompany the large commands of its WfSpec.
    fn count_as_own(&mut self, pending: &PendingCommand, state: &State) -> bool {
        let name = advanced_wf_spec(state, &pending.command);
        let sender = name.and_then(|name| self.senders.get_mut(&pending.command.tenant)?.get_mut(name));
        let Some(sender) = sender.filter(|sender| sender.own_commands > 0) else { return false };
        sender.own_commands -= 1;
        true
    }

    /// Returns when the next large command or chunk may join a batch; `None` if there is none.
    pub fn due_ns(&self) -> Option<u64> {
        (!self.is_empty()).then(|| self.next_ns.min(self.bystanders_until_ns))
    }

    /// Takes the unsplit commands for a batch that is closed now. The last one may exceed the budget.
    pub fn take(&mut self, now_ns: u64) -> Vec<PendingCommand> {
        self.closed_ns = now_ns;
        if std::mem::take(&mut self.has_new_bystander) {
            self.bystanders_until_ns = now_ns + limits::BYSTANDER_TTL_NS;
        }
        let mut taken = Vec::new();
        while self.can_begin(now_ns)
            && !self.must_split(now_ns)
            && let Some(pending) = self.pending.pop_front()
        {
            self.add_in_flight(pending.bytes, pending.bytes);
            taken.push(pending);
        }
        taken
    }

    /// Takes a command that must be split. The caller passes it to [`LargeCommands::split`].
    pub fn take_to_split(&mut self, now_ns: u64) -> Option<PendingCommand> {
        if self.can_begin(now_ns) && self.must_split(now_ns) { self.pending.pop_front() } else { None }
    }

    /// Starts to split a command. Its records must stay in memory until its last chunk is applied.
    pub fn split(&mut self, pending: PendingCommand) {
        let bytes = pending.command.encode_to_vec();
        self.split = Some(SplitCommand { pending, bytes, proposed_bytes: 0 });
    }

    /// Returns whether a command is partly proposed.
    pub fn is_splitting(&self) -> bool {
        self.split.is_some()
    }

    /// Returns the chunk that may join a batch that is closed now. It also returns the command with its last chunk. If
    /// the caller has disconnected, it returns the command with a chunk that makes the previous chunks void.
    pub fn next_chunk(&mut self, now_ns: u64) -> Option<(CommandChunk, Option<PendingCommand>)> {
        if let Some(split) = self.split.take_if(|split| split.pending.is_abandoned()) {
            return Some((CommandChunk { is_void: true, ..CommandChunk::default() }, Some(split.pending)));
        }
        self.split.as_ref()?;
        let space = match self.has_bystanders(now_ns) {
            true => self.budget(now_ns).saturating_sub(self.bytes_in_flight),
            false => limits::IDLE_CHUNK_BYTES,
        };
        let split = self.split.as_mut().filter(|_| space > 0)?;
        let remaining = &split.bytes[split.proposed_bytes..];
        let data = &remaining[..remaining.len().min(space)];
        let chunk = CommandChunk { data: data.to_vec(), is_last: data.len() == remaining.len(), is_void: false };
        split.proposed_bytes += data.len();
        let command_bytes = split.bytes.len();
        self.add_in_flight(chunk.data.len(), command_bytes);
        let finished = if chunk.is_last { self.split.take() } else { None };
        Some((chunk, finished.map(|split| split.pending)))
    }

    /// Stops splitting, and returns the command whose chunks in the log are void now.
    pub fn abandon_split(&mut self) -> Option<PendingCommand> {
        self.split.take().map(|split| split.pending)
    }

    /// Records that the batch in flight was applied, `took_ns` after its close, and begins the rest.
    pub fn on_batch_applied(&mut self, now_ns: u64, took_ns: u64) {
        self.senders.retain(|_, of_tenant| {
            of_tenant.retain(|_, sender| sender.expires_ns > now_ns);
            !of_tenant.is_empty()
        });
        let took_ns = took_ns.min(limits::REST_MAX_NS);
        let bytes = std::mem::take(&mut self.bytes_in_flight);
        if bytes == 0 {
            self.usual_batch_ns += (took_ns as f64 - self.usual_batch_ns) * limits::BATCH_WEIGHT;
            return;
        }
        let work_ns = took_ns.min(bytes as u64 * limits::CHUNK_WORK_NS / self.chunk_bytes as u64);
        let chunks = (std::mem::take(&mut self.largest_in_flight) / self.chunk_bytes) as u64;
        let factor = chunks.clamp(*limits::REST_FACTOR_AFTER_CHUNK.start(), *limits::REST_FACTOR_AFTER_CHUNK.end());
        self.next_ns = now_ns + work_ns * factor;
    }

    /// Returns whether no command is queued or being split.
    pub fn is_empty(&self) -> bool {
        self.split.is_none() && self.pending.is_empty()
    }

    /// Returns the commands that are queued or being split.
    pub fn iter(&self) -> impl Iterator<Item = &PendingCommand> {
        self.pending.iter().chain(self.split.iter().map(|split| &split.pending))
    }

    /// Returns the commands that have not been started.
    pub fn queue_mut(&mut self) -> &mut VecDeque<PendingCommand> {
        &mut self.pending
    }

    fn has_bystanders(&self, now_ns: u64) -> bool {
        now_ns < self.bystanders_until_ns
    }

    /// Returns the bytes of large commands that a batch may have now.
    fn budget(&self, now_ns: u64) -> usize {
        if !self.has_bystanders(now_ns) {
            return limits::CHUNKS_PER_BATCH_MAX * self.chunk_bytes;
        }
        if now_ns < self.next_ns {
            return 0;
        }
        let chunks = self.usual_batch_ns / 2.0 / limits::CHUNK_WORK_NS as f64;
        (chunks as usize).clamp(1, limits::CHUNKS_BESIDE_OTHERS_MAX) * self.chunk_bytes
    }

    /// Returns whether a command waits, and the batch has budget left for it.
    fn can_begin(&self, now_ns: u64) -> bool {
        !self.pending.is_empty() && self.split.is_none() && self.bytes_in_flight < self.budget(now_ns)
    }

    /// Returns whether the next command is too large for one batch.
    fn must_split(&self, now_ns: u64) -> bool {
        let whole_max = if self.has_bystanders(now_ns) { 2 * self.budget(now_ns) } else { limits::IDLE_CHUNK_BYTES };
        self.pending.front().is_some_and(|pending| pending.bytes > whole_max)
    }

    fn add_in_flight(&mut self, bytes: usize, command_bytes: usize) {
        self.bytes_in_flight += bytes;
        self.largest_in_flight = self.largest_in_flight.max(command_bytes);
    }

    /// Returns budget that was taken for a command which has not joined the batch after all.
    pub fn refund(&mut self, bytes: usize) {
        self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::sync::oneshot;

    use super::*;
    use crate::shard::batching::heavy_commands::tests::{LATER, MS, start, state};

    const MEDIUM_BYTES: usize = 70_000;

    /// Returns a queue whose usual batches take `batch_ns`, with a bystander in the next batch.
    fn beside_others(batch_ns: u64) -> LargeCommands {
        let mut large = LargeCommands::new(limits::CHUNK_BYTES);
        (0..100).for_each(|_| large.on_batch_applied(LATER, batch_ns));
        assert!(large.enqueue(start("other", 10), &state()).is_some(), "a small command does not wait");
        large
    }

    fn enqueue(large: &mut LargeCommands, count: usize, bytes: usize) {
        (0..count).for_each(|_| assert!(large.enqueue(start("any", bytes), &state()).is_none()));
    }

    /// Beside other commands, a very large one is split: one chunk per batch, then a rest.
    #[test]
    fn other_commands_get_time_after_a_chunk() {
        let mut large = beside_others(MS / 4);
        enqueue(&mut large, 2, 2 * limits::CHUNK_BYTES);
        assert!(large.take(LATER).is_empty(), "not unsplit");
        let pending = large.take_to_split(LATER).unwrap();
        let encoded = pending.command.encode_to_vec();
        large.split(pending);
        assert!(large.take_to_split(LATER).is_none(), "one command at a time");
        let (mut now_ns, mut data) = (LATER, Vec::new());
        for _ in 0..2 {
            let (chunk, command) = large.next_chunk(now_ns).unwrap();
            assert_eq!((chunk.data.len(), chunk.is_last, command.is_some()), (limits::CHUNK_BYTES, false, false));
            data.extend(chunk.data);
            large.on_batch_applied(now_ns, MS);
            now_ns += limits::CHUNK_WORK_NS * limits::REST_FACTOR_AFTER_CHUNK.start();
            assert_eq!(large.due_ns(), Some(now_ns));
            assert!(large.next_chunk(now_ns - 1).is_none());
        }
        let (last, command) = large.next_chunk(now_ns).unwrap();
        assert_eq!([data, last.data].concat(), encoded);
        assert!(last.is_last && command.is_some() && !large.is_splitting());
        assert!(!large.is_empty(), "the next one waits");
    }

    /// With a slow disk, several commands share a sync, and they rest for their bytes and not for that sync.
    #[test]
    fn a_slow_disk_has_a_larger_budget_and_no_longer_rest() {
        let mut large = beside_others(5 * MS);
        enqueue(&mut large, 10, MEDIUM_BYTES);
        assert_eq!(large.take(LATER).len(), limits::CHUNKS_BESIDE_OTHERS_MAX);
        assert!(large.take_to_split(LATER).is_none());
        large.on_batch_applied(LATER, 6_000 * MS);
        let rest_ns = large.due_ns().unwrap() - LATER;
        assert!((6 * MS..7 * MS).contains(&rest_ns), "{rest_ns}");
    }

    #[test]
    fn without_bystanders_there_is_no_rest() {
        let mut large = LargeCommands::new(limits::CHUNK_BYTES);
        enqueue(&mut large, 30, MEDIUM_BYTES);
        for now_ns in [LATER, LATER + MS] {
            assert_eq!(large.due_ns(), Some(0));
            assert_eq!(large.take(now_ns).len(), 15);
            large.on_batch_applied(now_ns + MS, MS);
        }
        assert_eq!(large.due_ns(), None);
    }

    /// A workflow's small commands count as bystanders only if they far outnumber its large ones.
    #[test]
    fn a_workflow_does_not_wait_for_its_own_small_commands() {
        let mut large = LargeCommands::new(limits::CHUNK_BYTES);
        enqueue(&mut large, 2, MEDIUM_BYTES);
        for _ in 0..2 * limits::OWN_COMMANDS_PER_LARGE_ONE {
            assert!(large.enqueue(start("any", 10), &state()).is_some());
        }
        large.take(LATER);
        assert!(!large.has_bystanders(LATER));
        large.enqueue(start("any", 10), &state());
        large.take(LATER);
        assert!(large.has_bystanders(LATER));
        assert!(!large.has_bystanders(LATER + limits::BYSTANDER_TTL_NS));
    }

    /// A caller that retries after its deadline does not make the shard do the work twice.
    #[test]
    fn the_chunks_of_an_abandoned_command_become_void() {
        let mut large = beside_others(0);
        let (reply, receiver) = oneshot::channel();
        large.split(PendingCommand { reply: Some(reply.into()), ..start("any", 2 * limits::CHUNK_BYTES) });
        large.take(LATER);
        assert!(!large.next_chunk(LATER).unwrap().0.is_void);
        drop(receiver);
        let (chunk, command) = large.next_chunk(LATER).unwrap();
        assert!(chunk.is_void && !chunk.is_last && command.is_some());
        assert!(large.is_empty());
    }
}
