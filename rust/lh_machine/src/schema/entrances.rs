//! Checks values at each place where they enter a run (03/E-1241 to E-1250).
//!
//! Without a schema, each function returns its value as it is. The callers apply the contract's type checks afterwards.
//! A *job* in this file is a task that a client runs on its own, as the only step of a generated workflow.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Schemas,
    data::{Data, quoted},
    masked_fields,
    reader::{Mismatch, MismatchStep, Strictness},
    rule::{Rule, RuleKind, Schema},
    wire::{self, DeclaredType},
};
use crate::{
    MachineVersion, Rejection,
    pb::{self, VariableValue, variable_value::Value},
    run::Run,
    spec::CompiledWfSpec,
    state::{Context, Definitions},
    value::{
        StructDefs, type_notes,
        types::{self, var_def_type},
    },
    version::{
        JOB_DEFAULTS, REPAIR_OPTIONS, REQUIRED_INPUT_DEFAULTS, STRICT_SCHEMAS, STRUCT_RESULTS_AS_JSON,
        UNIFORM_ENCODINGS,
    },
};

/// Start of the name of a job's workflow. `JOB_VARIABLE` is a variable that only such workflows have (09/PY-60).
const JOB_PREFIX: &str = "task-";
pub(crate) const JOB_VARIABLE: &str = "delay-seconds";

/// Start of the name of the event that carries a request (03/E-1164).
const REQUEST_PREFIX: &str = "request-";

type Values = BTreeMap<String, VariableValue>;

/// Returns the refusal of a value. Unless it `shows_keys`, `*` stands for the keys of maps.
fn refusal(mismatch: Mismatch, shows_keys: bool) -> Rejection {
    let names = mismatch.path.iter().rev().map(|step| match step {
        MismatchStep::Key(_) if !shows_keys => "*",
        MismatchStep::Key(name) | MismatchStep::Name(name) => name,
    });
    let path: Vec<&str> = names.collect();
    let place = if path.is_empty() { "the answer".to_owned() } else { path.join(".") };
    Rejection::invalid(format!("Invalid value of {place}: it {}.", mismatch.allowed)).because(
        "INVALID_VALUE",
        &[("path", &serde_json::Value::from(path).to_string()), ("allowed", &mismatch.allowed)],
    )
}

impl Schema {
    fn rule_of(&self, name: &str) -> Option<(&Self, &Rule)> {
        Some((self, &self.fields().iter().find(|it| it.name == name)?.rule))
    }
}

fn read_named(
    rule: (&Schema, &Rule),
    name: &str,
    value: VariableValue,
    declared: DeclaredType<'_>,
    shows_keys: bool,
    version: MachineVersion,
) -> Result<VariableValue, Rejection> {
    let stored = wire::read(rule, &value, declared, Strictness::Strict, version);
    stored.map(|it| it.unwrap_or(value)).map_err(|mismatch| refusal(mismatch.inside(name), shows_keys))
}

/// Returns the name of the task whose jobs are the runs of a workflow, if any.
pub(crate) fn task_of_jobs(spec: &CompiledWfSpec) -> Option<&str> {
    spec.id.name.strip_prefix(JOB_PREFIX).filter(|_| spec.variable_types.contains_key(JOB_VARIABLE))
}

/// Returns an INT as a DOUBLE if its rule has only floats, as happens when the task is called directly (03/E-1374).
fn widened(value: VariableValue, rule: &Rule, version: MachineVersion) -> VariableValue {
    let is_float = || rule.present_members().all(|it| matches!(it.kind, RuleKind::Double(_)));
    match value.value {
        Some(Value::Int(whole)) if version.is_at_least(UNIFORM_ENCODINGS) && is_float() => {
            crate::value::of(Value::Double(whole as f64))
        }
        _ => value,
    }
}

/// Returns the inputs of a run or a job in their stored encoding.
///
/// # Errors
/// `INVALID_ARGUMENT` with the path of the first wrong part.
pub fn inputs(
    spec: &CompiledWfSpec,
    mut values: Values,
    definitions: &Definitions,
    tenant: &str,
    version: MachineVersion,
) -> Result<Values, Rejection> {
    let schemas = spec.schemas().or_else(|| definitions.task_schemas(tenant, task_of_jobs(spec)?));
    let Some(schema) = schemas.and_then(|it| it.inputs.as_ref()) else { return Ok(values) };
    let defs = definitions.of(tenant);
    for field in schema.fields() {
        let Some(declared) = spec.variable_types.get(&field.name) else { continue };
        let mut aliases = field.aliases.iter().filter(|path| path.len() == 1).filter_map(|path| path[0].as_str());
        let Some(value) = values.remove(&field.name).or_else(|| aliases.find_map(|it| values.remove(it))) else {
            continue;
        };
        let mut value = match stands_for_default(&value, field.is_required) {
            true => value,
            false => read_named(
                (schema, &field.rule),
                &field.name,
                value,
                Some((declared, &defs)),
                !declared.masked,
                version,
            )?,
        };
        if let Some(schemas) = schemas.filter(|schemas| schemas.masked_fields.has(&field.name, version)) {
            schemas.masked_fields.apply(&field.name, &mut value, version);
            crate::value::mask::refuse_mask(&field.name, &value, false).map_err(Rejection::invalid)?;
        }
        values.insert(field.name.clone(), widened(value, &field.rule, version));
    }
    with_defaults(spec, values, definitions, tenant, version)
}

fn stands_for_default(value: &VariableValue, is_required: bool) -> bool {
    value.value.is_none() && (!is_required || type_notes::is_omitted(value))
}

/// Checks the inputs of a run without converting them, which needs no definitions.
///
/// # Errors
/// As [`inputs`].
pub fn require_inputs(spec: &CompiledWfSpec, values: &Values, version: MachineVersion) -> Result<(), Rejection> {
    let Some(schema) = spec.schemas().and_then(|it| it.inputs.as_ref()) else { return Ok(()) };
    for field in schema.fields() {
        if let Some(value) = values.get(&field.name).filter(|it| !stands_for_default(it, field.is_required)) {
            read_named((schema, &field.rule), &field.name, value.clone(), None, true, version)?;
        }
    }
    Ok(())
}

/// Adds the omitted inputs that have a default in the schema. This concerns inputs such as `limit: int | None = 10`.
/// The WfSpec declares them as required, because the contract would replace an explicit null by their default
/// (03/E-1404).
///
/// # Errors
/// As [`inputs`].
pub fn with_defaults(
    spec: &CompiledWfSpec,
    mut values: Values,
    definitions: &Definitions,
    tenant: &str,
    version: MachineVersion,
) -> Result<Values, Rejection> {
    let schema =
        spec.schemas().and_then(|it| it.inputs.as_ref()).filter(|_| version.is_at_least(REQUIRED_INPUT_DEFAULTS));
    let Some((schema, thread)) = schema.zip(spec.thread(&spec.wf_spec.entrypoint_thread_name)) else {
        return Ok(values);
    };
    for field in schema.fields() {
        let name = &field.name;
        let Some(default) = field.default.as_deref().filter(|_| !values.contains_key(name)) else { continue };
        let mut required = thread.variable_defs.iter().filter(|it| it.required).filter_map(|it| it.var_def.as_ref());
        if let Some(declared) = spec.variable_types.get(name).filter(|_| required.any(|it| it.name == *name)) {
            let defs = definitions.of(tenant);
            let value = wire::read_default((schema, &field.rule), default, Some((declared, &defs)), version)
                .map_err(|mismatch| refusal(mismatch.inside(name), false))?;
            values.insert(name.clone(), widened(value, &field.rule, version));
        }
    }
    Ok(values)
}

/// Returns the values that override the defaults in a job's workflow, which may be outdated (03/E-1880). An omitted
/// input gets the TaskDef's present default. An explicit null stays null, unless the schema rules that out.
pub fn job_defaults(
    spec: &CompiledWfSpec,
    values: &Values,
    definitions: &Definitions,
    tenant: &str,
    version: MachineVersion,
) -> Values {
    let Some(task) = task_of_jobs(spec).filter(|_| version.is_at_least(JOB_DEFAULTS)) else { return Values::new() };
    let Some(task_def) = definitions.task_def(tenant, task) else { return Values::new() };
    let (null, schema) = (VariableValue::default(), definitions.task_schemas(tenant, task));
    let allows_null = |name: &str| {
        let rule = schema.and_then(|it| it.inputs.as_ref()?.rule_of(name));
        rule.is_none_or(|rule| wire::read(rule, &null, None, Strictness::Strict, version).is_ok())
    };
    let default = |input: &pb::VariableDef| {
        let declared = spec.variable_types.get(&input.name)?;
        let value = match values.get(&input.name) {
            Some(given) if given.value.is_some() || type_notes::is_omitted(given) => None,
            Some(_) if allows_null(&input.name) => Some(null.clone()),
            _ => input.default_value.clone().filter(|_| declared.defined_type == var_def_type(input).defined_type),
        };
        Some((input.name.clone(), value?))
    };
    task_def.input_vars.iter().filter_map(default).collect()
}

/// Checks the inputs that a Python workflow gives to a child. Only bounds and patterns are checked, not types, because
/// a Python call checks no types either (03/E-1355).
///
/// # Errors
/// As [`inputs`], for a broken bound or pattern.
pub fn require_bounds(spec: &CompiledWfSpec, values: &Values, version: MachineVersion) -> Result<(), Rejection> {
    let Some(schema) = spec.schemas().and_then(|it| it.inputs.as_ref()) else { return Ok(()) };
    for field in schema.fields() {
        let Some(value) = values.get(&field.name).filter(|it| !type_notes::is_omitted(it)) else { continue };
        let Err(mismatch) = wire::read((schema, &field.rule), value, None, Strictness::Bounds, version) else {
            continue;
        };
        // A value that equals the default is accepted, because Python does not check defaults.
        if mismatch.is_out_of_bounds && wire::text_of(value).as_deref() != field.default.as_deref() {
            return Err(refusal(mismatch.inside(&field.name), false));
        }
    }
    Ok(())
}

/// Returns a list, a map or a record that a WfSpec of the builder gives to a task, in its stored encoding (03/E-1380).
///
/// # Errors
/// The message for the failure of the node.
pub fn task_input(
    run: &Run,
    (task_def, name): (&str, &str),
    mut value: VariableValue,
    declared: &pb::TypeDefinition,
    context: &Context<'_>,
) -> Result<VariableValue, String> {
    let version = context.machine_version;
    let is_container =
        matches!(value.value, Some(Value::JsonObj(_) | Value::JsonArr(_) | Value::Array(_) | Value::Map(_)));
    if is_container {
        let schemas = (run.spec.schemas(), context.definitions.task_schemas(&run.tenant, task_def));
        masked_fields::apply_to_task(schemas, (task_def, name), &mut value, version);
    }
    let is_unchecked = !run.spec.has_python_rules && task_of_jobs(&run.spec).is_none();
    if !(is_container && is_unchecked && version.is_at_least(STRICT_SCHEMAS)) {
        return Ok(value);
    }
    let schema = context.definitions.task_schemas(&run.tenant, task_def).and_then(|it| it.inputs.as_ref());
    let Some(rule) = schema.and_then(|it| it.rule_of(name)) else { return Ok(value) };
    let defs = context.definitions.of(&run.tenant);
    read_named(rule, name, value, Some((declared, &defs)), false, version).map_err(|it| it.message)
}

/// Returns the corrected value of an input or a local variable in its stored encoding. Only an input has a `declared`
/// type.
///
/// # Errors
/// As [`inputs`].
pub fn variable(
    spec: &CompiledWfSpec,
    name: &str,
    mut value: VariableValue,
    declared: DeclaredType<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Rejection> {
    if let Some(schemas) = spec.schemas() {
        schemas.masked_fields.apply(name, &mut value, version);
    }
    let rule = spec.schemas().and_then(|schemas| {
        schemas
            .inputs
            .as_ref()
            .and_then(|it| it.rule_of(name))
            .or_else(|| schemas.variables.get(name).map(|it| (it, &it.root)))
    });
    match rule {
        Some(rule) => read_named(rule, name, value, declared, false, version).map(|it| widened(it, rule.1, version)),
        None => Ok(value),
    }
}

/// Returns the content of an event that a run of one of these versions will get. The content must fit at least one
/// version. It is converted to its stored encoding only if all versions have the same schema for it.
///
/// # Errors
/// As [`inputs`], for the first version.
pub fn event<'a>(
    receivers: impl Iterator<Item = &'a Arc<CompiledWfSpec>>,
    name: &str,
    content: VariableValue,
    declared: DeclaredType<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Rejection> {
    let receivers: Vec<_> = receivers.collect();
    let stored = read_event(receivers.iter().copied(), name, content, declared, version)?;
    // A number may be sent as JSON text to keep its digits. If no schema has read it as a decimal, it becomes an
    // ordinary number (03/E-1381).
    let mut stored = match &stored.value {
        Some(Value::JsonObj(text))
            if version.is_at_least(STRICT_SCHEMAS) && text.starts_with(|it: char| it == '-' || it.is_ascii_digit()) =>
        {
            wire::value_of(text, None).unwrap_or(stored)
        }
        _ => stored,
    };
    for schemas in receivers.iter().filter_map(|spec| spec.schemas()) {
        schemas.masked_fields.apply_to_event(name, &mut stored, version);
    }
    Ok(stored)
}

fn read_event<'a>(
    receivers: impl Iterator<Item = &'a Arc<CompiledWfSpec>>,
    name: &str,
    content: VariableValue,
    declared: DeclaredType<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Rejection> {
    let mut schemas: Vec<&Schema> = Vec::new();
    for spec in receivers {
        let Some(schema) = spec.schemas().and_then(|it| it.events.get(name)) else { return Ok(content) };
        if schemas.iter().all(|known| known.digest != schema.digest) {
            schemas.push(schema);
        }
    }
    let fits =
        |schema: &&&Schema| wire::read((schema, &schema.root), &content, None, Strictness::Strict, version).is_ok();
    match (schemas.first(), if schemas.len() > 1 { schemas.iter().find(fits) } else { None }) {
        (_, Some(schema)) if wire::has_long_number(schema, &content, version) => {
            Err(refusal(Mismatch::long_number().inside("content"), false))
        }
        (Some(schema), None) => {
            match wire::read((schema, &schema.root), &content, declared, Strictness::Strict, version) {
                Ok(stored) => Ok(stored.unwrap_or(content)),
                // A request has its content in a field named `content`, so the path already begins with that name.
                Err(it) if name.starts_with(REQUEST_PREFIX) && it.is_inside("content") => Err(refusal(it, false)),
                Err(it) => Err(refusal(it.inside("content"), false)),
            }
        }
        _ => Ok(content),
    }
}

/// Returns the content of an event for the node that has claimed it. The event is converted here again, because it may
/// have been sent before the version of its run was known. If it does not fit, the workflow's own reader reports that.
pub fn claimed_event(
    spec: &CompiledWfSpec,
    name: &str,
    content: VariableValue,
    version: MachineVersion,
) -> VariableValue {
    let Some(schema) = spec.schemas().and_then(|it| it.events.get(name)) else { return content };
    match wire::read((schema, &schema.root), &content, None, Strictness::Strict, version) {
        Ok(Some(stored)) => stored,
        Ok(None) | Err(_) => content,
    }
}

/// Returns whether [`answer`] checks the results of a form.
pub fn has_form(spec: &CompiledWfSpec, form: &str) -> bool {
    spec.schemas().is_some_and(|it| it.forms.contains_key(form))
}

/// Returns the output of a user task with these results; `None` if its form has no schema. A text that is given for a
/// field of another type, such as a list, is read as JSON.
///
/// # Errors
/// As [`inputs`].
pub fn answer(
    spec: &CompiledWfSpec,
    form: &str,
    results: &Values,
    version: MachineVersion,
) -> Result<Option<VariableValue>, Rejection> {
    let Some(schema) = spec.schemas().and_then(|it| it.forms.get(form)) else { return Ok(None) };
    let mut members = Vec::new();
    for (name, value) in results {
        let field = schema.fields().iter().find(|it| it.name == *name);
        let text = match (&value.value, field) {
            (Some(Value::Str(text)), Some(field)) if !field.rule.is_textual() && Data::parse(text).is_some() => {
                text.into()
            }
            (Some(Value::Str(text)), Some(field))
                if field.is_required && matches!(field.rule.kind, RuleKind::Text { .. }) && text.trim().is_empty() =>
            {
                return Err(refusal(Mismatch::new("must not be blank").inside(name), true));
            }
            _ => wire::text_of(value).ok_or_else(|| refusal(Mismatch::new("must be finite").inside(name), true))?,
        };
        members.push(format!("{}:{text}", quoted(name)));
    }
    let text = format!("{{{}}}", members.join(","));
    let given = crate::value::of(Value::JsonObj(text.clone()));
    let stored = wire::read((schema, &schema.root), &given, None, Strictness::Strict, version);
    stored.and_then(|it| it.map_or_else(|| wire::value_of(&text, None), Ok)).map(Some).map_err(|it| refusal(it, true))
}

/// Returns the result of a task in its stored encoding. `schemas` are those of the run's version, and `present` those
/// of the TaskDef, whose enums may have more members by now (03/E-2460).
///
/// # Errors
/// The message for the failed attempt.
pub fn task_result(
    schemas: (Option<&Schemas>, Option<&Schemas>),
    task_def: &str,
    output: VariableValue,
    declared: (Option<&pb::ReturnType>, &dyn StructDefs),
    version: MachineVersion,
) -> Result<VariableValue, String> {
    let mut stored = read_task_result(schemas, task_def, output, declared, version)?;
    masked_fields::apply_to_task(schemas, (task_def, masked_fields::RESULT), &mut stored, version);
    Ok(stored)
}

fn read_task_result(
    (schemas, present): (Option<&Schemas>, Option<&Schemas>),
    task_def: &str,
    output: VariableValue,
    (return_type, defs): (Option<&pb::ReturnType>, &dyn StructDefs),
    version: MachineVersion,
) -> Result<VariableValue, String> {
    let Some(expected) = schemas.and_then(|it| it.task_results.get(task_def)) else { return Ok(output) };
    // A result with required type notes is not checked. Its worker has already read the value back with these notes,
    // which may say more than the annotation (03/E-2202).
    if !expected.is_external && type_notes::are_required(&output) {
        return Ok(output);
    }
    let declared = return_type.and_then(types::of_result).map(|it| (it, defs));
    let strictness = if expected.is_external { Strictness::Strict } else { Strictness::Python };
    let read = |schema: &Schema| wire::read((schema, &schema.root), &output, declared, strictness, version);
    let present = present.and_then(|schemas| schemas.result.as_ref());
    let may_grow = version.is_at_least(REPAIR_OPTIONS) && !expected.is_external;
    let is_known_now = || may_grow && present.is_some_and(|schema| read(schema).is_ok());
    match read(&expected.schema) {
        Ok(stored) => Ok(stored.unwrap_or(output)),
        Err(mismatch) if mismatch.is_unknown_choice && is_known_now() => Ok(output),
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
    match schema.map_or_else(of_task, |it| wire::result_of(&it.root, &output).or_else(of_structs)) {
        Some(converted) => type_notes::attach(converted, output.type_notes),
        None => output,
    }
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
