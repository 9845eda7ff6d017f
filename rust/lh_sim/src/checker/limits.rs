//! Checks that no more tasks and runs are active at a time, and none start in a period, than their limits allow (I23).

use std::collections::BTreeMap;

use super::{HistoryIndex, Observation, Violation};
use crate::history::{HistoryEvent, is_final_attempt};

/// What is known of the tasks and runs of one pool.
#[derive(Default)]
struct PoolHistory {
    active: Vec<ActivePeriod>,
    /// Times of starts, in ms since the epoch, with the names.
    starts: Vec<(i64, String)>,
}

/// The first and the last line at which a task or run was certainly active.
struct ActivePeriod {
    first: usize,
    last: usize,
    name: String,
}

type Pools<'h> = BTreeMap<&'h str, PoolHistory>;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let mut pools = Pools::new();
    add_attempts(index, &mut pools);
    add_runs(index, &mut pools);
    for line in index.lines {
        let HistoryEvent::Limit { name, running, starts, period_ms } = &line.event else { continue };
        let is_of_limit = |pool: &str| pool.split('/').next() == Some(name);
        for (pool, history) in pools.iter_mut().filter(|(pool, _)| is_of_limit(pool)) {
            violations.extend(running.and_then(|running| check_active(pool, &history.active, running)));
            violations.extend(starts.and_then(|starts| check_starts(pool, &mut history.starts, starts, *period_ms)));
        }
    }
}

/// Finds a line at which more were active than allowed.
fn check_active(pool: &str, active: &[ActivePeriod], running_max: usize) -> Option<Violation> {
    // The number of active ones grows only at the first line of one of them.
    active.iter().find_map(|ActivePeriod { first: line, .. }| {
        let at_once = active.iter().filter(|period| (period.first..=period.last).contains(line));
        let names: Vec<&str> = at_once.map(|period| period.name.as_str()).collect();
        let text = || format!("{running_max} of {pool} may be active, but at line {} these were: {names:?}", line + 1);
        (names.len() > running_max).then(|| Violation { rule: "I23", text: text() })
    })
}

/// Finds a period with more starts than allowed.
fn check_starts(pool: &str, starts: &mut [(i64, String)], starts_max: usize, period_ms: i64) -> Option<Violation> {
    starts.sort_unstable();
    let excess = starts.windows(starts_max + 1).find(|found| found[starts_max].0 - found[0].0 < period_ms)?;
    let text = format!("{starts_max} of {pool} may start within {period_ms} ms, but these did: {excess:?}");
    Some(Violation { rule: "I23", text })
}

/// Adds all attempts. One is active from its delivery until its report was first sent, if the report was accepted, and
/// until a read that shows it as running was sent.
fn add_attempts<'h>(index: &HistoryIndex<'h>, pools: &mut Pools<'h>) {
    let mut deliveries: BTreeMap<(&str, usize), usize> = BTreeMap::new();
    let mut reports: BTreeMap<(&str, usize, &str), usize> = BTreeMap::new();
    for (at, line) in index.lines.iter().enumerate() {
        match &line.event {
            HistoryEvent::Delivered { task, attempt, .. } => drop(deliveries.insert((task, *attempt), at)),
            HistoryEvent::Report { task, attempt, token, .. } => {
                reports.entry((task, *attempt, token)).or_insert(at);
            }
            _ => {}
        }
    }
    let mut active: BTreeMap<(&str, usize), (usize, &[String])> = BTreeMap::new();
    let mut started: BTreeMap<(&str, usize), (i64, &[String])> = BTreeMap::new();
    for observation in index.observations.values().flatten() {
        let tasks = observation.view.into_iter().flat_map(|view| &view.tasks).filter(|task| !task.pools.is_empty());
        for (task, number, attempt) in tasks
            .flat_map(|task| task.attempts.iter().enumerate().map(move |(number, attempt)| (task, number, attempt)))
        {
            let key = (task.task.as_str(), number);
            let last = if is_final_attempt(&attempt.status) {
                attempt.token.as_deref().and_then(|token| reports.get(&(key.0, number, token)).copied())
            } else {
                Some(observation.lines_before_read)
            };
            if let Some(last) = last {
                let entry = active.entry(key).or_insert((last, &task.pools));
                entry.0 = entry.0.max(last);
            }
            match attempt.start_ms {
                Some(start_ms) => drop(started.insert(key, (start_ms, &task.pools))),
                // No worker has got it, so that its claim was undone.
                None => drop(started.remove(&key)),
            }
        }
    }
    for ((task, number), (last, names)) in active {
        let Some(first) = deliveries.get(&(task, number)).filter(|first| **first <= last) else { continue };
        for pool in names {
            pools.entry(pool).or_default().active.push(ActivePeriod {
                first: *first,
                last,
                name: format!("{task} {number}"),
            });
        }
    }
    for ((task, number), (start_ms, names)) in started {
        for pool in names {
            pools.entry(pool).or_default().starts.push((start_ms, format!("{task} {number}")));
        }
    }
}

/// Adds all runs. One is active between two reads that show it as such, unless it was rescued: it may have failed in
/// between. An operator can stop a run that waits, so a HALTED one may never have started.
fn add_runs<'h>(index: &HistoryIndex<'h>, pools: &mut Pools<'h>) {
    for (run, observations) in &index.observations {
        let limited = |observation: &&Observation<'h>| observation.view.is_some_and(|view| !view.pools.is_empty());
        let mut active: Option<(usize, usize, i64)> = None;
        let mut names: &[String] = &[];
        for observation in observations.iter().filter(limited) {
            let Some(view) = observation.view else { continue };
            if index.is_rescued(run, observation.line) {
                break;
            }
            names = &view.pools;
            match &mut active {
                // Only a later read shows that it was still active after this one.
                None if view.status == "RUNNING" => {
                    active = Some((observation.line, 0, view.start_ms));
                }
                // With another start time, it was deleted and started once more.
                Some((_, last, start_ms))
                    if *start_ms == view.start_ms && matches!(view.status.as_str(), "RUNNING" | "HALTED") =>
                {
                    *last = observation.lines_before_read.max(*last);
                }
                _ => {}
            }
        }
        if let Some((first, last, _)) = active {
            for pool in names {
                pools.entry(pool).or_default().active.push(ActivePeriod { first, last, name: (*run).to_owned() });
            }
        }
    }
}
