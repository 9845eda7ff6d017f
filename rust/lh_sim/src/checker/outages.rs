//! Checks that an attempt that has finished in time never times out, however long its report is held up (I29).

use std::collections::BTreeSet;

use super::{HistoryIndex, Violation};
use crate::history::HistoryEvent;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let mut finished = BTreeSet::new();
    for line in index.lines {
        if let HistoryEvent::Finished { task, attempt } = &line.event {
            finished.insert((task, *attempt));
        }
    }
    let views = index.observations.values().flatten().filter_map(|observation| observation.view);
    for task in views.flat_map(|view| &view.tasks) {
        for (number, attempt) in task.attempts.iter().enumerate() {
            if attempt.status == "TASK_TIMEOUT" && finished.remove(&(&task.task, number)) {
                let text =
                    format!("attempt {number} of {} has finished in time, but timed out: {attempt:?}", task.task);
                violations.push(Violation { rule: "I29", text });
            }
        }
    }
}
