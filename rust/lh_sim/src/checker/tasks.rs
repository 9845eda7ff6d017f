//! Checks attempts: one delivery each, each accepted report visible once, no more attempts than allowed (I4, I7, I9).

use std::collections::BTreeMap;

use super::{HistoryIndex, Violation, scripts};
use crate::history::{AttemptView, CallOutcome, HistoryEvent, RunView, TaskView, is_final, is_final_attempt};

/// A TaskRun and the number of an attempt.
type AttemptKey<'h> = (&'h str, usize);

struct SentReport<'h> {
    line: usize,
    /// Line and wall time of the acknowledgement.
    acknowledged: Option<(usize, i64)>,
    status: &'h str,
    token: &'h str,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let deliveries = deliveries(index, violations);
    check_reconciled(index, violations);
    let reports = reports(index);
    for observations in index.observations.values() {
        for observation in observations {
            for task in observation.view.iter().flat_map(|view| &view.tasks) {
                check_order(task, violations);
                for (number, attempt) in task.attempts.iter().enumerate() {
                    let key = (task.task.as_str(), number);
                    let sent = reports.get(&key).map_or(&[][..], Vec::as_slice);
                    check_visible(index, task, number, attempt, sent, observation.lines_before_read, violations);
                    check_claimed(
                        task,
                        number,
                        attempt,
                        deliveries.get(&key),
                        observation.lines_before_read,
                        violations,
                    );
                }
            }
        }
    }
    // While the simulation is active, the parts of a view need not be consistent.
    for (run, view) in index.last_views().filter(|(_, view)| index.finished_ms.is_some() && !scripts::is_scripted(view))
    {
        check_trail(run, view, violations);
    }
    violations.dedup();
}

fn deliveries<'h>(
    index: &HistoryIndex<'h>,
    violations: &mut Vec<Violation>,
) -> BTreeMap<AttemptKey<'h>, (usize, &'h str)> {
    let mut seen = BTreeMap::new();
    for (at, line) in index.lines.iter().enumerate() {
        let HistoryEvent::Delivered { worker, task, attempt, .. } = &line.event else { continue };
        if let Some((_, other)) = seen.insert((task.as_str(), *attempt), (at, worker.as_str())) {
            let text = format!("attempt {attempt} of {task} was delivered to {other} and to {worker}");
            violations.push(Violation { rule: "I7", text });
        }
    }
    seen
}

/// Checks that a worker can have every attempt offered again that has not reached it (I26).
fn check_reconciled(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    for line in index.lines {
        if let HistoryEvent::Unsettled { worker, task, attempt } = &line.event {
            let text = format!("attempt {attempt} of {task} is claimed for {worker}, which cannot reconcile it");
            violations.push(Violation { rule: "I26", text });
        }
    }
}

fn reports<'h>(index: &HistoryIndex<'h>) -> BTreeMap<AttemptKey<'h>, Vec<SentReport<'h>>> {
    let mut reports: BTreeMap<AttemptKey<'h>, Vec<SentReport<'h>>> = BTreeMap::new();
    for (at, line) in index.lines.iter().enumerate() {
        let HistoryEvent::Report { call, task, attempt, status, token } = &line.event else { continue };
        let acknowledged = index.answered(*call, CallOutcome::Ok).map(|line| (line, index.lines[line].wall_ms));
        reports.entry((task, *attempt)).or_default().push(SentReport { line: at, acknowledged, status, token });
    }
    reports
}

/// Checks that an attempt starts only after the previous one has ended, and that there are not more than allowed.
fn check_order(task: &TaskView, violations: &mut Vec<Violation>) {
    let open = task.attempts.iter().position(|attempt| !is_final_attempt(&attempt.status));
    if open.is_some_and(|open| open + 1 < task.attempts.len()) || task.attempts.len() > task.total_attempts.max(1) {
        let statuses: Vec<&str> = task.attempts.iter().map(|attempt| attempt.status.as_str()).collect();
        let text = format!("{} may have {} attempts, one at a time: {statuses:?}", task.task, task.total_attempts);
        violations.push(Violation { rule: "I9", text });
    }
}

/// Checks that the result of an attempt was reported, and that a read shows every report that was acknowledged before
/// the read was sent.
fn check_visible(
    index: &HistoryIndex<'_>,
    task: &TaskView,
    number: usize,
    attempt: &AttemptView,
    sent: &[SentReport<'_>],
    lines_before_read: usize,
    violations: &mut Vec<Violation>,
) {
    let mut add_violation = |what: String| {
        let text = format!("attempt {number} of {} is {}: {what}", task.task, attempt.status);
        violations.push(Violation { rule: "I4", text });
    };
    let first =
        sent.iter().filter_map(|report| report.acknowledged).filter(|(line, _)| *line < lines_before_read).min();
    if !is_final_attempt(&attempt.status) {
        if first.is_some() {
            add_violation("its report was acknowledged before the read".to_owned());
        }
        return;
    }
    let is_hidden = task.is_activation && attempt.status == "TASK_SUCCESS";
    // The server itself ends an attempt whose step is cancelled before a worker has it (03/E-1007).
    let is_withdrawn = attempt.start_ms.is_none() && attempt.token.as_deref() == Some("The step was cancelled.");
    if !is_hidden
        && !is_withdrawn
        && !attempt.is_adopted()
        && matches!(attempt.status.as_str(), "TASK_SUCCESS" | "TASK_FAILED" | "TASK_EXCEPTION")
    {
        let token = attempt.token.as_deref().unwrap_or_default();
        match sent.iter().find(|report| report.status == attempt.status && report.token == token) {
            None => add_violation(format!("{token:?} was never reported")),
            Some(winner) if first.is_some_and(|(line, _)| line < winner.line) => {
                add_violation(format!("{token:?} was reported after another report had been acknowledged"));
            }
            Some(_) => {}
        }
    }
    if attempt.status == "TASK_TIMEOUT"
        && !index.has_missed_heartbeats(task, attempt)
        && let (Some((_, wall_ms)), Some(start_ms)) = (first, attempt.start_ms)
        && wall_ms < start_ms + task.timeout_ms
    {
        add_violation("its report was acknowledged in time".to_owned());
    }
}

/// Checks that a read shows an attempt as claimed by its worker if it was delivered before the read was sent.
fn check_claimed(
    task: &TaskView,
    number: usize,
    attempt: &AttemptView,
    delivery: Option<&(usize, &str)>,
    lines_before_read: usize,
    violations: &mut Vec<Violation>,
) {
    let Some((line, worker)) = delivery else { return };
    let is_claimed = attempt.start_ms.is_some() && attempt.worker == *worker;
    if *line < lines_before_read && !is_claimed {
        let text = format!(
            "attempt {number} of {} was delivered to {worker}, but is {} with {:?}",
            task.task, attempt.status, attempt.worker
        );
        violations.push(Violation { rule: "I7", text });
    }
}

/// Checks that the trail has the result of every finished task, event and user task once, and nothing else.
fn check_trail(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let Some(trail) = view.trail.as_ref().filter(|_| is_final(&view.status)) else { return };
    let mut expected: Vec<&str> = Vec::new();
    for node in view.nodes.iter().filter(|node| node.status == "COMPLETED" && node.failures == 0) {
        let task = view.tasks.iter().find(|task| node.task.as_ref() == Some(&task.task));
        let last = task.and_then(|task| task.attempts.last());
        expected.extend(last.and_then(|attempt| attempt.token.as_deref()));
        let user_task = view.user_tasks.iter().find(|task| node.task.as_ref() == Some(&task.task));
        expected.extend(user_task.and_then(|task| task.token.as_deref()));
        let event =
            node.awaits.as_ref().and_then(|_| view.events.iter().find(|event| node.event.as_ref() == Some(&event.id)));
        expected.extend(event.map(|event| event.token.as_str()));
    }
    let mut found: Vec<&str> = trail.iter().map(String::as_str).collect();
    expected.sort_unstable();
    found.sort_unstable();
    if expected != found {
        let text = format!("WfRun {run} should have appended {expected:?} and has {found:?}");
        violations.push(Violation { rule: "I4", text });
    }
}
