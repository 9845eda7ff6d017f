//! Checks the content of an event when it arrives, and again when a node claims it.

use std::sync::Arc;

use super::refusal;
use crate::{
    MachineVersion, Rejection,
    pb::{VariableValue, variable_value::Value},
    schema::{
        ignored_fields,
        reader::{Mismatch, Strictness},
        rule::Schema,
        sender::Sender,
        wire::{self, DeclaredType},
    },
    spec::CompiledWfSpec,
    state::Definitions,
    version::{DEFAULTS_AT_CLAIM, IGNORED_FIELDS, STRICT_SCHEMAS},
};

/// Start of the name of the event that carries a request (03/E-1164).
const REQUEST_PREFIX: &str = "request-";

/// Returns the content of an event that a run of one of these versions will get. The content must fit at least one
/// version. It is converted to its stored encoding only if all versions have the same schema for it.
///
/// # Errors
/// As [`super::inputs`], for the first version.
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
    if let Some(sender) = &sender {
        check_texts(sender, &receivers, name, &content, version)?;
    }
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

/// Refuses an event with a text that only Python may send, unless one of its receivers takes that text.
fn check_texts(
    sender: &Sender,
    receivers: &[&Arc<CompiledWfSpec>],
    name: &str,
    content: &VariableValue,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let mut schemas: Vec<&Schema> = receivers.iter().filter_map(|spec| event_schema(spec, name)).collect();
    schemas.dedup_by_key(|schema| schema.digest);
    let mut refusal = None;
    for schema in schemas {
        match sender.check_texts((schema, &schema.root), content, version) {
            Ok(()) => return Ok(()),
            Err(mismatch) => refusal = refusal.or(Some(mismatch)),
        }
    }
    refusal.map_or(Ok(()), |mismatch| Err(event_refusal(name, mismatch)))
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
    crate::value::type_notes::require_validation(&mut content, version);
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
