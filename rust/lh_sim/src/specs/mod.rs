//! Generates WfSpecs. `thread` builds threads step by step, `steps` the nodes that wait for events, users and child
//! runs, `builders` parts of messages, and `limits` the limits of tasks and runs.

mod builders;
pub mod limits;
mod steps;
mod thread;

use std::collections::BTreeMap;

use lh_machine::{
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, variable_value::Value},
};
use prost::Message;

pub use self::steps::shared_key;
use self::thread::ThreadBuilder;
use crate::{plan::Plan, random::Random};

/// The tenant of all runs.
pub const TENANT: &str = "default";

/// Variable to which the outputs of tasks and the contents of events and forms are appended.
pub const TRAIL: &str = lh_scripted::definitions::TRAIL;

/// Input that decides between branches.
pub const INPUT: &str = lh_scripted::definitions::INPUT;

/// Input with the run's own correlation key.
pub const OWN_KEY: &str = "own-key";

/// Input with the run's group, for which limits have permits of its own.
pub const OWN_GROUP: &str = "own-group";

/// Field of the form.
pub const RESULT: &str = "result";

/// ExternalEventDef for which NodeRuns wait.
pub const AWAITED_EVENT: &str = lh_scripted::definitions::EVENT;

/// ExternalEventDef that interrupts threads.
pub const INTERRUPT_EVENT: &str = "stop";

/// ExternalEventDef with correlated events that every waiting NodeRun with their key gets.
pub const SHARED_EVENT: &str = "shared";

/// ExternalEventDef with correlated events that are deleted once a NodeRun has got them.
pub const SINGLE_USE_EVENT: &str = "once";

/// WorkflowEventDef of events that runs throw.
pub const THROWN_EVENT: &str = "told";

/// Number of correlation keys of `SHARED_EVENT`: `key-0` and so on.
pub const SHARED_KEYS: u64 = 3;

const COUNTER: &str = "counter";
const ENTRYPOINT: &str = lh_scripted::definitions::THREAD;
const FORM: &str = "form";

/// Features that a generated thread may use.
#[derive(Clone, Copy, Debug)]
struct SpecFeatures<'a> {
    task_defs: u64,
    /// Name of a ThreadSpec that is started as a child.
    child: Option<&'a str>,
    /// Name of the ThreadSpec that handles failures.
    handler: Option<&'a str>,
    /// Number of WfSpecs that may be started as child runs, from `spec-0` on.
    child_runs: u64,
    has_events: bool,
    has_user_tasks: bool,
}

/// Returns the name of TaskDef `number`.
pub fn task_def(number: u64) -> String {
    format!("task-{number}")
}

/// Returns the name of WfSpec `number`.
pub fn spec_name(number: u64) -> String {
    format!("spec-{number}")
}

/// Returns the command that defines a random WfSpec `number` with everything that WfSpecs use, and the time for which
/// its finished runs are retained, in ms.
pub fn definitions(number: u64, plan: &Plan, random: &mut Random) -> (Kind, Option<i64>) {
    let mut writes = Vec::new();
    let mut write = |kind, name: &str, numbers: &[i32], value: Vec<u8>| {
        writes.push(meta_write::Write { key: key::meta(kind, TENANT, name, numbers), value: Some(value) });
    };
    for number in 0..plan.task_defs {
        let name = task_def(number);
        let definition = pb::TaskDef {
            id: Some(pb::TaskDefId { name: name.clone() }),
            input_vars: vec![limits::input_def()],
            return_type: Some(pb::ReturnType { return_type: Some(builders::primitive(pb::VariableType::Str)) }),
            ..Default::default()
        };
        write(MetaKind::TaskDef, &name, &[], definition.encode_to_vec());
    }
    for definition in lh_scripted::definitions::task_defs().into_iter().filter(|_| plan.has_scripts) {
        write(MetaKind::TaskDef, definition.id.as_ref().map_or("", |id| &id.name), &[], definition.encode_to_vec());
    }
    for limit in limits::limits() {
        write(MetaKind::Limit, &limit.name, &[], limit.encode_to_vec());
    }
    for definition in builders::event_defs() {
        let name = definition.id.as_ref().map_or("", |id| &id.name);
        write(MetaKind::ExternalEventDef, name, &[], definition.encode_to_vec());
    }
    let thrown = pb::WorkflowEventDef { id: Some(builders::thrown_event_def()), ..Default::default() };
    write(MetaKind::WorkflowEventDef, THROWN_EVENT, &[], thrown.encode_to_vec());
    write(MetaKind::UserTaskDef, FORM, &[0], builders::form().encode_to_vec());
    let name = spec_name(number);
    let retention_s = random.chance(15).then(|| random.within(1..6) as i64);
    let is_scripted = plan.has_scripts && random.chance(75);
    let wf_spec = if is_scripted {
        scripted(number, random)
    } else if plan.has_only_tasks {
        tasks_and_sleeps(number, plan.task_defs, random)
    } else {
        wf_spec(number, plan.task_defs, random)
    };
    let retention_s = retention_s.filter(|_| !plan.has_only_tasks);
    let wf_spec = pb::WfSpec { retention_policy: retention_s.map(builders::retention), ..wf_spec };
    write(MetaKind::WfSpec, &name, &[0, 0], wf_spec.encode_to_vec());
    (Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() }), retention_s.map(|seconds| seconds * 1_000))
}

/// Returns a WfSpec whose runs end at once and can be searched by this variable.
pub fn scheduled(name: &str, variable: &str) -> pb::WfSpec {
    let features = SpecFeatures {
        task_defs: 0,
        child: None,
        handler: None,
        child_runs: 0,
        has_events: false,
        has_user_tasks: false,
    };
    let mut thread = ThreadBuilder::new(features).exit(None);
    let definition = builders::variable(variable, pb::VariableType::Str, Value::Str(String::new()));
    thread.variable_defs = vec![pb::ThreadVarDef { searchable: true, ..definition }];
    pb::WfSpec {
        id: Some(pb::WfSpecId { name: name.to_owned(), major_version: 0, revision: 0 }),
        thread_specs: [(ENTRYPOINT.to_owned(), thread)].into(),
        entrypoint_thread_name: ENTRYPOINT.to_owned(),
        ..Default::default()
    }
}

/// Returns the command that defines a TaskDef and a tenant that are never used.
pub fn unused_definitions(name: &str) -> Kind {
    let definition = pb::TaskDef { id: Some(pb::TaskDefId { name: name.to_owned() }), ..Default::default() };
    let tenant = pb::Tenant { id: Some(pb::TenantId { id: name.to_owned() }), ..Default::default() };
    let write = |key, value| meta_write::Write { key, value: Some(value) };
    let writes = vec![
        write(key::meta(MetaKind::TaskDef, TENANT, name, &[]), definition.encode_to_vec()),
        write(key::meta(MetaKind::Tenant, "", name, &[]), tenant.encode_to_vec()),
    ];
    Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() })
}

/// Returns a resumable WfSpec with the variables of all others. Its children are runs of `spec-0`, of either kind.
fn scripted(number: u64, random: &mut Random) -> pb::WfSpec {
    let text = lh_scripted::random_script(4, number > 0, &mut |limit| random.within(0..limit as u64) as usize);
    let mut wf_spec = lh_scripted::definitions::wf_spec(&spec_name(number), 0, &text, &spec_name(0));
    wf_spec.thread_specs.entry(ENTRYPOINT.to_owned()).or_default().variable_defs = variables();
    wf_spec
}

/// Returns the variables of the first thread of every WfSpec.
fn variables() -> Vec<pb::ThreadVarDef> {
    vec![
        builders::variable(TRAIL, pb::VariableType::JsonArr, Value::JsonArr("[]".to_owned())),
        builders::variable(COUNTER, pb::VariableType::Int, Value::Int(0)),
        builders::variable(INPUT, pb::VariableType::Int, Value::Int(0)),
        builders::variable(OWN_KEY, pb::VariableType::Str, Value::Str("nobody".to_owned())),
        builders::variable(OWN_GROUP, pb::VariableType::Int, Value::Int(0)),
    ]
}

/// Returns a WfSpec whose runs wait for no client, so that they have a running task most of the time.
fn tasks_and_sleeps(number: u64, task_defs: u64, random: &mut Random) -> pb::WfSpec {
    let features =
        SpecFeatures { task_defs, child: None, handler: None, child_runs: 0, has_events: false, has_user_tasks: false };
    let thread = pb::ThreadSpec { variable_defs: variables(), ..body(features, 6..9, random) };
    pb::WfSpec {
        id: Some(pb::WfSpecId { name: spec_name(number), major_version: 0, revision: 0 }),
        thread_specs: [(ENTRYPOINT.to_owned(), thread)].into(),
        entrypoint_thread_name: ENTRYPOINT.to_owned(),
        ..Default::default()
    }
}

fn wf_spec(number: u64, task_defs: u64, random: &mut Random) -> pb::WfSpec {
    let mut thread_specs = BTreeMap::new();
    let all = SpecFeatures {
        task_defs,
        child: random.chance(40).then_some("child"),
        handler: random.chance(60).then_some("handler"),
        // Nested children would be too many.
        child_runs: if number > 0 && random.chance(50) { 1 } else { 0 },
        has_events: random.chance(75),
        has_user_tasks: random.chance(50),
    };
    let mut thread = body(all, 1..6, random);
    thread.variable_defs = variables();
    let basic =
        SpecFeatures { child: None, handler: None, child_runs: 0, has_events: false, has_user_tasks: false, ..all };
    if random.chance(30) {
        thread.interrupt_defs = vec![builders::interrupt(INTERRUPT_EVENT, "interrupts")];
        thread_specs.insert("interrupts".to_owned(), body(basic, 0..3, random));
    }
    thread_specs.insert(ENTRYPOINT.to_owned(), thread);
    if all.child.is_some() {
        let features = SpecFeatures { child: None, child_runs: 0, ..all };
        thread_specs.insert("child".to_owned(), body(features, 1..3, random));
    }
    if all.handler.is_some() {
        thread_specs.insert("handler".to_owned(), body(basic, 0..3, random));
    }
    pb::WfSpec {
        id: Some(pb::WfSpecId { name: spec_name(number), major_version: 0, revision: 0 }),
        thread_specs,
        entrypoint_thread_name: ENTRYPOINT.to_owned(),
        ..Default::default()
    }
}

fn body(features: SpecFeatures<'_>, steps: std::ops::Range<u64>, random: &mut Random) -> pb::ThreadSpec {
    let mut thread = ThreadBuilder::new(features);
    for _ in 0..random.within(steps) {
        thread.step(random);
    }
    thread.finish(random)
}
