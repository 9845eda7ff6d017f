//! Converts JSON to the Array, Map or Struct of a declared type, and back (CST-7).

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde_json::Value as Json;

use super::{
    NULL, StructDefs, VarSubError, bounds, convert, ingress, json, of, text, type_notes,
    types::{self, TypeKind},
};
use crate::{
    node::instant,
    pb::{self, TypeDefinition, VariableType, VariableValue, variable_value::Value},
};

/// Returns whether values of one type are converted to the other here.
pub fn exists(source: &TypeDefinition, target: &TypeDefinition) -> bool {
    let is_json_of = |json: &TypeDefinition, native: &TypeDefinition| {
        matches!(
            (types::primitive_of(json), types::kind(native)),
            (Some(VariableType::JsonArr), TypeKind::Array(_))
                | (Some(VariableType::JsonObj), TypeKind::Map(..) | TypeKind::Struct(_) | TypeKind::InlineStruct(_))
        )
    };
    is_json_of(source, target) || is_json_of(target, source)
}

/// Converts the value if it is JSON and the target is not, or the reverse. Returns any other value unchanged.
///
/// # Errors
/// A part does not fit its type, with its position; the result is too large.
pub fn convert(
    value: VariableValue,
    target: &TypeDefinition,
    defs: &dyn StructDefs,
) -> Result<VariableValue, VarSubError> {
    let is_needed = matches!(
        (&value.value, types::kind(target)),
        (Some(Value::JsonArr(_)), TypeKind::Array(_))
            | (Some(Value::JsonObj(_)), TypeKind::Map(..) | TypeKind::Struct(_) | TypeKind::InlineStruct(_))
            | (Some(Value::Array(_)), TypeKind::Primitive(VariableType::JsonArr))
            | (Some(Value::Map(_) | Value::Struct(_)), TypeKind::Primitive(VariableType::JsonObj))
    );
    if !is_needed || !defs.converts_json() {
        return Ok(value);
    }
    let native = type_notes::carry(value, |value| to_native(&json::from_value(&value)?, Some(target), defs))?;
    let converted = ingress::accept(target, native, defs)?;
    bounds::check_value(&converted)?;
    Ok(converted)
}

/// Converts JSON to the *native* form of a type: an Array, a Map, a Struct or a primitive value. A container that does
/// not fit stays JSON; [`ingress::accept`] then rejects it, and adds the element types to all others.
pub(crate) fn to_native(
    json: &Json,
    target: Option<&TypeDefinition>,
    defs: &dyn StructDefs,
) -> Result<VariableValue, VarSubError> {
    let Some(target) = target else { return json::to_value(json) };
    Ok(of(match (json, types::kind(target)) {
        (Json::Null, _) => return Ok(NULL),
        (Json::Array(items), TypeKind::Array(element)) => {
            let items = items.iter().enumerate();
            let items =
                items.map(|(at, item)| to_native(item, element, defs).map_err(|it| it.at(format!("item {at}"))));
            Value::Array(pb::Array { items: items.collect::<Result<_, _>>()?, element_type: None })
        }
        (Json::Object(members), TypeKind::Map(key_type, value_type)) => {
            let entries = members.iter().enumerate().map(|(at, (key, value))| {
                let key = from_text(key, key_type.and_then(types::primitive_of).unwrap_or(VariableType::Str));
                let key = key.map_err(|error| error.at(format!("key of entry {at}")))?;
                let value = to_native(value, value_type, defs).map_err(|it| it.at(format!("value of entry {at}")))?;
                Ok(pb::map::Entry { key: Some(key), value: Some(value) })
            });
            Value::Map(pb::Map { entries: entries.collect::<Result<_, VarSubError>>()?, map_type: None })
        }
        (Json::Object(members), kind @ (TypeKind::Struct(_) | TypeKind::InlineStruct(_))) => {
            let schema = ingress::schema_of(target, defs);
            let fields = members.iter().map(|(name, member)| {
                let declared = schema.and_then(|schema| schema.fields.get(name)?.field_type.as_ref());
                let value = to_native(member, declared, defs).map_err(|error| error.at(format!("field {name}")))?;
                Ok((name.clone(), pb::StructField { value: Some(value), masked: false }))
            });
            let fields = fields.collect::<Result<_, VarSubError>>()?;
            let struct_def_id = if let TypeKind::Struct(id) = kind { Some(id.clone()) } else { None };
            Value::Struct(pb::Struct { struct_def_id, r#struct: Some(pb::InlineStruct { fields }) })
        }
        (
            Json::String(text),
            TypeKind::Primitive(target @ (VariableType::Timestamp | VariableType::Bytes | VariableType::WfRunId)),
        ) => return from_text(text, target),
        (_, TypeKind::Primitive(target)) => {
            let value = json::to_value(json)?;
            return match (&value.value, target) {
                (Some(Value::Int(_)), VariableType::Double) => convert::convert(&value, target),
                _ if types::primitive_of_value(&value) == Some(target) => Ok(value),
                _ => Err(VarSubError::new(format!(
                    "expected {} but got {}",
                    target.as_str_name(),
                    types::value_name(&value)
                ))),
            };
        }
        _ => return json::to_value(json),
    }))
}

/// Parses the text that JSON has for a value of this type.
fn from_text(source: &str, target: VariableType) -> Result<VariableValue, VarSubError> {
    let parsed = match target {
        VariableType::Timestamp => instant::parse(source).map(Value::UtcTimestamp),
        VariableType::Bytes => BASE64.decode(source).ok().map(Value::Bytes),
        _ => return convert::convert(&of(Value::Str(source.to_owned())), target),
    };
    let unparsable = || format!("Cannot parse '{}' as {}", text::excerpt(source), target.as_str_name());
    parsed.map(of).ok_or_else(|| VarSubError::new(unparsable()))
}
