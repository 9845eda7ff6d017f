//! Handles `GetPermitWait` and `ListLimitUse`: what waits for limits, and how their permits are used.
//!
//! Permits are in other shards than the runs that need them, so these RPCs read several shards.

use bytes::Bytes;
use lh_machine::{
    Read,
    admin::{GetPermitWaitRequest, GetPermitWaitResponse, ListLimitUseRequest, ListLimitUseResponse},
    internal::{LimitRead, LimitUseRead, RequestPermit, WaitingWork, limit_read::Kind},
    read::permits::merge_uses,
};
use prost::Message;
use tonic::Status;

use crate::frontend::{
    Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, placement, status,
};

/// Number of entries of a response if the request names no count, and the maximum.
const USES_DEFAULT: i64 = 100;
const USES_MAX: i64 = 1000;

/// Handles `GetPermitWait`. Errors: `INVALID_ARGUMENT` without WfRun id; `NOT_FOUND` for an unknown WfRun.
pub async fn get_permit_wait(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let GetPermitWaitRequest { wf_run_id, task_guid } = decode("GetPermitWait", request)?;
    let root = placement::root_id(required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?).to_owned();
    let work = WaitingWork { wf_run_id, task_guid, includes_undecided: false };
    let shard = frontend.shard_of_tree(&caller.tenant, &root);
    let awaited = frontend.read(shard, caller, limit_read(Kind::AwaitedPermit(work))).await?;
    if awaited.is_empty() {
        return Ok(EncodedFrames::encode(&GetPermitWaitResponse::default()));
    }
    let awaited = RequestPermit::decode(&*awaited).map_err(|_| status::unexpected_reply())?;
    let shard = frontend.shard_of_tree(&caller.tenant, &placement::permit_root(&awaited.pool));
    Ok(EncodedFrames::from_serialized(&frontend.read(shard, caller, limit_read(Kind::PermitWait(awaited))).await?))
}

/// Handles `ListLimitUse`. Error: `INVALID_ARGUMENT` for a negative number.
pub async fn list_limit_use(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let ListLimitUseRequest { limit, count } = decode("ListLimitUse", request)?;
    if count < 0 {
        return Err(status::invalid("count must not be negative"));
    }
    let request = LimitUseRead { limit, count: if count == 0 { USES_DEFAULT } else { count.min(USES_MAX) } };
    let mut uses = Vec::new();
    for shard in frontend.shards_with_runs() {
        let part = frontend.read(shard, caller, limit_read(Kind::LimitUse(request.clone()))).await?;
        uses.extend(ListLimitUseResponse::decode(&*part).map_err(|_| status::unexpected_reply())?.uses);
    }
    Ok(EncodedFrames::encode(&ListLimitUseResponse { uses: merge_uses(uses, &request) }))
}

/// Returns a read of limits.
pub(super) fn limit_read(kind: Kind) -> Read {
    Read::Limits(LimitRead { kind: Some(kind) })
}
