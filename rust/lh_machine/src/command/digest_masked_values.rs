//! Executes DigestMaskedValues: hides the title and the masked values in the index entries of a run that is older
//! than the index key (10/E-9310).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    index, internal, key,
    run::{Run, TreeRecord},
    version::DIGESTED_VALUES,
};

impl CommandBehavior for internal::DigestMaskedValues {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DigestMaskedValues", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        self.wf_run_id.iter().map(|id| key::run(tenant, id)).collect()
    }

    /// Gives the key to a run that lacks it. The next flush replaces its entries.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, _: &mut Effects) -> Result<Reply, Rejection> {
        let is_known = MachineVersion::from_stamp(stamp).is_at_least(DIGESTED_VALUES);
        let run_key = key::run(tenant, self.wf_run_id.as_ref().filter(|_| is_known).ok_or_else(empty_command)?);
        let lacks_key = |run: &Run| {
            run.history.index_key.is_empty() && matches!(run.kind, TreeRecord::Run) && !run.is_being_deleted()
        };
        if state.run(&run_key).is_some_and(lacks_key)
            && let Some(mut run) = state.take_run(&run_key)
        {
            index::take_index_key(&mut run, &state.definitions);
            state.put_run(run);
        }
        Ok(Reply::Done)
    }
}
