//! Finds the VariableValues in serialized records, without decoding them.
//!
//! `large_values` cuts values out of the bytes of a record, and needs their positions. The table in
//! `MessageKind::field` lists the protobuf field numbers that lead to a value. A field that is missing from the table
//! only costs space, because its values stay in the record. A test compares the table with the definitions of the
//! messages.

use std::ops::Range;

use prost::encoding::{WireType, decode_key, decode_varint};

/// A message that contains VariableValues. A variant without documentation has the name of its message.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// `internal.RunRecord`
    RunRecord,
    /// `internal.NodeRecord`
    NodeRecord,
    /// `WorkflowEvent`
    WorkflowEvent,
    /// Every message whose only VariableValue is its field with this number, and the entries of maps.
    ValueIn(u32),
    /// Every message with a map of VariableValues in this field.
    MapIn(u32),
    WfRun,
    ThreadState,
    ChildRun,
    PostedEvent,
    NodeRun,
    RunChildWfNodeRun,
    TaskRun,
    TaskAttempt,
    UserTaskRun,
    UserTaskEvent,
    UserTaskState,
    Reminder,
    RunHistory,
    OriginalInputs,
    EndedChild,
    VariableChange,
    Activations,
    ActivationRecord,
    Savepoint,
    KeptStep,
    PendingOutcome,
    /// An entry of a map of UserTaskRuns.
    UserTaskEntry,
    BranchStep,
    /// `VariableValue`
    Value,
    /// The serialized arguments of a step, which count as one value.
    Arguments,
}

use MessageKind::{
    ActivationRecord, Activations, Arguments, BranchStep, ChildRun, EndedChild, KeptStep, MapIn, NodeRecord, NodeRun,
    OriginalInputs, PendingOutcome, PostedEvent, Reminder, RunChildWfNodeRun, RunHistory, RunRecord, Savepoint,
    TaskAttempt, TaskRun, ThreadState, UserTaskEntry, UserTaskEvent, UserTaskRun, UserTaskState, Value, ValueIn,
    VariableChange, WfRun, WorkflowEvent,
};

/// `Failure` and `LHTaskException`.
const FAILURE: MessageKind = ValueIn(3);
const MAP_ENTRY: MessageKind = ValueIn(2);

impl MessageKind {
    /// Returns the kind of message in the field with this number; `None` if it has no VariableValues.
    fn field(self, number: u32) -> Option<Self> {
        Some(match (self, number) {
            (ValueIn(field), _) if number == field => Value,
            (MapIn(field), _) if number == field => MAP_ENTRY,
            (RunRecord, 1) => WfRun,
            (RunRecord, 2) => NodeRecord,
            // A Variable.
            (RunRecord, 3) => ValueIn(2),
            (RunRecord, 5) => ThreadState,
            (RunRecord, 9) | (ChildRun, 7) | (EndedChild, 2) => ChildRun,
            // A ThreadRun.
            (RunRecord, 10) | (WfRun, 8) => ValueIn(16),
            // A QueuedThread.
            (RunRecord, 11) => MapIn(2),
            (RunRecord, 20) => PostedEvent,
            (RunRecord, 21) => WorkflowEvent,
            // LargeValues.
            (RunRecord, 80) => ValueIn(205),
            (RunRecord, 110) => RunHistory,
            (RunHistory, 7) => EndedChild,
            (RunHistory, 260) => OriginalInputs,
            (RunHistory, 17) => Activations,
            (Activations, 11 | 240) => Savepoint,
            (Activations, 241) => KeptStep,
            (Activations, 136) => UserTaskEntry,
            (Activations, 2 | 31) | (Savepoint | KeptStep, 2) => PendingOutcome,
            // An OperationOutcome.
            (PendingOutcome, 1) => ValueIn(7),
            // An ActivationVariable.
            (Savepoint, 3) => ValueIn(2),
            (RunHistory, 2) => VariableChange,
            (VariableChange, 3 | 5) => Value,
            // An ExternalEvent.
            (PostedEvent, 1) => ValueIn(3),
            (WorkflowEvent, 2) | (ChildRun, 3) | (UserTaskState, 1) => Value,
            (ThreadState, 2) => MAP_ENTRY,
            (ThreadState, 3) | (ChildRun, 4) | (UserTaskState, 2) | (NodeRun, 12) => FAILURE,
            (NodeRecord, 1) => NodeRun,
            (NodeRecord | Reminder, 2) => TaskRun,
            (NodeRecord, 20) | (UserTaskEntry, 2) => UserTaskRun,
            (NodeRecord, 21) => UserTaskState,
            (NodeRecord, 22) => Reminder,
            (NodeRecord, 115) => ActivationRecord,
            (ActivationRecord, 5) => Value,
            // A VariablePiece.
            (ActivationRecord, 640) => ValueIn(3),
            (NodeRecord, 116) => BranchStep,
            (BranchStep, 5) => Arguments,
            // A VariableBefore.
            (NodeRecord, 111) | (OriginalInputs, 2) => ValueIn(3),
            (NodeRun, 24) => RunChildWfNodeRun,
            (RunChildWfNodeRun, 2) | (UserTaskRun, 6) => MAP_ENTRY,
            (UserTaskRun, 8) => UserTaskEvent,
            // Saved results.
            (UserTaskEvent, 5) => MapIn(2),
            (TaskRun, 3) => TaskAttempt,
            // An input.
            (TaskRun, 5) => ValueIn(2),
            (TaskAttempt, 1 | 2) => Value,
            (TaskAttempt, 11) => FAILURE,
            _ => return None,
        })
    }

    /// Returns the ranges of all VariableValues of at least `bytes` in a serialized message of this kind, in order.
    pub fn large_values(self, message: &[u8], bytes: usize) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        self.find(message, 0, bytes, &mut found);
        found
    }

    fn find(self, message: &[u8], start: usize, bytes: usize, found: &mut Vec<Range<usize>>) -> Option<()> {
        let mut rest = message;
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let length = match wire_type {
                WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
                WireType::SixtyFourBit => 8,
                WireType::ThirtyTwoBit => 4,
                WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
                WireType::StartGroup | WireType::EndGroup => return None,
            };
            let (content, after) = rest.split_at_checked(length)?;
            let content_start = start + message.len() - rest.len();
            if wire_type == WireType::LengthDelimited && length >= bytes {
                match self.field(number) {
                    Some(Value | Arguments) => found.push(content_start..content_start + length),
                    Some(kind) => kind.find(content, content_start, bytes, found)?,
                    None => {}
                }
            }
            rest = after;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::{BTreeMap, BTreeSet};

    use prost::Message;
    use prost_types::{DescriptorProto, FileDescriptorSet};

    use super::*;

    /// Fields whose values are not in records of runs, do not become large, or stay only for a moment.
    const LEFT_OUT: [&str; 22] = [
        "lhadmin.BranchStep.unread",
        "lhadmin.VariablePiece.description",
        "lhinternal.ActivationRecord.result",
        "lhinternal.Activations.replay",
        "lhinternal.Activations.supplied_result",
        "lhinternal.Decision.left",
        "lhinternal.QueuedThread.thread",
        "lhinternal.RerunStart.steps",
        "lhinternal.RunHistory.cancellation",
        "lhinternal.RunHistory.early_changes",
        "lhinternal.RunHistory.renewal",
        "lhinternal.RunHistory.replayed_repair",
        "lhinternal.RunRecord.correlation",
        "lhinternal.RunRecord.kept_signature",
        "lhinternal.RunRecord.schedule",
        "lhinternal.RunRecord.signature_ledger",
        "lhinternal.SignedValues.forced_changes",
        "lhinternal.Signing.shown",
        "lhinternal.StoredPieces.description",
        "lhinternal.TaskState.return_type",
        "lhinternal.ThreadState.limits",
        "littlehorse.WfRun.migration_variables",
    ];

    fn add(types: &mut BTreeMap<String, DescriptorProto>, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        message.nested_type.iter().for_each(|nested| add(types, &name, nested));
        types.insert(name, message.clone());
    }

    /// Compares the table with the definitions of the messages.
    fn compare(
        types: &BTreeMap<String, DescriptorProto>,
        (name, kind): (&str, MessageKind),
        path: &mut Vec<String>,
        seen: &mut BTreeSet<String>,
    ) -> bool {
        if name == ".littlehorse.VariableValue" {
            assert_eq!(kind, Value);
            return true;
        }
        if path.iter().any(|above| above == name) {
            return true;
        }
        path.push(name.to_owned());
        let mut has_values = kind == BranchStep;
        for field in types[name].field.iter().filter(|field| types.contains_key(field.type_name())) {
            let field_name = format!("{}.{}", &name[1..], field.name());
            if LEFT_OUT.contains(&field_name.as_str()) {
                continue;
            }
            seen.insert(field_name.clone());
            match kind.field(field.number() as u32) {
                Some(inner) => {
                    assert!(compare(types, (field.type_name(), inner), path, seen), "{field_name} has no values");
                    has_values = true;
                }
                None => {
                    assert!(!contains_value(types, field.type_name(), path), "{field_name} is missing in the table")
                }
            }
        }
        path.pop();
        has_values
    }

    fn contains_value(types: &BTreeMap<String, DescriptorProto>, name: &str, above: &[String]) -> bool {
        if name == ".littlehorse.VariableValue" {
            return true;
        }
        let path = [above, &[name.to_owned()]].concat();
        let is_left_out = |field: &str| LEFT_OUT.contains(&format!("{}.{field}", &name[1..]).as_str());
        let mut fields =
            types[name].field.iter().filter(|it| types.contains_key(it.type_name()) && !is_left_out(it.name()));
        !above.contains(&name.to_owned()) && fields.any(|it| contains_value(types, it.type_name(), &path))
    }

    #[test]
    fn all_values_of_a_run_are_found() {
        let mut types = BTreeMap::new();
        for file in FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap().file {
            file.message_type.iter().for_each(|message| add(&mut types, &format!(".{}", file.package()), message));
        }
        let mut seen = BTreeSet::new();
        for (name, kind) in [("RunRecord", RunRecord), ("NodeRecord", NodeRecord)] {
            assert!(compare(&types, (&format!(".lhinternal.{name}"), kind), &mut Vec::new(), &mut seen));
        }
        assert!(compare(&types, (".littlehorse.WorkflowEvent", WorkflowEvent), &mut Vec::new(), &mut seen));
        assert!(seen.contains("littlehorse.UserTaskEvent.saved"));
    }

    #[test]
    fn damaged_messages_have_no_further_values() {
        let text = crate::value::of(crate::pb::variable_value::Value::Str("x".repeat(100)));
        let variable = crate::pb::Variable { value: Some(text), ..Default::default() };
        let bytes = variable.encode_to_vec();
        let found = ValueIn(2).large_values(&bytes, 50);
        assert_eq!((found.len(), found.first()), (1, Some(&(2..104))));
        (0..bytes.len()).for_each(|end| assert!(ValueIn(2).large_values(&bytes[..end], 50).is_empty()));
    }
}
