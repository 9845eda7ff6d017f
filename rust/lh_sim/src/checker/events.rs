//! Checks events: an acknowledged event exists, goes to one NodeRun at most, and reaches every client that awaits it
//! (I15).

use std::collections::{BTreeMap, BTreeSet};

use super::{HistoryIndex, Observation, Violation, deletions, is_of_tree, scripts};
use crate::history::{Action, CallOutcome, EventView, HistoryEvent, RunView, ThrownView, is_final};

/// Posts of one event.
#[derive(Default)]
struct EventPosts<'h> {
    token: &'h str,
    /// First line at which the event was known to exist.
    acknowledged: Option<usize>,
    /// Line of the first post that was not refused.
    sent: Option<usize>,
    /// Number of posts that were acknowledged as new.
    new: usize,
}

/// Events that clients sent: posts by run and event, ids of correlated events by content.
struct SentEvents<'h> {
    posts: BTreeMap<&'h str, BTreeMap<&'h str, EventPosts<'h>>>,
    correlated: BTreeMap<&'h str, &'h str>,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let sent = sent(index);
    check_new_once(index, &sent, violations);
    for (run, observations) in &index.observations {
        for observation in observations {
            let Some(view) = observation.view else { continue };
            check_posted(&sent, run, view, observation, violations);
            check_claimed(run, view, violations);
            check_thrown(run, view, violations);
        }
    }
    for super::ViewChange { run, before, now, .. } in index.consecutive_views() {
        check_retained(run, before, now, violations);
    }
    check_awaited(index, violations);
    check_correlated(index, violations);
    violations.dedup();
}

fn sent<'h>(index: &HistoryIndex<'h>) -> SentEvents<'h> {
    let mut sent = SentEvents { posts: BTreeMap::new(), correlated: BTreeMap::new() };
    for (at, line) in index.lines.iter().enumerate() {
        match &line.event {
            HistoryEvent::Post { call, run, id, token } => {
                let posts: &mut EventPosts<'_> = sent.posts.entry(run).or_default().entry(id).or_default();
                posts.token = token;
                if !index.is_refused(*call) {
                    posts.sent.get_or_insert(at);
                }
                posts.new += usize::from(index.answered(*call, CallOutcome::Ok).is_some());
                let line = index.acknowledged(*call);
                posts.acknowledged = posts.acknowledged.into_iter().chain(line).min();
            }
            HistoryEvent::Correlate { id, token, .. } => {
                sent.correlated.insert(token, id);
            }
            _ => {}
        }
    }
    sent
}

/// Checks that an event is acknowledged as new only once, unless its run was deleted.
fn check_new_once(index: &HistoryIndex<'_>, sent: &SentEvents<'_>, violations: &mut Vec<Violation>) {
    for (run, posts) in &sent.posts {
        for (id, post) in posts.iter().filter(|(_, post)| post.new > 1) {
            if !deletions::may_ever_be_missing(index, run) {
                report(violations, format!("event {id} of {run} was acknowledged as new {} times", post.new));
            }
        }
    }
}

/// Checks that every acknowledged event exists as it was sent, and that every event was sent, each once.
fn check_posted(
    sent: &SentEvents<'_>,
    run: &str,
    view: &RunView,
    observation: &Observation<'_>,
    violations: &mut Vec<Violation>,
) {
    let nothing = BTreeMap::new();
    let posts = sent.posts.get(run).unwrap_or(&nothing);
    for (id, post) in
        posts.iter().filter(|(_, post)| post.acknowledged.is_some_and(|line| line < observation.lines_before_read))
    {
        if !view.events.iter().any(|event| event.id == **id && event.token == post.token) {
            report(violations, format!("event {id} of {run} was acknowledged and is lost"));
        }
    }
    let (mut seen, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for event in &view.events {
        if !ids.insert(&event.id) {
            report(violations, format!("event {} of {run} is there twice", event.id));
        }
        let post = posts.get(event.id.as_str()).filter(|post| post.token == event.token);
        let is_posted = post.and_then(|post| post.sent).is_some_and(|line| line < observation.line);
        if !is_posted && !sent.correlated.contains_key(event.token.as_str()) {
            report(violations, format!("{event:?} of {run} was never sent"));
        }
        if !is_posted && !seen.insert((&event.token, event.thread, event.position)) {
            report(violations, format!("a correlated event came twice to {run}: {event:?}"));
        }
    }
}

/// Checks that the event of a NodeRun belongs to no other one, and that the event names its NodeRun.
fn check_claimed(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let mut seen = BTreeSet::new();
    for node in &view.nodes {
        let Some(awaits) = &node.awaits else { continue };
        let Some(id) = &node.event else {
            if node.status == "COMPLETED" {
                report(violations, format!("a NodeRun of {run} is COMPLETED without its event: {node:?}"));
            }
            continue;
        };
        if !seen.insert(id) {
            report(violations, format!("event {id} of {run} went to two NodeRuns"));
        }
        let position = (Some(node.thread), Some(node.position));
        let is_claimed_by_node = view
            .events
            .iter()
            .any(|event| event.id == *id && may_be_claimed(view, event) && (event.thread, event.position) == position);
        if !is_claimed_by_node || id.split('/').next() != awaits.split('/').next() {
            report(violations, format!("event {id} of {run} is not that of {node:?}"));
        }
    }
}

/// Returns whether an event is claimed, or may have been. A workflow that ends gives back those that it has not read
/// (03/E-1668).
fn may_be_claimed(view: &RunView, event: &EventView) -> bool {
    event.claimed || scripts::is_scripted(view) && is_final(&view.status)
}

/// Checks that thrown events have numbers without gaps, one event for each NodeRun that threw one, and no others.
fn check_thrown(run: &str, view: &RunView, violations: &mut Vec<Violation>) {
    let mut next: BTreeMap<&str, i32> = BTreeMap::new();
    let mut positions = BTreeSet::new();
    let mut events: Vec<&ThrownView> = view.thrown.iter().collect();
    events.sort_by_key(|event| (&event.definition, event.number));
    for event in events {
        let number = next.entry(&event.definition).or_default();
        if event.number != *number || !positions.insert(event.place) {
            report(violations, format!("{run} threw {event:?}, which should be number {number}, or twice"));
        }
        *number = event.number + 1;
    }
    for node in view.nodes.iter().filter(|node| node.node.ends_with("throw") && node.status == "COMPLETED") {
        if !positions.contains(&(node.thread, node.position)) {
            report(violations, format!("what {node:?} of {run} threw is lost"));
        }
    }
}

/// Checks that claimed and thrown events do not change.
fn check_retained(run: &str, before: &RunView, now: &RunView, violations: &mut Vec<Violation>) {
    for old in before.events.iter().filter(|event| event.claimed) {
        let new = now.events.iter().find(|event| event.id == old.id);
        if new.is_none_or(|new| *old != EventView { claimed: may_be_claimed(now, new), ..new.clone() }) {
            report(violations, format!("an event of {run} was {old:?} and is {new:?}"));
        }
    }
    for old in before.thrown.iter().filter(|event| !now.thrown.contains(event)) {
        report(violations, format!("{run} threw {old:?}, which is lost"));
    }
}

/// Checks that awaited events were thrown for good, and that a client which awaited events to the end received all.
fn check_awaited(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let name = |event: &ThrownView| format!("{}/{}", event.definition, event.number);
    let mut received: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (at, line) in index.lines.iter().enumerate() {
        match &line.event {
            HistoryEvent::Told { run, id, token } => {
                received.entry(run).or_default().insert(id);
                let later = index
                    .observations
                    .get(run.as_str())
                    .into_iter()
                    .flatten()
                    .filter(|observation| observation.lines_before_read > at);
                let is_there =
                    |view: &RunView| view.thrown.iter().any(|event| name(event) == *id && event.token == *token);
                if later.filter_map(|observation| observation.view).any(|view| !is_there(view)) {
                    report(violations, format!("{id} of {run} was awaited and is lost"));
                }
            }
            HistoryEvent::Listened { run } => {
                let last = index.observations.get(run.as_str()).and_then(|observations| observations.last()?.view);
                let received = received.get(run.as_str());
                let missed =
                    |event: &&ThrownView| received.is_none_or(|received| !received.contains(name(event).as_str()));
                if let Some(event) = last.into_iter().flat_map(|view| &view.thrown).find(missed) {
                    report(violations, format!("no client received {event:?}, which {run} threw"));
                }
            }
            _ => {}
        }
    }
}

/// Checks that an acknowledged correlated event exists or was given to a run.
fn check_correlated(index: &HistoryIndex<'_>, violations: &mut Vec<Violation>) {
    let views = || index.observations.values().flatten().filter_map(|observation| observation.view);
    let taken: BTreeSet<&str> = views().flat_map(|view| &view.events).map(|event| event.token.as_str()).collect();
    let mut stored: BTreeMap<&str, Option<&str>> = BTreeMap::new();
    for line in index.lines {
        if let HistoryEvent::Kept { id, token } = &line.event {
            stored.insert(id, token.as_deref());
        }
    }
    for line in index.lines {
        let HistoryEvent::Correlate { call, id, token } = &line.event else { continue };
        let Some(content) = stored.get(id.as_str()) else { continue };
        let is_there = *content == Some(token.as_str()) || taken.contains(token.as_str());
        // The run that got the event may have been deleted with it.
        let root = id.split('/').nth(1).unwrap_or_default();
        let is_gone = |run: &str, observation: &Observation<'_>| match observation.view {
            Some(view) => index.retention_ms.contains_key(view.spec.as_str()),
            // Children that were never started are not read.
            None => run != root && deletions::may_be_missing(index, run, observation),
        };
        let mut tree = index.observations.iter().filter(|(run, _)| is_of_tree(run, root));
        let is_deleted = index.operations_of_tree(root).any(|operation| operation.action == Action::Delete);
        let may_be_deleted = is_deleted
            || deletions::retains(index, root)
            || tree.any(|(run, observations)| observations.iter().any(|observation| is_gone(run, observation)));
        if !is_there && !may_be_deleted && matches!(index.outcomes.get(call), Some((_, CallOutcome::Ok))) {
            report(violations, format!("correlated event {id} was acknowledged with {token:?} and is lost"));
        }
    }
}

fn report(violations: &mut Vec<Violation>, text: String) {
    violations.push(Violation { rule: "I15", text });
}
