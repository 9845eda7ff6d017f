//! Schedules heavy commands, which would delay all others: large ones, slices of long computations, and those that
//! advance runs of looping WfSpecs (03/E-307). They have queues of their own, and get a share of the shard's time while
//! other commands are active. Large commands are then split into chunks.
//!
//! After a batch with a heavy command, the queue of that command *rests* for a multiple of the batch's duration: with a
//! factor of 2, a batch of 1 ms is followed by 2 ms that belong to other commands. A shard is *idle* if it has had no
//! other commands for a while. Then no queue rests, and only commands that exceed a log entry are split.
//!
//! For each batch, `batch_builder.rs` calls `take` for whole commands, `take_to_split` and `split` to begin the next
//! large command, and `next_chunk` for one chunk of it. `on_batch_applied` then starts the rests.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{Command, State, advanced_wf_spec, continues_computation, internal::CommandChunk, properties};
use prost::Message;

use crate::shard::{batching::admission::PendingCommand, limits};

/// Queues of heavy commands.
pub struct HeavyCommands {
    large: HeavyQueue,
    /// Large command of which some chunks are in the log.
    split: Option<SplitCommand>,
    /// See [`limits::CHUNK_BYTES`].
    chunk_bytes: usize,
    /// Commands that execute the next slice of a long computation. A batch has only one such command, however many runs
    /// compute.
    slices: HeavyQueue,
    /// Commands for runs of looping WfSpecs. A WfSpec counts as looping if a run was recently stopped in an endless
    /// loop.
    looping_runs: HeavyQueue,
    /// Looping WfSpecs by tenant and name, with the time at which the entry expires.
    looping_specs: BTreeMap<(String, String), u64>,
    /// Time of the latest batch that had other commands.
    last_other_command_ns: Option<u64>,
}

struct HeavyQueue {
    pending: VecDeque<PendingCommand>,
    /// Time reserved for other commands, as a multiple of the duration of this queue's latest batch.
    rest_factor: u64,
    /// Earliest time of its next command.
    next_ns: u64,
    /// The batch in flight has a command of this queue.
    is_in_flight: bool,
}

struct SplitCommand {
    pending: PendingCommand,
    /// The encoded command.
    bytes: Vec<u8>,
    /// Number of bytes that have been proposed.
    proposed_bytes: usize,
}

impl HeavyCommands {
    /// Creates empty queues. A command counts as large if it takes more than `chunk_bytes`.
    pub fn new(chunk_bytes: usize) -> Self {
        Self {
            large: HeavyQueue::new(*limits::REST_FACTOR_AFTER_CHUNK.start()),
            split: None,
            chunk_bytes,
            slices: HeavyQueue::new(limits::REST_FACTOR_AFTER_SLICE),
            looping_runs: HeavyQueue::new(limits::REST_FACTOR_AFTER_LOOPING),
            looping_specs: BTreeMap::new(),
            last_other_command_ns: None,
        }
    }

    /// Queues a command if it is heavy, and otherwise returns it. Only slices and commands with a caller are deferred,
    /// because clients cannot rely on the order of concurrent calls.
    pub fn enqueue(&mut self, pending: PendingCommand, state: &State) -> Option<PendingCommand> {
        if continues_computation(state, &pending.command) {
            self.slices.pending.push_back(pending);
            return None;
        }
        if pending.reply.is_none()
            || !pending.command.kind.as_ref().is_some_and(|kind| properties(kind).can_be_deferred)
        {
            return Some(pending);
        }
        if self.is_looping(state, &pending.command) {
            self.looping_runs.pending.push_back(pending);
        } else if pending.bytes > self.chunk_bytes {
            self.large.pending.push_back(pending);
        } else {
            return Some(pending);
        }
        None
    }

    fn is_looping(&self, state: &State, command: &Command) -> bool {
        if self.looping_specs.is_empty() {
            return false;
        }
        let name = advanced_wf_spec(state, command);
        name.is_some_and(|name| self.looping_specs.contains_key(&(command.tenant.clone(), name.to_owned())))
    }

    /// Marks the WfSpec of a run that was stopped because it looped.
    pub fn on_run_looped(&mut self, wf_spec: (String, String), now_ns: u64) {
        if self.looping_specs.len() < limits::LOOPING_SPECS_MAX || self.looping_specs.contains_key(&wf_spec) {
            self.looping_specs.insert(wf_spec, now_ns + limits::LOOPING_SPEC_TTL_NS);
        }
    }

    /// Returns when the next heavy command may join a batch; `None` if none is queued.
    pub fn due_ns(&self, now_ns: u64) -> Option<u64> {
        let is_idle = self.is_otherwise_idle(now_ns);
        let due = |queue: &HeavyQueue| if is_idle { 0 } else { queue.next_ns };
        let large = (self.split.is_some() || !self.large.pending.is_empty()).then(|| due(&self.large));
        let looping = (!self.looping_runs.pending.is_empty()).then(|| due(&self.looping_runs));
        let slice = (!self.slices.pending.is_empty()).then(|| due(&self.slices));
        large.into_iter().chain(looping).chain(slice).min()
    }

    /// Takes the unsplit commands that may join a batch that is closed now. `has_others`: the batch has other commands.
    pub fn take(&mut self, now_ns: u64, has_others: bool) -> Vec<PendingCommand> {
        if has_others {
            self.last_other_command_ns = Some(now_ns);
        }
        let is_idle = self.is_otherwise_idle(now_ns);
        // A capacity of one byte takes exactly one command.
        let mut taken = self.looping_runs.take(now_ns, is_idle, 1);
        taken.extend(self.slices.take(now_ns, is_idle, 1));
        if is_idle && self.split.is_none() {
            taken.extend(self.large.take(now_ns, is_idle, limits::CHUNKS_PER_BATCH_MAX * self.chunk_bytes));
        }
        taken
    }

    /// Takes a command that must be split. The caller passes it to [`HeavyCommands::split`].
    pub fn take_to_split(&mut self, now_ns: u64) -> Option<PendingCommand> {
        let is_due =
            if self.is_otherwise_idle(now_ns) { self.large.must_split() } else { now_ns >= self.large.next_ns };
        let may_go = self.split.is_none() && is_due;
        if may_go { self.large.pending.pop_front() } else { None }
    }

    /// Starts to split a command. Its records must stay in memory until its last chunk is applied.
    pub fn split(&mut self, pending: PendingCommand) {
        let bytes = pending.command.encode_to_vec();
        let chunks = bytes.len() / self.chunk_bytes;
        self.large.rest_factor =
            (chunks as u64).clamp(*limits::REST_FACTOR_AFTER_CHUNK.start(), *limits::REST_FACTOR_AFTER_CHUNK.end());
        self.split = Some(SplitCommand { pending, bytes, proposed_bytes: 0 });
    }

    /// Returns whether a command is partly proposed.
    pub fn is_splitting(&self) -> bool {
        self.split.is_some()
    }

    /// Returns the chunk that may join a batch that is closed now. It also returns the command with its last chunk. If
    /// the caller has disconnected, it returns the command with a chunk that makes the previous chunks void.
    pub fn next_chunk(&mut self, now_ns: u64) -> Option<(CommandChunk, Option<PendingCommand>)> {
        let is_idle = self.is_otherwise_idle(now_ns);
        if let Some(split) = self.split.take_if(|split| split.pending.is_abandoned()) {
            return Some((CommandChunk { is_void: true, ..CommandChunk::default() }, Some(split.pending)));
        }
        let split = self.split.as_mut().filter(|_| is_idle || now_ns >= self.large.next_ns)?;
        let remaining = &split.bytes[split.proposed_bytes..];
        let data = &remaining[..remaining.len().min(if is_idle { limits::IDLE_CHUNK_BYTES } else { self.chunk_bytes })];
        let chunk = CommandChunk { data: data.to_vec(), is_last: data.len() == remaining.len(), is_void: false };
        split.proposed_bytes += data.len();
        self.large.is_in_flight = true;
        let finished = if chunk.is_last { self.split.take() } else { None };
        Some((chunk, finished.map(|split| split.pending)))
    }

    /// Stops splitting, and returns the command whose chunks in the log are void now.
    pub fn abandon_split(&mut self) -> Option<PendingCommand> {
        self.split.take().map(|split| split.pending)
    }

    /// Returns whether no other commands have been active for a while.
    fn is_otherwise_idle(&self, now_ns: u64) -> bool {
        self.last_other_command_ns.is_none_or(|last_ns| now_ns >= last_ns + limits::IDLE_AFTER_NS)
    }

    /// Records that the batch in flight was applied, `took_ns` after its close.
    pub fn on_batch_applied(&mut self, now_ns: u64, took_ns: u64) {
        self.looping_specs.retain(|_, until_ns| *until_ns > now_ns);
        self.large.on_batch_applied(now_ns, took_ns);
        self.looping_runs.on_batch_applied(now_ns, took_ns);
        self.slices.on_batch_applied(now_ns, took_ns);
    }

    /// Returns whether no heavy command is queued or being split.
    pub fn is_empty(&self) -> bool {
        self.split.is_none() && [&self.large, &self.looping_runs, &self.slices].iter().all(|it| it.pending.is_empty())
    }

    /// Removes and returns all queued commands that have not been started, because the shard stops.
    pub fn drain(&mut self) -> Vec<PendingCommand> {
        self.large
            .pending
            .drain(..)
            .chain(self.looping_runs.pending.drain(..))
            .chain(self.slices.pending.drain(..))
            .collect()
    }

    /// Removes and returns commands whose callers have disconnected, see [`super::admission::CALLER_DISCONNECTED`].
    pub fn take_abandoned(&mut self) -> Vec<PendingCommand> {
        let mut abandoned = Vec::new();
        for queue in [&mut self.large.pending, &mut self.looping_runs.pending] {
            if queue.iter().any(PendingCommand::is_abandoned) {
                let (disconnected, remaining): (Vec<_>, Vec<_>) =
                    queue.drain(..).partition(PendingCommand::is_abandoned);
                abandoned.extend(disconnected);
                queue.extend(remaining);
            }
        }
        abandoned
    }
}

impl HeavyQueue {
    fn new(rest_factor: u64) -> Self {
        Self { pending: VecDeque::new(), rest_factor, next_ns: 0, is_in_flight: false }
    }

    /// Returns whether the next command is too large for one log entry.
    fn must_split(&self) -> bool {
        self.pending.front().is_some_and(|pending| pending.bytes > limits::IDLE_CHUNK_BYTES)
    }

    fn take(&mut self, now_ns: u64, is_idle: bool, bytes: usize) -> Vec<PendingCommand> {
        let mut taken = Vec::new();
        let mut capacity = if is_idle || now_ns >= self.next_ns { bytes } else { 0 };
        while capacity > 0
            && !self.must_split()
            && let Some(pending) = self.pending.pop_front()
        {
            capacity = capacity.saturating_sub(pending.bytes);
            taken.push(pending);
        }
        self.is_in_flight |= !taken.is_empty();
        taken
    }

    /// Computes the next start time after the batch in flight was applied.
    fn on_batch_applied(&mut self, now_ns: u64, took_ns: u64) {
        if std::mem::take(&mut self.is_in_flight) {
            let rest_ns = took_ns.min(limits::REST_MAX_NS).saturating_mul(self.rest_factor);
            self.next_ns = now_ns.saturating_add(rest_ns);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use lh_machine::{
        MachineConfig,
        internal::{self, command::Kind, user_task_command::Request},
        pb::{CompleteUserTaskRunRequest, ReportTaskRun, RunWfRequest, VariableValue, variable_value::Value},
    };
    use tokio::sync::oneshot;

    use super::*;

    const MS: u64 = 1_000_000;
    /// A time at which all earlier events have expired.
    const LATER: u64 = 3_600_000 * MS;

    fn state() -> State {
        State::new(MachineConfig { shard: 0, run_shards: 1 })
    }

    fn start(wf_spec: &str, bytes: usize) -> PendingCommand {
        let value = VariableValue { value: Some(Value::Str("x".repeat(bytes))), type_notes: Vec::new() };
        let request = RunWfRequest {
            wf_spec_name: wf_spec.to_owned(),
            variables: [("n".to_owned(), value)].into(),
            ..RunWfRequest::default()
        };
        let run_wf = internal::RunWf { request: Some(request), ..internal::RunWf::default() };
        let command = Command { tenant: "default".to_owned(), kind: Some(Kind::RunWf(run_wf)) };
        let (reply, receiver) = oneshot::channel();
        // The receiver must live as long as the test, or the command would count as abandoned.
        std::mem::forget(receiver);
        PendingCommand::new(Box::new(command), Some(reply.into()))
    }

    /// While other commands are active, a large command is split: one chunk per batch, then a pause.
    #[test]
    fn other_commands_get_time_after_a_chunk() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        for _ in 0..2 {
            assert!(heavy.enqueue(start("any", 2 * limits::CHUNK_BYTES), &state).is_none());
        }
        assert!(heavy.enqueue(start("any", 10), &state).is_some(), "a small one is not heavy");
        assert!(heavy.take(LATER, true).is_empty(), "not unsplit");
        let pending = heavy.take_to_split(LATER).unwrap();
        let encoded = pending.command.encode_to_vec();
        heavy.split(pending);
        assert!(heavy.take_to_split(LATER).is_none(), "one command at a time");
        let (first, command) = heavy.next_chunk(LATER).unwrap();
        assert_eq!((first.data.len(), first.is_last, command.is_some()), (limits::CHUNK_BYTES, false, false));
        heavy.on_batch_applied(LATER + 5 * MS, 5 * MS);
        let next = LATER + 5 * MS + 5 * MS * limits::REST_FACTOR_AFTER_CHUNK.start();
        assert_eq!(heavy.due_ns(LATER + 6 * MS), Some(next));
        assert!(heavy.next_chunk(next - 1).is_none());
        let (second, _) = heavy.next_chunk(next).unwrap();
        let (third, command) = heavy.next_chunk(next).unwrap();
        assert_eq!([first.data, second.data, third.data].concat(), encoded);
        assert!(third.is_last && command.is_some() && !heavy.is_splitting());
        assert!(!heavy.is_empty(), "the next one waits");
    }

    /// Nothing is flushed while a command is split, so a single disk stall must not cause a pause of a minute.
    #[test]
    fn the_pause_after_a_stall_is_limited() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        assert!(heavy.enqueue(start("any", 2 * limits::CHUNK_BYTES), &state).is_none());
        heavy.take(LATER, true);
        let pending = heavy.take_to_split(LATER).unwrap();
        heavy.split(pending);
        heavy.next_chunk(LATER).unwrap();
        let after = LATER + 6_000 * MS;
        heavy.on_batch_applied(after, 6_000 * MS);
        // Others are still active.
        heavy.take(after, true);
        assert!(heavy.due_ns(after).unwrap() <= after + limits::REST_MAX_NS * limits::REST_FACTOR_AFTER_CHUNK.end());
    }

    /// Heavy commands do not pause when no other commands are active.
    #[test]
    fn an_idle_shard_has_no_pauses() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        for _ in 0..3 {
            assert!(heavy.enqueue(start("any", limits::CHUNKS_PER_BATCH_MAX * limits::CHUNK_BYTES), &state).is_none());
        }
        for at in [LATER, LATER + MS, LATER + 2 * MS] {
            assert_eq!(heavy.due_ns(at), Some(0));
            assert_eq!(heavy.take(at, false).len(), 1);
            heavy.on_batch_applied(at + MS, MS);
        }
        assert_eq!(heavy.due_ns(LATER), None);
    }

    /// A WfSpec with a looping run (03/E-307) gets a hundredth of the time, until it has not looped for a while.
    #[test]
    fn a_wf_spec_that_loops_takes_a_hundredth() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        assert!(heavy.enqueue(start("endless", 10), &state).is_some(), "nothing is known yet");
        heavy.on_run_looped(("default".to_owned(), "endless".to_owned()), LATER);
        assert!(heavy.enqueue(start("other", 10), &state).is_some());
        for _ in 0..2 {
            assert!(heavy.enqueue(start("endless", 10), &state).is_none());
        }
        assert_eq!(heavy.take(LATER, true).len(), 1);
        heavy.on_batch_applied(LATER + 2 * MS, 2 * MS);
        assert_eq!(heavy.due_ns(LATER + 2 * MS), Some(LATER + 200 * MS));
        heavy.on_batch_applied(LATER + limits::LOOPING_SPEC_TTL_NS - 1, MS);
        assert!(heavy.enqueue(start("endless", 10), &state).is_none());
        heavy.on_batch_applied(LATER + limits::LOOPING_SPEC_TTL_NS, MS);
        assert!(heavy.enqueue(start("endless", 10), &state).is_some());
        assert_eq!(heavy.drain().len(), 2);
        assert!(heavy.is_empty());
    }

    /// A caller that retries after its deadline does not make the shard do the work twice.
    #[test]
    fn abandoned_commands_are_not_applied() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        let (reply, receiver) = oneshot::channel();
        let with = |reply| PendingCommand { reply: Some(reply), ..start("any", 2 * limits::CHUNK_BYTES) };
        let (awaited, abandoned) = (with(reply.into()), || with(oneshot::channel().0.into()));
        for pending in [abandoned(), awaited, abandoned()] {
            assert!(heavy.enqueue(pending, &state).is_none());
        }
        assert_eq!(heavy.take_abandoned().len(), 2);
        heavy.last_other_command_ns = Some(LATER);
        let pending = heavy.take_to_split(LATER).unwrap();
        heavy.split(pending);
        assert!(!heavy.next_chunk(LATER).unwrap().0.is_void);
        drop(receiver);
        let (chunk, command) = heavy.next_chunk(LATER).unwrap();
        assert!(chunk.is_void && !chunk.is_last && command.is_some());
        assert!(heavy.is_empty());
    }

    /// Commands without a caller keep their order: timers, messages of other shards.
    #[test]
    fn only_commands_with_callers_are_deferred() {
        let (mut heavy, state) = (HeavyCommands::new(limits::CHUNK_BYTES), state());
        let mut without_caller = start("any", limits::CHUNK_BYTES);
        without_caller.reply = None;
        assert!(heavy.enqueue(without_caller, &state).is_some());
        let large = VariableValue { value: Some(Value::Str("x".repeat(1 << 20))), type_notes: Vec::new() };
        let report = Kind::ReportTask(ReportTaskRun { log_output: Some(large), ..ReportTaskRun::default() });
        let command = Command { tenant: "default".to_owned(), kind: Some(report) };
        assert!(
            heavy.enqueue(PendingCommand::new(Box::new(command), Some(oneshot::channel().0.into())), &state).is_none()
        );
        let results = [(
            "scan".to_owned(),
            VariableValue { value: Some(Value::Str("x".repeat(1 << 20))), type_notes: Vec::new() },
        )]
        .into();
        let request = CompleteUserTaskRunRequest { results, ..CompleteUserTaskRunRequest::default() };
        let request = internal::UserTaskCommand { request: Some(Request::Complete(request)), ..Default::default() };
        let command = Command { tenant: "default".to_owned(), kind: Some(Kind::UserTask(request)) };
        assert!(
            heavy.enqueue(PendingCommand::new(Box::new(command), Some(oneshot::channel().0.into())), &state).is_none()
        );
        let write = Kind::MetaWrite(internal::MetaWrite { writes: vec![], ..internal::MetaWrite::default() });
        let command = Command { tenant: "x".repeat(1 << 20), kind: Some(write) };
        let mut command = PendingCommand::new(Box::new(command), None);
        command.reply = Some(oneshot::channel().0.into());
        assert!(heavy.enqueue(command, &state).is_some());
    }
}
