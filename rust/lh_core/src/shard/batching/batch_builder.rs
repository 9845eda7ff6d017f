//! Builds batches: selects commands and claims, adds the stamp and proposes the result.

use lh_machine::{
    Command, Stamp,
    command::scheduled_wf_run::add_leader_zone,
    internal::{Batch, CommandChunk},
    missing_records,
};
use prost::Message;

use crate::ports::ReplySender;
use crate::shard::{
    batching::admission::{CALLER_DISCONNECTED, PendingCommand},
    commit::InFlightBatch,
    leader::{FetchPurpose, Leader},
    limits,
    replica_core::ReplicaCore,
    replication::consensus::Consensus,
};

/// Commands of a batch that is being built, with their reply senders and pins.
#[derive(Default)]
struct BatchDraft {
    commands: Vec<Command>,
    replies: Vec<Option<ReplySender>>,
    pins: Vec<Vec<u8>>,
    /// Chunk of a large command; with the last chunk the command itself.
    chunk: Option<(CommandChunk, Option<PendingCommand>)>,
}

impl Leader {
    /// Closes a batch if none is in flight, there are commands or claims, and the batch window has passed.
    pub fn close_batch<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        self.window_end_ns = None;
        let can_propose = self.in_flight.is_none() && !core.has_failed && core.parts.consensus.can_propose();
        // Runs that change during a flush take more memory: above a limit the flush must finish first. A flush cannot
        // finish between two chunks, so a command that is being split continues.
        if !can_propose || core.blocks_on_flush() && !self.heavy.large.is_splitting() {
            return;
        }
        let now_ns = core.parts.clock.monotonic_ns();
        self.claims.set_machine_version(core.parts.machine_version.get(), &core.parts.state);
        if self.ready.is_empty() && !self.claims.has_candidates(&core.parts.state) {
            let heavy_ns = self.heavy.due_ns(now_ns);
            if heavy_ns.is_none_or(|due_ns| due_ns > now_ns) {
                self.window_end_ns = heavy_ns;
                return;
            }
        }
        let wanted_commands = self.expected_reports.wanted_commands(now_ns);
        let wait_ns = self.pacer.wait_ns(now_ns, self.ready.len() < wanted_commands);
        self.has_awaited_reports |= wait_ns > self.pacer.wait_ns(now_ns, false);
        if wait_ns > 0 && self.ready.len() < limits::BATCH_COMMANDS {
            self.window_end_ns = Some(now_ns + wait_ns);
            return;
        }
        let mut draft = self.select_commands(core, now_ns);
        self.excuse_outages(core, &mut draft.commands);
        let count = draft.commands.len();
        self.offer_accompanying_polls(core, &draft.commands);
        self.append_claims(core, now_ns, &mut draft.commands);
        draft.pins.append(&mut self.claim_pins);
        if draft.commands.is_empty() && draft.chunk.is_none() {
            return core.unpin(&draft.pins);
        }
        draft.replies.resize_with(draft.commands.len(), || None);
        self.pacer.on_batch_closed(now_ns, count, &core.parts.latest_batch_ns);
        // If the batch has waited for reports, another entry follows soon and announces the commit to the followers.
        core.parts.consensus.skip_commit_broadcast(std::mem::take(&mut self.has_awaited_reports));
        self.propose(core, draft, now_ns);
    }

    /// Takes commands from the front of the queue whose records are still in memory.
    fn select_commands<C>(&mut self, core: &mut ReplicaCore<C>, now_ns: u64) -> BatchDraft {
        // Most reports are followed by a claim, so the vectors get room for twice as many commands.
        let expected = 2 * self.ready.len().min(limits::BATCH_COMMANDS);
        let (commands, replies) = (Vec::with_capacity(expected), Vec::with_capacity(expected));
        let mut draft = BatchDraft { commands, replies, ..BatchDraft::default() };
        // Even a short command may enlarge its run by a long value, so free memory limits the number of commands and
        // not their bytes.
        let limit =
            core.free_run_capacity().max(limits::COMMANDS_IN_FLIGHT_WHILE_OVERSIZE).min(self.pacer.commands_max());
        let mut bytes = 0;
        while draft.commands.len() < limit && bytes < limits::BATCH_BYTES {
            let Some(pending) = self.ready.pop_front() else { break };
            bytes += self.add_to_batch(core, pending, &mut draft);
        }
        for pending in self.heavy.take_abandoned() {
            self.reject(core, pending, CALLER_DISCONNECTED);
        }
        for pending in self.heavy.take(now_ns, !draft.commands.is_empty()) {
            let bytes = pending.bytes;
            if self.add_to_batch(core, pending, &mut draft) == 0 {
                self.heavy.large.refund(bytes);
            }
        }
        while let Some(mut pending) = self.heavy.large.take_to_split(now_ns) {
            if is_ready(core, &pending) {
                add_leader_zone(&core.parts.state, &mut pending.command);
                self.heavy.large.split(pending);
            } else {
                self.unfetched.push_back(pending);
            }
        }
        draft.chunk = self.heavy.large.next_chunk(now_ns);
        self.fetch_next(core);
        draft
    }

    /// Adds a command to the batch and returns its size. If its records were evicted, it is queued for a fetch instead.
    fn add_to_batch<C>(&mut self, core: &mut ReplicaCore<C>, pending: PendingCommand, draft: &mut BatchDraft) -> usize {
        if !is_ready(core, &pending) {
            self.unfetched.push_back(pending);
            return 0;
        }
        let PendingCommand { mut command, reply, pins, bytes: length, .. } = pending;
        add_leader_zone(&core.parts.state, &mut command);
        self.load.remove(length);
        draft.commands.push(*command);
        draft.replies.push(reply);
        draft.pins.extend(pins);
        length
    }

    fn append_claims<C>(&mut self, core: &mut ReplicaCore<C>, now_ns: u64, commands: &mut Vec<Command>) {
        let now_ms = core.parts.clock.wall_ms();
        let plan = self.claims.plan(now_ms, &core.parts.state, core.parts.polls.as_ref(), commands);
        self.overload.on_batch_closed(now_ns, plan.claimed_polls, plan.waiting);
        core.parts.new_runs.close_until(self.overload.closed_until_ns(now_ns));
        self.remote_polls.on_claims_planned(&plan.commands);
        commands.extend(plan.commands);
        if !plan.unused_polls.is_empty() {
            core.parts.effector.requeue_polls(plan.unused_polls);
        }
        for (queue, keys) in plan.fetch {
            self.fetch(core, keys, FetchPurpose::Claims(queue));
        }
    }

    /// Stamps the batch and proposes it.
    fn propose<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, draft: BatchDraft, closed_ns: u64) {
        self.detect_clock_set_back(core);
        let now_ms = core.stamp_ms();
        let (seed, machine_version) = (core.parts.entropy.next_u64(), core.parts.machine_version.number());
        let stamp = Stamp { now_ms, seed, machine_version, copy_number: core.parts.copy_number };
        let BatchDraft { commands, mut replies, mut pins, chunk } = draft;
        let (chunk, split_command) = chunk.unzip();
        let mut split_command = split_command.flatten();
        if chunk.as_ref().is_some_and(|chunk| chunk.is_void) {
            split_command.take().into_iter().for_each(|pending| self.reject(core, pending, CALLER_DISCONNECTED));
        }
        // An entry that applies nothing has no stamp: the state would not record its time, and a later stamp could be
        // earlier.
        let applies = !commands.is_empty() || split_command.is_some();
        let mut batch = Batch { stamp: applies.then_some(stamp), commands, chunk };
        let payload = batch.encode_to_vec();
        if let Some(PendingCommand { command, reply, pins: command_pins, bytes, .. }) = split_command {
            self.load.remove(bytes);
            batch.commands.push(*command);
            replies.push(reply);
            pins.extend(command_pins);
        }
        match core.parts.consensus.propose(payload) {
            Ok(entry_id) => self.in_flight = Some(InFlightBatch { entry_id, batch, replies, pins, closed_ns }),
            // `can_propose` was true when the batch was closed.
            Err(error) => core.fail(&format!("a batch was not proposed: {error}")),
        }
    }
}

/// Returns whether the records of a command are still in memory.
fn is_ready<C>(core: &ReplicaCore<C>, pending: &PendingCommand) -> bool {
    pending.evictions_seen == core.evictions || missing_records(&core.parts.state, &pending.command, 0).is_empty()
}
