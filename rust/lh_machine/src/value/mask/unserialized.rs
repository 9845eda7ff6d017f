//! Removes the excluded fields and private attributes of models from type notes (03/E-7165).
//!
//! The other notes stay, because a client needs them to read the other fields exactly.

use serde_json::Value as Json;

use crate::{pb::VariableValue, value::type_notes};

/// The keys of notes that may hide or locate further secrets.
const WITHHELD: [&str; 8] = ["secret", "masked", "saved", "rows", "row", "state", "attributes", "original"];

/// Returns the notes that clients may read, given secret notes. They are empty if the notes have any other secret.
pub(super) fn public_notes(value: &VariableValue) -> Vec<u8> {
    let Ok(mut lines) = type_notes::lines(value).map(serde_json::from_slice).collect::<Result<Vec<Json>, _>>() else {
        return Vec::new();
    };
    let mut has_removed = false;
    let mut pending: Vec<&mut Json> = lines.iter_mut().collect();
    while let Some(note) = pending.pop() {
        match note {
            Json::Array(items) => pending.extend(items),
            Json::Object(members) if WITHHELD.iter().any(|key| members.contains_key(*key)) => return Vec::new(),
            Json::Object(members) => {
                let lacks_fields = members.remove("own").is_some();
                has_removed |= members.remove("private").is_some() || lacks_fields;
                // A reader could not build the noted class without those fields, so it follows its annotation.
                if lacks_fields && (members.contains_key("class") || members.contains_key("raw")) {
                    members.clear();
                }
                pending.extend(members.values_mut());
            }
            _ => {}
        }
    }
    let mut shown = VariableValue::default();
    lines.iter().filter(|_| has_removed).for_each(|line| type_notes::add_optional_line(&mut shown, line));
    shown.type_notes
}
