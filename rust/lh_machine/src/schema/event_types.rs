//! Decides which of the contract's types the content of an event must have (05/E-6402).
//!
//! All workflows of a tenant that receive an event share its ExternalEventDef, and thus the type that one of them has
//! registered. A version of a Python workflow may list its own types instead.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value as Json;

use crate::{
    MachineVersion,
    pb::{TypeDefinition, VariableType},
    spec::CompiledWfSpec,
    value::types,
    version::OWN_EVENT_TYPES,
};

/// The types that a version gives to its events, by their names. An event that is not listed has no type.
pub(super) type OwnEventTypes = BTreeMap<String, TypeDefinition>;

/// Reads the part `event_types` of a version's schemas. Returns `None` if the version uses the shared types.
pub(super) fn parse(json: &Json) -> Option<OwnEventTypes> {
    let parse_entry = |(name, type_name): (&String, &Json)| {
        Some((name.clone(), types::primitive(VariableType::from_str_name(type_name.as_str()?)?)))
    };
    Some(json.as_object()?.iter().filter_map(parse_entry).collect())
}

fn own_types(spec: &CompiledWfSpec, version: MachineVersion) -> Option<&OwnEventTypes> {
    spec.schemas()?.event_types.as_ref().filter(|_| version.is_at_least(OWN_EVENT_TYPES))
}

/// Returns the type of an event for a run of this version. `shared` is the type of its definition.
pub fn for_run<'a>(
    spec: &'a CompiledWfSpec,
    name: &str,
    shared: Option<&'a TypeDefinition>,
    version: MachineVersion,
) -> Option<&'a TypeDefinition> {
    own_types(spec, version).map_or(shared, |own| own.get(name))
}

/// Returns the type of an event that a run of any of the `receivers` may get. The `shared` type is dropped if one of
/// them disagrees with it, unless another one has nothing else to check the content.
pub fn for_any_run<'a, 'b>(
    receivers: impl Iterator<Item = &'b Arc<CompiledWfSpec>>,
    name: &str,
    shared: Option<&'a TypeDefinition>,
    version: MachineVersion,
) -> Option<&'a TypeDefinition> {
    let shared = shared?;
    let mut is_disputed = false;
    for spec in receivers {
        match own_types(spec, version) {
            Some(own) => is_disputed |= own.get(name).is_none_or(|it| it.defined_type != shared.defined_type),
            None if spec.schemas().is_some_and(|it| it.events.contains_key(name)) => {}
            None => return Some(shared),
        }
    }
    (!is_disputed).then_some(shared)
}
