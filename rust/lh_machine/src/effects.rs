//! Defines the consequences of a command that the leader executes after the commit, in the order of execution.
//!
//! Writes to the store are not effects: they are collected in the state and taken by
//! [`crate::State::take_flush_set`] (decision 002).

use crate::{Rejection, admin::RemovedStep, internal, pb, trace::Span};

/// Effects of one command. The leader executes them in field order after the commit. Followers and
/// a replay of the log execute none.
#[derive(Debug, Default)]
pub struct Effects {
    /// 1. Timers to arm or to cancel, in this order. A timer that fires too early or twice is harmless, because the
    ///    machine checks its own deadlines.
    pub timers: Vec<TimerUpdate>,
    /// 2. Claimed tasks, to be sent to their polls.
    pub tasks: Vec<TaskDispatch>,
    /// 3. Polls whose claim found no task. They continue to wait, at their old position.
    pub returned_polls: Vec<u64>,
    /// 4. Messages to other shards, each sent until it is acknowledged.
    pub outbox: Vec<OutboxMessage>,
    /// Messages that have no outbox sequence yet. Used only while a command is applied, empty afterwards.
    pub(crate) pending_messages: Vec<PendingMessage>,
    /// 5. WorkflowEvents, for the calls that wait for them.
    pub thrown_events: Vec<ThrownEvent>,
    /// Keys of runs with a running attempt that is no longer needed, for the workers that watch them.
    pub stopped_runs: Vec<Vec<u8>>,
    /// Keys of runs that the command has ended or deleted, or changed after their end, for the calls that wait for
    /// them.
    pub ended_runs: Vec<Vec<u8>>,
    /// Deleted steps of runs that continue as new, by the key of the run, for the clients that follow its progress.
    pub removed_steps: Vec<(Vec<u8>, Vec<RemovedStep>)>,
    /// Runs that the command has ended, for the server's metrics.
    pub run_ends: Vec<RunEnd>,
    /// Running attempts of the command's tenant whose heartbeats the leader must count, unless it does already.
    pub heartbeat_attempts: Vec<HeartbeatAttempt>,
    /// Not executed: WfSpecs, by tenant and name, of which a run was stopped because it looped (03/E-307).
    pub looping_specs: Vec<(String, String)>,
    /// Schedules that could not start a run, for the server's log.
    pub refused_starts: Vec<RefusedStart>,
    /// Spans of traced runs that have ended, for the collector.
    pub spans: Vec<Span>,
    /// 6. The reply to the caller. It comes last, so that a caller that has received it can read the writes.
    pub reply: Option<Result<Reply, Rejection>>,
}

/// A timer: the leader proposes `FireTimer` for this run once the clock has reached `due_ms`.
#[derive(Clone, Debug, PartialEq)]
pub struct TimerUpdate {
    /// Milliseconds since the epoch.
    pub due_ms: i64,
    /// Tenant of the run.
    pub tenant: String,
    /// The run that the timer belongs to.
    pub wf_run_id: pb::WfRunId,
    /// False: the timer was armed before and is cancelled. Firing it would be harmless, but would load every finished
    /// run once more at the time of its last timeout.
    pub is_armed: bool,
}

/// A task that was claimed for a poll.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskDispatch {
    /// The poll that the claim named.
    pub poll_id: u64,
    /// The task as the worker receives it.
    pub task: pb::ScheduledTask,
}

/// A running attempt that has a heartbeat timeout.
#[derive(Clone, Debug, PartialEq)]
pub struct HeartbeatAttempt {
    /// Its TaskRun.
    pub task_run_id: pb::TaskRunId,
    /// Its number.
    pub attempt_number: i32,
    /// Time of its claim, in ms since the epoch.
    pub claimed_ms: i64,
    /// Time without a heartbeat after which it times out.
    pub timeout_ms: u32,
    /// Further time that it gets while nothing but silence suggests that its worker has died.
    pub grace_ms: u32,
}

/// The end of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunEnd {
    /// Tenant of the run.
    pub tenant: String,
    /// Name of its WfSpec.
    pub workflow: String,
    /// Its final status.
    pub status: pb::LhStatus,
}

/// A thrown WorkflowEvent.
#[derive(Clone, Debug, PartialEq)]
pub struct ThrownEvent {
    /// Tenant of the run.
    pub tenant: String,
    /// The event.
    pub event: pb::WorkflowEvent,
}

/// A schedule that could not start a run, if the start was missed or the reason is new.
#[derive(Clone, Debug, PartialEq)]
pub struct RefusedStart {
    /// Tenant of the schedule.
    pub tenant: String,
    /// Schedule, time and reason.
    pub refused: internal::StartRefused,
}

/// A message that has no outbox sequence yet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PendingMessage {
    pub(crate) target_shard: u32,
    pub(crate) tenant: String,
    pub(crate) message: internal::receive_message::Message,
}

/// A message to another shard.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxMessage {
    /// Index of the receiving run shard.
    pub target_shard: u32,
    /// Position in this shard's outbox for that target.
    pub sequence: u64,
    /// The command that the target applies.
    pub command: internal::Command,
}

impl OutboxMessage {
    /// Returns whether the reply to the command waits until the target has applied the message, because the caller
    /// could miss its effect. Messages about permits are not awaited, because they only affect when work starts.
    pub fn is_awaited(&self) -> bool {
        use internal::{command::Kind, receive_message::Message};
        let Some(Kind::ReceiveMessage(message)) = &self.command.kind else { return true };
        !matches!(
            message.message,
            Some(
                Message::RequestPermit(_)
                    | Message::PermitDecision(_)
                    | Message::UsePermit(_)
                    | Message::ReturnPermit(_)
            )
        )
    }
}

/// Reply to an accepted command.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// No result.
    Done,
    /// `RunWf`.
    WfRun(Box<pb::WfRun>),
    /// `RunWf` of a run that a limit may still refuse: it will either start or be deleted.
    RequestedWfRun {
        /// The run, which is STARTING.
        wf_run: Box<pb::WfRun>,
        /// Name of the limit, or names with "or" between them.
        limit: String,
    },
    /// `StartWfRun`.
    Start(Box<crate::admin::StartWfRunResponse>),
    /// `PutCorrelatedEvent`.
    CorrelatedEvent(Box<pb::CorrelatedEvent>),
    /// `ScheduleWf`.
    ScheduledWfRun(Box<pb::ScheduledWfRun>),
    /// `PutExternalEvent`.
    ExternalEvent(Box<pb::ExternalEvent>),
    /// `PutCheckpoint`.
    Checkpoint(Box<pb::PutCheckpointResponse>),
    /// A change of a UserTaskRun whose response contains the UserTaskRun.
    UserTaskRun(Box<pb::UserTaskRun>),
    /// `ReportQuotaUsage`: the metric windows of the current minute, in the order of the quotas.
    QuotaUse(Box<pb::MetricsList>),
    /// `MetaWrite`: the outbox sequence up to which a shard must have applied messages to have the change.
    MetaWritten {
        /// Highest outbox sequence that this write created.
        sequence: u64,
    },
}
