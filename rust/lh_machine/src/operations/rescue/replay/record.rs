//! Describes the input, the corrections and the NodeRuns of a run for the worker that replays it (03/E-3002).
//!
//! The worker executes new code, and looks up each of its calls in this *record* of the run. A task `charge(119)` that
//! has returned a receipt, for example, becomes a `RecordedStep` with the target `charge`, the input 119 and the
//! receipt as its outcome. Nothing is stored for the record: each step is derived from a NodeRun when the worker reads
//! it, page by page. Masked values are only flagged, because the code needs their content.

use crate::{
    MachineVersion,
    admin::{ActivationVariable, RecordedStep, StateCursor, TaskKey, operation_outcome, recorded_step::Kind},
    extensions::RAISE,
    internal::NodeRecord,
    node::task,
    operations::{
        cancel::cancellation::CANCELLED,
        migrate,
        rerun::resumable_rerun,
        rescue::{cancelled_children, targets, task_rescue},
    },
    pb::{self, LhStatus, TaskStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run, VariableRef,
        activation::{outcomes, unfinished_events},
        history, is_terminal, milliseconds,
        task_run_ref::is_open,
        waits::events,
    },
    state::Definitions,
    value::mask,
};

fn variable(name: &str, value: Option<&pb::VariableValue>, is_masked: bool) -> ActivationVariable {
    let is_partly_masked = !is_masked && value.is_some_and(mask::has_noted_secrets);
    let is_masked = is_masked || value.is_some_and(mask::has_masked_fields);
    ActivationVariable {
        name: name.to_owned(),
        value: value.cloned(),
        is_masked,
        is_partly_masked,
        ..Default::default()
    }
}

/// Returns the steps that describe the input and the corrections. The first step has no value, and only says that the
/// input is known. Each other step has one value, so that a page can end between any two values.
pub fn variables(run: &Run) -> Vec<RecordedStep> {
    let step = |kind: Kind, name: &str, value| {
        let is_masked = run.variables.get(&VariableRef::new(0, name)).is_some_and(|stored| stored.masked);
        RecordedStep { kind: kind as i32, inputs: vec![variable(name, value, is_masked)], ..Default::default() }
    };
    let inputs = history::inputs::variables_at_start(run);
    let beginning = inputs.iter().map(|_| RecordedStep { kind: Kind::Input as i32, ..Default::default() });
    let given =
        inputs.iter().flatten().filter(|input| input.value.iter().any(|it| *it != pb::VariableValue::default()));
    let given = given.filter_map(|input| Some(step(Kind::Input, &input.id.as_ref()?.name, input.value.as_ref())));
    let changes = run.history.changes.iter().filter(|change| change.value.is_some() && change.thread_run_number == 0);
    let corrections = changes.map(|change| RecordedStep {
        arrival: change.arrivals,
        began_ms: change.time_ms,
        // For a correction, `is_running` says that it has reached a task that no worker had yet.
        is_running: change.tasks.iter().any(|task| !task.was_running),
        ..step(Kind::Correction, &change.name, change.value.as_ref())
    });
    beginning.chain(given).chain(corrections).collect()
}

/// Describes a NodeRun that is in memory, with the outcome that a workflow would get from it. Returns `None` if a
/// replay has no use for the NodeRun, such as an ENTRYPOINT.
pub fn step(run: &Run, at: NodeRunRef, definitions: &Definitions) -> Option<RecordedStep> {
    let record = run.nodes.get(&at)?;
    let node_run = record.node_run.as_ref()?;
    let is_unhandled = node_run.failures.last().is_some_and(|failure| !failure.was_properly_handled);
    let is_last = run.current_node_ref(at.thread) == Some(at);
    let is_handled_above = || run.thread(0).is_some_and(|main| main.handled_failed_children.contains(&at.thread));
    // `is_origin` marks the step at which the run's failure began. A *cause* is a failure that a rescue would retry.
    let is_origin = run.is_terminal() && targets::failed_node(run, 0) == Some(at);
    let mut step = RecordedStep {
        arrival: history::arrival(at, record),
        began_ms: node_run.arrival_time.as_ref().map_or(0, milliseconds),
        ended_ms: node_run.end_time.as_ref().map_or(0, milliseconds),
        outcome_order: record.operation.as_ref().map_or(0, |operation| operation.outcome_order),
        arguments: record.step.as_ref().map(|step| step.arguments.clone()).unwrap_or_default(),
        is_open: is_last && !is_terminal(node_run.status()),
        is_cause: is_origin || is_unhandled && is_last && !is_handled_above(),
        is_unhandled,
        ..Default::default()
    };
    let mut failure = node_run.failures.first().cloned();
    let kind = describe(&mut step, &mut failure, run, record)?;
    step.set_kind(kind);
    let pending = match &failure {
        Some(failure) if failure.failure_name == CANCELLED && (record.is_abandoned || step.outcome_order == 0) => {
            outcomes::failed(run, at, failure, operation_outcome::Kind::Cancelled)
        }
        Some(failure) => outcomes::failed(run, at, failure, operation_outcome::Kind::Failed),
        None => outcomes::finished(run, at, migrate::output_of(run, record), definitions),
    };
    let outcome = step.outcome.insert(pending.outcome?);
    outcome.event = unfinished_events::of_node(run, at).unwrap_or_default();
    Some(step)
}

/// Fills in the fields of a step that depend on the kind of its node, and returns that kind. `failure` is updated if
/// the task or the child run has ended in another way than the NodeRun shows.
fn describe(
    step: &mut RecordedStep,
    failure: &mut Option<pb::Failure>,
    run: &Run,
    record: &NodeRecord,
) -> Option<Kind> {
    let node_run = record.node_run.as_ref()?;
    Some(match node_run.node_type.as_ref()? {
        NodeType::Task(_) if record.activation.is_some() => {
            describe_activation(step, record)?;
            Kind::Activation
        }
        NodeType::Task(_) => {
            describe_task(step, failure, record);
            let mut attempts = record.task_run.iter().flat_map(|task_run| &task_run.attempts);
            let has_output =
                attempts.any(|attempt| matches!(attempt.result, Some(pb::task_attempt::Result::Output(_))));
            step.has_late_result = failure.is_some() && has_output;
            // A failed run does not begin a pending attempt, so the task is not running, and a fix can still replace
            // it.
            let is_pending = record.task_run.iter().any(|task_run| task_run.status() == TaskStatus::TaskPending);
            if is_pending && !has_output && run.wf_run.status() == LhStatus::Error {
                step.is_running = false;
            }
            Kind::Task
        }
        NodeType::RunChildWf(started) => {
            step.target = started.wf_spec_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
            step.inputs = started.inputs.iter().map(|(name, value)| variable(name, Some(value), false)).collect();
            step.child.clone_from(&started.child_wf_run_id);
            Kind::Start
        }
        NodeType::WaitForChildWf(wait) => {
            describe_child(step, failure, run, wait.child_wf_run_id.as_ref()?);
            Kind::Child
        }
        NodeType::Sleep(sleep) => {
            step.due_ms = sleep.maturation_time.as_ref().map_or(0, milliseconds);
            Kind::Timer
        }
        NodeType::ExternalEvent(waiting) => {
            step.target.clone_from(&waiting.external_event_def_id.as_ref()?.name);
            let claimed = waiting.external_event_id.as_ref().map(events::names);
            step.is_lost = claimed.is_some_and(|(name, guid)| run.events.external(&name, &guid).is_none());
            Kind::Event
        }
        NodeType::ThrowEvent(_) => Kind::Message,
        NodeType::UserTask(_) => Kind::Form,
        NodeType::Exit(_) if node_run.node_name == RAISE => Kind::Raise,
        _ => return None,
    })
}

/// Adds the state and the recorded values of an activation, and which outcomes it had received. Returns `None` for an
/// activation that has stored no state.
fn describe_activation(step: &mut RecordedStep, record: &NodeRecord) -> Option<()> {
    let activation = record.activation.as_deref().filter(|activation| !activation.state.is_empty())?;
    step.began_ms = milliseconds(record.task_run.as_ref()?.attempts.last()?.start_time.as_ref()?);
    step.state.clone_from(&activation.state);
    step.tape.clone_from(&activation.tape);
    step.is_migration = activation.is_migration;
    if let Some(decision) = resumable_rerun::decisions(record).next().filter(|decision| !decision.is_partial) {
        let waiting = decision.left.iter().flat_map(|left| left.inbox.iter().chain(&left.postponed));
        step.delivered = Some(decision.outcomes);
        for outcome in waiting.flat_map(|pending| &pending.outcome) {
            let (thread_run_number, position) = (outcome.thread_run_number, outcome.position);
            step.waiting.push(StateCursor { thread_run_number, position, part: 0 });
        }
    }
    Some(())
}

/// Adds the name, the inputs and the idempotency key of a task. A task may have ended after its thread was halted or
/// had left the node. Its work was done all the same, so the step then has the end of the task, and not that of the
/// NodeRun.
fn describe_task(step: &mut RecordedStep, failure: &mut Option<pb::Failure>, record: &NodeRecord) {
    let Some(task_run) = &record.task_run else { return };
    step.target = task::task_def_name(task_run).to_owned();
    let inputs = task_run.input_variables.iter();
    step.inputs = inputs.map(|input| variable(&input.var_name, input.value.as_ref(), input.masked)).collect();
    step.is_running = is_open(task_run.status()) && (step.is_open || task_run.status() == TaskStatus::TaskRunning);
    let has_succeeded = task_run.status() == TaskStatus::TaskSuccess;
    let replaced = task_rescue::replaced_by_retry(record);
    step.key = Some(TaskKey { call_digest: task_rescue::call_digest(task_run), replaced });
    let is_left = failure.as_ref().is_some_and(|failure| failure.failure_name == CANCELLED);
    let has_later_end = step.is_open && !step.is_running || is_left && has_succeeded;
    if let Some(attempt) = task_run.attempts.last().filter(|_| has_later_end) {
        step.ended_ms = attempt.end_time.as_ref().map_or(step.began_ms, milliseconds);
        *failure = (!has_succeeded).then(|| task::final_failure(attempt.status(), attempt, MachineVersion::CURRENT));
    }
}

/// Adds what the run knows of a child run. The child `is_final` if no rescue of this run can continue it: it has not
/// completed and belongs to the run from which this rerun was started, or it was cancelled for good.
fn describe_child(step: &mut RecordedStep, failure: &mut Option<pb::Failure>, run: &Run, id: &pb::WfRunId) {
    step.child = Some(id.clone());
    let Some(child) = history::child_result(run, id) else { return step.is_lost = true };
    let is_cancelled = child.failure.as_ref().is_some_and(|failure| failure.failure_name == CANCELLED);
    step.wraps_error = child.original.as_ref().is_some_and(|original| original.wraps_error);
    // A child whose parent is another run was inherited from the run that this rerun was started from.
    let is_of_origin = id.parent_wf_run_id.as_deref() != run.wf_run.id.as_ref();
    step.is_final = child.status() != LhStatus::Completed && is_of_origin
        || is_cancelled && !(run.is_terminal() && cancelled_children::is_listed(run, &id.id));
    if step.is_open && child.status() == LhStatus::Error {
        step.ended_ms = run.advanced_ms;
        failure.clone_from(&child.failure);
    }
}
