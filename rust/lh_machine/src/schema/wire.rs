//! Passes a value in any encoding of the contract through the reader, and converts it to its declared type.

use std::{borrow::Cow, collections::BTreeSet, ops::BitOr};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde_json::Value as Json;

use super::{
    data::{Content, Data, quoted},
    formats::{TextFormat, date_time_text},
    offsets,
    reader::{self, Defaults, Mismatch, Strictness},
    rule::{NumberBounds, Rule, RuleKind, Schema},
};
use crate::{
    MachineVersion,
    node::instant,
    pb::{self, TypeDefinition, VariableType, VariableValue, variable_value::Value},
    value::{self, StructDefs, json, json_conversion, types},
    version::{STRICT_SCHEMAS, TIMESTAMP_OFFSETS},
};

/// The only key of the object around a value of a union without a common type.
pub const WRAPPER: &str = "value";

/// The type that the contract declares for a value, if any, with the StructDefs that it may refer to.
pub type DeclaredType<'a> = Option<(&'a TypeDefinition, &'a dyn StructDefs)>;

/// Checks a value against a rule of a schema. Returns its stored encoding; `None` if it has that already. What JSON
/// cannot express, such as NaN or malformed text, is left to the checks of the contract.
///
/// # Errors
/// The first part that does not fit.
pub fn read(
    rule: (&Schema, &Rule),
    value: &VariableValue,
    declared: DeclaredType<'_>,
    strictness: Strictness,
    version: MachineVersion,
) -> Result<Option<VariableValue>, Mismatch> {
    read_with(value_of, rule, value, declared, strictness, Defaults::Filled, version)
}

/// Works like a strict [`read`], but gives omitted fields no defaults. A time needs a zone only if its rule says so.
///
/// # Errors
/// The first part that does not fit.
pub fn read_without_defaults(
    rule: (&Schema, &Rule),
    value: &VariableValue,
    declared: DeclaredType<'_>,
    version: MachineVersion,
) -> Result<Option<VariableValue>, Mismatch> {
    read_with(value_with_naive_times, rule, value, declared, Strictness::Strict, Defaults::Omitted, version)
}

/// Returns a default that a schema has as JSON in its stored encoding. Its times need no zone, because it comes from
/// the Python source of its receiver (03/E-5301).
///
/// # Errors
/// The first part that does not fit.
pub fn read_default(
    rule: (&Schema, &Rule),
    text: &str,
    declared: DeclaredType<'_>,
    version: MachineVersion,
) -> Result<VariableValue, Mismatch> {
    let convert: Conversion = if version.is_at_least(TIMESTAMP_OFFSETS) { value_with_naive_times } else { value_of };
    let value = value_of(text, None)?;
    let stored = read_with(convert, rule, &value, declared, Strictness::Strict, Defaults::Filled, version)?;
    Ok(stored.unwrap_or(value))
}

/// Converts JSON text to a value of a declared type.
type Conversion = fn(&str, DeclaredType<'_>) -> Result<VariableValue, Mismatch>;

/// Works like [`value_of`], but reads a time without a zone as UTC. The type notes then say that it had no zone.
fn value_with_naive_times(text: &str, declared: DeclaredType<'_>) -> Result<VariableValue, Mismatch> {
    value_of(text, declared).or_else(|mismatch| {
        let (Ok(mut json), Some((definition, defs))) = (json::parse_any(text), declared) else { return Err(mismatch) };
        offsets::assume_utc(&mut json, definition, defs);
        value_of(&json.to_string(), declared)
    })
}

fn read_with(
    convert: Conversion,
    (schema, rule): (&Schema, &Rule),
    value: &VariableValue,
    declared: DeclaredType<'_>,
    strictness: Strictness,
    defaults: Defaults,
    version: MachineVersion,
) -> Result<Option<VariableValue>, Mismatch> {
    check_whole_float((schema, rule), value, strictness, version)?;
    let Some(text) = text_of(value) else { return Ok(None) };
    let Some(data) = Data::parse(&text).filter(has_distinct_keys) else { return Ok(None) };
    let wrapped = match &data.content {
        Content::Members(members) if rule.is_wrapped && members.len() == 1 => data.member(WRAPPER),
        _ => None,
    };
    // A union that is stored as sent is valid if any member accepts it, so each member is tried separately.
    let mut reading = match rule
        .members()
        .iter()
        .filter(|_| rule.is_as_sent)
        .find_map(|member| reader::read(schema, member, &data, strictness, defaults, version).ok())
    {
        Some(reading) => reading,
        None => reader::read(schema, rule, wrapped.unwrap_or(&data), strictness, defaults, version)?,
    };
    // The value stays as it is if it was only to be checked, or if it has a Struct. JSON could not say which fields of
    // the Struct are masked.
    if matches!(strictness, Strictness::Python | Strictness::Bounds) || has_struct(value) {
        return Ok(None);
    }
    if rule.is_as_sent {
        return if reading.has_long_number { Err(Mismatch::long_number()) } else { Ok(None) };
    }
    if rule.is_wrapped && reading.text != "null" {
        reading.text = format!("{{\"{WRAPPER}\":{}}}", reading.text);
        reading.is_changed |= wrapped.is_none();
    }
    let is_native = matches!(value.value, Some(Value::UtcTimestamp(_))) && reading.text.starts_with('"');
    if (!reading.is_changed || is_native) && declared.is_none_or(|(declared, _)| has_encoding(value, declared)) {
        return Ok(None);
    }
    let renamed = declared.filter(|_| version.is_at_least(STRICT_SCHEMAS)).and_then(|(declared, defs)| {
        let mut json = json::parse_any(&reading.text).ok()?;
        name_fields(&mut json, declared, defs).then(|| json.to_string())
    });
    let text = renamed.as_ref().unwrap_or(&reading.text);
    let notes = match &reading.unset_fields {
        Some(unset_fields) => value::type_notes::with_unset_fields(&value.type_notes, unset_fields),
        None => value.type_notes.clone(),
    };
    let converted = convert(text, declared).map_err(|mismatch| match Data::parse(text) {
        Some(data) if version.is_at_least(STRICT_SCHEMAS) && !has_distinct_keys(&data) => {
            Mismatch::new("must not have two keys with the same meaning")
        }
        _ => mismatch,
    })?;
    let mut stored = value::type_notes::attach(converted, notes);
    if reading.has_special_float {
        value::type_notes::require(&mut stored);
    }
    if version.is_at_least(TIMESTAMP_OFFSETS) {
        offsets::keep(&mut stored, text);
    }
    Ok(Some(stored))
}

/// Refuses NaN or an infinity as a whole value if the bounds of its float exclude it (03/E-6309).
fn check_whole_float(
    (schema, rule): (&Schema, &Rule),
    value: &VariableValue,
    strictness: Strictness,
    version: MachineVersion,
) -> Result<(), Mismatch> {
    let applies = strictness == Strictness::Strict && schema.bounds_special_floats(version);
    match (&value.value, applies.then(|| float_bounds(rule)).flatten()) {
        (Some(Value::Double(float)), Some(bounds)) if !float.is_finite() && !bounds.allow_special(*float) => {
            Err(Mismatch::out_of_bounds("must be a finite number"))
        }
        _ => Ok(()),
    }
}

/// Refuses a text such as `NaN` for a float in a value whose schema would accept it (03/E-6309).
///
/// # Errors
/// The first part that does not fit.
pub fn refuse_special_floats(
    (schema, rule): (&Schema, &Rule),
    value: &VariableValue,
    version: MachineVersion,
) -> Result<(), Mismatch> {
    let text = schema.has_special_floats(version).then(|| text_of(value)).flatten().unwrap_or_default();
    // Any letter of a JSON text may be written as an escape.
    let may_have_one = ["NaN", "Infinity", r"\u004", r"\u006", r"\u007"].iter().any(|part| text.contains(part));
    let Some(data) = may_have_one.then(|| Data::parse(&text)).flatten() else { return Ok(()) };
    let wrapped = match &data.content {
        Content::Members(members) if rule.is_wrapped && members.len() == 1 => data.member(WRAPPER),
        _ => None,
    };
    let check = |rule, data| reader::check_without_special_floats((schema, rule), data, version);
    if rule.is_as_sent && rule.members().iter().any(|member| check(member, &data).is_ok()) {
        return Ok(());
    }
    check(rule, wrapped.unwrap_or(&data))
}

/// Returns the bounds of a rule whose only values besides null are floats.
fn float_bounds(rule: &Rule) -> Option<&NumberBounds> {
    let mut members = rule.present_members();
    let (RuleKind::Double(bounds), None) = (&members.next()?.kind, members.next()) else { return None };
    Some(bounds)
}

/// Gives the fields of Structs in JSON the names that their StructDef has, and returns whether any field was renamed.
/// The published Python clients write the names of the attributes instead, in snake case (03/E-1382).
fn name_fields(json: &mut Json, declared: &TypeDefinition, defs: &dyn StructDefs) -> bool {
    let rename_all =
        |parts: Vec<&mut Json>, item| parts.into_iter().map(|it| name_fields(it, item, defs)).fold(false, BitOr::bitor);
    match (json, types::kind(declared)) {
        (Json::Array(items), types::TypeKind::Array(Some(item))) => rename_all(items.iter_mut().collect(), item),
        (Json::Object(members), types::TypeKind::Map(_, Some(item))) => {
            rename_all(members.values_mut().collect(), item)
        }
        (Json::Object(members), types::TypeKind::Struct(_)) => {
            let mut is_changed = false;
            for (name, field) in value::ingress::schema_of(declared, defs).iter().flat_map(|it| &it.fields) {
                let is_it = |key: &&String| key.contains('_') && key.replace('_', "").eq_ignore_ascii_case(name);
                let attribute = members.keys().find(is_it).filter(|_| !members.contains_key(name)).cloned();
                if let Some(member) = attribute.and_then(|it| members.remove(&it)) {
                    members.insert(name.clone(), member);
                    is_changed = true;
                }
                if let Some((member, declared)) = members.get_mut(name).zip(field.field_type.as_ref()) {
                    is_changed |= name_fields(member, declared, defs);
                }
            }
            is_changed
        }
        _ => false,
    }
}

/// Returns whether a value has a decimal that a double would round.
pub fn has_long_number(schema: &Schema, value: &VariableValue, version: MachineVersion) -> bool {
    let Some(text) = text_of(value) else { return false };
    let reading = Data::parse(&text)
        .and_then(|it| reader::read(schema, &schema.root, &it, Strictness::Strict, Defaults::Filled, version).ok());
    reading.is_some_and(|it| it.has_long_number)
}

fn has_distinct_keys(data: &Data<'_>) -> bool {
    let Content::Members(members) = &data.content else { return true };
    members.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() == members.len()
}

/// Returns whether a value needs no conversion to a type. An INT is accepted as a DOUBLE, and stays an INT.
fn has_encoding(value: &VariableValue, declared: &TypeDefinition) -> bool {
    match (&value.value, types::kind(declared)) {
        (None, _) | (Some(Value::Int(_)), types::TypeKind::Primitive(VariableType::Double)) => true,
        (_, types::TypeKind::Primitive(target)) => types::primitive_of_value(value) == Some(target),
        (Some(Value::Array(array)), types::TypeKind::Array(element)) => {
            element.is_none_or(|element| array.items.iter().all(|item| has_encoding(item, element)))
        }
        (Some(Value::Map(map)), types::TypeKind::Map(key, item)) => map.entries.iter().all(|entry| {
            let fits = |part: &Option<VariableValue>, declared: Option<&TypeDefinition>| {
                part.as_ref().zip(declared).is_none_or(|(part, declared)| has_encoding(part, declared))
            };
            fits(&entry.key, key) && fits(&entry.value, item)
        }),
        _ => false,
    }
}

fn has_struct(value: &VariableValue) -> bool {
    match &value.value {
        Some(Value::Struct(_)) => true,
        Some(Value::Array(array)) => array.items.iter().any(has_struct),
        Some(Value::Map(map)) => map.entries.iter().filter_map(|entry| entry.value.as_ref()).any(has_struct),
        _ => false,
    }
}

/// Returns the JSON text of a value, in which JSON that it contains is unchanged.
pub fn text_of(value: &VariableValue) -> Option<Cow<'_, str>> {
    Some(Cow::Owned(match &value.value {
        Some(Value::JsonObj(text) | Value::JsonArr(text)) => {
            let text = text.trim_ascii();
            return Some(Cow::Borrowed(if text.is_empty() { "null" } else { text }));
        }
        Some(Value::UtcTimestamp(_)) => quoted(&date_time_text(&value::convert::to_text(value).ok()?, "+00:00")?),
        Some(Value::Array(array)) => {
            format!("[{}]", array.items.iter().map(text_of).collect::<Option<Vec<_>>>()?.join(","))
        }
        Some(Value::Map(map)) => {
            let entries = map.entries.iter().map(|entry| {
                let key = text_of(entry.key.as_ref().unwrap_or(value::NULL_REF))?;
                let key = if key.starts_with('"') { key } else { Cow::Owned(quoted(&key)) };
                Some(format!("{key}:{}", text_of(entry.value.as_ref().unwrap_or(&value::NULL))?))
            });
            format!("{{{}}}", entries.collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => json::from_value(value).ok()?.to_string(),
    }))
}

/// Returns the key of a Map as the key of a JSON object.
pub fn key_text(key: &VariableValue) -> Option<String> {
    let text = text_of(key)?;
    Some(serde_json::from_str(&text).unwrap_or_else(|_| text.to_string()))
}

/// Converts JSON text to a value of the declared type, or else of the type that the JSON suggests.
///
/// # Errors
/// The type has no such value, or it is too large.
pub fn value_of(text: &str, declared: DeclaredType<'_>) -> Result<VariableValue, Mismatch> {
    // The errors of the conversion quote the value, which may be masked, so they are replaced.
    let unfit = |declared: &TypeDefinition| match types::name(declared) {
        name if name.contains("TIMESTAMP") => Mismatch::new("must have a time zone in each time"),
        name => Mismatch::new(format!("must fit the type {name}")),
    };
    let too_large = |_| Mismatch::new("must be smaller");
    value::check_bytes(text.len()).map_err(too_large)?;
    let json = json::parse_any(text).map_err(|_| Mismatch::new("must be JSON whose numbers fit into doubles"))?;
    match declared {
        Some((declared, defs)) => json_conversion::to_native(&json, Some(declared), defs).map_err(|_| unfit(declared)),
        None => json::to_value(&json).map_err(too_large),
    }
}

/// Returns the result of a run in the one encoding of its type, which published clients can read; `None` if it has that
/// encoding already.
pub fn result_of(rule: &Rule, value: &VariableValue) -> Option<VariableValue> {
    let is = |format| rule.present_members().all(|it| matches!(it.kind, RuleKind::Formatted(own, _) if own == format));
    match value.value.as_ref()? {
        // Only a time in UTC is converted, because a TIMESTAMP would lose any other zone.
        Value::Str(text) if is(TextFormat::DateTime) && (text.ends_with("+00:00") || text.ends_with('Z')) => {
            instant::parse(text).map(|it| value::of(Value::UtcTimestamp(it)))
        }
        Value::Str(text) if is(TextFormat::Bytes) => BASE64.decode(text).ok().map(|it| value::of(Value::Bytes(it))),
        _ => container_as_json(value),
    }
}

/// Returns an Array or a Map as JSON, unless it has a Struct.
pub fn container_as_json(value: &VariableValue) -> Option<VariableValue> {
    let is_container = matches!(value.value, Some(Value::Array(_) | Value::Map(_))) && !has_struct(value);
    value_of(&text_of(is_container.then_some(value)?)?, None).ok()
}

/// Returns an Array or a Map of Structs as the JSON that a worker writes for it (03/E-1761). `None` if `attributes`
/// lacks one of the StructDefs, or if a field is masked, which JSON cannot express.
pub fn structs_as_json(value: &VariableValue, attributes: &Json) -> Option<VariableValue> {
    if !matches!(value.value, Some(Value::Array(_) | Value::Map(_))) || value::mask::has_masked_fields(value) {
        return None;
    }
    let mut renamed = value.clone();
    replace_structs(&mut renamed, attributes)?;
    container_as_json(&renamed)
}

/// Replaces each Struct by a Map from the names of its attributes.
fn replace_structs(value: &mut VariableValue, attributes: &Json) -> Option<()> {
    if let Some(Value::Struct(structure)) = &mut value.value {
        let names = attributes.get(&structure.struct_def_id.as_ref()?.name)?;
        let entries = structure.r#struct.take().into_iter().flat_map(|it| it.fields).map(|(name, field)| {
            let key = names[&name].as_str().map_or_else(|| name.clone(), str::to_owned);
            pb::map::Entry { key: Some(value::of(Value::Str(key))), value: field.value }
        });
        *value = value::of(Value::Map(pb::Map { entries: entries.collect(), map_type: None }));
    }
    match &mut value.value {
        Some(Value::Array(array)) => array.items.iter_mut().try_for_each(|it| replace_structs(it, attributes)),
        Some(Value::Map(map)) => {
            map.entries.iter_mut().filter_map(|it| it.value.as_mut()).try_for_each(|it| replace_structs(it, attributes))
        }
        _ => Some(()),
    }
}

/// Returns whether a reader without annotations gets the same values of a type from JSON.
pub fn is_json(declared: &TypeDefinition) -> bool {
    use VariableType::{Bool, Double, Int, JsonArr, JsonObj, Str};
    match types::kind(declared) {
        types::TypeKind::Primitive(kind) => matches!(kind, Bool | Double | Int | JsonArr | JsonObj | Str),
        types::TypeKind::Array(item) => item.is_some_and(is_json),
        types::TypeKind::Map(key, item) => {
            matches!(key.map(types::kind), Some(types::TypeKind::Primitive(Str))) && item.is_some_and(is_json)
        }
        _ => false,
    }
}
