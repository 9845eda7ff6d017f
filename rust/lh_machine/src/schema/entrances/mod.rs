//! Checks values at each place where they enter a run (03/E-1241 to E-1250).
//!
//! Without a schema, each function returns its value as it is. The callers apply the contract's type checks afterwards.
//! This file has inputs, corrections and answers. A *job* is a task that a client runs on its own, as the only
//! step of a generated workflow.

mod events;
mod results;

use std::collections::BTreeMap;

pub use self::{
    events::{ClaimedEvent, EventDelivery, claimed_event, event},
    results::{exact_job_result, job_schemas, run_result, supplied_result, task_result},
};
use super::{
    data::{Data, quoted},
    masked_fields,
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
    value::{type_notes, types::var_def_type},
    version::{JOB_DEFAULTS, REQUIRED_INPUT_DEFAULTS, STRICT_SCHEMAS, UNIFORM_ENCODINGS},
};

/// Start of the name of a job's workflow. `JOB_VARIABLE` is a variable that only such workflows have (09/PY-60).
const JOB_PREFIX: &str = "task-";
pub(crate) const JOB_VARIABLE: &str = "delay-seconds";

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
        if rule.0.refuses_losses {
            sender.rename_without_loss(rule, &mut value)?;
        } else {
            sender.rename(rule, &mut value);
        }
        sender.refuse_typos(rule, &value, is_declared)?;
        sender.refuse_special_floats(rule, &value, version)?;
        sender.check_texts(rule, &value, version)?;
        sender.note_files(rule, &mut value, version);
    }
    Ok(wire::read(rule, &value, declared, Strictness::Strict, version)?.unwrap_or(value))
}

/// Returns the name of the task whose jobs are the runs of a workflow, if any.
pub(crate) fn task_of_jobs(spec: &CompiledWfSpec) -> Option<&str> {
    spec.id.name.strip_prefix(JOB_PREFIX).filter(|_| spec.variable_types.contains_key(JOB_VARIABLE))
}

/// Returns whether a workflow or an agent is Python code, which passes objects that it has already accepted.
fn passes_objects(spec: &CompiledWfSpec) -> bool {
    spec.has_python_rules || spec.thread(crate::extensions::INPUT_SCHEMAS).is_some()
}

/// Returns whether the call of a task is a step of the task's own application, and so no entrance (03/E-8050).
pub(crate) fn is_own_task(caller: &CompiledWfSpec, task_def: &str) -> bool {
    let is_external = caller.schemas().is_some_and(|it| it.external_tasks.contains(task_def));
    passes_objects(caller) && !is_external && task_of_jobs(caller).is_none()
}

/// Keeps the worker of a run from applying validators to inputs that come from its own application (03/E-8050).
pub(crate) fn note_own_inputs(
    caller: &CompiledWfSpec,
    spec: &CompiledWfSpec,
    values: &mut Values,
    version: MachineVersion,
) {
    let Some(validated) = spec.schemas().map(|it| &it.validated_inputs).filter(|it| !it.is_empty()) else { return };
    if passes_objects(caller) && !caller.schemas().is_some_and(|it| it.external_children.contains(&spec.id.name)) {
        for (_, value) in values.iter_mut().filter(|(name, _)| validated.contains(name)) {
            type_notes::skip_annotated_validators(value, version);
        }
    }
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
/// a Python call checks no types either (03/E-1355). The result of a validator need not keep the bounds before it.
///
/// # Errors
/// As [`inputs`], for a broken bound or pattern.
pub fn require_bounds(spec: &CompiledWfSpec, values: &Values, version: MachineVersion) -> Result<(), Rejection> {
    let Some((schemas, schema)) = spec.schemas().and_then(|it| Some((it, it.inputs.as_ref()?))) else { return Ok(()) };
    for field in schema.fields().iter().filter(|field| !schemas.validated_inputs.contains(&field.name)) {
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
