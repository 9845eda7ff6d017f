//! Executes ScheduleWf and DeleteScheduledWfRun (spec 07 section 7).
//!
//! `change` executes ChangeSchedule, `timetable` computes the times of a schedule, and `starts` decides what happens at
//! each.
//!
//! A schedule has a record like that of a correlation key, in the shard given by the hash of its id, with a single
//! deadline: its next time. When that is due, one command sends the start to the shard of the new WfRun, through the
//! outbox, and arms the following time. A crash can therefore neither lose nor repeat a start (decision 019). A
//! refused start is reported back through the outbox, and shown with the schedule.

mod change;
mod starts;
mod timetable;

pub use change::require_dates;
pub(crate) use starts::{on_due, on_run_status, on_watch, record_refusal, report_end, report_rerun, send_refusal};
pub use timetable::add_leader_zone;
pub(crate) use timetable::{adopt_zone_rules, reschedule};

use std::collections::BTreeMap;

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{self, schedule_start::Outcome},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{self, deadline::Kind},
    key, pb, placement, request_size,
    run::{Run, TreeRecord, encoding::tree_record, start::initial_values, timestamp, waits::deadline},
    spec::CompiledWfSpec,
    value::mask,
    version::{CALENDAR_SCHEDULES, SCHEDULE_CHECK, SCHEDULE_OPTIONS, SEPARATE_SCHEDULED_RUNS},
};
use timetable::Timetable;

use super::{
    auxiliary_record,
    run_wf::{require_parent, require_supported},
};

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

fn request_of(schedule: &internal::Schedule) -> Option<&pb::ScheduleWfRequest> {
    schedule.command.as_ref()?.request.as_ref()
}

fn id_of(schedule: &internal::Schedule) -> &str {
    request_of(schedule).map_or("", pb::ScheduleWfRequest::id)
}

fn zone_name(schedule: &internal::Schedule) -> &str {
    schedule.command.as_ref().map_or("", |command| &command.time_zone)
}

/// Returns a request without the type notes that a client of an earlier release would have left out.
fn essence_of(request: &pb::ScheduleWfRequest) -> pb::ScheduleWfRequest {
    let mut essence = pb::ScheduleWfRequest { waits_for_open_run: false, ..request.clone() };
    for value in essence.variables.values_mut().filter(|value| !crate::value::type_notes::are_required(value)) {
        value.type_notes.clear();
    }
    essence
}

/// Returns the public form of a schedule, without the values of masked variables (07/S-13).
pub fn masked_schedule(schedule: &internal::Schedule) -> pb::ScheduledWfRun {
    let mut request = request_of(schedule).cloned().unwrap_or_default();
    request.variables.values_mut().for_each(crate::schema::sender::hide_foreign);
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

/// Returns the public form with everything that the contract lacks. `deadlines` are those of its record.
pub fn details(schedule: &internal::Schedule, deadlines: &[internal::Deadline]) -> admin::Schedule {
    let timetable = Timetable::new(schedule, MachineVersion::CURRENT).ok();
    let time = |time_ms| timetable.as_ref().map(|timetable| timetable.time(schedule, time_ms));
    let next_ms = deadlines.first().map(|deadline| deadline.due_ms);
    let refused = schedule.refused.as_ref();
    let mut starts = schedule.starts.clone();
    // Older machine versions recorded no starts, only the latest refusal. It is shown as a failed start.
    if let Some(refused) = refused.filter(|_| !starts.iter().any(starts::is_problem)) {
        let (reason, decided_ms) = (refused.reason.clone(), refused.scheduled_ms);
        let outcome = Outcome::Failed.into();
        starts.insert(0, admin::ScheduleStart { time: time(decided_ms), outcome, wf_run_id: None, reason, decided_ms });
    }
    admin::Schedule {
        schedule: Some(masked_schedule(schedule)),
        next_ms: next_ms.unwrap_or_default(),
        refused_ms: refused.map(|refused| refused.scheduled_ms),
        reason: refused.map(|refused| refused.reason.clone()),
        major_version: request_of(schedule).and_then(|request| request.major_version),
        revision: request_of(schedule).and_then(|request| request.revision),
        options: Some(schedule.options.unwrap_or_default()),
        time_zone: zone_name(schedule).to_owned(),
        next: next_ms.and_then(time),
        declared_by: schedule.declared_by.clone(),
        starts,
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
    /// `INVALID_ARGUMENT` for the id, the WfSpec, the variables and the cron expression (07/SC-2, SC-3);
    /// `ALREADY_EXISTS` for another schedule with this id; `RESOURCE_EXHAUSTED` if it exceeds the maximum size of an
    /// object.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let request = self.request.as_ref().ok_or_else(|| Rejection::invalid("The request is empty."))?;
        let id = request.id.as_deref().unwrap_or_default();
        require_id(id)?;
        let known = state.record(&record_key(tenant, id)).and_then(|record| record.kind.schedule());
        if let Some(known) = known {
            let reply = || Reply::ScheduledWfRun(Box::new(masked_schedule(known)));
            let is_same = request_of(known).is_some_and(|known| essence_of(known) == essence_of(request));
            return is_same.then(reply).ok_or_else(|| already_exists(id, ""));
        }
        let version = MachineVersion::from_stamp(stamp);
        let mut schedule = internal::Schedule {
            command: Some(Self {
                request: Some(pb::ScheduleWfRequest { waits_for_open_run: false, ..request.clone() }),
                time_zone: self.time_zone.clone(),
                zone_rules: vec![],
            }),
            options: (request.waits_for_open_run && version.is_at_least(SEPARATE_SCHEDULED_RUNS)).then(|| {
                admin::ScheduleOptions { overlap: admin::schedule_options::Overlap::Wait.into(), ..Default::default() }
            }),
            created_ms: stamp.now_ms,
            zone_rules: if version.is_at_least(SCHEDULE_OPTIONS) { self.zone_rules.clone() } else { Vec::new() },
            has_debian_dialect: version.is_at_least(CALENDAR_SCHEDULES),
            ..Default::default()
        };
        bind_to_spec(&mut schedule, state, tenant, version)?;
        let next_ms = timetable::first_start(&schedule, stamp, version.is_at_least(SCHEDULE_CHECK))?;
        let reply = Reply::ScheduledWfRun(Box::new(masked_schedule(&schedule)));
        let mut record = new_record(tenant, schedule);
        if let Some(next_ms) = next_ms {
            schedule_start(&mut record, next_ms);
        }
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(reply)
    }
}

fn require_id(id: &str) -> Result<(), Rejection> {
    if id.is_empty() || id.contains('/') {
        return Err(Rejection::invalid(format!("The id '{id}' must not be empty nor contain '/'.")));
    }
    Ok(())
}

fn already_exists(id: &str, difference: &str) -> Rejection {
    Rejection::new(RejectionCode::AlreadyExists, format!("Another ScheduledWfRun {id} already exists{difference}."))
}

fn new_record(tenant: &str, schedule: internal::Schedule) -> Box<Run> {
    let mut record = Box::new(tree_record::new_auxiliary(tenant, &record_id(id_of(&schedule)), Default::default()));
    record.kind = TreeRecord::Schedule(Box::new(schedule));
    record
}

/// Checks the request of a schedule against its WfSpec, and stores the WfSpec's id and the names of the masked
/// variables in the schedule. A variable that was masked before stays masked. Returns the initial values of a run.
fn bind_to_spec(
    schedule: &mut internal::Schedule,
    state: &State,
    tenant: &str,
    version: MachineVersion,
) -> Result<BTreeMap<String, pb::VariableValue>, Rejection> {
    let Some(request) = request_of(schedule) else { return Ok(BTreeMap::new()) };
    check_size(request)?;
    let name = &request.wf_spec_name;
    let spec = state.definitions.wf_spec(tenant, name, request.major_version, request.revision);
    let spec = spec.ok_or_else(|| Rejection::invalid(format!("WfSpec {name} does not exist.")))?;
    require_supported(&spec)?;
    let values = if version.is_at_least(SCHEDULE_CHECK) {
        require_startable(state, tenant, request, &spec, version)?
    } else {
        BTreeMap::new()
    };
    let thread = &spec.wf_spec.entrypoint_thread_name;
    let masked_fields = crate::schema::masked_fields::MaskedFields::of_inputs(&spec, &state.definitions, tenant);
    let is_masked = |name: &&String| {
        masked_fields.is_some_and(|masked| masked.has(name, version))
            || schedule.masked.contains(name)
            || spec.declared(thread, name).is_some_and(|declared| declared.masked)
    };
    schedule.masked = request.variables.keys().filter(is_masked).cloned().collect();
    schedule.wf_spec_id.clone_from(&spec.wf_spec.id);
    Ok(values)
}

fn check_size(request: &pb::ScheduleWfRequest) -> Result<(), Rejection> {
    let values = request.variables.iter().map(|(name, value)| (format!("Variable {name}"), value));
    request_size::check("request", prost::Message::encoded_len(request), values)
}

/// Rejects variables that `RunWf` would reject now, with the same message, and a missing parent WfRun. A given parent
/// is only checked when a run starts: it may be created later, and so may a WfSpec version that has a parent (07/SC-3).
fn require_startable(
    state: &State,
    tenant: &str,
    request: &pb::ScheduleWfRequest,
    spec: &CompiledWfSpec,
    version: MachineVersion,
) -> Result<BTreeMap<String, pb::VariableValue>, Rejection> {
    if request.parent_wf_run_id.is_none() {
        require_parent(&spec.wf_spec, None)?;
    }
    let thread = &spec.wf_spec.entrypoint_thread_name;
    let inputs =
        crate::schema::entrances::inputs(spec, request.variables.clone(), &state.definitions, tenant, version)?;
    initial_values(spec, thread, inputs, &state.definitions.of(tenant))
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
        // A record of this kind without events is empty, so `put_back_or_delete` deletes it.
        record.kind = TreeRecord::EarlyEvents;
        record.deadlines.clear();
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}

fn schedule_start(record: &mut Run, due_ms: i64) {
    deadline::add(record, deadline::RUN_LEVEL, due_ms, Kind::ScheduledStart(internal::deadline::ScheduledStart {}));
}
