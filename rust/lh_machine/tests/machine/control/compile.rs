//! Compiles generated workflows to WfSpecs and migration plans. Nodes are named by their position, so that one name
//! means different steps in two versions.

use std::collections::BTreeMap;

use lh_machine::pb;

use super::program::{Action, Program, Step, StepId};
use crate::scripted::language;

/// Time for which a worker may hold an attempt.
pub const TASK_TIMEOUT_SECONDS: i64 = 15;

/// Inputs of every workflow. The type of `key` is replaced by that of the scenario.
const VARIABLES: &str =
    "amount:INT key:STR priority:DOUBLE skip:BOOL=bool:false flag:BOOL=bool:false list:JSON_ARR=json:[1,2]";

/// Inputs of every task, with the same `key`. `step` tells steps apart that are otherwise equal.
pub const TASK_INPUTS: [&str; 5] = ["amount:INT", "key:STR", "priority:DOUBLE", "earlier:INT", "step:INT"];

/// A node that a migration plan can contain.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its step, and its number among the nodes of that step.
    pub purpose: (StepId, usize),
    pub action: Action,
    pub is_conditional: bool,
    pub is_in_loop: bool,
}

/// A version of a workflow.
pub struct Version {
    pub wf_spec: pb::WfSpec,
    /// By the names of ThreadSpec and node.
    pub nodes: BTreeMap<String, BTreeMap<String, Node>>,
    /// The WfSpec in the language of scripts.
    pub text: String,
}

/// Collects the threads of a WfSpec.
struct Compiler<'a> {
    child: &'a str,
    threads: Vec<String>,
    nodes: BTreeMap<String, BTreeMap<String, Node>>,
}

/// The thread that is being compiled.
#[derive(Default)]
struct ThreadText {
    lines: Vec<String>,
    variables: String,
    nodes: BTreeMap<String, Node>,
    is_conditional: bool,
    is_in_loop: bool,
}

/// Compiles a version of a workflow whose child runs are runs of `child`.
pub fn compile(program: &Program, name: &str, revision: i32, child: &str, key_type: &pb::TypeDefinition) -> Version {
    let mut compiler = Compiler { child, threads: Vec::new(), nodes: BTreeMap::new() };
    let (variables, body) = compiler.thread("entrypoint", &program.steps);
    compiler.child_thread("handler", &program.handler);
    compiler.child_thread("interrupt", &program.interrupt);
    let text = format!("{body} | {}", compiler.threads.join(" | "));
    let mut wf_spec =
        language::wf_spec(name, &format!("{VARIABLES} {variables} ~interrupt=interrupt>interrupt"), &text);
    wf_spec.id.as_mut().unwrap().revision = revision;
    let declared = &mut wf_spec.thread_specs.get_mut("entrypoint").unwrap().variable_defs;
    declared[1].var_def.as_mut().unwrap().type_def = Some(key_type.clone());
    Version { wf_spec, nodes: compiler.nodes, text }
}

/// Returns the plan that pairs all nodes with the same purpose.
pub fn plan(name: &str, old: &Version, new: &Version) -> pb::WorkflowMigrationPlan {
    let entries = old.nodes.iter().filter_map(|(thread, old_nodes)| {
        let new_nodes = new.nodes.get(thread)?;
        let pairs = old_nodes.iter().filter_map(|(old_name, node)| {
            let (new_name, _) = new_nodes.iter().find(|(_, other)| other.purpose == node.purpose)?;
            Some((old_name.clone(), pb::NodeMigrationPlan { new_node_name: new_name.clone() }))
        });
        let entry = pb::ThreadMigrationPlan {
            new_thread_name: thread.clone(),
            node_migrations: pairs.collect(),
            thread_spec_dependencies: Vec::new(),
        };
        Some((thread.clone(), entry))
    });
    pb::WorkflowMigrationPlan {
        workflow_migration_plan_id: Some(pb::WorkflowMigrationPlanId { name: name.to_owned() }),
        thread_migrations: entries.collect(),
        old_wf_spec: old.wf_spec.id.clone(),
        revision: new.wf_spec.id.as_ref().unwrap().revision,
        ..Default::default()
    }
}

impl Compiler<'_> {
    /// Returns the variables and the nodes of a thread.
    fn thread(&mut self, name: &str, steps: &[Step]) -> (String, String) {
        let mut text = ThreadText::default();
        steps.iter().for_each(|step| self.step(step, &mut text));
        text.lines.push("exit".to_owned());
        self.nodes.insert(name.to_owned(), text.nodes);
        (text.variables, text.lines.join(" -> "))
    }

    fn child_thread(&mut self, name: &str, steps: &[Step]) {
        let (variables, body) = self.thread(name, steps);
        self.threads.push(format!("{name} INPUT:INT {variables} : {body}"));
    }

    fn step(&mut self, step: &Step, text: &mut ThreadText) {
        let id = step.id;
        match &step.action {
            Action::Task { retries, has_backoff, is_masked, earlier } => {
                let source = text.nodes.iter().find(|(_, node)| Some(node.purpose.0) == *earlier);
                let earlier = source.map_or("int:0".to_owned(), |(name, _)| format!("@{name}"));
                let task = if *is_masked { "secret" } else { "work" };
                let backoff = if *has_backoff { " backoff=8000,1,8000" } else { "" };
                let options = format!("retries={retries}{backoff} timeout={TASK_TIMEOUT_SECONDS}");
                text.push(
                    step,
                    0,
                    format!("task {task} in=$amount in=$key in=$priority in={earlier} in=int:{id} {options}"),
                );
            }
            Action::Sleep { seconds } => drop(text.push(step, 0, format!("sleep int:{seconds}"))),
            Action::Event { timeout_seconds } => {
                let timeout = timeout_seconds.map(|seconds| format!(" timeout=int:{seconds}")).unwrap_or_default();
                text.push(step, 0, format!("event go{timeout}"));
            }
            Action::Form { has_reminder } => {
                let reminder = if *has_reminder { " arrival=int:4/task,remind" } else { "" };
                text.push(step, 0, format!("user form group=str:staff{reminder}"));
            }
            Action::Condition => drop(text.push(step, 0, "until $flag EQUALS bool:true".to_owned())),
            Action::Throw => drop(text.push(step, 0, "throw done".to_owned())),
            Action::Fork { branches, strategy, handles_each } => {
                let [one, other] = [0, 1].map(|at| {
                    self.child_thread(&format!("fork{id}x{at}"), &branches[at]);
                    text.push(step, at, format!("start fork{id}x{at}"))
                });
                let each = if *handles_each { " each=any>handler" } else { "" };
                text.push(step, 2, format!("wait @{one} @{other} strategy={strategy}{each}"));
            }
            Action::ForEach { body, strategy } => {
                self.child_thread(&format!("each{id}"), body);
                let start = text.push(step, 0, format!("start_many each{id} over=$list"));
                text.push(step, 1, format!("wait list=@{start} strategy={strategy}"));
            }
            Action::Child { is_awaited } => {
                let start =
                    text.push(step, 0, format!("run_child {} amount=$amount key=$key priority=$priority", self.child));
                if *is_awaited {
                    text.push(step, 1, format!("wait_child @{start}"));
                }
            }
            Action::If { body } => {
                let (head, was_conditional) = (text.push_nop(""), std::mem::replace(&mut text.is_conditional, true));
                body.iter().for_each(|step| self.step(step, text));
                let end = text.push_nop("");
                text.lines[head - 1] = format!("nop also=$skip>{end}-nop");
                text.is_conditional = was_conditional;
            }
            Action::Twice { body } => {
                text.variables.push_str(&format!(" again{id}:BOOL=bool:false"));
                let (head, was_in_loop) = (text.push_nop(""), std::mem::replace(&mut text.is_in_loop, true));
                body.iter().for_each(|step| self.step(step, text));
                let end = text.lines.len() + 3;
                text.push_nop(&format!(" also=$again{id}>{end}-nop set=again{id}:bool:true"));
                text.push_nop(&format!(" also=bool:true>{head}-nop"));
                text.push_nop("");
                text.is_in_loop = was_in_loop;
            }
        }
    }
}

impl ThreadText {
    /// Appends a node of a step; returns its name.
    fn push(&mut self, step: &Step, part: usize, line: String) -> String {
        let name = format!("{}-{}", self.lines.len() + 1, line.split(' ').next().unwrap());
        self.lines.push(if step.has_handler { line + " on=any>handler" } else { line });
        let (is_conditional, is_in_loop) = (self.is_conditional, self.is_in_loop);
        let node = Node { purpose: (step.id, part), action: step.action.clone(), is_conditional, is_in_loop };
        self.nodes.insert(name.clone(), node);
        name
    }

    /// Appends a NOP; returns its number.
    fn push_nop(&mut self, edges: &str) -> usize {
        self.lines.push(format!("nop{edges}"));
        self.lines.len()
    }
}
