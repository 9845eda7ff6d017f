//! Handles `PutCorrelatedEvent`: delivers an event to all runs that wait for its key, and responds when they have it
//! (05/E-47).

use bytes::Bytes;
use lh_machine::{
    Reply,
    internal::{PutCorrelatedEvent, command},
    pb,
};
use tonic::Status;

use crate::frontend::{Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_text, status};

/// Maximum length of the id of an event, in bytes. A key stores those of all its events.
const EVENT_ID_BYTES_MAX: usize = 255;

/// Handles the RPC; returns the event with the ids of the ExternalEvents that were created from it. Errors:
/// `INVALID_ARGUMENT`, `ALREADY_EXISTS` (05/E-44..46, E-87), `RESOURCE_EXHAUSTED` (05/E-89).
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::PutCorrelatedEventRequest = decode("PutCorrelatedEvent", request)?;
    super::mark_sender(frontend, caller, &mut request.content);
    let name = request.external_event_def_id.as_ref().map_or("", |id| &id.name);
    required_text(name, "external_event_def_id")?;
    let shard = frontend.shard_of_correlation(&caller.tenant, name, &request.key).clone();
    let event_id = caller.event_id.as_deref().unwrap_or_default();
    if event_id.len() > EVENT_ID_BYTES_MAX || !event_id.is_ascii() {
        return Err(status::invalid(format!("lh-event-id must have at most {EVENT_ID_BYTES_MAX} characters of ASCII")));
    }
    let pb::PutCorrelatedEventRequest { key, external_event_def_id, content } = request;
    let event_id = String::from_utf8_lossy(event_id).into_owned();
    let put = PutCorrelatedEvent { key, external_event_def_id, content, event_id };
    match frontend.propose(&shard, caller, command::Kind::PutCorrelatedEvent(put)).await? {
        Reply::CorrelatedEvent(event) => Ok(EncodedFrames::encode(event.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}
