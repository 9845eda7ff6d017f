//! Makes the tasks of a run follow the commands that control it.
//!
//! `withdrawal` = no attempt begins after a stop · `cancellation` = a run ends for good, with the runs below it ·
//! `corrected_inputs` = attempts that have not begun get corrected values · `abandonment` = a node stops waiting ·
//! `repeated_cancellation` = a parent interrupts a cleanup · `retention` = a child stays while its parent needs it.

pub mod abandonment;
pub mod cancellation;
pub mod corrected_inputs;
pub(crate) mod repeated_cancellation;
pub(crate) mod retention;
pub mod withdrawal;

use super::{Run, TaskRunRef, task_run_ref::is_open};

/// Returns the open TaskRuns of a run. Their NodeRuns are never spilled.
fn open_tasks(run: &Run) -> Vec<TaskRunRef> {
    let all = run.nodes.iter().flat_map(|(node_ref, record)| {
        let reminders = record.reminders.iter().map(|reminder| Some(reminder.event_number));
        let tasks = std::iter::once(None).chain(reminders).map(|reminder| TaskRunRef { node_run: *node_ref, reminder });
        tasks.filter(|at| at.find(record).is_some_and(|task_run| is_open(task_run.status())))
    });
    // A rescue leaves the withdrawn task of a failed thread behind.
    all.filter(|at| at.reminder.is_some() || run.current_node_ref(at.node_run.thread) == Some(at.node_run)).collect()
}
