//! Encodes spans as a request of the OpenTelemetry protocol. The messages have only the fields that the server writes.

use std::collections::BTreeMap;

use lh_machine::{
    extensions::title_of,
    internal::SpanLink,
    operations::cancel::cancellation::{CANCELLED, REPLACED},
    trace::{Span, SpanSubject},
};
use prost::{Message, Oneof};

/// Name of the instrumentation scope.
const SCOPE: &str = "littlehorse";

/// Values of OTLP's `SpanKind`. A run consumes the start that its caller has produced without waiting.
const KIND_INTERNAL: i32 = 1;
const KIND_CONSUMER: i32 = 5;

/// `STATUS_CODE_ERROR` of OTLP.
const STATUS_ERROR: i32 = 2;

/// The W3C flag `sampled`.
const FLAG_SAMPLED: u32 = 1;

#[derive(Message)]
struct ExportTraceServiceRequest {
    #[prost(message, required, tag = "1")]
    resource_spans: ResourceSpans,
}

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, required, tag = "1")]
    resource: OtlpResource,
    #[prost(message, required, tag = "2")]
    scope_spans: ScopeSpans,
}

#[derive(Message)]
struct OtlpResource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<OtlpAttribute>,
}

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, required, tag = "1")]
    scope: InstrumentationScope,
    /// Serialized [`OtlpSpan`]s, so that the length of each is computed once.
    #[prost(bytes = "vec", repeated, tag = "2")]
    spans: Vec<Vec<u8>>,
}

#[derive(Message)]
struct InstrumentationScope {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Message)]
struct OtlpSpan {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(string, tag = "3")]
    trace_state: String,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<OtlpAttribute>,
    #[prost(message, optional, tag = "13")]
    link: Option<OtlpLink>,
    #[prost(message, optional, tag = "15")]
    status: Option<OtlpStatus>,
    #[prost(fixed32, tag = "16")]
    flags: u32,
}

#[derive(Message)]
struct OtlpLink {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
}

#[derive(Message)]
struct OtlpStatus {
    #[prost(string, tag = "2")]
    message: String,
    #[prost(int32, tag = "3")]
    code: i32,
}

#[derive(Message)]
struct OtlpAttribute {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

#[derive(Message)]
struct AnyValue {
    #[prost(oneof = "AttributeValue", tags = "1, 3")]
    value: Option<AttributeValue>,
}

#[derive(Oneof)]
enum AttributeValue {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(int64, tag = "3")]
    Number(i64),
}

/// Returns the serialized `ExportTraceServiceRequest` with these spans of one resource.
pub(super) fn encode_request(resource: &BTreeMap<String, String>, spans: &[Span]) -> Vec<u8> {
    let resource = OtlpResource { attributes: resource.iter().filter_map(|(key, value)| text(key, value)).collect() };
    let spans = spans.iter().map(|span| convert(span).encode_to_vec()).collect();
    let scope_spans = ScopeSpans { scope: InstrumentationScope { name: SCOPE.to_owned() }, spans };
    ExportTraceServiceRequest { resource_spans: ResourceSpans { resource, scope_spans } }.encode_to_vec()
}

fn convert(span: &Span) -> OtlpSpan {
    let (source, workflow) = (&span.source, &span.source.wf_spec_id);
    // A cancellation was requested, so it is no error.
    let is_error = !["", CANCELLED, REPLACED].contains(&span.failure_name.as_str());
    let mut attributes = Vec::with_capacity(10);
    attributes.extend(text("littlehorse.tenant", &source.tenant));
    attributes.extend(text("littlehorse.workflow.name", &workflow.name));
    attributes.extend(text("littlehorse.run.id", &source.wf_run_id));
    attributes.extend(text("littlehorse.status", span.status));
    attributes.extend(text(if is_error { "error.type" } else { "littlehorse.cancellation" }, &span.failure_name));
    let (name, kind, link) = match &span.subject {
        SpanSubject::Start => (format!("start {}", workflow.name), KIND_INTERNAL, None),
        SpanSubject::Run { link } => {
            let version = format!("{}.{}", workflow.major_version, workflow.revision);
            attributes.extend(text("littlehorse.workflow.version", &version));
            (format!("run {}", workflow.name), KIND_CONSUMER, link.map(convert_link))
        }
        SpanSubject::Step { node_name, kind, node_ref } => {
            attributes.extend(text("littlehorse.step.kind", kind));
            attributes.push(number("littlehorse.step.thread", node_ref.thread.into()));
            attributes.push(number("littlehorse.step.position", node_ref.position.into()));
            (format!("step {}", title_of(node_name)), KIND_INTERNAL, None)
        }
        SpanSubject::Attempt { task_def, number: earlier, worker_id, queued_ms } => {
            attributes.extend(text("littlehorse.worker.id", worker_id));
            attributes.push(number("littlehorse.attempt.number", (*earlier).into()));
            attributes.push(number("littlehorse.attempt.queued_ms", *queued_ms));
            (format!("attempt {task_def}"), KIND_INTERNAL, None)
        }
    };
    let nanoseconds = |ms: i64| u64::try_from(ms).unwrap_or_default().saturating_mul(1_000_000);
    OtlpSpan {
        trace_id: source.trace_id.to_be_bytes().into(),
        span_id: span.id.to_be_bytes().into(),
        trace_state: source.trace_state.clone(),
        parent_span_id: if span.parent_id == 0 { Vec::new() } else { span.parent_id.to_be_bytes().into() },
        name,
        kind,
        start_time_unix_nano: nanoseconds(span.start_ms),
        end_time_unix_nano: nanoseconds(span.end_ms),
        attributes,
        link,
        status: is_error.then(|| OtlpStatus { message: span.failure_name.clone(), code: STATUS_ERROR }),
        flags: FLAG_SAMPLED,
    }
}

fn convert_link(link: SpanLink) -> OtlpLink {
    let trace_id = [link.trace_id_high.to_be_bytes(), link.trace_id_low.to_be_bytes()].concat();
    OtlpLink { trace_id, span_id: link.span_id.to_be_bytes().into() }
}

/// Returns an attribute; `None` for an empty text.
fn text(key: &str, value: &str) -> Option<OtlpAttribute> {
    (!value.is_empty()).then(|| attribute(key, AttributeValue::Text(value.to_owned())))
}

fn number(key: &str, value: i64) -> OtlpAttribute {
    attribute(key, AttributeValue::Number(value))
}

fn attribute(key: &str, value: AttributeValue) -> OtlpAttribute {
    OtlpAttribute { key: key.to_owned(), value: AnyValue { value: Some(value) } }
}
