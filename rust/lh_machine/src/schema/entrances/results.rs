//! Checks the results of tasks and jobs, and gives the result of a run its stored encoding.

use super::{refusal, task_of_jobs};
use crate::{
    MachineVersion,
    pb::{self, VariableValue, variable_value::Value},
    run::Run,
    schema::{
        Schemas,
        data::{Content, Data},
        files, foreign_texts, masked_fields,
        reader::{Mismatch, Strictness},
        rule::Schema,
        sender::Sender,
        wire,
    },
    spec::CompiledWfSpec,
    state::{Context, Definitions},
    value::{StructDefs, type_notes, types},
    version::{BASE64_FILES, JOB_RESULTS, REPAIR_OPTIONS, STRUCT_RESULTS_AS_JSON, UNIFORM_ENCODINGS, UNKNOWN_MEMBERS},
};

/// Returns what the caller of a job has declared about the result of its external task, if anything (03/E-6307).
pub fn job_schemas(run: &Run) -> Option<Box<Schemas>> {
    let declared = Some(&run.history.result_schema).filter(|text| !text.is_empty())?;
    Schemas::of_job(task_of_jobs(&run.spec)?, declared).ok().map(Box::new)
}

/// Returns the result of a job as it was written, if no schema reads it and its stored JSON would change the digits of
/// a number. Only the caller knows whether that number is a decimal (03/E-6307).
pub fn exact_job_result(spec: &CompiledWfSpec, output: &VariableValue, version: MachineVersion) -> Option<Value> {
    fn has_inexact_number(data: &Data<'_>) -> bool {
        match &data.content {
            Content::Number => {
                data.raw.parse::<serde_json::Number>().is_ok_and(|number| number.to_string() != data.raw)
            }
            Content::Items(items) => items.iter().any(has_inexact_number),
            Content::Members(members) => members.iter().any(|(_, member)| has_inexact_number(member)),
            _ => false,
        }
    }
    let (Some(Value::JsonObj(text) | Value::JsonArr(text)), Some(_)) = (&output.value, task_of_jobs(spec)) else {
        return None;
    };
    let is_inexact = version.is_at_least(JOB_RESULTS) && has_inexact_number(&Data::parse(text)?);
    is_inexact.then(|| output.value.clone())?
}

/// Returns the result that a rescue supplies for a task in its stored encoding.
///
/// # Errors
/// The reason why it does not fit.
pub fn supplied_result(
    run: &Run,
    task_def: &str,
    mut given: VariableValue,
    declared: (Option<&pb::ReturnType>, &dyn StructDefs),
    definitions: &Definitions,
    version: MachineVersion,
) -> Result<VariableValue, String> {
    let of_job = job_schemas(run);
    let schemas = (of_job.as_deref().or(run.spec.schemas()), definitions.task_schemas(&run.tenant, task_def));
    let expected = schemas.0.and_then(|schemas| schemas.task_results.get(task_def)).map(|it| &it.schema);
    // A job expects what its task returns, as a workflow of the same release would.
    let is_job = version.is_at_least(JOB_RESULTS) && task_of_jobs(&run.spec).is_some();
    let present = schemas.1.and_then(|schemas| schemas.result.as_ref());
    let returned = present.filter(|schema| is_job && schema.has_rules_for_result(false));
    let sender = Sender::take(&mut given, version).unwrap_or_default();
    if let Some(schema) = expected.or(returned) {
        let rule = (schema, &schema.root);
        let message = |mismatch: Mismatch| refusal(mismatch.inside("result"), false).message;
        let is_declared = |name: &str| present.is_some_and(|schema| schema.declares(name));
        sender.refuse_typos(rule, &given, &is_declared).map_err(message)?;
        // The notes of files would exempt the result of a Python task from its check, so that comes first.
        if expected.is_none() && !type_notes::are_required(&given) {
            wire::read(rule, &given, None, Strictness::Python, version).map_err(message)?;
        } else if schema.has_files {
            read_task_result(schemas, task_def, given.clone(), declared, ResultOrigin::Rescue, version)?;
        }
        sender.check_texts(rule, &given, version).map_err(message)?;
        sender.note_files(rule, &mut given, version);
    }
    let mut stored = read_task_result(schemas, task_def, given, declared, ResultOrigin::Rescue, version)?;
    masked_fields::apply_to_task(schemas, (task_def, masked_fields::RESULT), &mut stored, version);
    Ok(stored)
}

/// Returns the result of a task in its stored encoding. `schemas` are those of the run's version, and `present` those
/// of the TaskDef, whose enums may have more members by now (03/E-2460). The run has begun with `first_version`.
///
/// # Errors
/// The message for the failed attempt.
pub fn task_result(
    schemas: (Option<&Schemas>, Option<&Schemas>),
    task_def: &str,
    output: VariableValue,
    declared: (Option<&pb::ReturnType>, &dyn StructDefs),
    first_version: MachineVersion,
    version: MachineVersion,
) -> Result<VariableValue, String> {
    if let (Some(of_version), None) = schemas
        && let Some(expected) = of_version.task_results.get(task_def).filter(|expected| expected.is_external)
    {
        foreign_texts::check((&expected.schema, &expected.schema.root), &output, first_version)
            .map_err(|mismatch| refusal(mismatch.inside("result"), false).message)?;
    }
    let mut stored = read_task_result(schemas, task_def, output, declared, ResultOrigin::Worker, version)?;
    masked_fields::apply_to_task(schemas, (task_def, masked_fields::RESULT), &mut stored, version);
    Ok(stored)
}

/// Who has given the result of a task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResultOrigin {
    Worker,
    /// Its sender says how its files are written.
    Rescue,
}

fn read_task_result(
    (schemas, present): (Option<&Schemas>, Option<&Schemas>),
    task_def: &str,
    mut output: VariableValue,
    (return_type, defs): (Option<&pb::ReturnType>, &dyn StructDefs),
    origin: ResultOrigin,
    version: MachineVersion,
) -> Result<VariableValue, String> {
    let Some(expected) = schemas.and_then(|it| it.task_results.get(task_def)) else { return Ok(output) };
    // A result with required type notes is not checked. Its worker has already read the value back with these notes,
    // which may say more than the annotation (03/E-2202).
    if !expected.is_external && type_notes::are_required(&output) {
        return Ok(output);
    }
    // Another application's Python task is external too, but its TaskDef has schemas.
    if expected.is_external && present.is_none() && origin == ResultOrigin::Worker && version.is_at_least(BASE64_FILES)
    {
        files::note_base64((&expected.schema, &expected.schema.root), &mut output, version);
    }
    let declared = return_type.and_then(types::of_result).map(|it| (it, defs));
    let strictness = if expected.is_external { Strictness::Strict } else { Strictness::Python };
    let read = |schema: &Schema| wire::read((schema, &schema.root), &output, declared, strictness, version);
    let present = present.and_then(|schemas| schemas.result.as_ref());
    let may_grow = version.is_at_least(REPAIR_OPTIONS) && !expected.is_external;
    let is_known_now = || may_grow && present.is_some_and(|schema| read(schema).is_ok());
    match read(&expected.schema) {
        Ok(stored) => Ok(stored.unwrap_or(output)),
        Err(mismatch) if mismatch.is_unknown_choice && is_known_now() => {
            // No shortcut computes with a value that has required notes, and a worker notices if code examines it.
            if version.is_at_least(UNKNOWN_MEMBERS) {
                type_notes::add_required_line(&mut output, &serde_json::json!({}));
            }
            Ok(output)
        }
        Err(mismatch) => Err(refusal(mismatch.inside("result"), false).message),
    }
}

/// Returns the result of a run in the form of its type, whether a worker or a shortcut has computed it.
pub fn run_result(
    run: &Run,
    spec: &CompiledWfSpec,
    (content, output): (&pb::VariableAssignment, VariableValue),
    context: &Context<'_>,
) -> VariableValue {
    let of_task = || {
        // The result of a child is not converted, because its parent may assign it to a variable of the TaskDef's type.
        if context.machine_version.is_before(UNIFORM_ENCODINGS) || run.id().parent_wf_run_id.is_some() {
            return None;
        }
        let has_schema = |task: &&str| context.definitions.task_schemas(&run.tenant, task).is_some();
        let task = task_of_jobs(spec).or_else(|| returned_task(spec, content).filter(has_schema))?;
        let task_def = context.definitions.task_def(&run.tenant, task)?;
        task_def.return_type.as_ref()?.return_type.as_ref().filter(|it| wire::is_json(it))?;
        wire::container_as_json(&output)
    };
    let schema = spec.schemas().and_then(|it| it.result.as_ref());
    let of_structs = || {
        let is_converted =
            context.machine_version.is_at_least(STRUCT_RESULTS_AS_JSON) && run.id().parent_wf_run_id.is_none();
        wire::structs_as_json(&output, &spec.schemas().filter(|_| is_converted)?.attributes)
    };
    let mut result = match schema.map_or_else(of_task, |it| wire::result_of(&it.root, &output).or_else(of_structs)) {
        Some(converted) => type_notes::attach(converted, output.type_notes),
        None => output,
    };
    let of_job = || context.definitions.task_schemas(&run.tenant, task_of_jobs(spec)?)?.result.as_ref();
    if let Some(schema) = schema.or_else(of_job).filter(|schema| schema.has_files)
        && context.machine_version.is_at_least(BASE64_FILES)
        && run.id().parent_wf_run_id.is_none()
    {
        files::encode_texts((schema, &schema.root), &mut result);
    }
    result
}

/// Returns the task whose output the first thread returns without giving it a type (03/E-1385).
fn returned_task<'a>(spec: &'a CompiledWfSpec, content: &pb::VariableAssignment) -> Option<&'a str> {
    use pb::{node::Node, task_node::TaskToExecute, variable_assignment::Source};
    let (Some(Source::NodeOutput(output)), None) = (&content.source, &content.target_type) else { return None };
    match spec.node(&spec.wf_spec.entrypoint_thread_name, &output.node_name)?.node.as_ref()? {
        Node::Task(pb::TaskNode { task_to_execute: Some(TaskToExecute::TaskDefId(id)), .. }) => Some(&id.name),
        _ => None,
    }
}
