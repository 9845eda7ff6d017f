//! Handles `DeleteCorrelatedEvent`. It succeeds even without such an event, and ExternalEvents that were created from
//! it stay (05/E-55).

use bytes::Bytes;
use lh_machine::{internal::command, pb};
use tonic::Status;

use crate::frontend::{Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_text};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for a missing definition (08/E-4).
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::DeleteCorrelatedEventRequest = decode("DeleteCorrelatedEvent", request)?;
    let id = request.id.clone().unwrap_or_default();
    let name = id.external_event_def_id.as_ref().map_or("", |id| &id.name);
    required_text(name, "id.external_event_def_id")?;
    let shard = frontend.shard_of_correlation(&caller.tenant, name, &id.key).clone();
    frontend.propose(&shard, caller, command::Kind::DeleteCorrelatedEvent(request)).await?;
    Ok(EncodedFrames::EMPTY)
}
