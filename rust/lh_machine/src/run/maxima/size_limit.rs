//! Limits the size of a TaskRun, when it is created and after each report (04/TW-47, 01/SIZ-3).
//!
//! If a TaskRun grows too large, the messages and logs of its attempts are truncated, whatever their status. A result
//! cannot be truncated, so an attempt with too large a result fails.

use prost::Message;

use crate::{
    MachineVersion,
    pb::{self, TaskStatus, task_attempt, variable_value::Value},
    state::RECORD_BYTES_MAX,
    value::{self, MESSAGE_BYTES_MAX, VarSubError, truncate::truncate_middle},
    version::{LARGE_VALUES, TRUNCATED_TEXTS},
};

/// Maximum bytes per text, tried in this order until the TaskRun fits: with many attempts, less remains for each.
const TEXT_BYTES: [usize; 5] = [256 << 10, 64 << 10, 16 << 10, 2 << 10, 0];

/// Maximum size of the note that replaces a log, in bytes.
const LOG_NOTE_BYTES: usize = 64;

/// Checks that a new TaskRun of this size can be sent to a worker, with all of its inputs in one message.
///
/// # Errors
/// The size of the inputs, the largest of them, and the limit.
pub(crate) fn check_inputs(
    task_run: &pb::TaskRun,
    bytes: usize,
    machine_version: MachineVersion,
) -> Result<(), VarSubError> {
    if machine_version.is_before(LARGE_VALUES) && bytes > RECORD_BYTES_MAX {
        return Err(VarSubError::new(format!(
            "RESOURCE_EXHAUSTED: the TaskRun would have {bytes} bytes, the limit is {RECORD_BYTES_MAX}."
        )));
    }
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let largest = task_run.input_variables.iter().map(|input| (input.encoded_len(), &input.var_name)).max();
    let (largest_bytes, name) = largest.map_or((0, ""), |(bytes, name)| (bytes, name));
    Err(VarSubError::new(format!(
        "RESOURCE_EXHAUSTED: the inputs of the task have {bytes} bytes together; a message to a worker can have \
         {MESSAGE_BYTES_MAX}. The largest is {name} with {largest_bytes}."
    )))
}

/// Reduces the TaskRun to the maximum size after this attempt has ended.
pub(crate) fn enforce(task_run: &mut pb::TaskRun, attempt: usize, machine_version: MachineVersion) {
    // From this version on, large values have records of their own, so they do not enlarge the TaskRun's record.
    let shares_values = machine_version.is_at_least(LARGE_VALUES);
    let excess = |task_run: &pb::TaskRun| {
        let bytes = task_run.encoded_len();
        let is_excess = |bytes: usize| (bytes > RECORD_BYTES_MAX).then_some(bytes);
        // Inputs and results have maximum sizes of their own, so they do not count here.
        if shares_values {
            is_excess(bytes)?;
            is_excess(bytes - value_bytes(task_run))
        } else {
            is_excess(bytes)
        }
    };
    if shares_values && let Some(error) = task_run.attempts.get(attempt).and_then(check_result) {
        return reject(task_run, attempt, format!("RESOURCE_EXHAUSTED: {error}"));
    }
    if excess(task_run).is_none() {
        return;
    }
    if machine_version.is_at_least(TRUNCATED_TEXTS) {
        for bytes in TEXT_BYTES {
            task_run.attempts.iter_mut().for_each(|attempt| truncate_texts(attempt, bytes));
            if excess(task_run).is_none() {
                return;
            }
        }
    }
    let bytes = excess(task_run).unwrap_or_default();
    let message = format!(
        "RESOURCE_EXHAUSTED: the result is too large: the TaskRun would have {bytes} bytes, the limit is \
         {RECORD_BYTES_MAX}."
    );
    reject(task_run, attempt, message);
}

/// Returns the value that an attempt has returned or thrown, with its name in messages.
fn result_value(attempt: &pb::TaskAttempt) -> Option<(&str, &pb::VariableValue)> {
    match attempt.result.as_ref()? {
        task_attempt::Result::Output(output) => Some(("The result", output)),
        task_attempt::Result::Exception(exception) => {
            Some(("The content of the exception", exception.content.as_ref()?))
        }
        task_attempt::Result::Error(_) => None,
    }
}

fn check_result(attempt: &pb::TaskAttempt) -> Option<String> {
    let (name, value) = result_value(attempt)?;
    value::check_named(name, value).err()
}

/// Returns the size of the inputs and results of a TaskRun.
fn value_bytes(task_run: &pb::TaskRun) -> usize {
    let inputs = task_run.input_variables.iter().map(Message::encoded_len).sum::<usize>();
    let results = task_run.attempts.iter().filter_map(result_value).map(|(_, value)| value.encoded_len());
    inputs + results.sum::<usize>()
}

fn truncate_texts(attempt: &mut pb::TaskAttempt, bytes: usize) {
    let shorten = |text: &mut String| {
        if let Some(truncated) = truncate_middle(text, bytes) {
            *text = truncated;
        }
    };
    match &mut attempt.result {
        Some(task_attempt::Result::Error(error)) => shorten(&mut error.message),
        Some(task_attempt::Result::Exception(exception)) => shorten(&mut exception.message),
        Some(task_attempt::Result::Output(_)) | None => {}
    }
    let Some(log) = &mut attempt.log_output else { return };
    let log_bytes = log.encoded_len();
    match &mut log.value {
        Some(Value::Str(text)) => shorten(text),
        // A truncated structure would be invalid.
        Some(_) if log_bytes > bytes.max(LOG_NOTE_BYTES) => {
            *log = value::of(Value::Str(format!("[A log of {log_bytes} bytes was left out.]")));
        }
        _ => {}
    }
}

/// Fails the attempt with this reason, instead of its result.
fn reject(task_run: &mut pb::TaskRun, attempt: usize, message: String) {
    let mut error = pb::LhTaskError { message: message.clone(), ..pb::LhTaskError::default() };
    error.set_type(pb::LhErrorType::TaskError);
    task_run.set_status(TaskStatus::TaskOutputSerdeError);
    if let Some(attempt) = task_run.attempts.get_mut(attempt) {
        attempt.set_status(TaskStatus::TaskOutputSerdeError);
        attempt.result = Some(task_attempt::Result::Error(error));
        attempt.log_output = Some(value::of(Value::Str(message)));
    }
}
