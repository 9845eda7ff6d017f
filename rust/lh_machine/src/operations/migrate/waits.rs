//! Continues a wait in the new version of its node (02/M-25).
//!
//! Whatever is unchanged stays as it is, and a changed duration counts from the start of the wait. If a thread has
//! slept for two of seven days, and the new version sleeps for three days, one day remains.

use std::{collections::BTreeMap, mem::discriminant};

use crate::{
    internal::deadline::{Kind, UserTaskTrigger},
    node::{
        self, external_event, sleep,
        user_task::{self, trigger},
    },
    pb::{
        self,
        node::Node,
        node_run::NodeType,
        sleep_node::SleepLength,
        user_task_event::Event,
        ut_action_trigger::{Action, UtHook},
    },
    run::{NodeRunRef, Run, failure, milliseconds, waits::deadline},
    spec,
    state::Context,
};

/// Adapts the wait of a NodeRun that has just moved from the node `old` to the node `new`.
///
/// # Errors
/// The failure for the NodeRun, if a changed part of the node cannot be evaluated.
pub(super) fn adapt(
    run: &mut Run,
    node_ref: NodeRunRef,
    (old, new): (&Node, &Node),
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    match (old, new) {
        (Node::Sleep(old), Node::Sleep(new)) => adapt_sleep(run, node_ref, (old, new), context),
        (Node::ExternalEvent(old), Node::ExternalEvent(new)) => adapt_event(run, node_ref, (old, new), context),
        (Node::UserTask(old), Node::UserTask(new)) => adapt_user_task(run, node_ref, (old, new), context),
        (Node::WaitForThreads(_), Node::WaitForThreads(_)) => adapt_thread_wait(run, node_ref, context),
        _ => Ok(()),
    }
}

/// Returns whether an assignment means the same in both versions. An assignment that reads the output of a node counts
/// as changed, because the same node name may now stand for another step.
fn is_unchanged(old: Option<&pb::VariableAssignment>, new: Option<&pb::VariableAssignment>) -> bool {
    old == new && !new.is_some_and(spec::refers_to_outputs)
}

fn arrival_ms(run: &Run, node_ref: NodeRunRef) -> i64 {
    run.node_run(node_ref).and_then(|node_run| node_run.arrival_time.as_ref()).map_or(0, milliseconds)
}

/// Converts the end of a duration that starts now to the end of one that has started at `start_ms`.
fn backdate(due_ms: i64, start_ms: i64, now_ms: i64) -> i64 {
    // The result is at least 1, because a due time of 0 means that no timer is armed.
    due_ms.saturating_sub((now_ms - start_ms).max(0)).max(1)
}

/// Makes the deadline that was just set for a NodeRun count from the NodeRun's arrival instead of from now. Returns the
/// new due time.
fn backdate_deadline(run: &mut Run, node_ref: NodeRunRef, now_ms: i64) -> Option<i64> {
    let start_ms = arrival_ms(run, node_ref);
    let deadline =
        run.deadlines.iter_mut().find(|it| NodeRunRef::new(it.thread_run_number, it.position) == node_ref)?;
    deadline.due_ms = backdate(deadline.due_ms, start_ms, now_ms);
    Some(deadline.due_ms)
}

fn node_type(run: &mut Run, node_ref: NodeRunRef) -> Option<&mut NodeType> {
    run.node_run_mut(node_ref)?.node_type.as_mut()
}

fn adapt_sleep(
    run: &mut Run,
    node_ref: NodeRunRef,
    (old, new): (&pb::SleepNode, &pb::SleepNode),
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    if let (Some(SleepLength::RawSeconds(old)), Some(SleepLength::RawSeconds(new))) =
        (&old.sleep_length, &new.sleep_length)
        && is_unchanged(Some(old), Some(new))
    {
        return Ok(());
    }
    node::arrive(run, node_ref, context)?;
    if sleep::is_duration(run, node_ref)
        && let Some(until_ms) = backdate_deadline(run, node_ref, context.now_ms)
    {
        sleep::show_end(run, node_ref, until_ms);
    }
    Ok(())
}

fn adapt_event(
    run: &mut Run,
    node_ref: NodeRunRef,
    (old, new): (&pb::ExternalEventNode, &pb::ExternalEventNode),
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let keeps_key = is_unchanged(old.correlation_key.as_ref(), new.correlation_key.as_ref());
    let keeps_timeout = is_unchanged(old.timeout_seconds.as_ref(), new.timeout_seconds.as_ref());
    if !keeps_timeout {
        deadline::clear(run, node_ref);
    }
    if let Some(NodeType::ExternalEvent(waiting)) = node_type(run, node_ref) {
        waiting.mask_correlation_key |= new.mask_correlation_key;
        waiting.correlation_key.take_if(|_| !keeps_key);
    }
    let changes = pb::ExternalEventNode {
        correlation_key: new.correlation_key.clone().filter(|_| !keeps_key),
        timeout_seconds: new.timeout_seconds.clone().filter(|_| !keeps_timeout),
        ..new.clone()
    };
    external_event::arrive(run, node_ref, &changes, context)?;
    if !keeps_timeout {
        let is_due = backdate_deadline(run, node_ref, context.now_ms).is_some_and(|due_ms| due_ms <= context.now_ms);
        // The old timeout may have expired while the thread was halted.
        if let Some(NodeType::ExternalEvent(waiting)) = node_type(run, node_ref) {
            waiting.timed_out &= is_due;
        }
    }
    Ok(())
}

/// Evaluates again which threads a node waits for. The threads that it was already waiting for keep their state and
/// their failure handlers.
fn adapt_thread_wait(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> Result<(), pb::Failure> {
    let Some(NodeType::WaitForThreads(before)) = node_type(run, node_ref) else { return Ok(()) };
    let known: BTreeMap<_, _> = before.threads.iter().map(|entry| (entry.thread_run_number, *entry)).collect();
    run.thread_waits.remove(node_ref.thread);
    node::arrive(run, node_ref, context)?;
    if let Some(NodeType::WaitForThreads(waiting)) = node_type(run, node_ref) {
        for entry in &mut waiting.threads {
            *entry = known.get(&entry.thread_run_number).copied().unwrap_or(*entry);
        }
    }
    Ok(())
}

/// Gives an open user task the form and the *triggers* of the new version, which are its delayed actions, such as
/// reminders and reassignments. Its owner, notes, draft and comments stay. A trigger whose delay has changed is due
/// that long after the assignment from which it counts.
fn adapt_user_task(
    run: &mut Run,
    node_ref: NodeRunRef,
    (old, new): (&pb::UserTaskNode, &pb::UserTaskNode),
    context: &Context<'_>,
) -> Result<(), pb::Failure> {
    if !user_task::user_task(run, node_ref).is_some_and(user_task::is_open) {
        return Ok(());
    }
    if old.user_task_def_version != new.user_task_def_version
        && let Some(form) =
            context.definitions.user_task_def(&run.tenant, &new.user_task_def_name, new.user_task_def_version)
        && let Some(id) = user_task::user_task_mut(run, node_ref).and_then(|task| task.user_task_def_id.as_mut())
    {
        id.version = form.version;
    }
    let mut triggers = Vec::new();
    for (index, (action, counterpart)) in new.actions.iter().zip(counterparts(&old.actions, &new.actions)).enumerate() {
        let keeps_delay = counterpart.is_some_and(|before| {
            is_unchanged(old.actions[before].delay_seconds.as_ref(), action.delay_seconds.as_ref())
        });
        for (epoch, due_ms) in pending_triggers(run, node_ref, action.hook(), counterpart) {
            let due_ms = match due_ms.filter(|_| keeps_delay) {
                Some(due_ms) => due_ms,
                None => match trigger::due_ms(run, node_ref, action, context) {
                    Ok(due_ms) => backdate(due_ms, epoch_start_ms(run, node_ref, epoch), context.now_ms),
                    // A trigger of an assignment is skipped if its delay cannot be evaluated, as it is without a
                    // migration (06/U-57).
                    Err(_) if action.hook() == UtHook::OnTaskAssigned => continue,
                    Err(error) => return Err(failure::value_failure("VAR_SUB_ERROR", error)),
                },
            };
            triggers.push((due_ms, UserTaskTrigger { action: index as i32, epoch }));
        }
    }
    trigger::clear_deadlines(run, node_ref);
    triggers.into_iter().for_each(|(due_ms, it)| deadline::add(run, node_ref, due_ms, Kind::UserTaskTrigger(it)));
    Ok(())
}

/// Returns for each new trigger the index of the old trigger that it continues, if any. The best match is an equal
/// trigger, then one with the same action, and then one with the same kind of action. Each old trigger is used once.
fn counterparts(old: &[pb::UtActionTrigger], new: &[pb::UtActionTrigger]) -> Vec<Option<usize>> {
    type Comparison = fn(&pb::UtActionTrigger, &pb::UtActionTrigger) -> bool;
    let comparisons: [Comparison; 3] = [
        |old, new| old == new,
        |old, new| old.action == new.action,
        |old, new| match (&old.action, &new.action) {
            (Some(Action::Task(old)), Some(Action::Task(new))) => {
                old.task.as_ref().map(|it| &it.task_to_execute) == new.task.as_ref().map(|it| &it.task_to_execute)
            }
            (old, new) => old.as_ref().map(discriminant) == new.as_ref().map(discriminant),
        },
    ];
    let mut found = vec![None; new.len()];
    for corresponds in comparisons {
        for (index, action) in new.iter().enumerate() {
            let is_it = |at: &usize| old[*at].hook == action.hook && corresponds(&old[*at], action);
            found[index] = found[index].or_else(|| (0..old.len()).filter(is_it).find(|at| !found.contains(&Some(*at))));
        }
    }
    found
}

/// Returns the epochs in which a new trigger still has to fire, each with the due time of its `counterpart` in the old
/// version. Each assignment of the user task begins an *epoch*. If the counterpart has fired, the new trigger does not
/// fire again.
fn pending_triggers(
    run: &Run,
    node_ref: NodeRunRef,
    hook: UtHook,
    counterpart: Option<usize>,
) -> Vec<(i32, Option<i64>)> {
    let Some(counterpart) = counterpart else {
        let task = user_task::user_task(run, node_ref);
        let epoch = match hook {
            // The arrival has assigned the task for the first time.
            UtHook::OnArrival => Some(1),
            UtHook::OnTaskAssigned => task.filter(|task| task.user_id.is_some()).map(|task| task.epoch),
        };
        return epoch.map(|epoch| (epoch, None)).into_iter().collect();
    };
    let own = run.deadlines.iter().filter(|it| NodeRunRef::new(it.thread_run_number, it.position) == node_ref);
    let pending = own.filter_map(|deadline| match &deadline.kind {
        Some(Kind::UserTaskTrigger(it)) if it.action == counterpart as i32 => Some((it.epoch, Some(deadline.due_ms))),
        _ => None,
    });
    pending.collect()
}

/// Returns the time of the assignment with which an epoch of a user task began.
fn epoch_start_ms(run: &Run, node_ref: NodeRunRef, epoch: i32) -> i64 {
    let events = user_task::user_task(run, node_ref).into_iter().flat_map(|task| &task.events);
    let mut assignments = events.filter(|event| matches!(event.event, Some(Event::Assigned(_))));
    // Epochs are counted from 1.
    let assigned = usize::try_from(epoch - 1).ok().and_then(|index| assignments.nth(index)?.time.as_ref());
    assigned.map_or_else(|| arrival_ms(run, node_ref), milliseconds)
}
