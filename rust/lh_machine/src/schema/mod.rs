//! Checks the values that enter a run against the JSON Schemas of its version (03 section 16, decision 057).
//!
//! ```text
//!   value ──► wire (JSON text) ──► data (tree) ──► reader (check, normalise) ──► wire (the declared type)
//!   schema ──► rule (compiled once) ─────────────────┘  └── formats, decimal
//! ```
//!
//! A value can arrive in several encodings, such as a decimal as a number or as text. Its *stored encoding* is the form
//! that a Python client would have sent. `entrances/` has one function for each place at which a value enters.
//! `sender.rs` has the rules that depend on who has sent it, for which `place.rs` follows a value through its schema.

mod data;
mod decimal;
pub mod entrances;
pub mod event_types;
mod files;
mod foreign_texts;
mod formats;
mod ignored_fields;
pub mod masked_fields;
mod offsets;
pub(crate) mod owner_options;
mod place;
mod reader;
pub(crate) mod renaming;
mod rule;
pub mod sender;
mod unknown_fields;
mod wire;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use self::{
    masked_fields::MaskedFields,
    owner_options::{DelegatedOptions, OwnerOptions},
    rule::{PatternBudget, Schema},
};
use crate::{extensions, pb};

/// The schemas of a version of a workflow, or of a TaskDef. Python's `_definitions/spec_schemas.py` describes their
/// text.
#[derive(Debug, Default)]
pub struct Schemas {
    inputs: Option<Schema>,
    result: Option<Schema>,
    variables: BTreeMap<String, Schema>,
    task_results: BTreeMap<String, TaskResult>,
    /// The results that the version expects of its child runs, by the names of their workflows.
    child_results: BTreeMap<String, Schema>,
    events: BTreeMap<String, Schema>,
    event_types: Option<event_types::OwnEventTypes>,
    forms: BTreeMap<String, Schema>,
    /// For the Structs in the result: the names that their fields have in JSON, by StructDef and field.
    attributes: Json,
    masked_fields: MaskedFields,
    masked_task_fields: BTreeMap<String, MaskedFields>,
    /// The tasks that reveal. `None` if masks do not follow values through any task (01/MSK-8).
    pub(crate) revealing_tasks: Option<Vec<String>>,
    owner_options: Option<OwnerOptions>,
    /// The options that the version leaves to the owners of other applications' tasks, by the names of the tasks.
    delegated_options: BTreeMap<String, DelegatedOptions>,
    /// For each task: the classes that its owner raises or the version catches, by their former names.
    exception_aliases: Json,
    /// For each class that the version may raise and that has aliases: all its names.
    own_aliases: Vec<Vec<String>>,
    /// Whether the version could not ask for a broadcast yet, so that its waits use no event up (05/E-7050).
    pub(crate) predates_broadcasts: bool,
    /// The classes in its parameters that have no validators.
    plain_classes: Vec<String>,
    /// The same for its child runs, as the version knows them, by the names of their workflows.
    plain_classes_of_children: BTreeMap<String, Vec<String>>,
    /// The inputs whose annotations have validators, which a worker applies where a value enters (03/E-8050).
    validated_inputs: Vec<String>,
    /// The tasks of other programs that it calls.
    external_tasks: BTreeSet<String>,
    /// The same for workflows.
    external_children: BTreeSet<String>,
}

/// The number of the first compiler that knows `receive(..., broadcast=True)`.
const BROADCAST_COMPILER: u64 = 3;

#[derive(Debug)]
struct TaskResult {
    schema: Schema,
    /// Whether a program without the workflow's annotations executes the task.
    is_external: bool,
}

impl Schemas {
    /// Compiles the schemas in a text.
    ///
    /// # Errors
    /// The text is no JSON, or a `$ref` names none of the definitions beside it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let json: Json = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let has_present_rules = json["compiler"].is_number();
        let refuses_losses = has_present_rules || json["refuses_losses"] == true;
        let compile = |schema: &Json| -> Result<Schema, String> {
            let compiled = Schema::compile(schema, &json["definitions"], PatternBudget::DEFINITION)?;
            Ok(Schema { refuses_losses, ..compiled })
        };
        let members = |part: &str| json[part].as_object().into_iter().flatten();
        let named = |part: &str| -> Result<BTreeMap<String, Schema>, String> {
            members(part).map(|(name, schema)| Ok((name.clone(), compile(schema)?))).collect()
        };
        // Code that 0.4.0 has deployed may rely on the refusal of NaN, and so may any task, which has no versions.
        let of_event = |schema: Schema| Schema { checks_special_floats: has_present_rules, ..schema };
        let of_inputs = |schema: Schema| Schema { reads_special_floats: has_present_rules, ..of_event(schema) };
        let plain_classes = |of: &Json| serde_json::from_value(of["plain_classes"].clone()).unwrap_or_default();
        let external = |part: &str| -> BTreeSet<String> {
            // A task that is imported from another application is not declared as external, but has an owner.
            let is_external = |callee: &Json| callee["external"] == true || callee.get("owner_options").is_some();
            members(part).filter(|(_, callee)| is_external(callee)).map(|(name, _)| name.clone()).collect()
        };
        let mut task_results = BTreeMap::new();
        for (name, task) in members("tasks") {
            let (schema, is_external) = (compile(&task["result"])?, task["external"] == true);
            if schema.has_rules_for_result(is_external) {
                task_results.insert(name.clone(), TaskResult { schema, is_external });
            }
        }
        Ok(Self {
            inputs: json.get("inputs").map(compile).transpose()?.map(of_inputs),
            result: json.get("result").map(compile).transpose()?,
            variables: named("variables")?,
            task_results,
            // A schema that does not compile is skipped. Earlier releases stored these schemas without compiling them,
            // so a fault in one of them must not invalidate the version.
            child_results: members("children")
                .filter_map(|(name, child)| Some((name.clone(), compile(&child["result"]).ok()?)))
                .collect(),
            events: named("events")?.into_iter().map(|(name, schema)| (name, of_event(schema))).collect(),
            event_types: event_types::parse(&json["event_types"]),
            forms: named("forms")?,
            attributes: json["attributes"].clone(),
            exception_aliases: json["exception_aliases"].clone(),
            own_aliases: members("exceptions")
                .flat_map(|(_, class)| class["aliases"].as_array().into_iter().flatten())
                .filter_map(|names| serde_json::from_value(names.clone()).ok())
                .collect(),
            predates_broadcasts: json["compiler"].as_u64().is_none_or(|compiler| compiler < BROADCAST_COMPILER),
            plain_classes: plain_classes(&json),
            plain_classes_of_children: members("children")
                .map(|(name, child)| (name.clone(), plain_classes(child)))
                .collect(),
            validated_inputs: serde_json::from_value(json["validated_inputs"].clone()).unwrap_or_default(),
            external_tasks: external("tasks"),
            external_children: external("children"),
            masked_fields: MaskedFields::parse(&json),
            revealing_tasks: serde_json::from_value(json["revealing"].clone()).ok(),
            owner_options: OwnerOptions::parse(&json),
            delegated_options: members("tasks")
                .filter_map(|(name, task)| Some((name.clone(), DelegatedOptions::parse(task)?)))
                .collect(),
            masked_task_fields: members("tasks")
                .map(|(name, task)| (name.clone(), MaskedFields::parse(task)))
                .collect(),
        })
    }

    /// Compiles what the caller of a job expects of the external task `task_def`: the schema of its result (03/E-6307).
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn of_job(task_def: &str, result: &str) -> Result<Self, String> {
        let result: Json = serde_json::from_str(result).map_err(|error| error.to_string())?;
        let declared = Schema::compile(&result, &Json::Null, PatternBudget::CALLER)?;
        let schema =
            Schema { reads_special_floats: true, checks_special_floats: true, refuses_losses: true, ..declared };
        let expected = schema.has_rules_for_result(true).then_some(TaskResult { schema, is_external: true });
        let task_results = expected.map(|expected| (task_def.to_owned(), expected)).into_iter().collect();
        Ok(Self { task_results, ..Self::default() })
    }

    /// Returns the classes that this version passes to a child, and that have got their first validator since.
    pub(crate) fn newly_validated(&self, workflow: &str, child: &Self) -> Vec<&String> {
        let plain = self.plain_classes_of_children.get(workflow).into_iter().flatten();
        plain.filter(|class| !child.plain_classes.contains(class)).collect()
    }

    /// Adds to the classes of a task's exception their new names, which an old worker does not know (04/E-5450).
    pub(crate) fn add_exception_aliases(&self, task_def: &str, classes: &mut Vec<String>) {
        let aliases = &self.exception_aliases[task_def];
        let lists: Vec<&Vec<Json>> = classes.iter().filter_map(|class| aliases[class.as_str()].as_array()).collect();
        for name in lists.into_iter().flatten().filter_map(Json::as_str) {
            if !classes.iter().any(|class| class == name) {
                classes.push(name.to_owned());
            }
        }
    }

    /// Adds to the classes of a workflow's exception the other names that they have in this version (03/E-6410).
    pub(crate) fn add_own_aliases(&self, classes: &mut Vec<String>) {
        for names in &self.own_aliases {
            let (known, missing): (Vec<_>, Vec<_>) = names.iter().partition(|name| classes.contains(name));
            if !known.is_empty() {
                classes.extend(missing.into_iter().cloned());
            }
        }
    }

    /// Compiles the schemas of a WfSpec; `None` if it has none. Only a resumable WfSpec can have schemas. That keeps
    /// the results of old logs, which have no such WfSpecs.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn of(wf_spec: &pb::WfSpec) -> Result<Option<Self>, String> {
        text_in(wf_spec).filter(|_| extensions::is_resumable(wf_spec)).map(Self::parse).transpose()
    }

    /// Compiles the schema of an agent's inputs. One that does not compile is ignored, because earlier releases accept
    /// any content of that ThreadSpec.
    pub fn of_agent(wf_spec: &pb::WfSpec) -> Option<Self> {
        Self::parse(text_in_thread(wf_spec, extensions::INPUT_SCHEMAS)?).ok()
    }
}

/// Returns the JSON Schema of a form with its definitions, so that it needs the WfSpec no more.
pub(crate) fn form_text(wf_spec: &pb::WfSpec, form: &str) -> Option<String> {
    let all: Json = serde_json::from_str(text_in(wf_spec)?).ok()?;
    with_definitions(all["forms"].get(form)?.clone(), &all)
}

/// Returns the JSON Schema that a WfSpec expects of the result of a child workflow, with its definitions.
pub(crate) fn child_result_text(wf_spec: &pb::WfSpec, child: &str) -> Option<String> {
    let all: Json = serde_json::from_str(text_in(wf_spec)?).ok()?;
    with_definitions(all["children"][child].get("result")?.clone(), &all)
}

fn with_definitions(mut schema: Json, all: &Json) -> Option<String> {
    let named = schema.get_mut("$defs").and_then(Json::as_object_mut);
    for definition in named.into_iter().flat_map(|named| named.values_mut()) {
        let index = usize::try_from(definition.as_u64()?).ok()?;
        *definition = all["definitions"][index].clone();
    }
    Some(schema.to_string())
}

/// Returns the text of the schemas in a WfSpec.
pub(crate) fn text_in(wf_spec: &pb::WfSpec) -> Option<&str> {
    text_in_thread(wf_spec, extensions::PYTHON_RULES)
}

fn text_in_thread<'a>(wf_spec: &'a pb::WfSpec, thread: &str) -> Option<&'a str> {
    use pb::{exit_node::Result::ReturnContent, variable_assignment::Source, variable_value::Value};
    wf_spec.thread_specs.get(thread)?.nodes.values().find_map(|node| {
        let pb::node::Node::Exit(pb::ExitNode { result: Some(ReturnContent(content)) }) = node.node.as_ref()? else {
            return None;
        };
        match content.source.as_ref()? {
            Source::LiteralValue(pb::VariableValue { value: Some(Value::Str(text)), .. }) => Some(text.as_str()),
            _ => None,
        }
    })
}
