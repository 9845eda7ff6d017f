//! Carries the *type notes* of a value: what its JSON has lost, such as a time zone (03/E-2200 to E-2206).
//!
//! Python writes and reads them (`python/littlehorse/_values/notes/`). They are one byte that says how much depends on
//! them, followed by lines of JSON. Only the outermost value has notes, and they hold for each of its encodings.

use std::cell::Cell;

use serde_json::Value as Json;

use crate::{
    MachineVersion,
    pb::VariableValue,
    version::{ARGUMENT_BINDINGS, EXCLUSIVE_KEYS, FIELD_MASKS, TYPE_NOTES, VALIDATED_OBJECTS},
};

/// How much depends on the notes of a value, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NotesKind {
    /// They only say which fields of models were not set.
    UnsetFields,
    /// A worker that ignores them reads what it has always read.
    Optional,
    /// A worker that ignores them would misread the value.
    Required,
    /// They are required, and contain a secret.
    Secret,
}

const UNSET_FIELDS: u8 = b'u';
const OPTIONAL: u8 = b'o';
const REQUIRED: u8 = b'r';
const SECRET: u8 = b's';

/// The whole notes of an argument that the call has omitted. Its value is NULL, or only shows the default (04/E-3301).
const OMITTED: &[u8] = b"dnull";

/// The start of the line that tells a worker not to run the validators of some classes again.
const AS_SENT_START: &[u8] = b"{\"as_sent\":";

/// The key under which notes have a secret.
const SECRET_KEY: &str = "secret";

/// The key of a *receipt* in the notes of a result or an exception: what its task has changed in database rows
/// (03/E-2215).
pub const RECEIPT_KEY: &str = "saved";

thread_local! {
    /// Whether the batch that this thread applies keeps notes.
    static ARE_KEPT: Cell<bool> = const { Cell::new(true) };
    /// Whether notes can mask fields in that batch.
    static MASK_FIELDS: Cell<bool> = const { Cell::new(true) };

    /// Whether that batch keeps argument bindings, and the marks of omitted arguments.
    static KEEPS_CALLS: Cell<bool> = const { Cell::new(true) };
    /// Whether values that differ only in their secrets are different data in that batch.
    static COMPARES_SECRETS: Cell<bool> = const { Cell::new(true) };
}

/// Selects the behaviour of a machine version for the commands that this thread applies next, like
/// [`super::select_limit`].
pub fn select_version(machine_version: MachineVersion) {
    ARE_KEPT.set(machine_version.is_at_least(TYPE_NOTES));
    MASK_FIELDS.set(machine_version.is_at_least(FIELD_MASKS));
    KEEPS_CALLS.set(machine_version.is_at_least(ARGUMENT_BINDINGS));
    COMPARES_SECRETS.set(machine_version.is_at_least(EXCLUSIVE_KEYS));
}

/// Returns whether the batch that this thread applies knows masked fields.
pub fn can_mask_fields() -> bool {
    MASK_FIELDS.get()
}

/// Returns whether the version of the batch that this thread applies is at least [`ARGUMENT_BINDINGS`].
pub fn keeps_calls() -> bool {
    KEEPS_CALLS.get()
}

/// Returns whether a value stands for an argument that the call has omitted.
pub fn is_omitted(value: &VariableValue) -> bool {
    value.type_notes == OMITTED && keeps_calls()
}

/// Returns the kind of the notes of a value; `None` if it has none. Unknown kinds are required.
pub fn kind_of(value: &VariableValue) -> Option<NotesKind> {
    let first = value.type_notes.first().filter(|_| ARE_KEPT.get())?;
    Some(match *first {
        UNSET_FIELDS => NotesKind::UnsetFields,
        OPTIONAL => NotesKind::Optional,
        SECRET => NotesKind::Secret,
        _ => NotesKind::Required,
    })
}

/// Returns whether only a worker that reads notes may get a value.
pub fn are_required(value: &VariableValue) -> bool {
    kind_of(value) >= Some(NotesKind::Required)
}

/// Returns whether the notes of a value have a secret. Unlike [`kind_of`], it ignores the machine version of the batch,
/// so reads can use it too.
pub fn have_secret(value: &VariableValue) -> bool {
    value.type_notes.first() == Some(&SECRET)
}

/// Gives notes to another encoding of their value. NULL has none, unless it is an omitted argument.
pub fn attach(mut value: VariableValue, notes: Vec<u8>) -> VariableValue {
    let may_have_notes = value.value.is_some() || notes == OMITTED && keeps_calls();
    value.type_notes = if may_have_notes && ARE_KEPT.get() { notes } else { Vec::new() };
    value
}

/// Converts a value to another encoding, and keeps its notes.
///
/// # Errors
/// That of `convert`.
pub fn carry<E>(
    mut value: VariableValue,
    convert: impl FnOnce(VariableValue) -> Result<VariableValue, E>,
) -> Result<VariableValue, E> {
    let notes = std::mem::take(&mut value.type_notes);
    convert(value).map(|converted| attach(converted, notes))
}

/// Removes the notes that the machine version of the batch does not keep. The value is then as a release of that
/// version would have decoded it.
pub fn accept(mut value: VariableValue) -> VariableValue {
    let notes = std::mem::take(&mut value.type_notes);
    attach(value, notes)
}

/// Returns notes with a further line, which names the fields whose defaults the server has filled in.
pub fn with_unset_fields(notes: &[u8], unset_fields: &Json) -> Vec<u8> {
    let mut extended = if notes.is_empty() { vec![UNSET_FIELDS] } else { [notes, b"\n"].concat() };
    extended.extend(unset_fields.to_string().bytes());
    extended
}

/// Adds a line to the notes of a value, which are at least optional from then on.
pub fn add_optional_line(value: &mut VariableValue, line: &Json) {
    let notes = &mut value.type_notes;
    notes.push(if notes.is_empty() { OPTIONAL } else { b'\n' });
    if notes[0] == UNSET_FIELDS {
        notes[0] = OPTIONAL;
    }
    notes.extend(line.to_string().bytes());
}

/// Adds a line to the notes of a value, which are at least required from then on.
pub fn add_required_line(value: &mut VariableValue, line: &Json) {
    add_optional_line(value, line);
    require(value);
}

/// Makes the notes of a value at least required.
pub fn require(value: &mut VariableValue) {
    if let Some(kind @ (&mut UNSET_FIELDS | &mut OPTIONAL)) = value.type_notes.first_mut() {
        *kind = REQUIRED;
    }
}

/// Adds a line that no worker depends on.
pub fn add_informative_line(value: &mut VariableValue, line: &str) {
    let notes = &mut value.type_notes;
    notes.push(if notes.is_empty() { UNSET_FIELDS } else { b'\n' });
    notes.extend(line.bytes());
}

/// Returns the lines of the notes of a value.
pub fn lines(value: &VariableValue) -> impl Iterator<Item = &[u8]> {
    value.type_notes.get(1..).into_iter().flat_map(|lines| lines.split(|byte| *byte == b'\n'))
}

/// Removes the lines that begin with `start`, and returns the last one.
pub fn take_line(value: &mut VariableValue, start: &[u8]) -> Option<Vec<u8>> {
    let taken = lines(value).filter(|line| line.starts_with(start)).last()?.to_vec();
    let others: Vec<&[u8]> = lines(value).filter(|line| !line.starts_with(start)).collect();
    value.type_notes =
        if others.is_empty() { Vec::new() } else { [&value.type_notes[..1], &others.join(&b'\n')].concat() };
    Some(taken)
}

/// Makes the receiver of a value that comes from outside validate it, whatever its notes say (03/E-7600).
pub fn require_validation(value: &mut VariableValue, version: MachineVersion) {
    if !value.type_notes.is_empty() && version.is_at_least(VALIDATED_OBJECTS) {
        take_line(value, AS_SENT_START);
    }
}

/// Lets the receiver of a value restore the objects of these classes as they were sent (03/E-7600).
pub fn skip_validation(value: &mut VariableValue, classes: &[&String], version: MachineVersion) {
    use crate::pb::variable_value::Value::{Array, JsonArr, JsonObj, Map};
    let may_have_objects = matches!(value.value, Some(JsonObj(_) | JsonArr(_) | Array(_) | Map(_)));
    if may_have_objects && !classes.is_empty() && !is_omitted(value) && version.is_at_least(VALIDATED_OBJECTS) {
        add_informative_line(value, &serde_json::json!({"as_sent": classes}).to_string());
    }
}

/// Lets the receiver of a value skip the validators in its annotation (03/E-8050).
pub fn skip_annotated_validators(value: &mut VariableValue, version: MachineVersion) {
    if value.value.is_some() && !is_omitted(value) && version.is_at_least(VALIDATED_OBJECTS) {
        add_informative_line(value, r#"{"as_sent":["typing.Annotated"]}"#);
    }
}

/// Returns the secrets in the notes of a value.
pub fn secrets_of(value: &VariableValue) -> Vec<Json> {
    let lines = value.type_notes.get(1..).filter(|_| have_secret(value)).unwrap_or_default();
    let first_line = lines.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut pending: Vec<Json> = serde_json::from_slice(first_line).into_iter().collect();
    let mut secrets = Vec::new();
    while let Some(note) = pending.pop() {
        match note {
            Json::Array(items) => pending.extend(items),
            Json::Object(mut members) => {
                secrets.extend(members.remove(SECRET_KEY).filter(|secret| !secret.is_object()));
                pending.extend(members.into_iter().map(|(_, member)| member));
            }
            _ => {}
        }
    }
    secrets
}

/// Returns whether two values have the same secrets. Their JSON cannot tell, because it has stars in their place.
pub fn have_same_secrets(left: &VariableValue, right: &VariableValue) -> bool {
    !COMPARES_SECRETS.get() || secrets_of(left) == secrets_of(right)
}

/// Adds a line to the notes of a value, which are secret from then on.
pub fn add_secret_line(value: &mut VariableValue, line: &Json) {
    let notes = &mut value.type_notes;
    if notes.len() > 1 {
        notes[0] = SECRET;
        notes.push(b'\n');
    } else {
        *notes = vec![SECRET];
    }
    notes.extend(line.to_string().bytes());
}

/// Empties the receipt in the notes of a result, which only workers may read (03/E-3121).
pub fn empty_receipt(value: &mut VariableValue) {
    let Some(line) = value.type_notes.get(1..).and_then(|lines| lines.split(|byte| *byte == b'\n').next()) else {
        return;
    };
    if !line.windows(RECEIPT_KEY.len()).any(|window| window == RECEIPT_KEY.as_bytes()) {
        return;
    }
    let end = 1 + line.len();
    let mut note: Json = serde_json::from_slice(line).unwrap_or_default();
    if let Some(receipt) = note.get_mut(RECEIPT_KEY) {
        *receipt = Json::Null;
    }
    value.type_notes.splice(1..end, note.to_string().into_bytes());
}
