//! Executes StageRows: stores a part of the rows of an activation before its report (03/E-1121).
//!
//! A large state does not fit into one report. The worker sends its first parts ahead, and the result says how many
//! there were. The parts stay in the NodeRun, and become the run's state only if that result is committed.

use prost::Message;

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::StageRowsRequest,
    command::{self, AdmissionClass, CommandBehavior, CommandProperties},
    internal::{ActivationRecord, NodeRecord},
    missing_records::run_record,
    pb::{self, TaskStatus, variable_value::Value},
    run::TaskRunRef,
    value,
    version::ACTIVATIONS,
};

/// Maximum size of the staged rows of an activation, in bytes. With the rest of its run, they fit into one message
/// between servers.
const STAGED_BYTES_MAX: usize = 48 << 20;

/// Returns the record of an activation if this attempt of it is running.
pub fn running<'a>(record: &'a NodeRecord, id: &pb::TaskRunId, attempt_number: i32) -> Option<&'a ActivationRecord> {
    let task_run = record.task_run.as_ref().filter(|task_run| task_run.id.as_ref() == Some(id))?;
    let attempt = task_run.attempts.get(usize::try_from(attempt_number).ok()?)?;
    record.activation.as_deref().filter(|_| attempt.status() == TaskStatus::TaskRunning)
}

/// Returns the rejection of a caller that does not have a running attempt of an activation.
pub fn not_running() -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, "The request names no running attempt of an activation.")
}

impl CommandBehavior for StageRowsRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("StageRows", AdmissionClass::ExistingWork).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        run_record(tenant, self.task_run_id.as_ref()).into_iter().collect()
    }

    /// Appends the part. A repetition has no effect.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, _: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(ACTIVATIONS) {
            return Err(command::empty_command());
        }
        let id = self.task_run_id.as_ref().ok_or_else(not_running)?;
        let at = TaskRunRef::parse(&id.task_guid).ok_or_else(not_running)?.node_run;
        let run_key = run_record(tenant, Some(id)).ok_or_else(not_running)?;
        let record = state.run(&run_key).filter(|run| !run.is_being_deleted()).and_then(|run| run.nodes.get(&at));
        let staged = &record.and_then(|it| running(it, id, self.attempt_number)).ok_or_else(not_running)?.parts;
        if (self.part as usize) < staged.len() {
            return Ok(Reply::Done);
        }
        if self.part as usize > staged.len() {
            return Err(Rejection::invalid(format!("Part {} of the rows is missing.", staged.len())));
        }
        if staged.iter().map(Message::encoded_len).sum::<usize>() + self.rows.len() > STAGED_BYTES_MAX {
            return Err(Rejection::invalid(format!("The rows of an activation can have {STAGED_BYTES_MAX} bytes.")));
        }
        let mut run = state.take_run(&run_key).ok_or_else(not_running)?;
        run.add_grown_bytes(self.rows.len());
        if let Some(activation) = run.nodes.get_mut(&at).and_then(|record| record.activation.as_deref_mut()) {
            activation.parts.push(value::of(Value::Bytes(self.rows.clone())));
        }
        state.put_run(run);
        Ok(Reply::Done)
    }
}
