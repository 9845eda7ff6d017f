//! Lists the kinds of commands, and defines what each kind must implement.
//!
//! Each kind has one file, which implements [`CommandBehavior`]; [`behavior`] is the only list of all kinds. A check
//! that fails returns before the first change. The commands with which people change runs are in `operations/`.

mod acknowledge_failure;
pub mod apply_definitions;
pub(crate) mod auxiliary_record;
pub mod claim_task;
pub mod conditional;
pub mod correlated_event;
pub mod delete_wf_run;
mod digest_masked_values;
mod end_backoff;
pub mod fire_timer;
mod message_group;
pub mod meta_write;
mod outbox_acknowledged;
mod properties;
pub mod put_checkpoint;
pub mod put_external_event;
mod put_keyed_event;
pub mod receive_message;
pub mod register_task_worker;
pub mod report_quota_usage;
pub mod report_task;
pub mod run_wf;
pub mod scheduled_wf_run;
mod slot_move;
pub mod unclaim_task;
pub mod user_task;

pub use properties::{AdmissionClass, AdvancedRun, CommandProperties};
pub use put_keyed_event::EMPTY_KEY;

use crate::{Command, Effects, Rejection, RejectionCode, Reply, Stamp, State, internal::command::Kind, key};

/// Everything that the machine and its shard need to know of a kind of command.
pub trait CommandBehavior {
    /// Returns what is known of the command without applying it.
    fn properties(&self) -> CommandProperties<'_>;

    /// Returns the keys of the records that the command accesses, whether or not they are in memory. `claims_before` is
    /// the number of claims of the same queue that precede the command in its batch.
    fn records(&self, _state: &State, _tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns the queues (tenant, TaskDef) that may get a task by the command. The shard predicts claims from them: a
    /// missing queue costs one more batch.
    fn fed_queues<'a>(&'a self, _state: &'a State, _tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        Vec::new()
    }

    /// Applies the command.
    ///
    /// # Errors
    /// The rejection of an invalid command, which has changed nothing.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection>;
}

/// Returns the implementation of a command.
pub fn behavior(kind: &Kind) -> &dyn CommandBehavior {
    match kind {
        Kind::RunWf(command) => command,
        Kind::StartWfRun(command) => command.as_ref(),
        Kind::ReportTask(command) => command,
        Kind::DescribeFailure(command) => command,
        Kind::ClaimTask(command) => command,
        Kind::UnclaimTask(command) => command,
        Kind::DeclineTask(command) => command,
        Kind::ExpireAttempt(command) => command,
        Kind::SettleClaim(command) => command,
        Kind::FireTimer(command) => command,
        Kind::MetaWrite(command) => command,
        Kind::ApplyDefinitions(command) => command,
        Kind::OutboxAcknowledged(command) => command,
        Kind::RegisterTaskWorker(command) => command,
        Kind::StopWfRun(command) => command,
        Kind::ResumeWfRun(command) => command,
        Kind::CancelWfRun(command) => command,
        Kind::RescueThreadRun(command) => command,
        Kind::DeleteWfRun(command) => command,
        Kind::DeleteSignatures(command) => command,
        Kind::ChangeLegalHold(command) => command,
        Kind::PutExternalEvent(command) => command,
        Kind::PutEventByKey(command) => command,
        Kind::PutKeyedEvent(command) => command,
        Kind::PutCheckpoint(command) => command,
        Kind::StageRows(command) => command,
        Kind::CompleteTaskInputs(command) => command,
        Kind::UserTask(command) => command,
        Kind::Inbox(command) => command,
        Kind::PutCorrelatedEvent(command) => command,
        Kind::DeleteCorrelatedEvent(command) => command,
        Kind::ReceiveMessage(command) => command,
        Kind::MessageGroup(command) => command,
        Kind::ScheduleWf(command) => command,
        Kind::ChangeSchedule(command) => command.as_ref(),
        Kind::DeleteScheduledWfRun(command) => command,
        Kind::ConditionalCommand(command) => command.as_ref(),
        Kind::ApplyMigrationPlan(command) => command,
        Kind::ReportQuotaUsage(command) => command,
        Kind::EraseChanges(command) => command,
        Kind::SetVariable(command) => command,
        Kind::RerunWfRun(command) => command,
        Kind::EndBackoff(command) => command,
        Kind::AcknowledgeFailure(command) => command,
        Kind::DigestMaskedValues(command) => command,
        Kind::FreezeTrees(command) => command,
        Kind::ImportTrees(command) => command,
        Kind::ReleaseTrees(command) => command,
        Kind::InstallDefinitions(command) => command,
        Kind::CountWork(command) => command,
        Kind::PutBlob(command) => command,
        Kind::EraseBlob(command) => command,
    }
}

/// Returns the properties of a command.
pub fn properties(kind: &Kind) -> CommandProperties<'_> {
    behavior(kind).properties()
}

/// Returns the rejection of a command without a kind, which is also how a machine version sees a kind that it does not
/// know.
pub fn empty_command() -> Rejection {
    Rejection::invalid("The command is empty.")
}

/// Returns the rejection of a command whose tree is moving to another shard, or has moved. The server repeats it.
pub(crate) fn tree_has_moved() -> Rejection {
    Rejection::new(RejectionCode::Unavailable, "The data of this WfRun are moving to another shard.")
}

/// Returns the name of the WfSpec whose run the command starts or advances; `None` if it advances none, or if the run
/// is not in memory.
pub fn advanced_wf_spec<'a>(state: &'a State, command: &'a Command) -> Option<&'a str> {
    match properties(command.kind.as_ref()?).advanced_run {
        AdvancedRun::None => None,
        AdvancedRun::New(wf_spec) => Some(wf_spec),
        AdvancedRun::Existing(id) => Some(state.run(&key::run(&command.tenant, id))?.spec.id.name.as_str()),
    }
}

/// Returns whether the command is the timer of a run in memory that computes in slices (03/E-307).
pub fn continues_computation(state: &State, command: &Command) -> bool {
    let Some(Kind::FireTimer(timer)) = &command.kind else { return false };
    let run = timer.wf_run_id.as_ref().and_then(|id| state.run(&key::run(&command.tenant, id)));
    run.is_some_and(|run| run.history.computation.is_some())
}
