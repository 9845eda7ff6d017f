//! Makes the tasks of a run follow the commands that control it.
//!
//! * `withdrawal` lets no attempt begin after a stop, and `abandonment` lets a node stop waiting.
//! * `retention` keeps a child while its parent needs it.

pub mod abandonment;
pub(crate) mod retention;
pub mod withdrawal;

use super::{Run, TaskRunRef, task_run_ref::is_open};

/// Returns the open TaskRuns of a run. Their NodeRuns are never spilled.
pub(crate) fn open_tasks(run: &Run) -> Vec<TaskRunRef> {
    let all = run.nodes.iter().flat_map(|(node_ref, record)| {
        let reminders = record.reminders.iter().map(|reminder| Some(reminder.event_number));
        let tasks = std::iter::once(None).chain(reminders).map(|reminder| TaskRunRef { node_run: *node_ref, reminder });
        tasks.filter(|at| at.find(record).is_some_and(|task_run| is_open(task_run.status())))
    });
    // A rescue leaves the withdrawn task of a failed thread behind.
    all.filter(|at| at.reminder.is_some() || run.current_node_ref(at.node_run.thread) == Some(at.node_run)).collect()
}
