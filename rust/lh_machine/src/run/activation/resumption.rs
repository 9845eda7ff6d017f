//! Orders the outcomes of threads that resume together by the time at which they happened (03/E-1175).
//!
//! While a run is stopped, its tasks end and its timers expire, but their outcomes do not enter the *inbox*, where
//! outcomes wait for the workflow. In the order of the threads, a timeout could then overtake a task that had ended in
//! time.

use std::{cmp::Reverse, collections::BinaryHeap};

use super::{branch, is_awaited, node_type};
use crate::{
    pb::{LhStatus, node_run::NodeType},
    run::{NodeRunRef, Run, advance, halt, milliseconds, waits::events},
    state::Context,
};

/// Resumes the threads of a Python workflow (`is_resumable`) that nothing halts any more, and ends their operations,
/// the earliest first. Returns whether anything has changed.
pub(in crate::run) fn resume_together(run: &mut Run, context: &mut Context<'_>) -> bool {
    if !run.spec.is_resumable {
        return false;
    }
    let halted = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Halted);
    let mut has_changed = false;
    for number in halted.map(|thread| thread.number).collect::<Vec<_>>() {
        has_changed |= halt::release(run, number, context);
    }
    if !has_changed {
        return false;
    }
    let entry = |run: &Run, thread: i32| Some(Reverse((outcome_time(run, thread)?, thread)));
    let mut due: BinaryHeap<_> = run.wf_run.thread_runs.iter().filter_map(|it| entry(run, it.number)).collect();
    // The last thread is left to the ordinary pass. A thread returns to the heap, because the thread of a handler may
    // have several events.
    while let Some(Reverse((_, thread))) = due.pop().filter(|_| !due.is_empty()) {
        if run.thread_index(thread).is_some_and(|index| advance::step(run, index, context)) {
            due.extend(entry(run, thread));
        }
    }
    true
}

/// Returns the key by which a branch's outcome is ordered: the time at which its operation has ended, in ms since the
/// epoch, and the sequence number of its event. For an operation that has not ended, the result is `None`, or a key
/// that does not matter because a step of the thread changes nothing.
fn outcome_time(run: &Run, thread: i32) -> Option<(i64, u64)> {
    let at = NodeRunRef::current(run.thread(thread).filter(|it| it.status() == LhStatus::Running)?);
    if !is_awaited(run, at) || branch(run, thread)?.is_idle {
        return None;
    }
    let record = run.nodes.get(&at)?;
    let time = match node_type(run, at)? {
        NodeType::Sleep(sleep) => sleep.maturation_time.filter(|_| sleep.matured),
        NodeType::Task(_) => record.task_run.as_ref()?.attempts.last()?.end_time,
        NodeType::UserTask(_) => record.user_task_run.as_ref()?.events.last()?.time,
        NodeType::ExternalEvent(waiting) => {
            let posted = events::eligible(run, &waiting.external_event_def_id.as_ref()?.name, at)?;
            return Some((milliseconds(posted.event.as_ref()?.created_at.as_ref()?), posted.sequence));
        }
        // The end of a child run has no time here. It comes first, so that a timeout does not discard finished work.
        _ => return Some((0, 0)),
    };
    Some((milliseconds(&time?), 0))
}
