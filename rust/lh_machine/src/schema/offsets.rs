//! Keeps the UTC offsets of times that arrive as text and are stored as TIMESTAMPs, which have none (03/E-5300).
//!
//! The offsets become the type notes that Python's client sends for the same value, so a worker cannot tell which kind
//! of client has sent the value. `python/littlehorse/_values/notes/format.py` describes the keys.

use std::collections::BTreeMap;

use jiff::fmt::temporal::Pieces;
use serde_json::{Map, Value as Json, json};

use super::wire::key_text;
use crate::{
    pb::{self, TypeDefinition, VariableType, VariableValue, variable_value::Value},
    value::{
        self, StructDefs, type_notes,
        types::{self, TypeKind},
    },
};

/// The key under which a note has the zone of a time.
const ZONE_KEY: &[u8] = b"\"with\":";

/// Adds the offsets in the JSON `text` to the value that was converted from it.
pub fn keep(stored: &mut VariableValue, text: &str) {
    // If the notes already have zones, they are kept, because a zone says more than an offset.
    if !has_timestamp(stored) || stored.type_notes.windows(ZONE_KEY.len()).any(|window| window == ZONE_KEY) {
        return;
    }
    if let Some(note) = value::json::parse_any(text).ok().and_then(|sent| note_of(stored, &sent)) {
        type_notes::add_optional_line(stored, &note);
    }
}

/// Appends the zone UTC to each time without a zone that will become a TIMESTAMP.
pub fn assume_utc(json: &mut Json, declared: &TypeDefinition, defs: &dyn StructDefs) {
    match (json, types::kind(declared)) {
        (Json::String(time), _) => append_utc(time, declared),
        (Json::Array(items), TypeKind::Array(Some(item_type))) => {
            items.iter_mut().for_each(|item| assume_utc(item, item_type, defs));
        }
        (Json::Object(members), TypeKind::Map(Some(key_type), Some(item_type))) => {
            for (mut key, mut item) in std::mem::take(members) {
                append_utc(&mut key, key_type);
                assume_utc(&mut item, item_type, defs);
                members.insert(key, item);
            }
        }
        (Json::Object(members), TypeKind::Struct(_)) => {
            for (name, field) in value::ingress::schema_of(declared, defs).iter().flat_map(|it| &it.fields) {
                // A worker applies no notes to the arrays and maps in a Struct, so their times would gain a zone.
                let field_type = field.field_type.as_ref();
                let noted = field_type.filter(|it| !matches!(types::kind(it), TypeKind::Array(_) | TypeKind::Map(..)));
                if let Some((member, field_type)) = members.get_mut(name).zip(noted) {
                    assume_utc(member, field_type, defs);
                }
            }
        }
        _ => {}
    }
}

fn append_utc(time: &mut String, declared: &TypeDefinition) {
    if matches!(types::kind(declared), TypeKind::Primitive(VariableType::Timestamp)) && is_naive(time) {
        time.push('Z');
    }
}

fn is_naive(time: &str) -> bool {
    Pieces::parse(time).is_ok_and(|pieces| pieces.time().is_some() && pieces.offset().is_none())
}

fn has_timestamp(stored: &VariableValue) -> bool {
    match &stored.value {
        Some(Value::UtcTimestamp(_)) => true,
        Some(Value::Array(array)) => array.items.iter().any(has_timestamp),
        Some(Value::Map(map)) => {
            map.entries.iter().flat_map(|entry| entry.key.iter().chain(&entry.value)).any(has_timestamp)
        }
        Some(Value::Struct(pb::Struct { r#struct: Some(inline), .. })) => {
            inline.fields.values().filter_map(|field| field.value.as_ref()).any(has_timestamp)
        }
        _ => false,
    }
}

/// Returns the note of a part; `None` if all its times were sent in UTC.
fn note_of(stored: &VariableValue, sent: &Json) -> Option<Json> {
    match (stored.value.as_ref()?, sent) {
        // The details of a `datetime` are its offset, its zone and its `fold`.
        (Value::UtcTimestamp(_), Json::String(text)) if is_naive(text) => {
            Some(json!({"type": "datetime", "with": [[0, null, 0]]}))
        }
        (Value::UtcTimestamp(_), Json::String(text)) => {
            let seconds = offset_seconds(text)?;
            Some(json!({"type": "datetime", "with": [[seconds, seconds, 0], {"parts": {"1": "timezone"}}]}))
        }
        (Value::Array(array), Json::Array(items)) => note_of_array(array, items),
        (Value::Map(map), Json::Object(members)) => note_of_map(map, members),
        (Value::Struct(structure), Json::Object(members)) => note_of_struct(structure.r#struct.as_ref()?, members),
        _ => None,
    }
}

fn offset_seconds(time: &str) -> Option<i32> {
    let offset = Pieces::parse(time).ok()?.to_numeric_offset()?;
    Some(offset.seconds()).filter(|seconds| *seconds != 0)
}

/// Writes each distinct note once, because the times of a long list usually share one or two offsets.
fn note_of_array(array: &pb::Array, sent: &[Json]) -> Option<Json> {
    let mut distinct: Vec<Json> = Vec::new();
    let mut index_by_text = BTreeMap::new();
    let mut indexes = Vec::new();
    for (item, sent_item) in array.items.iter().zip(sent) {
        let note = note_of(item, sent_item).unwrap_or_default();
        let index = *index_by_text.entry(note.to_string()).or_insert(distinct.len());
        if index == distinct.len() {
            distinct.push(note);
        }
        indexes.push(index);
    }
    distinct.iter().any(Json::is_object).then(|| json!({"each": distinct, "at": indexes}))
}

fn note_of_map(map: &pb::Map, sent: &Map<String, Json>) -> Option<Json> {
    let mut keys = Map::new();
    let mut parts = Map::new();
    for (entry, (sent_key, sent_item)) in map.entries.iter().zip(sent) {
        let key = entry.key.as_ref()?;
        let name = key_text(key)?;
        if has_timestamp(key) && (is_naive(sent_key) || offset_seconds(sent_key).is_some()) {
            keys.insert(name.clone(), json!([sent_key, "datetime"]));
        }
        if let Some(note) = note_of(entry.value.as_ref()?, sent_item) {
            parts.insert(name, note);
        }
    }
    (!keys.is_empty() || !parts.is_empty()).then(|| json!({"keys": keys, "parts": parts}))
}

/// Returns the note of a Struct. Notes use the names of the class's attributes, which equal the names of the fields
/// either as they are or in snake case, so the note has both names.
fn note_of_struct(structure: &pb::InlineStruct, sent: &Map<String, Json>) -> Option<Json> {
    let mut times = Map::new();
    for (name, field) in &structure.fields {
        if let Some(note) = note_of(field.value.as_ref()?, sent.get(name)?) {
            times.insert(snake_case(name), note.clone());
            times.insert(name.clone(), note);
        }
    }
    (!times.is_empty()).then(|| json!({"times": times}))
}

fn snake_case(name: &str) -> String {
    let mut converted = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            converted.push('_');
        }
        converted.push(character.to_ascii_lowercase());
    }
    converted
}
