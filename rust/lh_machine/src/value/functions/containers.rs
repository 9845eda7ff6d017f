//! Builds and reads lists and dicts.
//!
//! A list is a `JSON_ARR` or an Array, a dict a `JSON_OBJ` or a Map whose keys are read as texts. Results are JSON,
//! except that of `array`.

use prost::Message;
use serde_json::{Map, Value as Json};

use super::{Computed, comparison, numbers::Numeric, unexpected};
use crate::{
    pb::{self, VariableValue, variable_value::Value},
    value::{
        VarSubError, bounds,
        json::{self, JsonShape},
        of,
    },
};

fn items_of(list: &VariableValue) -> Result<Vec<Json>, VarSubError> {
    match json::from_value(list)? {
        Json::Array(items) => Ok(items),
        _ => Err(unexpected("a list", list)),
    }
}

fn entries_of(dict: &VariableValue) -> Result<Map<String, Json>, VarSubError> {
    match json::from_value(dict)? {
        Json::Object(entries) => Ok(entries),
        _ => Err(unexpected("a dict", dict)),
    }
}

fn text_of(value: &VariableValue) -> Result<&str, VarSubError> {
    match &value.value {
        Some(Value::Str(text)) => Ok(text),
        _ => Err(unexpected("a text", value)),
    }
}

fn is_dict(value: &VariableValue) -> bool {
    matches!(value.value, Some(Value::JsonObj(_) | Value::Map(_)))
}

/// Returns the position that an index names, which may be outside the sequence. Negative indexes count from its end.
fn offset(index: &VariableValue, len: usize) -> Result<i64, VarSubError> {
    match Numeric::of(index)? {
        Numeric::Int(index) => Ok(if index < 0 { index + len as i64 } else { index }),
        Numeric::Float(_) => Err(unexpected("an index", index)),
    }
}

fn position(index: &VariableValue, len: usize) -> Result<usize, VarSubError> {
    let position = usize::try_from(offset(index, len)?).ok().filter(|position| *position < len);
    position.ok_or_else(|| VarSubError::new("the index is out of range"))
}

/// Converts values to JSON, unless they are too large for one value together.
fn to_json(values: &[&VariableValue]) -> Result<Vec<Json>, VarSubError> {
    bounds::check_bytes(values.iter().map(|value| value.encoded_len()).sum())?;
    values.iter().map(|value| json::from_value(value)).collect()
}

pub(super) fn list(items: &[&VariableValue]) -> Computed {
    json::to_value(&Json::Array(to_json(items)?))
}

/// Builds a dict from alternating keys and items.
pub(super) fn dict(pairs: &[&VariableValue]) -> Computed {
    let keys = pairs.iter().step_by(2).map(|key| text_of(key));
    let items = to_json(pairs)?.into_iter().skip(1).step_by(2);
    let entries = keys.zip(items).map(|(key, item)| Ok((key?.to_owned(), item)));
    json::to_value(&Json::Object(entries.collect::<Result<_, VarSubError>>()?))
}

/// Builds a dict from a list of `[key, item]` pairs.
pub(super) fn dict_of_pairs(pairs: &VariableValue) -> Computed {
    let entries = items_of(pairs)?.into_iter().map(|pair| match pair.as_array().map(Vec::as_slice) {
        Some([Json::String(key), item]) => Ok((key.clone(), item.clone())),
        _ => Err(VarSubError::new("expected a text with its item")),
    });
    json::to_value(&Json::Object(entries.collect::<Result<_, _>>()?))
}

pub(super) fn len(value: &VariableValue) -> Result<usize, VarSubError> {
    Ok(match &value.value {
        Some(Value::Str(text)) => text.chars().count(),
        Some(Value::Array(array)) => array.items.len(),
        Some(Value::JsonArr(text)) if json::is_canonical(text, JsonShape::Array) => json::items(text).count(),
        _ if is_dict(value) => entries_of(value)?.len(),
        _ => items_of(value)?.len(),
    })
}

pub(super) fn contains(container: &VariableValue, item: &VariableValue) -> Result<bool, VarSubError> {
    match &container.value {
        Some(Value::Str(text)) => Ok(text.contains(text_of(item)?)),
        _ if is_dict(container) => Ok(entries_of(container)?.contains_key(text_of(item)?)),
        _ => {
            let item = json::from_value(item)?;
            Ok(items_of(container)?.iter().any(|other| comparison::is_equal_json(other, &item)))
        }
    }
}

pub(super) fn entry(dict: &VariableValue, key: &VariableValue) -> Result<Option<VariableValue>, VarSubError> {
    entries_of(dict)?.get(text_of(key)?).map(json::to_value).transpose()
}

pub(super) fn item(container: &VariableValue, key: &VariableValue) -> Computed {
    match &container.value {
        Some(Value::Array(array)) => Ok(array.items[position(key, array.items.len())?].clone()),
        Some(Value::Str(text)) => {
            let position = position(key, len(container)?)?;
            Ok(of(Value::Str(text.chars().skip(position).take(1).collect())))
        }
        Some(Value::JsonArr(text)) if json::is_canonical(text, JsonShape::Array) => {
            let items: Vec<&str> = json::items(text).collect();
            json::to_value(&json::parse_any(items[position(key, items.len())?])?)
        }
        _ if is_dict(container) => entry(container, key)?.ok_or_else(|| VarSubError::new("the key is missing")),
        _ => {
            let items = items_of(container)?;
            json::to_value(&items[position(key, items.len())?])
        }
    }
}

pub(super) fn with_item(container: &VariableValue, key: &VariableValue, item: &VariableValue) -> Computed {
    let item = json::from_value(item)?;
    if is_dict(container) {
        let mut entries = entries_of(container)?;
        entries.insert(text_of(key)?.to_owned(), item);
        return json::to_value(&Json::Object(entries));
    }
    let mut items = items_of(container)?;
    let position = position(key, items.len())?;
    items[position] = item;
    json::to_value(&Json::Array(items))
}

pub(super) fn append(list: &VariableValue, item: &VariableValue) -> Computed {
    let item = json::from_value(item)?;
    if let Some(Value::JsonArr(text)) = &list.value
        && json::is_canonical(text, JsonShape::Array)
    {
        return Ok(of(Value::JsonArr(json::append(text, &item)?)));
    }
    let mut items = items_of(list)?;
    items.push(item);
    json::to_value(&Json::Array(items))
}

/// Joins two texts or two lists.
pub(super) fn concat(left: &VariableValue, right: &VariableValue) -> Computed {
    if let Some(Value::Str(text)) = &left.value {
        return Ok(of(Value::Str([text.as_str(), text_of(right)?].concat())));
    }
    let mut items = items_of(left)?;
    items.extend(items_of(right)?);
    json::to_value(&Json::Array(items))
}

/// Returns a part of a text or a list. A bound that is NULL is the start or the end.
pub(super) fn slice(sequence: &VariableValue, start: &VariableValue, stop: &VariableValue) -> Computed {
    let len = len(sequence)?;
    let bound = |index: &VariableValue, default: usize| match index.value {
        None => Ok(default),
        Some(_) => offset(index, len).map(|offset| offset.clamp(0, len as i64) as usize),
    };
    let (start, stop) = (bound(start, 0)?, bound(stop, len)?);
    match &sequence.value {
        Some(Value::Str(text)) => Ok(of(Value::Str(text.chars().take(stop).skip(start).collect()))),
        _ => json::to_value(&items_of(sequence)?.into_iter().take(stop).skip(start).collect()),
    }
}

/// Returns a list with the result of `choose` for each key and item of a dict.
pub(super) fn entries(dict: &VariableValue, choose: fn(Json, Json) -> Json) -> Computed {
    json::to_value(&entries_of(dict)?.into_iter().map(|(key, item)| choose(Json::String(key), item)).collect())
}

/// Returns the items of a list or the characters of a text as an Array, in which reading an item takes constant time.
pub(super) fn array(sequence: &VariableValue) -> Computed {
    let items = match &sequence.value {
        Some(Value::Array(_)) => return Ok(sequence.clone()),
        Some(Value::Str(text)) => text.chars().map(|character| of(Value::Str(character.into()))).collect(),
        _ => items_of(sequence)?.iter().map(json::to_value).collect::<Result<_, _>>()?,
    };
    Ok(of(Value::Array(pb::Array { items, element_type: None })))
}
