//! Builds the definitions that a drive registers: a TaskDef, and a WfSpec with a chain of its tasks.

use std::{
    collections::BTreeMap,
    process,
    time::{SystemTime, UNIX_EPOCH},
};

use lh_proto::{
    admin::Limit,
    littlehorse::{
        Comparator, Edge, EntrypointNode, ExitNode, LegacyEdgeCondition, Node, NopNode, PutTaskDefRequest,
        PutWfSpecRequest, ReturnType, TaskDefId, TaskNode, ThreadSpec, ThreadVarDef, TypeDefinition,
        VariableAssignment, VariableDef, VariableMutation, VariableMutationType, VariableType, VariableValue,
        WfRunVariableAccessLevel, edge::EdgeCondition, node::Node as Kind, task_node::TaskToExecute,
        type_definition::DefinedType, variable_assignment::Source, variable_mutation::RhsValue, variable_value::Value,
    },
};

/// The WfSpec's variable and the TaskDef's parameter.
pub const INPUT: &str = "input";
/// Variable with the number of visits of a looping run.
const VISITS: &str = "visits";
const THREAD: &str = "entrypoint";

/// Returns a name that no other drive uses on any server, so that leftover tasks of an earlier drive are not taken for
/// new ones.
pub fn unique_name(case: &str) -> String {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("load-{case}-{:x}-{:x}", since_epoch.as_micros(), process::id())
}

/// Returns a TaskDef that takes a STR and returns a STR.
pub fn task_def(name: &str) -> PutTaskDefRequest {
    PutTaskDefRequest {
        name: name.to_owned(),
        input_vars: vec![text_variable()],
        return_type: Some(ReturnType { return_type: Some(text_type()) }),
        description: None,
    }
}

/// Returns a limit with as many values as there are runs, because each has an input of its own.
pub fn limit(task_def: &str, running: u32) -> Limit {
    let (name, task) = ("load".to_owned(), task_def.to_owned());
    Limit { name, task, by: INPUT.to_owned(), running: Some(running), ..Limit::default() }
}

/// Returns a WfSpec with ENTRYPOINT, `length` TASK nodes and EXIT. Each task gets the run's variable and has
/// `timeout_s` seconds.
pub fn wf_spec(name: &str, task_def: &str, length: u32, timeout_s: i32) -> PutWfSpecRequest {
    let mut kinds = vec![("entrypoint-ENTRYPOINT".to_owned(), Kind::Entrypoint(EntrypointNode {}))];
    kinds.extend((0..length).map(|_| (format!("{task_def}-TASK"), Kind::Task(task_node(task_def, timeout_s)))));
    kinds.push(("exit-EXIT".to_owned(), Kind::Exit(ExitNode { result: None })));
    let names: Vec<String> = kinds.iter().enumerate().map(|(index, (label, _))| format!("{index}-{label}")).collect();
    let nodes: BTreeMap<String, Node> = kinds
        .into_iter()
        .enumerate()
        .map(|(index, (_, kind))| {
            let edge = names.get(index + 1).map(|sink| Edge { sink_node_name: sink.clone(), ..Default::default() });
            (
                names[index].clone(),
                Node { outgoing_edges: edge.into_iter().collect(), node: Some(kind), ..Node::default() },
            )
        })
        .collect();
    one_thread(name, nodes, vec![variable(text_variable(), true)])
}

/// Returns a WfSpec with ENTRYPOINT, two TASK nodes that lead to each other until they were visited `visits` times
/// together, and EXIT. There are two because an edge may not lead back to its own node.
pub fn loop_spec(name: &str, task_def: &str, visits: u32, timeout_s: i32) -> PutWfSpecRequest {
    let (entrypoint, exit) = ("0-entrypoint-ENTRYPOINT", "3-exit-EXIT");
    let tasks = [format!("1-{task_def}-TASK"), format!("2-{task_def}-TASK")];
    let task =
        |next: &str| node(Kind::Task(task_node(task_def, timeout_s)), vec![repeat_edge(next, visits), edge(exit)]);
    let nodes = BTreeMap::from([
        (entrypoint.to_owned(), node(Kind::Entrypoint(EntrypointNode {}), vec![edge(&tasks[0])])),
        (tasks[0].clone(), task(&tasks[1])),
        (tasks[1].clone(), task(&tasks[0])),
        (exit.to_owned(), node(Kind::Exit(ExitNode { result: None }), vec![])),
    ]);
    one_thread(name, nodes, vec![variable(text_variable(), true), counter()])
}

/// Returns a WfSpec with ENTRYPOINT, `length` TASK nodes and EXIT. Between two tasks a run passes `nops` NOP nodes,
/// which are two that lead to each other.
pub fn busy_spec(name: &str, task_def: &str, length: u32, nops: u32, timeout_s: i32) -> PutWfSpecRequest {
    let exit = "exit-EXIT".to_owned();
    let task = |number: u32| format!("{number}-task-TASK");
    let entrypoint = node(Kind::Entrypoint(EntrypointNode {}), vec![edge(&task(1))]);
    let mut nodes = BTreeMap::from([("0-entrypoint-ENTRYPOINT".to_owned(), entrypoint)]);
    for number in 1..=length {
        let [one, other] = ["one", "other"].map(|nop| format!("{number}-{nop}-NOP"));
        let after = if number == length {
            edge(&exit)
        } else {
            let next = task(number + 1);
            let nop = |sink: &str| node(Kind::Nop(NopNode {}), vec![repeat_edge(sink, nops), edge(&next)]);
            nodes.extend([(one.clone(), nop(&other)), (other.clone(), nop(&one))]);
            Edge { variable_mutations: vec![count(VariableMutationType::Assign)], ..edge(&one) }
        };
        nodes.insert(task(number), node(Kind::Task(task_node(task_def, timeout_s)), vec![after]));
    }
    nodes.insert(exit, node(Kind::Exit(ExitNode { result: None }), vec![]));
    one_thread(name, nodes, vec![variable(text_variable(), true), counter()])
}

fn node(kind: Kind, outgoing_edges: Vec<Edge>) -> Node {
    Node { node: Some(kind), outgoing_edges, ..Node::default() }
}

fn edge(sink: &str) -> Edge {
    Edge { sink_node_name: sink.to_owned(), ..Edge::default() }
}

/// Returns an edge that a run takes while its counter is below `visits`, and that increments the counter.
fn repeat_edge(sink: &str, visits: u32) -> Edge {
    Edge {
        edge_condition: Some(EdgeCondition::LegacyCondition(LegacyEdgeCondition {
            comparator: Comparator::LessThan.into(),
            left: Some(assigned(Source::VariableName(VISITS.to_owned()))),
            right: Some(assigned(Source::LiteralValue(integer(visits.into())))),
        })),
        variable_mutations: vec![count(VariableMutationType::Add)],
        ..edge(sink)
    }
}

/// Returns a mutation that adds 1 to the counter or assigns 1 to it.
fn count(operation: VariableMutationType) -> VariableMutation {
    VariableMutation {
        lhs_name: VISITS.to_owned(),
        operation: operation.into(),
        rhs_value: Some(RhsValue::LiteralValue(integer(1))),
        ..VariableMutation::default()
    }
}

fn counter() -> ThreadVarDef {
    let int =
        TypeDefinition { defined_type: Some(DefinedType::PrimitiveType(VariableType::Int.into())), masked: false };
    let counter = VariableDef {
        name: VISITS.to_owned(),
        type_def: Some(int),
        default_value: Some(integer(1)),
        ..VariableDef::default()
    };
    variable(counter, false)
}

/// Returns a WfSpec with ENTRYPOINT and two NOP nodes that lead to each other for ever.
pub fn endless_spec(name: &str) -> PutWfSpecRequest {
    let leading = |kind: Kind, sink: &str| node(kind, vec![edge(sink)]);
    let nodes = BTreeMap::from([
        ("0-entrypoint-ENTRYPOINT".to_owned(), leading(Kind::Entrypoint(EntrypointNode {}), "1-nop-NOP")),
        ("1-nop-NOP".to_owned(), leading(Kind::Nop(NopNode {}), "2-nop-NOP")),
        ("2-nop-NOP".to_owned(), leading(Kind::Nop(NopNode {}), "1-nop-NOP")),
    ]);
    one_thread(name, nodes, vec![])
}

fn one_thread(name: &str, nodes: BTreeMap<String, Node>, variable_defs: Vec<ThreadVarDef>) -> PutWfSpecRequest {
    let thread = ThreadSpec { nodes, variable_defs, ..ThreadSpec::default() };
    PutWfSpecRequest {
        name: name.to_owned(),
        thread_specs: BTreeMap::from([(THREAD.to_owned(), thread)]),
        entrypoint_thread_name: THREAD.to_owned(),
        ..PutWfSpecRequest::default()
    }
}

fn variable(definition: VariableDef, required: bool) -> ThreadVarDef {
    ThreadVarDef {
        var_def: Some(definition),
        required,
        access_level: WfRunVariableAccessLevel::PrivateVar.into(),
        ..ThreadVarDef::default()
    }
}

fn assigned(source: Source) -> VariableAssignment {
    VariableAssignment { source: Some(source), ..VariableAssignment::default() }
}

fn integer(value: i64) -> VariableValue {
    VariableValue { value: Some(Value::Int(value)), type_notes: Vec::new() }
}

/// Returns a STR value.
pub fn text(value: String) -> VariableValue {
    VariableValue { value: Some(Value::Str(value)), type_notes: Vec::new() }
}

fn task_node(task_def: &str, timeout_s: i32) -> TaskNode {
    let input = assigned(Source::VariableName(INPUT.to_owned()));
    TaskNode {
        task_to_execute: Some(TaskToExecute::TaskDefId(TaskDefId { name: task_def.to_owned() })),
        timeout_seconds: timeout_s,
        variables: vec![input],
        ..TaskNode::default()
    }
}

fn text_type() -> TypeDefinition {
    TypeDefinition { defined_type: Some(DefinedType::PrimitiveType(VariableType::Str.into())), masked: false }
}

fn text_variable() -> VariableDef {
    VariableDef { name: INPUT.to_owned(), type_def: Some(text_type()), ..VariableDef::default() }
}
