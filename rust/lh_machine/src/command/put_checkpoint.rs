//! Executes PutCheckpoint: stores an intermediate result of a running attempt for later attempts (04 section 12).
//!
//! CompleteTaskInputs stores the default arguments that an attempt has computed, also for later attempts (03/E-1762).

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::CompleteTaskInputsRequest,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{
        NodeRecord,
        deadline::{Kind, TaskTimeout},
    },
    invariants::invariant_broken,
    key,
    missing_records::{run_record, spilled_task},
    pb::{self, TaskStatus, put_checkpoint_response::FlowControlContinue},
    request_size,
    run::{Run, TaskRunRef, encoding::record, maxima::size_limit, task_run_ref, timestamp, waits::deadline},
    value,
    version::{CHECKPOINT_SERIALS, COMPLETED_TASK_INPUTS},
};
use prost::Message;

impl CommandBehavior for pb::PutCheckpointRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("PutCheckpoint", AdmissionClass::ExistingWork).deferrable()
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let run = run_record(tenant, self.task_run_id.as_ref());
        let task = spilled_task(state, run.as_ref(), self.task_run_id.as_ref());
        run.into_iter().chain(task).collect()
    }

    /// Stores the checkpoint in a record of its own and restarts the attempt's timeout (04/TW-50). The response tells
    /// an attempt that is not the last one, or not running, to stop (04/TW-64). A repetition has no effect (04/E-1601).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let id = self.task_run_id.as_ref();
        let unknown = || Rejection::invalid(format!("TaskRun {} does not exist.", id.map_or("", |id| &id.task_guid)));
        let task_run_id = id.ok_or_else(unknown)?;
        let wf_run_id = task_run_id.wf_run_id.as_ref().ok_or_else(unknown)?;
        let at = TaskRunRef::parse(&task_run_id.task_guid).ok_or_else(unknown)?;
        let run_key = key::run(tenant, wf_run_id);
        let run = state.run(&run_key).filter(|run| !run.is_being_deleted()).ok_or_else(unknown)?;
        let node =
            run.nodes.get(&at.node_run).map(|node| &**node).or_else(|| state.spilled(&run.node_key(at.node_run)));
        let number = node.and_then(|node| next_number(node, at, task_run_id, self.task_attempt)).ok_or_else(unknown)?;
        let Some(number) = number else {
            return Ok(reply(FlowControlContinue::StopTask, None));
        };
        let serial = if MachineVersion::from_stamp(stamp).is_at_least(CHECKPOINT_SERIALS) { self.serial } else { 0 };
        let latest = node.and_then(|node| at.find_state(node)).map_or(0, |task_state| task_state.checkpoint_serial);
        // Serial numbers only grow, so a number up to `latest` is a repeated request. 0 means "no serial".
        if (1..=latest).contains(&serial) {
            return Ok(reply(FlowControlContinue::ContinueTask, None));
        }
        let checkpoint = pb::Checkpoint {
            id: Some(pb::CheckpointId { task_run: id.cloned(), checkpoint_number: number, ..Default::default() }),
            value: Some(self.value.clone().unwrap_or_default()),
            logs: self.logs.clone(),
            created_at: Some(timestamp(stamp.now_ms)),
        };
        let bytes = checkpoint.encoded_len();
        let value = checkpoint.value.iter().map(|value| ("The value of the checkpoint", value));
        request_size::check("checkpoint", bytes, value)?;
        let mut run = state.take_run(&run_key).ok_or_else(unknown)?;
        let mut context = state.context(stamp, effects);
        let stored_key = key::checkpoint(tenant, wf_run_id, &task_run_id.task_guid, number);
        context.writes.insert(stored_key, Some(record::with_format(&checkpoint)));
        if let Some((_, task_state)) = run.task_mut(at) {
            task_state.checkpoint_serial = latest.max(serial);
        }
        // The work of an overdue attempt is recorded, so that its retry does not repeat it.
        let is_overdue = crate::claims::overruns::is_overdue(&run.deadlines, at);
        let flow = if is_overdue { FlowControlContinue::StopTask } else { FlowControlContinue::ContinueTask };
        move_timeout(&mut run, at, self.task_attempt, stamp.now_ms);
        deadline::update_timer(&mut run, &mut context);
        state.put_run(run);
        state.add_pending_bytes(bytes);
        Ok(reply(flow, Some(checkpoint)))
    }
}

impl CommandBehavior for CompleteTaskInputsRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("CompleteTaskInputs", AdmissionClass::ExistingWork).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        run_record(tenant, self.task_run_id.as_ref()).into_iter().collect()
    }

    /// Replaces the values of the inputs, which keep their masks.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, _: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(COMPLETED_TASK_INPUTS) {
            let text = "The inputs of a task can be completed once all servers of the cluster are upgraded.";
            return Err(Rejection::new(RejectionCode::Unimplemented, text));
        }
        let not_running = || Rejection::new(RejectionCode::FailedPrecondition, "The request names no running attempt.");
        let id = self.task_run_id.as_ref().ok_or_else(not_running)?;
        let at = TaskRunRef::parse(&id.task_guid).ok_or_else(not_running)?;
        let run_key = run_record(tenant, Some(id)).ok_or_else(not_running)?;
        let node =
            state.run(&run_key).filter(|run| !run.is_being_deleted()).and_then(|run| run.nodes.get(&at.node_run));
        let node = node.filter(|it| next_number(it, at, id, self.attempt_number).flatten().is_some());
        let mut completed = node.and_then(|it| at.find(it)).ok_or_else(not_running)?.clone();
        for (name, given) in &self.values {
            let input = completed.input_variables.iter_mut().find(|it| it.var_name == *name);
            let input = input.ok_or_else(|| Rejection::invalid(format!("The task has no input {name}.")))?;
            // The error of the conversion may quote a masked value.
            let accepted = value::ingress::accept_untyped(given.clone(), &state.definitions.of(tenant))
                .map_err(|_| Rejection::invalid(format!("The input {name} cannot be read.")))?;
            value::check_named(name, &accepted).map_err(Rejection::invalid)?;
            input.value = Some(accepted);
        }
        let bytes = completed.encoded_len();
        size_limit::check_inputs(&completed, bytes, version).map_err(|it| Rejection::invalid(it.message))?;
        let mut run = state.take_run(&run_key).ok_or_else(not_running)?;
        run.add_grown_bytes(bytes);
        if let Some((task_run, _)) = run.task_mut(at) {
            *task_run = completed;
        }
        state.put_run(run);
        Ok(Reply::Done)
    }
}

/// Returns the number of the next checkpoint. Returns `Some(None)` if the attempt is not the running one and must stop,
/// and `None` if there is no such TaskRun.
fn next_number(node: &NodeRecord, at: TaskRunRef, id: &pb::TaskRunId, attempt: i32) -> Option<Option<i32>> {
    let task_run = at.find(node).filter(|task_run| task_run.id.as_ref() == Some(id))?;
    let is_last = task_run.attempts.len() as i64 - 1 == i64::from(attempt);
    let is_running = task_run.attempts.last().is_some_and(|attempt| attempt.status() == TaskStatus::TaskRunning);
    Some((is_last && is_running).then_some(task_run.total_checkpoints))
}

fn move_timeout(run: &mut Run, at: TaskRunRef, attempt_number: i32, now_ms: i64) {
    let claim = crate::claims::state_of(run, at);
    let Some((task_run, _)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    task_run.total_checkpoints += 1;
    let due_ms = now_ms.saturating_add(i64::from(task_run.timeout_seconds) * 1000);
    let timeout = TaskTimeout { attempt_number, checkpoints: task_run.total_checkpoints, reminder: at.reminder, claim };
    let check = run.deadlines.iter().find(|it| task_run_ref::heartbeat_check(it, at).is_some()).cloned();
    task_run_ref::clear_deadlines(run, at);
    run.deadlines.extend(check);
    deadline::add(run, at.node_run, due_ms, Kind::TaskTimeout(timeout));
}

fn reply(flow: FlowControlContinue, created_checkpoint: Option<pb::Checkpoint>) -> Reply {
    let flow_control_continue_type = flow as i32;
    Reply::Checkpoint(Box::new(pb::PutCheckpointResponse { flow_control_continue_type, created_checkpoint }))
}
