//! Checks threads: one handler for each interrupt and failure, parents that wait for their children, and stopped runs
//! that do not advance (I4, I10, I13).

use std::collections::BTreeSet;

use super::{HistoryIndex, Observation, Violation};
use crate::history::{Action, CallOutcome, RunView, is_final};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    for (run, observations) in &index.observations {
        for observation in observations {
            let Some(view) = observation.view else { continue };
            handlers(index, run, view, violations);
            children(index, run, observation, view, violations);
        }
        check_stopped(index, run, observations, violations);
    }
}

/// Checks that each interrupt and each failure has one handler in each thread.
fn handlers(index: &HistoryIndex<'_>, run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let is_rescued = index.operations(run).iter().any(|operation| operation.action == Action::Rescue)
        || index.has_silence(run, usize::MAX);
    let mut seen = BTreeSet::new();
    for thread in view.threads.iter().filter(|thread| matches!(thread.kind.as_str(), "INTERRUPT" | "FAILURE_HANDLER")) {
        // A rescued WAIT_FOR_THREADS node waits for its thread again and handles its failure again.
        let may_repeat = thread.serves.is_none() && is_rescued;
        if !seen.insert((&thread.kind, thread.parent, &thread.serves)) && !may_repeat {
            let text = format!("WfRun {run} has two handlers for one thing: {thread:?}");
            violations.push(Violation { rule: "I4", text });
        }
    }
}

/// Checks that a child run was COMPLETED if its parent has finished waiting for it.
fn children(
    index: &HistoryIndex<'_>,
    run: &str,
    parent: &Observation<'_>,
    view: &RunView,
    violations: &mut Vec<Violation>,
) {
    let waits = view.nodes.iter().filter(|node| node.status == "COMPLETED" && node.node.ends_with("wait-child"));
    for child in waits.filter_map(|node| node.child.as_deref()) {
        let later = index
            .observations
            .get(child)
            .into_iter()
            .flatten()
            .filter(|observation| observation.lines_before_read > parent.line);
        if let Some(found) = later.filter_map(|observation| observation.view).find(|found| found.status != "COMPLETED")
        {
            let text = format!("WfRun {run} has waited for {child}, which is {}", found.status);
            violations.push(Violation { rule: "I10", text });
        }
    }
}

/// Checks that the first thread of a stopped run does not advance between the acknowledgement of the stop and the next
/// resume or rescue. A resume or rescue that was sent while the run was being stopped may have taken effect after the
/// stop.
fn check_stopped(
    index: &HistoryIndex<'_>,
    run: &str,
    observations: &[Observation<'_>],
    violations: &mut Vec<Violation>,
) {
    let operations = index.operations(run);
    let stops = operations.iter().filter(|operation| operation.action == Action::Stop && operation.thread == 0);
    for stop in stops {
        let Some((acknowledged, CallOutcome::Ok)) = index.outcomes.get(&stop.call) else { continue };
        let resumptions =
            index.operations_of_tree(run).filter(|other| matches!(other.action, Action::Resume | Action::Rescue));
        let may_follow = resumptions.filter(|other| index.finished_at(other.call) > stop.line);
        let until = may_follow.map(|other| other.line).min().unwrap_or(usize::MAX);
        let stopped_views = observations
            .iter()
            .filter(|observation| observation.lines_before_read > *acknowledged && observation.line < until);
        let mut stopped_views = stopped_views.filter_map(|observation| observation.view);
        let Some(first) = stopped_views.next().filter(|view| !is_final(&view.status)) else { continue };
        // A stop does not change a failed run (03/E-701), which a late report may then rescue (04/E-2812).
        let was_halted = first.threads.iter().any(|thread| thread.number == 0 && thread.is_stopped);
        let before_stop = observations.iter().filter(|observation| observation.line < stop.line);
        if !was_halted
            && index.has_silence(run, *acknowledged)
            && had_failed(
                first,
                before_stop.filter_map(|observation| observation.view),
                index.lines[*acknowledged].wall_ms,
            )
        {
            continue;
        }
        for view in std::iter::once(first).chain(stopped_views) {
            if let Some(thread) = view.threads.iter().find(|thread| thread.number == 0 && thread.status == "RUNNING") {
                let text = format!("WfRun {run} was stopped and goes on: {thread:?}");
                violations.push(Violation { rule: "I13", text });
                return;
            }
            let (before, now) = (current_node(first), current_node(view));
            let has_moved = before.map(|(position, _)| position) != now.map(|(position, _)| position);
            let has_completed = before != now && now.is_some_and(|(_, status)| status == "COMPLETED");
            if has_moved || has_completed || view.status == "COMPLETED" {
                let text = format!("WfRun {run} was stopped at {before:?} and went on to {now:?}");
                violations.push(Violation { rule: "I13", text });
                return;
            }
        }
    }
}

/// Returns whether a run may have been in a failed state at a stop, given the views after and before that stop.
///
/// A run fails at the current node of its first thread. So the failure of another thread does not count, and neither
/// does a failure that the first thread had left behind before the stop.
fn had_failed<'a>(after: &RunView, before: impl Iterator<Item = &'a RunView>, acknowledged_ms: i64) -> bool {
    let of_same_run = before.filter(|view| view.start_ms == after.start_ms); // a later run may reuse the id
    let reached = of_same_run.filter_map(current_node).map(|(position, _)| position).max().unwrap_or(0);
    let mut candidates = after.nodes.iter().filter(|node| node.thread == 0 && node.position >= reached);
    candidates.any(|node| node.status == "ERROR" && node.end_ms.is_some_and(|end_ms| end_ms <= acknowledged_ms))
}

/// Returns position and status of the first thread's current node.
fn current_node(view: &RunView) -> Option<(i32, &str)> {
    let nodes = view.nodes.iter().filter(|node| node.thread == 0);
    nodes.map(|node| (node.position, node.status.as_str())).max_by_key(|(position, _)| *position)
}
