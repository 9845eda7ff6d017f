//! Checks user tasks: acknowledged actions take effect and last, and every cancellation has a reason (I4, I11, I13).

use std::collections::BTreeMap;

use super::{HistoryIndex, Observation, Violation};
use crate::history::{Action, CallOutcome, HistoryEvent, RunView, UserTaskView, is_final};

struct SentAction<'h> {
    line: usize,
    call: u64,
    action: Action,
    token: &'h str,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let mut sent: BTreeMap<&str, Vec<SentAction<'_>>> = BTreeMap::new();
    for (line, at) in index.lines.iter().enumerate() {
        if let HistoryEvent::Handle { call, task, action, token } = &at.event {
            sent.entry(task).or_default().push(SentAction { line, call: *call, action: *action, token });
        }
    }
    for (run, observation) in index
        .observations
        .iter()
        .flat_map(|(run, observations)| observations.iter().map(move |observation| (run, observation)))
    {
        let Some(view) = observation.view else { continue };
        let is_rescued = index.is_rescued(run, observation.line);
        for task in &view.user_tasks {
            let sent = sent.get(task.task.as_str()).map_or(&[][..], Vec::as_slice);
            check_visible(index, task, sent, observation, violations);
            // A rescued thread may continue after its end, but its user tasks do not.
            if !is_rescued {
                check_cancelled(view, task, sent, observation, violations);
            }
        }
    }
    for super::ViewChange { run, before, now, .. } in index.consecutive_views() {
        for old in &before.user_tasks {
            match now.user_tasks.iter().find(|task| task.task == old.task) {
                None => report("I13", violations, format!("UserTaskRun {} of {run} is gone", old.task)),
                Some(new) if !may_follow(old, new) => {
                    report("I13", violations, format!("a UserTaskRun was {old:?} and is {new:?}"));
                }
                Some(_) => {}
            }
        }
    }
}

fn is_closed(task: &UserTaskView) -> bool {
    matches!(task.status.as_str(), "DONE" | "CANCELLED")
}

/// Returns whether `new` may follow `old`. A closed task changes only by comments; the log of an open one never
/// shrinks.
fn may_follow(old: &UserTaskView, new: &UserTaskView) -> bool {
    if is_closed(old) {
        let ended = |task: &UserTaskView| (task.status.clone(), task.user.clone(), task.epoch, task.token.clone());
        return ended(old) == ended(new);
    }
    old.epoch <= new.epoch && old.log <= new.log && old.scheduled_ms == new.scheduled_ms
}

/// Checks that a read shows the actions that were acknowledged before it was sent, and that the first completion
/// counts.
fn check_visible(
    index: &HistoryIndex<'_>,
    task: &UserTaskView,
    sent: &[SentAction<'_>],
    observation: &Observation<'_>,
    violations: &mut Vec<Violation>,
) {
    let ends = sent.iter().filter(|call| matches!(call.action, Action::Complete | Action::Cancel));
    let ended = ends.filter_map(|call| Some((index.outcomes.get(&call.call)?, call)));
    let first = ended.filter(|((_, outcome), _)| *outcome == CallOutcome::Ok).map(|((line, _), _)| *line).min();
    if first.is_some_and(|line| line < observation.lines_before_read) && !is_closed(task) {
        report("I4", violations, format!("the end of {} was acknowledged, but it is {}", task.task, task.status));
    }
    if task.status != "DONE" {
        return;
    }
    let token = task.token.as_deref().unwrap_or_default();
    let completions = sent
        .iter()
        .filter(|call| call.action == Action::Complete && call.token == token && call.line < observation.line);
    // A repeated completion has the same content, so it does not matter which of its calls took effect.
    match completions.filter(|call| !index.is_refused(call.call)).map(|call| call.line).min() {
        None => report("I4", violations, format!("{} was never completed with {token:?}", task.task)),
        Some(line) if first.is_some_and(|first| first < line) => {
            report(
                "I4",
                violations,
                format!("{} was completed with {token:?} after its end had been acknowledged", task.task),
            );
        }
        Some(_) => {}
    }
}

/// Checks that a cancelled task was cancelled by a call, by its deadline, or because its thread has ended or is halted.
fn check_cancelled(
    view: &RunView,
    task: &UserTaskView,
    sent: &[SentAction<'_>],
    observation: &Observation<'_>,
    violations: &mut Vec<Violation>,
) {
    let by_call = sent.iter().any(|call| call.action == Action::Cancel && call.line < observation.line);
    let due_ms = task.deadline_ms.map(|deadline_ms| task.scheduled_ms + deadline_ms);
    let by_deadline = due_ms.is_some_and(|due_ms| due_ms <= observation.wall_ms);
    let node = view.nodes.iter().find(|node| node.task.as_ref() == Some(&task.task));
    let thread = node.and_then(|node| view.threads.iter().find(|thread| thread.number == node.thread));
    let with_thread = thread.is_none_or(|thread| is_final(&thread.status) || thread.status == "HALTED");
    if task.status == "CANCELLED" && !by_call && !by_deadline && !with_thread {
        report("I11", violations, format!("{task:?} was cancelled without a reason"));
    }
}

fn report(rule: &'static str, violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule, text });
}
