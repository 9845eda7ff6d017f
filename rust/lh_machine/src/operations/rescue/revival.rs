//! Revives a failed thread, and the threads and parent runs that have failed because of it (03/E-730 to E-737).
//!
//! A rescue changes copies of the runs, so that a rejection leaves no trace. A failed run with activations is rescued as
//! a whole, by `resumable_rescue`. In any other run, each revived thread enters a node again.

use super::{
    failed_handlers, failed_precondition, replay,
    resumable_rescue::{self, ChildRescue},
    supplied_result, task_rescue,
};
use crate::{
    MachineVersion, Rejection,
    claims::late_reports::reopening,
    internal::{FailureOrigin, RescuedThread, deadline::Kind},
    invariants::invariant_broken,
    key,
    node::user_task,
    operations::cancel::failed_cleanup,
    pb::{self, LhStatus, node_run::NodeType, wait_for_threads_run::WaitingThreadStatus},
    run::{
        NodeRunRef, Run, advance, edge, halt, handler, history, is_terminal, milliseconds, related_runs::RelatedRuns,
    },
    state::Context,
    version::{
        REPAIR_OPTIONS, REPLAYED_FIXES, RESCUED_PARENT_CHECK, RESCUED_TASK_LINKS, RESCUES_KEEP_OTHER_WORK,
        WITHDRAWN_ATTEMPTS,
    },
};

/// Checks that a thread can be rescued (03/E-730).
pub(crate) fn check(run: &Run, number: i32) -> Result<(), Rejection> {
    if resumable_rescue::applies(run) {
        return resumable_rescue::check(run).map_err(failed_precondition);
    }
    let Some(thread) = run.thread_index(number).map(|index| &run.wf_run.thread_runs[index]) else {
        return Err(failed_precondition(format!("Thread {number} is no longer active.")));
    };
    if thread.status() != LhStatus::Error {
        let status = thread.status().as_str_name();
        return Err(failed_precondition(format!(
            "Thread {number} is {status}: only a thread in ERROR can be rescued."
        )));
    }
    if let Some(waiting) = run.wf_run.thread_runs.iter().find(|waiting| is_handled_by(run, number, waiting)) {
        return Err(failed_precondition(format!(
            "The failure of thread {number} is being handled by thread {}.",
            waiting.number
        )));
    }
    let mut below = thread;
    while let Some(above) = below.parent_thread_id.and_then(|parent| run.thread(parent)) {
        if above.handled_failed_children.contains(&below.number) && !has_raised_again(run, above, below.number) {
            return Err(failed_precondition(format!(
                "The failure of thread {} was handled by thread {}.",
                below.number, above.number
            )));
        }
        below = above;
    }
    Ok(())
}

/// Returns whether a handler processes the failure of a thread on behalf of a thread that waits for it (03/E-451).
/// Until the handler ends, the failure is neither handled nor can it be rescued.
fn is_handled_by(run: &Run, number: i32, waiting: &pb::ThreadRun) -> bool {
    let node_run = run.node_run(NodeRunRef::current(waiting));
    let Some(NodeType::WaitForThreads(wait)) = node_run.and_then(|node_run| node_run.node_type.as_ref()) else {
        return false;
    };
    let is_handled = |entry: &pb::wait_for_threads_run::WaitForThread| {
        entry.thread_run_number == number && entry.waiting_status() == WaitingThreadStatus::ThreadHandlingFailure
    };
    !is_terminal(waiting.status()) && wait.threads.iter().any(is_handled)
}

/// Returns a copy of the run in which the thread, and the parents that failed because of it, retry their
/// nodes. Parents enter their nodes first: only the arrival of the thread itself can queue tasks, so that
/// a failure leaves no queue entries.
pub(crate) fn rescue(run: &Run, request: &RescuedThread, context: &mut Context<'_>) -> Result<Box<Run>, Rejection> {
    let mut ancestors = Vec::new();
    let outcome = rescue_copy(run, request, &mut ancestors, context);
    if outcome.is_ok() || context.machine_version.is_before(RESCUED_PARENT_CHECK) {
        ancestors.into_iter().for_each(|ancestor| context.related_runs.replace(ancestor));
    }
    outcome
}

/// Works like `rescue`, and appends the copies of rescued ancestors, which must not take effect if a run below them
/// fails. A thread enters its failed node again (its `origin`, if it has one), or the next node if the step is skipped.
/// A skip with a supplied result also enters the failed node, whose task then succeeds at once with that result.
#[allow(clippy::vec_box, reason = "runs are boxed wherever they are kept")]
fn rescue_copy(
    run: &Run,
    request: &RescuedThread,
    ancestors: &mut Vec<Box<Run>>,
    context: &mut Context<'_>,
) -> Result<Box<Run>, Rejection> {
    let RescuedThread { thread_run_number: number, skip_current_node: skip, is_alone, is_automatic, .. } = *request;
    check(run, number)?;
    if resumable_rescue::applies(run) {
        if !skip {
            resumable_rescue::check_children(run).map_err(failed_precondition)?;
        }
        let above = if is_alone { None } else { rescue_waiting_parent(run, is_automatic, ancestors, context)? };
        let mut rescued = Box::new(run.clone());
        history::interventions::record_rescue(&mut rescued, skip, context);
        revive(&mut rescued, 0);
        supplied_result::keep(&mut rescued, request.supplied_result.clone());
        continue_workflow(&mut rescued, skip, is_automatic, context);
        ancestors.extend(above);
        return Ok(rescued);
    }
    let failed_threads = failed_threads(run, number);
    if context.machine_version.is_at_least(RESCUED_PARENT_CHECK) {
        failed_threads[1..].iter().try_for_each(|parent| check(run, *parent))?;
    }
    let mut rescued = Box::new(run.clone());
    history::interventions::record_rescue(&mut rescued, skip, context);
    replay::discard(&mut rescued, context);
    for number in &failed_threads {
        revive(&mut rescued, *number);
        let end = run.thread(*number).and_then(|thread| thread.end_time.as_ref());
        if let Some(end) = end.filter(|_| context.machine_version.is_at_least(RESCUES_KEEP_OTHER_WORK)) {
            user_task::reopen_orphaned(&mut rescued, milliseconds(end), context);
        }
    }
    let has_parent = failed_threads.contains(&0) && !is_alone;
    let above = if has_parent { rescue_waiting_parent(run, is_automatic, ancestors, context)? } else { None };
    for thread in failed_threads.into_iter().rev() {
        let could_not = |message: &str| failed_precondition(format!("Could not rescue threadRun: {message}"));
        let Some(node_ref) = rescued.current_node_ref(thread) else { continue };
        let current = rescued.node_run(node_ref).map(|node_run| node_run.node_name.clone()).unwrap_or_default();
        let supplied_result = request.supplied_result.clone().filter(|_| thread == number);
        let node = match (origin(run, thread), skip && thread == number && supplied_result.is_none()) {
            (None, false) => Ok(current),
            (None, true) => edge::sink(&rescued, node_ref, context),
            (Some(origin), false) => Ok(origin.node_name.clone()),
            (Some(origin), true) => edge::sink_of_node(&rescued, thread, &origin.node_name, context),
        };
        let node = node.map_err(|error| could_not(&error.message))?;
        context.supplied_result = supplied_result.map(Box::new);
        let arrival = advance::enter(&mut rescued, thread, &node, context);
        context.supplied_result = None;
        arrival.map_err(|failure| could_not(&failure.message))?;
        if context.machine_version.is_at_least(RESCUED_TASK_LINKS) && !(skip && thread == number) {
            let failed = match origin(run, thread) {
                Some(origin) => run.resident_node(NodeRunRef::new(thread, origin.position)),
                None => run.nodes.get(&node_ref).map(Box::as_ref),
            };
            if let Some(failed) = failed {
                task_rescue::replace(&mut rescued, thread, failed);
            }
        }
        if context.machine_version.is_at_least(REPAIR_OPTIONS) && !(skip && thread == number) {
            task_rescue::take_latest_options(&mut rescued, thread, request.uses_latest, context);
        }
        halt_new_children(&mut rescued, thread, context.machine_version);
    }
    ancestors.extend(above);
    Ok(rescued)
}

/// Halts the threads that a thread below a halted one has started on its arrival.
fn halt_new_children(run: &mut Run, thread: i32, version: MachineVersion) {
    let is_halting = run.thread(thread).is_some_and(|thread| thread.status() == LhStatus::Halting);
    if is_halting && version.is_at_least(WITHDRAWN_ATTEMPTS) {
        halt::halt_children(run, thread, |_| true);
    }
}

/// Continues a revived run with activations. An operator's rescue includes its failed handlers (03/E-3021).
fn continue_workflow(run: &mut Run, skips: bool, is_automatic: bool, context: &mut Context<'_>) {
    if is_automatic {
        return reopening::rescue_overruled(run, context);
    }
    resumable_rescue::rescue(run, skips, context);
    if context.machine_version.is_at_least(REPLAYED_FIXES) && !failed_cleanup::may_fail(run) {
        failed_handlers::retry(run);
    }
}

/// Rescues the thread of the parent WfRun that waits for this run, if there is one.
#[allow(clippy::vec_box, reason = "runs are boxed wherever they are kept")]
fn rescue_waiting_parent(
    run: &Run,
    is_automatic: bool,
    ancestors: &mut Vec<Box<Run>>,
    context: &mut Context<'_>,
) -> Result<Option<Box<Run>>, Rejection> {
    let Some((parent, thread_run_number)) = waiting_parent(run, is_automatic, &context.related_runs)? else {
        return Ok(None);
    };
    let parent_key = parent.key.clone();
    let Some(parent) = context.related_runs.take(&parent_key) else { return Ok(None) };
    let request = RescuedThread { thread_run_number, is_automatic, ..Default::default() };
    let outcome = rescue_copy(&parent, &request, ancestors, context);
    context.related_runs.add_ancestor(parent);
    outcome.map(Some)
}

/// Returns the parent WfRun and its thread that waits for this run, if there is one. Its rescue must be possible
/// (03/E-736), except that a failed cleanup continues whatever has become of the parent (03/E-8003).
fn waiting_parent<'a>(
    run: &Run,
    is_automatic: bool,
    related_runs: &'a RelatedRuns,
) -> Result<Option<(&'a Run, i32)>, Rejection> {
    let parent = rescuable_parent(run, is_automatic, related_runs);
    if !run.has_failed_cleanup() {
        return parent;
    }
    let can_return = |(parent, thread_run_number): &(&Run, i32)| {
        let rescued = RescuedThread { thread_run_number: *thread_run_number, is_automatic, ..Default::default() };
        ancestors_of_rescue(parent, &rescued, related_runs).is_ok()
    };
    Ok(parent.unwrap_or(None).filter(can_return))
}

fn rescuable_parent<'a>(
    run: &Run,
    is_automatic: bool,
    related_runs: &'a RelatedRuns,
) -> Result<Option<(&'a Run, i32)>, Rejection> {
    let id = run.id();
    let parent = related_runs.parent(&run.tenant, &id).filter(|_| run.wf_run.parent_trigger.is_some());
    let found = parent.and_then(|parent| Some((parent, parent.children.get(&id.id)?.waiting?)));
    let Some((parent, waiting)) = found else { return Ok(None) };
    let node_ref = NodeRunRef::new(waiting.thread_run_number, waiting.position);
    if parent.threads.get(&node_ref.thread).is_some_and(|thread| thread.branch.is_some()) {
        return match resumable_rescue::of_child(parent, &id.id, node_ref) {
            ChildRescue::WithParent => check(parent, 0).map(|()| Some((parent, 0))),
            ChildRescue::Alone => Ok(None),
            ChildRescue::TooLate => {
                let reason = resumable_rescue::check(parent).err().map(|it| format!(" {it}")).unwrap_or_default();
                Err(failed_precondition(format!("The failure of the WfRun was handled by its parent WfRun.{reason}")))
            }
        };
    }
    let failure = parent.node_run(node_ref).and_then(|node_run| node_run.failures.last());
    let is_handled = failure.is_some_and(|failure| failure.was_properly_handled)
        || parent.current_node_ref(node_ref.thread) != Some(node_ref);
    if is_handled && origin(parent, node_ref.thread).is_none_or(|origin| origin.position != node_ref.position) {
        return Err(failed_precondition("The failure of the WfRun was handled by its parent WfRun."));
    }
    if parent.thread(node_ref.thread).is_some_and(|thread| thread.status() == LhStatus::Halted) {
        // The thread has not seen the failure, and finds the child running when it resumes.
        if is_automatic && failure.is_none() {
            return Ok(None);
        }
        return Err(failed_precondition(format!(
            "The parent WfRun {} waits for this one in a thread that is halted. If it was stopped, resume it first.",
            key::path(&parent.id()).join("_")
        )));
    }
    check(parent, node_ref.thread)?;
    Ok(Some((parent, node_ref.thread)))
}

/// Returns the ancestors that the rescue of a thread includes, the parent first, each with its thread that has failed.
pub(crate) fn failed_ancestors<'a>(
    run: &Run,
    number: i32,
    related_runs: &'a RelatedRuns,
) -> Result<Vec<(&'a Run, i32)>, Rejection> {
    ancestors_of_rescue(run, &RescuedThread { thread_run_number: number, ..Default::default() }, related_runs)
}

/// Works like `failed_ancestors`, for a rescue that may be automatic.
pub(crate) fn ancestors_of_rescue<'a>(
    run: &Run,
    rescued: &RescuedThread,
    related_runs: &'a RelatedRuns,
) -> Result<Vec<(&'a Run, i32)>, Rejection> {
    let mut ancestors = Vec::new();
    let mut below = (run, rescued.thread_run_number);
    while failed_threads(below.0, below.1).contains(&0)
        && let Some(above) = waiting_parent(below.0, rescued.is_automatic, related_runs)?
    {
        ancestors.push(above);
        below = above;
    }
    Ok(ancestors)
}

/// Returns a thread, followed by the threads above it that have failed because of it.
pub(crate) fn failed_threads(run: &Run, number: i32) -> Vec<i32> {
    if resumable_rescue::applies(run) {
        return vec![0];
    }
    std::iter::successors(Some(number), |below| failed_because_of(run, *below)).collect()
}

/// Returns the parent, if it failed at a node that waits for its children because one of them failed (03/E-735).
pub(super) fn failed_because_of(run: &Run, number: i32) -> Option<i32> {
    let parent = run.thread(run.thread(number)?.parent_thread_id?)?;
    let node_run = run.node_run(NodeRunRef::current(parent))?;
    let waits = matches!(node_run.node_type, Some(NodeType::WaitForThreads(_) | NodeType::Exit(_)));
    let is_cause = node_run.failures.last().is_some_and(|failure| failure.failure_name == "CHILD_FAILURE");
    let is_affected = match origin(run, parent.number) {
        Some(origin) => origin.child == Some(number),
        None => waits && is_cause,
    };
    (parent.status() == LhStatus::Error && is_affected).then_some(parent.number)
}

/// Returns the node whose failure a thread has raised again, and which a rescue therefore retries (03/E-1003). After a
/// migration, the ThreadSpec may lack it.
pub(crate) fn origin(run: &Run, number: i32) -> Option<&FailureOrigin> {
    let (origin, thread) = (run.threads.get(&number)?.origin.as_deref()?, run.thread(number)?);
    run.spec_of(number).node(&thread.thread_spec_name, &origin.node_name).map(|_| origin)
}

/// Returns whether a thread has ended with the error of this child, after it had handled it.
fn has_raised_again(run: &Run, parent: &pb::ThreadRun, child: i32) -> bool {
    parent.status() == LhStatus::Error && origin(run, parent.number).is_some_and(|origin| origin.child == Some(child))
}

/// Sets the thread to RUNNING and removes all data about its end (03/E-734, E-737).
///
/// Its failed interrupt and failure handlers count as handled: their failures ended the thread, which the rescue
/// reverts. Otherwise EXIT would treat them as failed children (03/E-430), and no rescue could ever lead to COMPLETED.
/// The specification does not define this. To retry a handler, rescue the handler itself first.
pub(crate) fn revive(run: &mut Run, number: i32) {
    let raised_child = origin(run, number).and_then(|origin| origin.child);
    let Some(thread) = run.thread_mut(number) else { return invariant_broken("the ThreadRun exists") };
    thread.handled_failed_children.retain(|child| Some(*child) != raised_child);
    thread.set_status(LhStatus::Running);
    thread.end_time = None;
    thread.error_message = None;
    thread.halt_reasons.clear();
    let parent = thread.parent_thread_id;
    let children = thread.child_thread_ids.clone();
    let handlers: Vec<i32> = children.into_iter().filter(|child| is_failed_handler(run, *child)).collect();
    handler::add_handled_children(run, number, handlers);
    if let Some(state) = run.threads.get_mut(&number) {
        (state.failure, state.cause, state.origin) = (None, None, None);
    }
    if number == 0 {
        run.wf_run.set_status(LhStatus::Running);
        run.wf_run.end_time = None;
        // Metrics do not include rescues (07/M-7), but they include later changes of the status.
        run.reported_status = Some(LhStatus::Running);
        run.deadlines.retain(|deadline| !matches!(deadline.kind, Some(Kind::Retention(_))));
    }
    let is_halted = |parent: &i32| {
        let status = run.thread(*parent).map(pb::ThreadRun::status);
        matches!(status, Some(LhStatus::Halting | LhStatus::Halted))
    };
    if let Some(parent) = parent.filter(is_halted) {
        halt::halt(run, number, halt::parent_halted(parent));
    }
}

fn is_failed_handler(run: &Run, number: i32) -> bool {
    run.thread(number).is_some_and(|thread| {
        matches!(thread.r#type(), pb::ThreadType::Interrupt | pb::ThreadType::FailureHandler)
            && matches!(thread.status(), LhStatus::Error | LhStatus::Exception)
    })
}
