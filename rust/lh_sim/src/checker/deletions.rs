//! Checks that deleted runs stay deleted with everything that belongs to them, and that no other run is missing (I1,
//! I10).

use std::collections::BTreeMap;

use super::{HistoryIndex, Observation, Violation};
use crate::history::{Action, CallOutcome, HistoryEvent, RunView, is_final};

/// Time after which a run whose retention is over must have been deleted.
const DELETION_DELAY_MAX_MS: i64 = 5_000;

/// Returns the runs that were deleted after the last attempt to start them had finished, each with the line from which
/// it may be missing and the line at which the deletion was acknowledged.
pub(super) fn deleted<'h>(index: &HistoryIndex<'h>) -> BTreeMap<&'h str, (usize, usize)> {
    let starts = last_starts(index);
    let mut deleted = BTreeMap::new();
    for (run, operations) in &index.operations {
        let start = starts.get(run).copied().unwrap_or_default();
        let deletions = || operations.iter().filter(|other| other.action == Action::Delete && start <= other.line);
        let sent = deletions().map(|deletion| deletion.line).min();
        let acknowledged = deletions().filter_map(|deletion| index.acknowledged(deletion.call)).min();
        deleted.extend(sent.zip(acknowledged).map(|lines| (*run, lines)));
    }
    deleted
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let posts = last_posts(index);
    for (run, (sent, acknowledged)) in deleted(index) {
        let observations = index.observations.get(run).map_or(&[][..], Vec::as_slice);
        for observation in observations.iter().filter(|observation| observation.lines_before_read > acknowledged) {
            if observation.view.is_some() {
                report(violations, format!("WfRun {run} was deleted and is there (line {})", observation.line + 1));
            }
            // After retention has deleted a run, events posted to it later remain, even if the run is deleted once
            // more.
            let may_remain = |what: &&String| {
                let id = what.strip_prefix("ExternalEvent ").unwrap_or_default();
                posts.get(&(run, id)).is_some_and(|last| *last > sent || retains(index, run))
            };
            let leftovers: Vec<&String> = observation.leftovers.iter().filter(|what| !may_remain(what)).collect();
            if !leftovers.is_empty() {
                report(
                    violations,
                    format!("WfRun {run} was deleted and {leftovers:?} is left (line {})", observation.line + 1),
                );
            }
        }
    }
    check_retention(index, violations);
}

/// Returns whether a run has a retention time, as far as its WfSpec is known.
pub(super) fn retains(index: &HistoryIndex<'_>, run: &str) -> bool {
    let views = index.observations.get(run).into_iter().flatten().filter_map(|observation| observation.view);
    let mut specs = views.map(|view| view.spec.as_str()).chain(index.specs.get(run).copied());
    specs.any(|spec| index.retention_ms.contains_key(spec))
}

/// Returns whether a run may be missing at some time: a client requested its deletion, or its retention can end.
pub(super) fn may_ever_be_missing(index: &HistoryIndex<'_>, run: &str) -> bool {
    index.operations(run).iter().any(|operation| operation.action == Action::Delete) || retains(index, run)
}

/// Returns the line at which the last start of each run had finished.
fn last_starts<'h>(index: &HistoryIndex<'h>) -> BTreeMap<&'h str, usize> {
    let mut last = BTreeMap::new();
    for line in index.lines {
        if let HistoryEvent::Start { call, run, .. } = &line.event {
            let latest: &mut usize = last.entry(run.as_str()).or_default();
            *latest = index.finished_at(*call).max(*latest);
        }
    }
    last
}

/// Returns the line at which the last post of each event had finished, by run and event.
fn last_posts<'h>(index: &HistoryIndex<'h>) -> BTreeMap<(&'h str, &'h str), usize> {
    let mut last = BTreeMap::new();
    for line in index.lines {
        if let HistoryEvent::Post { call, run, id, .. } = &line.event {
            let latest: &mut usize = last.entry((run.as_str(), id.as_str())).or_default();
            *latest = index.finished_at(*call).max(*latest);
        }
    }
    last
}

/// Returns whether an existing run may be missing by now: a client requested its deletion, or its retention has ended.
pub(super) fn may_be_missing(index: &HistoryIndex<'_>, run: &str, observation: &Observation<'_>) -> bool {
    let is_deleted = index.operations(run).iter().any(|operation| {
        let refused = matches!(index.outcomes.get(&operation.call), Some((_, CallOutcome::Refused)));
        operation.action == Action::Delete && operation.line < observation.line && !refused
    });
    is_deleted || is_expired(index, run, observation)
}

fn is_expired(index: &HistoryIndex<'_>, run: &str, observation: &Observation<'_>) -> bool {
    let mut views = index.observations.get(run).into_iter().flatten().filter_map(|other| other.view);
    let Some(last) = views.next_back() else {
        // No view of the run exists; of a child not even the WfSpec is known.
        return retains(index, run) || (run.contains('_') && !index.retention_ms.is_empty());
    };
    let retention_ms = index.retention_ms.get(last.spec.as_str());
    let ended_ms = last.end_ms.filter(|_| is_final(&last.status)).unwrap_or(last.start_ms);
    retention_ms.is_some_and(|retention_ms| ended_ms + retention_ms <= observation.wall_ms)
}

/// Checks that runs are deleted when their retention ends.
fn check_retention(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let Some(finished_ms) = index.finished_ms else { return };
    let views: BTreeMap<_, _> = index.last_views().collect();
    for (run, view) in &views {
        // A child is kept for a parent that is open or can be rescued, and then examined only now and then (03/E-1203).
        let parent = run.rsplit_once('_').map(|(parent, _)| views.get(parent));
        let is_free = |parent: &&RunView| parent.status == "COMPLETED" && parent.end_ms <= view.end_ms;
        if parent.is_some_and(|parent| !parent.is_some_and(is_free)) {
            continue;
        }
        let Some(retention_ms) = index.retention_ms.get(view.spec.as_str()) else { continue };
        if view.end_ms.is_some_and(|end_ms| end_ms + retention_ms + DELETION_DELAY_MAX_MS < finished_ms) {
            let text = format!("WfRun {run} ended at {:?} and is not deleted", view.end_ms);
            violations.push(Violation { rule: "I10", text });
        }
    }
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I1", text });
}
