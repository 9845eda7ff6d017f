//! Copies the record of a run for another id, so that each reference to the run itself names the new run.
//!
//! The id occurs in many nested messages. Instead of listing them, the copy walks the serialized record with the
//! protobuf descriptors, so new fields are covered without a change here.

use std::{collections::BTreeMap, sync::LazyLock};

use prost::{
    Message,
    encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint},
};
use prost_types::{DescriptorProto, FileDescriptorSet};

use crate::{internal::RunRecord, pb, run::id_digest};

const RUN_RECORD: &str = ".lhinternal.RunRecord";
const RUN_ID: &str = ".littlehorse.WfRunId";
const TASK_RUN_ID: &str = ".littlehorse.TaskRunId";
/// Number of the guid in a TaskRunId.
const TASK_GUID: u32 = 2;
/// Ids inside values are data of the workflow, and are not replaced.
const VALUE: &str = ".littlehorse.VariableValue";

/// Type of each field that contains a message, by message and number.
static FIELD_TYPES: LazyLock<BTreeMap<String, BTreeMap<u32, String>>> = LazyLock::new(|| {
    let mut types = BTreeMap::new();
    for file in FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap_or_default().file {
        file.message_type.iter().for_each(|message| add_types(&mut types, &format!(".{}", file.package()), message));
    }
    types
});

fn add_types(types: &mut BTreeMap<String, BTreeMap<u32, String>>, scope: &str, message: &DescriptorProto) {
    let name = format!("{scope}.{}", message.name());
    message.nested_type.iter().for_each(|nested| add_types(types, &name, nested));
    let is_message = |field: &&prost_types::FieldDescriptorProto| {
        field.r#type() == prost_types::field_descriptor_proto::Type::Message
    };
    let fields = message.field.iter().filter(is_message);
    types.insert(name, fields.map(|field| (field.number() as u32, field.type_name().to_owned())).collect());
}

/// Returns the record with `to` in place of the id of its run, also in the guids of its TaskRuns. Each id comes with
/// its *incarnation*, a number that distinguishes runs that have had the same id. Ids of child runs remain.
pub fn rename(record: &RunRecord, from: (&pb::WfRunId, u64), to: (&pb::WfRunId, u64)) -> Option<RunRecord> {
    // This is the part of a TaskRun's guid that depends on its run.
    let suffix = |(id, incarnation): (&pb::WfRunId, u64)| format!("{:016x}", id_digest(id) ^ incarnation);
    let replacement =
        IdReplacement { ids: (from.0.encode_to_vec(), to.0.encode_to_vec()), suffixes: (suffix(from), suffix(to)) };
    RunRecord::decode(&*replacement.copy(RUN_RECORD, &record.encode_to_vec())?).ok()
}

struct IdReplacement {
    ids: (Vec<u8>, Vec<u8>),
    suffixes: (String, String),
}

impl IdReplacement {
    /// Copies a serialized message of this type. Returns `None` if the message is damaged.
    fn copy(&self, kind: &str, message: &[u8]) -> Option<Vec<u8>> {
        if kind == RUN_ID && message == self.ids.0 {
            return Some(self.ids.1.clone());
        }
        let fields = FIELD_TYPES.get(kind).filter(|_| kind != RUN_ID && kind != VALUE);
        let Some(fields) = fields else { return Some(message.to_vec()) };
        let (mut copy, mut rest) = (Vec::with_capacity(message.len()), message);
        while !rest.is_empty() {
            let before = rest;
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let length = match wire_type {
                WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
                WireType::SixtyFourBit => 8,
                WireType::ThirtyTwoBit => 4,
                WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
                WireType::StartGroup | WireType::EndGroup => return None,
            };
            let (content, after) = rest.split_at_checked(length)?;
            let changed = match fields.get(&number) {
                Some(inner) => Some(self.copy(inner, content)?),
                None if kind == TASK_RUN_ID && number == TASK_GUID => {
                    Some(std::str::from_utf8(content).ok()?.replace(&self.suffixes.0, &self.suffixes.1).into_bytes())
                }
                None => None,
            };
            match changed {
                Some(changed) => {
                    encode_key(number, WireType::LengthDelimited, &mut copy);
                    encode_varint(changed.len() as u64, &mut copy);
                    copy.extend_from_slice(&changed);
                }
                None => copy.extend_from_slice(&before[..before.len() - after.len()]),
            }
            rest = after;
        }
        Some(copy)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{internal::NodeRecord, run::NodeRunRef, run::TaskRunRef};

    fn record(id: &str) -> RunRecord {
        let id = pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None };
        let child = pb::WfRunId { id: "child".to_owned(), parent_wf_run_id: Some(Box::new(id.clone())) };
        let guid = TaskRunRef::node(NodeRunRef::new(0, 1)).guid(id_digest(&id), 0);
        let task_run_id = pb::TaskRunId { wf_run_id: Some(id.clone()), task_guid: guid };
        let node_run = pb::NodeRun {
            id: Some(pb::NodeRunId { wf_run_id: Some(id.clone()), thread_run_number: 0, position: 1 }),
            ..Default::default()
        };
        let task_run = pb::TaskRun { id: Some(task_run_id), ..Default::default() };
        let value =
            pb::VariableValue { value: Some(pb::variable_value::Value::WfRunId(child)), type_notes: Vec::new() };
        RunRecord {
            wf_run: Some(pb::WfRun { id: Some(id.clone()), ..Default::default() }),
            nodes: vec![NodeRecord { node_run: Some(node_run), task_run: Some(task_run), ..Default::default() }],
            variables: vec![pb::Variable {
                id: Some(pb::VariableId { wf_run_id: Some(id), thread_run_number: 0, name: "a".to_owned() }),
                value: Some(value),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn only_references_to_the_run_itself_change() {
        let (from, to) = (record("a-run"), record("another"));
        let id = |record: &RunRecord| record.wf_run.as_ref().unwrap().id.clone().unwrap();
        let mut renamed = rename(&from, (&id(&from), 0), (&id(&to), 0)).unwrap();
        assert_eq!(renamed.variables[0].value, from.variables[0].value, "the child belongs to the old run");
        renamed.variables[0].value.clone_from(&to.variables[0].value);
        assert_eq!(renamed, to);
    }
}
