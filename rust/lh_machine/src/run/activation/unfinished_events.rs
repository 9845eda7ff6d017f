//! Records the events that nodes have claimed but a Python workflow has not finished with (03/E-1671).
//!
//! For the contract, an event is consumed once a node claims it. But it may then still be in the *inbox* (the outcomes
//! that the workflow has not received), wait in the workflow's state for a `receive`, or have a handler that has not
//! finished. If the run ends at that point, the event is lost, and its sender should be able to see that. Events are
//! identified by labels of the form NAME/GUID.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    admin::{ActivationResult, operation_outcome::Kind},
    internal::RunHistory,
    pb::{self, node_run::NodeType},
    run::{NodeRunRef, Run, waits::events},
};

fn label(id: &pb::ExternalEventId) -> String {
    let (name, guid) = events::names(id);
    format!("{name}/{guid}")
}

/// Returns NAME/GUID of the event that a NodeRun has claimed, unless it has waited for a correlation key.
pub(crate) fn of_node(run: &Run, node_ref: NodeRunRef) -> Option<String> {
    let NodeType::ExternalEvent(waiting) = run.node_run(node_ref)?.node_type.as_ref()? else { return None };
    waiting.external_event_id.as_ref().filter(|_| waiting.correlation_key.is_none()).map(label)
}

fn in_inbox(history: &RunHistory) -> impl Iterator<Item = &String> {
    let inbox = history.activations.iter().flat_map(|activations| &activations.inbox);
    inbox.filter_map(|pending| pending.outcome.as_ref()).map(|it| &it.event).filter(|event| !event.is_empty())
}

/// Returns the labels of all unfinished events.
pub(crate) fn all(history: &RunHistory) -> impl Iterator<Item = &String> {
    history.events_in_handlers.iter().chain(&history.unread_events).chain(in_inbox(history))
}

/// Returns whether a run has taken an event for good; `None` if it has no such event.
pub(crate) fn is_taken(run: &Run, name: &str, guid: &str) -> Option<bool> {
    let (event, label) = (run.events.external(name, guid)?, format!("{name}/{guid}"));
    Some(event.claimed && !all(&run.history).any(|it| *it == label))
}

/// Returns NAME/GUID of the events of a run that its code has not begun to work on, in the order of their arrival.
pub(crate) fn unread(run: &Run) -> Vec<String> {
    let waiting: BTreeSet<&String> = run.history.unread_events.iter().chain(in_inbox(&run.history)).collect();
    let mut posted: Vec<_> = run.events.external_events().collect();
    posted.sort_unstable_by_key(|posted| posted.sequence);
    let events = posted.into_iter().filter_map(|posted| posted.event.as_ref());
    let labelled = events.filter_map(|event| Some((event.claimed, label(event.id.as_ref()?))));
    labelled.filter(|(is_claimed, label)| !is_claimed || waiting.contains(label)).map(|(_, label)| label).collect()
}

/// Returns the event NAME/GUID, if it is claimed.
pub(super) fn claimed<'a>(run: &'a Run, label: &str) -> Option<&'a pb::ExternalEvent> {
    let (name, guid) = label.split_once('/')?;
    run.events.external(name, guid).filter(|event| event.claimed)
}

/// Copies the lists of unfinished events from an earlier run to its rerun or its next generation (see `renewal`), as
/// far as these events are claimed there too (03/E-1800).
pub(crate) fn inherit(run: &mut Run, earlier: &RunHistory) {
    let mut activations = run.history.activations.take();
    let outcomes = activations.iter_mut().flat_map(|it| &mut it.inbox).filter_map(|pending| pending.outcome.as_mut());
    for outcome in outcomes.filter(|it| it.kind() == Kind::Finished) {
        outcome.event = of_node(run, NodeRunRef::new(outcome.thread_run_number, outcome.position)).unwrap_or_default();
    }
    run.history.activations = activations;
    run.history.events_in_handlers = still_claimed(run, &earlier.events_in_handlers);
    run.history.unread_events = still_claimed(run, &earlier.unread_events);
}

/// Returns the `labels` whose events are claimed and not in the inbox.
fn still_claimed(run: &Run, labels: &[String]) -> Vec<String> {
    let undelivered: BTreeSet<_> = in_inbox(&run.history).collect();
    labels.iter().filter(|it| claimed(run, it).is_some() && !undelivered.contains(it)).cloned().collect()
}

/// Updates the lists from the result of an activation, whose outcomes must already have left the inbox. The result has
/// only the names of the unread events. Events are read in order, so the unread events are the latest ones with each
/// name.
pub(crate) fn on_committed(run: &mut Run, result: &ActivationResult) {
    let changed: BTreeSet<_> = result.begun_events.iter().chain(&result.finished_events).collect();
    run.history.events_in_handlers.retain(|it| !changed.contains(it)); // a rescue may begin one again
    run.history.events_in_handlers.extend_from_slice(&result.begun_events);
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    result.unread_events.iter().for_each(|name| *counts.entry(name).or_default() += 1);
    let undelivered: BTreeSet<_> = in_inbox(&run.history).collect();
    let unread = counts.into_iter().flat_map(|(name, count)| {
        let claimed = run.events.latest_claimed(name).into_iter();
        let labels = claimed.filter_map(|posted| posted.event.as_ref()?.id.as_ref().map(label));
        labels.filter(|it| !undelivered.contains(it)).take(count)
    });
    run.history.unread_events = unread.collect();
}
