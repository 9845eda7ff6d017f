//! Parses and writes JSON text: bounded parsing, the canonical form, and conversion from and to values (VAL-2 … VAL-4).

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value as Json};

use crate::pb::{self, VariableValue, variable_value::Value};

use super::{NULL, VarSubError, bounds, canonical_scan, canonical_texts, of, text};

/// Maximum nesting of objects and arrays. It is checked before any recursive code reads the text.
pub const JSON_DEPTH_MAX: usize = 64;

/// The required type of a JSON text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonShape {
    /// `JSON_OBJ`.
    Object,
    /// `JSON_ARR`.
    Array,
}

impl JsonShape {
    fn opening(self) -> char {
        match self {
            Self::Object => '{',
            Self::Array => '[',
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Object => "JSON_OBJ",
            Self::Array => "JSON_ARR",
        }
    }
}

/// Parses the text of a `JSON_OBJ` or `JSON_ARR`. An empty text and `null` are NULL, returned as `None` (VAL-3).
///
/// # Errors
/// Malformed text, the other shape, duplicate keys at the top level, a number beyond double, or nesting deeper than
/// [`JSON_DEPTH_MAX`] (VAL-4).
pub fn parse(text: &str, shape: JsonShape) -> Result<Option<Json>, VarSubError> {
    let blank = text.trim_matches([' ', '\t', '\n', '\r']);
    if blank.is_empty() || blank == "null" {
        return Ok(None);
    }
    let json = parse_any(text).map_err(|error| error.at(format!("malformed {}", shape.name())))?;
    match (&json, shape) {
        (Json::Object(_), JsonShape::Object) | (Json::Array(_), JsonShape::Array) => Ok(Some(json)),
        _ => Err(VarSubError::new(format!("malformed {}: the text is not of that kind", shape.name()))),
    }
}

/// Parses any JSON text.
///
/// # Errors
/// As [`parse`], except for the shape.
pub fn parse_any(text: &str) -> Result<Json, VarSubError> {
    check_depth(text)?;
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let json =
        JsonSeed { top: true }.deserialize(&mut deserializer).map_err(|error| VarSubError::new(error.to_string()))?;
    deserializer.end().map_err(|error| VarSubError::new(error.to_string()))?;
    Ok(json)
}

/// Returns the canonical text of a `JSON_OBJ` or `JSON_ARR`; `None` = NULL (VAL-2, VAL-3).
///
/// # Errors
/// As [`parse`].
pub fn canonical(text: &str, shape: JsonShape) -> Result<Option<String>, VarSubError> {
    if is_canonical(text, shape) {
        return Ok(Some(text.to_owned()));
    }
    let canonical = match scans_as_canonical(text, shape) {
        true => Some(text.to_owned()),
        false => parse(text, shape)?.map(|json| json.to_string()),
    };
    canonical.iter().for_each(|text| canonical_texts::remember(text));
    Ok(canonical)
}

/// Checks the text of a `JSON_OBJ` or `JSON_ARR`.
///
/// # Errors
/// As [`parse`].
pub(super) fn check(text: &str, shape: JsonShape) -> Result<(), VarSubError> {
    if scans_as_canonical(text, shape) { Ok(()) } else { parse(text, shape).map(drop) }
}

fn scans_as_canonical(text: &str, shape: JsonShape) -> bool {
    text.starts_with(shape.opening()) && canonical_scan::is_canonical(text)
}

/// Returns whether the text is known to be a canonical text of this type. Only long texts are remembered, so such an
/// array or object is never empty.
pub(super) fn is_canonical(text: &str, shape: JsonShape) -> bool {
    text.starts_with(shape.opening()) && canonical_texts::contains(text)
}

/// Writes a computed JSON value as text.
///
/// # Errors
/// `RESOURCE_EXHAUSTED` if it is too large, an ordinary error if it is nested too deep.
pub fn write(json: &Json) -> Result<String, VarSubError> {
    let text = json.to_string();
    bounds::check_bytes(text.len())?;
    check_depth(&text)?;
    canonical_texts::remember(&text);
    Ok(text)
}

/// Appends an item to a `JSON_ARR` that [`is_canonical`], without parsing it.
///
/// # Errors
/// As [`write`].
pub(super) fn append(text: &str, item: &Json) -> Result<String, VarSubError> {
    let appended = format!("{},{item}]", &text[..text.len() - 1]);
    bounds::check_bytes(appended.len())?;
    // Only the new item needs a check of its depth, because the other items were checked before.
    check_depth(&format!("[{item}]"))?;
    canonical_texts::remember(&appended);
    Ok(appended)
}

/// Splits a `JSON_ARR` that [`is_canonical`] into the texts of its items, without parsing them.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    let is_separator = move |character: char| {
        match character {
            _ if escaped => escaped = false,
            '\\' if in_string => escaped = true,
            '"' => in_string = !in_string,
            '{' | '[' if !in_string => depth += 1,
            '}' | ']' if !in_string => depth = depth.saturating_sub(1),
            ',' => return depth == 0 && !in_string,
            _ => {}
        }
        false
    };
    text[1..text.len() - 1].split(is_separator)
}

/// Checks the nesting by counting brackets outside of strings, without recursion.
pub(crate) fn check_depth(text: &str) -> Result<(), VarSubError> {
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    for byte in text.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => {
                depth += 1;
                if depth > JSON_DEPTH_MAX {
                    return Err(VarSubError::new(format!("JSON is nested deeper than {JSON_DEPTH_MAX} levels")));
                }
            }
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Deserializer of one JSON node. Integers beyond int64 become doubles (VAL-2). Duplicate keys are malformed at the top
/// level; below it the last one is used (VAL-3).
struct JsonSeed {
    top: bool,
}

impl<'de> DeserializeSeed<'de> for JsonSeed {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for JsonSeed {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::from(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(i64::try_from(value).map_or_else(|_| Json::from(value as f64), Json::from))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<Json, E> {
        Number::from_f64(value).map(Json::Number).ok_or_else(|| E::custom("number out of range"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::String(value.to_owned()))
    }

    fn visit_string<E>(self, value: String) -> Result<Json, E> {
        Ok(Json::String(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(JsonSeed { top: false })? {
            array.push(item);
        }
        Ok(Json::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Json, A::Error> {
        let mut object = Map::new();
        while let Some(key) = members.next_key::<String>()? {
            let value = members.next_value_seed(JsonSeed { top: false })?;
            if self.top && object.contains_key(&key) {
                return Err(A::Error::custom(format!("duplicate key '{}'", text::excerpt(&key))));
            }
            object.insert(key, value);
        }
        Ok(Json::Object(object))
    }
}

/// Converts a JSON node to a value (PTH-2); JSON null is NULL.
///
/// # Errors
/// As [`write`], for objects and arrays.
pub fn to_value(json: &Json) -> Result<VariableValue, VarSubError> {
    Ok(match json {
        Json::Null => NULL,
        Json::Bool(value) => of(Value::Bool(*value)),
        Json::Number(number) => of(number_value(number)),
        Json::String(text) => of(Value::Str(text.clone())),
        Json::Object(_) => of(Value::JsonObj(write(json)?)),
        Json::Array(_) => of(Value::JsonArr(write(json)?)),
    })
}

fn number_value(number: &Number) -> Value {
    match number.as_i64() {
        Some(integer) => Value::Int(integer),
        None => Value::Double(number.as_f64().unwrap_or(f64::NAN)),
    }
}

/// Converts a value to JSON (MUT-6): Base64 for bytes, the text form for ids, ISO-8601 for times, the fields of a
/// Struct, the items of an Array, and the entries of a Map under the text of their keys.
///
/// # Errors
/// Malformed JSON inside the value, a double that JSON cannot represent, or a map key without a text form.
pub fn from_value(value: &VariableValue) -> Result<Json, VarSubError> {
    Ok(match &value.value {
        None => Json::Null,
        Some(Value::JsonObj(text)) => parse(text, JsonShape::Object)?.unwrap_or(Json::Null),
        Some(Value::JsonArr(text)) => parse(text, JsonShape::Array)?.unwrap_or(Json::Null),
        Some(Value::Double(number)) => Number::from_f64(*number)
            .map(Json::Number)
            .ok_or_else(|| VarSubError::new(format!("{} has no JSON form", text::double_text(*number))))?,
        Some(Value::Bool(value)) => Json::Bool(*value),
        Some(Value::Str(text)) => Json::String(text.clone()),
        Some(Value::Int(number)) => Json::from(*number),
        Some(Value::Bytes(bytes)) => Json::String(BASE64.encode(bytes)),
        Some(Value::WfRunId(id)) => Json::String(text::run_id_text(id)),
        Some(Value::UtcTimestamp(time)) => Json::String(text::timestamp_text(time)),
        Some(Value::Struct(structure)) => Json::Object(from_fields(structure)?),
        Some(Value::Array(array)) => Json::Array(array.items.iter().map(from_value).collect::<Result<_, _>>()?),
        Some(Value::Map(map)) => Json::Object(from_entries(map)?),
    })
}

fn from_fields(structure: &pb::Struct) -> Result<Map<String, Json>, VarSubError> {
    let fields = structure.r#struct.iter().flat_map(|inline| &inline.fields);
    fields.map(|(name, field)| Ok((name.clone(), from_value(field.value.as_ref().unwrap_or(&NULL))?))).collect()
}

fn from_entries(map: &pb::Map) -> Result<Map<String, Json>, VarSubError> {
    let entries = map.entries.iter().map(|entry| {
        let key = match &entry.key {
            Some(VariableValue { value: Some(_), .. }) => super::convert::to_text(entry.key.as_ref().unwrap_or(&NULL))?,
            _ => "null".to_owned(),
        };
        Ok((key, from_value(entry.value.as_ref().unwrap_or(&NULL))?))
    });
    entries.collect()
}

/// Parses a `JSON_OBJ` or `JSON_ARR`; returns `Ok(None)` for every other value, NULL included.
///
/// # Errors
/// Malformed JSON.
pub fn of_json_value(value: &VariableValue) -> Result<Option<Json>, VarSubError> {
    match &value.value {
        Some(Value::JsonObj(text)) => parse(text, JsonShape::Object),
        Some(Value::JsonArr(text)) => parse(text, JsonShape::Array),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_array_is_not_parsed_again_to_append_or_to_read_an_item() {
        let texts = ["1", "null", "-0.5", r#""],[\\\",é""#, r#"{"a":[1,{"b":"}"}],"c":"\\\\"}"#, "[]", "[[1,2],3]"];
        let mut added = texts.iter().cycle().map(|text| parse_any(text).unwrap());
        let mut expected: Vec<Json> = added.by_ref().take(1_000).collect();
        let mut text = write(&Json::Array(expected.clone())).unwrap();
        for item in added.take(50) {
            assert!(is_canonical(&text, JsonShape::Array));
            text = append(&text, &item).unwrap();
            expected.push(item);
            assert_eq!(text, Json::Array(expected.clone()).to_string());
        }
        assert!(is_canonical(&text, JsonShape::Array) && !is_canonical(&text, JsonShape::Object));
        let read: Vec<Json> = items(&text).map(|item| parse_any(item).unwrap()).collect();
        assert_eq!(read, expected);
    }
}
