//! Keeps tasks from the workers that cannot execute them (04/E-1300 to E-1303, decision 060).
//!
//! Only a worker can tell whether it can execute a task. It declines a task under a *key*, usually the WfSpec version
//! that has scheduled it, such as `order/2.0`, and its polls then list that key in their `WorkerFit`. Such attempts
//! wait in the *side queue* `TASK@KEY`, which serves only the polls that do not list the key.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::Value as Json;

use crate::{
    admin::{Misfit, WorkerFit},
    calls,
    internal::TaskState,
    node::task::{task_def_name, truncate_message},
    pb::{self, task_attempt},
    run::{Run, TaskRunRef, activation::request},
    schema,
    state::definitions::Definitions,
    value::type_notes,
};

/// Separates the TaskDef from the key in the name of a side queue. No TaskDef has it in its name.
const SEPARATOR: char = '@';

/// The key of the tasks with values that depend on their type notes. It cannot collide with the key of a WfSpec
/// version, which contains a `/`.
const TYPE_NOTES_KEY: &str = "type-notes";

/// The key of the tasks with an argument binding or an omitted argument.
const CALLS_KEY: &str = "calls";

/// Returns the name of a side queue.
pub fn side_queue(task_def: &str, key: &str) -> String {
    format!("{task_def}{SEPARATOR}{key}")
}

/// Returns the TaskDef and the key of a side queue; `None` for any other queue.
pub fn parts_of(queue: &str) -> Option<(&str, &str)> {
    queue.split_once(SEPARATOR)
}

/// Returns what a poll says about its worker. Bytes that cannot be decoded are ignored, because a foreign client may
/// use the number of that field for something else.
pub(crate) fn decode(fit: &[u8]) -> WorkerFit {
    WorkerFit::decode(fit).unwrap_or_default()
}

/// Returns whether a poll lists a key, or cannot take the tasks that have it.
pub fn declines(fit: &[u8], key: &str) -> bool {
    let fit = decode(fit);
    fit.declined.iter().any(|incompatibility| incompatibility.key == key)
        || key == TYPE_NOTES_KEY && !fit.reads_type_notes
        || key == CALLS_KEY && !fit.reads_calls
}

/// Returns why a worker must not get a task, if it would make another call than the one that was written (04/E-3303).
pub(crate) fn unread_call(run: &Run, at: TaskRunRef, fit: &WorkerFit) -> Option<Misfit> {
    let would_misread = !fit.reads_calls && calls::has_binding(run.task(at)?);
    would_misread.then(|| Misfit {
        key: CALLS_KEY.to_owned(),
        reason: "A worker of an earlier release would misread the arguments of this call: upgrade the worker"
            .to_owned(),
    })
}

/// Returns why a worker of an earlier release must not get a task, if it would misread a value (04/E-2206). A worker
/// without schemas takes the contract's values as they are, like the workers of the published SDKs.
pub(crate) fn unread_type_notes(run: &Run, at: TaskRunRef, fit: &WorkerFit) -> Option<Misfit> {
    if fit.reads_type_notes {
        return None;
    }
    let inputs = || run.task(at).into_iter().flat_map(|task_run| &task_run.input_variables);
    let would_misread = match request::is_current(run, at.node_run) {
        true => request::requires_type_notes(run),
        false => !fit.schemas_id.is_empty() && inputs().flat_map(|input| &input.value).any(type_notes::are_required),
    };
    would_misread.then(|| Misfit {
        key: TYPE_NOTES_KEY.to_owned(),
        reason: "A worker of an earlier release would misread a value of this step: upgrade the worker".to_owned(),
    })
}

fn version_of(task_run: &pb::TaskRun) -> Option<&pb::WfSpecId> {
    task_run.source.as_ref()?.wf_spec_id.as_ref()
}

/// Returns the key under which a task is declined: the WfSpec version that has scheduled it.
pub(crate) fn key_of(task_run: &pb::TaskRun) -> String {
    version_of(task_run).map_or_else(String::new, |id| format!("{}/{}.{}", id.name, id.major_version, id.revision))
}

/// Assigns the last attempt, which is in no queue, to a side queue. The attempt shows the reason as its error until it
/// is claimed.
pub(crate) fn set_aside(task_run: &mut pb::TaskRun, state: &mut TaskState, incompatibility: &Misfit) {
    state.misfit_key.clone_from(&incompatibility.key);
    let message = match incompatibility.reason.as_str() {
        "" => format!("A worker does not fit {}, and its log says why", incompatibility.key),
        reason => truncate_message(reason),
    };
    if let Some(attempt) = task_run.attempts.last_mut() {
        let error = pb::LhTaskError { r#type: pb::LhErrorType::InternalError as i32, message };
        attempt.result = Some(task_attempt::Result::Error(error));
    }
}

/// The schemas of the parameters and the result of a task.
#[derive(Debug)]
pub struct TaskSchemas {
    id: String,
    json: String,
}

impl TaskSchemas {
    /// Reads the schemas of a task, whose `$defs` may be indexes into `definitions`; `None` if they have no id.
    pub(crate) fn of(mut task: Json, definitions: &Json) -> Option<Self> {
        let id = task.get("id")?.as_str()?.to_owned();
        let named = task.as_object_mut()?.values_mut().filter_map(|schema| schema.get_mut("$defs")?.as_object_mut());
        for definition in named.flat_map(serde_json::Map::values_mut) {
            if let Some(index) = definition.as_u64() {
                *definition = definitions.get(usize::try_from(index).ok()?)?.clone();
            }
        }
        Some(Self { id, json: task.to_string() })
    }
}

/// Returns the schemas that a version expects of the tasks of its own program, by their TaskDefs.
fn expected_schemas(wf_spec: &pb::WfSpec) -> BTreeMap<String, TaskSchemas> {
    let stored: Json = schema::text_in(wf_spec).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let tasks = stored["tasks"].as_object().into_iter().flatten();
    tasks
        .filter_map(|(name, task)| Some((name.clone(), TaskSchemas::of(task.clone(), &stored["definitions"])?)))
        .collect()
}

/// Returns the schemas that a task's WfSpec version expects, or else the schemas of its TaskDef. Returns `None` if the
/// worker has the same schemas (`own_id`) or none. The version is that of the task, because its run may have migrated.
pub(crate) fn other_schemas(
    run: &Run,
    task_run: &pb::TaskRun,
    own_id: &str,
    definitions: &Definitions,
) -> Option<String> {
    let (id, name) = (version_of(task_run).filter(|_| !own_id.is_empty())?, task_def_name(task_run));
    let spec = if *id == run.spec.id {
        Some(&run.spec)
    } else {
        definitions.find_wf_spec(&run.tenant, &id.name, Some(id.major_version), Some(id.revision))
    };
    let expected = spec.and_then(|it| it.task_schemas.get_or_init(|| expected_schemas(&it.wf_spec)).get(name));
    let schemas = expected.or_else(|| definitions.announced_schemas(&run.tenant, name))?;
    (schemas.id != own_id).then(|| schemas.json.clone())
}
