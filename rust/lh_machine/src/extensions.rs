//! Defines the names by which a WfSpec requests behaviour that the contract lacks (03 section 13).
//!
//! `python/littlehorse/_definitions/spec_extensions.py` has the same names.
//!
//! A *mark* is a failure handler whose failure name is a constant such as [`AWAITED`]. It handles nothing, and only
//! attaches a flag to its node, for which the contract has no field.

use crate::pb::{self, failure_handler_def::FailureToCatch};

/// Name of an unused ThreadSpec, with which the threads of a WfSpec behave like the tasks of asyncio (03/E-1004).
pub const PYTHON_RULES: &str = "_@python";

/// Name of an unused ThreadSpec that has the schema of the inputs of a WfSpec without Python rules (11/E-6611).
pub const INPUT_SCHEMAS: &str = "_@inputs";

/// Variable in which a child run gets the JSON Schema that its parent expects of its result (11/E-6610).
pub const EXPECTED_RESULT: &str = "_@expected-result";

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

/// Variable with the seconds within which a worker must take each task of the run; 0 = no limit (04/E-1635).
pub const EXPIRES: &str = "_@expires";

/// End of the names of TaskDefs that only compute a value. Their output is masked if an input is (03/E-1004).
pub const COMPUTING_TASK: &str = "python-step";

/// Name of the TASK node at which a worker executes the workflow's code. A WfSpec with Python rules whose entrypoint
/// ThreadSpec has this node is *resumable* (03/E-1101).
pub const ACTIVATION_NODE: &str = "@activation";

/// Name of the EXIT node at which the branches of a resumable WfSpec end.
pub const END_NODE: &str = "@end";

/// Key among the fields of a failure: the file, the line and the function of each frame in the workflow (03/E-1141).
pub const WORKFLOW_FRAMES: &str = "_@workflow-frames";

/// Key among the fields of a business exception: its frames in the task, as Python prints them.
pub const TASK_FRAMES: &str = "_@frames";

/// Variable in which shortcuts get the failure of their node, and leave the failure that they raise. A resumable WfSpec
/// that has it is *standalone* (03/E-1190).
pub const EXCEPTION: &str = "_@exception";

/// Variable that is 0 if shortcuts must cancel the next await, and greater inside later handlers (03/E-1192).
pub const CANCELLING: &str = "_@cancelling";

/// Variable with the timeout of the node that a shortcut has entered, in milliseconds (03/E-1193).
pub const TIMEOUT: &str = "_@timeout";

/// Marks a node at which no other thread takes a step (03/E-1009).
pub const EXCLUSIVE: &str = "@exclusive";

/// Marks a node whose outcome goes to an activation, unless a shortcut applies (03/E-1103).
pub const AWAITED: &str = "@awaited";

/// Marks an awaited node whose failure or cancellation executes code of the workflow (03/E-1106).
pub const GUARDED: &str = "@guarded";

/// Marks an awaited node that its thread enters again after each outcome (03/E-1104).
pub const REPEATED: &str = "@repeated";

/// Marks a RUN_CHILD_WF node whose run gets no parent (03/E-1162).
pub const DETACHED: &str = "@detached";

/// Marks a THROW_EVENT node that sends an ExternalEvent to a run or a correlation key (03/E-1163).
pub const SENDING: &str = "@sending";

/// Marks a THROW_EVENT node that stores the reply to a request (03/E-1164).
pub const REPLYING: &str = "@replying";

/// Marks a RUN_CHILD_WF node at which the run itself continues as new (03/E-1165).
pub const RENEWING: &str = "@renewing";

/// Marks a node whose task output, event or answer is masked (03/E-1285).
pub const MASKED: &str = "@masked";

/// Marks an EXTERNAL_EVENT node that gets every event of its key, and leaves it to other runs (05/E-7050).
pub const BROADCAST: &str = "@broadcast";

/// Start of the guid of an ExternalEvent that stores the reply to a request (03/E-1164).
pub const REPLY_PREFIX: &str = "reply_";

/// Returns whether activations decide what the runs of a WfSpec do (03/E-1101).
pub fn is_resumable(wf_spec: &pb::WfSpec) -> bool {
    let entrypoint = wf_spec.thread_specs.get(&wf_spec.entrypoint_thread_name);
    wf_spec.thread_specs.contains_key(PYTHON_RULES)
        && entrypoint.is_some_and(|it| it.nodes.contains_key(ACTIVATION_NODE))
}

/// Returns the name of a node without the number before it and the kind behind it, which SDKs add.
pub fn title_of(node_name: &str) -> &str {
    let without_number = node_name.split_once('-').filter(|(number, _)| number.bytes().all(|it| it.is_ascii_digit()));
    let is_kind = |kind: &str| kind.bytes().all(|it| it.is_ascii_uppercase() || it == b'_');
    let title = without_number.and_then(|(_, rest)| rest.rsplit_once('-')).filter(|(_, kind)| is_kind(kind));
    title.map_or(node_name, |(title, _)| title)
}

fn mark_of(handler: &pb::FailureHandlerDef) -> Option<&str> {
    match &handler.failure_to_catch {
        Some(FailureToCatch::SpecificFailure(name)) => Some(name.as_str()),
        _ => None,
    }
}

/// Returns whether a handler only marks its node, and handles no failure.
pub fn is_mark(handler: &pb::FailureHandlerDef) -> bool {
    let marks = [EXCLUSIVE, AWAITED, GUARDED, REPEATED, DETACHED, SENDING, REPLYING, RENEWING, MASKED, BROADCAST];
    mark_of(handler).is_some_and(|name| marks.contains(&name))
}

/// Returns whether a node has this mark.
pub fn has_mark(node: &pb::Node, mark: &str) -> bool {
    node.failure_handlers.iter().any(|handler| mark_of(handler) == Some(mark))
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
        .filter(|handler| !is_mark(handler))
        .map(|handler| handler.handler_spec_name.as_str());
    names.filter(|name| stored_variable(name).is_none())
}
