//! Records the values that a signed form shows, and reads the same values again later (06/E-5705 to E-5707).
//!
//! The workflow *declares* them with `shows=`. Otherwise they are the *title values*, which come from the same variables
//! and fields as the title of the run (see `title.rs`), but none is left out, and optional inputs count too. Each has a
//! digest of its whole content, which reveals a change even if the value is masked or shortened.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE},
};
use prost::Message;
use ring::digest::{SHA256, digest};
use serde_json::Value as Json;

use super::{inputs, title};
use crate::{
    admin::DeclaredValue,
    index,
    internal::{ShownValue, ShownValues},
    pb::{self, VariableValue, variable_value::Value},
    read::{public_variable, response_size::shorten_values},
    run::{Run, VariableRef, encoding::large_values::LARGE_VALUE_BYTES},
    value::{json, mask, truncate::truncate_middle},
};

/// Size of the values of one form after which only short values stay whole, in bytes. Each form stores its own copy.
const FORM_BYTES_MAX: usize = 128 << 10;

/// Size up to which a value, or a text in a long record, is never shortened, in bytes.
const SHORT_VALUE_BYTES: usize = 1 << 10;

/// Allowance for the quotes and separators around a field of a record, and for the record's own encoding, in bytes.
const FIELD_SYNTAX_BYTES: usize = 16;

/// Returns the title values of a run, for a signed form that opens now.
pub fn record(run: &Run) -> ShownValues {
    let mut values = Vec::new();
    let is_input = |it: &pb::ThreadVarDef| it.required || inputs::has_start_value(run, title::name_of(it));
    for definition in title::indexed_or(run, is_input) {
        let whole = (definition.searchable || definition.json_indexes.is_empty()).then_some("");
        let fields = definition.json_indexes.iter().map(|it| it.field_path.trim_start_matches(['$', '.']));
        values.extend(whole.into_iter().chain(fields).map(|field| ShownValue {
            variable: title::name_of(definition).to_owned(),
            field: field.to_owned(),
            ..Default::default()
        }));
    }
    read(ShownValues { values, ..Default::default() }, |name| run.variables.get(&VariableRef::new(0, name)))
}

/// Returns the first variable among the title values of which the server has only a description, such as `<Invoice>`,
/// so that it cannot record the searchable fields (06/E-6504).
pub fn unreadable_variable<'a>(run: &Run, shown: &'a ShownValues) -> Option<&'a str> {
    let is_description = |name: &&str| {
        let value = run.variables.get(&VariableRef::new(0, *name)).and_then(|it| it.value.as_ref()?.value.as_ref());
        matches!(value, Some(Value::Str(text)) if text.starts_with('<') && text.ends_with('>'))
    };
    shown.values.iter().filter(|it| !it.field.is_empty()).map(|it| it.variable.as_str()).find(is_description)
}

/// Returns the values of `shows=`. The worker has read them from the workflow's objects, because a variable does not
/// say which of its texts are files. Only the variable has the masks, so it replaces a value that may contain a secret.
pub fn record_declared(run: &Run, declared: Vec<DeclaredValue>) -> ShownValues {
    let entries = declared.into_iter().map(|DeclaredValue { variable, field, value, .. }| {
        let stored = run.variables.get(&VariableRef::new(0, &variable));
        let digest = stored.and_then(|stored| value_and_digest(stored, &field)).map(|(_, digest)| digest);
        let masked = stored.and_then(|stored| masked_part(stored, &field));
        let value = masked.map_or(value, |masked| shortened(masked, LARGE_VALUE_BYTES));
        ShownValue { variable, field, value, digest: digest.unwrap_or_default(), ..Default::default() }
    });
    ShownValues { values: entries.collect(), is_declared: true, ..Default::default() }
}

/// Returns the values of `shows=` in a watched form. The worker has decided on their masks, because they may belong to
/// a helper (06/E-8100, E-8105).
pub fn record_watched(declared: Vec<DeclaredValue>, watch_id: String) -> ShownValues {
    let entries = declared.into_iter().map(|DeclaredValue { variable, field, value, is_masked, is_local, .. }| {
        let whole = value.as_ref().and_then(|value| value.value.clone());
        let value = public_variable(pb::Variable { value, masked: is_masked, ..Default::default() }).value;
        let is_confidential = value.as_ref().is_some_and(|public| public.value != whole);
        ShownValue { variable, field, value, is_local, is_confidential, digest: Vec::new() }
    });
    ShownValues { values: entries.collect(), is_declared: true, watch_id }
}

/// Returns a variable or its field as clients see it, unless it is certain that no mask applies to it.
fn masked_part(variable: &pb::Variable, field: &str) -> Option<VariableValue> {
    if variable.masked {
        return Some(mask::mask_value());
    }
    let whole = variable.value.as_ref()?;
    let public = public_variable(variable.clone()).value.filter(|public| public.value != whole.value)?;
    let Some(public_part) = part(&public, field) else { return Some(mask::mask_value()) };
    (part(whole, field).map(|content| content.value).as_ref() != Some(&public_part.value)).then_some(public_part)
}

/// Returns whether two values of a variable are known to have the same content in a field.
pub fn have_same_field(first: &VariableValue, second: &VariableValue, field: &str) -> bool {
    part(first, field).zip(part(second, field)).is_some_and(|(first, second)| first.value == second.value)
}

/// Replaces the values in `shown` by the present ones. `variable_named` finds a variable of thread 0.
///
/// A reader must be able to tell a changed value from an edit of its class (06/E-6505). So in a value with another
/// digest, the recorded files keep their recorded form. If a field has gone, its whole variable follows the entries.
pub fn read<'a>(mut shown: ShownValues, variable_named: impl Fn(&str) -> Option<&'a pb::Variable>) -> ShownValues {
    let recorded_json: String = shown.values.iter().filter_map(|it| json_text(it.value.as_ref()?)).collect();
    let mut total_bytes = 0;
    let mut position = 0;
    let recorded_count = shown.values.len();
    while let Some(entry) = shown.values.get_mut(position) {
        let found = variable_named(&entry.variable).and_then(|variable| value_and_digest(variable, &entry.field));
        let (value, digest) = found.unzip();
        let digest = digest.unwrap_or_default();
        let differs = position >= recorded_count || !entry.digest.is_empty() && entry.digest != digest;
        let has_lost_field = differs && digest.is_empty() && !entry.field.is_empty();
        let value = value.map(|value| if differs { with_recorded_files(value, &recorded_json) } else { value });
        let bytes_max = FORM_BYTES_MAX.saturating_sub(total_bytes).clamp(SHORT_VALUE_BYTES, LARGE_VALUE_BYTES);
        entry.value = value.and_then(|value| shortened(value, bytes_max));
        entry.digest = digest;
        total_bytes += entry.value.as_ref().map_or(0, Message::encoded_len);
        let variable = entry.variable.clone();
        if has_lost_field && shown.values[recorded_count..].iter().all(|added| added.variable != variable) {
            shown.values.push(ShownValue { variable, ..Default::default() });
        }
        position += 1;
    }
    shown
}

fn json_text(value: &VariableValue) -> Option<&str> {
    match value.value.as_ref()? {
        Value::JsonObj(text) | Value::JsonArr(text) => Some(text),
        _ => None,
    }
}

/// Returns a record or a list with the size and the SHA-256 in place of each file whose hash is in `recorded_json`.
fn with_recorded_files(value: VariableValue, recorded_json: &str) -> VariableValue {
    if !recorded_json.contains("\"sha256\"") {
        return value;
    }
    let Ok(Some(mut content)) = json::of_json_value(&value) else { return value };
    replace_files(&mut content, recorded_json);
    json::to_value(&content).unwrap_or(value)
}

fn replace_files(content: &mut Json, recorded_json: &str) {
    match content {
        Json::String(text) => {
            // A Pydantic model stores a file as its text if that is UTF-8.
            let readings = [STANDARD.decode(&*text).ok(), URL_SAFE.decode(&*text).ok(), Some(text.as_bytes().to_vec())];
            let blob =
                crate::blobs::name::BlobName::parse(text).map(|name| (name.size as usize, name.sha256.to_owned()));
            let mut files =
                blob.into_iter().chain(readings.into_iter().flatten().map(|it| (it.len(), sha256_text(&it))));
            if let Some((size, sha256)) = files.find(|(size, hash)| *size > 0 && recorded_json.contains(hash)) {
                *content = serde_json::json!({"size": size, "sha256": sha256});
            }
        }
        Json::Array(items) => items.iter_mut().for_each(|item| replace_files(item, recorded_json)),
        Json::Object(members) => members.values_mut().for_each(|member| replace_files(member, recorded_json)),
        _ => {}
    }
}

fn sha256_text(content: &[u8]) -> String {
    digest(&SHA256, content).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a variable or its field with masks, and the digest of its content without masks. Returns `None` for null.
fn value_and_digest(variable: &pb::Variable, field: &str) -> Option<(VariableValue, Vec<u8>)> {
    let content = part(variable.value.as_ref()?, field)?;
    let without_notes = VariableValue { value: content.value, ..Default::default() };
    let content_digest = digest(&SHA256, &without_notes.encode_to_vec()).as_ref().to_vec();
    let public = public_variable(variable.clone()).value.and_then(|value| part(&value, field));
    // The field is missing only if a mask has replaced something around it.
    Some((public.unwrap_or_else(mask::mask_value), content_digest))
}

/// Returns a field of a value, or the whole value if `field` is empty. A field inside a list gives a list.
fn part(value: &VariableValue, field: &str) -> Option<VariableValue> {
    let found = if field.is_empty() {
        value.clone()
    } else {
        let whole = json::of_json_value(value).ok()??;
        let mut leaves = Vec::new();
        index::visit_field(&whole, field, &mut |leaf| leaves.push(leaf.clone()));
        let content = if leaves.len() > 1 { Json::Array(leaves) } else { leaves.pop()? };
        json::to_value(&content).ok()?
    };
    found.value.is_some().then_some(found)
}

/// Shortens a value that has more than `bytes_max`, and notes that in its text. A record or a list first loses the
/// middle of its long texts, and a record then its largest fields, so that an attached file or a long list does not hide
/// the other fields.
fn shortened(value: VariableValue, bytes_max: usize) -> Option<VariableValue> {
    if value.encoded_len() <= bytes_max {
        return Some(value);
    }
    let note = |content: &[u8]| VariableValue { value: Some(Value::Str(omission_note(content))), ..Default::default() };
    if let Some(Value::Bytes(file)) = &value.value {
        return Some(note(file));
    }
    let Ok(Some(whole)) = json::of_json_value(&value) else {
        return shorten_values(pb::Variable { value: Some(value), ..Default::default() }, bytes_max).value;
    };
    let mut content = whole.clone();
    shorten_texts(&mut content);
    if let Json::Object(fields) = &mut content {
        omit_largest_fields(fields, &whole, bytes_max);
    }
    let short = json::to_value(&content).ok().filter(|short| short.encoded_len() <= bytes_max);
    Some(short.unwrap_or_else(|| note(whole.to_string().as_bytes())))
}

/// Replaces fields by notes, the largest first, until the record fits. `whole` is the record with its whole texts.
fn omit_largest_fields(fields: &mut serde_json::Map<String, Json>, whole: &Json, bytes_max: usize) {
    let mut sized: Vec<_> = fields.iter_mut().map(|(name, field)| (field.to_string().len(), name, field)).collect();
    sized.sort_by_key(|(bytes, ..)| std::cmp::Reverse(*bytes));
    let mut total_bytes: usize = sized.iter().map(|(bytes, name, _)| bytes + name.len() + FIELD_SYNTAX_BYTES).sum();
    for (bytes, name, field) in sized {
        if total_bytes <= bytes_max {
            return;
        }
        let note = omission_note(whole[name.as_str()].to_string().as_bytes());
        if note.len() < bytes {
            total_bytes -= bytes - note.len();
            *field = Json::String(note);
        }
    }
}

/// Identifies content that is left out, so that an auditor can still compare it with a file or a JSON text.
fn omission_note(content: &[u8]) -> String {
    format!("[A value of {} bytes was left out. SHA-256: {}]", content.len(), sha256_text(content))
}

fn shorten_texts(content: &mut Json) {
    match content {
        Json::String(text) => {
            if let Some(short) = truncate_middle(text, SHORT_VALUE_BYTES) {
                *text = short;
            }
        }
        Json::Array(items) => items.iter_mut().for_each(shorten_texts),
        Json::Object(members) => members.values_mut().for_each(shorten_texts),
        _ => {}
    }
}
