//! Checks the runs of scripted workflows: each request fits the state that the worker has stored, no task succeeds twice,
//! and a completed workflow has got each result once (I27).

use std::collections::BTreeSet;

use lh_scripted::definitions::START_NODE;

use super::{HistoryIndex, Violation};
use crate::history::{HistoryEvent, RunView, TaskView};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    for line in index.lines {
        if let HistoryEvent::Misled { task, reason } = &line.event {
            report(violations, format!("the worker of {task} cannot continue: {reason}"));
        }
    }
    // While the simulation is active, the parts of a view need not be consistent.
    for (run, view) in index.last_views().filter(|(_, view)| index.finished_ms.is_some() && is_scripted(view)) {
        check_successes(run, view, violations);
        check_trail(run, view, violations);
    }
}

/// Returns whether activations decide what a run does.
pub(super) fn is_scripted(view: &RunView) -> bool {
    view.nodes.first().is_some_and(|node| node.node == START_NODE)
}

fn successful_tasks(view: &RunView) -> impl Iterator<Item = &TaskView> {
    view.tasks.iter().filter(|task| !task.is_activation && task.status == "TASK_SUCCESS")
}

/// Checks that no node has two tasks that have succeeded. A script has no loops.
fn check_successes(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let mut names = BTreeSet::new();
    for task in successful_tasks(view) {
        let node = view.nodes.iter().find(|node| node.task.as_ref() == Some(&task.task));
        if let Some(node) = node.filter(|node| !names.insert(&node.node)) {
            report(violations, format!("the task at {} of {run} has succeeded twice", node.node));
        }
    }
}

fn check_trail(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let Some(trail) = view.trail.as_ref().filter(|_| view.status == "COMPLETED") else { return };
    let mut expected: Vec<&String> =
        successful_tasks(view).filter_map(|task| task.attempts.last()?.token.as_ref()).collect();
    let mut found: Vec<&String> = trail.iter().collect();
    expected.sort_unstable();
    found.sort_unstable();
    if expected != found {
        report(violations, format!("WfRun {run} should have got {expected:?} and has {found:?}"));
    }
}

/// Returns the number of activations that have succeeded without a delivery, because a report has carried them.
pub(super) fn count_early(index: &HistoryIndex<'_>) -> usize {
    let delivered = index.lines.iter().filter_map(|line| match &line.event {
        HistoryEvent::Delivered { task, .. } => Some(task),
        _ => None,
    });
    let delivered: BTreeSet<&String> = delivered.collect();
    let tasks = index.last_views().flat_map(|(_, view)| &view.tasks);
    tasks.filter(|task| task.is_activation && task.status == "TASK_SUCCESS" && !delivered.contains(&task.task)).count()
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I27", text });
}
