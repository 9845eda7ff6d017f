//! Executes ScheduleWf and DeleteScheduledWfRun, and starts the WfRuns of schedules (spec 07 section 7).
//!
//! A schedule has a record like that of a correlation key, in the shard given by the hash of its id, with a single
//! deadline: its next minute. When that is due, one command sends the start to the shard of the new WfRun, through the
//! outbox, and arms the following minute. A crash can therefore neither lose nor repeat a start (decision 019). A
//! refused start is reported back through the outbox, and shown with the schedule.

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    cron::{self, Cron},
    effects::{PendingMessage, RefusedStart},
    internal::{self, deadline::Kind, receive_message::Message},
    key, pb, placement, request_size,
    run::{Run, TreeRecord, deadline, encoding::tree_record, start::initial_values, timestamp},
    spec::CompiledWfSpec,
    state::Context,
    value::mask,
};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{
    auxiliary_record,
    run_wf::{require_parent, require_supported},
};

/// Maximum number of consecutive missed starts that a schedule catches up on if a server was running
/// when they were due: its clock was set forward, or the process was suspended. A clock that is wrong by
/// hours must not start hundreds of runs.
pub const MISSED_STARTS_MAX: u32 = 10;

/// The same limit for starts that were due while no server was running (07/SC-9): four days for an hourly schedule.
/// After a night, a schedule for every minute must not start a thousand runs at once, when the systems that they call
/// have just restarted, too.
pub const MISSED_STARTS_WITHOUT_SERVER_MAX: u32 = 100;

/// The same limit in older machine versions.
const MISSED_STARTS_WITHOUT_SERVER_V0: u32 = 750;

fn record_id(id: &str) -> pb::WfRunId {
    pb::WfRunId { id: placement::schedule_root(id), parent_wf_run_id: None }
}

/// Returns the key of the record of a ScheduledWfRun.
pub fn record_key(tenant: &str, id: &str) -> Vec<u8> {
    key::run(tenant, &record_id(id))
}

/// Returns the key of the record that a new schedule would get.
pub fn put_key(tenant: &str, command: &internal::ScheduleWf) -> Option<Vec<u8>> {
    Some(record_key(tenant, command.request.as_ref()?.id.as_deref()?))
}

/// Returns the public form of a schedule, without the values of masked variables (07/S-13).
pub fn masked_schedule(schedule: &internal::Schedule) -> pb::ScheduledWfRun {
    let mut request = schedule.command.as_ref().and_then(|command| command.request.clone()).unwrap_or_default();
    request.variables.values_mut().for_each(mask::mask_structs);
    for name in &schedule.masked {
        request.variables.insert(name.clone(), mask::mask_value());
    }
    pb::ScheduledWfRun {
        id: Some(pb::ScheduledWfRunId { id: request.id.unwrap_or_default() }),
        wf_spec_id: schedule.wf_spec_id.clone(),
        variables: request.variables,
        parent_wf_run_id: request.parent_wf_run_id,
        cron_expression: request.cron_expression,
        created_at: Some(timestamp(schedule.created_ms)),
    }
}

impl CommandBehavior for internal::ScheduleWf {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ScheduleWf", AdmissionClass::Run).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        put_key(tenant, self).into_iter().collect()
    }

    /// Stores the schedule and arms its first minute. A repeated identical request has no effect (07/SC-10).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for the id, the WfSpec, the variables and the cron expression (07/SC-2, SC-3); `ALREADY_EXISTS`
    /// for another schedule with this id; `RESOURCE_EXHAUSTED` if it exceeds the maximum size of an object.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let request = self.request.as_ref().ok_or_else(|| Rejection::invalid("The request is empty."))?;
        let id = request.id.as_deref().unwrap_or_default();
        if id.is_empty() || id.contains('/') {
            return Err(Rejection::invalid(format!("The id '{id}' must not be empty nor contain '/'.")));
        }
        let known = state.record(&record_key(tenant, id)).and_then(|record| record.kind.schedule());
        if let Some(known) = known {
            let is_same = known.command.as_ref().and_then(|command| command.request.as_ref()) == Some(request);
            let other =
                || Rejection::new(RejectionCode::AlreadyExists, format!("Another ScheduledWfRun {id} already exists."));
            return is_same.then(|| Reply::ScheduledWfRun(Box::new(masked_schedule(known)))).ok_or_else(other);
        }
        let values = request.variables.iter().map(|(name, value)| (format!("Variable {name}"), value));
        request_size::check("request", prost::Message::encoded_len(request), values)?;
        let name = &request.wf_spec_name;
        let spec = state.definitions.wf_spec(tenant, name, request.major_version, request.revision);
        let spec = spec.ok_or_else(|| Rejection::invalid(format!("WfSpec {name} does not exist.")))?;
        require_supported(&spec)?;
        let machine_version = MachineVersion::from_stamp(stamp);
        if machine_version.checks_schedules() {
            require_startable(state, tenant, request, &spec, machine_version)?;
            let doubt = Cron::parse(&request.cron_expression).ok().and_then(|cron| cron.doubt);
            doubt.map_or(Ok(()), |reason| Err(invalid_cron(&request.cron_expression, &reason)))?;
        }
        let next_ms = next_ms(self, stamp.now_ms, machine_version)?;
        let mut record = Box::new(tree_record::new_auxiliary(tenant, &record_id(id), Default::default()));
        let thread = &spec.wf_spec.entrypoint_thread_name;
        let is_masked = |name: &&String| spec.declared(thread, name).is_some_and(|declared| declared.masked);
        let schedule = internal::Schedule {
            masked: request.variables.keys().filter(is_masked).cloned().collect(),
            command: Some(self.clone()),
            wf_spec_id: spec.wf_spec.id.clone(),
            created_ms: stamp.now_ms,
            refused: None,
            catch_up_starts: 0,
        };
        let reply = Reply::ScheduledWfRun(Box::new(masked_schedule(&schedule)));
        record.kind = TreeRecord::Schedule(Box::new(schedule));
        schedule_start(&mut record, next_ms);
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(reply)
    }
}

/// Rejects variables that `RunWf` would reject now, with the same message, and a missing parent WfRun. A given parent
/// is only checked when a run starts: it may be created later, and so may a WfSpec version that has a parent (07/SC-3).
fn require_startable(
    state: &State,
    tenant: &str,
    request: &pb::ScheduleWfRequest,
    spec: &CompiledWfSpec,
    version: MachineVersion,
) -> Result<(), Rejection> {
    if request.parent_wf_run_id.is_none() {
        require_parent(&spec.wf_spec, None)?;
    }
    let thread = &spec.wf_spec.entrypoint_thread_name;
    let inputs =
        crate::schema::entrances::inputs(spec, request.variables.clone(), &state.definitions, tenant, version)?;
    initial_values(spec, thread, inputs, &state.definitions.of(tenant)).map(drop)
}

impl CommandBehavior for pb::DeleteScheduledWfRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DeleteScheduledWfRun", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        self.id.iter().map(|id| record_key(tenant, &id.id)).collect()
    }

    /// Deletes the schedule. It need not exist, and the runs that it has started continue (07/SC-12).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some(id) = &self.id else { return Ok(Reply::Done) };
        let Some(mut record) = state.take_auxiliary(&record_key(tenant, &id.id)) else { return Ok(Reply::Done) };
        record.kind = TreeRecord::EarlyEvents;
        record.deadlines.clear();
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}

/// Sends a new WfRun to its shard for the minute `due_ms`, however long ago that was. The next minute is computed from
/// this one, so that none is skipped (07/SC-7, SC-9).
pub(super) fn start(record: &mut Run, due_ms: i64, was_missed: bool, context: &mut Context<'_>) {
    let Some(schedule) = record.kind.schedule() else { return };
    let Some(command) = &schedule.command else { return };
    let Some(request) = &command.request else { return };
    let minute = [record.key.as_slice(), &due_ms.to_be_bytes()].concat();
    let id = format!("{:032x}", xxh3_128_with_seed(&minute, context.seed));
    let root = request.parent_wf_run_id.as_ref().map_or(id.as_str(), key::root_id);
    let target_shard = context.slots.route(&record.tenant, root);
    let request = pb::RunWfRequest {
        wf_spec_name: request.wf_spec_name.clone(),
        major_version: request.major_version,
        revision: request.revision,
        variables: request.variables.clone(),
        parent_wf_run_id: request.parent_wf_run_id.clone(),
        id: Some(id),
    };
    let schedule_id = command.request.as_ref().and_then(|request| request.id.clone()).unwrap_or_default();
    let run_wf = internal::RunWf {
        request: Some(request),
        id_is_generated: true,
        schedule_id,
        scheduled_ms: due_ms,
        ..Default::default()
    };
    let message = Message::RunWf(run_wf);
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: record.tenant.to_string(), message });
    let mut next = next_ms(command, due_ms, context.machine_version).ok();
    let missed = next.filter(|next| *next <= context.now_ms && context.machine_version.limits_missed_starts());
    let catch_up_starts = if missed.is_some() { schedule.catch_up_starts + 1 } else { 0 };
    let limit = match was_missed {
        true if context.machine_version.has_low_missed_start_limit() => MISSED_STARTS_WITHOUT_SERVER_MAX,
        true => MISSED_STARTS_WITHOUT_SERVER_V0,
        false => MISSED_STARTS_MAX,
    };
    let first_skipped = missed.filter(|_| catch_up_starts >= limit);
    if first_skipped.is_some() {
        next = next_ms(command, context.now_ms, context.machine_version).ok();
    }
    if let Some(schedule) = record.kind.schedule_mut() {
        schedule.catch_up_starts = if first_skipped.is_some() { 0 } else { catch_up_starts };
    }
    if let Some(scheduled_ms) = first_skipped {
        log_skipped_starts(record, scheduled_ms, limit, context);
    }
    if let Some(next) = next {
        schedule_start(record, next);
    }
}

/// Reports that missed starts from this one on are skipped, for the server's log and with the schedule.
fn log_skipped_starts(record: &mut Run, scheduled_ms: i64, limit: u32, context: &mut Context<'_>) {
    let tenant = record.tenant.to_string();
    let Some(schedule) = record.kind.schedule_mut() else { return };
    let request = schedule.command.as_ref().and_then(|command| command.request.as_ref());
    let schedule_id = request.and_then(|request| request.id.clone()).unwrap_or_default();
    let reason = format!("more than {limit} starts were missed, and the others are left out");
    let refused = internal::StartRefused { schedule_id, scheduled_ms, reason };
    schedule.refused = Some(refused.clone());
    context.effects.refused_starts.push(RefusedStart { tenant, refused });
}

/// Reports a start that the shard of the run has refused to the shard of its schedule. Starts in older logs do not
/// contain the id of their schedule.
pub(super) fn send_refusal(
    state: &State,
    tenant: &str,
    run_wf: &internal::RunWf,
    refused: Rejection,
    effects: &mut Effects,
) {
    if run_wf.schedule_id.is_empty() {
        return;
    }
    let root = placement::schedule_root(&run_wf.schedule_id);
    let target_shard = state.slots.route(tenant, &root);
    let message = Message::StartRefused(internal::StartRefused {
        schedule_id: run_wf.schedule_id.clone(),
        scheduled_ms: run_wf.scheduled_ms,
        reason: refused.message,
    });
    effects.pending_messages.push(PendingMessage { target_shard, tenant: tenant.to_owned(), message });
}

/// Stores the latest refusal with the schedule. The server logs consecutive refusals with
/// the same reason only once (07/SC-3).
pub(super) fn record_refusal(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    refused: &internal::StartRefused,
    effects: &mut Effects,
) {
    let Some(mut record) = state.take_auxiliary(&record_key(tenant, &refused.schedule_id)) else { return };
    // The id may have been reused for another schedule.
    if let Some(schedule) = record.kind.schedule_mut().filter(|schedule| schedule.created_ms < refused.scheduled_ms) {
        if schedule.refused.as_ref().is_none_or(|known| known.reason != refused.reason) {
            effects.refused_starts.push(RefusedStart { tenant: tenant.to_owned(), refused: refused.clone() });
        }
        schedule.refused = Some(refused.clone());
    }
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Computes the next start again if it was computed with a clock that was ahead and has been set back. Returns whether
/// it has changed.
pub(super) fn reschedule(record: &mut Run, stamp: &Stamp) -> bool {
    let command = record.kind.schedule().and_then(|schedule| schedule.command.as_ref());
    let next = command.and_then(|command| next_ms(command, stamp.now_ms, MachineVersion::from_stamp(stamp)).ok());
    let Some(next) = next.filter(|next| *next < record.armed_ms) else { return false };
    record.deadlines.clear();
    schedule_start(record, next);
    true
}

fn schedule_start(record: &mut Run, due_ms: i64) {
    deadline::add(record, deadline::RUN_LEVEL, due_ms, Kind::ScheduledStart(internal::deadline::ScheduledStart {}));
}

fn invalid_cron(cron_expression: &str, reason: &str) -> Rejection {
    Rejection::invalid(format!("The cron expression '{cron_expression}' cannot be used: {reason}."))
        .because("INVALID_CRON", &[])
}

fn next_ms(command: &internal::ScheduleWf, after_ms: i64, machine_version: MachineVersion) -> Result<i64, Rejection> {
    let text = command.request.as_ref().map_or("", |request| &request.cron_expression);
    let cron = Cron::parse(text).map_err(|reason| invalid_cron(text, &reason))?;
    if cron.ends_on_sunday && !machine_version.accepts_ranges_to_sunday() {
        return Err(invalid_cron(text, "a range of its day of week does not ascend"));
    }
    let zone = cron::zone(&command.time_zone)
        .ok_or_else(|| Rejection::invalid(format!("There is no time zone '{}'.", command.time_zone)))?;
    let none = || {
        Rejection::invalid(format!(
            "The cron expression '{text}' does not yield a next execution time: none of its months has such a day."
        ))
    };
    cron.next(after_ms, &zone, machine_version).ok_or_else(none)
}
