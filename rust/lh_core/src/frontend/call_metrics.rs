//! Counts calls and connections (08 section 10).
//!
//! A call costs two atomic additions. Reading a clock costs more, so only the first calls of an RPC and a sample of the
//! later ones are timed. The duration of a sampled call stands for several calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use tonic::Code;

use crate::frontend::routes::{Handler, ROUTES};

/// Number of gRPC status codes.
const STATUS_CODES: usize = 17;

/// Number of first calls of an RPC that are all timed.
const ALWAYS_TIMED_CALLS: u64 = 1 << 10;

/// After the first calls, one call in this many is timed.
const TIMING_SAMPLE_RATE: u64 = 16;

/// Metrics of the calls and connections of a frontend.
#[derive(Debug)]
pub struct CallMetrics {
    /// Metrics by index in [`ROUTES`].
    rpcs: Vec<RpcMetrics>,
    /// Metrics of `PollTask`, which its streams update by themselves.
    pub polls: RpcMetrics,
    /// Number of open connections.
    pub connections: AtomicU64,
}

/// Metrics of one RPC.
#[derive(Debug, Default)]
pub struct RpcMetrics {
    /// Number of received messages.
    pub received: AtomicU64,
    /// Number of sent messages.
    pub sent: AtomicU64,
    /// Finished calls, by status code.
    pub by_status: [StatusMetrics; STATUS_CODES],
}

/// Finished calls with the same status.
#[derive(Debug, Default)]
pub struct StatusMetrics {
    /// Number of calls.
    pub count: AtomicU64,
    /// Sum of their durations, estimated from the timed calls.
    pub total_ns: AtomicU64,
    /// Longest duration of a timed call.
    pub longest_ns: AtomicU64,
}

impl Default for CallMetrics {
    fn default() -> Self {
        let rpcs = ROUTES.iter().map(|_| RpcMetrics::default()).collect();
        Self { rpcs, polls: RpcMetrics::default(), connections: AtomicU64::new(0) }
    }
}

impl CallMetrics {
    /// Returns the metrics of the RPC at this index of [`ROUTES`].
    pub fn rpc(&self, route: usize) -> &RpcMetrics {
        if ROUTES[route].handler == Handler::Poll { &self.polls } else { &self.rpcs[route] }
    }

    /// Counts a unary call that starts, and times it if it belongs to the sample.
    pub fn start_call(self: &Arc<Self>, route: usize) -> CallTimer {
        let weight = match self.rpcs[route].received.fetch_add(1, Relaxed) {
            ..ALWAYS_TIMED_CALLS => 1,
            number if number % TIMING_SAMPLE_RATE == 0 => TIMING_SAMPLE_RATE,
            _ => 0,
        };
        CallTimer {
            metrics: self.clone(),
            route,
            sample: (weight > 0).then(|| (Instant::now(), weight)),
            is_recorded: false,
        }
    }
}

impl RpcMetrics {
    /// Counts a finished call that is not timed.
    pub fn record(&self, code: Code) {
        self.by_status[code as usize].count.fetch_add(1, Relaxed);
    }
}

/// A unary call in progress. If it is dropped unfinished, it counts as cancelled.
#[derive(Debug)]
pub struct CallTimer {
    metrics: Arc<CallMetrics>,
    route: usize,
    /// Start of the call, and the number of calls that its duration stands for; `None` = not timed.
    sample: Option<(Instant, u64)>,
    is_recorded: bool,
}

impl CallTimer {
    /// Records the end of the call.
    pub fn finish(&mut self, code: Code) {
        self.is_recorded = true;
        let rpc = &self.metrics.rpcs[self.route];
        rpc.record(code);
        if code == Code::Ok {
            rpc.sent.fetch_add(1, Relaxed);
        }
        if let Some((start, weight)) = self.sample {
            let duration_ns = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX);
            let by_status = &rpc.by_status[code as usize];
            by_status.total_ns.fetch_add(duration_ns.saturating_mul(weight), Relaxed);
            by_status.longest_ns.fetch_max(duration_ns, Relaxed);
        }
    }
}

impl Drop for CallTimer {
    /// Records a call whose client has stopped waiting.
    fn drop(&mut self) {
        if !self.is_recorded {
            self.finish(Code::Cancelled);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_counts_once_and_samples_stand_for_others() {
        let metrics = Arc::<CallMetrics>::default();
        let timed: u64 = (0..ALWAYS_TIMED_CALLS + 10 * TIMING_SAMPLE_RATE)
            .map(|_| {
                let mut call = metrics.start_call(3);
                call.finish(Code::Ok);
                call.sample.map_or(0, |(_, weight)| weight)
            })
            .sum();
        assert_eq!(timed, ALWAYS_TIMED_CALLS + 10 * TIMING_SAMPLE_RATE);
        drop(metrics.start_call(3));
        let rpc = metrics.rpc(3);
        assert_eq!(rpc.received.load(Relaxed), timed + 1);
        assert_eq!(rpc.sent.load(Relaxed), timed);
        assert_eq!(rpc.by_status[Code::Ok as usize].count.load(Relaxed), timed);
        assert_eq!(rpc.by_status[Code::Cancelled as usize].count.load(Relaxed), 1);
    }
}
