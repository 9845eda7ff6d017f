//! Checks definitions and starts: acknowledged ones exist from then on, an unknown start created one run or none, and
//! an id belongs to one run (I1, I2, I3).

use std::collections::BTreeMap;

use super::{HistoryIndex, Violation, deletions};
use crate::history::{CallOutcome, HistoryEvent};

#[derive(Default)]
struct StartRecord {
    acknowledged: Vec<usize>,
    /// Line of the first view of the node that created the run.
    created: Option<usize>,
    /// Whether some call may have created the run: acknowledged, unknown, or without a response.
    may_exist: bool,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let runs = collect(index);
    for (run, starts) in &runs {
        if starts.acknowledged.len() > 1 {
            let text = format!("WfRun {run} was acknowledged as new {} times", starts.acknowledged.len());
            violations.push(Violation { rule: "I3", text });
        }
        check_not_lost(index, run, starts, violations);
    }
    for super::ViewChange { run, before, now: view, .. } in
        index.consecutive_views().filter(|change| change.before.start_ms != change.now.start_ms)
    {
        let text = format!("WfRun {run} was started at {} and at {}", before.start_ms, view.start_ms);
        violations.push(Violation { rule: "I3", text });
    }
    definitions(index, violations);
}

fn collect<'h>(index: &HistoryIndex<'h>) -> BTreeMap<&'h str, StartRecord> {
    let mut runs: BTreeMap<&str, StartRecord> = BTreeMap::new();
    for line in index.lines {
        let HistoryEvent::Start { call, run, .. } = &line.event else { continue };
        let starts = runs.entry(run).or_default();
        match index.outcomes.get(call) {
            Some((at, CallOutcome::Ok)) => {
                starts.acknowledged.push(*at);
                starts.may_exist = true;
            }
            Some((_, CallOutcome::NotFound | CallOutcome::Refused)) => {}
            Some((_, CallOutcome::Exists | CallOutcome::Unknown)) | None => starts.may_exist = true,
        }
    }
    // A NodeRun with a child run has created it.
    for observation in index.observations.values().flatten() {
        for child in observation.view.iter().flat_map(|view| &view.nodes).filter_map(|node| node.child.as_deref()) {
            let starts = runs.entry(child).or_default();
            starts.may_exist = true;
            starts.created = Some(starts.created.map_or(observation.line, |line| line.min(observation.line)));
        }
    }
    runs
}

/// Checks that every read finds a run from the first proof of its existence until it is deleted.
fn check_not_lost(index: &HistoryIndex<'_>, run: &str, starts: &StartRecord, violations: &mut Vec<Violation>) {
    let mut proven = starts.acknowledged.iter().copied().chain(starts.created).min();
    for observation in index.observations.get(run).into_iter().flatten() {
        match observation.view {
            Some(_) if !starts.may_exist => {
                let text = format!("WfRun {run} exists, although every start of it was refused");
                violations.push(Violation { rule: "I2", text });
                return;
            }
            Some(_) => proven = Some(proven.map_or(observation.line, |line| line.min(observation.line))),
            None if proven.is_some_and(|line| line < observation.lines_before_read)
                && !deletions::may_be_missing(index, run, observation) =>
            {
                let text = format!("WfRun {run} was there and is gone (line {})", observation.line + 1);
                violations.push(Violation { rule: "I1", text });
                return;
            }
            None => {}
        }
    }
}

/// Checks that every start which follows an acknowledged definition finds it.
fn definitions(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let mut known: BTreeMap<&str, usize> = BTreeMap::new();
    for line in index.lines {
        if let HistoryEvent::Define { call, spec, .. } = &line.event
            && let Some(at) = index.answered(*call, CallOutcome::Ok)
        {
            let first = known.entry(spec).or_insert(at);
            *first = at.min(*first);
        }
    }
    for (at, line) in index.lines.iter().enumerate() {
        if let HistoryEvent::Start { call, run, spec, .. } = &line.event
            && known.get(spec.as_str()).is_some_and(|defined| *defined < at)
            && index.answered(*call, CallOutcome::NotFound).is_some()
        {
            let text = format!("WfSpec {spec} was acknowledged, but the start of WfRun {run} did not find it");
            violations.push(Violation { rule: "I1", text });
        }
    }
}
