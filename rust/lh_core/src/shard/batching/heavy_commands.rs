//! Schedules heavy commands, which would delay all others: large ones (`large_commands.rs`), slices of long
//! computations, and those that advance runs of looping WfSpecs (03/E-307). They have queues of their own, and get a
//! share of the shard's time while other commands are active.
//!
//! After a batch with a slice or a looping run, the queue of that command *rests* for a multiple of the batch's
//! duration: with a factor of 2, a batch of 1 ms is followed by 2 ms that belong to other commands. A shard is *idle*
//! if it has had no other commands for a while. Then no queue rests.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{Command, State, advanced_wf_spec, continues_computation, properties};

use super::{admission::PendingCommand, large_commands::LargeCommands};
use crate::shard::limits;

/// Queues of heavy commands.
pub struct HeavyCommands {
    pub large: LargeCommands,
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

impl HeavyCommands {
    /// Creates empty queues. A command counts as large if it takes more than `chunk_bytes`.
    pub fn new(chunk_bytes: usize) -> Self {
        Self {
            large: LargeCommands::new(chunk_bytes),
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
            return None;
        }
        self.large.enqueue(pending, state)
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
        let looping = (!self.looping_runs.pending.is_empty()).then(|| due(&self.looping_runs));
        let slice = (!self.slices.pending.is_empty()).then(|| due(&self.slices));
        self.large.due_ns().into_iter().chain(looping).chain(slice).min()
    }

    /// Takes the unsplit commands that may join a batch that is closed now. `has_others`: the batch has other commands.
    pub fn take(&mut self, now_ns: u64, has_others: bool) -> Vec<PendingCommand> {
        if has_others {
            self.last_other_command_ns = Some(now_ns);
        }
        let is_idle = self.is_otherwise_idle(now_ns);
        let mut taken = self.large.take(now_ns);
        taken.extend(self.looping_runs.take(now_ns, is_idle));
        taken.extend(self.slices.take(now_ns, is_idle));
        taken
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
        self.large.is_empty() && self.looping_runs.pending.is_empty() && self.slices.pending.is_empty()
    }

    /// Returns the commands that are queued or being split.
    pub fn iter(&self) -> impl Iterator<Item = &PendingCommand> {
        let queued = self.looping_runs.pending.iter().chain(&self.slices.pending);
        queued.chain(self.large.iter())
    }

    /// Removes and returns all queued commands that have not been started, because the shard stops.
    pub fn drain(&mut self) -> Vec<PendingCommand> {
        self.large
            .queue_mut()
            .drain(..)
            .chain(self.looping_runs.pending.drain(..))
            .chain(self.slices.pending.drain(..))
            .collect()
    }

    /// Removes and returns commands whose callers have disconnected, see [`super::admission::CALLER_DISCONNECTED`].
    pub fn take_abandoned(&mut self) -> Vec<PendingCommand> {
        let mut abandoned = Vec::new();
        for queue in [self.large.queue_mut(), &mut self.looping_runs.pending] {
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

    fn take(&mut self, now_ns: u64, is_idle: bool) -> Option<PendingCommand> {
        let taken = if is_idle || now_ns >= self.next_ns { self.pending.pop_front() } else { None };
        self.is_in_flight |= taken.is_some();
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
pub(super) mod tests {
    #![allow(clippy::unwrap_used)]

    use lh_machine::{
        MachineConfig,
        internal::{self, command::Kind, user_task_command::Request},
        pb::{CompleteUserTaskRunRequest, ReportTaskRun, RunWfRequest, VariableValue, variable_value::Value},
    };
    use tokio::sync::oneshot;

    use super::*;

    pub const MS: u64 = 1_000_000;
    /// A time at which all earlier events have expired.
    pub const LATER: u64 = 3_600_000 * MS;

    pub fn state() -> State {
        State::new(MachineConfig { shard: 0, run_shards: 1 })
    }

    pub fn start(wf_spec: &str, bytes: usize) -> PendingCommand {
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
        drop(receiver);
        assert_eq!(heavy.take_abandoned().len(), 1);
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
