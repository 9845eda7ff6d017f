//! Handles `PutExternalEvent`: an event for one WfRunId. The frontend generates a missing guid, so that the command can
//! be replayed (05/E-12).

use bytes::Bytes;
use lh_machine::{
    Reply,
    command::EMPTY_KEY,
    internal::{PutEventByKey, PutKeyedEvent, command},
    pb,
};
use tonic::{Code, Status};

use crate::frontend::{
    Caller, Frontend,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{generate_wf_run_id, require_id_length, required_text, required_wf_run_id},
    placement, status,
};

/// Handles the RPC; returns the event as it is after the run has reacted. Errors: `INVALID_ARGUMENT`, `ALREADY_EXISTS`
/// (05/E-11..16), and those of 05/E-7520.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::PutExternalEventRequest = decode("PutExternalEvent", request)?;
    super::mark_sender(frontend, caller, &mut request.content);
    let root = placement::root_id(required_wf_run_id(request.wf_run_id.as_ref(), "wf_run_id")?);
    let name = request.external_event_def_id.as_ref().map_or("", |id| &id.name);
    required_text(name, "external_event_def_id")?;
    require_id_length(request.guid.as_deref().unwrap_or_default(), "guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let requires_open_run = caller.requires_open_run;
    if let Some((event_id, key)) = caller.event_id.as_deref().zip(request.guid().strip_prefix('/')) {
        // The contract has no field for a correlation key. It comes in place of the guid, behind a slash for which
        // earlier servers refuse the event, and the guid comes in the metadata (05/E-6401).
        let correlation_key = key.to_owned();
        let requires_open_run = requires_open_run && !key.is_empty(); // so that an empty key is refused
        request.guid = Some(String::from_utf8_lossy(event_id).into_owned());
        require_id_length(request.guid(), "lh-event-id")?;
        let put =
            PutKeyedEvent { request: Some(request), correlation_key, is_by_key: caller.is_by_key, requires_open_run };
        return encoded(Box::pin(frontend.propose(&shard, caller, command::Kind::PutKeyedEvent(put))).await?);
    }
    let is_by_key = caller.is_by_key && !request.guid().is_empty();
    if request.guid().is_empty() {
        request.guid = Some(generate_wf_run_id(frontend.parts.clock.as_ref(), frontend.parts.entropy.as_ref()));
    }
    if requires_open_run {
        let put = PutKeyedEvent { request: Some(request.clone()), is_by_key, requires_open_run, ..Default::default() };
        match Box::pin(frontend.propose(&shard, caller, command::Kind::PutKeyedEvent(put))).await {
            // A cluster that is being upgraded to machine version 23 cannot make this check yet.
            Err(status) if status.message() == EMPTY_KEY => {}
            outcome => return encoded(outcome?),
        }
    }
    if is_by_key {
        let put = PutEventByKey { request: Some(request.clone()) };
        match Box::pin(frontend.propose(&shard, caller, command::Kind::PutEventByKey(put))).await {
            // A cluster before machine version 15 rejects the command as invalid, so the plain command follows. If the
            // event itself is invalid, that command is rejected too.
            Err(status) if status.code() == Code::InvalidArgument => {}
            outcome => return encoded(outcome?),
        }
    }
    encoded(frontend.propose(&shard, caller, command::Kind::PutExternalEvent(request)).await?)
}

fn encoded(reply: Reply) -> Result<EncodedFrames, Status> {
    match reply {
        Reply::ExternalEvent(event) => Ok(EncodedFrames::encode(event.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}
