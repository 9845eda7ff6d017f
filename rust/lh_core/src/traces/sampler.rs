//! Reads the W3C trace context of a call, and decides whether the run that it starts is traced.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use http::HeaderMap;
use lh_machine::internal::TraceContext;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ports::Entropy;

/// Length of a `traceparent` of version 00, in bytes. Later versions may append further parts.
const TRACEPARENT_BYTES: usize = 55;

/// Length of `tracestate` that W3C requires to be passed on, in bytes. Each traced run stores it.
const TRACESTATE_BYTES_MAX: usize = 512;

/// Number of the last bits of a trace id that are random (W3C Trace Context, level 2).
const RANDOM_BITS: u32 = 56;

/// A sampler with a ratio, like `traceidratio` or `parentbased_traceidratio` of OpenTelemetry.
pub struct Sampler {
    /// A trace is sampled if the random bits of its id are at least this number.
    threshold: u64,
    follows_parent: bool,
    seed: u64,
    generated_ids: AtomicU64,
}

/// The content of a valid `traceparent`.
#[derive(Debug, PartialEq)]
struct ParentSpan {
    trace_id: u128,
    span_id: u64,
    is_sampled: bool,
}

impl Sampler {
    /// Creates a sampler for a ratio from 0 to 1. With `follows_parent`, the ratio applies to calls without a context
    /// only.
    pub fn new(ratio: f64, follows_parent: bool, entropy: &dyn Entropy) -> Self {
        let threshold = ((1.0 - ratio) * (1_u64 << RANDOM_BITS) as f64) as u64;
        Self { threshold, follows_parent, seed: entropy.next_u64(), generated_ids: AtomicU64::new(0) }
    }

    /// Decides on the run that a call starts. The first result is the context of a traced run. If the run is not
    /// traced, the second result is the caller's context, which the run passes to its tasks. An invalid `traceparent`
    /// is ignored, as W3C requires. Of several, the last one counts, because an interceptor appends that of its own
    /// span.
    pub fn sample(&self, headers: &HeaderMap) -> (Option<Box<TraceContext>>, Option<Box<TraceContext>>) {
        let header = headers.get_all("traceparent").iter().next_back();
        let Some(parent) = header.and_then(|value| parse_traceparent(value.to_str().ok()?)) else {
            return (self.sample_root(), None);
        };
        let (trace_id_high, trace_id_low) = ((parent.trace_id >> 64) as u64, parent.trace_id as u64);
        let is_sampled = if self.follows_parent { parent.is_sampled } else { self.is_in_ratio(trace_id_low) };
        let (span_seed, parent_span_id, trace_state) = (self.generate_id(), parent.span_id, trace_state(headers));
        let context =
            Some(Box::new(TraceContext { trace_id_high, trace_id_low, span_seed, parent_span_id, trace_state }));
        if is_sampled { (context, None) } else { (None, context) }
    }

    /// Returns the context of a run without a caller's context; `None` = it is not traced.
    pub fn sample_root(&self) -> Option<Box<TraceContext>> {
        let trace_id_low = self.generate_id();
        self.is_in_ratio(trace_id_low).then(|| {
            let (trace_id_high, span_seed) = (self.generate_id(), self.generate_id());
            Box::new(TraceContext { trace_id_high, trace_id_low, span_seed, ..Default::default() })
        })
    }

    fn is_in_ratio(&self, trace_id_low: u64) -> bool {
        trace_id_low % (1 << RANDOM_BITS) >= self.threshold
    }

    /// Returns a random number other than 0, without a system call.
    fn generate_id(&self) -> u64 {
        xxh3_64_with_seed(&self.generated_ids.fetch_add(1, Relaxed).to_le_bytes(), self.seed).max(1)
    }
}

fn parse_traceparent(text: &str) -> Option<ParentSpan> {
    let mut parts = text.trim().splitn(5, '-');
    let mut number = |digits: usize| {
        let is_valid =
            |part: &&str| part.len() == digits && part.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        u128::from_str_radix(parts.next().filter(is_valid)?, 16).ok()
    };
    let (version, trace_id, span_id, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
    let is_valid = version != 0xff && (version > 0 || text.trim().len() == TRACEPARENT_BYTES);
    let parent = ParentSpan { trace_id, span_id: span_id as u64, is_sampled: flags & 1 == 1 };
    (is_valid && trace_id != 0 && span_id != 0).then_some(parent)
}

/// Joins the entries of all `tracestate` headers. Those that exceed the limit, and repeated keys, are omitted.
fn trace_state(headers: &HeaderMap) -> String {
    let values = headers.get_all("tracestate").iter().filter_map(|value| value.to_str().ok());
    let mut joined = String::new();
    for entry in values.flat_map(|value| value.split(',')).map(str::trim) {
        let Some((key, _)) = entry.split_once('=') else { continue };
        let is_repeated = || joined.split(',').any(|earlier| earlier.split_once('=').is_some_and(|it| it.0 == key));
        let separator = if joined.is_empty() { "" } else { "," };
        if joined.len() + separator.len() + entry.len() <= TRACESTATE_BYTES_MAX && !is_repeated() {
            joined.extend([separator, entry]);
        }
    }
    joined
}
