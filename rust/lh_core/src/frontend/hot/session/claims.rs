//! Handles `SettleClaims`, and marks the claims of a worker whose session has broken (04/E-2300, E-2301, E-2310).
//!
//! A *settlement* is what a worker says about one of its claims when it reconciles them, for example that the attempt
//! has never arrived.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use lh_machine::{
    Read,
    admin::{
        ClaimSettlement, SettleClaimsRequest, SettleClaimsResponse, TaskClaim,
        claim_settlement::{Evidence, Outcome},
    },
    internal::command,
};
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::SessionOrigin;
use crate::{
    environment::warn,
    frontend::{
        Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, limits, placement,
        status,
    },
    ports::ShardHandle,
};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for too many settlements or a claim without a WfRun id;
/// `PERMISSION_DENIED` for the claim of a TaskDef that the caller may not run.
pub async fn reconcile_claims(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let SettleClaimsRequest { settlements, worker } = decode("SettleClaims", request)?;
    if settlements.len() > limits::MAX_CLAIM_SETTLEMENTS {
        return Err(status::invalid(format!("A request settles {} claims at most", limits::MAX_CLAIM_SETTLEMENTS)));
    }
    reconcile_all(frontend, caller, settlements).await?;
    let listed = if worker == 0 { SettleClaimsResponse::default() } else { list(frontend, caller, worker).await };
    Ok(EncodedFrames::encode(&listed))
}

/// Checks all settlements, and then proposes them at once.
async fn reconcile_all(frontend: &Frontend, caller: &Caller, settlements: Vec<ClaimSettlement>) -> Result<(), Status> {
    let shards = settlements.iter().map(|settlement| checked_shard(frontend, caller, settlement));
    let shards = shards.collect::<Result<Vec<_>, Status>>()?;
    let propose = |(shard, settlement)| frontend.propose(shard, caller, command::Kind::SettleClaim(settlement));
    try_join_all(shards.iter().zip(settlements).map(propose)).await.map(drop)
}

/// Returns the shard of a settlement. The machine ignores a claim that names another TaskDef than its attempt has.
fn checked_shard(frontend: &Frontend, caller: &Caller, settlement: &ClaimSettlement) -> Result<ShardHandle, Status> {
    let claim = settlement.claim.clone().unwrap_or_default();
    let wf_run_id = claim.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref());
    let root = placement::root_id(required_wf_run_id(wf_run_id, "claim.task_run_id.wf_run_id")?);
    if let Some(filter) = &caller.task_run_filter {
        filter.check_task_def(claim.task_def_name.clone())?;
    }
    Ok(frontend.shard_of_tree(&caller.tenant, root).clone())
}

/// Returns the claims of a worker in the shards that respond in time, as far as the caller may run their TaskDefs.
async fn list(frontend: &Frontend, caller: &Caller, worker: u64) -> SettleClaimsResponse {
    let read = |shard| timeout(limits::CLAIM_LIST_DEADLINE, frontend.read(shard, caller, Read::Claims(worker)));
    let mut listed = SettleClaimsResponse::default();
    for outcome in join_all(frontend.shards_with_runs().map(read)).await {
        let is_read = matches!(outcome, Ok(Ok(part)) if listed.merge(part.as_slice()).is_ok());
        listed.is_partial |= !is_read;
    }
    if let Some(filter) = &caller.task_run_filter {
        listed.claims.retain(|claim| filter.check_task_def(claim.task_def_name.clone()).is_ok());
    }
    listed
}

/// Marks the claims of a worker whose session has ended or gone silent. If such an attempt times out, its error says
/// that the worker has died. A worker that is alive removes the marks.
pub(super) fn on_disconnected(origin: Arc<SessionOrigin>, worker: u64, evidence: Evidence) {
    let is_stopping = *origin.frontend.ends_watches.borrow();
    let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !is_stopping) else { return };
    runtime.spawn(async move {
        sleep(limits::DISCONNECTION_DELAY).await;
        let SessionOrigin { frontend, caller, .. } = &*origin;
        let is_marked = |claim: &TaskClaim| claim.has_ended || claim.is_disconnected && evidence == Evidence::Silence;
        let unmarked = list(frontend, caller, worker).await.claims.into_iter().filter(|claim| !is_marked(claim));
        let mark = |claim| ClaimSettlement {
            claim: Some(claim),
            outcome: Outcome::Disconnected as i32,
            evidence: evidence as i32,
        };
        let marks: Vec<_> = unmarked.map(mark).collect();
        let Err(mut error) = reconcile_all(frontend, caller, marks.clone()).await else { return };
        warn(format_args!("the attempts of a disconnected worker cannot be marked: {}", error.message()));
        // Without its mark, an attempt waits for its whole timeout after a full disk or overload has ended.
        while error.code() == Code::ResourceExhausted && !*frontend.ends_watches.borrow() {
            sleep(limits::REFUSED_MARKS_DELAY).await;
            let Err(next) = reconcile_all(frontend, caller, marks.clone()).await else { return };
            error = next;
        }
    });
}
