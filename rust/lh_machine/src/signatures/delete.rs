//! Executes DeleteSignatures: deletes kept signatures before their time, for an override or an erasure (06/E-6522).

use super::ledger::{self, LEDGER_ID, Ledger, SIGNATURE_ID_PREFIX};
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::DeleteSignatures,
    key,
    version::LASTING_SIGNATURES,
};

impl CommandBehavior for DeleteSignatures {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DeleteSignatures", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let root = key::wf_run_id([self.root_id.as_str()]).map(|root| key::run(tenant, &root));
        root.into_iter().chain([ledger::key(tenant, &self.root_id)]).chain(signature_keys(self, tenant)).collect()
    }

    /// Deletes the records. They need not exist.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(LASTING_SIGNATURES) {
            return Err(empty_command());
        }
        crate::legal_holds::require_none(state, tenant, &self.root_id)?;
        let Some(mut ledger) = Ledger::take(state, tenant, &self.root_id) else { return Ok(Reply::Done) };
        for key in signature_keys(self, tenant) {
            ledger.delete_signature(state, &key);
        }
        if self.records.iter().any(|id| id == LEDGER_ID) {
            for change in ledger.content.changes.iter_mut().flat_map(|kept| &mut kept.changes) {
                (change.before, change.value) = (None, None);
                change.principal.clear();
            }
        }
        ledger.settle(state, stamp, effects);
        Ok(Reply::Done)
    }
}

fn signature_keys<'a>(command: &'a DeleteSignatures, tenant: &'a str) -> impl Iterator<Item = Vec<u8>> {
    let ids = command.records.iter().filter(|id| id.starts_with(SIGNATURE_ID_PREFIX));
    ids.map(move |id| ledger::record_key(tenant, &command.root_id, id))
}
