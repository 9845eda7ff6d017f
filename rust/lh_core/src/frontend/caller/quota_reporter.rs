//! Charges callers to their quotas, and reports the usage to the cluster once a second.
//!
//! One shard adds up the reports of all servers and stores the sums by minute (07/Q-11). Its reply contains the
//! requests to all servers, from which each server computes its share of a quota. There are no reports and no timer
//! until a caller with a quota is charged. A crash loses the usage that was not reported yet.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use lh_machine::{
    Command, Reply,
    internal::{ReportQuotaUsage, command::Kind, report_quota_usage::Part},
    pb,
};
use tokio::{sync::oneshot, time::sleep};
use tonic::Status;

use crate::{
    frontend::{
        Caller,
        caller::{
            identity::Identities,
            quotas::{ChangeKind, QuotaKey, SharedQuotaUsage},
        },
        status,
    },
    ports::{Clock, PeerHosts, RunShards, ShardError, ShardMessage, SharedSlotTable},
};

/// Interval between reports. If it were shorter, quotas would cost more; if it were longer, callers that move to
/// another server would wait longer for their quota there.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Charges callers, and reports the usage of quotas.
pub struct QuotaReporter {
    identities: Arc<Identities>,
    clock: Arc<dyn Clock>,
    peer_hosts: Arc<dyn PeerHosts>,
    /// The run shards by number, and the table that assigns hash slots to them.
    shards: (RunShards, SharedSlotTable),
    is_reporting: AtomicBool,
}

/// A report of the usage of a tenant's quotas that waits for the reply of its shard.
struct PendingReport {
    quotas: Vec<(pb::QuotaUsageMetrics, SharedQuotaUsage)>,
    reply: oneshot::Receiver<Result<Reply, ShardError>>,
}

impl QuotaReporter {
    /// Creates a reporter. It starts to report when a caller with a quota is charged.
    pub fn new(
        identities: Arc<Identities>,
        clock: Arc<dyn Clock>,
        peer_hosts: Arc<dyn PeerHosts>,
        shards: (RunShards, SharedSlotTable),
    ) -> Self {
        Self { identities, clock, peer_hosts, shards, is_reporting: AtomicBool::new(false) }
    }

    /// Charges a change to the quotas of a caller. Errors: one of them is exhausted (07/Q-6). Must be called within the
    /// runtime.
    pub fn charge(self: &Arc<Self>, caller: &Caller, kind: ChangeKind) -> Result<(), Status> {
        let Some(delay) = self.identities.charge(caller, kind, &*self.clock, || self.server_count()) else {
            return Ok(());
        };
        if !self.is_reporting.load(Ordering::Relaxed) && !self.is_reporting.swap(true, Ordering::Relaxed) {
            tokio::spawn(self.clone().report_periodically());
        }
        if delay.is_zero() {
            return Ok(());
        }
        Err(status::quota_exceeded(delay, &self.identities.describe_quotas(caller)))
    }

    /// Returns how long the polls of a caller have to wait, see [`Quotas::poll_delay`].
    ///
    /// [`Quotas::poll_delay`]: super::quotas::Quotas::poll_delay
    pub fn poll_delay(&self, caller: &Caller) -> Duration {
        self.identities.poll_delay(caller, &*self.clock, || self.server_count())
    }

    fn server_count(&self) -> usize {
        1 + self.peer_hosts.hosts(0).len()
    }

    async fn report_periodically(self: Arc<Self>) {
        loop {
            for report in self.send_reports() {
                report.finish().await;
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// Reports the remaining usage during shutdown, before the shards stop.
    pub fn report_final(&self) {
        if self.is_reporting.load(Ordering::Relaxed) {
            self.send_reports().into_iter().for_each(|report| drop(tokio::spawn(report.finish())));
        }
    }

    /// Sends the usage since the last report, with one command per tenant.
    fn send_reports(&self) -> Vec<PendingReport> {
        let snapshot = self.identities.snapshot();
        let unreported = snapshot.quotas.take_unreported();
        let by_tenant = unreported.chunk_by(|one, other| one.id.0 == other.id.0);
        by_tenant
            .map(|quotas| {
                let (tenant, _) = quotas[0].id;
                let part = |quota: &super::quotas::UnreportedUsage<'_>| Part {
                    quota_id: Some(quota_id(quota.id)),
                    usage: Some(quota.usage),
                };
                let kind = Some(Kind::ReportQuotaUsage(ReportQuotaUsage { parts: quotas.iter().map(part).collect() }));
                let command = Box::new(Command { tenant: tenant.clone(), kind });
                let (reply_sender, reply) = oneshot::channel();
                let (run_shards, slots) = &self.shards;
                // All servers report a tenant's usage to the same shard: the owner of the empty root id.
                let shard = run_shards.get_or_first(slots.owner(tenant, ""));
                // A shard that has stopped drops the message, which closes the reply channel.
                let _ = shard.inbox.send(ShardMessage::Propose { command, reply: Some(reply_sender.into()) });
                PendingReport {
                    quotas: quotas.iter().map(|quota| (quota.usage, quota.shared.clone())).collect(),
                    reply,
                }
            })
            .collect()
    }
}

fn quota_id((tenant, principal): &QuotaKey) -> pb::QuotaId {
    let principal = principal.clone().map(|id| pb::PrincipalId { id });
    pb::QuotaId { tenant: Some(pb::TenantId { id: tenant.clone() }), principal }
}

impl PendingReport {
    /// Waits for the reply. Usage that the shard has not recorded is reported again. If the shard rejects the report,
    /// because servers of an older release do not know it, the usage is lost.
    async fn finish(self) {
        match self.reply.await {
            Ok(Ok(Reply::QuotaUse(sums))) => {
                for ((usage, shared), sum) in self.quotas.iter().zip(&sums.windows) {
                    let start = sum.id.as_ref().and_then(|id| id.window_start.as_ref());
                    if let (Some(start), Some(pb::metric_window::Metric::QuotaUsage(sum))) = (start, &sum.metric) {
                        shared.record_cluster_usage(usage.requests_observed, start.seconds, sum.requests_observed);
                    }
                }
            }
            Ok(Err(error)) if error.is_retryable() => {
                self.quotas.iter().for_each(|(usage, shared)| shared.restore_unreported(*usage));
            }
            _ => {}
        }
    }
}
