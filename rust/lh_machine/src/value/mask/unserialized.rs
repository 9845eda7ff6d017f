//! Removes from type notes what only workers may read: secrets, excluded fields, private attributes and related rows
//! (03/E-2205, E-7165).
//!
//! The other notes stay, because a client needs them to read the other parts exactly. Python's
//! `_values/notes/format.py` describes the keys, and `notes/secrets.py` applies the same rule without a server.

use serde_json::{Map, Value as Json};

use super::fields;
use crate::{pb::VariableValue, value::type_notes};

/// The keys whose contents name only types and fields.
const DESCRIPTIVE: [&str; 13] = [
    "type", "class", "member", "constant", "raw", "unset", "extra", "at", "as", "factory", "files", "as_sent",
    "original",
];

/// Returns the notes that clients may read, given secret notes. An unknown key counts as secret.
pub(super) fn public_notes(value: &VariableValue) -> Vec<u8> {
    let filter = NoteFilter { keeps_objects: !fields::has_paths(value) };
    let mut shown = VariableValue::default();
    for line in type_notes::lines(value) {
        let note = serde_json::from_slice(line).map_or(Json::Null, |note| filter.note(note));
        if !note.is_null() {
            type_notes::add_optional_line(&mut shown, &note);
        }
    }
    shown.type_notes
}

/// The rules for the notes of one value. The parser of JSON limits their depth.
struct NoteFilter {
    /// Whether embedded data may have named parts. A masked field may be among them, where no path leads.
    keeps_objects: bool,
}

impl NoteFilter {
    /// Returns the public part of a note; null if it has none.
    fn note(&self, note: Json) -> Json {
        let mut members = match note {
            Json::String(_) => return note,
            Json::Object(members) if !members.contains_key("secret") => members,
            _ => return Json::Null,
        };
        let public = members.remove("public").unwrap_or_default();
        if let Some(Json::Object(own)) = members.get_mut("own") {
            own.retain(|name, _| public.as_array().is_some_and(|names| names.iter().any(|it| it == name)));
        }
        object_of(members.into_iter().map(|(key, content)| {
            let kept = self.content(&key, content);
            (key, kept)
        }))
    }

    fn content(&self, key: &str, content: Json) -> Json {
        match (key, content) {
            ("of" | "key" | "hints", note) => self.note(note),
            ("each", Json::Array(notes)) => notes.into_iter().map(|note| self.note(note)).collect(),
            ("parts" | "times", Json::Object(notes)) => {
                object_of(notes.into_iter().map(|(name, note)| (name, self.note(note))))
            }
            ("with", embedded) => self.embedded(embedded),
            ("keys" | "own" | "attributes" | "state", Json::Object(named)) if key == "keys" || self.keeps_objects => {
                object_of(named.into_iter().map(|(name, embedded)| (name, self.embedded(embedded))))
            }
            (_, content) if DESCRIPTIVE.contains(&key) => content,
            _ => Json::Null,
        }
    }

    /// Returns the public part of `[data]` or `[data, note]`. The data has stars in place of a secret.
    fn embedded(&self, embedded: Json) -> Json {
        let Json::Array(parts) = embedded else { return Json::Null };
        let mut parts = parts.into_iter();
        match parts.next().filter(|data| self.keeps_objects || !has_object(data)) {
            Some(data) => std::iter::once(data).chain(parts.next().map(|note| self.note(note))).collect(),
            None => Json::Null,
        }
    }
}

/// Returns an object without its null members; null if none remains.
fn object_of(members: impl Iterator<Item = (String, Json)>) -> Json {
    let members: Map<String, Json> = members.filter(|(_, content)| !content.is_null()).collect();
    if members.is_empty() { Json::Null } else { Json::Object(members) }
}

fn has_object(data: &Json) -> bool {
    data.is_object() || data.as_array().is_some_and(|items| items.iter().any(has_object))
}
