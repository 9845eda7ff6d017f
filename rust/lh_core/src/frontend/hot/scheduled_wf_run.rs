//! Handles `ScheduleWf`, `GetScheduledWfRun` and `DeleteScheduledWfRun`, and the administrative `ChangeSchedule` and
//! `GetSchedule` (07 section 7).

use bytes::Bytes;
use http::HeaderMap;
use lh_machine::{
    Read, Reply,
    admin::{ChangeScheduleRequest, change_schedule_request::Timing},
    command::scheduled_wf_run::require_dates,
    cron,
    internal::{ChangeSchedule, ScheduleWf, StartRefused, ZoneRules, command},
    pb,
    value::truncate::truncate_middle,
    version::DECLARED_SCHEDULES,
};
use prost::Message;
use tonic::{
    Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::frontend::{
    Caller, Frontend,
    caller::authorization,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{generate_wf_run_id, require_id_length},
    routes, status,
};

/// Stores a schedule and returns it. Errors: `INVALID_ARGUMENT` (07/SC-2, SC-3), `ALREADY_EXISTS` (07/SC-10).
pub async fn put(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::ScheduleWfRequest = decode("ScheduleWf", request)?;
    super::mark_sender(frontend, caller, request.variables.values_mut());
    let generate = || generate_wf_run_id(frontend.parts.clock.as_ref(), frontend.parts.entropy.as_ref());
    let id = request.id.get_or_insert_with(generate);
    require_id_length(id, "id")?;
    let shard = frontend.shard_of_schedule(&caller.tenant, id).clone();
    let (time_zone, zone_rules) = (frontend.parts.time_zone.clone(), zone_named(frontend, "")?.rules);
    let command = ScheduleWf { request: Some(request), time_zone, zone_rules };
    match frontend.propose(&shard, caller, command::Kind::ScheduleWf(command)).await? {
        Reply::ScheduledWfRun(scheduled) => Ok(EncodedFrames::encode(scheduled.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}

/// Creates or changes a schedule, and returns it. Errors: those of 07/E-1700.
pub async fn change(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: ChangeScheduleRequest = decode("ChangeSchedule", request)?;
    require_id_length(&request.id, "id")?;
    require_id_length(request.run_id(), "run_id")?;
    require_id_length(request.declared_by(), "declared_by")?;
    require_owner(frontend, caller, &request)?;
    if request.first_date() != 0 || request.last_date() != 0 {
        // A replica of an earlier release would execute the command without the dates, so all servers must know them.
        require_dates(frontend.parts.machine_version.get()).map_err(|rejection| status::from_rejection(&rejection))?;
    }
    // Only the shard knows whether the schedule is new, so the command always carries a zone, by default the server's.
    // An existing schedule takes that zone only if the request has set one (`sets_zone`).
    let zone = Some(zone_named(frontend, request.time_zone())?);
    let (cron, every_ms) = match request.timing {
        Some(Timing::Cron(cron)) => (Some(cron), None),
        Some(Timing::EveryMs(every_ms)) => (None, Some(every_ms)),
        None => (None, None),
    };
    let command = ChangeSchedule {
        id: request.id.clone(),
        target: request.target,
        inputs: request.inputs,
        cron,
        every_ms,
        zone,
        sets_zone: request.time_zone.is_some(),
        overlap: request.overlap,
        catch_up: request.catch_up,
        is_paused: request.is_paused,
        run_id: request.run_id,
        keeps_existing: request.keeps_existing,
        // The shard's leader fills this in if its rules for the schedule's zone differ from the stored rules.
        leader_zone: None,
        first_date: request.first_date,
        last_date: request.last_date,
        // This field only records which Python module has declared the schedule. Unlike the dates, it does not affect
        // when runs start, so it is dropped without an error until all servers know it.
        declared_by: request
            .declared_by
            .filter(|_| frontend.parts.machine_version.get().is_at_least(DECLARED_SCHEDULES)),
    };
    let shard = frontend.shard_of_schedule(&caller.tenant, &request.id).clone();
    frontend.propose(&shard, caller, command::Kind::ChangeSchedule(Box::new(command))).await?;
    read_details(frontend, caller, pb::ScheduledWfRunId { id: request.id }).await
}

/// Refuses the deployment of a schedule that another application owns (02/E-4201), and a target that the caller may not
/// start: its rights may cover only the schedules of one application.
///
/// A request comes from a deployment if it has `declared_by`. Its `application` is then the application that deploys.
fn require_owner(frontend: &Frontend, caller: &Caller, request: &ChangeScheduleRequest) -> Result<(), Status> {
    let snapshot = frontend.parts.identities.snapshot();
    if let Some(owner) = snapshot.owners.of_schedule(&caller.tenant, &request.id)
        && request.declared_by.is_some()
        && owner != request.application
    {
        let text = format!("The schedule {} belongs to the application {owner}.", request.id);
        return Err(Status::failed_precondition(text));
    }
    let Some((target, route)) = request.target.as_ref().zip(routes::find("ScheduleWf")) else { return Ok(()) };
    let filter = authorization::authorize(route, &caller.principal, &caller.tenant)?;
    filter.map_or(Ok(()), |filter| filter.check(&target.encode_to_vec().into()))
}

/// Returns the time zone with this name; that of the server if it is empty.
fn zone_named(frontend: &Frontend, name: &str) -> Result<ZoneRules, Status> {
    let name = if name.is_empty() { &frontend.parts.time_zone } else { name };
    let unknown = || Status::invalid_argument(format!("There is no time zone '{name:.100}'; one is Europe/Berlin."));
    cron::zone_rules(name).ok_or_else(unknown)
}

/// Returns a schedule with its options and starts. Errors: `NOT_FOUND`.
pub async fn get_details(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    read_details(frontend, caller, decode("GetSchedule", request)?).await
}

async fn read_details(frontend: &Frontend, caller: &Caller, id: pb::ScheduledWfRunId) -> Result<EncodedFrames, Status> {
    let shard = frontend.shard_of_schedule(&caller.tenant, &id.id);
    Ok(EncodedFrames::from_serialized(&frontend.read(shard, caller, Read::Schedule(id)).await?))
}

/// Metadata of the response to `GetScheduledWfRun` if a start was refused: the reason, and the scheduled minute in ms
/// since the epoch. The contract's message has no field for them.
const REFUSED_START_HEADER: &str = "refused-start-bin";
const REFUSED_START_MS_HEADER: &str = "refused-start-ms";

/// Maximum length of the reason, because metadata must stay small.
const REASON_BYTES_MAX: usize = 2 * 1024;

/// Returns a schedule, and the latest start that was refused (07/SC-3). Errors: `NOT_FOUND`.
pub async fn get(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<(EncodedFrames, HeaderMap), Status> {
    let id: pb::ScheduledWfRunId = decode("GetScheduledWfRun", request)?;
    let shard = frontend.shard_of_schedule(&caller.tenant, &id.id);
    let response =
        EncodedFrames::from_serialized(&frontend.read(shard, caller, Read::ScheduledWfRun(id.clone())).await?);
    let refused_start = frontend.read(shard, caller, Read::RefusedStart(id)).await?;
    let mut metadata = MetadataMap::new();
    if !refused_start.is_empty() {
        let refused_start = StartRefused::decode(&*refused_start).map_err(|_| status::unexpected_reply())?;
        let reason = truncate_middle(&refused_start.reason, REASON_BYTES_MAX).unwrap_or(refused_start.reason);
        metadata.insert_bin(REFUSED_START_HEADER, MetadataValue::from_bytes(reason.as_bytes()));
        metadata.insert(REFUSED_START_MS_HEADER, refused_start.scheduled_ms.into());
    }
    Ok((response, metadata.into_headers()))
}

/// Deletes a schedule; succeeds even if there is none. Runs that it has started continue (07/SC-12).
pub async fn delete(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::DeleteScheduledWfRunRequest = decode("DeleteScheduledWfRun", request)?;
    let id = request.id.as_ref().map_or("", |id| &id.id);
    let shard = frontend.shard_of_schedule(&caller.tenant, id).clone();
    frontend.propose(&shard, caller, command::Kind::DeleteScheduledWfRun(request)).await?;
    Ok(EncodedFrames::EMPTY)
}
