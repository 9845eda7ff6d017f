//! Turns the value that a limit refers to into a key: equal values have one key, and different ones do not (04/L-9).
//!
//! A limit with `by`, such as `by="customer"`, has a permit pool for each key. A pool is named after the digest of its
//! key, so that the name reveals no personal data. Names are in keys of the store, in timers and in rate windows, which
//! outlive a run; the value itself is only stored with requests and permits of work that exists.

use ring::digest::{SHA256, digest};
use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    mutants::{self, Mutant},
    pb::{VariableType, VariableValue, variable_value::Value},
    value::{
        NULL, convert, json,
        mask::{self, MASK},
        types,
    },
};

/// Maximum length of a value that clients see, in bytes. A longer one is replaced by its start and its hash.
const LABEL_BYTES_MAX: usize = 128;

/// First letter of a digest in the name of a pool.
const HASHED: char = '\u{1}';

/// First letter of the hash of a masked value in the name of a pool without a digest.
const MASKED: char = '\0';

/// The lowest DOUBLE that is no INT: 2^63.
const INT_END: f64 = 9_223_372_036_854_775_808.0;

/// A value as a key of a limit.
#[derive(Debug, PartialEq)]
pub struct LimitKey {
    /// Start of the SHA-256 of the value's type and the hash of its text.
    pub digest: u128,
    /// The value as clients may see it.
    pub label: String,
}

impl LimitKey {
    /// Returns the key of a value; `None` for NULL.
    pub fn of(value: Option<&VariableValue>, is_masked: bool) -> Option<Self> {
        let value = value.unwrap_or(crate::value::NULL_REF);
        let shared = || (VariableType::Str, String::new());
        let (kind, text) = typed_text(value).or_else(|| mutants::is_on(Mutant::MissingKeyShared).then(shared))?;
        let digest = digest_of(kind, xxh3_128(text.as_bytes()));
        let label = match (is_masked, types::primitive_of_value(value)) {
            (true, _) => MASK.to_owned(),
            (false, Some(_)) => shortened(text),
            (false, None) => {
                let mut visible = value.clone();
                mask::mask_structs(&mut visible);
                shortened(item_text(&visible))
            }
        };
        Some(Self { digest, label })
    }
}

/// Returns the type of a value, and a text that only equal values of this type have. Numbers are equal by their values
/// (01/CMP-1), and collections by their contents.
fn typed_text(value: &VariableValue) -> Option<(VariableType, String)> {
    match value.value.as_ref()? {
        Value::Double(number) if is_whole(*number) => Some((VariableType::Int, (*number as i64).to_string())),
        Value::Array(_) | Value::Map(_) | Value::Struct(_) if mutants::is_on(Mutant::CompoundKeysShared) => {
            Some((VariableType::JsonObj, String::new()))
        }
        Value::JsonObj(_) | Value::JsonArr(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            Some((VariableType::JsonObj, item_text(value))).filter(|(_, text)| text != "null")
        }
        _ => types::primitive_of_value(value).zip(convert::to_text(value).ok()),
    }
}

fn is_whole(number: f64) -> bool {
    number.fract() == 0.0 && (-INT_END..INT_END).contains(&number)
}

/// Returns a text like JSON, with sorted entries, that also shows the type of each item.
fn item_text(value: &VariableValue) -> String {
    let text_of = |value: &Option<VariableValue>| item_text(value.as_ref().unwrap_or(&NULL));
    match &value.value {
        None => "null".to_owned(),
        Some(Value::Str(text)) => quoted(text),
        Some(Value::Int(number)) => number.to_string(),
        Some(Value::Double(number)) => number_text(*number),
        Some(Value::Bool(flag)) => flag.to_string(),
        Some(Value::JsonObj(text) | Value::JsonArr(text)) => match json::of_json_value(value) {
            Ok(parsed) => json_text(&parsed.unwrap_or_default()),
            Err(_) => format!("JSON({})", quoted(text)),
        },
        Some(Value::Array(array)) => list_text(array.items.iter().map(item_text)),
        Some(Value::Map(map)) => entries_text(map.entries.iter().map(|it| (text_of(&it.key), text_of(&it.value)))),
        Some(Value::Struct(structure)) => {
            let name = structure.struct_def_id.as_ref().map_or("", |id| &id.name);
            let fields = structure.r#struct.iter().flat_map(|inline| &inline.fields);
            let fields = fields.map(|(name, field)| (quoted(name), text_of(&field.value)));
            // A later version of the StructDef may have further fields.
            format!("{name}{}", entries_text(fields.filter(|(_, text)| text != "null")))
        }
        Some(Value::Bytes(_) | Value::WfRunId(_) | Value::UtcTimestamp(_)) => {
            let (kind, text) = typed_text(value).unwrap_or_default();
            format!("{}({})", kind.as_str_name(), quoted(&text))
        }
    }
}

fn json_text(json: &Json) -> String {
    match json {
        Json::Array(items) => list_text(items.iter().map(json_text)),
        Json::Object(fields) => entries_text(fields.iter().map(|(name, field)| (quoted(name), json_text(field)))),
        Json::Number(number) if number.is_f64() => number_text(number.as_f64().unwrap_or_default()),
        _ => json.to_string(),
    }
}

fn quoted(text: &str) -> String {
    Json::from(text).to_string()
}

fn number_text(number: f64) -> String {
    if is_whole(number) { (number as i64).to_string() } else { format!("{number:?}") }
}

fn list_text(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

fn entries_text(entries: impl Iterator<Item = (String, String)>) -> String {
    let mut entries: Vec<String> = entries.map(|(key, value)| format!("{key}:{value}")).collect();
    entries.sort_unstable();
    format!("{{{}}}", entries.join(","))
}

/// Returns the digest of a value by the hash of its text, which the pools of older releases have as well. That hash
/// alone could be reversed for short texts.
fn digest_of(kind: VariableType, text_hash: u128) -> u128 {
    let bytes = [&[kind as u8][..], &text_hash.to_be_bytes()].concat();
    let digest = digest(&SHA256, &bytes);
    digest.as_ref().iter().take(size_of::<u128>()).fold(0, |sum, byte| sum << 8 | u128::from(*byte))
}

fn shortened(text: String) -> String {
    if text.len() <= LABEL_BYTES_MAX {
        return text;
    }
    let start = text.floor_char_boundary(LABEL_BYTES_MAX / 2);
    format!("{}… {:032x}", &text[..start], xxh3_128(text.as_bytes()))
}

/// Returns the last part of the name of a pool, for the key with this digest.
pub fn hashed_name(digest: u128) -> String {
    format!("{HASHED}{digest:032x}")
}

/// Returns the last part of the name of a pool for a limit of an older release, without `has_hashed_keys`: the text of
/// the value, if it has one.
pub fn plain_name(value: Option<&VariableValue>, is_masked: bool) -> String {
    let text = value.and_then(|value| convert::to_text(value).ok()).unwrap_or_default();
    if is_masked { format!("{MASKED}{:032x}", xxh3_128(text.as_bytes())) } else { shortened(text) }
}

/// Returns the last part of the name of a pool, unless it is a digest.
pub fn plain_name_in(pool: &str) -> Option<&str> {
    Some(pool.splitn(3, '/').nth(2).unwrap_or_default()).filter(|name| !name.starts_with(HASHED))
}

/// Returns the digest of the value of this type whose [`plain_name`] is `name`.
pub fn digest_of_plain_name(name: &str, kind: VariableType) -> u128 {
    let of_long = || name.rsplit_once("… ").filter(|(start, _)| start.len() > LABEL_BYTES_MAX / 2 - 4).map(|it| it.1);
    let hash = name.strip_prefix(MASKED).or_else(of_long).and_then(|hash| u128::from_str_radix(hash, 16).ok());
    digest_of(kind, hash.unwrap_or_else(|| xxh3_128(name.as_bytes())))
}

/// Returns the value of a pool as clients may see it. `label` is that of a request or permit, if the pool has one.
pub fn shown_value<'a>(pool: &'a str, label: Option<&'a str>) -> &'a str {
    match plain_name_in(pool) {
        Some(name) if name.starts_with(MASKED) => MASK,
        Some(name) => name,
        None => label.unwrap_or("(not kept)"),
    }
}
