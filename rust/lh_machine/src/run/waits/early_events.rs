//! Keeps the events that were posted to an id before its WfRun exists (05/E-19).
//!
//! The events are stored under the store key that the run will have, so that a start has to fetch only one record. Such
//! a record is *auxiliary*: it has the type `Run`, but is no WfRun. If the id is that of a child run, its nearest
//! existing ancestor also notes that events are waiting. A command that may start the child then knows that it must
//! load their record.

use crate::{
    Effects, Stamp, State,
    command::auxiliary_record,
    internal::PostedEvent,
    key,
    mutants::{self, Mutant},
    pb::{self, WfRunId},
    run::{
        Run, TreeRecord,
        encoding::tree_record,
        related_runs::{self, Children},
        waits::deadline,
        waits::events::{self, RunEvents},
    },
    state::Context,
};

/// The events of an id without a WfRun, taken out of the state. `put_back`, `delete` or `move_to` must follow.
#[must_use]
pub(crate) struct EarlyEvents(Box<Run>);

impl EarlyEvents {
    /// Takes the events under a key, if it has any.
    pub fn take(state: &mut State, key: &[u8]) -> Option<Self> {
        let has_events = state.record(key).is_some_and(|record| matches!(record.kind, TreeRecord::EarlyEvents));
        if has_events { state.take_auxiliary(key).map(Self) } else { None }
    }

    /// Takes the events of a run that a command is about to start. [`crate::missing_records()`] has listed their key.
    pub fn take_for_child(context: &mut Context<'_>, key: &[u8]) -> Option<Self> {
        context.take_auxiliary(key).map(Self)
    }

    /// Takes the events of an id that has no run, or begins a record for them.
    pub fn take_or_create(state: &mut State, tenant: &str, id: &WfRunId) -> Self {
        let key = key::run(tenant, id);
        state.take_auxiliary(&key).map(Self).unwrap_or_else(|| {
            record(state, tenant, id, true);
            Self(Box::new(tree_record::new_auxiliary(tenant, id, state.take_deleted(&key))))
        })
    }

    /// Returns the remaining children of a deleted run with this id.
    pub fn children(&self) -> &Children {
        &self.0.children
    }

    /// Adds an event and starts its retention period.
    pub fn post(&mut self, posted: PostedEvent, definition: &pb::ExternalEventDef) {
        events::store(&mut self.0, posted, definition);
    }

    /// Returns the events to the state, with a timer for the end of the first retention period.
    pub fn put_back(mut self, state: &mut State, stamp: &Stamp, effects: &mut Effects) {
        if self.0.events.is_empty() {
            return self.delete(state, stamp, effects);
        }
        deadline::update_timer(&mut self.0, &mut state.context(stamp, effects));
        state.put_run(self.0);
    }

    /// Deletes the events, with their timer and their index entries.
    pub fn delete(mut self, state: &mut State, stamp: &Stamp, effects: &mut Effects) {
        self.0.events = RunEvents::default();
        self.0.deadlines.clear();
        auxiliary_record::put_back_or_delete(state, stamp, self.0, effects);
    }

    /// Moves the events to the new run with their id, whose record replaces theirs.
    pub fn move_to(self, run: &mut Run) {
        let Run { events, deadlines, armed_ms, stored, .. } = *self.0;
        // A mutant is a deliberate bug that tests switch on, to prove that they would notice it.
        if !mutants::is_on(Mutant::EventPostedAheadLost) {
            run.events = events;
        }
        (run.deadlines, run.armed_ms, run.stored) = (deadlines, armed_ms, stored);
        // The run counts as new, so that it holds all blobs in its record, which include those of the events.
        run.stored.last_used = 0;
    }
}

/// Returns the id of the nearest ancestor that has a run, or else the root id. The number is the length of that id's
/// path, which is 1 for the root.
pub(crate) fn nearest_existing_ancestor<'a>(
    state: &State,
    tenant: &str,
    id: &'a WfRunId,
) -> Option<(&'a WfRunId, usize)> {
    let mut depth = key::path(id).len();
    let mut at = id.parent_wf_run_id.as_deref()?;
    loop {
        depth -= 1;
        match at.parent_wf_run_id.as_deref() {
            Some(above) if !state.has_run(&key::run(tenant, at)) => at = above,
            _ => return Some((at, depth)),
        }
    }
}

/// Changes the recorded children of an id that has no run.
pub(crate) fn change_children(state: &mut State, key: &[u8], change: impl FnOnce(&mut Children)) {
    match state.take_auxiliary(key) {
        Some(mut auxiliary) => {
            let mut children = std::mem::take(&mut auxiliary.children);
            change(&mut children);
            auxiliary.adopt(children);
            state.put_run(auxiliary);
        }
        None => {
            let mut children = state.take_deleted(key);
            change(&mut children);
            state.mark_deleted(key, children);
        }
    }
}

/// Changes the pseudo children of an id, whether it has a run or not.
pub(crate) fn change_any_children(state: &mut State, key: &[u8], change: impl FnOnce(&mut Children)) {
    let Some(mut run) = state.take_run(key) else { return change_children(state, key, change) };
    change(&mut run.children);
    state.put_run(run);
}

/// Records in the nearest existing ancestor, or in a record under the root id, whether events wait for this id.
pub(crate) fn record(state: &mut State, tenant: &str, id: &WfRunId, exist: bool) {
    let Some((above, depth)) = nearest_existing_ancestor(state, tenant, id) else { return };
    let path = key::path(id);
    let change = |children: &mut Children| related_runs::record_early_events(children, &path[depth..], exist);
    let above_key = key::run(tenant, above);
    match state.take_run(&above_key) {
        Some(mut run) => {
            change(&mut run.children);
            run.has_early_events |= exist;
            state.put_run(run);
        }
        None => change_children(state, &above_key, change),
    }
}
