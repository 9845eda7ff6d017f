//! Follows the failure of a run down to the threads that a rescue must name.

use std::collections::{BTreeSet, VecDeque};

use super::{origin, resumable_rescue, revival::failed_because_of};
use crate::{
    State, key,
    pb::{self, LhStatus, TaskStatus},
    run::{NodeRunRef, Run, TaskRunRef, history},
};

/// Returns the thread whose failure has ended a run.
pub(crate) fn failed_thread(run: &Run) -> i32 {
    let below = |parent: &i32| {
        let thread = run.thread(*parent).filter(|_| !resumable_rescue::applies(run))?;
        let is_raised_again = origin(run, *parent).is_some();
        let failed = run.unarchived_children(thread).filter(|it| it.status() == LhStatus::Error).map(|it| it.number);
        failed
            .filter(|child| is_raised_again || !thread.handled_failed_children.contains(child))
            .filter(|child| failed_because_of(run, *child) == Some(*parent))
            .min()
    };
    std::iter::successors(Some(0), below).last().unwrap_or(0)
}

/// Returns the number of the threads that need a rescue of their own before a run without activations can continue.
pub(crate) fn failed_thread_count(run: &Run) -> usize {
    // A halted thread whose task has failed counts too, because it gets that error when it resumes.
    let has_error = |thread: &pb::ThreadRun| {
        let task = run.task(TaskRunRef::node(NodeRunRef::current(thread))).map(pb::TaskRun::status);
        thread.status() == LhStatus::Error
            || thread.status() == LhStatus::Halted
                && matches!(task, Some(TaskStatus::TaskFailed | TaskStatus::TaskTimeout))
    };
    let failed = run.wf_run.thread_runs.iter().filter(|thread| has_error(thread));
    let causes = failed.filter(|_| !resumable_rescue::applies(run)).filter_map(|thread| {
        let parent = run.thread(failed_because_of(run, thread.number)?)?;
        (!parent.handled_failed_children.contains(&thread.number)).then_some((thread.number, parent.number))
    });
    let (threads, parents): (BTreeSet<i32>, BTreeSet<i32>) = causes.unzip();
    threads.difference(&parents).count()
}

/// Returns the NodeRun at which the failure of a thread began.
pub(crate) fn failed_node(run: &Run, thread: i32) -> Option<NodeRunRef> {
    let raised = origin(run, thread).map(|it| NodeRunRef::new(it.thread_run_number.unwrap_or(thread), it.position));
    raised.or_else(|| run.current_node_ref(thread))
}

/// Returns the child run for which the NodeRun of [`failed_node`] has waited.
pub(crate) fn failed_child(run: &Run, thread: i32) -> Option<pb::WfRunId> {
    if resumable_rescue::applies(run) {
        return resumable_rescue::causing_child(run);
    }
    let failed = failed_node(run, thread)?;
    let child = run.children.values().find(|child| {
        child.waiting.is_some_and(|waiting| NodeRunRef::new(waiting.thread_run_number, waiting.position) == failed)
    })?;
    Some(pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) })
}

/// Returns the failed child runs for which a run in ERROR waits again after its rescue.
pub(crate) fn failed_children(run: &Run) -> Vec<pb::WfRunId> {
    if run.wf_run.status() != LhStatus::Error {
        return Vec::new();
    }
    let mut children = resumable_rescue::awaited_children(run);
    if !resumable_rescue::applies(run) {
        children.extend(failed_child(run, failed_thread(run)));
    }
    children.retain(|id| {
        history::child_result(run, id)
            .is_some_and(|child| matches!(child.status(), LhStatus::Error | LhStatus::Exception))
    });
    children
}

/// Returns the runs and threads whose rescues let a run with activations continue: first the origin of its failure,
/// then the origins in the other failed children that it waits for, if they have activations too. The runs must be in
/// memory.
pub(super) fn all(state: &State, top: &Run) -> Vec<(pb::WfRunId, i32)> {
    let failed = |id: &pb::WfRunId| {
        state
            .run(&key::run(&top.tenant, id))
            .filter(|run| run.wf_run.status() == LhStatus::Error && !run.is_being_deleted())
    };
    let (mut found, mut pending) = (Vec::new(), VecDeque::from([top]));
    while let Some(mut run) = pending.pop_front() {
        // A run without activations is entered only on the path of the first failure. Only a rescue plan
        // (`plan.rs`) can tell whether its rescue is exact, and the plan follows that path.
        while found.is_empty() || resumable_rescue::applies(run) {
            let thread = failed_thread(run);
            let child = failed_child(run, thread);
            let others = resumable_rescue::awaited_children(run).into_iter().filter(|id| Some(id) != child.as_ref());
            pending.extend(others.filter_map(|id| failed(&id)));
            let Some(child) = child.as_ref().and_then(failed) else {
                found.push((run.id(), thread));
                break;
            };
            run = child;
        }
    }
    found
}
