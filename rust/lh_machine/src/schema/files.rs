//! Makes the `bytes` of Pydantic models base64 outside Python (03/E-6302, E-6303).
//!
//! Pydantic reads and writes such a *file* as UTF-8 text, so `b"test"` and `b"\xb5\xeb-"` both have the JSON `"test"`.
//! Only the type note `bytes` says that a text is base64. Python adds it where UTF-8 fails, and this module adds it for
//! other senders and for the results of runs. Python's `values/notes/files.py` reads the line that is written here.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde_json::{Map, Value as Json, json};

use super::{
    data::{Content, Data, quoted},
    place::Place,
    rule::{Rule, Schema},
    wire::{self, WRAPPER},
};
use crate::{
    MachineVersion,
    blobs::name::BlobName,
    pb::{VariableValue, variable_value::Value},
    value::type_notes,
};

/// The note of a text that is base64.
const BYTES_NOTE: &str = "bytes";

/// Shortest line of base64 that is broken into lines, as in PEM. MIME and the command `base64` have longer ones.
const LINE_LENGTH_MIN: usize = 64;

/// Notes the files in a value from outside Python that are base64. Any other text was accepted before machine
/// version 23, and stands for its UTF-8.
///
/// Call it before the value gets its defaults, whose files are UTF-8 text.
pub(super) fn note_base64(rule: (&Schema, &Rule), value: &mut VariableValue, version: MachineVersion) {
    if !rule.0.has_files {
        return;
    }
    // The notes must name the fields and positions that will be stored. The caller's check reports a mismatch.
    if let Ok(Some(stored)) = wire::read_without_defaults(rule, value, None, version) {
        *value = stored;
    }
    convert(rule, value, standard_base64);
}

/// Converts the files that Python has written as UTF-8 text to base64.
pub(super) fn encode_texts(rule: (&Schema, &Rule), value: &mut VariableValue) {
    convert(rule, value, |text| Some(BASE64.encode(text)));
}

/// Returns the base64 of a file that has no note yet; `None` if it stays UTF-8 text.
type Encoder = fn(&str) -> Option<String>;

/// Returns base64 in its standard alphabet and on one line; `None` for any other text.
pub(super) fn standard_base64(text: &str) -> Option<String> {
    let is_broken = text.find(['\r', '\n']).is_some_and(|length| length >= LINE_LENGTH_MIN);
    let characters = text.chars().filter(|character| !(is_broken && matches!(character, '\r' | '\n')));
    let standard = characters.collect::<String>().replace('-', "+").replace('_', "/");
    BASE64.decode(&standard).is_ok().then_some(standard)
}

fn convert((schema, rule): (&Schema, &Rule), value: &mut VariableValue, encode: Encoder) {
    let lines: Vec<Json> = type_notes::lines(value).filter_map(|line| serde_json::from_slice(line).ok()).collect();
    let notes = Notes(lines.iter().map(|line| line.get("hints").unwrap_or(line)).collect());
    let note = convert_value(value, Place::new(schema, [rule]), &notes, rule.is_wrapped, encode);
    if let Some(note) = note.filter(Json::is_object) {
        type_notes::add_required_line(value, &json!({"files": true, "parts": note["parts"]}));
    }
}

/// Rewrites a value in place, and returns the note of its files.
fn convert_value(
    value: &mut VariableValue,
    place: Place<'_>,
    notes: &Notes<'_>,
    is_wrapped: bool,
    encode: Encoder,
) -> Option<Json> {
    let mut parts = Map::new();
    match value.value.as_mut()? {
        Value::JsonObj(text) | Value::JsonArr(text) => {
            let whole = Data::parse(text)?;
            let wrapped = whole.member(WRAPPER).filter(|_| is_wrapped);
            let mut converted = String::with_capacity(text.len());
            let note = convert_data(wrapped.unwrap_or(&whole), place, notes, encode, &mut converted)?;
            *text = if wrapped.is_some() { format!("{{\"{WRAPPER}\":{converted}}}") } else { converted };
            return Some(note);
        }
        Value::Array(array) => {
            for (index, item) in array.items.iter_mut().enumerate() {
                let note = convert_value(item, place.item(index), &notes.of_item(index), false, encode);
                parts.extend(note.map(|note| (index.to_string(), note)));
            }
        }
        Value::Map(map) => {
            for entry in &mut map.entries {
                let Some((key, item)) = entry.key.as_ref().and_then(wire::key_text).zip(entry.value.as_mut()) else {
                    continue;
                };
                let note = convert_value(item, place.member(&key), &notes.of_member(&[&key]), false, encode);
                parts.extend(note.map(|note| (key, note)));
            }
        }
        _ => {}
    }
    note_of_parts(parts)
}

/// Appends the converted text of a part to `output`, and returns the note of its files.
fn convert_data(
    data: &Data<'_>,
    place: Place<'_>,
    notes: &Notes<'_>,
    encode: Encoder,
    output: &mut String,
) -> Option<Json> {
    let root_models = place.root_models;
    let notes = (0..root_models).fold(notes.clone(), |outer, _| outer.of_member(&["root"]));
    let mut parts = Map::new();
    let mut note = None;
    match &data.content {
        _ if place.is_empty() || notes.has_bytes() => output.push_str(data.raw),
        Content::Text(text) if place.is_file() && !text.is_empty() && BlobName::parse(text).is_none() => {
            let encoded = encode(text);
            output.push_str(&encoded.as_deref().map_or_else(|| data.raw.to_owned(), quoted));
            note = encoded.map(|_| Json::from(BYTES_NOTE));
        }
        Content::Items(items) => {
            output.push('[');
            for (index, item) in items.iter().enumerate() {
                output.push_str(if index == 0 { "" } else { "," });
                let inner = convert_data(item, place.item(index), &notes.of_item(index), encode, output);
                parts.extend(inner.map(|inner| (index.to_string(), inner)));
            }
            output.push(']');
        }
        Content::Members(members) => {
            let place = place.narrowed_to(data);
            output.push('{');
            for (index, (key, member)) in members.iter().enumerate() {
                output.push_str(&format!("{}{}:", if index == 0 { "" } else { "," }, quoted(key)));
                let inner_notes = notes.of_member(&place.names_of(key));
                let inner = convert_data(member, place.member(key), &inner_notes, encode, output);
                parts.extend(inner.map(|inner| (key.to_string(), inner)));
            }
            output.push('}');
        }
        _ => output.push_str(data.raw),
    }
    let note = note.or_else(|| note_of_parts(parts))?;
    Some((0..root_models).fold(note, |inner, _| json!({"parts": {"root": inner}})))
}

fn note_of_parts(parts: Map<String, Json>) -> Option<Json> {
    (!parts.is_empty()).then(|| json!({"parts": parts}))
}

/// What the existing lines of notes say about one part. Python's `_values/notes/format.py` describes their keys.
#[derive(Clone)]
struct Notes<'a>(Vec<&'a Json>);

impl<'a> Notes<'a> {
    /// Returns whether the part is base64 already, or is embedded in a note, so that its JSON does not count.
    fn has_bytes(&self) -> bool {
        let is_bytes = |name: &Json| name == BYTES_NOTE || name == "bytearray";
        self.0.iter().any(|note| is_bytes(note) || is_bytes(&note["type"]) || note.is_array())
    }

    /// Returns the notes of containers, with those of the simpler values of registered types, such as a deque.
    fn containers(&self) -> impl Iterator<Item = &'a Json> {
        self.0.iter().map(|note| note.get("of").unwrap_or(note))
    }

    fn of_item(&self, index: usize) -> Self {
        let of_item = |note: &'a Json| {
            let position = note["at"][index].as_u64().unwrap_or(0) as usize;
            note["each"].get(position).or_else(|| note["parts"].get(index.to_string()))
        };
        Self(self.containers().filter_map(of_item).collect())
    }

    fn of_member(&self, names: &[&str]) -> Self {
        let of_member = |note: &'a Json| {
            let named = names.iter().find_map(|name| note["parts"].get(name).or_else(|| note["own"].get(name)));
            named.or_else(|| note["each"].get(0))
        };
        Self(self.containers().filter_map(of_member).collect())
    }
}
