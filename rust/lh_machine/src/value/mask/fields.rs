//! Masks single fields of JSON, by paths that travel in the type notes of their value (03/E-3110).
//!
//! The stored JSON keeps the real data, so that schemas, indexes and workers of any language read it as usual. A line
//! `{"masked":[["card","number"]]}` in its notes tells each read what to replace. A path continues in every item of an
//! array, and `*` stands for every key.

use serde_json::{Value as Json, json};

use super::{MASK, mask_value};
use crate::{
    pb::{VariableValue, variable_value::Value},
    value::{json as json_values, type_notes},
};

/// The keys that lead to a field.
pub type FieldPath = Vec<String>;

/// The notes by which a client knows that a read has replaced fields.
pub(super) const REPLACED_NOTES: &[u8] = b"o{\"masked\":[]}";

const LINE_START: &[u8] = b"{\"masked\":";
const ANY_KEY: &str = "*";

/// Returns the masked paths of a value. A line that cannot be read masks the whole value.
fn paths_of(value: &VariableValue) -> Vec<FieldPath> {
    if !type_notes::have_secret(value) {
        return Vec::new();
    }
    let lines = value.type_notes[1..].split(|byte| *byte == b'\n');
    let lists = lines.filter_map(|line| line.strip_prefix(LINE_START)?.strip_suffix(b"}"));
    lists.flat_map(|list| serde_json::from_slice(list).unwrap_or_else(|_| vec![FieldPath::new()])).collect()
}

/// Returns whether the notes of a value mask any path.
pub(super) fn has_paths(value: &VariableValue) -> bool {
    !paths_of(value).is_empty()
}

/// Records in the notes of a value that it is masked as a whole, for a place that has no flag for that.
pub fn note_mask(value: &mut VariableValue, is_masked: bool) {
    if is_masked {
        add(value, &[FieldPath::new()]);
    }
}

/// Masks further fields of a value.
pub fn add(value: &mut VariableValue, paths: &[FieldPath]) {
    if paths.is_empty() || value.value.is_none() {
        return;
    }
    let known = paths_of(value);
    let further: Vec<&FieldPath> = paths.iter().filter(|path| !known.contains(path)).collect();
    if !further.is_empty() {
        type_notes::add_secret_line(value, &json!({"masked": further}));
    }
}

/// Replaces the masked fields of a value, and returns what they held.
pub(super) fn take(value: &mut VariableValue) -> Vec<Json> {
    let paths = paths_of(value);
    let mut tree = PathTree::default();
    let mut taken = Vec::new();
    for path in &paths {
        tree.insert(path);
    }
    if !paths.is_empty() {
        take_from_value(value, &tree, &mut taken);
    }
    taken
}

/// Returns what the masked fields of a value hold.
pub(super) fn contents(value: &VariableValue) -> Vec<Json> {
    if type_notes::have_secret(value) { take(&mut value.clone()) } else { Vec::new() }
}

/// Maximum number of keys of a path. A longer path is cut, and so masks all that lies below. The maximum is needed
/// because, with `*`, each key can double the work.
const PATH_LENGTH_MAX: usize = 8;

/// Paths with their common beginnings merged, so that the cost of a read does not grow with their number.
#[derive(Default)]
struct PathTree<'a> {
    is_masked: bool,
    below: std::collections::BTreeMap<&'a str, Self>,
}

impl<'a> PathTree<'a> {
    fn insert(&mut self, path: &'a [String]) {
        let keys = path.iter().take(PATH_LENGTH_MAX);
        keys.fold(self, |tree, key| tree.below.entry(key.as_str()).or_default()).is_masked = true;
    }

    fn at(&self, key: &str) -> impl Iterator<Item = &Self> {
        self.below.get(key).filter(|_| key != ANY_KEY).into_iter().chain(self.below.get(ANY_KEY))
    }
}

fn take_from_value(value: &mut VariableValue, tree: &PathTree<'_>, taken: &mut Vec<Json>) {
    match &mut value.value {
        Some(_) if tree.is_masked => {
            taken.extend(json_values::from_value(value));
            value.value = mask_value().value;
        }
        Some(Value::Array(array)) => array.items.iter_mut().for_each(|item| take_from_value(item, tree, taken)),
        Some(Value::Map(map)) => {
            for entry in &mut map.entries {
                let key = entry.key.as_ref().and_then(|key| crate::value::convert::to_text(key).ok());
                for inner in tree.at(&key.unwrap_or_default()) {
                    entry.value.iter_mut().for_each(|item| take_from_value(item, inner, taken));
                }
            }
        }
        Some(Value::JsonObj(text) | Value::JsonArr(text)) => match json_values::parse_any(text) {
            Ok(mut json) => {
                take_from_json(&mut json, tree, taken);
                *text = json.to_string();
            }
            Err(_) => value.value = mask_value().value,
        },
        _ => {}
    }
}

fn take_from_json(json: &mut Json, tree: &PathTree<'_>, taken: &mut Vec<Json>) {
    match json {
        Json::Null => {}
        _ if tree.is_masked => taken.push(std::mem::replace(json, MASK.into())),
        Json::Array(items) => items.iter_mut().for_each(|item| take_from_json(item, tree, taken)),
        Json::Object(members) => {
            for (key, member) in members {
                tree.at(key).for_each(|inner| take_from_json(member, inner, taken));
            }
        }
        _ => {}
    }
}
