//! Applies committed batches: every command in order, then the effects, then the replies.
//!
//! Most replies are sent at once. If a command has sent messages to other shards that its caller must see applied, its
//! reply waits in [`PendingReplies`] until they are acknowledged. A command whose tree has moved gets no reply here: it
//! is proposed again, so that it reaches the tree's new shard. Followers apply entries in `follower.rs`, and execute a
//! batch's effects and replies only if they had proposed it while they were leading.

use lh_machine::{
    Command, Effects, OutboxMessage, RefusedStart, Rejection, Reply, State, TaskDispatch, ThrownEvent, TimerUpdate,
    command::behavior,
    internal::{Batch, command::Kind},
    trace::Span,
};

use super::{
    leader::Leader,
    moving_trees,
    replica_core::{ReplicaCore, ReplicaParts},
};
use crate::shard::replication::consensus::{Consensus, EntryId};
use crate::{
    environment::warn,
    ports::{EffectExecutor, ReplySender, RunChange, RunChangeKind, ShardError, SlotLoad, WatchedCommands},
};

/// The batch that was proposed and is not applied yet.
pub struct InFlightBatch {
    /// Its log entry.
    pub entry_id: EntryId,
    /// The batch, so that it need not be decoded.
    pub batch: Batch,
    /// Reply senders of the commands, in their order; `None` for commands without a caller.
    pub replies: Vec<Option<ReplySender>>,
    /// Records that are pinned in memory for it.
    pub pins: Vec<Vec<u8>>,
    /// Time at which it was closed, on the monotonic clock.
    pub closed_ns: u64,
}

impl InFlightBatch {
    /// Returns the polls that its claims name.
    pub fn claimed_polls(&self) -> Vec<u64> {
        let polls = self.batch.commands.iter().filter_map(|command| match &command.kind {
            Some(Kind::ClaimTask(claim)) => Some(claim.poll_id),
            _ => None,
        });
        polls.collect()
    }
}

/// A reply that is held back until other shards have applied the command's messages.
struct UnacknowledgedReply {
    /// Outbox sequence that must be acknowledged.
    sequence: u64,
    /// Whether the reply also waits for *parked* messages, which stay in the outbox while their target tree moves.
    awaits_parked: bool,
    /// Receives the reply.
    sender: ReplySender,
    /// The reply.
    reply: Result<Reply, ShardError>,
}

/// Replies to applied commands that wait until other shards have applied their messages. They survive a change of the
/// leader.
#[derive(Default)]
pub struct PendingReplies(Vec<UnacknowledgedReply>);

impl PendingReplies {
    /// Replies to the commands of a batch, except those whose messages must be acknowledged first.
    pub fn reply<C>(
        &mut self,
        parts: &ReplicaParts<C>,
        batch: &Batch,
        senders: Vec<Option<ReplySender>>,
        effects: BatchEffects,
    ) {
        for ((sender, command_reply), command) in senders.into_iter().zip(effects.replies).zip(&batch.commands) {
            if moving_trees::has_moved(command_reply.reply.as_ref()) {
                moving_trees::propose_again(parts, command, sender);
                continue;
            }
            let Some(sender) = sender else { continue };
            // A command that is itself a message must not wait for its own messages: two shards would wait for each
            // other.
            let is_message = matches!(command.kind, Some(Kind::ReceiveMessage(_) | Kind::MessageGroup(_)));
            let reply = command_reply.reply.unwrap_or(Ok(Reply::Done)).map_err(ShardError::from);
            match command_reply.last_message {
                // Sent when every shard has applied the messages, so that the client's next call sees their effects.
                Some(sequence) if !is_message => {
                    self.0.push(UnacknowledgedReply { sequence, awaits_parked: true, sender, reply });
                }
                // The receiver may have been dropped, in which case the reply is discarded.
                _ => drop(sender.send(reply)),
            }
        }
    }

    /// Replies once other shards have applied all messages that this shard has sent so far.
    pub fn wait_for_outbox(&mut self, state: &State, sender: ReplySender) {
        let sequence = state.applied().outbox_sequence;
        self.0.push(UnacknowledgedReply { sequence, awaits_parked: false, sender, reply: Ok(Reply::Done) });
        self.release_acknowledged(state);
    }

    /// Sends the replies whose messages have all been acknowledged.
    pub fn release_acknowledged(&mut self, state: &State) {
        if self.0.is_empty() {
            return;
        }
        let undelivered = state.oldest_undelivered().unwrap_or(u64::MAX);
        let sent = state.oldest_sent().unwrap_or(u64::MAX);
        let is_open =
            |waiting: &UnacknowledgedReply| waiting.sequence >= if waiting.awaits_parked { undelivered } else { sent };
        for waiting in self.0.extract_if(.., |waiting| !is_open(waiting)) {
            let _ = waiting.sender.send(waiting.reply);
        }
    }

    /// Fails all waiting replies, because a stopping server receives no more acknowledgements.
    pub fn fail_all(&mut self) {
        for waiting in self.0.drain(..) {
            let reason = "the server is stopping; the command is stored, and its messages to other shards will arrive";
            let _ = waiting.sender.send(Err(ShardError::Unavailable(reason.to_owned())));
        }
    }
}

/// Effects of a whole batch, in the order of the fields of [`Effects`].
#[derive(Default)]
pub struct BatchEffects {
    timers: Vec<TimerUpdate>,
    tasks: Vec<TaskDispatch>,
    returned_polls: Vec<u64>,
    outbox: Vec<OutboxMessage>,
    thrown: Vec<ThrownEvent>,
    spans: Vec<Span>,
    replies: Vec<CommandReply>,
}

/// Reply to one command of a batch.
struct CommandReply {
    reply: Option<Result<Reply, Rejection>>,
    /// Sequence of its last outbox message. The client gets its reply when the other shard has applied it.
    last_message: Option<u64>,
}

impl BatchEffects {
    /// Adds the effects of the next command.
    pub fn add(&mut self, effects: Effects) {
        self.timers.extend(effects.timers);
        self.tasks.extend(effects.tasks);
        self.returned_polls.extend(effects.returned_polls);
        let last_message = effects.outbox.iter().rfind(|message| message.is_awaited()).map(|message| message.sequence);
        self.outbox.extend(effects.outbox);
        self.thrown.extend(effects.thrown_events);
        self.spans.extend(effects.spans);
        self.replies.push(CommandReply { reply: effects.reply, last_message });
    }

    /// Executes the effects of a batch that this replica had proposed, but which was committed under another leader.
    /// That leader handles timers and messages; this replica has the polls that the claims name, and exports the spans.
    pub fn perform_as_follower(&mut self, shard: u32, effector: &dyn EffectExecutor) {
        self.timers.clear();
        self.outbox.clear();
        self.perform(shard, effector);
    }

    /// Passes all effects except the replies to the executor.
    pub fn perform(&mut self, shard: u32, effector: &dyn EffectExecutor) {
        if !self.timers.is_empty() {
            effector.update_timers(shard, std::mem::take(&mut self.timers));
        }
        if !self.tasks.is_empty() {
            effector.dispatch_tasks(shard, std::mem::take(&mut self.tasks));
        }
        if !self.returned_polls.is_empty() {
            effector.requeue_polls(std::mem::take(&mut self.returned_polls));
        }
        if !self.outbox.is_empty() {
            effector.send_messages(shard, std::mem::take(&mut self.outbox));
        }
        if !self.thrown.is_empty() {
            effector.publish_events(std::mem::take(&mut self.thrown));
        }
        if !self.spans.is_empty() {
            effector.export_spans(std::mem::take(&mut self.spans));
        }
    }
}

impl Leader {
    /// Applies the committed batch in flight, executes its effects and sends the replies.
    pub async fn commit<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, entry_id: EntryId) {
        let Some(in_flight) = self.in_flight.take().filter(|in_flight| in_flight.entry_id == entry_id) else {
            return core.fail(&format!("log entry {} is not the one that was proposed", entry_id.index));
        };
        if let Some(chunk) = &in_flight.batch.chunk {
            // The batch contains the complete command, so the assembled one is not needed.
            drop(core.chunks.push(chunk));
        }
        core.parts.metrics.commands.add(&in_flight.batch.commands);
        sample_slot(&core.parts, entry_id.index, &in_flight.batch.commands);
        let began_ns = core.parts.clock.monotonic_ns();
        self.apply(core, &in_flight.batch, in_flight.replies).await;
        core.unpin(&in_flight.pins);
        let now_ns = core.parts.clock.monotonic_ns();
        self.pacer.on_batch_applied(in_flight.batch.commands.len(), now_ns.saturating_sub(began_ns));
        let took_ns = now_ns.saturating_sub(in_flight.closed_ns);
        self.overload.on_batch_applied(took_ns);
        self.overload.measure_thread(now_ns, core.parts.clock.thread_busy_ns());
        core.parts.new_runs.close_until(self.overload.closed_until_ns(now_ns));
        self.heavy.on_batch_applied(now_ns, took_ns);
    }

    async fn apply<C: Consensus>(
        &mut self,
        core: &mut ReplicaCore<C>,
        batch: &Batch,
        senders: Vec<Option<ReplySender>>,
    ) {
        let stamp = batch.stamp.unwrap_or_default();
        let replies = Vec::with_capacity(batch.commands.len());
        let claims = batch.commands.iter().filter(|command| matches!(command.kind, Some(Kind::ClaimTask(_))));
        let tasks = Vec::with_capacity(claims.count());
        let mut batch_effects = BatchEffects { tasks, replies, ..BatchEffects::default() };
        let (watched, mut changed_runs) = (core.parts.effector.watched_commands(), Vec::new());
        let is_replicated = !core.parts.consensus.is_sole_voter();
        for command in &batch.commands {
            if matches!(watched, WatchedCommands::Stops | WatchedCommands::All) {
                changed_runs.extend(changed_by(&core.parts.state, command, watched));
            }
            let Some(mut effects) = core.apply(&stamp, command) else { return };
            for attempt in effects.heartbeat_attempts.drain(..) {
                self.heartbeats.on_reminder(&command.tenant, attempt, core.parts.clock.monotonic_ns());
            }
            if let (Some(Kind::ReportTask(report)), Some(Ok(_))) = (&command.kind, &effects.reply) {
                self.heartbeats.on_reported(&command.tenant, report);
            }
            changed_runs.extend(changes(std::mem::take(&mut effects.stopped_runs), RunChangeKind::Stop));
            if watched != WatchedCommands::None {
                changed_runs.extend(changes(std::mem::take(&mut effects.ended_runs), RunChangeKind::End));
            }
            for (run_key, steps) in &effects.removed_steps {
                core.parts.effector.on_steps_removed(run_key, steps);
            }
            if !effects.run_ends.is_empty() {
                core.parts.metrics.ended_runs.add(std::mem::take(&mut effects.run_ends));
            }
            effects.refused_starts.iter().for_each(log_refused_start);
            if !effects.looping_specs.is_empty() {
                let now_ns = core.parts.clock.monotonic_ns();
                effects.looping_specs.iter().for_each(|wf_spec| self.heavy.on_run_looped(wf_spec.clone(), now_ns));
            }
            if is_replicated {
                self.expected_reports.on_applied(command, &effects.tasks);
            }
            batch_effects.add(effects);
            core.share_thread().await;
        }
        self.timers.filter(&mut batch_effects.timers);
        batch_effects.perform(core.parts.shard, core.parts.effector.as_ref());
        if !changed_runs.is_empty() {
            core.parts.effector.on_runs_changed(changed_runs);
        }
        core.pending_replies.reply(&core.parts, batch, senders, batch_effects);
        core.pending_replies.release_acknowledged(&core.parts.state);
        self.claims.on_batch_applied(&core.parts.state);
        self.remote_polls.on_batch_applied();
        self.scan_timers_if_needed(core);
    }
}

/// Records the hash slot of one command of some log entries, so that a split can divide the load evenly.
fn sample_slot<C>(parts: &ReplicaParts<C>, index: u64, commands: &[Command]) {
    if index.is_multiple_of(SlotLoad::ENTRIES_PER_SAMPLE) && !commands.is_empty() {
        let position = (index / SlotLoad::ENTRIES_PER_SAMPLE) as usize % commands.len();
        if let Some(slot) = parts.state.slot_of_command(&commands[position]) {
            parts.metrics.slot_load.add(slot, commands.len() as u64);
        }
    }
}

/// Returns the runs that a command is about to change, if callers must be notified of it.
fn changed_by(state: &State, command: &Command, watched: WatchedCommands) -> impl Iterator<Item = RunChange> + use<> {
    use Kind::{ConditionalCommand, DeleteWfRun, ExpireAttempt, FireTimer, StopWfRun};
    // `FireTimer` counts as a stop, because a timer may end an attempt.
    let is_stop = matches!(
        command.kind,
        Some(StopWfRun(_) | DeleteWfRun(_) | ConditionalCommand(_) | FireTimer(_) | ExpireAttempt(_))
    ) || matches!(&command.kind, Some(Kind::CancelWfRun(cancellation)) if cancellation.deletes);
    let kind = command.kind.as_ref().filter(|_| is_stop || watched == WatchedCommands::All);
    let keys = kind.map_or_else(Vec::new, |kind| behavior(kind).records(state, &command.tenant, 0));
    changes(keys, if is_stop { RunChangeKind::Stop } else { RunChangeKind::Other })
}

fn changes(keys: Vec<Vec<u8>>, kind: RunChangeKind) -> impl Iterator<Item = RunChange> {
    keys.into_iter().map(move |run_key| RunChange { run_key, kind })
}

/// Logs why a schedule could not start a run, for the operator (07/SC-3).
fn log_refused_start(start: &RefusedStart) {
    let RefusedStart { tenant, refused } = start;
    let (schedule, reason) = (&refused.schedule_id, &refused.reason);
    warn(format_args!("schedule {schedule} of tenant {tenant} could not start a WfRun: {reason}"));
}
