//! Limits the size and nesting of values, so that a loop that doubles a string cannot exhaust a server.

use std::cell::Cell;

use prost::Message;

use crate::{
    MachineVersion,
    pb::{self, TypeDefinition, VariableValue, WfRunId, variable_value::Value},
    state::RECORD_BYTES_MAX,
    version::LARGE_VALUES,
};

use super::{
    VarSubError,
    types::{self, TypeKind},
};

/// Maximum size of one value in bytes, serialised (SIZ-1): a message with it still has space for other data.
pub const VALUE_BYTES_MAX: usize = 3 << 20;

/// Maximum size of an object that clients receive as a whole, in bytes. Published clients accept responses of 4 MiB;
/// the rest is for ids and names around the object.
pub const MESSAGE_BYTES_MAX: usize = (4 << 20) - (64 << 10);

/// Maximum nesting of protobuf messages in one value. Decoders (ours and the clients') stop at 100, and records,
/// commands and responses add up to 15 levels around a value.
pub const VALUE_MESSAGES_MAX: usize = 80;

/// Maximum number of ids in a `WfRunId` that is parsed from text.
pub const RUN_ID_PARTS_MAX: usize = 32;

thread_local! {
    /// The maximum size of a value in the batch that this thread applies.
    static BYTES_MAX: Cell<usize> = const { Cell::new(VALUE_BYTES_MAX) };
}

/// Sets the maximum size of values to that of a machine version. [`crate::apply()`] does so before each command,
/// because values are computed in many places that have no other data of the batch.
pub fn select_limit(machine_version: MachineVersion) {
    BYTES_MAX.set(if machine_version.is_at_least(LARGE_VALUES) { VALUE_BYTES_MAX } else { RECORD_BYTES_MAX });
}

/// Returns the maximum size of a value, in bytes. Before machine version 8, it was [`RECORD_BYTES_MAX`].
pub fn bytes_max() -> usize {
    BYTES_MAX.get()
}

/// Checks the size of a value that has a name.
///
/// # Errors
/// The message, with the name, the size and the limit.
pub fn check_named(name: impl std::fmt::Display, value: &VariableValue) -> Result<(), String> {
    let bytes = value.encoded_len();
    if bytes <= bytes_max() { Ok(()) } else { Err(excess(name, bytes)) }
}

fn excess(name: impl std::fmt::Display, bytes: usize) -> String {
    format!("{name} has {bytes} bytes; a value can have {}.", bytes_max())
}

/// Rejects a value of this many bytes before it is built.
///
/// # Errors
/// An error whose message contains `RESOURCE_EXHAUSTED` (SIZ-2). Callers prepend the name of the value.
pub fn check_bytes(bytes: usize) -> Result<(), VarSubError> {
    if bytes <= bytes_max() {
        return Ok(());
    }
    Err(VarSubError::new(match bytes_max() {
        RECORD_BYTES_MAX => {
            format!("RESOURCE_EXHAUSTED: a value of {bytes} bytes is larger than {RECORD_BYTES_MAX} bytes")
        }
        _ => format!("RESOURCE_EXHAUSTED: {}", excess("the value", bytes)),
    }))
}

/// Checks the size and the nesting of a finished value.
///
/// # Errors
/// `RESOURCE_EXHAUSTED` for the size, an ordinary error for the nesting.
pub fn check_value(value: &VariableValue) -> Result<(), VarSubError> {
    check_messages(value)?;
    check_bytes(value.encoded_len())
}

/// Checks that clients can decode the value.
///
/// # Errors
/// More than [`VALUE_MESSAGES_MAX`] messages are nested.
pub fn check_messages(value: &VariableValue) -> Result<(), VarSubError> {
    if value_fits(value, VALUE_MESSAGES_MAX) {
        return Ok(());
    }
    Err(VarSubError::new(format!("the value is nested too deep (more than {VALUE_MESSAGES_MAX} messages)")))
}

/// Returns whether the value needs at most `capacity` nested messages. It stops descending when the capacity is used
/// up.
fn value_fits(value: &VariableValue, capacity: usize) -> bool {
    let Some(inner_capacity) = capacity.checked_sub(2) else { return false };
    match &value.value {
        Some(Value::Array(array)) => {
            array.element_type.as_ref().is_none_or(|def| type_fits(def, inner_capacity))
                && array.items.iter().all(|item| value_fits(item, inner_capacity))
        }
        Some(Value::Map(map)) => map_fits(map, inner_capacity),
        Some(Value::Struct(structure)) => {
            // Each field is inside four messages: Struct, InlineStruct, the map's entry and StructField.
            let Some(field_capacity) = capacity.checked_sub(5) else { return false };
            structure
                .r#struct
                .iter()
                .flat_map(|inline| inline.fields.values())
                .all(|field| field.value.as_ref().is_none_or(|value| value_fits(value, field_capacity)))
        }
        Some(Value::WfRunId(id)) => run_id_fits(id, inner_capacity),
        _ => true,
    }
}

fn map_fits(map: &pb::Map, capacity: usize) -> bool {
    let Some(entry_capacity) = capacity.checked_sub(1) else { return false };
    let inner_types = map.map_type.iter().flat_map(|def| [&def.key_type, &def.value_type]).flatten();
    inner_types.into_iter().all(|def| type_fits(def, entry_capacity))
        && map.entries.iter().all(|entry| {
            [&entry.key, &entry.value].into_iter().flatten().all(|value| value_fits(value, entry_capacity))
        })
}

fn type_fits(def: &TypeDefinition, capacity: usize) -> bool {
    let Some(inner_capacity) = capacity.checked_sub(2) else { return false };
    match types::kind(def) {
        TypeKind::Primitive(_) | TypeKind::Struct(_) => true,
        TypeKind::Array(element) => element.is_none_or(|element| type_fits(element, inner_capacity)),
        TypeKind::Map(key, value) => [key, value].into_iter().flatten().all(|inner| type_fits(inner, inner_capacity)),
        TypeKind::InlineStruct(schema) => inner_capacity.checked_sub(2).is_some_and(|field_capacity| {
            schema
                .fields
                .values()
                .filter_map(|field| field.field_type.as_ref())
                .all(|def| type_fits(def, field_capacity))
        }),
    }
}

fn run_id_fits(id: &WfRunId, capacity: usize) -> bool {
    let mut parts = 1;
    let mut parent = &id.parent_wf_run_id;
    while let Some(id) = parent {
        parts += 1;
        parent = &id.parent_wf_run_id;
    }
    parts <= capacity.min(RUN_ID_PARTS_MAX)
}
