//! Executes StopWfRun: halts a thread manually, with all threads below it (03/E-701).

use super::gate::{self, Access, Change, Operation};
use crate::{
    Effects, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    missing_records::ancestor_records,
    pb::{self, thread_halt_reason::Reason},
    run::{Run, advance, halt},
};

impl CommandBehavior for pb::StopWfRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("StopWfRun", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    /// Halts the thread. A thread that has ended or is already halted manually does not change.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let id = gate::admit(self, state, stamp, tenant)?.id;
        let mut run = gate::take(state, tenant, &id)?;
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        halt::halt(&mut run, self.thread_run_number, Reason::ManualHalt(pb::ManualHalt { meaning_of_life: true }));
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

impl Operation for pb::StopWfRunRequest {
    type Plan = ();

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Thread(self.thread_run_number)
    }

    fn plan(&self, _state: &State, _run: &Run, _stamp: &Stamp) -> Result<(), Rejection> {
        Ok(())
    }

    fn change<'a>(&'a self, _plan: &'a Self::Plan) -> Change<'a> {
        Change::Nothing
    }
}
