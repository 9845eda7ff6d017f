//! Checks that statuses follow the allowed edges, that final ones never change, and that times are in order (I13).

use std::collections::BTreeMap;

use super::{
    HistoryIndex, Violation,
    edges::{Edges, NODE_RUN, TASK_RUN, THREAD_RUN, WF_RUN, is_status, may_follow},
};
use crate::history::{NodeView, RunView, TaskView, is_final, is_final_attempt};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    for super::ViewChange { run, before, now: view, line } in index.consecutive_views() {
        let is_rescued = index.is_rescued(run, line);
        compare(run, before, view, is_rescued, violations);
    }
    for (run, observations) in &index.observations {
        for view in observations.iter().filter_map(|observation| observation.view) {
            statuses(run, view, violations);
            times(run, view, violations);
        }
    }
}

/// Checks that the contract has each status.
fn statuses(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let mut check_status = |what: &str, edges: Edges, status: &str| {
        if !is_status(edges, status) {
            report(violations, format!("{what} of {run} is {status}"));
        }
    };
    check_status("the WfRun", WF_RUN, &view.status);
    view.threads.iter().for_each(|thread| check_status("a ThreadRun", THREAD_RUN, &thread.status));
    view.nodes.iter().for_each(|node| check_status("a NodeRun", NODE_RUN, &node.status));
    view.tasks.iter().for_each(|task| check_status("a TaskRun", TASK_RUN, &task.status));
}

fn compare(run: &str, before: &RunView, now: &RunView, is_rescued: bool, violations: &mut Vec<Violation>) {
    if !follows(WF_RUN, &before.status, &now.status, is_rescued) {
        report(violations, format!("WfRun {run} went from {} to {}", before.status, now.status));
    }
    if before.is_whole && !is_unchanged(before, now) {
        report(violations, format!("WfRun {run} was COMPLETED as {before:?} and is {now:?}"));
    }
    threads(run, before, now, is_rescued, violations);
    let nodes: BTreeMap<(i32, i32), &NodeView> =
        now.nodes.iter().map(|node| ((node.thread, node.position), node)).collect();
    for old in &before.nodes {
        let position = (old.thread, old.position);
        match nodes.get(&position) {
            None => report(violations, format!("NodeRun {position:?} of {run} is gone")),
            Some(new) if new.node != old.node || !node_follows(old, new) => {
                report(violations, format!("NodeRun {position:?} of {run} was {old:?} and is {new:?}"));
            }
            Some(_) => {}
        }
    }
    let tasks: BTreeMap<&str, &TaskView> = now.tasks.iter().map(|task| (task.task.as_str(), task)).collect();
    for old in &before.tasks {
        match tasks.get(old.task.as_str()) {
            None => report(violations, format!("TaskRun {} is gone", old.task)),
            Some(new) => {
                let is_reopened = old.attempts.last().is_some_and(|last| last.takes_late_report())
                    && new.attempts.len() > old.attempts.len();
                if !may_follow(TASK_RUN, &old.status, &new.status) && !is_reopened {
                    report(violations, format!("TaskRun {} went from {} to {}", old.task, old.status, new.status));
                }
                compare_attempts(old, new, violations);
            }
        }
    }
}

/// Returns whether a COMPLETED run has not changed. Events may still arrive, and user tasks may get comments
/// (`user_tasks` checks them). A halted thread may still be resumed without effect (E-703). Tasks of halted threads and
/// reminders run to their end (E-604), but no new ones start.
fn is_unchanged(before: &RunView, now: &RunView) -> bool {
    let open = |task: &&TaskView| !is_final_attempt(&task.status);
    let open: Vec<&str> = before.tasks.iter().filter(open).map(|task| task.task.as_str()).collect();
    let comparable_task = |task: &TaskView| match open.contains(&task.task.as_str()) {
        true => TaskView { status: String::new(), attempts: Vec::new(), ..task.clone() },
        false => task.clone(),
    };
    let comparable = |view: &RunView| RunView {
        is_whole: true,
        events: Vec::new(),
        user_tasks: Vec::new(),
        tasks: view.tasks.iter().map(comparable_task).collect(),
        ..view.clone()
    };
    let all_threads_ended = before.threads.iter().all(|thread| is_final(&thread.status));
    before.trail == now.trail && (!all_threads_ended || comparable(before) == comparable(now))
}

fn node_follows(old: &NodeView, new: &NodeView) -> bool {
    if is_final(&old.status) {
        new == old || may_fail_again(old, new)
    } else {
        may_follow(NODE_RUN, &old.status, &new.status)
    }
}

/// Returns whether `now` may follow `before`. A rescue leads out of ERROR, which no view may have shown.
fn follows(edges: Edges, before: &str, now: &str, is_rescued: bool) -> bool {
    may_follow(edges, before, now) || (is_rescued && may_follow(edges, before, "ERROR"))
}

/// Returns whether both views show a failure. A failed NodeRun can fail once more, with an interrupt of its thread.
fn may_fail_again(old: &NodeView, new: &NodeView) -> bool {
    let has_failed = |node: &NodeView| matches!(node.status.as_str(), "ERROR" | "EXCEPTION");
    has_failed(old) && has_failed(new) && old.failures < new.failures
}

fn threads(run: &str, before: &RunView, now: &RunView, is_rescued: bool, violations: &mut Vec<Violation>) {
    for old in &before.threads {
        match now.threads.iter().find(|thread| thread.number == old.number) {
            None => report(violations, format!("ThreadRun {} of {run} is gone", old.number)),
            Some(new)
                if (&old.kind, old.parent) != (&new.kind, new.parent)
                    || !follows(THREAD_RUN, &old.status, &new.status, is_rescued) =>
            {
                report(violations, format!("ThreadRun of {run} was {old:?} and is {new:?}"));
            }
            Some(_) => {}
        }
    }
}

fn compare_attempts(old: &TaskView, new: &TaskView, violations: &mut Vec<Violation>) {
    for (number, before) in old.attempts.iter().enumerate() {
        let now = new.attempts.get(number);
        // An open attempt may go back: a claim can be undone, and a stop withdraws it.
        let is_allowed = now.is_some_and(|now| !is_final_attempt(&before.status) || now == before);
        if !is_allowed {
            report(violations, format!("attempt {number} of {} was {before:?} and is {now:?}", old.task));
        }
    }
}

fn times(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let mut last: BTreeMap<i32, &NodeView> = BTreeMap::new();
    for node in &view.nodes {
        if node.end_ms.is_some_and(|end_ms| end_ms < node.arrival_ms) {
            report(violations, format!("a NodeRun of {run} ended before it began: {node:?}"));
        }
        if let Some(before) = last.insert(node.thread, node)
            && node.arrival_ms < before.end_ms.unwrap_or(before.arrival_ms)
        {
            report(violations, format!("NodeRuns of {run} overlap: {before:?}, {node:?}"));
        }
    }
    for task in &view.tasks {
        let mut latest = i64::MIN;
        for time in task.attempts.iter().flat_map(|attempt| [attempt.schedule_ms, attempt.start_ms, attempt.end_ms]) {
            let Some(time) = time else { continue };
            if time < latest {
                report(violations, format!("times of {} go back: {:?}", task.task, task.attempts));
                break;
            }
            latest = time;
        }
    }
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I13", text });
}
