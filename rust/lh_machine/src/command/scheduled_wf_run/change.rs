//! Executes ChangeSchedule: creates, updates, pauses and resumes a schedule, and starts a run of it now (07/E-1700).

use super::{
    adopt_zone_rules, already_exists, auxiliary_record, bind_to_spec, check_size, new_record, on_due, record_key,
    request_of, require_id, schedule_start, starts,
    timetable::{cron_text, date_of, first_start},
    zone_name,
};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{
        ScheduleOptions,
        schedule_options::{CatchUp, Overlap},
    },
    check::name::is_name,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{ChangeSchedule, Schedule},
    pb,
    run::waits::deadline,
    value::mask,
    version::{CALENDAR_DAYS, CALENDAR_SCHEDULES, DECLARED_SCHEDULES, KEPT_WAITING_STARTS, SCHEDULE_OPTIONS},
};

/// Timers are not precise enough for shorter intervals.
const INTERVAL_MS_MIN: i64 = 1000;
/// Ten years. A longer interval is a mistake in the unit.
const INTERVAL_MS_MAX: i64 = 3660 * 24 * 3600 * 1000;

impl CommandBehavior for ChangeSchedule {
    fn properties(&self) -> CommandProperties<'_> {
        // An overloaded server still lets operators pause a schedule.
        let adds_work = self.target.is_some() || self.run_id.is_some();
        let class = if adds_work { AdmissionClass::Run } else { AdmissionClass::ExistingWork };
        CommandProperties::new("ChangeSchedule", class).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        vec![record_key(tenant, &self.id)]
    }

    /// Makes the starts that are due by the old definition, then arms the first one of the new definition.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let key = record_key(tenant, &self.id);
        let (new, next_ms) = check(self, state, stamp, tenant)?;
        let mut record = state.take_auxiliary(&key).unwrap_or_else(|| new_record(tenant, new.clone()));
        let mut context = state.context(stamp, effects);
        adopt_zone_rules(&mut record, self.leader_zone.as_ref(), stamp);
        while let Some(due) = deadline::take_due(&mut record, stamp.now_ms).pop() {
            on_due(&mut record, due.due_ms, true, &mut context);
        }
        if context.machine_version.is_at_least(KEPT_WAITING_STARTS) {
            starts::keep_waiting(&mut record, new.options.unwrap_or_default().overlap());
        }
        record.deadlines.clear();
        deadline::cancel_timer(&mut record, &mut context);
        if let Some(next_ms) = next_ms.filter(|_| !new.options.unwrap_or_default().is_paused) {
            schedule_start(&mut record, next_ms);
        }
        if let Some(schedule) = record.kind.schedule_mut() {
            // `new` was copied before the due starts were made, so the history of starts is taken from the record.
            let Schedule { refused, starts, latest_run, latest_run_ms, latest_start_shard, .. } =
                std::mem::take(schedule);
            *schedule =
                Schedule { refused, starts, latest_run, latest_run_ms, latest_start_shard, catch_up_starts: 0, ..new };
        }
        starts::on_changed(&mut record, self.run_id.as_deref(), &mut context);
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}

/// Returns the schedule as the command defines it, and its first time.
fn check(
    change: &ChangeSchedule,
    state: &State,
    stamp: &Stamp,
    tenant: &str,
) -> Result<(Schedule, Option<i64>), Rejection> {
    let version = MachineVersion::from_stamp(stamp);
    if version.is_before(SCHEDULE_OPTIONS) {
        let text = "Schedules can change and have options once all servers of the cluster are upgraded.";
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text.to_owned()));
    }
    check_fields(change)?;
    let known = state.record(&record_key(tenant, &change.id)).and_then(|record| record.kind.schedule());
    if known.is_none() && change.target.is_none() {
        return Err(Rejection::missing("ScheduledWfRun", &change.id));
    }
    if known.is_none() && change.cron.is_none() && change.every_ms.is_none() {
        return Err(Rejection::invalid("A new schedule needs a cron expression or an interval."));
    }
    let mut new = changed(change, known, stamp.now_ms);
    // Only a changed expression gets the current cron dialect. A program that sets the same expression whenever it
    // starts must keep its times.
    if known.is_none_or(|known| cron_text(known) != cron_text(&new)) {
        new.has_debian_dialect = version.is_at_least(CALENDAR_SCHEDULES);
    }
    let every_ms = |schedule: &Schedule| schedule.options.unwrap_or_default().every_ms;
    if known.map_or(0, every_ms) != every_ms(&new) {
        new.counts_calendar_days = version.is_at_least(CALENDAR_DAYS);
    }
    if change.declared_by.is_some() && version.is_at_least(DECLARED_SCHEDULES) {
        new.declared_by.clone_from(&change.declared_by);
    }
    check_dates(new.options.unwrap_or_default(), version)?;
    if let Some(what) = known.filter(|_| change.keeps_existing).and_then(|known| difference(known, &new)) {
        return Err(already_exists(&change.id, &format!(", with {what}. Update it, or choose another id")));
    }
    // A schedule whose workflow no longer fits it can still be paused.
    if change.target.is_some() || !change.inputs.is_empty() {
        for (name, value) in bind_to_spec(&mut new, state, tenant, version)? {
            if request_of(&new).is_some_and(|request| request.variables.contains_key(&name)) {
                mask::refuse_mask(&name, &value, new.masked.contains(&name)).map_err(Rejection::invalid)?;
            }
        }
    } else if change.cron.is_some() {
        request_of(&new).map_or(Ok(()), check_size)?;
    }
    let next_ms = first_start(&new, stamp, change.cron.is_some())?;
    Ok((new, next_ms))
}

/// Names the first difference between two definitions.
fn difference(known: &Schedule, new: &Schedule) -> Option<&'static str> {
    let (one, other) = (known.options.unwrap_or_default(), new.options.unwrap_or_default());
    let differences = [
        (cron_text(known) != cron_text(new) || one.every_ms != other.every_ms, "other times"),
        (!zone_name(known).eq_ignore_ascii_case(zone_name(new)), "another time zone"),
        (one.first_date != other.first_date || one.last_date != other.last_date, "other dates"),
        (one.overlap != other.overlap, "another policy for overlaps, whose default was `allow` before 0.6.0"),
        (one != other, "other policies"),
        (request_of(known) != request_of(new), "another workflow or other inputs"),
    ];
    differences.into_iter().find_map(|(differs, what)| differs.then_some(what))
}

fn check_fields(change: &ChangeSchedule) -> Result<(), Rejection> {
    require_id(&change.id)?;
    if change.every_ms.is_some_and(|every_ms| !(INTERVAL_MS_MIN..=INTERVAL_MS_MAX).contains(&every_ms)) {
        return Err(Rejection::invalid("The interval of a schedule must be between one second and ten years."));
    }
    if let Some(id) = change.run_id.as_ref().filter(|id| !is_name(id)) {
        return Err(Rejection::invalid(format!("WfRun id '{id}' must consist of letters, digits and inner hyphens.")));
    }
    if Overlap::try_from(change.overlap.unwrap_or(0)).is_err()
        || CatchUp::try_from(change.catch_up.unwrap_or(0)).is_err()
    {
        return Err(Rejection::invalid("This server does not know the policy for overlaps or missed starts."));
    }
    Ok(())
}

fn check_dates(options: ScheduleOptions, version: MachineVersion) -> Result<(), Rejection> {
    for number in [options.first_date, options.last_date].into_iter().filter(|number| *number != 0) {
        require_dates(version)?;
        if date_of(number).is_none() {
            return Err(Rejection::invalid(format!("{number} is not a date such as 20270131.")));
        }
    }
    match (date_of(options.first_date), date_of(options.last_date)) {
        (Some(first), Some(last)) if last < first => {
            Err(Rejection::invalid(format!("The last date, {last}, is before the first date, {first}.")))
        }
        _ => Ok(()),
    }
}

/// Checks that all servers know the first and the last date of a schedule.
///
/// # Errors
/// `FAILED_PRECONDITION` before that.
pub fn require_dates(version: MachineVersion) -> Result<(), Rejection> {
    if version.is_at_least(CALENDAR_SCHEDULES) {
        return Ok(());
    }
    let text = "A schedule can have a first and a last date once all servers of the cluster are upgraded.";
    Err(Rejection::new(RejectionCode::FailedPrecondition, text.to_owned()))
}

/// Returns the `known` schedule, or a new one, with the fields that the command sets. Nothing is validated here.
fn changed(change: &ChangeSchedule, known: Option<&Schedule>, now_ms: i64) -> Schedule {
    let mut new = known.cloned().unwrap_or_else(|| Schedule { created_ms: now_ms, ..Default::default() });
    let (command, options) = (new.command.get_or_insert_default(), new.options.get_or_insert_default());
    let request = command.request.get_or_insert_default();
    if let Some(target) = change.target.clone() {
        let cron_expression = std::mem::take(&mut request.cron_expression);
        *request = pb::ScheduleWfRequest { id: Some(change.id.clone()), cron_expression, ..target };
    }
    request.variables.extend(change.inputs.clone());
    if let Some(cron) = &change.cron {
        request.cron_expression.clone_from(cron);
        options.every_ms = 0;
    }
    if let Some(every_ms) = change.every_ms.filter(|every_ms| *every_ms != options.every_ms) {
        request.cron_expression.clear();
        (options.every_ms, new.interval_origin_ms) = (every_ms, now_ms - now_ms % 1000);
    }
    options.overlap = change.overlap.unwrap_or(options.overlap);
    options.catch_up = change.catch_up.unwrap_or(options.catch_up);
    options.is_paused = change.is_paused.unwrap_or(options.is_paused);
    options.first_date = change.first_date.unwrap_or(options.first_date);
    options.last_date = change.last_date.unwrap_or(options.last_date);
    let renewed = change.leader_zone.as_ref().filter(|zone| zone.name.eq_ignore_ascii_case(&command.time_zone));
    if let Some(zone) = change.zone.as_ref().filter(|_| change.sets_zone || known.is_none()).or(renewed) {
        command.time_zone.clone_from(&zone.name);
        new.zone_rules.clone_from(&zone.rules);
    }
    new
}
