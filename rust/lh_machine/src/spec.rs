//! Prepares a WfSpec for execution by precomputing what each step would otherwise have to search for.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use crate::{
    extensions,
    incompatible_tasks::TaskSchemas,
    next_tasks::{self, NextTaskDefs},
    pb,
    schema::Schemas,
};

/// Name of the variable that receives the input of a thread that was started for a failure, an event or an element.
pub const INPUT: &str = "INPUT";

/// A WfSpec version with the data derived from it.
#[derive(Debug)]
pub struct CompiledWfSpec {
    /// Identity of the definition. Visible version numbers can be reused (02/D-2), this number cannot.
    pub uid: u64,
    /// The public form.
    pub wf_spec: pb::WfSpec,
    /// Its id.
    pub id: pb::WfSpecId,
    /// Derived data by ThreadSpec name.
    pub threads: BTreeMap<String, CompiledThreadSpec>,
    /// Declared type of each variable, by name (names are unique within a WfSpec except `INPUT`).
    pub variable_types: BTreeMap<String, pb::TypeDefinition>,
    /// Definitions of the variables that have index entries, by name.
    pub indexed_variables: BTreeMap<String, pb::ThreadVarDef>,
    /// Names of the events that its nodes await with a correlation key.
    pub keyed_events: BTreeSet<String>,
    /// Names of the events that its nodes mask (03/E-1286).
    pub masked_events: BTreeSet<String>,
    /// Whether a ThreadSpec has its completed threads archived after some time.
    pub archives_threads: bool,
    /// Access level of each variable, by name.
    access_levels: BTreeMap<String, pb::WfRunVariableAccessLevel>,
    /// Whether a variable is inherited from a parent run.
    pub inherits_variables: bool,
    /// Whether a node sets the id of a child run.
    pub sets_child_ids: bool,
    /// Whether a node is a USER_TASK.
    pub uses_user_tasks: bool,
    /// Whether its threads behave like the tasks of asyncio (03/E-1004).
    pub has_python_rules: bool,
    /// Whether activations decide what its runs do (03/E-1101).
    pub is_resumable: bool,
    /// Whether its shortcuts also handle exceptions, cancellations and timeouts (03/E-1190).
    pub is_standalone: bool,
    /// The schemas that it expects of the tasks of its own program, by their TaskDefs; read at the first claim.
    pub task_schemas: OnceLock<BTreeMap<String, TaskSchemas>>,
    /// Whether the exceptions behind its failures may be read.
    pub reads_failures: bool,
    /// Whether it has the variable [`extensions::EXPIRES`].
    pub has_expiry: bool,
    /// Description of a feature that the WfSpec uses and this server does not support;
    /// `None` if it supports all of them.
    pub unsupported_feature: Option<String>,
    /// Compiled when a value first needs them, because most stored versions get no more values.
    schemas: OnceLock<Option<Schemas>>,
    agent_schemas: OnceLock<Option<Schemas>>,
}

/// Data derived from one ThreadSpec.
#[derive(Debug, Default)]
pub struct CompiledThreadSpec {
    /// Name of the ENTRYPOINT node.
    pub entrypoint: String,
    /// Nodes whose output an assignment of the thread refers to. Only these outputs are stored.
    pub referenced_outputs: BTreeSet<String>,
    /// Declared type of the variable `INPUT`, the only name that several ThreadSpecs can declare (02/SC-3).
    pub input_type: Option<pb::TypeDefinition>,
    /// For each node, the TaskDefs of the TASK nodes that can follow without a wait in between.
    pub next_task_defs: NextTaskDefs,
    /// A copy of its nodes in a hash table, because each step looks its node up several times. It is filled at the
    /// first lookup, so that versions without runs need no copy.
    nodes: OnceLock<IndexMap<String, pb::Node, RandomState>>,
}

fn keyed_events(wf_spec: &pb::WfSpec) -> BTreeSet<String> {
    let nodes = wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values());
    let definitions = nodes.filter_map(|node| match &node.node {
        Some(pb::node::Node::ExternalEvent(it)) if it.correlation_key.is_some() => it.external_event_def_id.as_ref(),
        _ => None,
    });
    definitions.map(|id| id.name.clone()).collect()
}

fn masked_events(wf_spec: &pb::WfSpec) -> BTreeSet<String> {
    let nodes = wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values());
    let masked = nodes.filter(|node| extensions::has_mark(node, extensions::MASKED));
    let names = masked.filter_map(|node| match &node.node {
        Some(pb::node::Node::ExternalEvent(waiting)) => Some(waiting.external_event_def_id.as_ref()?.name.clone()),
        _ => None,
    });
    names.collect()
}

impl CompiledWfSpec {
    /// Derives the data of a stored WfSpec.
    pub fn new(uid: u64, wf_spec: pb::WfSpec) -> Self {
        let id = wf_spec.id.clone().unwrap_or_default();
        let threads = wf_spec.thread_specs.iter().map(|(name, spec)| (name.clone(), compile_thread(spec))).collect();
        let mut variable_types = BTreeMap::new();
        let mut indexed_variables = BTreeMap::new();
        let mut access_levels = BTreeMap::new();
        for definition in wf_spec.thread_specs.values().flat_map(|spec| &spec.variable_defs) {
            if let Some(variable) = &definition.var_def {
                access_levels.insert(variable.name.clone(), definition.access_level());
                variable_types.insert(variable.name.clone(), crate::value::types::var_def_type(variable));
                if definition.searchable || !definition.json_indexes.is_empty() {
                    indexed_variables.insert(variable.name.clone(), definition.clone());
                }
            }
        }
        let unsupported_feature = unsupported_feature(&wf_spec);
        let keyed_events = keyed_events(&wf_spec);
        let masked_events = masked_events(&wf_spec);
        let archives_threads = wf_spec.thread_specs.values().any(|thread| thread.retention_policy.is_some());
        let nodes = wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values());
        let uses_user_tasks = nodes.into_iter().any(|node| matches!(node.node, Some(pb::node::Node::UserTask(_))));
        let sets_child_ids =
            wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values()).any(
                |node| matches!(&node.node, Some(pb::node::Node::RunChildWf(started)) if started.child_id.is_some()),
            );
        let inherits_variables =
            access_levels.values().any(|level| *level == pb::WfRunVariableAccessLevel::InheritedVar);
        let has_python_rules = wf_spec.thread_specs.contains_key(extensions::PYTHON_RULES);
        let is_resumable = extensions::is_resumable(&wf_spec);
        let is_standalone = is_resumable && variable_types.contains_key(extensions::EXCEPTION);
        let has_expiry = variable_types.contains_key(extensions::EXPIRES);
        let reads_failures =
            has_python_rules || variable_types.keys().any(|name| name.starts_with(extensions::FAILURE_VARIABLE));
        Self {
            task_schemas: OnceLock::new(),
            uid,
            wf_spec,
            id,
            threads,
            variable_types,
            indexed_variables,
            keyed_events,
            masked_events,
            archives_threads,
            access_levels,
            inherits_variables,
            sets_child_ids,
            uses_user_tasks,
            has_python_rules,
            is_resumable,
            is_standalone,
            reads_failures,
            has_expiry,
            unsupported_feature,
            schemas: OnceLock::new(),
            agent_schemas: OnceLock::new(),
        }
    }

    /// Returns the schemas of its values, which its registration has checked (03/E-1240).
    pub fn schemas(&self) -> Option<&Schemas> {
        self.schemas.get_or_init(|| Schemas::of(&self.wf_spec).unwrap_or_default()).as_ref()
    }

    /// Returns the schemas that describe its inputs: those of a Python workflow, or those of an agent (11/E-6611).
    pub fn input_schemas(&self, version: crate::MachineVersion) -> Option<&Schemas> {
        let of_agent = || self.agent_schemas.get_or_init(|| Schemas::of_agent(&self.wf_spec)).as_ref();
        self.schemas().or_else(|| version.is_at_least(crate::version::AGENT_SCHEMAS).then(of_agent)?)
    }

    /// Returns the names of the events that its nodes and interrupts take.
    pub fn received_events(&self) -> impl Iterator<Item = &str> {
        let ids = self.wf_spec.thread_specs.values().flat_map(|thread| {
            let awaited = thread.nodes.values().filter_map(|node| match &node.node {
                Some(pb::node::Node::ExternalEvent(it)) => it.external_event_def_id.as_ref(),
                _ => None,
            });
            awaited.chain(thread.interrupt_defs.iter().filter_map(|it| it.external_event_def_id.as_ref()))
        });
        ids.map(|id| id.name.as_str())
    }

    /// Creates the empty WfSpec of records that are no runs, such as those of events that were posted in advance.
    pub fn none() -> Arc<Self> {
        Arc::new(Self::new(0, pb::WfSpec::default()))
    }

    /// Returns the ThreadSpec with this name.
    pub fn thread(&self, name: &str) -> Option<&pb::ThreadSpec> {
        self.wf_spec.thread_specs.get(name)
    }

    /// Returns the node with this name in a thread.
    pub fn node(&self, thread: &str, node: &str) -> Option<&pb::Node> {
        let copy_nodes = || self.thread(thread).into_iter().flat_map(|spec| spec.nodes.clone()).collect();
        self.threads.get(thread)?.nodes.get_or_init(copy_nodes).get(node)
    }

    /// Returns the declared type of a variable that a thread of ThreadSpec `thread` owns.
    pub fn declared(&self, thread: &str, variable: &str) -> Option<&pb::TypeDefinition> {
        if variable == INPUT {
            return self.threads.get(thread)?.input_type.as_ref();
        }
        self.variable_types.get(variable)
    }

    /// Returns which other WfRuns can access the variable; `None` if the WfSpec does not declare it.
    pub fn access_level(&self, variable: &str) -> Option<pb::WfRunVariableAccessLevel> {
        self.access_levels.get(variable).copied()
    }

    /// Returns the queues that can get a task once `node` of `thread` is finished.
    pub fn feeds(&self, thread: &str, node: &str) -> &[String] {
        let Some(compiled) = self.threads.get(thread) else { return &[] };
        compiled.next_task_defs.after(node, || {
            let mut task_defs = next_tasks::next_task_defs(&self.wf_spec, &self.threads, thread, node);
            if self.is_resumable {
                task_defs.extend(next_tasks::activation_after(self, thread, node));
            }
            task_defs.iter().map(|name| crate::step_queues::of_worker(name, &self.id.name).into_owned()).collect()
        })
    }
}

fn compile_thread(spec: &pb::ThreadSpec) -> CompiledThreadSpec {
    let mut compiled =
        CompiledThreadSpec { next_task_defs: NextTaskDefs::new(spec.nodes.keys()), ..CompiledThreadSpec::default() };
    let mut variables = spec.variable_defs.iter().filter_map(|definition| definition.var_def.as_ref());
    compiled.input_type = variables.find(|variable| variable.name == INPUT).map(crate::value::types::var_def_type);
    let mut references = UsedValues::default();
    for (name, node) in &spec.nodes {
        if matches!(node.node, Some(pb::node::Node::Entrypoint(_))) {
            compiled.entrypoint.clone_from(name);
        }
        collect_edge_references(node, &mut references);
        collect_input_references(node, &mut references);
    }
    compiled.referenced_outputs = references.outputs;
    compiled
}

/// The values that assignments read.
#[derive(Debug, Default)]
pub(crate) struct UsedValues {
    /// Names of the nodes whose outputs they refer to.
    pub(crate) outputs: BTreeSet<String>,
    /// Names of variables.
    pub(crate) variables: BTreeSet<String>,
}

/// Returns whether an assignment refers to the output of a node.
pub(crate) fn refers_to_outputs(assignment: &pb::VariableAssignment) -> bool {
    let mut found = UsedValues::default();
    collect(assignment, &mut found);
    !found.outputs.is_empty()
}

/// Returns the names of the variables that an assignment reads.
pub(crate) fn variables_of(assignment: &pb::VariableAssignment) -> BTreeSet<String> {
    let mut found = UsedValues::default();
    collect(assignment, &mut found);
    found.variables
}

/// Returns whether a mutation sets its variable regardless of the present value.
pub(crate) fn replaces_value(mutation: &pb::VariableMutation) -> bool {
    mutation.operation() == pb::VariableMutationType::Assign
        && mutation.lhs_json_path.is_none()
        && mutation.lhs_lh_path.is_none()
}

/// Adds what the edges of a node read.
pub(crate) fn collect_edge_references(node: &pb::Node, found: &mut UsedValues) {
    for edge in &node.outgoing_edges {
        match &edge.edge_condition {
            Some(pb::edge::EdgeCondition::Condition(condition)) => collect(condition, found),
            Some(pb::edge::EdgeCondition::LegacyCondition(legacy)) => {
                legacy.left.iter().chain(&legacy.right).for_each(|assignment| collect(assignment, found));
            }
            None => {}
        }
        for mutation in &edge.variable_mutations {
            if let Some(pb::variable_mutation::RhsValue::RhsAssignment(assignment)) = &mutation.rhs_value {
                collect(assignment, found);
            }
            collect_path(mutation.lhs_lh_path.as_ref(), found);
            if !replaces_value(mutation) {
                found.variables.insert(mutation.lhs_name.clone());
            }
        }
    }
}

/// Adds what a node itself reads.
pub(crate) fn collect_input_references(node: &pb::Node, found: &mut UsedValues) {
    use pb::{node::Node, wait_for_condition_node::NodeCondition, wait_for_threads_node::ThreadsToWaitForOneOf};
    let assignments: Vec<&pb::VariableAssignment> = match &node.node {
        Some(Node::Task(task)) => {
            let dynamic = match &task.task_to_execute {
                Some(pb::task_node::TaskToExecute::DynamicTask(assignment)) => Some(assignment),
                _ => None,
            };
            task.variables.iter().chain(dynamic).collect()
        }
        Some(Node::Sleep(sleep)) => match &sleep.sleep_length {
            Some(pb::sleep_node::SleepLength::RawSeconds(assignment))
            | Some(pb::sleep_node::SleepLength::Timestamp(assignment))
            | Some(pb::sleep_node::SleepLength::IsoDate(assignment)) => vec![assignment],
            None => vec![],
        },
        Some(Node::Exit(exit)) => match &exit.result {
            Some(pb::exit_node::Result::ReturnContent(assignment)) => vec![assignment],
            Some(pb::exit_node::Result::FailureDef(failure)) => failure.content.iter().collect(),
            None => vec![],
        },
        Some(Node::StartThread(start)) => start.variables.values().collect(),
        Some(Node::StartMultipleThreads(start)) => start.variables.values().chain(&start.iterable).collect(),
        Some(Node::WaitForThreads(wait)) => match &wait.threads_to_wait_for {
            Some(ThreadsToWaitForOneOf::Threads(threads)) => {
                threads.threads.iter().filter_map(|thread| thread.thread_run_number.as_ref()).collect()
            }
            Some(ThreadsToWaitForOneOf::ThreadList(list)) => vec![list],
            None => vec![],
        },
        Some(Node::WaitForCondition(wait)) => match &wait.node_condition {
            Some(NodeCondition::Condition(condition)) => vec![condition],
            Some(NodeCondition::LegacyCondition(legacy)) => legacy.left.iter().chain(&legacy.right).collect(),
            None => vec![],
        },
        Some(Node::RunChildWf(run)) => {
            let dynamic = match &run.wf_spec {
                Some(pb::run_child_wf_node::WfSpec::WfSpecVar(assignment)) => Some(assignment),
                _ => None,
            };
            run.inputs.values().chain(dynamic).chain(&run.child_id).collect()
        }
        Some(Node::WaitForChildWf(wait)) => wait.child_wf_run_id.iter().collect(),
        Some(Node::ExternalEvent(event)) => event.timeout_seconds.iter().chain(&event.correlation_key).collect(),
        Some(Node::ThrowEvent(throw)) => throw.content.iter().collect(),
        Some(Node::UserTask(task)) => user_task_assignments(task),
        _ => vec![],
    };
    assignments.into_iter().for_each(|assignment| collect(assignment, found));
    found.variables.extend(node.failure_handlers.iter().filter_map(extensions::cancelling_variable).map(str::to_owned));
}

fn user_task_assignments(node: &pb::UserTaskNode) -> Vec<&pb::VariableAssignment> {
    use pb::{task_node::TaskToExecute, ut_action_trigger::Action};
    let own = [&node.user_id, &node.user_group, &node.notes, &node.on_cancellation_exception_name];
    let mut assignments: Vec<_> = own.into_iter().flatten().collect();
    for trigger in &node.actions {
        assignments.extend(&trigger.delay_seconds);
        match &trigger.action {
            Some(Action::Task(reminder)) => {
                if let Some(task) = &reminder.task {
                    assignments.extend(&task.variables);
                    if let Some(TaskToExecute::DynamicTask(name)) = &task.task_to_execute {
                        assignments.push(name);
                    }
                }
            }
            Some(Action::Reassign(reassign)) => assignments.extend(reassign.user_id.iter().chain(&reassign.user_group)),
            Some(Action::Cancel(_)) | None => {}
        }
    }
    assignments
}

fn collect_path(path: Option<&pb::LhPath>, found: &mut UsedValues) {
    for selector in path.iter().flat_map(|path| &path.path) {
        if let Some(pb::lh_path::selector::SelectorType::Dynamic(assignment)) = &selector.selector_type {
            collect(assignment, found);
        }
    }
}

/// Adds everything that the assignment reads, at any depth. The checks at registration bound the depth.
fn collect(assignment: &pb::VariableAssignment, found: &mut UsedValues) {
    use pb::variable_assignment::{Path, Source};
    if let Some(Path::LhPath(path)) = &assignment.path {
        collect_path(Some(path), found);
    }
    match &assignment.source {
        Some(Source::NodeOutput(reference)) => {
            found.outputs.insert(reference.node_name.clone());
        }
        Some(Source::VariableName(name)) => {
            found.variables.insert(name.clone());
        }
        Some(Source::FormatString(format)) => {
            format.format.iter().map(|format| &**format).chain(&format.args).for_each(|part| collect(part, found));
        }
        Some(Source::Expression(expression)) => {
            expression.lhs.iter().chain(&expression.rhs).for_each(|side| collect(side, found));
        }
        Some(Source::SizeOf(size_of)) => size_of.operand.iter().for_each(|operand| collect(operand, found)),
        Some(Source::StructBuilder(builder)) => {
            builder.value.iter().for_each(|inline| collect_builder(inline, found));
        }
        Some(Source::MapBuilder(builder)) => {
            for entry in &builder.entries {
                entry.key.iter().chain(&entry.value).for_each(|part| collect(part, found));
            }
        }
        Some(Source::LiteralValue(_)) | None => {}
    }
}

fn collect_builder(builder: &pb::InlineStructBuilder, found: &mut UsedValues) {
    use pb::inline_struct_field_value::StructValue;
    for field in builder.fields.values() {
        match &field.struct_value {
            Some(StructValue::SimpleValue(assignment)) => collect(assignment, found),
            Some(StructValue::SubStructure(sub)) => collect_builder(sub, found),
            None => {}
        }
    }
}

/// Describes the first feature of the WfSpec that this server does not support.
fn unsupported_feature(wf_spec: &pb::WfSpec) -> Option<String> {
    for thread in wf_spec.thread_specs.values() {
        for (node_name, node) in &thread.nodes {
            if node.node.is_none() {
                return Some(format!("the kind of Node {node_name}"));
            }
        }
    }
    None
}
