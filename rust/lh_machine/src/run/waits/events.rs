//! Stores the ExternalEvents that were posted to a WfRunId, and the WorkflowEvents that its run has thrown (spec 05).
//!
//! Both are part of the run's record. If a run has thrown many WorkflowEvents, they get records of their own (decision
//! 003). Events that were posted to an id without a WfRun are [`crate::run::waits::early_events::EarlyEvents`].
//!
//! An ExternalEvent is *unclaimed* until a waiting NodeRun or an interrupt *claims* it, which has nothing to do with a
//! worker's claim of a task. A NodeRun takes the oldest eligible event, by the *sequence* that numbers the events in
//! their order of arrival. An unclaimed event is deleted when its retention period ends, and a claimed event stays.

use std::collections::BTreeMap;

use crate::run::{NodeRunRef, Run, TrackedMap, encoding::archived_parts, milliseconds, timestamp, waits::deadline};
use crate::{
    MachineVersion,
    internal::{self, deadline::Kind},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    pb,
    state::Context,
    version::UNIQUE_EVENT_SEQUENCES,
};

/// The events of one WfRunId.
#[derive(Clone, Debug, Default)]
pub struct RunEvents {
    /// ExternalEvents by (definition, guid), the order in which they are listed (05/E-71).
    external_events: TrackedMap<(String, String), internal::PostedEvent>,
    /// Guids of the unclaimed ExternalEvents, by (definition, order of arrival).
    unclaimed: BTreeMap<(String, u64), String>,
    /// Highest sequence among the ExternalEvents.
    last_sequence: u64,
    /// WorkflowEvents by (definition, number), without those that have records of their own.
    workflow_events: BTreeMap<(String, i32), pb::WorkflowEvent>,
    /// Number of WorkflowEvents that were thrown of each definition, in whichever record
    /// they are. Their numbers begin at 0.
    counts: BTreeMap<String, i32>,
}

/// Maximum number of WorkflowEvents in the run's record. Above it, they get records of their own at the next flush, so
/// that a run that throws thousands does not rewrite all of them each time.
pub const WORKFLOW_EVENTS_INLINE_MAX: usize = 64;

/// Number of the latest events whose guids a run sends to a correlation key, to say what it has received. The last guid
/// suffices, unless the key's shard was restored to an earlier time, or the events are from before machine version 11.
const LATEST_GUIDS_MAX: usize = 32;

impl RunEvents {
    /// Reads the events of a stored record.
    pub fn of_record(
        posted: Vec<internal::PostedEvent>,
        thrown: Vec<pb::WorkflowEvent>,
        counts: Vec<internal::WorkflowEventCount>,
    ) -> Self {
        let counts = counts.into_iter().map(|count| (count.workflow_event_def, count.count)).collect();
        let mut events = Self { counts, ..Self::default() };
        posted.into_iter().for_each(|posted| events.insert(posted));
        for event in thrown {
            let Some(id) = event.id.clone() else { continue };
            events.insert_workflow_event(&id, event);
        }
        events
    }

    /// Returns whether there are no events of either kind.
    pub fn is_empty(&self) -> bool {
        self.external_events.is_empty() && self.counts.is_empty()
    }

    /// Returns the number of claimed ExternalEvents.
    pub fn claimed_len(&self) -> usize {
        self.external_events.len().saturating_sub(self.unclaimed.len())
    }

    /// Returns the ExternalEvents with their order of arrival, by definition and guid.
    pub fn external_events(&self) -> impl Iterator<Item = &internal::PostedEvent> {
        self.external_events.values()
    }

    /// Starts to track changes of ExternalEvents.
    pub fn start_tracking(&mut self) {
        self.external_events.start_tracking();
    }

    /// Stops tracking and returns the ExternalEvents that have changed, or all of them if changes were not tracked.
    pub fn take_changed(&mut self) -> Vec<pb::ExternalEvent> {
        let before = self.external_events.take_previous();
        let is_changed = |key: &(String, String)| before.as_ref().is_none_or(|before| before.contains_key(key));
        let changed = self.external_events.iter().filter(|(key, _)| is_changed(key));
        changed.filter_map(|(_, posted)| posted.event.clone()).collect()
    }

    /// Returns the WorkflowEvents in the run's record, by definition and number.
    pub fn workflow_events(&self) -> impl Iterator<Item = &pb::WorkflowEvent> {
        self.workflow_events.values()
    }

    /// Returns the ExternalEvent with this definition and guid.
    pub fn external(&self, definition: &str, guid: &str) -> Option<&pb::ExternalEvent> {
        self.external_events.get(&(definition.to_owned(), guid.to_owned()))?.event.as_ref()
    }

    /// Returns an ExternalEvent with its place in the order of arrival.
    pub(in crate::run) fn posted(&self, id: &pb::ExternalEventId) -> Option<&internal::PostedEvent> {
        self.external_events.get(&names(id))
    }

    /// Returns the highest sequence number below `end` among the unclaimed events that had arrived by a time.
    pub(in crate::run) fn latest_unclaimed(&self, end: u64, until_ms: i64) -> Option<u64> {
        let mut latest = None;
        let mut next = self.unclaimed.first_key_value();
        while let Some(((definition, _), _)) = next {
            let is_in_time = |guid: &str| {
                let created_at = self.external(definition, guid).and_then(|event| event.created_at.as_ref());
                created_at.is_some_and(|time| milliseconds(time) <= until_ms)
            };
            let mut earlier = self.unclaimed.range((definition.clone(), 0)..(definition.clone(), end));
            latest = latest.max(earlier.rfind(|(_, guid)| is_in_time(guid)).map(|((_, sequence), _)| *sequence));
            // `u64::MAX` lies behind all events of this definition, so this jumps to the next definition.
            next = self.unclaimed.range((definition.clone(), u64::MAX)..).next();
        }
        latest
    }

    /// Returns the WorkflowEvent with this definition and number, if it is in the run's record.
    pub fn workflow(&self, definition: &str, number: i32) -> Option<&pb::WorkflowEvent> {
        self.workflow_events.get(&(definition.to_owned(), number))
    }

    /// Returns the number of WorkflowEvents that were thrown of each definition, by definition.
    pub fn counts(&self) -> impl Iterator<Item = (&str, i32)> {
        self.counts.iter().map(|(definition, count)| (definition.as_str(), *count))
    }

    /// Returns the counts if some WorkflowEvents have records of their own; otherwise they need not be stored.
    pub fn counts_to_store(&self) -> impl Iterator<Item = internal::WorkflowEventCount> {
        let is_wanted = self.workflow_event_count() > self.workflow_events.len();
        let counts = self.counts.iter().filter(move |_| is_wanted);
        counts.map(|(definition, count)| internal::WorkflowEventCount {
            workflow_event_def: definition.clone(),
            count: *count,
        })
    }

    /// Returns the number of WorkflowEvents that were thrown.
    pub fn workflow_event_count(&self) -> usize {
        self.counts.values().map(|count| *count as usize).sum()
    }

    /// Returns definition and number of the WorkflowEvent with this index among all that were thrown.
    pub fn workflow_event_at(&self, ordinal: i32) -> Option<(&str, i32)> {
        let mut left = ordinal;
        for (definition, count) in self.counts() {
            if left < count {
                return Some((definition, left));
            }
            left -= count;
        }
        None
    }

    /// Removes the WorkflowEvents from the run's record if there are too many. The
    /// caller gives them records of their own.
    pub fn spill_workflow_events(&mut self) -> Vec<pb::WorkflowEvent> {
        if self.workflow_events.len() <= WORKFLOW_EVENTS_INLINE_MAX {
            return Vec::new();
        }
        std::mem::take(&mut self.workflow_events).into_values().collect()
    }

    /// Takes over the WorkflowEvents of the previous generation, whose numbers the new ones continue. Returns the size
    /// of those in the run's record, in bytes.
    pub(in crate::run) fn inherit_workflow_events(&mut self, earlier: &mut Self) -> usize {
        self.counts = std::mem::take(&mut earlier.counts);
        self.workflow_events = std::mem::take(&mut earlier.workflow_events);
        self.workflow_events.values().map(prost::Message::encoded_len).sum()
    }

    /// Removes a WorkflowEvent from the run's record.
    pub fn remove_workflow_event(&mut self, definition: &str, number: i32) -> Option<pb::WorkflowEvent> {
        self.workflow_events.remove(&(definition.to_owned(), number))
    }

    fn insert_workflow_event(&mut self, id: &pb::WorkflowEventId, event: pb::WorkflowEvent) {
        let definition = workflow_event_def_name(id);
        let count = self.counts.entry(definition.to_owned()).or_default();
        *count = (*count).max(id.number.saturating_add(1));
        self.workflow_events.insert((definition.to_owned(), id.number), event);
    }

    fn insert(&mut self, posted: internal::PostedEvent) {
        let Some(event) = &posted.event else { return invariant_broken("a posted event has its event") };
        let Some((definition, guid)) = event.id.as_ref().map(names) else {
            return invariant_broken("an event has an id");
        };
        self.last_sequence = self.last_sequence.max(posted.sequence);
        if !event.claimed || mutants::is_on(Mutant::EventClaimedAgain) {
            self.unclaimed.insert((definition.clone(), posted.sequence), guid.clone());
        }
        self.external_events.insert((definition, guid), posted);
    }

    /// Returns the guids of the latest events of a correlation key, the newest first. If there are none, returns those
    /// of claimed events without a key: before machine version 11, no event stored its key.
    pub fn latest_of_key(&self, definition: &str, key: &str) -> Vec<String> {
        let from = (definition.to_owned(), String::new());
        let latest = |is_wanted: &dyn Fn(&internal::PostedEvent) -> bool| {
            let all = self.external_events.range(from.clone()..).take_while(|(names, _)| names.0 == definition);
            let mut found: Vec<_> = all.filter(|(_, posted)| is_wanted(posted)).collect();
            found.sort_unstable_by_key(|(_, posted)| std::cmp::Reverse(posted.sequence));
            found.into_iter().take(LATEST_GUIDS_MAX).map(|(names, _)| names.1.clone()).collect::<Vec<_>>()
        };
        let of_key = latest(&|posted| posted.key == key && !posted.is_direct);
        if !of_key.is_empty() {
            return of_key;
        }
        latest(&|posted| posted.key.is_empty() && posted.event.as_ref().is_some_and(|event| event.claimed))
    }

    /// Returns the claimed events of a definition that have no correlation key, the latest first.
    pub(in crate::run) fn latest_claimed(&self, definition: &str) -> Vec<&internal::PostedEvent> {
        let from = self.external_events.range((definition.to_owned(), String::new())..);
        let all = from.take_while(|(names, _)| names.0 == definition).map(|(_, posted)| posted);
        let mut claimed: Vec<_> = all.filter(|it| it.key.is_empty() && it.event.iter().any(|it| it.claimed)).collect();
        claimed.sort_unstable_by_key(|posted| std::cmp::Reverse(posted.sequence));
        claimed
    }

    /// Returns whether there is an event with the same definition, target and content.
    pub fn has_duplicate(&self, event: &pb::ExternalEvent) -> bool {
        let address = |event: &pb::ExternalEvent| (event.thread_run_number, event.node_run_position);
        let definition = event.id.as_ref().map(|id| names(id).0).unwrap_or_default();
        let of_definition = self
            .external_events
            .range((definition.clone(), String::new())..)
            .take_while(|(key, _)| key.0 == definition);
        of_definition
            .filter_map(|(_, posted)| posted.event.as_ref())
            .any(|known| address(known) == address(event) && known.content == event.content)
    }

    fn claim(&mut self, id: &pb::ExternalEventId) -> Option<&mut pb::ExternalEvent> {
        let posted = self.external_events.get_mut(&names(id))?;
        self.unclaimed.remove(&(names(id).0, posted.sequence));
        let event = posted.event.as_mut()?;
        event.claimed = true;
        Some(event)
    }

    fn release(&mut self, posted: &internal::PostedEvent) {
        let event = posted.event.clone().map(|event| pb::ExternalEvent { claimed: false, ..event });
        self.insert(internal::PostedEvent { event, ..posted.clone() });
    }

    /// Removes an event unless it is claimed, and returns its sequence number.
    fn remove_unclaimed(&mut self, definition: &str, guid: &str) -> Option<u64> {
        let key = (definition.to_owned(), guid.to_owned());
        let unclaimed = |posted: &internal::PostedEvent| posted.event.as_ref().is_some_and(|event| !event.claimed);
        if !self.external_events.get(&key).is_some_and(unclaimed) {
            return None;
        }
        let posted = self.external_events.remove(&key)?;
        self.unclaimed.remove(&(key.0, posted.sequence));
        if posted.sequence == self.last_sequence {
            // A restart computes this value from the remaining events, and both ways must give the same result.
            self.last_sequence = self.external_events.values().map(|posted| posted.sequence).max().unwrap_or(0);
        }
        Some(posted.sequence)
    }
}

/// Returns definition and guid of an ExternalEvent's id.
pub fn names(id: &pb::ExternalEventId) -> (String, String) {
    let definition = id.external_event_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
    (definition, id.guid.clone())
}

/// Returns the definition of a WorkflowEvent's id.
pub fn workflow_event_def_name(id: &pb::WorkflowEventId) -> &str {
    id.workflow_event_def_id.as_ref().map_or("", |id| id.name.as_str())
}

/// Stores a new ExternalEvent and starts its retention period (05/E-27).
pub fn post(run: &mut Run, event: pb::ExternalEvent, definition: &pb::ExternalEventDef) {
    store(run, internal::PostedEvent { event: Some(event), ..Default::default() }, definition);
}

/// Stores a new ExternalEvent like [`post`], with what else `posted` says about it. It gets the next sequence number.
pub fn store(run: &mut Run, posted: internal::PostedEvent, definition: &pb::ExternalEventDef) {
    use pb::external_event_retention_policy::ExtEvtGcPolicy::SecondsAfterPut;
    let Some(event) = &posted.event else { return };
    let policy = definition.retention_policy.as_ref().and_then(|policy| policy.ext_evt_gc_policy);
    if let (Some(SecondsAfterPut(seconds)), Some(id), Some(created)) = (policy, &event.id, &event.created_at) {
        let (external_event_def, guid) = names(id);
        let due_ms = milliseconds(created).saturating_add(seconds.saturating_mul(1000));
        let kind = Kind::EventRetention(internal::deadline::EventRetention { external_event_def, guid });
        deadline::add(run, deadline::RUN_LEVEL, due_ms, kind);
    }
    run.add_grown_bytes(prost::Message::encoded_len(event) + posted.key.len());
    let sequence = run.events.last_sequence.max(run.history.last_expired_event) + 1;
    run.events.insert(internal::PostedEvent { sequence, ..posted });
}

/// Returns the oldest unclaimed event of a definition that this NodeRun may claim (05/E-23, E-24, E-88).
pub fn eligible<'a>(run: &'a Run, definition: &str, node_ref: NodeRunRef) -> Option<&'a internal::PostedEvent> {
    let awaited_key = || match run.node_run(node_ref)?.node_type.as_ref()? {
        pb::node_run::NodeType::ExternalEvent(waiting) => waiting.correlation_key.as_ref(),
        _ => None,
    };
    let is_for_node = |event: &pb::ExternalEvent| {
        event.thread_run_number.is_none_or(|thread| thread == node_ref.thread)
            && event.node_run_position.is_none_or(|position| position == node_ref.position)
            || event.claimed && mutants::is_on(Mutant::EventClaimedAgain)
    };
    let unclaimed = run.events.unclaimed.range((definition.to_owned(), 0)..=(definition.to_owned(), u64::MAX));
    unclaimed.filter_map(|(_, guid)| run.events.external_events.get(&(definition.to_owned(), guid.clone()))).find(
        |posted| {
            (posted.key.is_empty() || awaited_key() == Some(&posted.key))
                && posted.event.as_ref().is_some_and(is_for_node)
        },
    )
}

/// Claims the oldest eligible event for a NodeRun, if there is one (05/E-22, E-23).
pub fn claim_for_node(run: &mut Run, definition: &str, node_ref: NodeRunRef) -> Option<pb::ExternalEvent> {
    let id = eligible(run, definition, node_ref)?.event.as_ref()?.id.clone()?;
    let event = run.events.claim(&id)?;
    event.thread_run_number = Some(node_ref.thread);
    event.node_run_position = Some(node_ref.position);
    let event = event.clone();
    clear_retention(run, &id);
    Some(event)
}

/// Claims an event for an interrupt. Its thread and position stay as they were posted (05/E-22).
pub fn claim_for_interrupt(run: &mut Run, id: &pb::ExternalEventId) {
    run.events.claim(id);
    clear_retention(run, id);
}

/// Unclaims events without a correlation key: for each time that a name occurs in `definitions`, the latest claimed
/// event of that definition.
pub(in crate::run) fn release_latest<'a>(run: &mut Run, definitions: impl Iterator<Item = &'a str>) {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    definitions.for_each(|definition| *counts.entry(definition).or_default() += 1);
    let latest = counts.into_iter().flat_map(|(name, count)| run.events.latest_claimed(name).into_iter().take(count));
    let released: Vec<_> = latest.cloned().collect();
    archived_parts::restore_events(run, &released);
    released.iter().for_each(|posted| run.events.release(posted));
}

/// Records that the run has given an event back to its correlation key.
pub(in crate::run) fn set_returned(run: &mut Run, posted: internal::PostedEvent) {
    archived_parts::restore_events(run, std::slice::from_ref(&posted));
    run.events.insert(internal::PostedEvent { is_returned: true, ..posted });
}

fn clear_retention(run: &mut Run, id: &pb::ExternalEventId) {
    let (definition, guid) = names(id);
    let is_of_event = |kind: &Option<Kind>| matches!(kind, Some(Kind::EventRetention(retention)) if retention.external_event_def == definition && retention.guid == guid);
    run.deadlines.retain(|deadline| !is_of_event(&deadline.kind));
}

/// Deletes an event whose retention period has ended, unless it was claimed (05/E-27).
///
/// The outcomes of a Python workflow name events by their sequence numbers, and may outlast them. So the number of the
/// event is retired (03/E-6400).
pub fn expire(run: &mut Run, retention: &internal::deadline::EventRetention, version: MachineVersion) {
    let Some(sequence) = run.events.remove_unclaimed(&retention.external_event_def, &retention.guid) else { return };
    if run.history.activations.is_some() && version.is_at_least(UNIQUE_EVENT_SEQUENCES) {
        run.history.last_expired_event = run.history.last_expired_event.max(sequence);
    }
}

/// Returns the id of the next WorkflowEvent of a definition (05/E-59).
pub fn next_workflow_event_id(run: &Run, definition: &str) -> pb::WorkflowEventId {
    let number = run.events.counts.get(definition).copied().unwrap_or_default();
    pb::WorkflowEventId {
        wf_run_id: Some(run.id()),
        workflow_event_def_id: Some(pb::WorkflowEventDefId { name: definition.to_owned() }),
        number,
    }
}

/// Stores a WorkflowEvent. Calls that wait for it are notified after the commit (05/E-58, E-64).
pub fn throw(
    run: &mut Run,
    node_ref: NodeRunRef,
    id: pb::WorkflowEventId,
    content: pb::VariableValue,
    context: &mut Context<'_>,
) {
    crate::blobs::holders::hold_lasting(run, &content);
    let node_run_id = run.node_run_id(node_ref);
    let event = pb::WorkflowEvent {
        id: Some(id.clone()),
        content: Some(content),
        created_at: Some(timestamp(context.now_ms)),
        node_run_id: Some(node_run_id),
    };
    run.add_grown_bytes(prost::Message::encoded_len(&event));
    context.effects.thrown_events.push(crate::ThrownEvent { tenant: run.tenant.to_string(), event: event.clone() });
    run.events.insert_workflow_event(&id, event);
}
