//! Executes AcknowledgeFailure: lets the retention delete a run that no operator will rescue (03/E-7531).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal, key,
    missing_records::ancestor_records,
    run::{Run, control::retention},
    version::RETAINED_FAILURES,
};

impl CommandBehavior for internal::AcknowledgeFailure {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("AcknowledgeFailure", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    /// Begins the retention period again, which leaves time to withdraw an acknowledgement. Any run that does not wait
    /// for a rescue stays as it is.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        let id =
            self.wf_run_id.as_ref().filter(|_| version.is_at_least(RETAINED_FAILURES)).ok_or_else(empty_command)?;
        let run_key = key::run(tenant, id);
        let changes = |run: &Run| {
            retention::awaits_rescue(run) && !run.is_being_deleted() && run.history.is_acknowledged == self.withdraws
        };
        let is_changed = state.run(&run_key).is_some_and(changes);
        let Some(mut run) = is_changed.then(|| state.take_run(&run_key)).flatten() else { return Ok(Reply::Done) };
        run.history.is_acknowledged = !self.withdraws;
        if let Some(seconds) = retention::period_seconds(&run, version) {
            let due_ms = stamp.now_ms.saturating_add(seconds.saturating_mul(1000));
            retention::extend(&mut run, due_ms, &mut state.context(stamp, effects));
        }
        state.put_run(run);
        Ok(Reply::Done)
    }
}
