//! Computes the version of a WfSpec: frozen variables, breaking changes and the next number (section 11).
//!
//! *Frozen* is the contract's word here, and is unrelated to the frozen code of Python workflows. A variable is frozen
//! once a version has it as public or as a required input. Later versions must then keep its type.

use std::collections::{BTreeMap, BTreeSet};

use pb::type_definition::DefinedType;
use prost::Message;

use super::thread::{self, Output};
use super::view::{WfSpecView, declarations};
use super::{DefinitionLookup, Reason};
use crate::{extensions, pb, schema::entrances::JOB_VARIABLE, value};

/// Returns the frozen variables of `spec` as the successor of `latest` (V-6), ordered by name.
///
/// # Errors
/// A variable that is frozen in `latest` is declared with another type.
pub(super) fn frozen(spec: &pb::WfSpec, latest: Option<&pb::WfSpec>) -> Result<Vec<pb::ThreadVarDef>, Reason> {
    let mut frozen: Vec<pb::ThreadVarDef> = public(spec).chain(required(spec)).cloned().collect();
    let mut types: BTreeMap<&str, Vec<pb::TypeDefinition>> = BTreeMap::new();
    for (_, variable) in spec.thread_specs.values().flat_map(declarations) {
        types.entry(&variable.name).or_default().push(value::types::var_def_type(variable));
    }
    let stored = latest.into_iter().flat_map(|latest| &latest.frozen_variables);
    let is_of_jobs = latest.and_then(|latest| latest.id.as_ref()).is_some_and(|id| id.name.starts_with("task-"));
    for before in stored {
        let Some(variable) = &before.var_def else { continue };
        let expected = value::types::var_def_type(variable);
        let Some(declared) = types.get(variable.name.as_str()) else {
            frozen.push(before.clone());
            continue;
        };
        // A Python workflow may add and remove masks (02/V-6), and change between `int` and `float` (E-1312).
        let is_kept = |other: &pb::TypeDefinition| {
            let masked = if extensions::is_resumable(spec) { expected.masked } else { other.masked };
            is_equal_except_version(&pb::TypeDefinition { masked, ..other.clone() }, &expected)
                || (extensions::is_resumable(spec) || is_of_jobs) && are_numbers(other, &expected)
        };
        // A Python workflow or a job (the run of a single task) may change a type, because our deployments check
        // whether anything still needs the old type (02/E-2441).
        let may_retype = extensions::is_resumable(spec) || is_of_jobs && types.contains_key(JOB_VARIABLE);
        if !declared.iter().any(is_kept) && !may_retype {
            let name = &variable.name;
            return Err(format!("frozen Variable {name} must be of type {}", value::types::name(&expected)));
        }
    }
    frozen.sort_by_cached_key(|declaration| (name_of(declaration).to_owned(), declaration.encode_to_vec()));
    frozen.dedup_by(|one, other| super::same(one, other));
    Ok(frozen)
}

/// Returns whether the change can break programs and clients that use `latest` (V-3, V-4).
pub(super) fn is_breaking(spec: &pb::WfSpec, latest: &pb::WfSpec, definitions: &dyn DefinitionLookup) -> bool {
    let encoded = |declaration: &pb::ThreadVarDef| declaration.encode_to_vec();
    let sets = |spec| -> (BTreeSet<Vec<u8>>, BTreeSet<Vec<u8>>) {
        (public(spec).map(encoded).collect(), required(spec).map(encoded).collect())
    };
    sets(spec) != sets(latest) || !output(spec, definitions).agrees_with(&output(latest, definitions))
}

/// Returns the id of the version that follows `latest` (V-1).
pub(super) fn next(name: &str, latest: Option<&pb::WfSpec>, is_breaking: bool) -> pb::WfSpecId {
    let id = latest.map(|latest| latest.id.clone().unwrap_or_default());
    let (major_version, revision) = match id {
        None => (0, 0),
        Some(id) if is_breaking => (id.major_version + 1, 0),
        Some(id) => (id.major_version, id.revision + 1),
    };
    pb::WfSpecId { name: name.to_owned(), major_version, revision }
}

/// Returns the `PUBLIC_VAR`s of all threads.
fn public(spec: &pb::WfSpec) -> impl Iterator<Item = &pb::ThreadVarDef> {
    let all = spec.thread_specs.values().flat_map(|thread| &thread.variable_defs);
    all.filter(|declaration| declaration.access_level() == pb::WfRunVariableAccessLevel::PublicVar)
}

/// Returns the required variables of the entrypoint thread.
fn required(spec: &pb::WfSpec) -> impl Iterator<Item = &pb::ThreadVarDef> {
    let entrypoint = spec.thread_specs.get(&spec.entrypoint_thread_name);
    entrypoint.into_iter().flat_map(|thread| &thread.variable_defs).filter(|declaration| declaration.required)
}

/// Returns the output of the entrypoint thread. It is unknown if a definition that the thread uses has been deleted.
fn output(spec: &pb::WfSpec, definitions: &dyn DefinitionLookup) -> Output {
    let Some(entrypoint) = spec.thread_specs.get(&spec.entrypoint_thread_name) else { return Output::Void };
    let view = WfSpecView::new(&spec.thread_specs, definitions);
    thread::output(&view.thread(&spec.entrypoint_thread_name, entrypoint)).unwrap_or(Output::Unknown)
}

/// Returns whether both types are numbers, or the same arrays or maps of numbers.
fn are_numbers(left: &pb::TypeDefinition, right: &pb::TypeDefinition) -> bool {
    let numbers = [pb::VariableType::Int as i32, pb::VariableType::Double as i32];
    let inner = match (&left.defined_type, &right.defined_type) {
        (Some(DefinedType::PrimitiveType(left)), Some(DefinedType::PrimitiveType(right))) => {
            return numbers.contains(left) && numbers.contains(right);
        }
        (Some(DefinedType::InlineArrayDef(left)), Some(DefinedType::InlineArrayDef(right))) => {
            left.array_type.as_deref().zip(right.array_type.as_deref())
        }
        (Some(DefinedType::InlineMapDef(left)), Some(DefinedType::InlineMapDef(right)))
            if left.key_type == right.key_type =>
        {
            left.value_type.as_deref().zip(right.value_type.as_deref())
        }
        _ => None,
    };
    inner.is_some_and(|(left, right)| are_numbers(left, right))
}

fn name_of(declaration: &pb::ThreadVarDef) -> &str {
    declaration.var_def.as_ref().map_or("", |variable| variable.name.as_str())
}

/// Compares types (T-6) without StructDef versions. A repeated put whose variable refers to the latest version (`-1`)
/// of a StructDef must not fail when that StructDef has a new version. It counts as a breaking change instead, by V-4
/// (V-6).
fn is_equal_except_version(left: &pb::TypeDefinition, right: &pb::TypeDefinition) -> bool {
    value::types::equal(&without_versions(left.clone()), &without_versions(right.clone()))
}

fn without_versions(mut definition: pb::TypeDefinition) -> pb::TypeDefinition {
    match &mut definition.defined_type {
        Some(DefinedType::StructDefId(id)) => id.version = 0,
        Some(DefinedType::InlineArrayDef(array)) => clear_inner(&mut array.array_type),
        Some(DefinedType::InlineMapDef(map)) => {
            clear_inner(&mut map.key_type);
            clear_inner(&mut map.value_type);
        }
        Some(DefinedType::InlineStructDef(schema)) => {
            let fields: BTreeMap<_, _> = std::mem::take(&mut schema.fields);
            schema.fields = fields
                .into_iter()
                .map(|(name, field)| {
                    let field_type = field.field_type.map(without_versions);
                    (name, pb::StructFieldDef { field_type, ..field })
                })
                .collect();
        }
        Some(DefinedType::PrimitiveType(_)) | None => {}
    }
    definition
}

fn clear_inner(inner: &mut Option<Box<pb::TypeDefinition>>) {
    *inner = inner.take().map(|boxed| Box::new(without_versions(*boxed)));
}
