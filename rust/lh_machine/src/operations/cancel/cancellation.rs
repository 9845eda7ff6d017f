//! Ends a run for good, with all runs below it: a client has cancelled it, or a limit has replaced it (03/E-710..713).
//!
//! A run without cleanup code ends at once (`cancel`). A Python workflow may have `finally` blocks to execute first.
//! For such a run, `start_cleanup` stores the failure in `history.cancellation` and raises the cancellation in the
//! workflow. The run goes on until thread 0 ends, and `finish_cleanup` then ends it with the stored failure, unless
//! the cleanup has failed (`failed_cleanup`).

use std::collections::BTreeSet;

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Stamp, State,
    internal::deadline::Kind,
    key,
    missing_records::descendants,
    mutants::{self, Mutant},
    operations::rescue::{self, cancelled_children, replay, resumable_rescue},
    pb::{self, LhStatus, thread_halt_reason::Reason},
    run::{
        NodeRunRef, Run, TaskRunRef, activation, advance,
        control::{abandonment, open_tasks, withdrawal},
        failure, halt, handler, history, is_terminal,
    },
    state::Context,
    version::{BLOCKED_TASKS, UNIFORM_CLEANUP},
};

/// Name of the failure of a cancelled run. It is no error type, so the run is EXCEPTION.
pub const CANCELLED: &str = "cancelled";

/// Name of the failure of a run that a newer one has replaced.
pub const REPLACED: &str = "replaced";

/// Start of the message of a cancelled run. Clients use it to tell a cancellation from a workflow's own exception with
/// the same name.
pub const MESSAGE_START: &str = "The WfRun was cancelled";

impl Run {
    /// Returns whether the run was cancelled or replaced, so that nothing in it begins any more.
    pub fn is_cancelled(&self) -> bool {
        self.history.is_cancelled
    }
}

/// Rejects a command that would let a cancelled run continue.
///
/// # Errors
/// `FAILED_PRECONDITION` if the run was cancelled or replaced.
pub fn require_not_cancelled(run: &Run) -> Result<(), Rejection> {
    if !run.is_cancelled() {
        return Ok(());
    }
    let how = if failure_name(run) == REPLACED { REPLACED } else { CANCELLED };
    let text = format!("WfRun {} was {how}, which is final. A rerun starts a new one.", key::path(&run.id()).join("_"));
    Err(Rejection::new(RejectionCode::FailedPrecondition, text))
}

/// Returns the name of the failure that has ended the run; empty if there is none.
pub fn failure_name(run: &Run) -> &str {
    run.threads.get(&0).and_then(|thread| thread.failure.as_ref()).map_or("", |failure| &failure.failure_name)
}

/// Returns whether the run has ended so that no rescue can continue it.
pub fn has_ended_for_good(run: &Run) -> bool {
    matches!(run.wf_run.status(), LhStatus::Completed | LhStatus::Exception)
}

/// Returns whether the run has ended for good, or has failed and another run does its work.
pub(crate) fn is_over(run: &Run) -> bool {
    has_ended_for_good(run) || run.is_terminal() && history::taken_over_by(&run.history).is_some()
}

/// Which runs with *Python rules* (runs of WfSpecs that were compiled from Python) execute their `finally` blocks
/// before a cancellation ends them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cleanup {
    /// No run does.
    Skipped,
    /// The runs that have not ended do (03/E-1008).
    OfOpenRuns,
    /// The runs that have not ended do, and so do the runs in ERROR (03/E-2420).
    OfFailedRuns,
}

impl Cleanup {
    /// Returns the cleanup of a cancellation that is not forced, and that no rescue may undo.
    pub(crate) fn usual(version: MachineVersion) -> Self {
        if version.is_at_least(UNIFORM_CLEANUP) { Self::OfFailedRuns } else { Self::OfOpenRuns }
    }
}

/// Ends a run with this failure, and cancels the runs below it. All of them must be in memory, with the ancestors.
///
/// Parents end before their children, so that none of them starts a handler for the end of a child. A workflow that
/// cleans up cancels its children itself.
///
/// Each run that can still do something takes one of three ways. It ends at once if it has no cleanup, or if `cleanup`
/// is `Skipped` (`is_forced`). It continues a cleanup that an earlier cancellation has begun. Otherwise, its cleanup
/// begins; a failed run is first revived for that, and repeats its failure.
pub(crate) fn cancel_tree(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::WfRunId),
    (failure, cleanup): (pb::Failure, Cleanup),
    effects: &mut Effects,
) {
    let is_forced = cleanup == Cleanup::Skipped;
    let below = if mutants::is_on(Mutant::ChildOutlivesCancel) { Vec::new() } else { descendants(state, tenant, id) };
    let message = format!("{MESSAGE_START}, because WfRun {} was {}.", key::path(id).join("_"), failure.failure_name);
    let below = below.into_iter().map(|id| (id, failure::technical(CANCELLED, message.clone())));
    // `spared` has the children that their parents' workflows will cancel. They and their descendants are skipped.
    let mut spared = BTreeSet::new();
    for (id, failure) in std::iter::once((id.clone(), failure)).chain(below) {
        let mut lineage = std::iter::successors(Some(&id), |id| id.parent_wf_run_id.as_deref());
        if !spared.is_empty() && lineage.any(|id| spared.contains(&key::run(tenant, id))) {
            continue;
        }
        let run_key = key::run(tenant, &id);
        let is_renewing = state.run(&run_key).is_some_and(|run| run.history.renewal.is_some());
        if let Some(mut run) = is_renewing.then(|| state.take_run(&run_key)).flatten() {
            // The run is continuing as new. Its next generation is cancelled before its first step.
            run.history.cancellation.get_or_insert(Box::new(failure));
            state.put_run(run);
            continue;
        }
        if !is_forced && state.run(&run_key).is_some_and(Run::has_failed_cleanup) {
            spared.insert(run_key); // its children may be steps of that cleanup
            continue;
        }
        let is_affected = state.run(&run_key).is_some_and(can_continue);
        let Some(mut run) = is_affected.then(|| state.take_run(&run_key)).flatten() else { continue };
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        // If a rerun has taken over from the failed run, it may still use what the `finally` blocks would release.
        let cleans_up_failure = cleanup == Cleanup::OfFailedRuns
            && activation::control::has_pending_cleanup(&run)
            && rescue::rerun_instead(&run, &context.related_runs).is_none();
        if cleans_up_failure && activation::control::has_failed_at_guarded_node(&run) {
            // The cancellation withdraws the retry before it begins, and shortcuts then clean up without a worker.
            rescue::revive(&mut run, 0);
            resumable_rescue::rescue(&mut run, false, &mut context);
        } else if cleans_up_failure {
            let message = run.thread(0).and_then(|main| main.error_message.clone()).unwrap_or_default();
            rescue::revive(&mut run, 0);
            resumable_rescue::repeat_failure(&mut run, message, &mut context);
        }
        let has_cleanup = cleans_up_failure || run.history.cancellation.is_some() || needs_cleanup(&run, &context);
        if !is_forced && run.history.cancellation.is_none() {
            cancelled_children::prepare(&mut run, has_cleanup, &context);
        }
        if is_forced || !has_cleanup {
            // If a cleanup is cut short, the run keeps the failure of the cancellation that began the cleanup.
            let failure = run.history.cancellation.take().map_or(failure, |first| *first);
            cancel(&mut run, failure, &mut context);
        } else if run.history.cancellation.is_none() {
            start_cleanup(&mut run, failure, &mut context);
        }
        let run = advance::advance(run, &mut context);
        let children = activation::control::spared_children(&run, context.machine_version);
        spared.extend(run.has_failed_cleanup().then_some(run_key));
        spared.extend(children.iter().map(|child| key::run(tenant, child)));
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
    }
}

/// Returns whether anything in the run could still begin. Tasks and handlers may outlive the end of their run
/// (03/E-223, E-452).
fn can_continue(run: &Run) -> bool {
    let has_work = || run.wf_run.thread_runs.iter().any(|it| !is_terminal(it.status())) || !open_tasks(run).is_empty();
    !run.is_cancelled() && !run.is_being_deleted() && (!has_ended_for_good(run) || has_work())
}

/// Returns whether a run must clean up before its cancellation ends it.
///
/// A run with activations must do so if the cancellation would execute code of the workflow, or if its parent waits for
/// its work to stop. Any other run with Python rules must do so if a thread has a handler for the cancellation, or is
/// at a NOP node, from which it may reach such a handler.
fn needs_cleanup(run: &Run, context: &Context<'_>) -> bool {
    let is_prepared = |thread: &pb::ThreadRun| {
        let node = run.node_of(NodeRunRef::current(thread));
        !is_terminal(thread.status())
            && !halt::stays_halted(run, thread)
            && node.is_some_and(|node| {
                matches!(node.node, Some(pb::node::Node::Nop(_)))
                    || node.failure_handlers.iter().any(|it| handler::catches(it, CANCELLED))
            })
    };
    let has_begun = run.wf_run.status() != LhStatus::Starting && run.history.start.is_none();
    run.has_python_rules(0, context.machine_version)
        && has_begun
        && !run.is_terminal()
        && activation::control::needs_cleanup(run).map_or_else(
            || run.wf_run.thread_runs.iter().any(is_prepared),
            |executes_code| executes_code || has_awaited_work(run, context),
        )
}

/// Returns whether a run has a running task or waits for a child, while its parent is an open Python workflow. The
/// parent's cleanup must not begin before that work has ended (03/E-1110).
fn has_awaited_work(run: &Run, context: &Context<'_>) -> bool {
    let is_running = |at: &TaskRunRef| run.task(*at).is_some_and(|task| task.status() == pb::TaskStatus::TaskRunning);
    let awaits_child = |thread: &pb::ThreadRun| {
        let node = run.node_of(NodeRunRef::current(thread)).and_then(|node| node.node.as_ref());
        !is_terminal(thread.status()) && matches!(node, Some(pb::node::Node::WaitForChildWf(_)))
    };
    context.related_runs.parent(&run.tenant, &run.id()).is_some_and(|it| it.spec.is_resumable && !it.is_terminal())
        && (open_tasks(run).iter().any(is_running) || run.wf_run.thread_runs.iter().any(awaits_child))
}

/// Begins the cleanup of a cancelled run, in which the cancellation is raised where the workflow waits. Stopped threads
/// resume for that, and queued threads never start.
fn start_cleanup(run: &mut Run, failure: pb::Failure, context: &mut Context<'_>) {
    history::interventions::record_cancellation(run, &failure, context);
    run.history.cancellation = Some(Box::new(failure));
    for number in run.wf_run.thread_run_queue.clone() {
        let parent_thread_run_number =
            run.thread(number).and_then(|thread| thread.parent_thread_id).unwrap_or_default();
        let reason = pb::HaltedByParentNodeHaltReason { parent_thread_run_number, ..Default::default() };
        halt::halt(run, number, Reason::HaltedByParent(reason));
    }
    let live = run.wf_run.thread_runs.iter().filter(|it| !is_terminal(it.status()) && !halt::stays_halted(run, it));
    for node_ref in live.map(NodeRunRef::current).collect::<Vec<_>>() {
        if let Some(thread) = run.thread_mut(node_ref.thread) {
            thread.halt_reasons.retain(|present| !matches!(present.reason, Some(Reason::ManualHalt(_))));
        }
        if !run.spec.is_resumable {
            run.threads.entry(node_ref.thread).or_default().awaits_cancellation = true;
            abandonment::abandon_if_due(run, node_ref, context);
        }
    }
    activation::control::on_cancelled(run, context);
}

/// Ends a cancelled run whose thread 0 has finished its cleanup. `ending` is the failure with which the thread has
/// ended. Unless the run had already failed with it, it is added to the message of the cancellation.
pub(crate) fn finish_cleanup(run: &mut Run, ending: Option<&pb::Failure>, context: &mut Context<'_>) {
    activation::abandoned_children::cancel_remaining(run, context);
    let is_given_up = super::failed_cleanup::may_fail(run) && run.spec.is_resumable;
    let Some(mut failure) = run.history.cancellation.take() else { return };
    let abandoned = run.history.activations.as_ref().and_then(|activations| activations.abandoned_failure.as_ref());
    let mut error = None;
    if let Some(ending) = ending.filter(|ending| ending.failure_name != CANCELLED && Some(&ending.message) != abandoned)
    {
        let verb = if is_given_up { "it ended with" } else { "its cleanup failed with" };
        failure.message += &format!(" ({verb} {}: {})", ending.failure_name, ending.message);
        if failure::status_of(&ending.failure_name) == LhStatus::Error {
            error = run.threads.get(&0).and_then(|state| state.cause.clone());
        }
    }
    cancel(run, *failure, context);
    // As in asyncio, the parent gets the error of the cleanup, unless its rescue would undo the whole cancellation
    // (03/E-4463).
    let is_child = run.wf_run.parent_trigger.is_some() && run.spec.is_resumable;
    if is_child && context.machine_version.is_at_least(BLOCKED_TASKS) && !cancelled_children::may_continue(run) {
        run.threads.entry(0).or_default().cause = error;
    }
}

/// Ends a cancelled run at once. Thread 0 fails without a handler, unless the run has already ended for good. All other
/// threads halt, and no further attempt begins.
pub(crate) fn cancel(run: &mut Run, failure: pb::Failure, context: &mut Context<'_>) {
    replay::discard(run, context);
    cancelled_children::before_end(run, context);
    run.history.is_cancelled = true;
    run.history.delayed_until_ms = 0;
    if !has_ended_for_good(run) {
        // The failure of a run in ERROR is replaced, and its retention period begins again.
        run.deadlines.retain(|deadline| !matches!(deadline.kind, Some(Kind::Retention(_))));
        if let Some(thread) = run.thread_mut(0) {
            thread.set_status(LhStatus::Running);
            thread.halt_reasons.clear();
        }
        if let Some(state) = run.threads.get_mut(&0) {
            (state.cause, state.origin) = (None, None);
        }
        if let Some(node_ref) = run.current_node_ref(0) {
            failure::record(run, node_ref, failure.clone(), context);
        }
        failure::fail_thread(run, 0, failure, context);
    }
    let others = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Running);
    for number in others.map(|thread| thread.number).collect::<Vec<_>>() {
        halt::halt(run, number, halt::parent_halted(0));
    }
    run.wf_run.pending_failures.clear();
    run.wf_run.pending_interrupts.clear();
    run.deadlines.retain(|deadline| {
        !matches!(
            deadline.kind,
            Some(Kind::Sleep(_) | Kind::EventTimeout(_) | Kind::UserTaskTrigger(_) | Kind::DelayedStart(_))
        )
    });
    for at in open_tasks(run) {
        withdrawal::enforce(run, at, context);
    }
}
