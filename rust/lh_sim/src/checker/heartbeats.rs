//! Checks that no attempt times out for lack of heartbeats while a confirmed one lets its worker continue (I25).

use std::collections::BTreeMap;

use super::{HistoryIndex, Violation};
use crate::history::{CallOutcome, HistoryEvent};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    // By TaskRun and attempt: the last line at which its worker held it, and the first that shows it to be over.
    let (mut held, mut over) = (BTreeMap::new(), BTreeMap::new());
    for (at, line) in index.lines.iter().enumerate() {
        let (key, over_at) = match &line.event {
            HistoryEvent::Holding { task, attempt } => {
                held.insert((task, *attempt), at);
                continue;
            }
            HistoryEvent::Delivered { task, attempt: next @ 1.., .. } => ((task, next - 1), at),
            HistoryEvent::Report { call, task, attempt, .. } => {
                let Some(acknowledged) = index.answered(*call, CallOutcome::Ok) else { continue };
                ((task, *attempt), acknowledged)
            }
            _ => continue,
        };
        over.entry(key).and_modify(|first: &mut usize| *first = over_at.min(*first)).or_insert(over_at);
    }
    for observation in index.observations.values().flatten() {
        for task in observation.view.iter().flat_map(|view| &view.tasks) {
            for (number, attempt) in task.attempts.iter().enumerate() {
                let key = (&task.task, number);
                let over_at = over.get(&key).map_or(observation.line, |first| observation.line.min(*first));
                if index.has_missed_heartbeats(task, attempt) && held.get(&key).is_some_and(|last| *last > over_at) {
                    let text = format!("attempt {number} of {} timed out despite a confirmed heartbeat", task.task);
                    violations.push(Violation { rule: "I25", text });
                }
            }
        }
    }
    violations.dedup();
}
