//! Lets the worker of a task execute the activation that follows it, and report both together (03/E-1180 to E-1182).
//!
//! Each `await` normally costs two round trips to a worker: one for the task, and one for the activation that gets its
//! result. But the server can often predict the request of that activation, except for the result itself. It sends this
//! *preview* with the task. The worker adds the task's result, executes the *early activation*, and reports its result
//! together with the request that it has assumed.
//!
//! The server handles the task's report as usual, which schedules the real activation. If the real request equals the
//! assumed request, the activation is claimed and reported in the same command. Otherwise, as when an event has arrived
//! meanwhile, the early result is ignored, so a wrong prediction never changes what the run does.

use prost::Message;

use super::{SPARE_BRANCH, affinity, is_awaited, is_drawn_only, node_ref_of, outcomes, packed_result, request};
use crate::{
    Effects, MachineVersion, Stamp, State,
    admin::{ActivationRequest, EarlyActivation, OperationOutcome, operation_outcome::Kind},
    command::CommandBehavior,
    extensions::ACTIVATION_NODE,
    mutants::{self, Mutant},
    next_tasks,
    node::task,
    operations::migrate::whole,
    pb::{self, TaskStatus, node::Node, variable_assignment::Source},
    run::{NodeRunRef, Run, TaskRunRef, timestamp},
    state::{Definitions, metric_windows::record},
    step_queues, trace,
    value::{self, ingress},
    version::{EARLY_JOINS, LONG_TEXTS},
};

/// Maximum number of branches of a run that gets previews. With more branches, it is cheaper to give many outcomes to
/// one activation.
pub(super) const BRANCHES_MAX: usize = 9;

/// Maximum size of the request in a preview, in bytes. A preview is kept small because the worker may never use it.
const PREVIEW_BYTES_MAX: usize = 32 << 10;

/// Minimum timeout of a task that gets a preview, in seconds, because the task's report waits for the early activation.
const TIMEOUT_SECONDS_MIN: i32 = 5;

/// Maximum difference between the time of an early activation and that of its report, in milliseconds.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 5_000;

/// Returns the preview for a claimed task: the activation that would follow if the task succeeded now. Returns `None`
/// if anything else is under way in the run, or if a shortcut may follow the task.
///
/// The task's outcome in the preview has no value. The rows are left out if the claiming `worker` has written them, and
/// so probably still has them.
pub fn preview(
    run: &Run,
    node_ref: NodeRunRef,
    worker: &str,
    stamp: &Stamp,
    definitions: &Definitions,
) -> Option<pb::ScheduledTask> {
    let activations = run.history.activations.as_deref().filter(|_| is_awaited(run, node_ref))?;
    let has_shortcuts = run.node_of(node_ref)?.outgoing_edges.iter().any(|edge| !is_drawn_only(edge));
    let is_quiet = activations.current.is_none()
        && activations.inbox.is_empty()
        && activations.failure.is_none()
        && !activations.is_rescued
        && !activations.threads.contains_key(&SPARE_BRANCH)
        && run.history.cancellation.is_none()
        && whole::pending(run).is_none();
    if !is_quiet || activations.threads.len() > BRANCHES_MAX || has_shortcuts && outcomes::may_continue(run, node_ref) {
        return None;
    }
    let record = run.nodes.get(&node_ref)?;
    let (task_run, task_state) = (record.task_run.as_ref()?, record.task_state.as_ref()?);
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, ACTIVATION_NODE)?;
    let (Some(Node::Task(task_node)), Some(name)) = (&node.node, next_tasks::task_def(node)) else { return None };
    let Some(Source::LiteralValue(header)) = &task_node.variables.first()?.source else { return None };
    // An early activation bypasses its queue, and would thus also bypass a limit on the TaskDef of activations.
    if task_run.timeout_seconds < TIMEOUT_SECONDS_MIN || is_limited(run, name, definitions) {
        return None;
    }
    let mut request =
        request::without_changes(run, activations, node_ref.thread, (stamp.now_ms, MachineVersion::from_stamp(stamp)));
    let is_masked = task::is_masked(task_state);
    request.outcomes.push(OperationOutcome { is_masked, ..outcomes::outcome(run, node_ref, Kind::Finished) });
    match &activations.state {
        Some(state) if affinity::holder(run) == Some(worker) => request.older = Some(request::cursor_at(state)),
        state => request::add_changes(&mut request, run, state.as_ref()),
    }
    if request.variables.len() < activations.written.len() || request.encoded_len() > PREVIEW_BYTES_MAX {
        return None;
    }
    request.key.clone_from(&run.history.key);
    request.given_key.clone_from(&run.history.given_key);
    request.accepts_small_joins = MachineVersion::from_stamp(stamp).is_at_least(EARLY_JOINS);
    request.accepts_long_texts = MachineVersion::from_stamp(stamp).is_at_least(LONG_TEXTS);
    let header = pb::VarNameAndVal { value: Some(header.clone()), ..Default::default() };
    let mut preview = pb::ScheduledTask {
        task_run_id: Some(pb::TaskRunId { wf_run_id: Some(run.id()), ..Default::default() }),
        task_def_id: Some(pb::TaskDefId { name: name.to_owned() }),
        variables: vec![header, request::to_input(&request)],
        source: Some(pb::TaskRunSource { wf_spec_id: Some(run.spec.id.clone()), task_run_source: None }),
        ..Default::default()
    };
    trace::add_context(run, NodeRunRef::new(node_ref.thread, node_ref.position + 1), &mut preview);
    Some(preview)
}

fn is_limited(run: &Run, task_def: &str, definitions: &Definitions) -> bool {
    definitions.limits().of_attempt(&run.tenant, task_def, &run.spec.id.name).is_some()
}

/// Returns the early activation of a report, or `None` if it is absent or cannot be decoded.
pub fn of_report(report: &pb::ReportTaskRun) -> Option<EarlyActivation> {
    Some(report.early_activation.as_slice()).filter(|it| !it.is_empty()).and_then(|it| EarlyActivation::decode(it).ok())
}

/// Ends the joins of a run if a report has an early activation. The worker has already given the task's result to the
/// workflow, so the real activation must not wait for the rest of a join.
pub fn end_joins(run: &mut Run, report: &pb::ReportTaskRun, version: MachineVersion) {
    if !report.early_activation.is_empty()
        && version.is_at_least(EARLY_JOINS)
        && let Some(activations) = run.history.activations.as_deref_mut()
    {
        activations.joins = None;
    }
}

/// Claims and reports the activation that the report of the task at `reported` has just scheduled, using the early
/// result in that report. If the worker has assumed another request than the real one, the activation stays in its
/// queue.
pub fn take(
    state: &mut State,
    stamp: &Stamp,
    (run_key, reported): (&[u8], TaskRunRef),
    report: &pb::ReportTaskRun,
    effects: &mut Effects,
) {
    let Some(mut early) = of_report(report) else { return };
    let Some(run) = state.run(run_key) else { return };
    if super::blocked_tasks::children::blocks_early_activation(run, state, stamp) {
        return;
    }
    let Some((node_ref, request)) = confirm(run, (report, reported), &mut early, stamp, &state.definitions) else {
        return;
    };
    if let Some(packed) = early.packed_result.filter(|_| MachineVersion::from_stamp(stamp).is_at_least(LONG_TEXTS)) {
        let Some(result) = packed_result::unpack(&packed, packed_result::content_of_output(report)) else { return };
        early.result = result;
    }
    let Some(mut run) = state.take_run(run_key) else { return };
    let worker = run.task(reported).and_then(|task_run| task_run.attempts.last());
    let worker = worker.map(|it| (it.task_worker_id.clone(), it.task_worker_version.clone())).unwrap_or_default();
    let tenant = run.tenant.clone();
    let mut own = pb::ReportTaskRun::default();
    if let Some((task_run, task_state)) = run.task_mut(TaskRunRef::node(node_ref)) {
        let sequence = std::mem::take(&mut task_state.queue_sequence);
        state.remove_from_queue(&tenant, &step_queues::of_attempt(task_run, task_state), sequence);
        // The activation is claimed at once, so the metrics count 0 ms in the queue.
        record(&mut state.metrics.task(&tenant, &early.task_def_name).taskattempt_scheduled_to_running, 0);
        task_run.set_status(TaskStatus::TaskRunning);
        for attempt in &mut task_run.attempts {
            attempt.set_status(TaskStatus::TaskRunning);
            attempt.start_time = Some(timestamp(stamp.now_ms));
            (attempt.task_worker_id, attempt.task_worker_version) = worker.clone();
        }
        own.task_run_id.clone_from(&task_run.id);
    }
    request::record_delivery(&mut run, node_ref, &request);
    state.put_run(run);
    own.set_status(TaskStatus::TaskSuccess);
    own.result = Some(pb::report_task_run::Result::Output(value::of(pb::variable_value::Value::Bytes(early.result))));
    let outcome = own.apply(state, stamp, &tenant, effects);
    debug_assert!(outcome.is_ok(), "the attempt was just claimed");
}

/// Returns the NodeRun and the request of the run's queued activation, if the early activation can stand for it. The
/// request must equal the one that the worker has assumed, and its last outcome must be that of the reported task.
fn confirm(
    run: &Run,
    (report, reported): (&pb::ReportTaskRun, TaskRunRef),
    early: &mut EarlyActivation,
    stamp: &Stamp,
    definitions: &Definitions,
) -> Option<(NodeRunRef, ActivationRequest)> {
    let activations = run.history.activations.as_deref()?;
    let node_ref = node_ref_of(activations.current?);
    let record = run.nodes.get(&node_ref)?;
    let (task_run, task_state) = (record.task_run.as_ref()?, record.task_state.as_ref()?);
    let is_queued = task_run.status() == TaskStatus::TaskScheduled && task_state.queue_sequence != 0;
    let is_free = is_queued && task_run.attempts.len() == 1 && !is_limited(run, &early.task_def_name, definitions);
    if !is_free
        || task::task_def_name(task_run) != early.task_def_name
        || whole::pending(run).is_some()
        || activations.replay.is_some()
    {
        return None;
    }
    let mut assumed = early.request.take().filter(|it| it.now_ms.abs_diff(stamp.now_ms) <= CLOCK_DIFFERENCE_MS_MAX)?;
    // Only workers read these fields, and replicas of earlier releases do not compare them.
    assumed.key.clear();
    assumed.given_key.clear();
    assumed.accepts_small_joins = false;
    assumed.accepts_long_texts = false;
    let mut request = request::without_changes(
        run,
        activations,
        node_ref.thread,
        (assumed.now_ms, MachineVersion::from_stamp(stamp)),
    );
    let has_whole_inbox = request.outcomes.len() == activations.inbox.len();
    // The outcomes before the last are earlier results of a join. Values are compared separately from the rest of the
    // request, because the server may have converted them.
    let (last, joined) = request.outcomes.split_last_mut().filter(|_| has_whole_inbox)?;
    if !joined.is_empty() && MachineVersion::from_stamp(stamp).is_before(EARLY_JOINS) {
        return None;
    }
    for (outcome, assumed) in joined.iter_mut().zip(&mut assumed.outcomes) {
        take_value_of(&assumed.value.take()?, outcome, run, definitions)?;
    }
    let Some(pb::report_task_run::Result::Output(output)) = &report.result else { return None };
    take_value_of(output, last, run, definitions)?;
    let is_reported = NodeRunRef::new(last.thread_run_number, last.position) == reported.node_run;
    let is_assumed = request == assumed || mutants::is_on(Mutant::EarlyActivationUnchecked);
    (is_reported && is_assumed).then_some((node_ref, request))
}

/// Removes the value from the outcome of a task. Returns the value if it equals `output`, either as the worker has sent
/// it or as the server has converted it to the task's return type.
fn take_value_of(
    output: &pb::VariableValue,
    outcome: &mut OperationOutcome,
    run: &Run,
    definitions: &Definitions,
) -> Option<pb::VariableValue> {
    let record = run.nodes.get(&NodeRunRef::new(outcome.thread_run_number, outcome.position))?;
    let return_type = record.task_state.as_ref()?.return_type.as_ref();
    let stored_encoding = || ingress::task_output(return_type, output.clone(), &definitions.of(&run.tenant));
    outcome.value.take().filter(|value| value == output || stored_encoding().as_ref() == Ok(value))
}
