//! Builds the definitions of a script, in the form that a deployment of a Python workflow has (03/E-1101).
//!
//! A script is a list of instructions (see `script.rs`), and the *place* of an instruction is its index there. The
//! WfSpec has some fixed nodes, and nodes for each instruction that waits. Edges exist only for shortcuts, and
//! from the start of a child run to the wait for it. The steps of activations lead everywhere else.

use std::collections::BTreeMap;

use lh_proto::littlehorse::{
    self as pb, node::Node, variable_assignment::Source, variable_mutation::RhsValue, variable_value::Value,
};

use crate::script::{Instruction, OperationKind, Script};

/// The TaskDef of all activations.
pub const ACTIVATION_TASK: &str = "scripted-python-step";

/// The TaskDef of the word `task`. It takes the place of that word and [`INPUT`], and returns a text.
pub const TASK: &str = "scripted-task";

/// The ExternalEventDef of the word `event`.
pub const EVENT: &str = "paid";

/// The variable that tasks and child runs get, an INT.
pub const INPUT: &str = "input";

/// The variable with the results of the tasks in their order, a JSON_ARR. It is also the result of a run.
pub const TRAIL: &str = "trail";

/// The first node of every script.
pub const START_NODE: &str = "start-script";

/// The node of the activations.
pub const ACTIVATION_NODE: &str = "@activation";

/// The only ThreadSpec with nodes that threads enter.
pub const THREAD: &str = "entrypoint";

/// Timeout of tasks and activations, in seconds. It is the least with which a task gets a preview (03/E-1180).
pub const TIMEOUT_SECONDS: i32 = 5;

/// Duration of the word `sleep`, in seconds.
pub const SLEEP_SECONDS: i64 = 2;

pub(crate) const RETURN_NODE: &str = "@return";
pub(crate) const END_NODE: &str = "@end";
pub(crate) const RAISE_NODE: &str = "@raise";
const AWAITED: &str = "@awaited";
const GUARDED: &str = "@guarded";

/// Number of retries of an activation.
const ACTIVATION_RETRIES: i32 = 5;

/// Returns the TaskDefs of all scripts.
pub fn task_defs() -> [pb::TaskDef; 2] {
    let task_def = |name: &str, input_vars, result: Option<pb::VariableType>| pb::TaskDef {
        id: Some(pb::TaskDefId { name: name.to_owned() }),
        input_vars,
        return_type: result.map(|result| pb::ReturnType { return_type: Some(primitive(result)) }),
        ..Default::default()
    };
    let inputs = vec![variable_def("place", pb::VariableType::Int), variable_def(INPUT, pb::VariableType::Int)];
    [
        task_def(TASK, inputs, Some(pb::VariableType::Str)),
        task_def(ACTIVATION_TASK, vec![variable_def("header", pb::VariableType::Str)], None),
    ]
}

/// Returns the ExternalEventDef of the word `event`.
pub fn event_def() -> pb::ExternalEventDef {
    pb::ExternalEventDef { id: Some(pb::ExternalEventDefId { name: EVENT.to_owned() }), ..Default::default() }
}

/// Returns a revision of a workflow. `child` is the WfSpec that its word `child` starts.
///
/// # Panics
/// If the text is no script.
pub fn wf_spec(name: &str, revision: i32, text: &str, child: &str) -> pb::WfSpec {
    let header = format!("{revision} {text}");
    let script = Script::of_header(&header);
    let mut nodes = fixed_nodes(header);
    for place in 0..script.instructions.len() {
        nodes.extend(nodes_at(&script, place, child));
    }
    add_shortcuts(&script, &mut nodes);
    let defaults = [
        (INPUT, pb::VariableType::Int, Value::Int(0)),
        (TRAIL, pb::VariableType::JsonArr, Value::JsonArr("[]".to_owned())),
    ];
    let variable_defs = defaults.map(|(name, kind, default)| pb::ThreadVarDef {
        var_def: Some(pb::VariableDef { default_value: Some(to_value(default)), ..variable_def(name, kind) }),
        access_level: pb::WfRunVariableAccessLevel::PrivateVar as i32,
        ..Default::default()
    });
    let thread = pb::ThreadSpec { nodes, variable_defs: variable_defs.into(), ..Default::default() };
    pb::WfSpec {
        id: Some(pb::WfSpecId { name: name.to_owned(), major_version: 0, revision }),
        thread_specs: [(THREAD.to_owned(), thread), ("_@python".to_owned(), pb::ThreadSpec::default())].into(),
        entrypoint_thread_name: THREAD.to_owned(),
        ..Default::default()
    }
}

/// Returns a plan that moves the runs of a revision to the next one, which must have the same text. The worker pairs
/// the nodes.
pub fn migration_plan(plan: &str, workflow: &str, revision: i32) -> pb::WorkflowMigrationPlan {
    let thread = pb::ThreadMigrationPlan { new_thread_name: THREAD.to_owned(), ..Default::default() };
    pb::WorkflowMigrationPlan {
        workflow_migration_plan_id: Some(pb::WorkflowMigrationPlanId { name: plan.to_owned() }),
        thread_migrations: [(THREAD.to_owned(), thread)].into(),
        old_wf_spec: Some(pb::WfSpecId { name: workflow.to_owned(), major_version: 0, revision }),
        revision: revision + 1,
        ..Default::default()
    }
}

/// Returns the nodes that every script has.
fn fixed_nodes(header: String) -> BTreeMap<String, pb::Node> {
    let backoff = pb::ExponentialBackoffRetryPolicy {
        base_interval_ms: 50,
        max_delay_ms: 1_000,
        multiplier: 1.5,
        ..Default::default()
    };
    let activation = pb::TaskNode {
        exponential_backoff: Some(backoff),
        ..task_node(ACTIVATION_TASK, ACTIVATION_RETRIES, vec![literal(Value::Str(header))])
    };
    let nodes = [
        (START_NODE, marked(Node::Entrypoint(pb::EntrypointNode {}), &[AWAITED])),
        (ACTIVATION_NODE, marked(Node::Task(activation), &[])),
        (RETURN_NODE, marked(returning(variable(TRAIL)), &[])),
        (END_NODE, marked(Node::Exit(pb::ExitNode::default()), &[])),
        (RAISE_NODE, marked(raising("{}".to_owned()), &[])),
    ];
    nodes.map(|(name, node)| (name.to_owned(), node)).into()
}

/// Returns the nodes of the instruction at a place.
fn nodes_at(script: &Script, place: usize, child: &str) -> Vec<(String, pb::Node)> {
    let (Some(name), Some(awaited_name)) = (script.node_name(place), script.awaited_node_name(place)) else {
        return Vec::new();
    };
    let marks: &[&str] = if script.is_plain_task(place) { &[AWAITED] } else { &[AWAITED, GUARDED] };
    let node = match script.instructions[place] {
        Instruction::Await { kind: OperationKind::Task, is_shortcut, .. } => {
            // Only a worker knows the input of any other task, so a correction does not reach it once it is scheduled.
            let input = if is_shortcut { variable(INPUT) } else { literal(Value::Int(-1)) };
            Node::Task(task_node(TASK, i32::from(place % 2 == 1), vec![literal(Value::Int(place as i64)), input]))
        }
        Instruction::Await { kind: OperationKind::Sleep, .. } => {
            let length = pb::sleep_node::SleepLength::RawSeconds(literal(Value::Int(SLEEP_SECONDS)));
            Node::Sleep(pb::SleepNode { sleep_length: Some(length) })
        }
        Instruction::Await { kind: OperationKind::Event, .. } => {
            Node::ExternalEvent(pb::ExternalEventNode { external_event_def_id: event_def().id, ..Default::default() })
        }
        Instruction::Await { kind: OperationKind::Child, .. } => return child_nodes(name, awaited_name, child),
        _ => {
            let condition = pb::wait_for_condition_node::NodeCondition::Condition(literal(Value::Bool(false)));
            Node::WaitForCondition(pb::WaitForConditionNode { node_condition: Some(condition) })
        }
    };
    vec![(name, marked(node, marks))]
}

/// Returns the node that starts a child run, and the one that waits for it.
fn child_nodes(start_name: String, wait_name: String, child: &str) -> Vec<(String, pb::Node)> {
    let wf_spec = Some(pb::run_child_wf_node::WfSpec::WfSpecName(child.to_owned()));
    let mut start = marked(Node::RunChildWf(pb::RunChildWfNode { wf_spec, ..Default::default() }), &[GUARDED]);
    start.outgoing_edges.push(pb::Edge { sink_node_name: wait_name.clone(), ..Default::default() });
    let wait = pb::WaitForChildWfNode {
        child_wf_run_id: Some(output_of(&start_name)),
        child_wf_run_source_node: start_name.clone(),
    };
    vec![(start_name, start), (wait_name, marked(Node::WaitForChildWf(wait), &[AWAITED, GUARDED]))]
}

/// Adds the edge to each `next`, which appends the result of the task before it to the trail.
fn add_shortcuts(script: &Script, nodes: &mut BTreeMap<String, pb::Node>) {
    for (place, instruction) in script.instructions.iter().enumerate() {
        let (Instruction::Await { is_shortcut: true, .. }, Some(sink_node_name)) =
            (instruction, script.node_name(place))
        else {
            continue;
        };
        let earlier_task = place.checked_sub(1).and_then(|before| script.node_name(before));
        let appends_result = earlier_task.iter().map(|name| pb::VariableMutation {
            lhs_name: TRAIL.to_owned(),
            operation: pb::VariableMutationType::Add as i32,
            rhs_value: Some(RhsValue::RhsAssignment(output_of(name))),
            ..Default::default()
        });
        let edge = pb::Edge { sink_node_name, variable_mutations: appends_result.collect(), ..Default::default() };
        let source = earlier_task.unwrap_or_else(|| START_NODE.to_owned());
        nodes.entry(source).or_default().outgoing_edges.push(edge);
    }
}

/// Returns the arguments of a step to an operation; `None` if its node needs none.
pub(crate) fn arguments(kind: OperationKind, place: usize, input: i64) -> Option<Node> {
    let input = literal(Value::Int(input));
    match kind {
        OperationKind::Task => {
            let variables = vec![literal(Value::Int(place as i64)), input];
            Some(Node::Task(pb::TaskNode { variables, retries: -1, ..Default::default() }))
        }
        OperationKind::Child => {
            let inputs = [(INPUT.to_owned(), input)].into();
            Some(Node::RunChildWf(pb::RunChildWfNode { inputs, ..Default::default() }))
        }
        OperationKind::Sleep | OperationKind::Event => None,
    }
}

/// Returns the node that ends a run with a result.
pub(crate) fn returning(result: pb::VariableAssignment) -> Node {
    Node::Exit(pb::ExitNode { result: Some(pb::exit_node::Result::ReturnContent(result)) })
}

/// Returns the node that fails a run with an object as in 03/E-1001.
pub(crate) fn raising(failure: String) -> Node {
    let content = Some(literal(Value::JsonObj(failure)));
    let failure = pb::FailureDef { failure_name: RAISE_NODE.to_owned(), content, ..Default::default() };
    Node::Exit(pb::ExitNode { result: Some(pb::exit_node::Result::FailureDef(failure)) })
}

fn task_node(task_def: &str, retries: i32, variables: Vec<pb::VariableAssignment>) -> pb::TaskNode {
    let task_to_execute = Some(pb::task_node::TaskToExecute::TaskDefId(pb::TaskDefId { name: task_def.to_owned() }));
    pb::TaskNode { task_to_execute, timeout_seconds: TIMEOUT_SECONDS, retries, variables, ..Default::default() }
}

/// Returns a node with marks. A mark is stored as a failure handler that catches the name of the mark.
fn marked(node: Node, marks: &[&str]) -> pb::Node {
    let handlers = marks.iter().map(|mark| pb::FailureHandlerDef {
        failure_to_catch: Some(pb::failure_handler_def::FailureToCatch::SpecificFailure((*mark).to_owned())),
        ..Default::default()
    });
    pb::Node { node: Some(node), failure_handlers: handlers.collect(), ..Default::default() }
}

fn primitive(kind: pb::VariableType) -> pb::TypeDefinition {
    let defined_type = Some(pb::type_definition::DefinedType::PrimitiveType(kind as i32));
    pb::TypeDefinition { defined_type, ..Default::default() }
}

fn variable_def(name: &str, kind: pb::VariableType) -> pb::VariableDef {
    pb::VariableDef { name: name.to_owned(), type_def: Some(primitive(kind)), ..Default::default() }
}

/// Returns a value as a message.
pub fn to_value(value: Value) -> pb::VariableValue {
    let mut message = pb::VariableValue::default();
    message.value.replace(value);
    message
}

fn assignment(source: Source) -> pb::VariableAssignment {
    pb::VariableAssignment { source: Some(source), ..Default::default() }
}

pub(crate) fn literal(value: Value) -> pb::VariableAssignment {
    assignment(Source::LiteralValue(to_value(value)))
}

fn variable(name: &str) -> pb::VariableAssignment {
    assignment(Source::VariableName(name.to_owned()))
}

fn output_of(node_name: &str) -> pb::VariableAssignment {
    assignment(Source::NodeOutput(pb::variable_assignment::NodeOutputReference { node_name: node_name.to_owned() }))
}
