//! Plays the workers: they hold tasks and activations while other things happen, and then report them.

use lh_machine::{
    Read, admin,
    internal::{self, command::Kind},
    key,
    pb::{self, variable_value::Value},
};
use lh_scripted::{
    Activation, ProtocolError, RowStyle, TaskInputs,
    definitions::{ACTIVATION_TASK, TASK},
    early_activation, failure_report, success_report,
};

use super::ScriptScenario;
use crate::{
    control::{
        model::{Checked, Violation},
        scenario::brief,
    },
    limits::shards::TENANT,
};

/// An attempt that a worker has, with the index of its run.
pub struct ClaimedTask {
    task: pb::ScheduledTask,
    run: usize,
}

impl From<ProtocolError> for Violation {
    fn from(error: ProtocolError) -> Self {
        Self { rule: "a request fits the state", text: error.0 }
    }
}

impl ScriptScenario {
    pub(super) fn claim_any(&mut self) -> Checked {
        let queues: Vec<_> = self.filled_queues().collect();
        if queues.is_empty() {
            return Ok(());
        }
        let (shard, task_def) = self.random.pick(&queues);
        self.claim(shard, task_def)
    }

    fn filled_queues(&self) -> impl Iterator<Item = (usize, &'static str)> {
        let queues = (0..self.shards.states.len()).flat_map(|shard| [(shard, TASK), (shard, ACTIVATION_TASK)]);
        queues.filter(|(shard, task_def)| self.shards.states[*shard].queue_length(TENANT, task_def) > 0)
    }

    fn claim(&mut self, shard: usize, task_def: &str) -> Checked {
        let (client_id, takes_preview) = (format!("worker-{}", self.random.below(4)), !self.random.one_in(4));
        let claim =
            internal::ClaimTask { task_def_name: task_def.to_owned(), client_id, takes_preview, ..Default::default() };
        let Some(dispatch) = self.shards.command(shard, Kind::ClaimTask(claim)).tasks.pop() else { return Ok(()) };
        let task = dispatch.task;
        self.trace(|| format!("claim {task_def} {}", brief(&task.task_run_id)));
        let run = self.index_of(task.task_run_id.as_ref().unwrap().wf_run_id.as_ref().unwrap());
        self.check_delivery(run, &task)?;
        self.held.push(ClaimedTask { task, run });
        Ok(())
    }

    /// Lets one worker end its attempt: mostly with a success, sometimes with a failure, or without a word.
    pub(super) fn report_any(&mut self) -> Checked {
        if self.held.is_empty() {
            return Ok(());
        }
        let held = self.held.remove(self.random.below(self.held.len()));
        let id = self.runs[held.run].id.clone();
        let is_task = held.task.task_def_id.as_ref().is_some_and(|it| it.name == TASK);
        if self.random.one_in(30) {
            let (task_run_id, attempt_number) = (held.task.task_run_id, held.task.attempt_number);
            drop(self.command(
                "unclaim",
                &id,
                Kind::UnclaimTask(internal::UnclaimTask { task_run_id, attempt_number }),
            ));
        } else if self.random.one_in(if is_task && self.is_fragile { 2 } else { 10 }) {
            let report = failure_report(&held.task, is_task && self.random.one_in(5));
            drop(self.command("failure", &id, Kind::ReportTask(report)));
        } else if !self.random.one_in(40) {
            self.complete(held)?;
        }
        Ok(())
    }

    /// Completes all attempts, and those that follow from them.
    pub(super) fn complete_all_tasks(&mut self) -> Checked {
        loop {
            std::mem::take(&mut self.held).into_iter().try_for_each(|held| self.complete(held))?;
            let Some((shard, task_def)) = self.filled_queues().next() else { return Ok(()) };
            self.claim(shard, task_def)?;
        }
    }

    fn row_style(&mut self) -> RowStyle {
        RowStyle { is_whole: self.random.one_in(6), padding_bytes: if self.random.one_in(8) { 9_000 } else { 0 } }
    }

    fn complete(&mut self, ClaimedTask { task, run }: ClaimedTask) -> Checked {
        let id = self.runs[run].id.clone();
        if let Some(activation) = Activation::of_task(&task)? {
            return self.activate(&id, activation);
        }
        let result = format!("result-{}", self.fresh_number());
        let early_activation = early_activation(&task, Value::Str(result.clone()), self.row_style(), &mut self.cache)?;
        let report = pb::ReportTaskRun { early_activation, ..success_report(&task, Value::Str(result)) };
        let has_early_activation = !report.early_activation.is_empty();
        drop(self.command(if has_early_activation { "early report" } else { "report" }, &id, Kind::ReportTask(report)));
        let inputs = TaskInputs::of(task.task_def_id.as_ref(), &task.variables).unwrap();
        self.on_reported(run, inputs.place, task.task_run_id.as_ref().unwrap());
        Ok(())
    }

    fn activate(&mut self, id: &pb::WfRunId, mut activation: Activation<'_>) -> Checked {
        while let Some(request) = activation.missing_rows() {
            let shard = self.shards.shard_of(key::root_id(id));
            // The read is refused if the attempt has ended meanwhile.
            let Some(page) = self.shards.read::<admin::ReadRowsResponse>(shard, &Read::Rows(request)) else {
                return Ok(());
            };
            self.count("read rows");
            activation.add_rows(page);
        }
        self.trace(|| {
            let admin::ActivationRequest { outcomes, variables, migration, .. } = &activation.request;
            let outcomes: Vec<_> =
                outcomes.iter().map(|it| (it.kind(), it.branch, it.operation, &it.node_name)).collect();
            format!("  gets {outcomes:?} {} migration: {}", brief(variables), migration.is_some())
        });
        let mut result = activation.execute(self.row_style(), &mut self.cache)?;
        self.trace(|| {
            let steps: Vec<_> = result.steps.iter().map(|it| (it.branch, it.operation, &it.node_name)).collect();
            format!("  returns {steps:?} failure: {:?}", result.failure.as_ref().map(|it| &it.operations))
        });
        let parts = self.random.pick(&[0, 0, 0, 0, 1, 3]);
        for request in activation.stage(&mut result, parts) {
            // A worker may die between its parts, which the next attempt must not inherit.
            if self.command("stage rows", id, Kind::StageRows(request)).is_err()
                || self.is_fragile && self.random.one_in(30)
            {
                return Ok(());
            }
        }
        drop(self.command("activation", id, Kind::ReportTask(activation.report(&result))));
        Ok(())
    }
}
