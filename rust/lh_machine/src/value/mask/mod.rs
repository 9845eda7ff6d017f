//! Masks values in responses to clients (section 13).

pub mod fields;
mod unserialized;

use crate::pb::{VariableValue, variable_value::Value};

use super::{json, of, text, type_notes};

/// Text that clients get instead of a masked value (MSK-1).
pub const MASK: &str = "*****";

/// Returns the value that clients get instead of a masked one (MSK-1).
pub fn mask_value() -> VariableValue {
    of(Value::Str(MASK.to_owned()))
}

/// Masks a secret text in an error message that quotes it.
pub fn mask_quoted(error: &mut String, secret: &VariableValue) {
    let Some(Value::Str(secret)) = &secret.value else { return };
    let quoted = format!("'{}'", text::excerpt(secret));
    if error.contains(&quoted) {
        *error = error.replace(&quoted, &format!("'{MASK}'"));
    }
}

/// Masks everything in an error of an evaluation that can come from a value: quoted text, indexes and the operands of a
/// power (MSK-5).
pub fn mask_operands(error: &str) -> String {
    // Everything from the first to the last apostrophe is masked, because the quoted text may contain apostrophes.
    let error = match (error.find('\''), error.rfind('\'')) {
        (Some(first), Some(last)) if first < last => format!("{}{MASK}{}", &error[..=first], &error[last..]),
        _ => error.to_owned(),
    };
    let words: Vec<&str> = error.split(' ').collect();
    let shown = words.iter().enumerate().map(|(at, word)| {
        let is_operand = at > 0 && matches!(words[at - 1], "index" | "POW") || words.get(at + 1) == Some(&"POW");
        if is_operand && word.parse::<i64>().is_ok() { MASK } else { word }
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Minimum length of a secret that is searched in the texts of a worker, in bytes. Shorter texts occur by chance.
const SECRET_BYTES_MIN: usize = 4;

/// Maximum number of secrets that are searched in a text, because each takes a pass over it.
const SECRETS_MAX: usize = 256;

/// The texts and numbers inside masked values, which are masked in what a worker reports (MSK-5).
#[derive(Debug, Default)]
pub struct Secrets {
    texts: Vec<String>,
    /// The pieces of texts between the characters that languages escape when they quote a text. A secret that appears
    /// with escapes is still found by its pieces.
    pieces: Vec<String>,
}

impl Secrets {
    /// Adds all parts of a masked value, or the masked fields of an unmasked value.
    pub fn add(&mut self, value: &VariableValue, is_masked: bool) {
        type_notes::secrets_of(value).iter().for_each(|secret| self.add_json(secret));
        fields::contents(value).iter().for_each(|secret| self.add_json(secret));
        match &value.value {
            Some(Value::Struct(structure)) => {
                for field in structure.r#struct.iter().flat_map(|inline| inline.fields.values()) {
                    field.value.iter().for_each(|inner| self.add(inner, is_masked || field.masked));
                }
            }
            Some(Value::Array(array)) => array.items.iter().for_each(|item| self.add(item, is_masked)),
            Some(Value::Map(map)) => {
                let parts = map.entries.iter().flat_map(|entry| entry.key.iter().chain(&entry.value));
                parts.for_each(|part| self.add(part, is_masked));
            }
            _ if !is_masked => {}
            Some(Value::Str(text)) => self.add_text(text),
            Some(Value::Int(number)) => self.add_text(&number.to_string()),
            Some(Value::Double(number)) => self.add_text(&number.to_string()),
            _ => json::of_json_value(value).into_iter().flatten().for_each(|json| self.add_json(&json)),
        }
    }

    fn add_json(&mut self, json: &serde_json::Value) {
        match json {
            serde_json::Value::String(text) => self.add_text(text),
            serde_json::Value::Number(number) => self.add_text(&number.to_string()),
            serde_json::Value::Array(items) => items.iter().for_each(|item| self.add_json(item)),
            serde_json::Value::Object(members) => members.values().for_each(|member| self.add_json(member)),
            serde_json::Value::Null | serde_json::Value::Bool(_) => {}
        }
    }

    fn add_text(&mut self, text: &str) {
        insert_secret(&mut self.texts, text);
        let pieces = text.split(|it: char| it.is_control() || matches!(it, '"' | '\'' | '\\'));
        for piece in pieces.take(SECRETS_MAX).filter(|piece| piece.len() < text.len()) {
            insert_secret(&mut self.pieces, piece.trim());
        }
    }

    /// Masks each secret in the texts, numbers and keys of JSON.
    pub fn mask_in_json(&self, json: &mut serde_json::Value) {
        match json {
            serde_json::Value::String(text) => self.mask_in(text),
            serde_json::Value::Number(number) => {
                let mut text = number.to_string();
                self.mask_in(&mut text);
                if text.contains(MASK) {
                    *json = MASK.into();
                }
            }
            serde_json::Value::Array(items) => items.iter_mut().for_each(|item| self.mask_in_json(item)),
            serde_json::Value::Object(members) => {
                for (mut key, mut member) in std::mem::take(members) {
                    self.mask_in(&mut key);
                    self.mask_in_json(&mut member);
                    members.insert(key, member);
                }
            }
            serde_json::Value::Null | serde_json::Value::Bool(_) => {}
        }
    }

    /// Masks each secret in a text.
    pub fn mask_in(&self, text: &mut String) {
        for secret in self.texts.iter().chain(&self.pieces) {
            if text.contains(secret.as_str()) {
                *text = text.replace(secret.as_str(), MASK);
            }
        }
    }
}

fn insert_secret(secrets: &mut Vec<String>, text: &str) {
    if text.len() >= SECRET_BYTES_MIN && secrets.len() < SECRETS_MAX {
        // The longest come first: one secret may be a part of another.
        let at = secrets.partition_point(|other| other.len() >= text.len());
        secrets.insert(at, text.to_owned());
    }
}

/// Returns whether a masked value or a masked field is the text of the mask itself. That happens when a client sends
/// back a value that it has read.
pub fn contains_mask(value: &VariableValue, is_masked: bool) -> bool {
    match &value.value {
        _ if fields::contents(value).iter().any(|content| content == MASK) => true,
        Some(Value::Str(text)) => is_masked && text == MASK,
        Some(Value::Struct(structure)) => {
            let mut fields = structure.r#struct.iter().flat_map(|inline| inline.fields.values());
            fields.any(|field| field.value.as_ref().is_some_and(|inner| contains_mask(inner, field.masked)))
        }
        Some(Value::Array(array)) => array.items.iter().any(|item| contains_mask(item, false)),
        Some(Value::Map(map)) => {
            map.entries.iter().filter_map(|entry| entry.value.as_ref()).any(|inner| contains_mask(inner, false))
        }
        _ => false,
    }
}

/// Checks the new value of a variable.
///
/// # Errors
/// It contains the mask, which would take the place of the secret.
pub fn refuse_mask(name: &str, value: &VariableValue, is_masked: bool) -> Result<(), String> {
    if contains_mask(value, is_masked) {
        return Err(format!(
            "Variable {name} invalid: {MASK} is what reads show for a masked value. Give the real one."
        ));
    }
    Ok(())
}

/// Replaces a masked value, or the masked fields of an unmasked value (MSK-2).
pub fn apply(value: &mut VariableValue, is_masked: bool) {
    if is_masked { *value = mask_value() } else { mask_structs(value) }
}

/// Returns whether a struct in the value has a masked field, or its notes have a secret (03/E-2205).
pub fn has_masked_fields(value: &VariableValue) -> bool {
    type_notes::have_secret(value) || has_masked_struct(value)
}

/// Returns whether a value has a secret type or a masked field. Unlike [`has_masked_fields`], it ignores the private
/// attributes of models.
pub fn has_declared_secrets(value: &VariableValue) -> bool {
    has_masked_struct(value)
        || type_notes::have_secret(value) && (fields::has_paths(value) || !type_notes::secrets_of(value).is_empty())
}

fn has_masked_struct(value: &VariableValue) -> bool {
    match &value.value {
        Some(Value::Struct(structure)) => {
            let mut fields = structure.r#struct.iter().flat_map(|inline| inline.fields.values());
            fields.any(|field| field.masked || field.value.as_ref().is_some_and(has_masked_fields))
        }
        Some(Value::Array(array)) => array.items.iter().any(has_masked_fields),
        Some(Value::Map(map)) => map.entries.iter().filter_map(|entry| entry.value.as_ref()).any(has_masked_fields),
        _ => false,
    }
}

/// Returns whether the notes of a value tell a worker which of its parts are secret (03/E-3111).
pub fn has_noted_secrets(value: &VariableValue) -> bool {
    type_notes::have_secret(value) && type_notes::can_mask_fields() && !has_masked_struct(value)
}

/// Replaces the value of every masked struct field, including those inside arrays, maps and other structs (MSK-2,
/// MSK-3). It also replaces the masked fields of JSON, and removes the notes that only workers may read.
pub fn mask_structs(value: &mut VariableValue) {
    if type_notes::have_secret(value) {
        let public = unserialized::public_notes(value);
        let has_stars = !fields::take(value).is_empty();
        value.type_notes = if has_stars { fields::REPLACED_NOTES.to_vec() } else { public };
    }
    type_notes::empty_receipt(value);
    match &mut value.value {
        Some(Value::Struct(structure)) => {
            for field in structure.r#struct.iter_mut().flat_map(|inline| inline.fields.values_mut()) {
                if field.masked {
                    field.value = Some(mask_value());
                } else if let Some(inner) = &mut field.value {
                    mask_structs(inner);
                }
            }
        }
        Some(Value::Array(array)) => array.items.iter_mut().for_each(mask_structs),
        Some(Value::Map(map)) => {
            for entry in &mut map.entries {
                entry.key.iter_mut().chain(&mut entry.value).for_each(mask_structs);
            }
        }
        _ => {}
    }
}
