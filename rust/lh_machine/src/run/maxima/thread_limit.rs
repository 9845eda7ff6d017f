//! Limits the number of active ThreadRuns (03/E-910..922).
//!
//! Further threads wait in a queue, and completed threads are *archived* to make room for them: the public WfRun no
//! longer lists these threads. A *group* is a range of threads that one node has started, with its own maximum.

use std::collections::BTreeMap;

use crate::run::{NodeRunRef, Run, halt, is_terminal, milliseconds, scope::masking, start, waits::deadline};
use crate::{
    internal::{self, ThreadGroup, deadline::Archive, deadline::Kind},
    pb::{self, LhStatus, ThreadType, thread_retention_policy::ThreadGcPolicy},
    state::Context,
    version::{ARCHIVED_BATCHES, MachineVersion},
};

/// Maximum number of active ThreadRuns of a WfRun, including thread 0 and completed ones that are not archived
/// (03/E-910). It is no setting, because every replica and every replay of the log must use the same number.
pub const ACTIVE_THREADS_MAX: usize = 65;

/// Number of active ThreadRuns from which completed ones are archived at once (03/E-921).
const ARCHIVE_FROM: usize = ACTIVE_THREADS_MAX * 9 / 10;

/// Number of active ThreadRuns from which completed ones are archived in batches, because each removal moves all later
/// threads. Those that have not completed still exceed `ACTIVE_THREADS_MAX` then, so no queued thread starts later.
const BATCHES_FROM: usize = 128;

/// A batch is archived when one of this many active ThreadRuns has completed.
const THREADS_PER_COMPLETED: usize = 16;

/// Returns whether a new thread of this type has to wait. Handlers never wait: the threads that they serve could wait
/// for them forever (03/E-915).
pub(in crate::run) fn must_wait(run: &Run, kind: ThreadType) -> bool {
    kind == ThreadType::Child && run.wf_run.thread_runs.len() >= ACTIVE_THREADS_MAX
}

/// Queues a new thread. It has its final number, but neither Variables nor NodeRuns (03/E-911).
pub(in crate::run) fn enqueue(
    run: &mut Run,
    mut thread: pb::ThreadRun,
    inputs: BTreeMap<String, pb::VariableValue>,
    group: Option<ThreadGroup>,
) {
    thread.set_status(LhStatus::Starting);
    thread.current_node_position = 0;
    run.wf_run.thread_run_queue.push(thread.number);
    let is_masked = |name: &&String| {
        run.spec_of(thread.number).declared(&thread.thread_spec_name, name).is_some_and(|it| it.masked)
    };
    let masked = inputs.keys().filter(is_masked).cloned().collect();
    run.queued_threads.insert(thread.number, internal::QueuedThread { thread: Some(thread), inputs, masked, group });
}

/// Starts queued threads in order while the limit allows. Halted ones do not block later ones (03/E-912, E-914).
/// Returns whether anything changed.
pub(in crate::run) fn start_queued(run: &mut Run, context: &mut Context<'_>) -> bool {
    let is_halted =
        |queued: &internal::QueuedThread| queued.thread.as_ref().is_some_and(|it| it.status() == LhStatus::Halted);
    // Avoids iterating over a queue that may be long, in each of many passes.
    let any_halted = run.may_have_halted_in_queue && run.queued_threads.values().any(is_halted);
    run.may_have_halted_in_queue = any_halted;
    if run.wf_run.thread_run_queue.is_empty() {
        return false;
    }
    let mut changed = false;
    let mut at = 0;
    while let Some(&number) = run.wf_run.thread_run_queue.get(at) {
        let group = run.queued_threads.get(&number).and_then(|queued| queued.group);
        let has_capacity = has_capacity(run, group);
        if !any_halted && !has_capacity {
            let Some(group) = group else { break };
            // The queue is sorted by number, so this skips the rest of the full group.
            at = run.wf_run.thread_run_queue.partition_point(|number| *number <= group.last).max(at + 1);
            continue;
        }
        changed |= halt::release_queued(run, number);
        let is_ready = run.thread(number).is_some_and(|thread| thread.status() == LhStatus::Starting);
        if !has_capacity || !is_ready {
            at += 1;
        } else {
            run.wf_run.thread_run_queue.remove(at);
            if let Some(internal::QueuedThread { thread: Some(thread), inputs, masked, .. }) =
                run.queued_threads.remove(&number)
            {
                start::activate_thread(run, thread, inputs, context);
                masking::mask_inputs(run, number, &masked, context);
                changed = true;
            }
        }
    }
    changed
}

/// Returns whether a queued thread of this group, or one without a group, may start.
fn has_capacity(run: &Run, group: Option<ThreadGroup>) -> bool {
    let threads = &run.wf_run.thread_runs;
    !run.is_terminal()
        && group.map_or(threads.len() < ACTIVE_THREADS_MAX, |group| {
            let members = threads.iter().filter(|thread| (group.first..=group.last).contains(&thread.number));
            let has_failed = |thread: &pb::ThreadRun| matches!(thread.status(), LhStatus::Error | LhStatus::Exception);
            // No further call of a Python workflow starts after a failure (03/E-1133).
            let is_paused = run.spec.is_resumable && members.clone().any(has_failed);
            !is_paused && members.filter(|thread| !is_terminal(thread.status())).count() < group.at_once as usize
        })
}

/// Schedules the archiving of a completed thread, if its ThreadSpec has a retention period.
pub(in crate::run) fn schedule_archiving(run: &mut Run, number: i32, context: &Context<'_>) {
    if let Some(seconds) = run.thread(number).and_then(|thread| retention_seconds(run, thread)).filter(|it| *it > 0) {
        let due_ms = context.now_ms.saturating_add(seconds.saturating_mul(1000));
        // The position -1 makes this a deadline of the thread, and not of one of its NodeRuns.
        deadline::add(run, NodeRunRef::new(number, -1), due_ms, Kind::Archive(Archive {}));
    }
}

fn retention_seconds(run: &Run, thread: &pb::ThreadRun) -> Option<i64> {
    match run.spec_of(thread.number).thread(&thread.thread_spec_name)?.retention_policy.as_ref()?.thread_gc_policy? {
        ThreadGcPolicy::SecondsAfterThreadTermination(seconds) => Some(seconds),
    }
}

/// Archives all completed threads while there are many. Called at the start of a pass and when a thread completes.
pub(in crate::run) fn archive_if_crowded(run: &mut Run, version: MachineVersion) {
    let threads = &run.wf_run.thread_runs;
    if threads.len() < ARCHIVE_FROM {
        return;
    }
    if threads.len() >= BATCHES_FROM && version.is_at_least(ARCHIVED_BATCHES) {
        let completed = threads.iter().filter(|thread| thread.status == LhStatus::Completed as i32).count();
        if completed < threads.len() / THREADS_PER_COMPLETED {
            return;
        }
    }
    archive(run, |_, _| true);
}

/// Archives threads whose retention period has ended (03/E-921). Called when the run has finished its passes.
pub(in crate::run) fn archive_expired(run: &mut Run, now_ms: i64) {
    if run.wf_run.thread_runs.len() > 1 && (run.spec.archives_threads || run.migration.is_some()) {
        archive(run, |run, thread| {
            let end_ms = thread.end_time.as_ref().map(milliseconds).unwrap_or_default();
            let seconds = retention_seconds(run, thread);
            seconds.is_some_and(|seconds| end_ms.saturating_add(seconds.saturating_mul(1000)) <= now_ms)
        });
    }
}

/// Removes COMPLETED threads other than thread 0 from the public record (03/E-920).
fn archive(run: &mut Run, applies: impl Fn(&Run, &pb::ThreadRun) -> bool) {
    // The index 0 is that of thread 0, which is never archived.
    let threads = run.wf_run.thread_runs.iter().enumerate().skip(1);
    let archivable = threads.filter(|(_, thread)| thread.status() == LhStatus::Completed && applies(run, thread));
    let indices: Vec<usize> = archivable.map(|(index, _)| index).collect();
    let Some(&first) = indices.first() else { return };
    // A pass may be iterating over this list, and must not skip a thread.
    run.cursor -= indices.partition_point(|index| *index < run.cursor);
    let mut visited = first..;
    let is_archived = |_: &mut pb::ThreadRun| visited.next().is_some_and(|index| indices.binary_search(&index).is_ok());
    for thread in run.wf_run.thread_runs.extract_if(first.., is_archived) {
        run.archived_threads.insert(thread.number, thread);
    }
}
