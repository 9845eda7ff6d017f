//! Executes `PutKeyedEvent`: posts an event to a run, for the wait that has its correlation key (05/E-6401), or only
//! if the run can still take it (05/E-7520).

use super::{
    put_external_event::{self, PostOptions},
    run_wf::put_event_by_key,
};
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::PutKeyedEvent,
    key, pb,
    version::{KEYED_RUN_EVENTS, OPEN_RUN_EVENTS},
};

/// Message for a command that asks for nothing that its machine version knows.
pub const EMPTY_KEY: &str = "The correlation key is empty.";

impl CommandBehavior for PutKeyedEvent {
    fn properties(&self) -> CommandProperties<'_> {
        let empty = || CommandProperties::new("PutExternalEvent", AdmissionClass::ExistingWork);
        self.request.as_ref().map_or_else(empty, CommandBehavior::properties)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        let records = |request| put_event_by_key::records(request, state, tenant, claims_before);
        self.request.as_ref().map(records).unwrap_or_default()
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        self.request.as_ref().map(|request| request.fed_queues(state, tenant)).unwrap_or_default()
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let is_known = MachineVersion::from_stamp(stamp).is_at_least(KEYED_RUN_EVENTS);
        let request = self.request.as_ref().filter(|_| is_known).ok_or_else(empty_command)?;
        let requires_open_run =
            self.requires_open_run && MachineVersion::from_stamp(stamp).is_at_least(OPEN_RUN_EVENTS);
        if !self.correlation_key.is_empty() {
            require_keyed_wait(request, state, tenant)?;
        } else if !requires_open_run {
            return Err(Rejection::invalid(EMPTY_KEY));
        }
        let post = if self.is_by_key { put_event_by_key::post } else { put_external_event::post };
        post(
            request,
            PostOptions { correlation_key: &self.correlation_key, requires_open_run },
            state,
            stamp,
            tenant,
            effects,
        )
    }
}

/// Refuses the event if its run exists, and has no node that could ever claim it.
fn require_keyed_wait(request: &pb::PutExternalEventRequest, state: &State, tenant: &str) -> Result<(), Rejection> {
    let (Some(id), Some(definition)) = (&request.wf_run_id, &request.external_event_def_id) else { return Ok(()) };
    match state.run(&key::run(tenant, id)) {
        Some(run) if !run.spec.keyed_events.contains(&definition.name) => Err(Rejection::invalid(format!(
            "Workflow {} never waits for the event {} with a key: send it without a correlation key.",
            run.spec.id.name, definition.name
        ))),
        _ => Ok(()),
    }
}
