//! Converts between the tasks and reports of the server and the execution of a script.

use lh_proto::{
    admin::{
        ActivationRequest, ActivationResult, EarlyActivation, ReadRowsRequest, ReadRowsResponse, StageRowsRequest,
    },
    littlehorse::{self as pb, report_task_run, variable_value::Value},
};
use prost::Message;

use crate::{
    ProtocolError,
    definitions::{ACTIVATION_TASK, TASK, to_value},
    execution::Execution,
    rows::{self, RowCache, RowStyle},
    script::Script,
};

/// An activation that a worker has claimed.
///
/// The caller reads its [missing rows](Self::missing_rows), [executes](Self::execute) it, may [stage](Self::stage) parts
/// of the result, and sends the [report](Self::report).
pub struct Activation<'a> {
    task: &'a pb::ScheduledTask,
    script: Script,
    /// The request. Its changes include those that were read since.
    pub request: ActivationRequest,
}

fn value_of(input: &pb::VarNameAndVal) -> Option<&Value> {
    input.value.as_ref()?.value.as_ref()
}

impl<'a> Activation<'a> {
    /// Reads a task; `None` if it is no activation of a script.
    ///
    /// # Errors
    /// The activation has no request.
    pub fn of_task(task: &'a pb::ScheduledTask) -> Result<Option<Self>, ProtocolError> {
        if task.task_def_id.as_ref().is_none_or(|id| id.name != ACTIVATION_TASK) {
            return Ok(None);
        }
        let unreadable = || ProtocolError(format!("the activation has no request: {task:?}"));
        let inputs: Vec<_> = task.variables.iter().map(value_of).collect();
        let [Some(Value::Str(header)), Some(Value::Bytes(request))] = inputs[..] else { return Err(unreadable()) };
        let request = ActivationRequest::decode(request.as_slice()).map_err(|_| unreadable())?;
        Ok(Some(Self { task, script: Script::of_header(header), request }))
    }

    /// Returns the read for the next page of rows; `None` if the activation has all of them.
    pub fn missing_rows(&self) -> Option<ReadRowsRequest> {
        Some(ReadRowsRequest {
            reads_steps: false,
            task_run_id: self.task.task_run_id.clone(),
            attempt_number: self.task.attempt_number,
            cursor: Some(self.request.older?),
            known: Vec::new(),
        })
    }

    /// Adds the response to [`Activation::missing_rows`].
    pub fn add_rows(&mut self, page: ReadRowsResponse) {
        for part in page.changes {
            match self.request.changes.last_mut() {
                Some(change) if change.id == part.id => change.rows.extend(part.rows),
                _ => self.request.changes.push(part),
            }
        }
        self.request.older = page.older;
    }

    /// Executes the script until all of its branches wait.
    ///
    /// # Errors
    /// The rows are incomplete or damaged, or the request does not fit the state.
    pub fn execute(&self, style: RowStyle, cache: &mut RowCache) -> Result<ActivationResult, ProtocolError> {
        let state = rows::read(&self.request.state, &self.request.changes)?;
        let result = Execution::activate(&self.script, &self.request, state, style)?;
        result.change.iter().for_each(|change| cache.add(change.clone()));
        Ok(result)
    }

    /// Moves the beginning of the rows of a result to this many requests, which must precede its report (03/E-1121).
    pub fn stage(&self, result: &mut ActivationResult, parts: u32) -> Vec<StageRowsRequest> {
        let Some(change) = &mut result.change else { return Vec::new() };
        result.staged_parts = parts;
        let part_bytes = change.rows.len() / (parts as usize + 1);
        let requests = (0..parts).map(|part| StageRowsRequest {
            task_run_id: self.task.task_run_id.clone(),
            attempt_number: self.task.attempt_number,
            part,
            rows: change.rows.drain(..part_bytes).collect(),
        });
        requests.collect()
    }

    /// Returns the report with a result.
    pub fn report(&self, result: &ActivationResult) -> pb::ReportTaskRun {
        success_report(self.task, Value::Bytes(result.encode_to_vec()))
    }
}

/// Returns the field of a report with the activation that follows if the task succeeds with `output` (03/E-1181). It is
/// empty if the task has no preview.
///
/// # Errors
/// Those of [`Activation::execute`].
pub fn early_activation(
    task: &pb::ScheduledTask,
    output: Value,
    style: RowStyle,
    cache: &mut RowCache,
) -> Result<Vec<u8>, ProtocolError> {
    let preview = pb::ScheduledTask::decode(task.activation_preview.as_slice())
        .map_err(|error| ProtocolError(format!("the preview cannot be read: {error}")))?;
    let Some(mut activation) = Activation::of_task(&preview)? else {
        return Ok(Vec::new());
    };
    if activation.request.older.take().is_some() {
        activation.request.changes = cache.chain(&activation.request.state);
    }
    let assumed = ActivationRequest { changes: Vec::new(), ..activation.request.clone() };
    let [outcome] = activation.request.outcomes.as_mut_slice() else {
        return Err(ProtocolError(format!("a preview has one outcome, unlike {assumed:?}")));
    };
    outcome.value = Some(to_value(output));
    let result = activation.execute(style, cache)?;
    let early = EarlyActivation {
        task_def_name: ACTIVATION_TASK.to_owned(),
        request: Some(assumed),
        result: result.encode_to_vec(),
        packed_result: None,
    };
    Ok(early.encode_to_vec())
}

/// The inputs of the word `task`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskInputs {
    /// The place of that word in its script. Scripts have no loops, so a run needs one success for each place at most.
    pub place: i64,
    /// The value of the variable `input`, as the activation that has started the task knew it.
    pub input: i64,
}

impl TaskInputs {
    /// Reads the inputs of a ScheduledTask or a TaskRun; `None` if it is of another TaskDef.
    pub fn of(task_def_id: Option<&pb::TaskDefId>, inputs: &[pb::VarNameAndVal]) -> Option<Self> {
        let inputs: Vec<_> = inputs.iter().map(value_of).collect();
        let [Some(&Value::Int(place)), Some(&Value::Int(input))] = inputs[..] else { return None };
        task_def_id.is_some_and(|id| id.name == TASK).then_some(Self { place, input })
    }
}

/// Returns the report of an attempt that has succeeded.
pub fn success_report(task: &pb::ScheduledTask, output: Value) -> pb::ReportTaskRun {
    report(task, pb::TaskStatus::TaskSuccess, report_task_run::Result::Output(to_value(output)))
}

/// Returns the report of an attempt that has failed with a business exception, or else with a technical error.
pub fn failure_report(task: &pb::ScheduledTask, is_exception: bool) -> pb::ReportTaskRun {
    if is_exception {
        let exception = pb::LhTaskException { name: "declined".to_owned(), ..Default::default() };
        return report(task, pb::TaskStatus::TaskException, report_task_run::Result::Exception(exception));
    }
    let error = pb::LhTaskError { r#type: pb::LhErrorType::TaskFailure as i32, message: "broken".to_owned() };
    report(task, pb::TaskStatus::TaskFailed, report_task_run::Result::Error(error))
}

fn report(task: &pb::ScheduledTask, status: pb::TaskStatus, result: report_task_run::Result) -> pb::ReportTaskRun {
    pb::ReportTaskRun {
        task_run_id: task.task_run_id.clone(),
        attempt_number: task.attempt_number,
        status: status as i32,
        result: Some(result),
        ..Default::default()
    }
}
