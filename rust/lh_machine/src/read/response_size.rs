//! Keeps responses below the size that published clients accept (01/SIZ-7, 07/S-2).
//!
//! The longest values of an object that is too large are shortened, and a page of a list ends early.

use prost::Message;

use crate::{
    pb::{self, VariableValue, node_run::NodeType, task_attempt, variable_value::Value},
    state::RECORD_BYTES_MAX,
    value::{MESSAGE_BYTES_MAX, VALUE_BYTES_MAX, of, truncate::truncate_middle},
};

/// Number of bytes to which a text is shortened.
const SHORT_BYTES: usize = 1_024;

/// Maximum size of the number and the length that precede an object in a response.
const FIELD_HEADER_BYTES: usize = 6;

/// An object whose values may make a response too large.
pub trait ValueHolder: Message {
    /// Maximum size of each value in a list, in bytes. The default is the maximum of a whole record before machine
    /// version 8, so no value that a list could return then is shortened. Objects with a single value override it and
    /// stay complete, because programs read those values from lists.
    const LIST_VALUE_BYTES_MAX: usize = RECORD_BYTES_MAX;

    /// Returns its values.
    fn values_mut(&mut self) -> Vec<&mut VariableValue>;
}

impl ValueHolder for pb::WfRun {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.thread_runs.iter_mut().filter_map(|thread| thread.output.as_mut()).collect()
    }
}

impl ValueHolder for pb::InactiveThreadRun {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        use pb::inactive_thread_run::InactiveReason;
        let output = self.thread_run.iter_mut().filter_map(|thread| thread.output.as_mut());
        let inputs = match &mut self.inactive_reason {
            Some(InactiveReason::Queued(queued)) => queued.input_vars.values_mut().collect(),
            Some(InactiveReason::Archived(_)) | None => Vec::new(),
        };
        output.chain(inputs).collect()
    }
}

impl ValueHolder for pb::NodeRun {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        let failures = self.failures.iter_mut().filter_map(|failure| failure.content.as_mut());
        let inputs = match &mut self.node_type {
            Some(NodeType::RunChildWf(child)) => child.inputs.values_mut().collect(),
            _ => Vec::new(),
        };
        failures.chain(inputs).collect()
    }
}

impl ValueHolder for pb::TaskRun {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        let inputs = self.input_variables.iter_mut().filter_map(|input| input.value.as_mut());
        let attempts = self.attempts.iter_mut().flat_map(|attempt| {
            let result = match &mut attempt.result {
                Some(task_attempt::Result::Output(output)) => Some(output),
                Some(task_attempt::Result::Exception(exception)) => exception.content.as_mut(),
                Some(task_attempt::Result::Error(_)) | None => None,
            };
            result.into_iter().chain(&mut attempt.log_output)
        });
        inputs.chain(attempts).collect()
    }
}

impl ValueHolder for pb::UserTaskRun {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        let saved = self.events.iter_mut().filter_map(|event| match &mut event.event {
            Some(pb::user_task_event::Event::Saved(saved)) => Some(saved.results.values_mut()),
            _ => None,
        });
        saved.flatten().chain(self.results.values_mut()).collect()
    }
}

impl ValueHolder for pb::Variable {
    const LIST_VALUE_BYTES_MAX: usize = VALUE_BYTES_MAX;

    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.value.iter_mut().collect()
    }
}

impl ValueHolder for pb::ExternalEvent {
    const LIST_VALUE_BYTES_MAX: usize = VALUE_BYTES_MAX;

    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.content.iter_mut().collect()
    }
}

impl ValueHolder for pb::WorkflowEvent {
    const LIST_VALUE_BYTES_MAX: usize = VALUE_BYTES_MAX;

    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.content.iter_mut().collect()
    }
}

impl ValueHolder for pb::CorrelatedEvent {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.content.iter_mut().collect()
    }
}

impl ValueHolder for pb::Checkpoint {
    fn values_mut(&mut self) -> Vec<&mut VariableValue> {
        self.value.iter_mut().collect()
    }
}

/// Shortens the longest values until the object fits into a response.
pub fn fit<M: ValueHolder>(object: M) -> M {
    shorten_longest(object, MESSAGE_BYTES_MAX)
}

/// Shortens a WfRun like [`fit`], except for the output of the entrypoint: clients need the result of a run unchanged.
pub fn fit_wf_run(mut wf_run: pb::WfRun) -> pb::WfRun {
    let is_entrypoint = |thread: &&mut pb::ThreadRun| thread.parent_thread_id.is_none();
    let result = wf_run.thread_runs.first_mut().filter(is_entrypoint).and_then(|thread| thread.output.take());
    let result_bytes = result.as_ref().map_or(0, Message::encoded_len);
    let mut wf_run = shorten_longest(wf_run, MESSAGE_BYTES_MAX - result_bytes.min(VALUE_BYTES_MAX));
    if let Some(thread) = wf_run.thread_runs.first_mut().filter(|_| result.is_some()) {
        thread.output = result;
    }
    wf_run
}

/// Shortens the longest values until the object has at most `bytes_max`.
pub fn shorten_longest<M: ValueHolder>(mut object: M, bytes_max: usize) -> M {
    let mut excess = object.encoded_len().saturating_sub(bytes_max);
    if excess == 0 {
        return object;
    }
    let mut values: Vec<_> = object.values_mut().into_iter().map(|value| (value.encoded_len(), value)).collect();
    values.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    for (bytes, value) in values {
        if excess == 0 {
            break;
        }
        shorten(value, bytes);
        excess = excess.saturating_sub(bytes.saturating_sub(value.encoded_len()));
    }
    object
}

/// Shortens the values of an object that are longer than `bytes`.
pub fn shorten_values<M: ValueHolder>(mut object: M, bytes: usize) -> M {
    for value in object.values_mut() {
        let length = value.encoded_len();
        if length > bytes {
            shorten(value, length);
        }
    }
    object
}

/// Replaces a value of this many bytes by its beginning and its end, or by a note if a part of it would be invalid.
fn shorten(value: &mut VariableValue, bytes: usize) {
    let short = match &value.value {
        Some(Value::Str(text)) => truncate_middle(text, SHORT_BYTES),
        _ => Some(format!("[A value of {bytes} bytes was left out.]")),
    };
    if let Some(short) = short.filter(|short| short.len() < bytes) {
        *value = of(Value::Str(short));
    }
}

/// A page of a list, which ends before it is too large for a response.
pub struct Page<M> {
    /// The objects.
    pub results: Vec<M>,
    bytes: usize,
    limit: usize,
}

impl<M: ValueHolder> Page<M> {
    /// Creates an empty page for at most `limit` objects.
    pub fn new(limit: usize) -> Self {
        Self { results: Vec::new(), bytes: 0, limit }
    }

    /// Adds an object, with long values shortened. Returns whether there was space for it: otherwise the next page
    /// begins with it.
    pub fn add(&mut self, object: M) -> bool {
        if self.results.len() == self.limit {
            return false;
        }
        let (object, bytes) = match object.encoded_len() {
            bytes if bytes <= RECORD_BYTES_MAX => (object, bytes),
            _ => {
                let object = fit(shorten_values(object, M::LIST_VALUE_BYTES_MAX));
                let bytes = object.encoded_len();
                (object, bytes)
            }
        };
        let bytes = bytes + FIELD_HEADER_BYTES;
        if self.bytes + bytes > MESSAGE_BYTES_MAX && !self.results.is_empty() {
            return false;
        }
        self.bytes += bytes;
        self.results.push(object);
        true
    }
}

/// Number of records that are fetched first for a page. They may fill it already.
const FIRST_GROUP: usize = 16;

/// Divides the items of a list into the groups in which their records are fetched: first a small group, then ever
/// larger groups.
pub fn groups<T>(mut items: impl Iterator<Item = T>, limit: usize) -> impl Iterator<Item = Vec<T>> {
    let mut size = FIRST_GROUP.min(limit);
    std::iter::from_fn(move || {
        let group: Vec<T> = items.by_ref().take(size).collect();
        size = (size * 4).min(limit);
        (!group.is_empty()).then_some(group)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list may read many groups before its page is full: most NodeRuns have no UserTaskRun.
    #[test]
    fn groups_grow_up_to_the_limit_and_stay_there() {
        let sizes: Vec<usize> = groups(0.., 100).take(50).map(|group| group.len()).collect();
        assert_eq!(sizes, [&[16, 64][..], &[100; 48]].concat());
        assert_eq!(groups(0..3, 2).collect::<Vec<_>>(), [vec![0, 1], vec![2]]);
    }
}
