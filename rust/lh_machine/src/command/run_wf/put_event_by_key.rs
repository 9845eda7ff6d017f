//! Executes `PutEventByKey`: posts an event to a run, unless another run of its key has got it (03/E-1810).
//!
//! Several runs may follow each other under one key (see `key_runs.rs`). Without this check, a sender that repeats an
//! event after the next run has started would deliver it twice.

use super::{key_runs, start_wf_run::event_name};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{
        AdmissionClass, CommandBehavior, CommandProperties, empty_command,
        put_external_event::{self, PostOptions},
    },
    internal::{KeyRequest, PutEventByKey},
    key, pb,
    run::Run,
    version::DISTINCT_KEYS_AND_IDS,
};

impl CommandBehavior for PutEventByKey {
    fn properties(&self) -> CommandProperties<'_> {
        let empty = || CommandProperties::new("PutExternalEvent", AdmissionClass::ExistingWork);
        self.request.as_ref().map_or_else(empty, CommandBehavior::properties)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        self.request.as_ref().map(|request| records(request, state, tenant, claims_before)).unwrap_or_default()
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        self.request.as_ref().map(|request| request.fed_queues(state, tenant)).unwrap_or_default()
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let is_known = MachineVersion::from_stamp(stamp).is_at_least(DISTINCT_KEYS_AND_IDS);
        let request = self.request.as_ref().filter(|_| is_known).ok_or_else(empty_command)?;
        post(request, PostOptions::default(), state, stamp, tenant, effects)
    }
}

/// Returns the store keys of the records that [`post`] needs.
pub(in crate::command) fn records(
    request: &pb::PutExternalEventRequest,
    state: &State,
    tenant: &str,
    claims_before: usize,
) -> Vec<Vec<u8>> {
    let mut keys = request.records(state, tenant, claims_before);
    keys.extend(key_runs::records_of(state, keys.first()));
    keys
}

/// Works like [`put_external_event::post`], but also refuses an event that another run of the same key has got.
pub(in crate::command) fn post(
    request: &pb::PutExternalEventRequest,
    options: PostOptions<'_>,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let (name, guid) = (event_name(request), request.guid());
    let has_event = |run: &Run| run.events.external(name, guid).is_some();
    let root = request.wf_run_id.as_ref().filter(|id| id.parent_wf_run_id.is_none());
    let Some(run) = root.and_then(|id| state.run(&key::run(tenant, id))).filter(|run| !has_event(run)) else {
        return put_external_event::post(request, options, state, stamp, tenant, effects);
    };
    let (first, wf_run_id, id) = (key_runs::key_of(run), run.id().id, format!("{name}/{guid}"));
    let record_key = key::run(tenant, &first);
    let earlier = match key_runs::requests(state, &record_key).iter().rfind(|request| request.id == id) {
        Some(remembered) => (!remembered.is_lost).then_some(&remembered.wf_run_id),
        // The first run may have got the event before its start, when the key remembered nothing.
        None => state.run(&record_key).is_some_and(has_event).then_some(&first.id),
    };
    if let Some(earlier) = earlier.filter(|earlier| **earlier != wf_run_id) {
        let text = format!("ExternalEvent {id} was sent before, to WfRun {earlier} of the same key.");
        let version = crate::MachineVersion::from_stamp(stamp);
        let differs = |run| put_external_event::has_conflicting_content(state, run, request, version);
        let is_other = state.run(&key::run(tenant, &key_runs::root(earlier))).is_some_and(differs);
        let reason = if is_other { "OTHER_CONTENT" } else { "SENT_BEFORE" };
        return Err(Rejection::new(RejectionCode::AlreadyExists, text).because(reason, &[("run", earlier)]));
    }
    let reply = put_external_event::post(request, options, state, stamp, tenant, effects)?;
    // The event may have ended a run that was deleted at once. The key must then not remember the request, because
    // only the deletion of a run removes what its key remembers.
    if state.run(&key::run(tenant, &key_runs::root(&wf_run_id))).is_some() {
        key_runs::add(state, &record_key, KeyRequest { id, wf_run_id, ..Default::default() });
    }
    Ok(reply)
}
