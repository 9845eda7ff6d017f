//! Turns failures into values that workflows can read, and such values into failures again (03/E-1001..1003).
//!
//! The contract's failure has only a name, a message and a content, which is not enough for `except KeyError`. So the
//! server also keeps the *cause*: the classes, the text and the fields of the Python exception behind the failure. When
//! a task raises `KeyError` in a child run, the failure changes from `TASK_FAILURE` to `CHILD_FAILURE` on its way to
//! the parent, but its cause stays the same. This is not the *cause* by which failed runs are grouped.

use serde_json::{Map, Value as Json, json};

use super::{
    NodeRunRef, Run,
    activation::shortcuts::TIMED_OUT,
    failure, history,
    scope::{ComputedValue, RunScope},
};
use crate::{
    MachineVersion,
    claims::overruns,
    extensions,
    internal::{FailureCause, FailureOrigin},
    node::{task::truncate_message, wait_for_threads},
    operations::cancel::cancellation::CANCELLED,
    pb::{self, LhStatus, TaskStatus, node_run::NodeType},
    state::Context,
    value::{self, VarSubError, mask},
    version::{CHILD_EXCEPTION_ALIASES, EXCEPTIONS_OF_ALL_RUNS, EXTENSIONS},
};

const TIMEOUT_CLASSES: &[&str] = &["TimeoutError", "OSError", "Exception", "BaseException"];

/// Returns whether a handler of the run or of one of its ancestors may read the causes of failures.
pub fn is_read(run: &Run, version: MachineVersion) -> bool {
    let is_child = || run.wf_run.parent_trigger.is_some();
    version.is_at_least(EXTENSIONS) && (run.spec.reads_failures || run.migration.is_some() || is_child())
}

/// Stores the cause of the failure with which a NodeRun ends its thread.
pub(super) fn keep(run: &mut Run, node_ref: NodeRunRef, failure: &pb::Failure, context: &Context<'_>) {
    let version = context.machine_version;
    let is_read = is_read(run, version);
    if !is_read && version.is_before(EXCEPTIONS_OF_ALL_RUNS) {
        return;
    }
    let mut cause = of_node(run, node_ref, failure);
    if run.wf_run.parent_trigger.is_some() && version.is_at_least(CHILD_EXCEPTION_ALIASES) {
        let latest = context.definitions.find_wf_spec(&run.tenant, &run.spec.id.name, None, None);
        for schemas in [Some(&run.spec), latest].into_iter().flatten().filter_map(|spec| spec.schemas()) {
            schemas.add_own_aliases(&mut cause.classes);
        }
    }
    // A cause that `by_name` can derive is not stored. The exception is an error whose cause is read, because it
    // reaches the parent as a CHILD_FAILURE, from which `by_name` would derive other classes.
    let is_derivable =
        (!is_read || failure::status_of(&failure.failure_name) == LhStatus::Exception) && cause == by_name(failure);
    if let Some(state) = run.threads.get_mut(&node_ref.thread).filter(|_| !is_derivable) {
        state.cause = Some(Box::new(cause));
    }
}

/// Copies the cause of a failed handler to the thread that it serves, which fails with it.
pub(super) fn pass_on(run: &mut Run, handler: i32, served: i32) {
    let cause = run.threads.get(&handler).and_then(|state| state.cause.clone());
    if let Some(state) = run.threads.get_mut(&served).filter(|state| state.failure.is_none()) {
        state.cause = cause;
    }
}

/// Returns the cause of the failure that has ended a thread.
pub fn of_thread(run: &Run, number: i32) -> Option<FailureCause> {
    let state = run.threads.get(&number)?;
    state.cause.as_deref().cloned().or_else(|| state.failure.as_ref().map(by_name))
}

/// Returns the cause of the latest failure of a NodeRun.
pub(super) fn of_node(run: &Run, node_ref: NodeRunRef, failure: &pb::Failure) -> FailureCause {
    let known = || {
        let record = run.nodes.get(&node_ref)?;
        // The records below explain only a node's first failure, so a later failure is described by its name.
        let node_run = record.node_run.as_ref().filter(|node_run| node_run.failures.len() == 1)?;
        if overruns::has_hung(run, node_ref) {
            return Some(new_cause(&[], &failure.message)); // no code catches an error without classes
        }
        if record.is_abandoned && failure.failure_name == CANCELLED {
            return Some(new_cause(&["asyncio.exceptions.CancelledError", "BaseException"], ""));
        }
        if record.is_abandoned && run.spec.is_standalone && failure.message == TIMED_OUT {
            return Some(new_cause(TIMEOUT_CLASSES, ""));
        }
        if let Some(delivery) = record.delivery.as_ref().filter(|delivery| delivery.refusal.is_some()) {
            let class = if delivery.is_missing { "LookupError" } else { "ValueError" };
            return Some(new_cause(&[class, "Exception", "BaseException"], &failure.message));
        }
        match node_run.node_type.as_ref()? {
            NodeType::Task(_) => {
                let attempts = &record.task_run.as_ref()?.attempts;
                let described = record.task_state.as_ref()?.described.as_ref()?;
                let is_raised = matches!(attempts.last()?.status(), TaskStatus::TaskFailed | TaskStatus::TaskException);
                described.cause.clone().filter(|_| is_raised && described.attempt_number + 1 == attempts.len() as i32)
            }
            NodeType::WaitForChildWf(waiting) => {
                let child = history::child_result(run, waiting.child_wf_run_id.as_ref()?)?;
                child.cause.as_deref().cloned().or_else(|| child.failure.as_ref().map(by_name))
            }
            NodeType::Exit(_) if is_raising(run, node_ref) => {
                run.threads.get(&node_ref.thread)?.cause.as_deref().cloned()
            }
            _ => {
                let (child, handler) = failed_child(run, node_ref, failure)?;
                of_thread(run, handler.unwrap_or(child))
            }
        }
    };
    known().unwrap_or_else(|| by_name(failure))
}

fn is_raising(run: &Run, node_ref: NodeRunRef) -> bool {
    let Some(pb::node::Node::Exit(exit)) = run.node_of(node_ref).and_then(|node| node.node.as_ref()) else {
        return false;
    };
    matches!(&exit.result, Some(pb::exit_node::Result::FailureDef(it)) if it.failure_name == extensions::RAISE)
}

/// Returns the failed thread that has made a NodeRun fail, with the handler that the NodeRun has started for that
/// thread, if any (03/E-430, E-454).
pub(super) fn failed_child(run: &Run, node_ref: NodeRunRef, failure: &pb::Failure) -> Option<(i32, Option<i32>)> {
    let is_child_failure = failure.failure_name == "CHILD_FAILURE";
    match run.node_run(node_ref)?.node_type.as_ref()? {
        NodeType::WaitForThreads(waiting)
            if is_child_failure || failure::status_of(&failure.failure_name) == LhStatus::Exception =>
        {
            let failed = wait_for_threads::first_failed(run, &waiting.threads);
            failed.map(|entry| (entry.thread_run_number, entry.failure_handler_thread_run_id))
        }
        NodeType::Exit(_) if is_child_failure => {
            let thread = run.thread(node_ref.thread)?;
            let failed = run.unarchived_children(thread).filter(|child| {
                matches!(child.status(), LhStatus::Error | LhStatus::Exception)
                    && !thread.handled_failed_children.contains(&child.number)
            });
            failed.map(|child| (child.number, None)).min()
        }
        _ => None,
    }
}

/// Derives a cause from the name of a failure that no Python exception describes. Errors of the server get no classes.
pub(super) fn by_name(failure: &pb::Failure) -> FailureCause {
    let classes: &[&str] = match failure.failure_name.as_str() {
        "TIMEOUT" => TIMEOUT_CLASSES,
        "TASK_FAILURE" | "CHILD_FAILURE" => &["Exception", "BaseException"],
        name if name == "USER_TASK_CANCELLED" || failure::status_of(name) == LhStatus::Exception => {
            &["littlehorse.exceptions.LHTaskException", "Exception", "BaseException"]
        }
        _ => &[],
    };
    new_cause(classes, &failure.message)
}

fn new_cause(classes: &[&str], text: &str) -> FailureCause {
    let classes = classes.iter().map(|name| (*name).to_owned()).collect();
    FailureCause { classes, text: text.to_owned(), ..FailureCause::default() }
}

/// Returns the latest failure of a NodeRun as a JSON object (03/E-1001).
pub fn node_failure_value(run: &Run, node_ref: NodeRunRef, failure: &pb::Failure) -> ComputedValue {
    let mut origin = Map::new();
    origin.insert("thread".to_owned(), node_ref.thread.into());
    origin.insert("position".to_owned(), node_ref.position.into());
    origin.extend(run.node_run(node_ref).map(|node_run| ("node".to_owned(), node_run.node_name.as_str().into())));
    origin.extend(failed_child(run, node_ref, failure).map(|(child, _)| ("child".to_owned(), child.into())));
    to_value(failure, &of_node(run, node_ref, failure), origin.into())
}

/// Returns the failure that has ended a thread as a JSON object.
pub fn thread_failure_value(run: &Run, number: i32, failure: &pb::Failure) -> ComputedValue {
    to_value(failure, &of_thread(run, number).unwrap_or_else(|| by_name(failure)), Json::Null)
}

fn to_value(failure: &pb::Failure, cause: &FailureCause, origin: Json) -> ComputedValue {
    let fields = value::json::parse_any(&cause.fields).unwrap_or_else(|_| json!({}));
    let mut object = json!({
        "name": failure.failure_name, "message": failure.message, "classes": cause.classes, "text": cause.text,
        "fields": {}, "content": null, "origin": origin,
    });
    let content = failure.content.as_ref().and_then(|content| value::json::from_value(content).ok());
    // A part that would make the object too large or too deep stays empty, because a handler must always start.
    for (key, part) in [("fields", fields), ("content", content.unwrap_or_default())] {
        let before = std::mem::replace(&mut object[key], part);
        if value::json::write(&object).is_err() {
            object[key] = before;
        }
    }
    ComputedValue {
        value: value::of(pb::variable_value::Value::JsonObj(object.to_string())),
        is_masked: cause.is_masked || failure.content.as_ref().is_some_and(mask::has_masked_fields),
    }
}

/// A failure that an EXIT node has built from a value.
pub struct RaisedFailure {
    /// What clients see.
    pub failure: pb::Failure,
    /// The exception behind it.
    pub cause: FailureCause,
    /// The node of the same thread at which it began.
    pub origin: Option<FailureOrigin>,
}

/// Evaluates the content of an EXIT node that raises (03/E-1002).
///
/// # Errors
/// The content cannot be evaluated, or is no object with a name.
pub fn raise(content: &pb::VariableAssignment, scope: &RunScope<'_>) -> Result<RaisedFailure, VarSubError> {
    let computed = scope.track(|| value::resolve::resolve(content, scope))?;
    let is_masked = computed.is_masked || mask::has_masked_fields(&computed.value);
    let object = value::json::from_value(&computed.value)?;
    let name = object["name"].as_str().filter(|name| !name.is_empty() && name.len() <= crate::check::NAME_BYTES_MAX);
    let name = name.ok_or_else(|| VarSubError::new("The failure to raise is no object with a name."))?;
    let classes = object["classes"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let cause = FailureCause {
        classes: classes.map(str::to_owned).collect(),
        text: truncate_message(object["text"].as_str().unwrap_or_default()),
        fields: object.get("fields").filter(|fields| fields.is_object()).map(Json::to_string).unwrap_or_default(),
        is_masked,
    };
    let class = cause.classes.first().map_or(name, |class| class.rsplit('.').next().unwrap_or(class));
    let message = match object["message"].as_str() {
        _ if is_masked => format!("{class}: {}", mask::MASK),
        Some(message) => value::truncate::truncate_middle(message, MESSAGE_BYTES_MAX).unwrap_or(message.to_owned()),
        None if cause.text.is_empty() => class.to_owned(),
        None => format!("{class}: {}", cause.text),
    };
    let mut failure = failure::technical(name, message);
    if failure::status_of(name) == LhStatus::Exception {
        let is_hidden = is_masked && !object["content"].is_null();
        failure.content = Some(if is_hidden { mask::mask_value() } else { value::json::to_value(&object["content"])? });
    }
    Ok(RaisedFailure { failure, cause, origin: origin(&object["origin"], scope) })
}

/// Maximum length of the message of a raised failure, in bytes. The message of a task fits, with the prefixes that
/// parent runs add.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Reads the `origin` of a failure object: the NodeRun at which the failure began. A NodeRun of another thread counts
/// only in a run with activations.
fn origin(origin: &Json, scope: &RunScope<'_>) -> Option<FailureOrigin> {
    let number = |key: &str| origin[key].as_i64().and_then(|number| i32::try_from(number).ok());
    let other_thread = Some(number("thread")?).filter(|thread| *thread != scope.thread);
    let node_name =
        origin["node"].as_str().filter(|_| other_thread.is_none() || scope.run.spec.is_resumable)?.to_owned();
    Some(FailureOrigin {
        position: number("position")?,
        node_name,
        child: number("child"),
        thread_run_number: other_thread,
        replaced_exception: origin["exception"].as_str().filter(|_| scope.run.spec.is_resumable).map(truncate_message),
    })
}
