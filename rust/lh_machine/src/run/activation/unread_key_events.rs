//! Returns to their correlation keys the events that a run has taken, but has ended without reading (05/E-8010).
//!
//! A key gives each event to one run. That run may be stopped or have failed, or its code may have given up the
//! `receive` a moment earlier. The event would then be lost, although another run could use it.
//!
//! The events that it has read leave their keys when its history is deleted (05/E-8151).

use std::collections::BTreeMap;

use super::renewal;
use crate::{
    internal::{PostedEvent, ReleaseCorrelatedEvents, ReturnCorrelatedEvent, receive_message::Message},
    pb,
    run::{
        Run, history,
        waits::{correlation, events},
    },
    state::Context,
};

/// Returns the events that the run alone has got and has not read, the latest first. A workflow reads the events of a
/// key in order, so the claimed ones among them are the latest claimed ones.
fn unread(run: &Run) -> Vec<PostedEvent> {
    if !run.events.external_events().any(|posted| posted.is_exclusive) {
        return Vec::new();
    }
    let mut counts: BTreeMap<(String, String), usize> = BTreeMap::new();
    for event in renewal::unread(run, run.current_node_ref(0).unwrap_or_default()) {
        *counts.entry((event.name, event.key)).or_default() += 1;
    }
    let mut posted: Vec<_> = run.events.external_events().filter(|posted| !posted.key.is_empty()).collect();
    posted.sort_unstable_by_key(|posted| std::cmp::Reverse(posted.sequence));
    posted.retain(|posted| {
        let Some(id) = posted.event.as_ref().filter(|it| it.claimed).and_then(|it| it.id.as_ref()) else { return true };
        let left = counts.get_mut(&(events::names(id).0, posted.key.clone())).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    });
    posted.into_iter().filter(|posted| posted.is_exclusive && !posted.is_returned).cloned().collect()
}

/// Returns whether the end of a run would return an event.
pub(crate) fn has_any(run: &Run) -> bool {
    !unread(run).is_empty()
}

/// Returns the events of a run that has ended for good or is being deleted, unless a rerun has got them.
pub(crate) fn return_all(run: &mut Run, context: &mut Context<'_>) {
    if history::taken_over_by(&run.history).is_some() {
        return;
    }
    for posted in unread(run).into_iter().rev() {
        let Some(id) = posted.event.as_ref().and_then(|event| event.id.clone()) else { continue };
        let key = pb::CorrelatedEventId { key: posted.key.clone(), external_event_def_id: id.external_event_def_id };
        let message = ReturnCorrelatedEvent { id: Some(key.clone()), guid: id.guid };
        correlation::send(run, &key, Message::ReturnCorrelatedEvent(message), context);
        events::set_returned(run, posted);
    }
}

/// Lets the keys remove the events that a run has used, because its history is being deleted. If a rerun has got the
/// unread ones, they go with that rerun.
pub(crate) fn release_used(run: &Run, context: &mut Context<'_>) {
    let passed_on = if history::taken_over_by(&run.history).is_some() { unread(run) } else { Vec::new() };
    let mut guids: BTreeMap<(String, &str), Vec<String>> = BTreeMap::new();
    for posted in run.events.external_events().filter(|posted| posted.is_exclusive && !posted.is_returned) {
        let Some(event) = posted.event.as_ref().filter(|event| event.claimed) else { continue };
        if let Some((name, guid)) = event.id.as_ref().map(events::names).filter(|_| !passed_on.contains(posted)) {
            guids.entry((name, &posted.key)).or_default().push(guid);
        }
    }
    for ((name, key), guids) in guids {
        let id =
            pb::CorrelatedEventId { key: key.to_owned(), external_event_def_id: Some(pb::ExternalEventDefId { name }) };
        let message = ReleaseCorrelatedEvents { id: Some(id.clone()), guids };
        correlation::send(run, &id, Message::ReleaseCorrelatedEvents(message), context);
    }
}
