//! Checks that everything finishes once the faults have stopped: no timer, queue entry or report is lost (I8, I10).

use super::{HistoryIndex, Violation};
use crate::history::{TaskView, is_final, is_final_attempt};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    if index.finished_ms.is_none() {
        return;
    }
    for (run, view) in index.last_views() {
        if !is_final(&view.status) {
            let open: Vec<_> = view.nodes.iter().filter(|node| !is_final(&node.status)).collect();
            let task = view.tasks.iter().find(|task| open.iter().any(|node| node.task.as_ref() == Some(&task.task)));
            let halted: Vec<_> = view.threads.iter().filter(|thread| !is_final(&thread.status)).collect();
            let text = format!("WfRun {run} stays {} at {open:?} with {task:?}, {halted:?}", view.status);
            violations.push(Violation { rule: "I10", text });
        }
        // The tasks of halted threads and the reminders of user tasks run to their end, too, unless they were withdrawn.
        // A thread whose retry is lost would stay HALTING. The interrupt of a stopped thread may fail its node.
        let is_withdrawn = |task: &TaskView| {
            let node = view.nodes.iter().find(|node| node.task.as_ref() == Some(&task.task));
            let mut halted = view.threads.iter().filter(|thread| thread.status == "HALTED");
            let is_halted = halted.any(|thread| node.is_none_or(|node| node.thread == thread.number));
            task.status == "TASK_PENDING" && (is_halted || node.is_some_and(|node| is_final(&node.status)))
        };
        let is_open = |task: &TaskView| task.attempts.iter().any(|attempt| !is_final_attempt(&attempt.status));
        let open = view.tasks.iter().find(|task| is_open(task) && !is_withdrawn(task));
        if let Some(task) = open.filter(|_| is_final(&view.status)) {
            let text = format!("WfRun {run} is {} with an open task {task:?}", view.status);
            violations.push(Violation { rule: "I8", text });
        }
    }
}
