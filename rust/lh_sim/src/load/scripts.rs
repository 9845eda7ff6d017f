//! Prepares the reports of scripted workflows: executes activations, and the early activations that follow tasks.
//!
//! `workers` polls, pauses and reports for these tasks as for all others, so whatever it does to a task also happens to
//! activations.

use std::time::Duration;

use lh_core::ports::ShardError;
use lh_machine::{
    Read,
    admin::{ReadRowsRequest, ReadRowsResponse, StageRowsRequest},
    internal::command::Kind,
    pb::{self, report_task_run, variable_value::Value},
};
use lh_scripted::{Activation, ProtocolError, RowStyle, early_activation};
use prost::Message;
use tokio::time::{sleep, timeout};

use crate::{
    fault_counts::FaultKind,
    history::{CallOutcome, HistoryEvent},
    load::clients::{READ_TIMEOUT, outcome},
    random::Random,
    simulation::Simulation,
    view::task_name,
};

/// Attempts to read or stage rows, before the worker gives up its activation.
const ATTEMPTS_MAX: usize = 5;

/// Size of the padding of some rows, in bytes. With a few of them, a request does not have all rows of its state.
const PADDING_BYTES: usize = 6 << 10;

/// A worker that has an attempt of a scripted workflow.
pub struct ScriptedAttempt<'a> {
    pub simulation: &'a Simulation,
    pub task: &'a pb::ScheduledTask,
    /// Name of its run.
    pub run: &'a str,
    pub random: &'a mut Random,
}

impl ScriptedAttempt<'_> {
    /// Completes the report of a success: that of an activation gets its result, and that of a task with a preview its
    /// early activation. Returns `None` if the worker gives up the attempt.
    pub async fn complete(mut self, report: pb::ReportTaskRun) -> Option<pb::ReportTaskRun> {
        self.try_complete(report).await.unwrap_or_else(|ProtocolError(reason)| {
            self.simulation.record(HistoryEvent::Misled { task: task_name(self.task.task_run_id.as_ref()), reason });
            None
        })
    }

    async fn try_complete(
        &mut self,
        mut report: pb::ReportTaskRun,
    ) -> Result<Option<pb::ReportTaskRun>, ProtocolError> {
        if let Some(activation) = Activation::of_task(self.task)? {
            return self.activate(activation).await;
        }
        if let Some(report_task_run::Result::Output(pb::VariableValue { value: Some(Value::Str(token)), .. })) =
            &report.result
            && !self.task.activation_preview.is_empty()
        {
            report.early_activation = early_activation(
                self.task,
                Value::Str(token.clone()),
                self.row_style(),
                &mut self.simulation.row_cache(),
            )?;
        }
        Ok(Some(report))
    }

    fn row_style(&mut self) -> RowStyle {
        RowStyle {
            is_whole: self.random.chance(10),
            padding_bytes: if self.random.chance(12) { PADDING_BYTES } else { 0 },
        }
    }

    async fn activate(&mut self, mut activation: Activation<'_>) -> Result<Option<pb::ReportTaskRun>, ProtocolError> {
        while let Some(request) = activation.missing_rows() {
            let Some(page) = self.read_rows(request).await else { return Ok(None) };
            self.simulation.fault_counters.count(FaultKind::RowsRead);
            activation.add_rows(page);
        }
        let mut result = activation.execute(self.row_style(), &mut self.simulation.row_cache())?;
        let parts = if self.random.chance(15) { self.random.within(1..3) as u32 } else { 0 };
        for request in activation.stage(&mut result, parts) {
            if !self.stage_rows(request).await {
                return Ok(None);
            }
            self.simulation.fault_counters.count(FaultKind::RowsStaged);
        }
        Ok(Some(activation.report(&result)))
    }

    /// Reads a page of rows from any server; `None` if the attempt has ended, or no server responds.
    async fn read_rows(&mut self, request: ReadRowsRequest) -> Option<ReadRowsResponse> {
        for _ in 0..ATTEMPTS_MAX {
            let server = self.simulation.wait_for_server().await;
            match timeout(READ_TIMEOUT, server.read(self.run, Read::Rows(request.clone()))).await {
                Ok(Ok(Ok(page))) => return Some(ReadRowsResponse::decode(&*page).expect("a response can be decoded")),
                Ok(Ok(Err(ShardError::Rejected(_)))) => return None,
                _ => self.pause().await,
            }
        }
        None
    }

    /// Sends a part until its outcome is known. Returns whether it was acknowledged.
    async fn stage_rows(&mut self, request: StageRowsRequest) -> bool {
        let deadline = Duration::from_millis(self.simulation.plan.deadline_ms.max(200));
        for _ in 0..ATTEMPTS_MAX {
            let server = self.simulation.wait_for_server().await;
            match outcome(server.propose(self.run, Kind::StageRows(request.clone())), deadline).await {
                CallOutcome::Unknown => self.pause().await,
                known => return known == CallOutcome::Ok,
            }
        }
        false
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.random.within(1..500))).await;
    }
}
