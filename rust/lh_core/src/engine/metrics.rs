//! Returns the metrics of a server as samples with their public names (08 section 10).

use std::sync::atomic::Ordering::Relaxed;

use lh_machine::{MachineConfig, invariants};
use tonic::Code;

use crate::{
    frontend::{
        call_metrics::CallMetrics,
        routes::{Handler, ROUTES},
    },
    peers::Peers,
    ports::{LOG_WRITE_BUCKETS_NS, ServerMetrics, ShardMetrics, shard_name},
};

/// The contract's service, as metrics name it.
const SERVICE: &str = "littlehorse.LittleHorse";

/// One sample: its name, its labels and its value.
pub type Sample = (&'static str, Vec<(&'static str, String)>, f64);

/// Appends the samples of the log and the shards.
pub fn shard_samples(metrics: &ServerMetrics, samples: &mut Vec<Sample>) {
    for shard in metrics.shards() {
        append_shard(&shard, samples);
    }
    let cumulative_counts = metrics.log_writes.cumulative_counts();
    for (bound, count) in
        LOG_WRITE_BUCKETS_NS.iter().map(|ns| seconds(*ns).to_string()).chain(["+Inf".to_owned()]).zip(cumulative_counts)
    {
        samples.push(("lh_log_write_seconds_bucket", vec![("le", bound)], count as f64));
    }
    samples.push(("lh_log_write_seconds_count", Vec::new(), cumulative_counts[LOG_WRITE_BUCKETS_NS.len()] as f64));
    samples.push(("lh_log_write_seconds_sum", Vec::new(), seconds(metrics.log_writes.total_ns())));
    samples.push(disk_space_sample(metrics));
    samples.push(pending_write_sample(metrics));
    samples.push(("lh_invariant_violations_total", Vec::new(), invariants::violation_count() as f64));
}

/// Returns for how long the present write of the log has been waiting for the disk.
pub fn pending_write_sample(metrics: &ServerMetrics) -> Sample {
    ("lh_log_write_pending_seconds", Vec::new(), seconds(metrics.log_writes.current_write_ns()))
}

/// Returns the sample of the free space on the disk.
pub fn disk_space_sample(metrics: &ServerMetrics) -> Sample {
    ("lh_disk_space", Vec::new(), f64::from(metrics.disk_space.get() as u8))
}

fn append_shard(shard: &ShardMetrics, samples: &mut Vec<Sample>) {
    let is_metadata = shard.shard == MachineConfig::META_SHARD;
    let name = shard_name(shard.shard);
    let applied = shard.applied_index.load(Relaxed);
    let shard_label = || vec![("shard", name.clone())];
    samples.push(("lh_shard_applied_index", shard_label(), applied as f64));
    samples.push(("lh_shard_recovery_lag", shard_label(), shard.recovery_target.saturating_sub(applied) as f64));
    samples.push((
        "lh_shard_recovered_entries",
        shard_label(),
        shard.recovery_target.saturating_sub(shard.opened_index) as f64,
    ));
    samples.push(("lh_shard_leader", shard_label(), shard.leader.load(Relaxed) as f64));
    samples.push(("lh_shard_leads", shard_label(), shard.is_leader.load(Relaxed) as f64));
    samples.push(("lh_shard_term", shard_label(), shard.term.load(Relaxed) as f64));
    samples.push(("lh_shard_unapplied_entries", shard_label(), shard.unapplied_entries.load(Relaxed) as f64));
    samples.push(("lh_shard_stalled_seconds", shard_label(), shard.stalled_ms.load(Relaxed) as f64 / 1e3));
    samples.push(("lh_shard_busy_seconds_total", shard_label(), seconds(shard.busy_ns.load(Relaxed))));
    if is_metadata {
        let labels = vec![("cache_name", "metadata".to_owned())];
        samples.push(("lh_cache_size", labels, shard.metadata.load(Relaxed) as f64));
    }
    let kind = if is_metadata { "metadata" } else { "core" };
    let commands = shard.commands.snapshot();
    let labels = vec![("type", kind.to_owned()), ("shard", name.clone())];
    samples.push(("lh_commands_processed_total", labels, commands.values().sum::<u64>() as f64));
    for (kind, count) in commands {
        let labels = vec![("type", kind.to_owned()), ("shard", name.clone())];
        samples.push(("lh_subcommands_processed_total", labels, count as f64));
    }
}

/// Appends the samples of the frontend; RPCs that were never called are left out.
pub fn frontend_samples(call_metrics: &CallMetrics, samples: &mut Vec<Sample>) {
    samples.push(("lh_connections", Vec::new(), call_metrics.connections.load(Relaxed) as f64));
    for (number, route) in ROUTES.iter().enumerate() {
        let rpc = call_metrics.rpc(number);
        let kind = if route.handler == Handler::Poll { "BIDI_STREAMING" } else { "UNARY" };
        let labels = || {
            vec![("service", SERVICE.to_owned()), ("method", route.name.to_owned()), ("methodType", kind.to_owned())]
        };
        let received = rpc.received.load(Relaxed);
        if received > 0 {
            samples.push(("grpc_server_requests_received_messages_total", labels(), received as f64));
            samples.push(("grpc_server_responses_sent_messages_total", labels(), rpc.sent.load(Relaxed) as f64));
        }
        for (code, calls) in rpc.by_status.iter().enumerate() {
            let count = calls.count.load(Relaxed);
            if count > 0 {
                let labels = || {
                    let code = code_name(Code::from_i32(code as i32)).to_owned();
                    labels().into_iter().chain([("statusCode", code)]).collect()
                };
                let (total_ns, longest_ns) = (calls.total_ns.load(Relaxed), calls.longest_ns.load(Relaxed));
                samples.push(("grpc_server_processing_duration_seconds_count", labels(), count as f64));
                samples.push(("grpc_server_processing_duration_seconds_sum", labels(), seconds(total_ns)));
                samples.push(("grpc_server_processing_duration_seconds_max", labels(), seconds(longest_ns)));
            }
        }
    }
}

/// Appends the samples about the other servers.
pub fn peer_samples(peers: &Peers, samples: &mut Vec<Sample>) {
    let statuses = &peers.statuses;
    samples.push(("lh_removed", Vec::new(), f64::from(u8::from(peers.is_removed()))));
    samples.push(("lh_duplicate", Vec::new(), f64::from(u8::from(peers.is_duplicate()))));
    for (server, responds) in peers.responses() {
        samples.push(("lh_other_responds", vec![("server", server.to_string())], f64::from(u8::from(responds))));
    }
    if let Some(offset_us) = statuses.clock.offset_us() {
        samples.push(("lh_clock_ahead_seconds", Vec::new(), offset_us as f64 / 1e6));
    }
    for (server, _) in peers.responses() {
        let label = || vec![("server", server.to_string())];
        if let Some(space) = statuses.disk_space_of(server) {
            samples.push(("lh_other_disk_space", label(), f64::from(space as u8)));
        }
        if let Some(pending_ns) = statuses.pending_write_ns_of(server) {
            samples.push(("lh_other_write_pending_seconds", label(), seconds(pending_ns)));
        }
    }
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

/// Returns the name of a status code in gRPC.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
