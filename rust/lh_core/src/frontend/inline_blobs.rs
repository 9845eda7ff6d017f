//! Gives published clients the content of files in place of the names of their blobs (03/E-9406).
//!
//! It works on serialized messages of any type. A name stands in the JSON of a `VariableValue`, and no message can be
//! taken for JSON, because `{` and `[` would begin a group, which the contract does not use.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use lh_machine::{
    admin::{BlobChunk, GetBlobChunkRequest},
    blobs::{
        CHUNK_BYTES,
        name::{BlobName, ids_in_value, names_in},
    },
    pb::{self, report_task_run},
    value::VALUE_BYTES_MAX,
};
use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field},
};
use tonic::{Code, Status};

use crate::frontend::{
    Caller, Frontend,
    connection::frames::EncodedFrames,
    hot::{blobs::read_chunk, report_task},
    status,
};

/// Numbers of the fields `json_obj` and `json_arr` of a `VariableValue`.
const JSON_FIELDS: [u32; 2] = [2, 3];

/// Depth of messages below which names stay. Protobuf's libraries refuse deeper messages anyway.
const DEPTH_MAX: usize = 100;

/// The base64 of blobs, by their names.
type Contents<'a> = BTreeMap<&'a str, String>;

/// Returns a response with as many files inline as fit into it. The others keep their names, which are no base64.
pub async fn in_response(frontend: &Frontend, caller: &Caller, frames: EncodedFrames) -> Result<EncodedFrames, Status> {
    if caller.takes_blob_names || names_in(frames.message()).next().is_none() {
        return Ok(frames);
    }
    let inlined = Box::pin(in_message(frontend, caller, frames.message())).await?;
    Ok(EncodedFrames::from_serialized(&inlined))
}

/// Returns whether the inputs of a task name a blob.
pub fn names_blob(task: &pb::ScheduledTask) -> bool {
    task.variables.iter().filter_map(|input| input.value.as_ref()).any(|value| !ids_in_value(value).is_empty())
}

/// Returns a task with its files inline. If they do not fit, it reports the attempt as failed, and returns `None`.
pub async fn in_task(
    frontend: &Frontend,
    caller: &Caller,
    task: pb::ScheduledTask,
) -> Result<Option<pb::ScheduledTask>, Status> {
    let inlined = in_message(frontend, caller, &task.encode_to_vec()).await?;
    let task = pb::ScheduledTask::decode(&*inlined).map_err(|_| status::unexpected_reply())?;
    let Some((input, size)) =
        task.variables.iter().find_map(|it| Some((&it.var_name, size_of_file(it.value.as_ref()?)?)))
    else {
        return Ok(Some(task));
    };
    let message = format!(
        "The input {input} has a file of {size} bytes, which this worker cannot get. Only Python workers stream files; \
         for others, all inputs of a task must fit into {} MiB, with the files in base64.",
        VALUE_BYTES_MAX >> 20
    );
    let error = pb::LhTaskError { r#type: pb::LhErrorType::VarSubError as i32, message };
    let report = pb::ReportTaskRun {
        task_run_id: task.task_run_id.clone(),
        attempt_number: task.attempt_number,
        time: task.created_at,
        status: pb::TaskStatus::TaskInputVarSubError as i32,
        result: Some(report_task_run::Result::Error(error)),
        ..Default::default()
    };
    report_task::propose(frontend, caller, report, bytes::Bytes::new()).await?;
    Ok(None)
}

/// Returns the size of the first file that is still named where its content should be.
fn size_of_file(value: &pb::VariableValue) -> Option<u64> {
    names_of_files(&value.encode_to_vec()).first().and_then(|name| BlobName::parse(name)).map(|name| name.size)
}

/// Returns the names that stand for files in a serialized message. A name inside a longer text is only text.
pub fn names_of_files(message: &[u8]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    rewrite(message, 0, &mut |json| {
        names.extend(whole_texts(json).map(|(_, name)| name.text.to_owned()));
        String::new()
    });
    names
}

/// Yields the names that are a whole string of a JSON text, each with its offset.
fn whole_texts(json: &str) -> impl Iterator<Item = (usize, BlobName<'_>)> {
    let found = names_in(json.as_bytes()).map(|name| (name.text.as_ptr().addr() - json.as_ptr().addr(), name));
    found.filter(|(at, name)| {
        json[..*at].ends_with('"') && !json[..*at].ends_with("\\\"") && json[at + name.text.len()..].starts_with('"')
    })
}

async fn in_message(frontend: &Frontend, caller: &Caller, message: &[u8]) -> Result<Vec<u8>, Status> {
    let mut occurrences: BTreeMap<BlobName<'_>, u64> = BTreeMap::new();
    names_in(message).for_each(|name| *occurrences.entry(name).or_default() += 1);
    let mut room = VALUE_BYTES_MAX.saturating_sub(message.len()) as u64;
    let mut contents = Contents::new();
    for (name, count) in occurrences {
        let Some(left) = room.checked_sub((name.size.div_ceil(3) * 4).saturating_mul(count)) else { continue };
        match content_of(frontend, caller, name).await {
            Ok(content) => drop(contents.insert(name.text, BASE64.encode(content))),
            Err(status) if status.code() == Code::NotFound => continue,
            Err(status) => return Err(status),
        }
        room = left;
    }
    let mut replace = |json: &str| {
        let (mut inlined, mut copied) = (String::new(), 0);
        for (at, name) in whole_texts(json) {
            inlined.extend([&json[copied..at], contents.get(name.text).map_or(name.text, String::as_str)]);
            copied = at + name.text.len();
        }
        inlined + &json[copied..]
    };
    Ok(rewrite(message, 0, &mut replace).unwrap_or_else(|| message.to_vec()))
}

async fn content_of(frontend: &Frontend, caller: &Caller, name: BlobName<'_>) -> Result<Vec<u8>, Status> {
    let mut content = Vec::new();
    for number in 0..name.size.div_ceil(CHUNK_BYTES as u64) as u32 {
        let chunk = read_chunk(frontend, caller, GetBlobChunkRequest { name: name.text.to_owned(), number }).await?;
        content.extend(BlobChunk::decode(&*chunk).map_err(|_| status::unexpected_reply())?.data);
    }
    Ok(content)
}

/// Returns a message with `replace` applied to each JSON text that has a name; `None` if the bytes are no message.
fn rewrite(message: &[u8], depth: usize, replace: &mut impl FnMut(&str) -> String) -> Option<Vec<u8>> {
    let (mut rest, mut output) = (message, Vec::with_capacity(message.len()));
    while !rest.is_empty() {
        let field = rest;
        let (number, wire_type) = decode_key(&mut rest).ok().filter(|_| depth < DEPTH_MAX)?;
        let mut rewritten = None;
        if wire_type == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let content;
            (content, rest) = rest.split_at_checked(length)?;
            if names_in(content).next().is_some() {
                let is_json = JSON_FIELDS.contains(&number) && matches!(content.first(), Some(b'{' | b'['));
                let json = str::from_utf8(content).ok().filter(|_| is_json);
                rewritten =
                    json.map(|json| replace(json).into_bytes()).or_else(|| rewrite(content, depth + 1, replace));
            }
        } else if wire_type == WireType::StartGroup {
            return None;
        } else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        }
        match rewritten {
            Some(content) => {
                encode_key(number, wire_type, &mut output);
                encode_varint(content.len() as u64, &mut output);
                output.extend(content);
            }
            None => output.extend_from_slice(&field[..field.len() - rest.len()]),
        }
    }
    Some(output)
}
