//! Holds spans between the shards and the exporter. A shard never waits for the exporter: spans that do not fit are
//! dropped and counted.

use std::{
    collections::VecDeque,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use lh_machine::trace::{Span, SpanSource, SpanSubject};

/// Maximum estimated memory of the queued spans, in bytes, however many the settings allow.
const QUEUE_BYTES_MAX: usize = 16 << 20;

/// Estimated memory of a batch at which it is full, in bytes. Its request stays far below the 4 MB that collectors accept.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// A bounded queue of spans.
pub struct SpanQueue {
    spans_max: usize,
    batch_spans: usize,
    state: Mutex<SpanQueueState>,
    batch_is_due: Condvar,
}

#[derive(Default)]
struct SpanQueueState {
    spans: VecDeque<Span>,
    bytes: usize,
    dropped: u64,
    is_closed: bool,
}

impl SpanQueue {
    /// Creates a queue for at most `spans_max` spans, of which a batch has at most `batch_spans`.
    pub fn new(spans_max: usize, batch_spans: usize) -> Self {
        Self {
            spans_max,
            batch_spans: batch_spans.min(spans_max),
            state: Mutex::default(),
            batch_is_due: Condvar::new(),
        }
    }

    /// Appends the spans that fit, and drops the others.
    pub fn push(&self, spans: Vec<Span>) {
        let mut state = self.lock();
        let was_due = self.is_due(&state);
        for span in spans {
            let bytes = footprint(&span);
            if state.spans.len() < self.spans_max && state.bytes + bytes <= QUEUE_BYTES_MAX {
                state.bytes += bytes;
                state.spans.push_back(span);
            } else {
                state.dropped += 1;
            }
        }
        if !was_due && self.is_due(&state) {
            self.batch_is_due.notify_one();
        }
    }

    /// Waits until a batch is full, the time has passed or the queue is closed. Returns the oldest spans, possibly none.
    pub fn take(&self, wait: Duration) -> Vec<Span> {
        let waited = self.batch_is_due.wait_timeout_while(self.lock(), wait, |state| !self.is_due(state));
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let (mut batch, mut bytes) = (Vec::with_capacity(self.batch_spans.min(state.spans.len())), 0);
        while batch.len() < self.batch_spans
            && bytes < BATCH_BYTES_MAX
            && let Some(span) = state.spans.pop_front()
        {
            bytes += footprint(&span);
            batch.push(span);
        }
        state.bytes -= bytes;
        batch
    }

    /// Ends the waiting of [`Self::take`], now and in later calls.
    pub fn close(&self) {
        self.lock().is_closed = true;
        self.batch_is_due.notify_all();
    }

    /// Returns the number of queued spans, and that of all spans that were dropped.
    pub fn counts(&self) -> (usize, u64) {
        let state = self.lock();
        (state.spans.len(), state.dropped)
    }

    fn is_due(&self, state: &SpanQueueState) -> bool {
        state.is_closed || state.spans.len() >= self.batch_spans || state.bytes >= BATCH_BYTES_MAX
    }

    fn lock(&self) -> MutexGuard<'_, SpanQueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the estimated memory of a span in bytes, as if it shared nothing with others.
fn footprint(span: &Span) -> usize {
    let SpanSource { trace_state, tenant, wf_run_id, wf_spec_id, .. } = &*span.source;
    let subject = match &span.subject {
        SpanSubject::Start | SpanSubject::Run { .. } => 0,
        SpanSubject::Step { node_name, .. } => node_name.len(),
        SpanSubject::Attempt { task_def, worker_id, .. } => task_def.len() + worker_id.len(),
    };
    let source = size_of::<SpanSource>() + trace_state.len() + tenant.len() + wf_run_id.len() + wf_spec_id.name.len();
    size_of::<Span>() + span.failure_name.len() + subject + source
}
