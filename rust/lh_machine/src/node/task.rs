//! Executes TASK nodes: a TaskRun with its attempts, their queue entries, retries and the final failure (spec 04).
//!
//! The status of a TaskRun is that of its last attempt:
//!
//! ```text
//!   PENDING ──schedule_attempt──► SCHEDULED ──claim──► RUNNING ──report or timeout──► ended
//!      ▲                                                                                │
//!      └────────────────────── end_attempt appends a retry ─────────────────────────────┘
//! ```
//!
//! An attempt stays PENDING during its backoff, for which the run has a `TaskRetry` deadline, or while it is withheld,
//! as in a stopped thread. A SCHEDULED attempt is in its task queue, or waits for the permits of limits first. Claims
//! and reports are commands of their own (`claim_task.rs`, `report_task.rs`). Once the last attempt has ended without a
//! retry, `progress` gives the node its output or its failure.

use super::{
    NodeProgress, error_text,
    task_backoff::{self, RetryAdvice, RetryTime},
    task_expiry,
};
use crate::{
    MachineVersion,
    admin::AttemptOptions,
    calls,
    command::unclaim_task,
    extensions::COMPUTING_TASK,
    internal::{self, deadline},
    invariants::invariant_broken,
    limits,
    operations::{
        correct::corrected_inputs,
        rescue::{supplied_result, task_rescue},
    },
    pb::{
        self, TaskStatus, node_run::NodeType, task_attempt, task_node::TaskToExecute, task_run_source::TaskRunSource,
    },
    run::{
        self, NodeRunRef, Run, TaskRunRef,
        call_keys::{self, CallDigest},
        control::withdrawal,
        failure,
        maxima::size_limit,
        metric_events,
        scope::{RunScope, masking},
        timestamp,
    },
    state::Context,
    step_queues,
    value::{self, VarSubError, mask, truncate::truncate_middle},
    version::{
        ATTEMPT_OPTIONS, DERIVED_INPUT_MASKS, FOLLOWED_MASKS, HANDED_BACK_TASKS, OMITTED_INPUTS, RETRY_OPTIONS,
        STEP_QUEUES,
    },
};

/// Timeout of a TaskNode whose `timeout_seconds` is 0 (04/TW-53).
pub(crate) const TIMEOUT_SECONDS_DEFAULT: i32 = 60;

/// Resolves the TaskDef, evaluates the inputs, creates the TaskRun and queues attempt 0 (04/TW-7..10).
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::TaskNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let value_failure = |error| failure::value_failure("VAR_SUB_ERROR", error);
    let task_def = task_def(run, node_ref, node, context)?;
    let source = TaskRunSource::TaskNode(pb::TaskNodeReference { node_run_id: Some(run.node_run_id(node_ref)) });
    let at = TaskRunRef::node(node_ref);
    let (mut task_run, task_state) = new_task_run(run, at, node, &task_def, source, context).map_err(value_failure)?;
    crate::schema::owner_options::apply(&mut task_run, run, node_ref, context);
    let Some(record) = run.nodes.get_mut(&node_ref) else { return Ok(()) };
    if let Some(NodeType::Task(task)) = record.node_run.as_mut().and_then(|node_run| node_run.node_type.as_mut()) {
        task.task_run_id.clone_from(&task_run.id);
    }
    record.task_run = Some(task_run);
    record.task_state = Some(task_state);
    task_rescue::take_replayed_key(run, node_ref);
    let name = task_def.id.as_ref().map_or("", |id| &id.name);
    if let Some(result) = supplied_result::take(run, node_ref, name, context) {
        succeed_with(run, at, result, context);
        return Ok(());
    }
    task_expiry::start(run, node_ref, context);
    schedule_attempt(run, at, context);
    Ok(())
}

/// Stands for the worker in an attempt whose result a rescue has supplied (03/E-2231).
const SUPPLYING_WORKER: &str = "rescue";

/// Gives a new TaskRun an attempt that has succeeded.
fn succeed_with(run: &mut Run, at: TaskRunRef, result: pb::VariableValue, context: &Context<'_>) {
    run.add_grown_bytes(prost::Message::encoded_len(&result));
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let now = Some(timestamp(context.now_ms));
    task_run.attempts.push(pb::TaskAttempt {
        status: TaskStatus::TaskSuccess as i32,
        task_worker_id: SUPPLYING_WORKER.to_owned(),
        schedule_time: now,
        start_time: now,
        end_time: now,
        masked_value: is_masked(state),
        result: Some(task_attempt::Result::Output(result)),
        ..pb::TaskAttempt::default()
    });
    task_run.set_status(TaskStatus::TaskSuccess);
    size_limit::enforce(task_run, 0, context.machine_version);
}

/// Creates a TaskRun with evaluated inputs and without attempts.
///
/// # Errors
/// An input cannot be evaluated, the number of inputs does not fit the TaskDef, or the TaskRun would be too large.
pub(super) fn new_task_run(
    run: &mut Run,
    at: TaskRunRef,
    node: &pb::TaskNode,
    task_def: &pb::TaskDef,
    source: TaskRunSource,
    context: &Context<'_>,
) -> Result<(pb::TaskRun, internal::TaskState), VarSubError> {
    let timeout = if node.timeout_seconds == 0 { TIMEOUT_SECONDS_DEFAULT } else { node.timeout_seconds };
    let task_run = pb::TaskRun {
        id: Some(pb::TaskRunId {
            wf_run_id: Some(run.id()),
            task_guid: run.with_generation(at.guid(run.guid_suffix(), context.copy)),
        }),
        task_def_id: task_def.id.clone(),
        input_variables: inputs(run, at.node_run, node, task_def, context)?,
        source: Some(pb::TaskRunSource {
            task_run_source: Some(source),
            wf_spec_id: Some(run.spec_of(at.node_run.thread).id.clone()),
        }),
        scheduled_at: Some(timestamp(context.now_ms)),
        timeout_seconds: timeout,
        total_attempts: node.retries.saturating_add(1),
        exponential_backoff: node
            .exponential_backoff
            .map(|it| super::old_logs::known_policy(it, context.machine_version)),
        ..pb::TaskRun::default()
    };
    let bytes = prost::Message::encoded_len(&task_run);
    size_limit::check_inputs(&task_run, bytes, context.machine_version)?;
    run.add_grown_bytes(bytes);
    let masks_output = run.has_python_rules(at.node_run.thread, context.machine_version)
        && task_def_name(&task_run).ends_with(COMPUTING_TASK)
        && task_run
            .input_variables
            .iter()
            .any(|it| it.masked || it.value.as_ref().is_some_and(mask::has_masked_fields));
    let masks_output = masks_output
        || masking::is_marked(run, at.node_run)
        || masking::is_masked_by_inputs(run, &task_run, context.definitions, context.machine_version);
    // The workflow's own code has no effects, and how often it is executed depends on timing.
    let call_key = match task_def_name(&task_run).ends_with(COMPUTING_TASK) {
        true => Vec::new(),
        false => call_keys::next_key(run, CallDigest::of_task(&task_run), context.machine_version),
    };
    let return_type = task_def.return_type.clone();
    let attempt_options = attempt_options(run, node, context.machine_version);
    Ok((task_run, internal::TaskState { return_type, masks_output, call_key, attempt_options, ..Default::default() }))
}

/// Returns the options of a call that concern its worker (04/E-7610). Unreadable options count as none.
fn attempt_options(run: &mut Run, node: &pb::TaskNode, version: MachineVersion) -> Option<Box<AttemptOptions>> {
    if node.attempt_options.is_empty() || version.is_before(ATTEMPT_OPTIONS) {
        return None;
    }
    run.add_grown_bytes(node.attempt_options.len());
    prost::Message::decode(node.attempt_options.as_slice()).ok().map(Box::new)
}

/// Returns the TaskDef of a node, if the run may schedule it (04/TW-78).
pub(crate) fn task_def(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::TaskNode,
    context: &Context<'_>,
) -> Result<std::sync::Arc<pb::TaskDef>, pb::Failure> {
    let task_def = find_task_def(run, node_ref, node, context)?;
    if context.machine_version.is_at_least(STEP_QUEUES)
        && step_queues::is_foreign_step(&task_def, run.spec_of(node_ref.thread))
    {
        let name = task_def.id.as_ref().map_or("", |id| &id.name);
        let message =
            format!("The TaskDef {name} is a built-in step, which only its own Python workflow can schedule.");
        return Err(failure::technical("TASK_ERROR", message));
    }
    Ok(task_def)
}

fn find_task_def(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::TaskNode,
    context: &Context<'_>,
) -> Result<std::sync::Arc<pb::TaskDef>, pb::Failure> {
    match &node.task_to_execute {
        Some(TaskToExecute::TaskDefId(id)) => context.definitions.task_def(&run.tenant, &id.name).ok_or_else(|| {
            failure::technical("TASK_ERROR", format!("Appears that TaskDef was deleted! (TaskDef {})", id.name))
        }),
        Some(TaskToExecute::DynamicTask(assignment)) => {
            let scope = RunScope::of(run, node_ref.thread, context);
            let unknown = |message: String| failure::technical("VAR_SUB_ERROR", message);
            let name = value::resolve::resolve(assignment, &scope)
                .and_then(|name| value::convert::cast(name, pb::VariableType::Str))
                .map_err(|error| {
                    unknown(format!("The name of the dynamic task cannot be evaluated: {}", error.message))
                })?;
            let Some(pb::variable_value::Value::Str(name)) = name.value else {
                return Err(unknown("The name of the dynamic task is NULL.".to_owned()));
            };
            context
                .definitions
                .task_def(&run.tenant, &name)
                .ok_or_else(|| unknown(format!("The dynamic task refers to nonexistent TaskDef {name}.")))
        }
        None => Err(failure::technical("VAR_SUB_ERROR", "The TASK node names no task.")),
    }
}

pub(crate) fn inputs(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::TaskNode,
    task_def: &pb::TaskDef,
    context: &Context<'_>,
) -> Result<Vec<pb::VarNameAndVal>, VarSubError> {
    let (assignments, binding) = calls::split(&node.variables);
    let (given, expected) = (assignments.len(), task_def.input_vars.len());
    let omits_optional = || (crate::check::required_inputs(&task_def.input_vars)..expected).contains(&given);
    if given != expected && !(context.machine_version.is_at_least(OMITTED_INPUTS) && omits_optional()) {
        return Err(VarSubError::new(format!("The TASK node gives {given} inputs, its TaskDef has {expected}.")));
    }
    let scope = RunScope::of(run, node_ref.thread, context);
    let mut inputs = Vec::with_capacity(node.variables.len());
    for (assignment, definition) in assignments.iter().zip(&task_def.input_vars) {
        let declared = value::types::var_def_type(definition);
        let input = scope
            .track(|| {
                let names = (task_def.id.as_ref().map_or("", |id| id.name.as_str()), definition.name.as_str());
                let given = value::resolve::resolve(assignment, &scope)?;
                let given = crate::schema::entrances::task_input(run, names, given, &declared, context);
                value::ingress::task_input(&declared, given.map_err(VarSubError::new)?, &scope)
            })
            .map_err(|error| VarSubError::new(format!("Input variable {}: {}", definition.name, error.message)))?;
        inputs.push(pb::VarNameAndVal {
            var_name: definition.name.clone(),
            value: Some(input.value),
            masked: declared.masked || input.is_masked && context.machine_version.is_at_least(DERIVED_INPUT_MASKS),
        });
    }
    let evaluate = |assignment| value::ingress::accept_untyped(value::resolve::resolve(assignment, &scope)?, &scope);
    let binding = scope.track(|| binding.map_or(Ok(value::NULL), evaluate))?;
    calls::add_binding(&mut inputs, binding.value, binding.is_masked);
    Ok(inputs)
}

/// Appends a SCHEDULED attempt, or changes a PENDING attempt to SCHEDULED, and appends the attempt to its task queue
/// (04/TW-20). In a stopped thread, the attempt is PENDING instead (04/TW-15a).
pub fn schedule_attempt(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    schedule_attempt_at(run, at, QueueEnd::Back, context);
}

/// Where an attempt enters its queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum QueueEnd {
    /// Before the waiting attempts.
    Front,
    /// Behind the waiting attempts.
    Back,
}

/// Does what [`schedule_attempt`] does, at either end of the queue.
pub fn schedule_attempt_at(run: &mut Run, at: TaskRunRef, end: QueueEnd, context: &mut Context<'_>) {
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let is_corrected = state.corrected.is_some();
    if task_run.status() != TaskStatus::TaskPending {
        push_pending_attempt(task_run);
    }
    if withdrawal::is_withheld(run, at, context.machine_version) {
        return;
    }
    if is_corrected && corrected_inputs::apply(run, at, context).is_err() {
        return fail_for_inputs(run, at, context);
    }
    let tenant = run.tenant.clone();
    let id = run.id();
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    if let Some(attempt) = task_run.attempts.last_mut() {
        attempt.set_status(TaskStatus::TaskScheduled);
        attempt.schedule_time = Some(timestamp(context.now_ms));
        attempt.result = None;
        // Readers learn from it that the checkpoints of the open attempt are masked.
        attempt.masked_value |= is_masked(state) && context.machine_version.is_at_least(FOLLOWED_MASKS);
    }
    state.misfit_key.clear();
    task_run.set_status(TaskStatus::TaskScheduled);
    let name = task_def_name(task_run).to_owned();
    state.has_workflow_queue = name == COMPUTING_TASK && context.machine_version.is_at_least(STEP_QUEUES);
    metric_events::record_scheduled(task_run, &tenant, context);
    if !context.definitions.limits().is_empty() {
        return limits::attempt::schedule(run, at, &name, end, context);
    }
    state.limits = None;
    if end == QueueEnd::Front {
        return unclaim_task::return_to_front(run, at, context);
    }
    let entry = queue_entry(id, at, &task_run.attempts, state);
    state.queue_sequence =
        context.queues.push(&tenant, &step_queues::of_attempt(task_run, state), entry, context.writes);
}

/// Ends a TaskRun whose corrected inputs cannot be evaluated. The error has no details, because they could quote a
/// masked value.
fn fail_for_inputs(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let message = "They cannot be evaluated with the corrected value of a variable.";
    end_unstarted(run, at, (TaskStatus::TaskInputVarSubError, pb::LhErrorType::VarSubError), message, context);
}

/// Ends a TaskRun with an error of its last attempt, which no worker has.
pub(super) fn end_unstarted(
    run: &mut Run,
    at: TaskRunRef,
    (status, kind): (TaskStatus, pb::LhErrorType),
    message: &str,
    context: &mut Context<'_>,
) {
    let Some((task_run, _)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    task_run.set_status(status);
    if let Some(attempt) = task_run.attempts.last_mut() {
        let error = pb::LhTaskError { r#type: kind as i32, message: message.to_owned() };
        attempt.set_status(status);
        attempt.end_time = Some(timestamp(context.now_ms));
        attempt.result = Some(task_attempt::Result::Error(error));
    }
    metric_events::record_ended(run, at, true, context);
}

/// Returns the name of the TaskDef of a TaskRun.
pub fn task_def_name(task_run: &pb::TaskRun) -> &str {
    task_run.task_def_id.as_ref().map_or("", |id| &id.name)
}

/// Returns the queue entry of the last attempt.
pub fn queue_entry(
    id: pb::WfRunId,
    at: TaskRunRef,
    attempts: &[pb::TaskAttempt],
    state: &internal::TaskState,
) -> internal::QueueEntry {
    let NodeRunRef { thread: thread_run_number, position } = at.node_run;
    internal::QueueEntry {
        wf_run_id: Some(id),
        thread_run_number,
        position,
        attempt_number: attempts.len() as i32 - 1,
        reminder: at.reminder,
        scheduled_ms: attempts.last().and_then(|last| last.schedule_time.as_ref()).map_or(0, run::milliseconds),
        is_void: false,
        order: state.limits.as_ref().and_then(|limits| limits.order).map(Box::new),
    }
}

/// Handles the end of an attempt: another attempt follows if the status is retriable and attempts remain (04/TW-55,
/// TW-56).
pub fn end_attempt(run: &mut Run, at: TaskRunRef, advice: RetryAdvice, context: &mut Context<'_>) {
    let is_retried = retry(run, at, advice, context);
    metric_events::record_ended(run, at, !is_retried, context);
}

/// Maximum number of a task's attempts that workers can hand back without using up a retry. Each needs space in the
/// record of the TaskRun, and a worker that always stops during the task must not repeat it for ever.
const RETURNED_ATTEMPTS_MAX: usize = 100;

/// Returns whether a stopping worker has handed the attempt back unfinished. A worker says so with an INTERNAL_ERROR,
/// which it never reports for an error of the task itself (04/TW-55a).
fn is_returned(attempt: &pb::TaskAttempt) -> bool {
    let Some(task_attempt::Result::Error(error)) = &attempt.result else { return false };
    attempt.status() == TaskStatus::TaskFailed && error.r#type() == pb::LhErrorType::InternalError
}

/// Gives back the permits of the attempt that has ended, and schedules or prepares the next attempt. The result is
/// false if there is no next attempt.
///
/// An attempt that was handed back (`is_returned`) is repeated without a backoff. It raises `total_attempts`, so that
/// it uses up no retry, and it does not lengthen later backoffs.
fn retry(run: &mut Run, at: TaskRunRef, advice: RetryAdvice, context: &mut Context<'_>) -> bool {
    let tenant = run.tenant.clone();
    let is_given_up = run::activation::gives_up(run, at);
    let Some((task_run, state)) = run.task_mut(at) else { return false };
    if state.limits.is_some() {
        let messages = limits::permits::return_messages(task_run, state, at, 0);
        limits::permits::send(&tenant, messages, context.slots, context.effects);
    }
    if is_given_up || state.has_hung {
        return false;
    }
    let mut returned = 0;
    if context.machine_version.is_at_least(HANDED_BACK_TASKS) {
        returned = task_run.attempts.iter().filter(|attempt| is_returned(attempt)).count();
        if returned <= RETURNED_ATTEMPTS_MAX && task_run.attempts.last().is_some_and(is_returned) {
            task_run.total_attempts = task_run.total_attempts.saturating_add(1);
            push_pending_attempt(task_run);
            if at.reminder.is_some() || !is_in_stopped_thread(run, at) {
                schedule_attempt(run, at, context);
            }
            return true;
        }
    }
    if task_run.status() != TaskStatus::TaskTimeout {
        state.losses_in_a_row = 0;
    }
    let retriable = matches!(task_run.status(), TaskStatus::TaskFailed | TaskStatus::TaskTimeout);
    let ended = task_run.attempts.len();
    if !retriable || ended as i64 >= i64::from(task_run.total_attempts) {
        return false;
    }
    match task_backoff::retry_time(task_run, ended - returned.min(RETURNED_ATTEMPTS_MAX), advice, context.now_ms) {
        RetryTime::Never => return false,
        RetryTime::Now => schedule_attempt(run, at, context),
        RetryTime::At(due_ms) => {
            push_pending_attempt(task_run);
            add_retry_deadline(run, at, due_ms, context);
            withdrawal::enforce(run, at, context);
        }
    }
    true
}

/// Sets the deadline at which the last attempt, which is PENDING, is scheduled.
pub fn add_retry_deadline(run: &mut Run, at: TaskRunRef, due_ms: i64, context: &Context<'_>) {
    let attempt_number = run.task(at).map_or(0, |task_run| task_run.attempts.len() as i32 - 1);
    let delay_ms = context.machine_version.is_at_least(RETRY_OPTIONS).then(|| due_ms.saturating_sub(context.now_ms));
    let kind = deadline::Kind::TaskRetry(deadline::TaskRetry { attempt_number, reminder: at.reminder, delay_ms });
    run::waits::deadline::add(run, at.node_run, due_ms, kind);
}

/// Appends an attempt that is scheduled later.
pub(crate) fn push_pending_attempt(task_run: &mut pb::TaskRun) {
    // `push` alone would allocate capacity for four, but most tasks have one attempt.
    task_run.attempts.reserve_exact(1);
    let mut pending = pb::TaskAttempt::default();
    pending.set_status(TaskStatus::TaskPending);
    task_run.attempts.push(pending);
    task_run.set_status(TaskStatus::TaskPending);
}

fn is_in_stopped_thread(run: &Run, at: TaskRunRef) -> bool {
    run.thread(at.node_run.thread).is_some_and(|thread| run::halt::is_stopped(thread, &|number| run.thread(number)))
}

/// Returns whether the next attempt waits until its stopped thread resumes: it is PENDING, and no retry is due
/// (04/TW-55b).
pub fn is_suspended(run: &Run, at: TaskRunRef) -> bool {
    run.task(at).is_some_and(|task_run| task_run.status() == TaskStatus::TaskPending)
        && !run.deadlines.iter().any(|deadline| is_retry_of(deadline, at))
}

/// Returns whether a deadline is that of the next attempt of a TaskRun.
pub fn is_retry_of(deadline: &internal::Deadline, at: TaskRunRef) -> bool {
    NodeRunRef::new(deadline.thread_run_number, deadline.position) == at.node_run
        && matches!(&deadline.kind, Some(deadline::Kind::TaskRetry(retry)) if retry.reminder == at.reminder)
}

/// Checks the TaskRun's last attempt (03/E-411, 04/TW-57).
pub(super) fn progress(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> NodeProgress {
    let Some(task_run) = run.nodes.get(&node_ref).and_then(|record| record.task_run.as_ref()) else {
        return NodeProgress::Waiting;
    };
    let Some(attempt) = task_run.attempts.last() else { return NodeProgress::Waiting };
    let output = || match &attempt.result {
        Some(task_attempt::Result::Output(output)) => Some(output.clone()),
        _ => None,
    };
    match attempt.status() {
        TaskStatus::TaskScheduled | TaskStatus::TaskRunning | TaskStatus::TaskPending => NodeProgress::Waiting,
        TaskStatus::TaskSuccess => NodeProgress::Finished { output: output(), end_ms: context.now_ms },
        status => NodeProgress::Failed(final_failure(status, attempt, context.machine_version)),
    }
}

/// Start of the message of a task's failure.
pub(crate) const TASK_FAILED: &str = "Task execution failed";

pub(crate) fn final_failure(status: TaskStatus, attempt: &pb::TaskAttempt, version: MachineVersion) -> pb::Failure {
    let (name, text) = match status {
        TaskStatus::TaskTimeout => ("TIMEOUT", "Task timed out"),
        TaskStatus::TaskOutputSerdeError => ("VAR_MUTATION_ERROR", "Failed serializing or deserializing Task Output"),
        TaskStatus::TaskInputVarSubError => ("VAR_SUB_ERROR", "Failed calculating Task Input Variables"),
        TaskStatus::TaskException => {
            return match &attempt.result {
                Some(task_attempt::Result::Exception(exception)) => pb::Failure {
                    failure_name: exception.name.clone(),
                    message: truncate_message(&exception.message),
                    content: Some(exception.content.clone().unwrap_or_default()),
                    ..pb::Failure::default()
                },
                _ => failure::technical("TASK_FAILURE", "Task threw an exception without content"),
            };
        }
        _ => ("TASK_FAILURE", TASK_FAILED),
    };
    let detail = match &attempt.result {
        Some(task_attempt::Result::Error(error)) => error_text::reason(&error.message, version),
        _ => String::new(),
    };
    let message = if detail.is_empty() { text.to_owned() } else { format!("{text}: {}", truncate_message(&detail)) };
    failure::technical(name, message)
}

/// Maximum length of a worker's error message in a failure, in bytes. The failure is part of its NodeRun and of each
/// ThreadRun of a WfRun, which is one object.
const FAILURE_BYTES_MAX: usize = 8 << 10;

/// Truncates a text for a failure.
pub(crate) fn truncate_message(words: &str) -> String {
    truncate_middle(words, FAILURE_BYTES_MAX).unwrap_or_else(|| words.to_owned())
}

/// Returns the task that a worker gets for a claimed attempt. It has the real values, also of masked inputs
/// (04/TW-35, TW-61).
pub fn scheduled_task(task_run: &pb::TaskRun) -> pb::ScheduledTask {
    let attempt = task_run.attempts.last();
    pb::ScheduledTask {
        task_run_id: task_run.id.clone(),
        task_def_id: task_run.task_def_id.clone(),
        attempt_number: task_run.attempts.len() as i32 - 1,
        variables: task_run.input_variables.clone(),
        created_at: attempt.and_then(|attempt| attempt.schedule_time),
        source: task_run.source.clone(),
        total_observed_checkpoints: task_run.total_checkpoints,
        ..pb::ScheduledTask::default()
    }
}

/// Returns whether the output of the task is masked.
pub fn is_masked(state: &internal::TaskState) -> bool {
    let declared = state.return_type.as_ref().and_then(|returns| returns.return_type.as_ref());
    state.masks_output || declared.is_some_and(|declared| declared.masked)
}

/// Returns the TaskRun as clients see it (04/TW-60).
pub fn masked_task_run(mut task_run: pb::TaskRun) -> pb::TaskRun {
    for input in &mut task_run.input_variables {
        match &mut input.value {
            Some(value) if input.masked => *value = mask::mask_value(),
            Some(value) => mask::mask_structs(value),
            None => {}
        }
    }
    for attempt in &mut task_run.attempts {
        match &mut attempt.result {
            Some(task_attempt::Result::Output(output)) if attempt.masked_value => *output = mask::mask_value(),
            Some(task_attempt::Result::Output(output)) => mask::mask_structs(output),
            Some(task_attempt::Result::Exception(raised)) => raised.content.iter_mut().for_each(mask::mask_structs),
            _ => {}
        }
    }
    task_run
}

/// Ends the TaskRun of a cancelled node, whose last attempt was withdrawn (03/E-1007).
pub(crate) fn end_withdrawn(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    end_unstarted(run, at, (TaskStatus::TaskFailed, pb::LhErrorType::TaskError), "The step was cancelled.", context);
}
