//! Checks that sleeps, timeouts and backoffs take effect once, and not early (I11). `liveness` checks that none is
//! lost.

use std::collections::BTreeSet;

use super::{HistoryIndex, Observation, Violation};
use crate::history::{HistoryEvent, NodeView, RunView, TaskView};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    check_once(index, violations);
    for (run, observations) in &index.observations {
        for observation in observations {
            let Some(view) = observation.view else { continue };
            view.nodes.iter().for_each(|node| sleep(run, node, observation, violations));
            view.tasks.iter().for_each(|task| attempts(index, task, observation, violations));
        }
    }
}

/// Checks that timers and other events resume a thread only once: a thread without loops reaches no node twice.
fn check_once(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let loop_free_specs: BTreeSet<&str> = index.lines.iter().filter_map(|line| loop_free_spec(&line.event)).collect();
    for (run, view) in index.last_views() {
        if index.specs.get(run).is_some_and(|spec| loop_free_specs.contains(spec))
            && let Some(node) = visited_twice(view)
        {
            report(violations, format!("thread {} of {run} went on twice: {node:?}", node.thread));
        }
    }
}

fn loop_free_spec(event: &HistoryEvent) -> Option<&str> {
    match event {
        HistoryEvent::Define { spec, once: true, .. } => Some(spec),
        _ => None,
    }
}

fn visited_twice(view: &RunView) -> Option<&NodeView> {
    let (mut nodes, mut positions) = (BTreeSet::new(), BTreeSet::new());
    view.nodes.iter().find(|node| {
        let is_new = nodes.insert((node.thread, node.node.as_str()));
        !positions.insert((node.thread, node.position)) || !is_new
    })
}

fn sleep(run: &str, node: &NodeView, observation: &Observation<'_>, violations: &mut Vec<Violation>) {
    let Some(matures_ms) = node.matures_ms.filter(|_| node.status == "COMPLETED") else { return };
    if node.end_ms.is_none_or(|end_ms| end_ms < matures_ms) || matures_ms > observation.wall_ms {
        report(violations, format!("a sleep of {run} ended early, at {} or before: {node:?}", observation.wall_ms));
    }
}

fn attempts(index: &HistoryIndex<'_>, task: &TaskView, observation: &Observation<'_>, violations: &mut Vec<Violation>) {
    let mut ended_ms = None;
    for attempt in &task.attempts {
        if let (Some(ended_ms), Some(schedule_ms)) = (ended_ms, attempt.schedule_ms)
            && schedule_ms < ended_ms + task.backoff_ms
        {
            report(violations, format!("{} was retried before {} ms: {:?}", task.task, task.backoff_ms, task.attempts));
        }
        if attempt.status == "TASK_TIMEOUT" && !index.has_missed_heartbeats(task, attempt) {
            let due_ms = attempt.start_ms.map(|start_ms| start_ms + task.timeout_ms);
            if due_ms.is_none_or(|due_ms| {
                attempt.end_ms.is_none_or(|end_ms| end_ms < due_ms) || due_ms > observation.wall_ms
            }) {
                report(violations, format!("an attempt of {} timed out early: {attempt:?}", task.task));
            }
        }
        ended_ms = attempt.end_ms;
    }
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I11", text });
}
