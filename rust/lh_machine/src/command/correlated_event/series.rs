//! Keeps the series of events of a correlation key, and finds the next event for each run (05 section 6.7).
//!
//! In the contract, a key has a single event. A Python workflow may wait for the same key repeatedly, so its key keeps
//! a *series*: all events in the order of their arrival (decision 054). A waiting NodeRun says which events its run has
//! received, and gets the event after them. An *exclusive* NodeRun gets the oldest event that is not *used* instead. An
//! event is used once it was sent to a NodeRun that has not asked for a broadcast (decision 054).
//!
//! The newest event is the key's CorrelatedEvent. Events leave a series at its old end, or with the run that has used them.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    Rejection, RejectionCode,
    internal::{
        Correlation,
        await_correlation::Mode,
        correlation::{EarlierEvent, ReceivedEvents},
    },
    pb,
    run::milliseconds,
    value::compare,
};

/// Maximum number of events of one key. Each change rewrites all of them.
const EVENTS_MAX: usize = 1_000;

/// Maximum size of their contents, in bytes: two of the largest values fit.
const CONTENTS_BYTES_MAX: usize = 8 << 20;

/// Time in which an event from before machine version 11, which has no id, is recognised by its content, in
/// milliseconds. It covers the retries of a sender whose response was lost during the upgrade.
const RETRY_WITHOUT_ID_MS: i64 = 3_600_000;

// `python/littlehorse/_connection/event_ids.py` recognises these texts.
const SENT_BEFORE: &str = "This event was sent before.";
pub(super) const OTHER_CONTENT: &str = "This id has already sent an event with other content.";

/// Returns the events with their ids, the oldest first.
fn entries(correlation: &Correlation) -> impl Iterator<Item = (&pb::CorrelatedEvent, Option<&str>)> {
    let earlier = correlation.earlier.iter().filter_map(|it| Some((it.event.as_ref()?, it.event_id.as_deref())));
    earlier.chain(correlation.event.iter().map(|event| (event, correlation.event_id.as_deref())))
}

fn created_ms(event: &pb::CorrelatedEvent) -> i64 {
    event.created_at.as_ref().map_or(0, milliseconds)
}

/// Returns whether an event has this content, in any order of its fields.
pub(super) fn has_content(event: &pb::CorrelatedEvent, content: &pb::VariableValue) -> bool {
    event.content.as_ref().is_some_and(|stored| compare::same_data(stored, content))
}

/// Checks that an event is new and that the series has room for it.
///
/// # Errors
/// `ALREADY_EXISTS` and `INVALID_ARGUMENT` (05/E-87), `RESOURCE_EXHAUSTED` (05/E-89).
pub(super) fn check_new(
    correlation: &Correlation,
    event_id: &str,
    content: &pb::VariableValue,
    now_ms: i64,
) -> Result<(), Rejection> {
    let (mut count, mut bytes) = (1, content.encoded_len());
    for (event, id) in entries(correlation) {
        let is_same = match id {
            Some(id) => id == event_id,
            None => now_ms - created_ms(event) < RETRY_WITHOUT_ID_MS && has_content(event, content),
        };
        if is_same {
            return Err(repetition(has_content(event, content)));
        }
        count += 1;
        bytes += event.content.as_ref().map_or(0, Message::encoded_len);
    }
    if count > EVENTS_MAX || bytes > CONTENTS_BYTES_MAX {
        let text = format!(
            "This key is full: it keeps at most {EVENTS_MAX} events and {} MiB. Use another key, or delete all \
             its events with `lh correlated-events delete KEY/EVENT`.",
            CONTENTS_BYTES_MAX >> 20
        );
        return Err(Rejection::new(RejectionCode::ResourceExhausted, text));
    }
    Ok(())
}

/// Returns the rejection of an event whose id is known (05/E-87).
pub(super) fn repetition(has_same_content: bool) -> Rejection {
    if has_same_content {
        Rejection::new(RejectionCode::AlreadyExists, SENT_BEFORE).because("SENT_BEFORE", &[])
    } else {
        Rejection::invalid(OTHER_CONTENT).because("OTHER_CONTENT", &[])
    }
}

/// Removes the event that was sent as the ExternalEvent with this guid, and returns it with its id. Its other copies are
/// listed with the event before it, so that their runs keep their places in the series.
pub(super) fn remove_used(correlation: &mut Correlation, guid: &str) -> Option<(pb::CorrelatedEvent, Option<String>)> {
    let index = entries(correlation).position(|(event, _)| event.external_events.iter().any(|id| id.guid == guid))?;
    let (event, event_id) = if index < correlation.earlier.len() {
        let removed = correlation.earlier.remove(index);
        (removed.event?, removed.event_id)
    } else {
        let previous = correlation.earlier.pop().unwrap_or_default();
        correlation.sent.clear();
        correlation.broadcast_copies = previous.broadcast_copies;
        let event_id = std::mem::replace(&mut correlation.event_id, previous.event_id);
        (std::mem::replace(&mut correlation.event, previous.event)?, event_id)
    };
    if let Some(before) = index.checked_sub(1) {
        for copy in event.external_events.iter().filter(|id| id.guid != guid) {
            event_mut(correlation, before)?.external_events.push(copy.clone());
            count_broadcast(correlation, before);
        }
    }
    Some((event, event_id))
}

/// Adds an event, which becomes the key's CorrelatedEvent.
pub(super) fn push(correlation: &mut Correlation, event: pb::CorrelatedEvent, event_id: Option<String>) {
    let event_id = std::mem::replace(&mut correlation.event_id, event_id);
    let broadcast_copies = std::mem::take(&mut correlation.broadcast_copies);
    if let Some(event) = correlation.event.replace(event) {
        correlation.earlier.push(EarlierEvent { event: Some(event), event_id, broadcast_copies });
    }
    correlation.sent.clear();
}

/// Removes the earlier events whose time to live has ended. The newest event has a timer instead, which removes the
/// whole series.
pub(super) fn remove_expired(correlation: &mut Correlation, ttl_seconds: Option<i64>, now_ms: i64) {
    let Some(seconds) = ttl_seconds else { return };
    let is_expired = |event: &pb::CorrelatedEvent| now_ms - created_ms(event) >= seconds.saturating_mul(1000);
    let expired = correlation.earlier.iter().take_while(|it| it.event.as_ref().is_none_or(is_expired)).count();
    correlation.earlier.drain(..expired);
}

/// Returns the event at this index, from the oldest.
pub(super) fn event_mut(correlation: &mut Correlation, index: usize) -> Option<&mut pb::CorrelatedEvent> {
    let is_newest = index == correlation.earlier.len();
    match correlation.earlier.get_mut(index) {
        Some(earlier) => earlier.event.as_mut(),
        None => correlation.event.as_mut().filter(|_| is_newest),
    }
}

/// Returns the index of the next event for each waiting NodeRun; `None` if there is none. `first_new` is the index of
/// the first NodeRun that this command has registered. An earlier NodeRun that has received events is skipped, because
/// it has already got the whole series.
pub(super) fn next_indexes(correlation: &Correlation, first_new: usize) -> Vec<Option<usize>> {
    let new_guids = correlation.received.iter().skip(first_new).flat_map(|received| &received.guids);
    // If the series has none of a run's events, they have left it, and all that remain are newer.
    let mut next: BTreeMap<&str, usize> = new_guids.map(|guid| (guid.as_str(), 0)).collect();
    let mut count = 0;
    for (event, _) in entries(correlation) {
        count += 1;
        for id in &event.external_events {
            if let Some(index) = next.get_mut(id.guid.as_str()) {
                *index = count;
            }
        }
    }
    let mut unused = unused_indexes(correlation);
    let index_of = |waiter: usize| match correlation.received.get(waiter) {
        Some(received) if received.mode() == Mode::Exclusive => unused.next(),
        Some(received) if !received.guids.is_empty() => received
            .guids
            .iter()
            .filter_map(|guid| next.get(guid.as_str()).copied())
            .max()
            .filter(|_| waiter >= first_new),
        _ => Some(0),
    };
    (0..correlation.waiting.len()).map(index_of).map(|index| index.filter(|index| *index < count)).collect()
}

/// Returns the indexes of the events that no run has used, the oldest first.
fn unused_indexes(correlation: &Correlation) -> impl Iterator<Item = usize> {
    let copies = correlation.earlier.iter().map(|it| it.broadcast_copies).chain([correlation.broadcast_copies]);
    let is_unused =
        entries(correlation).zip(copies).map(|((it, _), copies)| it.external_events.len() <= copies as usize);
    is_unused.enumerate().filter_map(|(index, is_unused)| is_unused.then_some(index))
}

/// Records that the latest copy of the event at this index does not use it up.
pub(super) fn count_broadcast(correlation: &mut Correlation, index: usize) {
    match correlation.earlier.get_mut(index) {
        Some(earlier) => earlier.broadcast_copies += 1,
        None => correlation.broadcast_copies += 1,
    }
}

/// Forgets that an event was sent as the ExternalEvent with this guid.
pub(super) fn remove_copy(correlation: &mut Correlation, guid: &str) {
    for event in correlation.earlier.iter_mut().filter_map(|earlier| earlier.event.as_mut()) {
        event.external_events.retain(|id| id.guid != guid);
    }
    let Some(newest) = &mut correlation.event else { return };
    if let Some(index) = newest.external_events.iter().position(|id| id.guid == guid) {
        newest.external_events.remove(index);
        if index < correlation.sent.len() {
            correlation.sent.remove(index);
        }
    }
}

/// Registers a NodeRun with its mode, and the guids of the latest events that its run has received.
pub(super) fn add_waiter(correlation: &mut Correlation, node_run_id: pb::NodeRunId, received: ReceivedEvents) {
    if received != ReceivedEvents::default() {
        correlation.received.resize_with(correlation.waiting.len(), Default::default);
        correlation.received.push(received);
    }
    correlation.waiting.push(node_run_id);
}

/// Unregisters all NodeRuns, and returns them with the arguments of [`add_waiter`].
pub(super) fn take_waiters(correlation: &mut Correlation) -> Vec<(pb::NodeRunId, ReceivedEvents)> {
    let received =
        std::mem::take(&mut correlation.received).into_iter().chain(std::iter::repeat_with(Default::default));
    std::mem::take(&mut correlation.waiting).into_iter().zip(received).collect()
}
