//! Shortens reports that exceed the size limit of messages. Only long fields are left out, and a note says so. An
//! attempt whose result cannot be stored then fails at once, and a long log or error message is truncated without
//! changing the outcome (04/TW-49).
//!
//! Fields are processed as they arrive, so that a report of any length takes no more memory than a normal one.
//!
//! `push` parses the protobuf encoding field by field. A short field is kept as it is, and of a long field only the
//! length and the beginning are kept. A long log, error or exception is a message itself, so a nested truncator treats
//! its fields in the same way. `finish` decodes the short fields, and fills in replacements for the long ones.

use bytes::{Buf, Bytes, BytesMut};
use lh_machine::{
    nesting,
    pb::{self, TaskStatus, report_task_run::Result as Sent, variable_value::Value},
    value::{VALUE_BYTES_MAX, truncate},
};
use prost::{
    Message,
    encoding::{WireType, decode_key, decode_varint},
};
use tonic::Status;

use crate::frontend::{limits, status};

/// Results up to this length are kept unchanged: everything that can be stored.
const RESULT_BYTES_MAX: usize = VALUE_BYTES_MAX;

/// Maximum length of other fields, which are texts. A result still fits into a message with them.
const FIELD_BYTES_MAX: usize = 256 * 1024;

/// Length to which a longer text is truncated.
const TEXT_BYTES: usize = 16 * 1024;

/// Maximum size of a field's header: two varints, for its key and its length.
const HEADER_BYTES_MAX: usize = 20;

/// Numbers of fields in `ReportTaskRun`, `VariableValue`, `LHTaskError` and `LHTaskException`.
const OUTPUT: u32 = 4;
const LOG_OUTPUT: u32 = 5;
const ERROR: u32 = 7;
const EXCEPTION: u32 = 8;
const STR: u32 = 6;
const MESSAGE: u32 = 2;
const CONTENT: u32 = 3;

/// Reads a serialized message in chunks, and leaves out its long fields.
#[derive(Debug, Default)]
pub struct ReportTruncator {
    /// Complete short fields, still serialized.
    short_fields: BytesMut,
    /// Long fields. `missing` bytes of the last field have not arrived yet.
    long_fields: Vec<LongField>,
    missing: usize,
    /// The beginning of the next field.
    pending: BytesMut,
    /// This message is a field of another one, and messages in it are not parsed.
    is_nested: bool,
}

#[derive(Debug)]
struct LongField {
    tag: u32,
    length: usize,
    content: LongFieldContent,
}

#[derive(Debug)]
enum LongFieldContent {
    Beginning(Vec<u8>),
    Message(Box<ReportTruncator>),
}

/// The field at the start of `pending`.
enum NextField {
    Whole(usize),
    Long { header: usize, tag: u32, length: usize },
}

impl ReportTruncator {
    /// Returns the number of bytes in memory.
    pub fn buffered_bytes(&self) -> usize {
        let inner = |field: &LongField| match &field.content {
            LongFieldContent::Beginning(beginning) => beginning.len(),
            LongFieldContent::Message(inner) => inner.buffered_bytes(),
        };
        self.short_fields.len() + self.pending.len() + self.long_fields.iter().map(inner).sum::<usize>()
    }

    /// Processes the next bytes of the message. Errors: `INVALID_ARGUMENT`; `RESOURCE_EXHAUSTED` if there are very many
    /// fields.
    pub fn push(&mut self, data: &[u8]) -> Result<(), Status> {
        let consumed = self.push_to_long_field(data)?;
        self.pending.extend_from_slice(&data[consumed..]);
        while let Some(next) = self.next_field()? {
            match next {
                NextField::Whole(length) => self.short_fields.unsplit(self.pending.split_to(length)),
                NextField::Long { header, tag, length } => {
                    self.pending.advance(header);
                    let is_parsed = !self.is_nested && matches!(tag, LOG_OUTPUT | ERROR | EXCEPTION);
                    let content = if is_parsed {
                        LongFieldContent::Message(Box::new(Self { is_nested: true, ..Self::default() }))
                    } else {
                        LongFieldContent::Beginning(Vec::new())
                    };
                    self.long_fields.push(LongField { tag, length, content });
                    self.missing = length;
                    let data = self.pending.split();
                    let consumed = self.push_to_long_field(&data)?;
                    self.pending.extend_from_slice(&data[consumed..]);
                }
            }
        }
        let buffered = self.buffered_bytes();
        if buffered > limits::MAX_MESSAGE_BYTES { Err(status::message_too_large(buffered)) } else { Ok(()) }
    }

    /// Processes the bytes that belong to the last long field; returns their number.
    fn push_to_long_field(&mut self, data: &[u8]) -> Result<usize, Status> {
        let consumed = self.missing.min(data.len());
        self.missing -= consumed;
        match self.long_fields.last_mut().map(|field| &mut field.content) {
            Some(LongFieldContent::Beginning(beginning)) => {
                let capacity = TEXT_BYTES.saturating_sub(beginning.len());
                beginning.extend_from_slice(&data[..consumed.min(capacity)]);
            }
            Some(LongFieldContent::Message(inner)) => inner.push(&data[..consumed])?,
            None => {}
        }
        Ok(consumed)
    }

    /// Returns the next field if enough of it has arrived.
    fn next_field(&self) -> Result<Option<NextField>, Status> {
        let mut remaining = &self.pending[..];
        let header = decode_key(&mut remaining).and_then(|(tag, kind)| {
            let length = match kind {
                WireType::Varint => decode_varint(&mut remaining).map(|_| 0)?,
                WireType::SixtyFourBit => 8,
                WireType::ThirtyTwoBit => 4,
                WireType::LengthDelimited | WireType::StartGroup | WireType::EndGroup => decode_varint(&mut remaining)?,
            };
            Ok((tag, kind, length as usize))
        });
        let (tag, kind, length) = match header {
            Ok((_, WireType::StartGroup | WireType::EndGroup, _)) => return Err(malformed()),
            Ok(header) => header,
            Err(_) if self.pending.len() < HEADER_BYTES_MAX => return Ok(None),
            Err(error) => return Err(status::malformed_request("ReportTask", &error)),
        };
        let header = self.pending.len() - remaining.len();
        if kind == WireType::LengthDelimited && length > self.field_bytes_max(tag) {
            return Ok(Some(NextField::Long { header, tag, length }));
        }
        Ok((remaining.len() >= length).then_some(NextField::Whole(header + length)))
    }

    /// Returns the length up to which a field is kept unchanged.
    fn field_bytes_max(&self, tag: u32) -> usize {
        let has_result = if self.is_nested { tag == CONTENT } else { matches!(tag, OUTPUT | EXCEPTION) };
        if has_result { RESULT_BYTES_MAX } else { FIELD_BYTES_MAX }
    }

    fn is_complete(&self) -> bool {
        self.missing == 0 && self.pending.is_empty()
    }

    /// Returns the serialized report, with notes in place of the long fields.
    pub fn finish(self) -> Result<Bytes, Status> {
        if !self.is_complete() {
            return Err(malformed());
        }
        let undecodable = |error| status::malformed_request("ReportTask", &error);
        let mut report: pb::ReportTaskRun = nesting::decode(self.short_fields.freeze()).map_err(undecodable)?;
        for field in self.long_fields {
            let length = field.length;
            match (field.tag, field.content) {
                (OUTPUT, _) => fail_attempt(&mut report, length),
                (LOG_OUTPUT, LongFieldContent::Message(log)) => {
                    let text = log.text(STR).unwrap_or_else(|| format!("[A log of {length} bytes was left out.]"));
                    report.log_output =
                        Some(pb::VariableValue { value: Some(Value::Str(text)), type_notes: Vec::new() });
                }
                (ERROR, LongFieldContent::Message(inner)) => {
                    let mut error: pb::LhTaskError = inner.decode()?;
                    if let Some(text) = inner.text(MESSAGE) {
                        error.message = text;
                    }
                    report.result = Some(Sent::Error(error));
                }
                (EXCEPTION, LongFieldContent::Message(inner)) => {
                    let mut exception: pb::LhTaskException = inner.decode()?;
                    let is_text = |field: &LongField| field.tag == MESSAGE;
                    if !inner.long_fields.iter().all(is_text) {
                        fail_attempt(&mut report, length);
                        continue;
                    }
                    if let Some(text) = inner.text(MESSAGE) {
                        exception.message = text;
                    }
                    report.result = Some(Sent::Exception(exception));
                }
                // No other long field has a meaning.
                _ => {}
            }
        }
        Ok(report.encode_to_vec().into())
    }

    fn decode<M: Message + Default>(&self) -> Result<M, Status> {
        if !self.is_complete() {
            return Err(malformed());
        }
        nesting::decode(self.short_fields.clone().freeze())
            .map_err(|error| status::malformed_request("ReportTask", &error))
    }

    /// Returns the beginning of a long text, with a note about its length.
    fn text(&self, tag: u32) -> Option<String> {
        let field = self.long_fields.iter().find(|field| field.tag == tag)?;
        let LongFieldContent::Beginning(beginning) = &field.content else { return None };
        // The last character may be incomplete.
        let whole = std::str::from_utf8(beginning).map_or_else(|error| error.valid_up_to(), str::len);
        Some(truncate::truncated_start(&String::from_utf8_lossy(&beginning[..whole]), field.length))
    }
}

fn malformed() -> Status {
    status::invalid("The request is not a valid message for ReportTask: a field of it is cut off")
}

/// Replaces the result of an attempt by an error: it is too large to be stored, and another attempt would return the
/// same (04/TW-47).
fn fail_attempt(report: &mut pb::ReportTaskRun, bytes: usize) {
    let message = format!("RESOURCE_EXHAUSTED: The result has {bytes} bytes; a value can have {VALUE_BYTES_MAX}.");
    let mut error = pb::LhTaskError { message: message.clone(), ..pb::LhTaskError::default() };
    error.set_type(pb::LhErrorType::TaskError);
    report.set_status(TaskStatus::TaskOutputSerdeError);
    report.result = Some(Sent::Error(error));
    report.log_output = Some(pb::VariableValue { value: Some(Value::Str(message)), type_notes: Vec::new() });
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn text(length: usize) -> pb::VariableValue {
        pb::VariableValue { value: Some(Value::Str("é".repeat(length / 2))), type_notes: Vec::new() }
    }

    fn report(status: TaskStatus, result: Sent) -> pb::ReportTaskRun {
        let mut report = pb::ReportTaskRun {
            task_run_id: Some(pb::TaskRunId { task_guid: "0-1-a".into(), ..Default::default() }),
            attempt_number: 3,
            result: Some(result),
            ..Default::default()
        };
        report.set_status(status);
        report
    }

    /// Sends a report in chunks of this length, and returns the truncated one.
    fn truncated(report: &pb::ReportTaskRun, chunk_length: usize) -> pb::ReportTaskRun {
        let mut truncator = ReportTruncator::default();
        report.encode_to_vec().chunks(chunk_length).for_each(|data| truncator.push(data).unwrap());
        pb::ReportTaskRun::decode(truncator.finish().unwrap()).unwrap()
    }

    const LONG: usize = 5_000_000;

    /// 04/TW-47, TW-49: a result that is too large fails its attempt at once, with a reason.
    #[test]
    fn a_long_result() {
        let sent = report(TaskStatus::TaskSuccess, Sent::Output(text(LONG)));
        for chunk_length in [100_000, 1 << 20, LONG * 2] {
            let received = truncated(&sent, chunk_length);
            assert_eq!((received.status(), received.attempt_number), (TaskStatus::TaskOutputSerdeError, 3));
            assert_eq!(received.task_run_id, sent.task_run_id);
            let Some(Sent::Error(error)) = received.result else { panic!("{:?}", received.result) };
            assert!(
                error.message.contains("RESOURCE_EXHAUSTED: The result has 5000005 bytes; a value can have 3145728.")
            );
        }
    }

    /// 04/TW-49: a long log does not affect the result, even the largest one that can be stored.
    #[test]
    fn a_long_log() {
        let log_output = Some(text(LONG));
        let sent = pb::ReportTaskRun { log_output, ..report(TaskStatus::TaskSuccess, Sent::Output(text(1_000_000))) };
        let received = truncated(&sent, 12_345);
        assert_eq!((received.status, &received.result), (sent.status, &sent.result));
        let Some(Value::Str(log)) = received.log_output.unwrap().value else { panic!() };
        assert!(
            log.starts_with("éé") && log.ends_with("é\n[4983616 of 5000000 bytes were cut out here]"),
            "{}",
            log.len()
        );
    }

    /// 04/TW-49, TW-59: errors with a long message keep type, name and content; content that is too large counts as a
    /// result.
    #[test]
    fn long_messages() {
        let message = "x".repeat(LONG);
        let error = pb::LhTaskError { message: message.clone(), r#type: 4 };
        let Some(Sent::Error(received)) =
            truncated(&report(TaskStatus::TaskFailed, Sent::Error(error)), 1 << 16).result
        else {
            panic!()
        };
        assert_eq!(
            (received.r#type, received.message.len()),
            (4, TEXT_BYTES + "\n[4983616 of 5000000 bytes were cut out here]".len())
        );
        let mut exception = pb::LhTaskException { name: "no-card".into(), message, content: Some(text(10)) };
        let sent = |exception| truncated(&report(TaskStatus::TaskException, Sent::Exception(exception)), 1 << 16);
        let Some(Sent::Exception(received)) = sent(exception.clone()).result else { panic!() };
        assert_eq!((received.name.as_str(), received.content), ("no-card", exception.content));
        exception.content = Some(text(LONG));
        assert_eq!(sent(exception).status(), TaskStatus::TaskOutputSerdeError);
    }

    #[test]
    fn malformed_reports_are_refused() {
        let mut truncator = ReportTruncator::default();
        assert!(truncator.push(&[0xff; 64]).is_err());
        let mut truncator = ReportTruncator::default();
        truncator.push(&report(TaskStatus::TaskSuccess, Sent::Output(text(LONG))).encode_to_vec()[..LONG / 2]).unwrap();
        assert_eq!(truncator.finish().unwrap_err().code(), tonic::Code::InvalidArgument);
    }
}
