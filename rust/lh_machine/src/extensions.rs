//! Defines the names by which a WfSpec requests behaviour that the contract lacks (03 section 13).
//!
//! `python/littlehorse/definitions/spec_extensions.py` has the same names.

use crate::pb::{self, failure_handler_def::FailureToCatch};

/// Name of an unused ThreadSpec, with which the threads of a WfSpec behave like the tasks of asyncio (03/E-1004).
pub const PYTHON_RULES: &str = "_@python";

/// Prefix of the variables that give the thread of a handler its failure (03/E-1001).
pub const FAILURE_VARIABLE: &str = "_@failure";

/// Failure name of an EXIT node whose content describes the failure (03/E-1002).
pub const RAISE: &str = "@raise";

/// Variable that has the time of the command whenever it is read (03/E-1004).
pub const NOW: &str = "_@now";

/// Input of a START_MULTIPLE_THREADS node: the number of its threads that run at the same time (03/E-1005).
pub const AT_ONCE: &str = "_@at-once";

/// Prefix of the variables that give a thread of such a node the index of its item (03/E-1005).
pub const INDEX_VARIABLE: &str = "_@index";

/// End of the names of TaskDefs whose output is masked if an input is, because they only compute (03/E-1004).
pub const COMPUTING_TASK: &str = "python-step";

/// Returns whether a handler only marks its node, at which no other thread takes a step (03/E-1009).
pub fn is_exclusive_mark(handler: &pb::FailureHandlerDef) -> bool {
    matches!(&handler.failure_to_catch, Some(FailureToCatch::SpecificFailure(name)) if name == "@exclusive")
}

/// Returns the variable to which a handler with this `handler_spec_name` writes the failure, instead of starting a
/// thread (03/E-1006).
pub fn stored_variable(handler_spec_name: &str) -> Option<&str> {
    handler_spec_name.strip_prefix("@store:")
}

/// Returns the variable that cancels the node of this handler (03/E-1007).
pub fn cancelling_variable(handler: &pb::FailureHandlerDef) -> Option<&str> {
    match &handler.failure_to_catch {
        Some(FailureToCatch::SpecificFailure(name)) => name.strip_prefix("@cancel:"),
        _ => None,
    }
}

/// Returns the names of the ThreadSpecs that the failure handlers of a node start.
pub fn handler_threads(node: &pb::Node) -> impl Iterator<Item = &str> {
    let names = node
        .failure_handlers
        .iter()
        .filter(|handler| !is_exclusive_mark(handler))
        .map(|handler| handler.handler_spec_name.as_str());
    names.filter(|name| stored_variable(name).is_none())
}
