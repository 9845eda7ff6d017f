//! Tells the activations of a run that it was cancelled, or that a variable was corrected (03/E-1110, E-1111).
//!
//! A cancellation enters the *inbox*, where outcomes wait for the workflow, and the worker raises it in the workflow
//! function. As in asyncio, the workflow's code then decides which operations are cancelled. A correction marks its
//! variable as written, so the next request has the new value. Both discard the result of an activation that a worker
//! has at that moment.

use super::{
    MAIN_BRANCH, abandoned_children, activations_mut, blocked_tasks::old_logs, branch, has_mark, is_last, is_parked,
    node_ref_of, node_type, outcomes, shortcuts, steps,
};
use crate::{
    MachineVersion,
    admin::{OperationOutcome, operation_outcome::Kind},
    extensions::GUARDED,
    internal::PendingOutcome,
    operations::rescue::resumable_rescue,
    pb::{self, LhStatus, node_run::NodeType},
    run::{NodeRunRef, Run, cause, is_terminal},
    state::Context,
    version::{BLOCKED_TASKS, FAILED_CLEANUPS},
};

/// Returns whether a cancellation of the run would execute code of the workflow; `None` if it has no activations.
pub fn needs_cleanup(run: &Run) -> Option<bool> {
    let activations = run.history.activations.as_deref()?;
    let main = run.current_node_ref(0)?;
    Some(match outcomes::may_continue(run, main) {
        // While shortcuts may continue thread 0, the stored state is behind, so the node decides: `GUARDED` marks a
        // node whose cancellation executes code.
        true => has_mark(run, main, GUARDED),
        false if activations.failure.is_some() => {
            run.first_version().is_at_least(FAILED_CLEANUPS)
                && activations.failure.iter().any(|failure| !failure.pending_cleanup.is_empty())
        }
        false => activations.needs_cleanup || activations.current.is_some() || !activations.inbox.is_empty(),
    })
}

/// Returns whether an error of the server has failed a standalone run inside a `try` or `with` (03/E-1190).
pub(crate) fn has_failed_at_guarded_node(run: &Run) -> bool {
    let is_guarded = |main| has_mark(run, main, GUARDED) && !matches!(node_type(run, main), Some(NodeType::Exit(_)));
    run.spec.is_standalone
        && run.history.has_single_effects
        && resumable_rescue::applies(run)
        && run.current_node_ref(0).is_some_and(is_guarded)
        && cause::of_thread(run, 0).is_some_and(|cause| cause.classes.is_empty())
}

/// Returns whether a run in ERROR may have `finally` blocks that have not run because of the failure.
pub fn has_pending_cleanup(run: &Run) -> bool {
    if has_failed_at_guarded_node(run) {
        return true;
    }
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    let Some((failure, main)) = failure.zip(run.current_node_ref(0)) else { return false };
    let is_from_worker = matches!(node_type(run, main), Some(NodeType::Exit(_))) && !failure.is_from_shortcut;
    // Workers of earlier releases do not fill `pending_cleanup`, so any branch that has not ended counts too.
    let has_branches = run.wf_run.thread_runs.iter().any(|thread| !is_terminal(thread.status()));
    run.wf_run.status() == LhStatus::Error && is_from_worker && (has_branches || !failure.pending_cleanup.is_empty())
}

/// Returns whether thread 0 has reached its node by shortcuts. The stored state is then behind the thread, and a worker
/// learns where the thread is only from the node's outcome.
pub(super) fn is_in_shortcut(run: &Run) -> bool {
    branch(run, 0).is_some_and(|main| main.follows_shortcuts)
}

/// Passes the cancellation of a run to its workflow function, through the shortcuts or the inbox. The operation of
/// thread 0 is cancelled at once, unless that is left to a step of the next activation.
pub fn on_cancelled(run: &mut Run, context: &mut Context<'_>) {
    let Some(main) = run.current_node_ref(0).filter(|_| run.history.activations.is_some()) else { return };
    if outcomes::may_continue(run, main) {
        shortcuts::cancel(run, context);
    } else {
        let happened_ms = context.machine_version.is_at_least(BLOCKED_TASKS).then_some(context.now_ms);
        let outcome = OperationOutcome {
            kind: Kind::RunCancelled as i32,
            branch: MAIN_BRANCH,
            happened_ms,
            ..Default::default()
        };
        activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry: None });
        discard_result(run);
    }
    // Thread 0 has no operation to cancel if it only waits for other branches, has ended, or executes an activation.
    if branch(run, 0).is_some_and(|it| it.step.is_some() || it.follows_shortcuts && !it.is_idle)
        && !is_left_to_workflow(run, 0, context.machine_version)
        && !is_parked(run, main)
        && !is_last(run, main)
        && run.nodes.get(&main).is_some_and(|record| record.activation.is_none())
    {
        steps::cancel(run, main, context);
    }
}

/// Interrupts the cleanup of a run with a further cancellation. As in asyncio, several cancellations that the workflow
/// has not received yet count as one.
pub(crate) fn on_cancelled_again(run: &mut Run, context: &mut Context<'_>) {
    if cancels_by_steps(run, context.machine_version) && !has_undelivered_cancellation(run) && !super::is_ending(run) {
        on_cancelled(run, context);
    }
}

/// Returns whether the steps of activations decide what the cancellation of a run reaches (03/E-4402).
pub(super) fn cancels_by_steps(run: &Run, version: MachineVersion) -> bool {
    version.is_at_least(BLOCKED_TASKS) && run.spec.is_resumable && !run.spec.is_standalone
}

/// Returns whether the server leaves it to a step to cancel the operation of a thread. It cannot do so after shortcuts,
/// because no worker knows of the operation to which they have led.
fn is_left_to_workflow(run: &Run, thread: i32, version: MachineVersion) -> bool {
    match cancels_by_steps(run, version) {
        true => branch(run, thread).is_some_and(|branch| !branch.follows_shortcuts),
        false => old_logs::is_shielded(run, thread),
    }
}

/// Returns the child runs that are not cancelled together with a run. The run's workflow decides about these children,
/// and the end of its cleanup cancels the children that remain.
pub fn spared_children(run: &Run, version: MachineVersion) -> Vec<pb::WfRunId> {
    if run.is_terminal() || !run.spec.is_resumable {
        return Vec::new();
    }
    let threads = run.wf_run.thread_runs.iter().filter(|thread| is_left_to_workflow(run, thread.number, version));
    let awaited = threads.filter_map(|thread| match node_type(run, NodeRunRef::current(thread))? {
        NodeType::WaitForChildWf(waiting) if !branch(run, thread.number)?.is_idle => waiting.child_wf_run_id.clone(),
        _ => None,
    });
    awaited.chain(abandoned_children::caught(run)).collect()
}

/// Returns whether the cancellation of the run is still in the inbox.
pub(crate) fn has_undelivered_cancellation(run: &Run) -> bool {
    let Some(activations) = run.history.activations.as_deref() else { return false };
    let mut newest_first = activations.inbox.iter().rev().filter_map(|pending| pending.outcome.as_ref());
    newest_first.any(|outcome| outcome.kind() == Kind::RunCancelled)
}

/// Returns whether the workflow function has returned before the cancellation was raised in it (03/E-2902).
pub fn has_returned_first(run: &Run) -> bool {
    branch(run, 0).and_then(|main| main.step.as_ref()).is_some_and(|step| step.precedes_cancellation)
        || has_undelivered_cancellation(run)
        || is_in_shortcut(run) && shortcuts::has_postponed_cancellation(run)
}

/// Marks a corrected variable as written, so that the next activation gets its new value. That activation is due at
/// once if the workflow waits for a condition, which the value may fulfil.
pub fn on_corrected(run: &mut Run, thread: i32, name: &str) {
    let Some(activations) = run.history.activations.as_deref_mut().filter(|_| thread == 0) else { return };
    // `true` tells a client's correction from a write by a shortcut.
    activations.written.insert(name.to_owned(), true);
    activations.is_due |= activations.has_conditions;
    discard_result(run);
}

/// Marks the current activation and any replay as outdated, so that their results are discarded. The worker does not
/// know of the client's command, and could start operations that the command should prevent. A later claim of the
/// activation clears its mark, because that claim builds a new request.
pub(crate) fn discard_result(run: &mut Run) {
    if let Some(replay) = &mut activations_mut(run).replay {
        replay.is_outdated = true;
    }
    let current = activations_mut(run).current.map(node_ref_of);
    if let Some(activation) = current.and_then(|at| run.nodes.get_mut(&at)?.activation.as_deref_mut()) {
        activation.is_outdated = true;
    }
}
