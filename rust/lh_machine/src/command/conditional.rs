//! Executes ConditionalCommand: applies a command only if its run still meets a condition (07/B-6).
//!
//! An operation on many runs selects them first, and each run may have changed by the time its command is applied.

use crate::{
    Command, Effects, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, behavior, empty_command, properties},
    internal::{self, conditional_command::TaskCondition},
    key,
    missing_records::ancestor_records,
    pb::TaskStatus,
    run::{Run, TaskRunRef},
};

impl CommandBehavior for internal::ConditionalCommand {
    fn properties(&self) -> CommandProperties<'_> {
        let inner = self.command.as_ref().and_then(|command| command.kind.as_ref());
        inner.map_or_else(|| CommandProperties::new("IfStatus", AdmissionClass::ExistingWork), properties)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        let inner = self.command.as_ref().and_then(|command| Some((&command.tenant, command.kind.as_ref()?)));
        let mut keys =
            inner.map_or_else(Vec::new, |(tenant, kind)| behavior(kind).records(state, tenant, claims_before));
        keys.extend(ancestor_records(tenant, self.wf_run_id.as_ref()));
        keys
    }

    fn fed_queues<'a>(&'a self, state: &'a State, _tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        self.command.as_ref().map_or_else(Vec::new, |command| state.feedable_queues(command))
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let kind = check(state, tenant, self)?.kind.as_ref();
        kind.map_or_else(|| Err(empty_command()), |kind| behavior(kind).apply(state, stamp, tenant, effects))
    }
}

/// Returns the command to be applied.
///
/// # Errors
/// `FAILED_PRECONDITION` if the run has another status, fails the condition on its task, or does not exist any more.
fn check<'a>(state: &State, tenant: &str, command: &'a internal::ConditionalCommand) -> Result<&'a Command, Rejection> {
    let id = command.wf_run_id.clone().unwrap_or_default();
    let run = state.run(&key::run(tenant, &id)).filter(|run| !run.is_being_deleted());
    let id_text = || key::path(&id).join("_");
    match (run, &command.command) {
        (Some(run), _) if !meets(run, command.task()) => {
            Err(Rejection::new(RejectionCode::FailedPrecondition, format!("WfRun {} has no waiting task.", id_text())))
        }
        (Some(run), Some(inner)) if run.wf_run.status == command.status && inner.tenant == tenant => Ok(inner),
        (Some(run), _) => {
            let text = format!("WfRun {} is {} now.", id_text(), run.wf_run.status().as_str_name());
            Err(Rejection::new(RejectionCode::FailedPrecondition, text))
        }
        (None, _) => {
            Err(Rejection::new(RejectionCode::FailedPrecondition, format!("WfRun {} no longer exists.", id_text())))
        }
    }
}

/// Returns whether the current task of a run meets the condition. `PurgeTask` uses it to cancel jobs, which are runs of
/// a single task, only while no worker has their task (04/E-3202).
fn meets(run: &Run, condition: TaskCondition) -> bool {
    let task = run.current_node_ref(0).and_then(|node_ref| run.task(TaskRunRef::node(node_ref)));
    let is_waiting = task.map(|task| matches!(task.status(), TaskStatus::TaskScheduled | TaskStatus::TaskPending));
    match condition {
        TaskCondition::Any => true,
        TaskCondition::Waiting => is_waiting == Some(true),
        TaskCondition::WaitingOrAbsent => is_waiting != Some(false),
    }
}
