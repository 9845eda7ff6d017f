//! Finishes NodeRuns, completes ThreadRuns and ends WfRuns (03/E-302, E-221).

use super::{
    NodeRunRef, Run,
    activation::{self, unread_key_events},
    edge, handler, is_terminal,
    maxima::thread_limit,
    scope::masking,
    timestamp,
    waits::events,
};
use crate::{
    internal::deadline::{Kind, Retention},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    operations::{
        cancel::cancellation,
        migrate,
        rescue::{cancelled_children, forced},
    },
    pb,
    state::Context,
    version::{DERIVED_MASKS, POSTPONED_CANCELLATION, UNREAD_EVENT_RELEASE},
};

/// Sets the current NodeRun to COMPLETED, then takes an edge to the next node or, on EXIT, completes the thread.
pub fn finish_node(
    run: &mut Run,
    node_ref: NodeRunRef,
    output: Option<pb::VariableValue>,
    end_ms: i64,
    context: &mut Context<'_>,
) {
    let Some(node_run) = run.node_run_mut(node_ref) else { return invariant_broken("the NodeRun exists") };
    node_run.set_status(pb::LhStatus::Completed);
    node_run.end_time = Some(timestamp(end_ms));
    let is_exit = matches!(node_run.node_type, Some(pb::node_run::NodeType::Exit(_)));
    let node_name = node_run.node_name.clone();
    // A cancelled run ends as cancelled, unless its function had returned before the cancellation reached it.
    if is_exit && node_ref.thread == 0 && run.history.cancellation.is_some() {
        if !(context.machine_version.is_at_least(POSTPONED_CANCELLATION)
            && activation::control::has_returned_first(run))
        {
            return cancellation::finish_cleanup(run, None, context);
        }
        run.history.cancellation = None;
    }
    if is_exit
        && node_ref.thread == 0
        && run.spec.is_resumable
        && context.machine_version.is_at_least(UNREAD_EVENT_RELEASE)
    {
        // Events that nodes have claimed but the workflow has never read are unclaimed, so that they do not look used.
        let unread = activation::renewal::unread(run, node_ref);
        events::release_latest(run, unread.iter().filter(|it| it.key.is_empty()).map(|it| it.name.as_str()));
    }
    if is_exit {
        complete_thread(run, node_ref.thread, output, context);
        return;
    }
    if output.is_some() && context.machine_version.is_at_least(DERIVED_MASKS) {
        masking::mask_output(run, node_ref, &node_name, context.definitions);
    }
    if activation::is_awaited(run, node_ref) {
        return activation::outcomes::on_finished(run, node_ref, output, context);
    }
    store_output(run, node_ref.thread, &node_name, output, context);
    edge::take_edge(run, node_ref, context);
}

/// Continues after a NodeRun whose failure was handled: it has no output, and its edges
/// apply no mutations (03/E-530, E-323).
pub fn pass_handled_failure(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let Some(node_name) = run.node_run(node_ref).map(|node_run| node_run.node_name.clone()) else {
        return invariant_broken("the NodeRun exists");
    };
    store_output(run, node_ref.thread, &node_name, None, context);
    edge::take_edge(run, node_ref, context);
}

/// Stores the output of a node for later references. A node without output removes that of an earlier iteration,
/// because the most recent run counts (03/E-323).
pub(crate) fn store_output(
    run: &mut Run,
    thread: i32,
    node_name: &str,
    output: Option<pb::VariableValue>,
    context: &Context<'_>,
) {
    let Some(thread_name) = run.thread(thread).map(|thread| &thread.thread_spec_name) else {
        return invariant_broken("the ThreadRun exists");
    };
    let referenced = run
        .spec_of(thread)
        .threads
        .get(thread_name)
        .is_some_and(|compiled| compiled.referenced_outputs.contains(node_name));
    if !referenced && !migrate::needs_output(run, thread, node_name, context.machine_version) {
        return;
    }
    if let Some(state) = run.threads.get_mut(&thread) {
        match output {
            Some(output) => state.outputs.insert(node_name.to_owned(), output),
            None => state.outputs.remove(node_name),
        };
    }
}

fn complete_thread(run: &mut Run, number: i32, output: Option<pb::VariableValue>, context: &mut Context<'_>) {
    let now = timestamp(context.now_ms);
    let Some(thread) = run.thread_mut(number) else { return invariant_broken("the ThreadRun exists") };
    thread.set_status(pb::LhStatus::Completed);
    thread.end_time = Some(now);
    thread.output = output;
    let serves = thread.failure_being_handled;
    if let Some(failure) = serves {
        handler::on_handler_completed(run, &failure);
    }
    if number == 0 {
        // A completed run cannot be rescued, so the records for a forced rescue are dropped.
        if let Some(activations) = &mut run.history.activations {
            activations.passed_savepoints.clear();
            activations.kept_steps.clear();
        }
        end_run(run, pb::LhStatus::Completed, context);
    } else {
        thread_limit::schedule_archiving(run, number, context);
        thread_limit::archive_if_crowded(run, context.machine_version);
    }
}

/// Ends the WfRun with the status of thread 0 (03/E-221), and starts its retention period (03/E-940).
pub fn end_run(run: &mut Run, status: pb::LhStatus, context: &mut Context<'_>) {
    debug_assert!(is_terminal(status), "a run ends in a terminal status");
    run.wf_run.set_status(status);
    run.wf_run.end_time = Some(timestamp(context.now_ms));
    run.history.is_acknowledged = false;
    let period = super::control::retention::period_seconds(run, context.machine_version);
    if !run.events.is_empty() && is_final(run) {
        unread_key_events::return_all(run, context);
    }
    if let Some(seconds) = if run.history.is_deleted_at_end && !run.has_failed_cleanup() { Some(0) } else { period }
        && !mutants::is_on(Mutant::RetentionForgotten)
    {
        let due_ms = context.now_ms.saturating_add(seconds.saturating_mul(1000));
        super::waits::deadline::add(run, super::waits::deadline::RUN_LEVEL, due_ms, Kind::Retention(Retention {}));
    }
}

/// Returns whether no rescue can continue a run that has just ended, not even a forced one or that of its parent.
fn is_final(run: &Run) -> bool {
    cancellation::has_ended_for_good(run)
        && !cancelled_children::is_prepared(run)
        && forced::wrapped_error(run).is_none()
}

/// Stops the waits of a thread that has ended. The deadlines of its tasks remain, because they continue to their end
/// (03/E-604).
pub fn clear_waits(run: &mut Run, thread: i32) {
    run.thread_waits.remove(thread);
    run.deadlines.retain(|deadline| {
        deadline.thread_run_number != thread
            || matches!(deadline.kind, Some(Kind::TaskTimeout(_) | Kind::TaskRetry(_) | Kind::HeartbeatCheck(_)))
    });
}
