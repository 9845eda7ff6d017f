//! Checks values at each place where they enter a run (03/E-1241 to E-1250).
//!
//! Without a schema, each function returns its value as it is. The callers apply the contract's type checks afterwards.
//! A *job* in this file is a task that a client runs on its own, as the only step of a generated workflow.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Schemas,
    data::{Content, Data, quoted},
    files, ignored_fields, masked_fields,
    reader::{Mismatch, MismatchStep, Strictness},
    rule::{Rule, RuleKind, Schema},
    sender::Sender,
    unknown_fields::IsDeclared,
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
        BASE64_FILES, DEFAULTS_AT_CLAIM, IGNORED_FIELDS, JOB_DEFAULTS, JOB_RESULTS, REPAIR_OPTIONS,
        REQUIRED_INPUT_DEFAULTS, STRICT_SCHEMAS, STRUCT_RESULTS_AS_JSON, UNIFORM_ENCODINGS,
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

/// Returns a value in its stored encoding, by the rules of its schema and of its sender (03/E-6301).
fn admit(
    rule: (&Schema, &Rule),
    mut value: VariableValue,
    declared: DeclaredType<'_>,
    is_declared: IsDeclared<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Mismatch> {
    if let Some(sender) = Sender::take(&mut value, version) {
        sender.rename_without_loss(rule, &mut value)?;
        sender.refuse_typos(rule, &value, is_declared)?;
        sender.refuse_special_floats(rule, &value, version)?;
        sender.note_files(rule, &mut value, version);
    }
    Ok(wire::read(rule, &value, declared, Strictness::Strict, version)?.unwrap_or(value))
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
    let schemas = spec.input_schemas(version).or_else(|| definitions.task_schemas(tenant, task_of_jobs(spec)?));
    let Some(schema) = schemas.and_then(|it| it.inputs.as_ref()) else { return Ok(without_senders(values, version)) };
    let defs = definitions.of(tenant);
    let is_declared = |name: &str| {
        let versions = definitions.versions_of(tenant, &spec.id.name);
        versions.filter_map(|spec| spec.input_schemas(version)?.inputs.as_ref()).any(|inputs| inputs.declares(name))
    };
    for field in schema.fields() {
        let Some(declared) = spec.variable_types.get(&field.name) else { continue };
        let mut aliases = field.aliases.iter().filter(|path| path.len() == 1).filter_map(|path| path[0].as_str());
        let Some(value) = values.remove(&field.name).or_else(|| aliases.find_map(|it| values.remove(it))) else {
            continue;
        };
        let mut value = match stands_for_default(&value, field.is_required) || is_without_deps(spec, &value) {
            true => value,
            false => admit((schema, &field.rule), value, Some((declared, &defs)), &is_declared, version)
                .map_err(|mismatch| refusal(mismatch.inside(&field.name), !declared.masked))?,
        };
        if let Some(schemas) = schemas.filter(|schemas| schemas.masked_fields.has(&field.name, version)) {
            schemas.masked_fields.apply(&field.name, &mut value, version);
            crate::value::mask::refuse_mask(&field.name, &value, false).map_err(Rejection::invalid)?;
        }
        values.insert(field.name.clone(), widened(value, &field.rule, version));
    }
    with_defaults(spec, without_senders(values, version), definitions, tenant, version)
}

/// Returns whether an input of an agent is its default, which a rerun sends again. Its conversation may have the rest.
fn is_without_deps(spec: &CompiledWfSpec, value: &VariableValue) -> bool {
    matches!(&value.value, Some(Value::JsonObj(text)) if text == "{}")
        && spec.thread(crate::extensions::INPUT_SCHEMAS).is_some()
}

fn without_senders(mut values: Values, version: MachineVersion) -> Values {
    for value in values.values_mut() {
        Sender::take(value, version);
    }
    values
}

/// Returns the fields of accepted inputs that the run ignores, for the response to their sender (03/E-6304).
pub fn unknown_inputs(
    spec: &CompiledWfSpec,
    values: &Values,
    definitions: &Definitions,
    tenant: &str,
    version: MachineVersion,
) -> Vec<String> {
    let of_input = |name: &str, value: &VariableValue| {
        let schemas = spec.input_schemas(version).or_else(|| definitions.task_schemas(tenant, task_of_jobs(spec)?))?;
        let rule = schemas.inputs.as_ref()?.rule_of(name)?;
        let paths = Sender::of(value, version)?.unknown_fields(rule, value, &|_| true).ok()?;
        Some(paths.iter().map(|path| format!("{name}{path}")).collect::<Vec<_>>())
    };
    let noted = values.iter().filter(|(_, value)| !value.type_notes.is_empty());
    noted.filter_map(|(name, value)| of_input(name, value)).flatten().collect()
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
    let rule = spec.input_schemas(version).and_then(|schemas| {
        schemas
            .inputs
            .as_ref()
            .and_then(|it| it.rule_of(name))
            .or_else(|| schemas.variables.get(name).map(|it| (it, &it.root)))
    });
    let Some(rule) = rule else {
        Sender::take(&mut value, version);
        return Ok(value);
    };
    let stored = admit(rule, value, declared, &|_| false, version);
    stored.map(|it| widened(it, rule.1, version)).map_err(|mismatch| refusal(mismatch.inside(name), false))
}

/// Returns the content of an event that a run of one of these versions will get. The content must fit at least one
/// version. It is converted to its stored encoding only if all versions have the same schema for it.
///
/// # Errors
/// As [`inputs`], for the first version.
pub fn event<'a>(
    receivers: impl Iterator<Item = &'a Arc<CompiledWfSpec>>,
    name: &str,
    mut content: VariableValue,
    declared: DeclaredType<'_>,
    delivery: EventDelivery<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Rejection> {
    let receivers: Vec<_> = receivers.collect();
    let sender = Sender::take(&mut content, version);
    let unknown_fields = match &sender {
        Some(sender) => adapt_event(sender, &receivers, name, &mut content, delivery)?,
        None => Vec::new(),
    };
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
    if let Some(sender) = sender.filter(|_| receivers.iter().any(|spec| event_schema(spec, name).is_some())) {
        let has_files = receivers.iter().filter_map(|spec| event_schema(spec, name)).any(|schema| schema.has_files);
        sender.leave_in(&mut stored, &unknown_fields, has_files || !delivery.has_run);
    }
    Ok(stored)
}

/// What is known about the delivery of an event when it arrives.
#[derive(Clone, Copy)]
pub struct EventDelivery<'a> {
    /// Whether its run exists, so that the only receiver is that run's version.
    pub has_run: bool,
    /// The definitions, among which are all versions that take the event.
    pub definitions: &'a Definitions,
    /// The tenant of the event.
    pub tenant: &'a str,
}

fn event_schema<'a>(spec: &'a CompiledWfSpec, name: &str) -> Option<&'a Schema> {
    spec.schemas()?.events.get(name)
}

fn event_refusal(name: &str, mismatch: Mismatch) -> Rejection {
    // A request has its content in a field named `content`, so the path already begins with that name.
    let has_name = name.starts_with(REQUEST_PREFIX) && mismatch.is_inside("content");
    refusal(if has_name { mismatch } else { mismatch.inside("content") }, false)
}

/// Applies the rules of its sender to an event that arrives, and returns the fields that no receiver knows.
///
/// Without a run, the version that will claim the event is unknown. So fields are renamed only if all receivers
/// agree, and a field that they would drop is no error.
fn adapt_event(
    sender: &Sender,
    receivers: &[&Arc<CompiledWfSpec>],
    name: &str,
    content: &mut VariableValue,
    delivery: EventDelivery<'_>,
) -> Result<Vec<String>, Rejection> {
    let schemas: Option<Vec<&Schema>> = receivers.iter().map(|spec| event_schema(spec, name)).collect();
    let Some(schemas) = schemas.filter(|schemas| !schemas.is_empty()) else { return Ok(Vec::new()) };
    let newest = (schemas[0], &schemas[0].root);
    if delivery.has_run {
        sender.rename_without_loss(newest, content).map_err(|mismatch| event_refusal(name, mismatch))?;
    } else if schemas.iter().all(|schema| schema.digest == newest.0.digest) {
        sender.rename(newest, content);
    }
    let is_declared = |field: &str| {
        let versions = delivery.definitions.event_receivers(delivery.tenant, name);
        versions.filter_map(|spec| event_schema(spec, name)).any(|schema| schema.declares(field))
    };
    let paths = sender.unknown_fields(newest, content, &is_declared).map_err(|it| event_refusal(name, it))?;
    let is_known =
        |path: &String| schemas[1..].iter().any(|it| path.rsplit('.').next().is_some_and(|last| it.declares(last)));
    Ok(paths.iter().filter(|path| !is_known(path)).map(|path| format!("content{path}")).collect())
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
        match schemas.iter_mut().find(|known| known.digest == schema.digest) {
            // The event may reach a run of either version.
            Some(known) if !schema.checks_special_floats => *known = schema,
            Some(_) => {}
            None => schemas.push(schema),
        }
    }
    let fits =
        |schema: &&&Schema| wire::read((schema, &schema.root), &content, None, Strictness::Strict, version).is_ok();
    match (schemas.first(), if schemas.len() > 1 { schemas.iter().find(fits) } else { None }) {
        (_, Some(schema)) if wire::has_long_number(schema, &content, version) => {
            Err(refusal(Mismatch::long_number().inside("content"), false))
        }
        (Some(schema), None) => {
            let stored = if version.is_at_least(DEFAULTS_AT_CLAIM) {
                wire::read_without_defaults((schema, &schema.root), &content, declared, version)
            } else {
                wire::read((schema, &schema.root), &content, declared, Strictness::Strict, version)
            };
            stored.map(|stored| stored.unwrap_or(content)).map_err(|mismatch| event_refusal(name, mismatch))
        }
        _ => Ok(content),
    }
}

/// An event as the node that has claimed it reads it.
pub struct ClaimedEvent {
    /// Its content.
    pub content: VariableValue,
    /// The paths of the values that the run loses (03/E-6315).
    pub ignored_fields: Vec<String>,
}

/// Converts an event for the node that has claimed it. That happens again here, because it may have been sent before
/// the version of its run was known. If it does not fit, the workflow's own reader reports that. `versions` are all
/// those of the workflow.
pub fn claimed_event<'a>(
    spec: &CompiledWfSpec,
    name: &str,
    mut content: VariableValue,
    versions: impl Iterator<Item = &'a Arc<CompiledWfSpec>>,
    version: MachineVersion,
) -> ClaimedEvent {
    let sender = Sender::take(&mut content, version).unwrap_or_default();
    let Some(schema) = event_schema(spec, name) else { return ClaimedEvent { content, ignored_fields: Vec::new() } };
    let rule = (schema, &schema.root);
    sender.rename(rule, &mut content);
    let mut paths = Vec::new();
    if version.is_at_least(IGNORED_FIELDS) {
        let mut writers: Vec<&Schema> = sender.classes_known_to(schema).into_iter().collect();
        for other in versions.filter_map(|spec| event_schema(spec, name)) {
            if other.digest != schema.digest && writers.iter().all(|known| known.digest != other.digest) {
                writers.push(other);
            }
        }
        paths = ignored_fields::find(rule, &content, &writers);
    }
    // As in a refusal, the path in a request already begins with that name.
    let full_path = |path: &String| match path.strip_prefix(".content.").filter(|_| name.starts_with(REQUEST_PREFIX)) {
        Some(inner) => format!("content.{inner}"),
        None => format!("content{path}"),
    };
    sender.note_files(rule, &mut content, version);
    let content = wire::read(rule, &content, None, Strictness::Strict, version).ok().flatten().unwrap_or(content);
    ClaimedEvent { content, ignored_fields: paths.iter().map(full_path).collect() }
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
        sender.note_files(rule, &mut given, version);
    }
    let mut stored = read_task_result(schemas, task_def, given, declared, ResultOrigin::Rescue, version)?;
    masked_fields::apply_to_task(schemas, (task_def, masked_fields::RESULT), &mut stored, version);
    Ok(stored)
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
