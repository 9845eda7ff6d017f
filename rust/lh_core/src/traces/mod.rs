//! Decides which runs are traced, and holds their spans until Python sends them to a collector (docs/traces.md).
//!
//! ```text
//!   start ──► sampler ──► command ──► lh_machine::trace ──► span_queue ──► otlp ──► Python, one request per batch
//! ```

mod otlp;
mod sampler;
mod span_queue;

use std::time::Duration;

use lh_machine::{
    Command,
    internal::{ReceiveMessage, TracerSettings, command::Kind, receive_message::Message},
};
pub use sampler::Sampler;
pub use span_queue::SpanQueue;

use crate::ports::Entropy;

/// The part of the address of a trace that stands for its id.
const TRACE_ID_PLACEHOLDER: &str = "{trace_id}";

/// The tracing of one server.
pub struct Tracer {
    /// Decides which runs are traced.
    pub sampler: Sampler,
    /// Spans that wait for their export.
    pub queue: SpanQueue,
    settings: TracerSettings,
}

impl Tracer {
    /// Creates a tracer with an empty queue.
    pub fn new(settings: TracerSettings, entropy: &dyn Entropy) -> Self {
        Self {
            sampler: Sampler::new(settings.ratio, settings.follows_parent, entropy),
            queue: SpanQueue::new(settings.queue_spans as usize, settings.batch_spans as usize),
            settings,
        }
    }

    /// Samples the run that a message of a schedule starts. Other messages do not change.
    pub fn sample_scheduled(&self, command: &mut Command) {
        if let Some(Kind::ReceiveMessage(ReceiveMessage { message: Some(Message::RunWf(start)), .. })) =
            &mut command.kind
            && start.trace.is_none()
        {
            start.trace = self.sampler.sample_root();
        }
    }

    /// Returns the address of the page that shows a trace; empty if the id is empty or no address is configured.
    pub fn trace_url(&self, trace_id: &str) -> String {
        if trace_id.is_empty() {
            String::new()
        } else {
            self.settings.trace_url.replace(TRACE_ID_PLACEHOLDER, trace_id)
        }
    }

    /// Waits like [`SpanQueue::take`]. Returns a serialized `ExportTraceServiceRequest` and the number of its spans.
    pub fn take_request(&self, wait: Duration) -> (Vec<u8>, usize) {
        let spans = self.queue.take(wait);
        (otlp::encode_request(&self.settings.resource, &spans), spans.len())
    }
}
