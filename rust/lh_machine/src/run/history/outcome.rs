//! Records how and where a run has failed, so that no reader has to find that out from messages (03/E-1220 to E-1224).
//!
//! The failure of thread 0 is often the last of a chain: a task fails in a child thread, then the node that waits for
//! that thread, and then the run. A *step* is here a NodeRun. The `RunOutcome` has the *path* of these steps and the
//! *original failure* at its end. If the last step has waited for a child run, the original failure is taken from that
//! child.

use crate::{
    MachineVersion,
    admin::{FailedStep, OriginalFailure, RunOutcome, run_outcome::Kind},
    extensions::{WORKFLOW_FRAMES, title_of},
    internal::{ChildRun, FailureCause, FailureOrigin},
    key,
    node::task::{TASK_FAILED, truncate_message},
    operations::{cancel::cancellation::REPLACED, rescue::forced},
    pb::{self, LhStatus, ThreadType, node_run::NodeType},
    read::mask_error,
    run::{NodeRunRef, Run, cause, failure::status_of},
    value,
    version::{RAISE_SITES, REPAIR_OPTIONS, STORED_OUTCOMES},
};

/// Stores the outcome of a run whose thread 0 has just ended with this failure.
pub(in crate::run) fn store(run: &mut Run, failure: &pb::Failure, version: MachineVersion) {
    if version.is_before(STORED_OUTCOMES) {
        return;
    }
    let outcome = if run.is_cancelled() {
        let kind = if failure.failure_name == REPLACED { Kind::Replaced } else { Kind::Cancelled };
        RunOutcome { kind: kind as i32, ..Default::default() }
    } else if run.spec.has_python_rules && !run.spec.is_resumable {
        // These WfSpecs pass failures on in variables, which the machine cannot follow.
        RunOutcome { kind: Kind::Failed as i32, ..Default::default() }
    } else {
        of_failure(run, version)
    };
    if let Some(main) = run.threads.get_mut(&0) {
        main.outcome = Some(Box::new(outcome));
    }
}

/// Builds the outcome of a failed run. The path follows failed handlers and child threads down from thread 0. The
/// `failed_thread` is the last thread in ERROR that is reached through child threads alone.
fn of_failure(run: &Run, version: MachineVersion) -> RunOutcome {
    let threads: Vec<i32> =
        std::iter::successors(Some(0), |it| failed_handler(run, *it).or_else(|| failed_child(run, *it))).collect();
    let last = threads.last().copied().unwrap_or_default();
    let mut path: Vec<FailedStep> = threads.iter().filter_map(|thread| current_step(run, *thread)).collect();
    path.extend(origin(run, last).filter(|it| it.replaced_exception.is_none()).map(|it| origin_step(it, last)));

    let is_in_error = |number: &i32| run.thread(*number).is_some_and(|it| it.status() == LhStatus::Error);
    let waiting = std::iter::successors(Some(0), |it| failed_child(run, *it).filter(is_in_error));
    let failed_thread = waiting.last().unwrap_or_default();
    let step = origin(run, failed_thread).map(|it| origin_step(it, failed_thread));
    let step = step.or_else(|| current_step(run, failed_thread));
    let child = step.and_then(|step| awaited_child(run, &step)).map(|(id, _)| key::path(&id).join("_"));

    let original = path.last().map(|step| {
        let of_child = awaited_child(run, step).and_then(|(_, child)| child.original.as_deref().cloned());
        let mut original = of_child.unwrap_or_else(|| own_failure(run, last, step, version));
        mask_error(run.variables.values(), &mut original.message);
        original
    });
    let (kind, child) = (Kind::Failed as i32, child.unwrap_or_default());
    let is_of_cleanup = run.history.cancellation.is_some();
    RunOutcome { kind, path, failed_thread, child, original, is_of_cleanup, ..Default::default() }
}

/// Returns the failure or interrupt handler whose failure has ended a thread (03/E-532, E-533).
fn failed_handler(run: &Run, number: i32) -> Option<i32> {
    let thread = run.thread(number)?;
    let serves = |handler: &pb::ThreadRun| match handler.failure_being_handled {
        Some(served) => (served.thread_run_number, served.node_run_position) == (number, thread.current_node_position),
        None => handler.r#type() == ThreadType::Interrupt && handler.parent_thread_id == Some(number),
    };
    let has_failed = |handler: &pb::ThreadRun| {
        matches!(handler.status(), LhStatus::Error | LhStatus::Exception)
            && !thread.handled_failed_children.contains(&handler.number)
    };
    let mut handlers = run.wf_run.thread_runs.iter().rev().filter(|it| it.number > number);
    handlers.find(|it| has_failed(it) && serves(it)).map(|it| it.number)
}

/// Returns the failed thread that has made the current NodeRun of a thread fail.
fn failed_child(run: &Run, number: i32) -> Option<i32> {
    let node_ref = run.current_node_ref(number)?;
    let (child, _) = cause::failed_child(run, node_ref, run.node_run(node_ref)?.failures.last()?)?;
    // Threads may wait for each other in a cycle. Following only higher numbers makes sure that the path ends.
    (child > number).then_some(child)
}

fn origin(run: &Run, thread: i32) -> Option<&FailureOrigin> {
    run.threads.get(&thread)?.origin.as_deref()
}

fn origin_step(origin: &FailureOrigin, thread: i32) -> FailedStep {
    let thread_run_number = origin.thread_run_number.unwrap_or(thread);
    FailedStep { thread_run_number, position: origin.position, node_name: origin.node_name.clone() }
}

fn current_step(run: &Run, thread: i32) -> Option<FailedStep> {
    let node_ref = run.current_node_ref(thread)?;
    let node_name = run.node_run(node_ref)?.node_name.clone();
    Some(FailedStep { thread_run_number: thread, position: node_ref.position, node_name })
}

/// Returns the failed child run that a step has waited for. The NodeRun may have left the record of the run.
fn awaited_child<'a>(run: &'a Run, step: &FailedStep) -> Option<(pb::WfRunId, &'a ChildRun)> {
    let node_ref = NodeRunRef::new(step.thread_run_number, step.position);
    let is_awaited = |child: &&ChildRun| {
        child.waiting.is_some_and(|it| NodeRunRef::new(it.thread_run_number, it.position) == node_ref)
    };
    let id = match run.node_run(node_ref).and_then(|node_run| node_run.node_type.as_ref()) {
        Some(NodeType::WaitForChildWf(waiting)) => waiting.child_wf_run_id.clone()?,
        Some(_) => return None,
        None => {
            let id = run.children.values().find(is_awaited)?.id.clone();
            pb::WfRunId { id, parent_wf_run_id: Some(Box::new(run.id())) }
        }
    };
    let child = super::child_result(run, &id).filter(|it| matches!(it.status(), LhStatus::Error | LhStatus::Exception));
    child.map(|child| (id, child))
}

/// Describes the failure of a thread, which began at this step.
fn own_failure(run: &Run, thread: i32, step: &FailedStep, version: MachineVersion) -> OriginalFailure {
    let state = run.threads.get(&thread);
    let failure = state.and_then(|state| state.failure.clone()).unwrap_or_default();
    let cause = state.and_then(|state| state.cause.as_deref().cloned());
    let cause =
        cause.or_else(|| Some(cause::of_node(run, run.current_node_ref(thread)?, &failure))).unwrap_or_default();
    // Nodes such as `@raise` stand for the workflow's own code, and not for an operation.
    let is_code = step.node_name.starts_with('@');
    let implied = cause::by_name(&failure);
    // A cause that was merely derived from the name of the failure names no real exception class.
    let is_described = is_code || (&cause.classes, &cause.text) != (&implied.classes, &implied.text);
    let exception = cause.classes.first().filter(|_| is_described).cloned().unwrap_or_default();
    let (function, line) = is_code.then(|| innermost_frame(&cause)).flatten().unwrap_or_default();
    let earlier = origin(run, thread).and_then(|it| Some((title_of(&it.node_name), it.replaced_exception.as_deref()?)));
    let (earlier_step, earlier_exception) = earlier.unwrap_or_default();
    OriginalFailure {
        run: key::path(&run.id()).join("_"),
        wf_spec: run.spec.id.name.clone(),
        step: if is_code { &run.spec.id.name } else { title_of(&step.node_name) }.to_owned(),
        message: if is_code {
            truncate_message(&failure.message)
        } else {
            message_of_step(&failure, &exception, &cause)
        },
        wraps_error: version.is_at_least(REPAIR_OPTIONS)
            && status_of(&failure.failure_name) == LhStatus::Exception
            && forced::wrapped_error(run).is_some(),
        name: failure.failure_name,
        exception,
        function,
        line,
        place: raise_site(run).filter(|_| is_code && version.is_at_least(RAISE_SITES)),
        earlier_step: earlier_step.to_owned(),
        earlier_exception: earlier_exception.to_owned(),
    }
}

/// Returns the message of a step's failure, without the prefix for tasks. A task's message was cut out of a traceback,
/// and may be the wrong part if the exception's own text looks like a traceback. If the message lacks the exception's
/// text, it is therefore built from the class and that text.
fn message_of_step(failure: &pb::Failure, exception: &str, cause: &FailureCause) -> String {
    let detail = failure.message.strip_prefix(TASK_FAILED).and_then(|rest| rest.strip_prefix(": "));
    match detail.filter(|_| failure.failure_name == "TASK_FAILURE") {
        Some(detail) if exception.is_empty() || cause.is_masked || detail.contains(cause.text.trim()) => {
            detail.to_owned()
        }
        Some(_) => truncate_message(&format!("{exception}: {}", cause.text)),
        None => truncate_message(&failure.message),
    }
}

/// Returns the call site of the `raise` statement if a shortcut has executed it. The server knows no line numbers,
/// because a WfSpec has none.
fn raise_site(run: &Run) -> Option<u32> {
    let failure = run.history.activations.as_ref()?.failure.as_ref().filter(|failure| failure.is_from_shortcut)?;
    failure.call_path.last().copied()
}

/// Returns the function and the line at which a workflow has raised an exception (03/E-1141).
fn innermost_frame(cause: &FailureCause) -> Option<(String, i32)> {
    let fields = value::json::parse_any(&cause.fields).ok()?;
    let frame = fields[WORKFLOW_FRAMES].as_array()?.last()?;
    // A frame is a JSON array with the line at index 1 and the function at index 2.
    Some((frame[2].as_str()?.to_owned(), i32::try_from(frame[1].as_i64()?).ok()?))
}
