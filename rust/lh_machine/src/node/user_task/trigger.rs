//! Executes the triggers of a user task: reminders, reassignment and cancellation (06 section 8).
//!
//! A trigger is an action with a delay, which counts from its *hook*: the arrival at the node, or an assignment. It is
//! stored as a deadline of the run, with the task's *epoch*, the number of its assignments so far.

use super::{
    VarSubError, assign, cancel, cancellation, definition, is_open, log, signers, text, user_task, user_task_mut,
};
use crate::{
    internal::{
        Reminder,
        deadline::{Kind, UserTaskTrigger},
    },
    invariants::invariant_broken,
    node::task,
    pb::{
        self, LhStatus, UserTaskRunStatus,
        task_run_source::TaskRunSource,
        user_task_event::Event,
        ut_action_trigger::{Action, UtHook, UtaReassign},
        variable_value::Value,
    },
    run::{NodeRunRef, Run, TaskRunRef, failure, milliseconds, scope::RunScope, waits::deadline},
    state::Context,
    value,
    version::{CORRECTED_INPUTS, DEPUTIES, FORM_ESCALATION},
};

/// Actions to schedule: the index in the node, and the due time in milliseconds since the epoch.
pub type ScheduledActions = Vec<(usize, i64)>;

/// Returns the due times of the actions that start on arrival.
///
/// # Errors
/// A delay is not an INT (06/U-57).
pub fn on_arrival(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::UserTaskNode,
    context: &Context<'_>,
) -> Result<ScheduledActions, VarSubError> {
    let actions = node.actions.iter().enumerate().filter(|(_, action)| action.hook() == UtHook::OnArrival);
    actions.map(|(index, action)| Ok((index, due_ms(run, node_ref, action, context)?))).collect()
}

/// Schedules the actions of the assignment hook after the task got a new user. Actions with an invalid delay are
/// skipped (06/U-56, U-57).
pub fn on_assigned(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node) = definition(&spec, run, node_ref) else { return };
    let actions = node.actions.iter().enumerate().filter(|(_, action)| action.hook() == UtHook::OnTaskAssigned);
    let scheduled = actions.filter_map(|(index, action)| Some((index, due_ms(run, node_ref, action, context).ok()?)));
    let scheduled: ScheduledActions = scheduled.collect();
    add_all(run, node_ref, scheduled);
}

/// Adds the deadlines of actions, each with the current epoch of the task.
pub fn add_all(run: &mut Run, node_ref: NodeRunRef, scheduled: ScheduledActions) {
    let epoch = user_task(run, node_ref).map_or(0, |task| task.epoch);
    for (action, due_ms) in scheduled {
        let trigger = UserTaskTrigger { action: action as i32, epoch };
        deadline::add(run, node_ref, due_ms, Kind::UserTaskTrigger(trigger));
    }
}

/// Returns the start of a delay that counts from the latest assignment; `None` if it counts from the arrival.
pub fn started_ms(run: &Run, node_ref: NodeRunRef, trigger: &UserTaskTrigger) -> Option<i64> {
    let node = definition(run.spec_of(node_ref.thread), run, node_ref)?;
    let action = node.actions.get(usize::try_from(trigger.action).ok()?)?;
    let events = &user_task(run, node_ref).filter(|_| action.hook() == UtHook::OnTaskAssigned)?.events;
    let assigned = events.iter().rfind(|event| matches!(event.event, Some(Event::Assigned(_))))?;
    assigned.time.as_ref().map(milliseconds)
}

/// Removes all deadlines of a task that has ended.
pub fn clear_deadlines(run: &mut Run, node_ref: NodeRunRef) {
    run.deadlines.retain(|deadline| {
        NodeRunRef::new(deadline.thread_run_number, deadline.position) != node_ref
            || !matches!(deadline.kind, Some(Kind::UserTaskTrigger(_)))
    });
}

/// Returns the due time of an action whose delay starts now.
pub(crate) fn due_ms(
    run: &Run,
    node_ref: NodeRunRef,
    action: &pb::UtActionTrigger,
    context: &Context<'_>,
) -> Result<i64, VarSubError> {
    let not_int = || VarSubError::new("The delay of a user task's action is not an INT.");
    let delay = action.delay_seconds.as_ref().ok_or_else(not_int)?;
    match value::resolve::resolve(delay, &RunScope::of(run, node_ref.thread, context))?.value {
        Some(Value::Int(seconds)) => Ok(context.now_ms.saturating_add(seconds.max(0).saturating_mul(1000))),
        _ => Err(not_int()),
    }
}

/// Executes the action of a trigger that is due, if it still applies (06/U-58).
pub fn run_action(
    run: &mut Run,
    node_ref: NodeRunRef,
    trigger: &UserTaskTrigger,
    due_ms: i64,
    context: &mut Context<'_>,
) {
    let spec = run.spec_of(node_ref.thread).clone();
    let action = usize::try_from(trigger.action).ok();
    let node = definition(&spec, run, node_ref);
    let action = node.as_deref().zip(action).and_then(|(node, index)| node.actions.get(index));
    let Some(action) = action else { return };
    let Some(task) = user_task(run, node_ref).filter(|task| is_open(task)) else { return };
    let same_epoch = task.epoch == trigger.epoch;
    let is_still_held = same_epoch && task.status() == UserTaskRunStatus::Assigned;
    // `reassign_to` of a Python workflow applies to any open form, also to a form that only a group has (06/E-4708).
    let is_escalation =
        action.hook() == UtHook::OnArrival && spec.is_resumable && context.machine_version.is_at_least(FORM_ESCALATION);
    match &action.action {
        Some(Action::Task(reminder)) => {
            let is_running = run.node_run(node_ref).is_some_and(|node_run| node_run.status() == LhStatus::Running);
            if let Some(node) = reminder.task.as_ref().filter(|_| is_running) {
                start_reminder(run, node_ref, (trigger.action, node), context);
            }
        }
        Some(Action::Reassign(reassign)) if is_escalation || is_still_held => {
            reassign_to(run, node_ref, reassign, due_ms, context);
        }
        Some(Action::Cancel(_)) => {
            // A deadline from the time of a previous user does not cancel the task of the new user (06/U-64).
            if (same_epoch || action.hook() == UtHook::OnArrival)
                && let Ok(failure) = cancellation(run, node_ref, context)
            {
                cancel(run, node_ref, failure, due_ms);
            }
        }
        Some(Action::Reassign(_)) | None => {}
    }
}

/// Reassigns the task to the user or group that the action specifies. An empty result changes nothing (06/U-61, U-62).
fn reassign_to(run: &mut Run, node_ref: NodeRunRef, reassign: &UtaReassign, due_ms: i64, context: &mut Context<'_>) {
    let user_id = text(run, node_ref, reassign.user_id.as_ref(), context);
    let user_group = text(run, node_ref, reassign.user_group.as_ref(), context);
    let owner = match (user_id, user_group) {
        (Ok(user_id), Ok(user_group)) => assign::Assignee { user_id, user_group }.without_blanks(),
        (Err(error), _) | (_, Err(error)) => {
            cancel(run, node_ref, failure::value_failure("VAR_SUB_ERROR", error), due_ms);
            return;
        }
    };
    // If the next user may not answer and has no group, the present user keeps the form (06/E-4702).
    let Ok(owner) = signers::eligible_owner(run, node_ref, &owner, context) else {
        if context.machine_version.is_at_least(DEPUTIES) {
            signers::set_barred_successor(run, node_ref, owner.user_id.unwrap_or_default());
        }
        return;
    };
    if owner != assign::Assignee::default() && assign::assign(run, node_ref, owner, due_ms) {
        on_assigned(run, node_ref, context);
    }
}

/// Queues a reminder task. An invalid input or a missing TaskDef is ignored (06/U-65, U-67, 04/TW-14).
fn start_reminder(
    run: &mut Run,
    node_ref: NodeRunRef,
    (action, node): (i32, &pb::TaskNode),
    context: &mut Context<'_>,
) {
    let Some(task) = user_task(run, node_ref) else { return invariant_broken("the UserTaskRun exists") };
    let event_number = task.events.len() as i32;
    let source = TaskRunSource::UserTaskTrigger(pb::UserTaskTriggerReference {
        node_run_id: Some(run.node_run_id(node_ref)),
        user_task_event_number: event_number,
        user_id: task.user_id.clone(),
        user_group: task.user_group.clone(),
    });
    let at = TaskRunRef { node_run: node_ref, reminder: Some(event_number) };
    let Ok(task_def) = task::task_def(run, node_ref, node, context) else { return };
    let Ok((task_run, task_state)) = task::new_task_run(run, at, node, &task_def, source, context) else { return };
    let executed = pb::user_task_event::UteTaskExecuted { task_run: task_run.id.clone() };
    if let Some(task) = user_task_mut(run, node_ref) {
        log(task, context.now_ms, Event::TaskExecuted(executed));
    }
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        let action = context.machine_version.is_at_least(CORRECTED_INPUTS).then_some(action);
        record.reminders.push(Reminder {
            event_number,
            task_run: Some(task_run),
            task_state: Some(task_state),
            action,
        });
    }
    task::schedule_attempt(run, at, context);
}
