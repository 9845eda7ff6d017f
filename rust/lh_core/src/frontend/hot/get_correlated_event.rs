//! Handles `GetCorrelatedEvent`, `ListKeyEvents` and `ListKeyWaiters`, which read from the shard that owns a key
//! (05/E-55, E-8230, 09/E-1764).

use bytes::Bytes;
use lh_machine::{Read, pb};
use tonic::Status;

use crate::frontend::{Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_text};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for a missing definition (08/E-4), `NOT_FOUND`.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    read_key(frontend, caller, decode("GetCorrelatedEvent", request)?, Read::CorrelatedEvent).await
}

/// Handles `ListKeyWaiters`. Errors: `INVALID_ARGUMENT` for a missing definition.
pub async fn list_waiters(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    read_key(frontend, caller, decode("ListKeyWaiters", request)?, Read::KeyWaiters).await
}

/// Handles `ListKeyEvents`. Errors: `INVALID_ARGUMENT` for a missing definition.
pub async fn list_events(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    read_key(frontend, caller, decode("ListKeyEvents", request)?, Read::KeyEvents).await
}

async fn read_key(
    frontend: &Frontend,
    caller: &Caller,
    id: pb::CorrelatedEventId,
    read: fn(pb::CorrelatedEventId) -> Read,
) -> Result<EncodedFrames, Status> {
    let name = id.external_event_def_id.as_ref().map_or("", |id| &id.name);
    required_text(name, "external_event_def_id")?;
    let shard = frontend.shard_of_correlation(&caller.tenant, name, &id.key);
    Ok(EncodedFrames::from_serialized(&frontend.read(shard, caller, read(id)).await?))
}
