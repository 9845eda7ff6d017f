//! Checks late reports: an adopted result was reported for the same step and is used once, and only an operator makes a
//! step run again that may have had its effect (I28).

use std::collections::{BTreeMap, BTreeSet};

use super::{HistoryIndex, Violation, scripts};
use crate::history::{AttemptView, HistoryEvent, RunView, TaskView};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let (mut delivered, mut reported) = (BTreeSet::new(), BTreeMap::new());
    for line in index.lines {
        match &line.event {
            HistoryEvent::Delivered { task, attempt, .. } => drop(delivered.insert((task.as_str(), *attempt))),
            HistoryEvent::Report { task, status, token, .. } => drop(reported.insert((token, status), task)),
            _ => {}
        }
    }
    // While the simulation is active, the parts of a view need not be consistent.
    for (run, view) in index.last_views().filter(|_| index.finished_ms.is_some()) {
        for (task, attempt) in adoptions(view) {
            let origin = attempt.token.as_ref().and_then(|token| reported.remove(&(token, &attempt.status)));
            if origin.is_none_or(|origin| step_of(view, origin) != step_of(view, &task.task)) {
                report(violations, format!("{} has adopted a result that is not its own: {attempt:?}", task.task));
            }
        }
        let root = run.split('_').next().unwrap_or(run);
        if scripts::is_scripted(view) && !index.is_rescued_by_operator(root, usize::MAX) {
            check_repetitions(view, &delivered, violations);
        }
    }
}

/// Returns the attempts of a run that have a late result.
pub(super) fn adoptions(view: &RunView) -> impl Iterator<Item = (&TaskView, &AttemptView)> {
    view.tasks.iter().filter_map(|task| Some((task, task.attempts.last().filter(|attempt| attempt.is_adopted())?)))
}

fn step_of<'a>(view: &'a RunView, task: &str) -> Option<&'a str> {
    view.nodes.iter().find(|node| node.task.as_deref() == Some(task)).map(|node| node.node.as_str())
}

/// Checks that each step has at most one task whose last attempt has begun. A script has no loops.
fn check_repetitions(view: &RunView, delivered: &BTreeSet<(&str, usize)>, violations: &mut Vec<Violation>) {
    let has_begun = |task: &&TaskView| delivered.contains(&(task.task.as_str(), task.attempts.len().saturating_sub(1)));
    let mut steps = BTreeSet::new();
    for task in view.tasks.iter().filter(|task| !task.is_activation).filter(has_begun) {
        if let Some(step) = step_of(view, &task.task).filter(|step| !steps.insert(*step)) {
            report(violations, format!("{} has executed {step} again, without a retry or a rescue", task.task));
        }
    }
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I28", text });
}
