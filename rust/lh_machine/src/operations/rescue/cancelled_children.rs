//! Lets a rescue continue the child runs that were cancelled since its savepoint (03/E-1820, E-1821).
//!
//! When a task in a TaskGroup fails, the group cancels a child run beside it, and then the run fails. A cancellation is
//! normally final, but the rescue of this run must undo it, because the restored workflow waits for the child again.
//!
//! So the parent's savepoint (see `rescue`) lists the cancelled children. A listed child is *prepared*: it gets a
//! savepoint of its own just before its cancellation. Like any run, it gives that savepoint up when it starts an
//! operation, in this case for its cleanup. The child cannot continue after that, so the parent gives up its savepoint
//! too.
//!
//! The *inbox* has the outcomes that a workflow has not received yet, and the *retry* of an outcome is the step that
//! starts its operation again.

use super::{
    forced::{self, passed_savepoints},
    later_nodes, resumable_rescue,
};
use crate::{
    admin::{ActivationFailure, operation_outcome::Kind},
    effects::PendingMessage,
    internal::{ContinueRescue, PendingOutcome, Savepoint, receive_message::Message},
    key,
    node::user_task,
    operations::cancel::cancellation,
    pb::{self, LhStatus, TaskStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{activations_mut, is_awaited, is_parked, node_ref_of, node_type, outcomes, retries},
        control::abandonment::is_abandoned,
        history, is_terminal,
        related_runs::RelatedRuns,
    },
    state::Context,
    version::{CANCELLED_CHILD_RESCUES, LATER_NODES_PER_FAILURE},
};

fn savepoint(run: &Run) -> Option<&Savepoint> {
    run.history.activations.as_deref()?.savepoint.as_ref()
}

/// Returns whether a rescue of a run would continue its child with this id.
pub fn is_listed(parent: &Run, child: &str) -> bool {
    let savepoints = parent.history.activations.as_deref().into_iter().flat_map(forced::savepoints);
    savepoints.flat_map(|savepoint| &savepoint.cancelled_children).any(|id| id == child)
}

fn is_listed_by_parent(run: &Run, related_runs: &RelatedRuns) -> bool {
    let id = run.id();
    related_runs.parent(&run.tenant, &id).is_some_and(|parent| is_listed(parent, &id.id))
}

/// Returns whether a run has the savepoint from before its cancellation.
pub(crate) fn is_prepared(run: &Run) -> bool {
    savepoint(run).is_some_and(|it| it.precedes_cancellation)
}

/// Returns whether nothing has happened since the cancellation of a run that a rescue could not undo.
pub fn may_continue(run: &Run) -> bool {
    is_prepared(run) && deleted(run).is_none() && history::taken_over_by(&run.history).is_none()
}

/// Returns the name of a node that would wait again after a rescue, but whose cancelled child has been deleted.
pub(crate) fn deleted(run: &Run) -> Option<&str> {
    let is_deleted = |pending: &&PendingOutcome| {
        retries::awaited_child(pending)
            .is_some_and(|id| history::child_result(run, &id).is_none() && is_listed(run, &id.id))
    };
    let mut outcomes = savepoint(run)?.outcomes.iter().chain(&run.history.activations.as_deref()?.inbox);
    Some(&outcomes.find(is_deleted)?.outcome.as_ref()?.node_name)
}

/// Lists a child run in the savepoint when a step cancels the wait for it. Without a savepoint, the cancellation is
/// final.
pub(crate) fn on_cancelling(run: &mut Run, child: String, node_name: &str, context: &Context<'_>) {
    match passed_savepoints::recording(activations_mut(run)) {
        Some(it) if context.machine_version.is_at_least(CANCELLED_CHILD_RESCUES) => it.cancelled_children.push(child),
        _ => resumable_rescue::record_final_effect(run, node_name),
    }
}

/// Gives a run a savepoint before its cancellation, if the rescue of its parent could continue it. The savepoint lists
/// the run's own open children, which the cancellation will reach. A standalone run that needs a cleanup gets no
/// savepoint, because shortcuts clean up without activations, and a savepoint cannot undo that.
pub fn prepare(run: &mut Run, needs_cleanup: bool, context: &Context<'_>) {
    let is_open = run.wf_run.status() == LhStatus::Running && !(needs_cleanup && run.spec.is_standalone);
    let is_rescuable = run.wf_run.status() == LhStatus::Error
        && resumable_rescue::applies(run)
        && resumable_rescue::check(run).is_ok();
    if run.history.activations.is_none()
        || !(is_open || is_rescuable)
        || !is_listed_by_parent(run, &context.related_runs)
    {
        return;
    }
    if context.machine_version.is_at_least(LATER_NODES_PER_FAILURE) {
        later_nodes::begin(activations_mut(run), std::iter::empty(), context.machine_version);
    }
    resumable_rescue::savepoint_now(run, context.machine_version).precedes_cancellation = true;
    let open = run.children.values().filter(|it| !it.is_deleted && it.status() == LhStatus::Running);
    let mut children: Vec<String> = open.map(|it| it.id.clone()).collect();
    children.extend(resumable_rescue::children_of_waits(run).into_iter().map(|id| id.id));
    // The cancellation will reach the open operation of thread 0, so a rescue must know to start it again.
    let main = run.current_node_ref(0).filter(|at| is_open_operation(run, *at) && !is_abandoned(run, *at));
    let main = main.map(|at| outcomes::outcome(run, at, Kind::Cancelled).operation);
    let savepoint = resumable_rescue::savepoint_now(run, context.machine_version);
    savepoint.cancelled.extend(main);
    savepoint.cancelled_children.extend(children);
    savepoint.cancelled_children.sort_unstable();
    savepoint.cancelled_children.dedup();
}

fn is_open_operation(run: &Run, at: NodeRunRef) -> bool {
    is_awaited(run, at) && !is_parked(run, at) && run.node_run(at).is_some_and(|it| !is_terminal(it.status()))
}

fn open_nodes(run: &Run) -> Vec<(NodeRunRef, String)> {
    let current = run.wf_run.thread_runs.iter().map(NodeRunRef::current);
    let open = current.filter_map(|at| Some((at, run.node_run(at).filter(|it| !is_terminal(it.status()))?)));
    open.map(|(at, node_run)| (at, node_run.node_name.clone())).collect()
}

/// Records the open operations that are cut off when a prepared run ends as cancelled.
///
/// An operation that can begin again, such as a sleep or a queued task, is added to the savepoint with its retry. The
/// savepoint is given up for an operation that a worker still executes or that is being cancelled, and for any other
/// operation of thread 0. The remaining operations are in threads that only halt, so they can simply continue.
pub fn before_end(run: &mut Run, context: &Context<'_>) {
    if !is_prepared(run) {
        return;
    }
    if run.wf_run.status() != LhStatus::Error {
        activations_mut(run).failure = None; // the cancellation may have caused it
    }
    for (at, node_name) in open_nodes(run) {
        let task = run.task(TaskRunRef::node(at)).map(pb::TaskRun::status);
        let is_repeatable = match node_type(run, at) {
            // These nodes execute no operation: they only show where a branch ends or waits for other branches.
            Some(NodeType::Exit(_) | NodeType::WaitForCondition(_)) => continue,
            Some(NodeType::Task(_)) => matches!(task, Some(TaskStatus::TaskScheduled | TaskStatus::TaskPending)),
            Some(NodeType::UserTask(_)) => user_task::user_task(run, at).is_some_and(user_task::is_open),
            Some(NodeType::ExternalEvent(_)) => at.thread == 0,
            Some(NodeType::Sleep(_) | NodeType::WaitForChildWf(_)) => true,
            _ => false,
        } && is_awaited(run, at);
        if is_abandoned(run, at) || task == Some(TaskStatus::TaskRunning) || at.thread == 0 && !is_repeatable {
            resumable_rescue::record_effect(run, &node_name);
        } else if is_repeatable {
            let outcome = Some(outcomes::outcome(run, at, Kind::Cancelled));
            resumable_rescue::record_left(
                run,
                PendingOutcome { outcome, retry: Some(outcomes::retry_step(run, at)) },
                context.machine_version,
            );
            resumable_rescue::keep_user_task(run, at, context);
        }
    }
}

/// Gives up the savepoint of a failing run if a cancelled child has not ended yet, because the child's cleanup may
/// still start operations.
pub(crate) fn before_failure(run: &mut Run) {
    for (at, node_name) in open_nodes(run) {
        let Some(NodeType::WaitForChildWf(wait)) = node_type(run, at) else { continue };
        if is_abandoned(run, at) && wait.child_wf_run_id.as_ref().is_some_and(|id| is_listed(run, &id.id)) {
            resumable_rescue::record_final_effect(run, &node_name);
        }
    }
}

/// Makes the parent of a cancelled run give up its savepoint if the run cannot continue. The parent records the steps
/// of the run's cleanup, so that a refused rescue can name them.
pub fn report(run: &Run, related_runs: &mut RelatedRuns) {
    let is_cancelled = run.is_cancelled() && cancellation::failure_name(run) == cancellation::CANCELLED;
    if !(is_cancelled || run.has_failed_cleanup()) || may_continue(run) || !is_listed_by_parent(run, related_runs) {
        return;
    }
    let id = run.id();
    let Some(parent) = related_runs.parent_mut(&run.tenant, &id) else { return };
    let wait = parent.children.get(&id.id).and_then(|child| parent.node_run(node_ref_of(child.waiting?)));
    let name = wait.map_or(&run.spec.id.name, |node_run| &node_run.node_name).clone();
    for name in std::iter::once(&name).chain(run.history.activations.iter().flat_map(|it| &it.later_nodes)) {
        resumable_rescue::record_final_effect(parent, name);
    }
}

/// Sends a message to each of these children that has ended as cancelled, so that a later command continues it. The
/// parent treats those children as running from now on.
pub(crate) fn continue_all(run: &mut Run, children: Vec<String>, context: &mut Context<'_>) {
    let is_cancelled = |failure: &pb::Failure| failure.failure_name == cancellation::CANCELLED;
    for id in children {
        let child = run.children.get_mut(&id).filter(|child| child.failure.as_ref().is_some_and(is_cancelled));
        let Some(child) = child else { continue };
        child.set_status(LhStatus::Running);
        child.failure = None;
        let id = pb::WfRunId { id, parent_wf_run_id: Some(Box::new(run.id())) };
        let target_shard = context.slots.route(&run.tenant, key::root_id(&id));
        let message = Message::ContinueCancelled(ContinueRescue { wf_run_id: Some(id) });
        context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
    }
}

/// Returns a copy of an ended run that has the status ERROR and is not cancelled, so that an ordinary rescue accepts
/// it.
pub fn as_failed(run: &Run) -> Run {
    let mut failed = run.clone();
    failed.history.is_cancelled = false;
    failed.wf_run.set_status(LhStatus::Error);
    failed.thread_mut(0).into_iter().for_each(|main| main.set_status(LhStatus::Error));
    activations_mut(&mut failed).failure.get_or_insert_with(ActivationFailure::default);
    failed
}
