//! Executes EraseChanges: removes the changes of deleted runs from the change feed, and tells its readers to delete
//! their copies (07/T-10).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::EraseChanges,
    key,
    missing_records::ancestor_records,
    run::waits::early_events::EarlyEvents,
    version::{CHANGE_ERASURE, EARLY_EVENT_ERASURE},
};

impl CommandBehavior for EraseChanges {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("EraseChanges", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.early_events.as_ref())
    }

    /// Replaces records that are still retained.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        // Older machine versions decode this command as an empty one.
        if MachineVersion::from_stamp(stamp).is_before(CHANGE_ERASURE) {
            return Err(empty_command());
        }
        if let Some(id) =
            self.early_events.as_ref().filter(|_| MachineVersion::from_stamp(stamp).is_at_least(EARLY_EVENT_ERASURE))
            && let Some(events) = EarlyEvents::take(state, &key::run(tenant, id))
        {
            events.delete(state, stamp, effects);
        }
        state.change_feeds.replace(tenant, &self.records, &mut state.pending_writes);
        super::record_erasures(state, tenant, &self.erased_runs);
        Ok(Reply::Done)
    }
}
