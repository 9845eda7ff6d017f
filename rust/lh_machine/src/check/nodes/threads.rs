//! Checks START_THREAD, START_MULTIPLE_THREADS and WAIT_FOR_THREADS nodes (X-26..X-28).

use std::collections::BTreeMap;
use std::rc::Rc;

use pb::type_definition::DefinedType;
use pb::wait_for_threads_node::ThreadsToWaitForOneOf;

use super::super::variables::INPUT;
use super::super::view::{Inputs, StartTarget, ThreadSpecView};
use super::super::{Reason, assign, static_type, thread};
use crate::{extensions, pb, value};

/// Checks that the thread exists and accepts these inputs.
pub(super) fn require_start(view: &ThreadSpecView<'_>, node: &pb::StartThreadNode) -> Result<(), Reason> {
    if node.thread_spec_name == view.name {
        return Err(format!("Tried to start same thread {}", node.thread_spec_name));
    }
    let inputs = inputs_of(view, &node.thread_spec_name)?;
    require_inputs(view, &node.variables, &inputs, false)
}

/// Checks the thread, its inputs and that the expression can be iterated. A thread may start itself: with lists
/// that become shorter, the recursion terminates.
pub(super) fn require_start_multiple(
    view: &ThreadSpecView<'_>,
    node: &pb::StartMultipleThreadsNode,
) -> Result<(), Reason> {
    let inputs = inputs_of(view, &node.thread_spec_name)?;
    let iterable = node.iterable.as_ref().ok_or("missing iterable")?;
    let known = static_type::of(view, iterable)?;
    let is_list = known.is_none_or(|known| {
        value::types::primitive_of(&known) == Some(pb::VariableType::JsonArr)
            || matches!(known.defined_type, Some(DefinedType::InlineArrayDef(_)))
    });
    if !is_list {
        return Err("iterable must resolve to JSON_ARR or ARRAY".to_owned());
    }
    let mut given = node.variables.clone();
    if view.has_python_rules()
        && let Some(at_once) = given.remove(extensions::AT_ONCE)
    {
        assign::require(view, &at_once, &value::types::primitive(pb::VariableType::Int))?;
    }
    require_inputs(view, &given, &inputs, true)
}

/// Checks that the expressions can be thread numbers or a list of them.
pub(super) fn require_wait(view: &ThreadSpecView<'_>, node: &pb::WaitForThreadsNode) -> Result<(), Reason> {
    node.per_thread_failure_handlers.iter().try_for_each(|handler| thread::require_handler_thread(view, handler))?;
    match &node.threads_to_wait_for {
        None => Err("missing threads to wait for".to_owned()),
        Some(ThreadsToWaitForOneOf::Threads(threads)) => {
            let numbers = threads.threads.iter().filter_map(|thread| thread.thread_run_number.as_ref());
            for number in numbers {
                assign::require(view, number, &value::types::primitive(pb::VariableType::Int))
                    .map_err(|reason| format!("Invalid value: thread_run_number can't resolve to INT: {reason}"))?;
            }
            Ok(())
        }
        Some(ThreadsToWaitForOneOf::ThreadList(list)) => {
            let known = static_type::of(view, list)?;
            if known.is_none_or(|known| value::types::primitive_of(&known) == Some(pb::VariableType::JsonArr)) {
                return Ok(());
            }
            Err("thread_list must resolve to JSON_ARR".to_owned())
        }
    }
}

/// Checks inputs against the variables that a thread declares. The expressions are typed in the scope of `view` (X-26,
/// `input_is_supplied` means that the node itself sets the variable `INPUT`.
pub(super) fn require_inputs(
    view: &ThreadSpecView<'_>,
    given: &BTreeMap<String, pb::VariableAssignment>,
    inputs: &Inputs,
    input_is_supplied: bool,
) -> Result<(), Reason> {
    for (name, assignment) in given {
        let Some(declared) = inputs.types.get(name) else {
            return Err(format!("Variable {name} was provided but not needed"));
        };
        assign::require_argument(view, assignment, declared, &|| inputs.is_python)
            .map_err(|reason| format!("Variable {name} invalid: {reason}"))?;
    }
    let is_missing = |name: &&String| !(given.contains_key(*name) || input_is_supplied && *name == INPUT);
    match inputs.required.iter().find(is_missing) {
        Some(name) => Err(format!("Missing required variable {name}")),
        None => Ok(()),
    }
}

fn inputs_of(view: &ThreadSpecView<'_>, name: &str) -> Result<Rc<Inputs>, Reason> {
    view.spec.inputs(StartTarget::Thread(name.to_owned()), || {
        let thread = view.spec.threads.get(name);
        thread.map(Inputs::of).ok_or_else(|| format!("Tried to start nonexistent thread {name}"))
    })
}
