//! Executes CountWork: counts a run and its attempts for a limit that is newer than their start (04/L-10).

use super::{attempt, counting, run_start};
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::{CountPermit, CountWork, receive_message::Message},
    key::{self, MetaKind},
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    outbox,
    version::{PAUSES_WITHOUT_PERMITS, RUNNING_WORK_COUNTS},
};

impl CommandBehavior for CountWork {
    /// The command removes nothing, but `Removal` is the admission class that an overloaded shard refuses last. The
    /// command needs that priority, because the limit lets nothing start until the running work is counted.
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("CountWork", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    /// Counts what is running. The run need not exist, and a repetition has no effect.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(RUNNING_WORK_COUNTS) {
            return Err(empty_command());
        }
        let Some(id) = &self.wf_run_id else {
            // A command without a run is a barrier, by which `_server/jobs/limit_counter.py` learns that the counts have
            // arrived. The leader delays a reply until the command's outbox messages are applied. So the reply waits
            // for this empty message, and therefore for all earlier messages of the shard.
            outbox::send(state, state.config.shard, tenant, Message::CountPermit(CountPermit::default()), effects);
            return Ok(Reply::Done);
        };
        let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return Ok(Reply::Done) };
        if run.is_being_deleted() || mutants::is_on(Mutant::RunningWorkNotCounted) {
            state.return_run(run);
            return Ok(Reply::Done);
        }
        let limit = state.definitions.limits().get(&key::meta(MetaKind::Limit, tenant, &self.limit, &[]));
        if limit.is_some_and(|limit| limit.is_pause())
            && MachineVersion::from_stamp(stamp).is_at_least(PAUSES_WITHOUT_PERMITS)
        {
            attempt::withdraw_paused(&mut run, &mut state.context(stamp, effects));
            state.put_run(run);
            return Ok(Reply::Done);
        }
        let was_waiting = run_start::is_waiting(&run);
        let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
        let mut run = counting::count_work(run, &self.limit, &mut context);
        if was_waiting {
            // The run was waiting to start, and is advanced in case it may start now. A run is *undecided* while a
            // limit may still refuse it, and then it must not be advanced.
            run = run_start::advance_unless_undecided(run, &mut context);
        }
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}
