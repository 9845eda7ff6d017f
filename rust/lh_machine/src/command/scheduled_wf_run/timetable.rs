//! Computes the times of a schedule, by the rules of its time zone that commands have brought (07/E-1707).
//!
//! Servers may have different versions of the time zone database, but all replicas must compute the same times. So a
//! schedule stores the rules of its zone, and the leader adds its own rules to a command if they differ.

use jiff::{Span, Timestamp, civil::Date, tz::TimeZone};

use super::{id_of, record_key, request_of, schedule_start, zone_name};
use crate::{
    Command, MachineVersion, Rejection, Stamp, State,
    admin::ScheduledTime,
    cron::{self, Cron, Dialect},
    internal::{Schedule, ZoneRules, command::Kind},
    key, placement,
    run::Run,
    version::{CALENDAR_DAYS, RANGES_TO_SUNDAY, SCHEDULE_OPTIONS},
};

const DAY_MS: i64 = 24 * 3600 * 1000;

enum Recurrence {
    Cron(Cron),
    Interval { every_ms: i64, origin_ms: i64 },
    CalendarDays { days: i64, origin_ms: i64 },
}

/// The times of a schedule. All are in ms since the epoch.
pub(super) struct Timetable {
    recurrence: Recurrence,
    zone: TimeZone,
    /// The start of the first date, and that of the day after the last date (07/E-2512).
    begin_ms: Option<i64>,
    end_ms: Option<i64>,
    version: MachineVersion,
}

impl Timetable {
    /// Parses the expression and the time zone. That never fails for a stored schedule.
    pub fn new(schedule: &Schedule, version: MachineVersion) -> Result<Self, Rejection> {
        let options = schedule.options.unwrap_or_default();
        let cron = (options.every_ms == 0).then(|| parse_cron(schedule, version)).transpose()?;
        let (name, rules) = (zone_name(schedule), &schedule.zone_rules);
        let zone = if rules.is_empty() { cron::zone(name) } else { TimeZone::tzif(name, rules).ok() };
        let zone = zone.ok_or_else(|| Rejection::invalid(format!("There is no time zone '{name}'.")))?;
        let start_of = |date: Date| Some(zone.to_timestamp(date.at(0, 0, 0, 0)).ok()?.as_millisecond());
        let begin_ms = date_of(options.first_date).and_then(start_of);
        let end_ms = date_of(options.last_date).and_then(|date| start_of(date.tomorrow().ok()?));
        let origin_ms = begin_ms.unwrap_or(schedule.interval_origin_ms);
        let recurrence = match cron {
            Some(cron) => Recurrence::Cron(cron),
            None if schedule.counts_calendar_days && options.every_ms % DAY_MS == 0 => {
                Recurrence::CalendarDays { days: options.every_ms / DAY_MS, origin_ms }
            }
            None => Recurrence::Interval { every_ms: options.every_ms, origin_ms },
        };
        Ok(Self { recurrence, zone, begin_ms, end_ms, version })
    }

    /// Returns the first time after `after_ms`.
    pub fn next(&self, after_ms: i64) -> Option<i64> {
        let after_ms = self.begin_ms.map_or(after_ms, |begin_ms| after_ms.max(begin_ms - 1));
        self.next_on_any_date(after_ms).filter(|next_ms| self.end_ms.is_none_or(|end_ms| *next_ms < end_ms))
    }

    fn next_on_any_date(&self, after_ms: i64) -> Option<i64> {
        match self.recurrence {
            Recurrence::Cron(ref cron) => cron.next(after_ms, &self.zone, self.version),
            Recurrence::Interval { every_ms, origin_ms } => {
                Some(origin_ms + ((after_ms - origin_ms).div_euclid(every_ms) + 1) * every_ms)
            }
            Recurrence::CalendarDays { days, origin_ms } => self.next_in_calendar(days, origin_ms, after_ms),
        }
    }

    /// Returns the first time after `after_ms` that has the local time of the origin, a multiple of `days` after it.
    fn next_in_calendar(&self, days: i64, origin_ms: i64, after_ms: i64) -> Option<i64> {
        let origin = self.zone.to_datetime(Timestamp::from_millisecond(origin_ms).ok()?);
        let start_ms = |count: i64| {
            let start = origin.checked_add(Span::new().try_days(count * days).ok()?).ok()?;
            Some(self.zone.to_timestamp(start).ok()?.as_millisecond())
        };
        // Clocks shift by at most a day, so the count for days of 24 hours is off by at most one.
        let estimate = (after_ms - origin_ms).div_euclid(days * DAY_MS);
        (estimate..=estimate + 2).filter_map(start_ms).find(|start_ms| *start_ms > after_ms)
    }

    /// Lets an interval from an earlier release count calendar days, if both ways of counting have the start at
    /// `due_ms`. At any other start, the switch would repeat it an hour later, or move it to another day.
    pub fn adopt_calendar_days(&mut self, schedule: &mut Schedule, due_ms: i64) {
        let Recurrence::Interval { every_ms, origin_ms } = self.recurrence else { return };
        let days = every_ms / DAY_MS;
        if self.version.is_at_least(CALENDAR_DAYS)
            && every_ms % DAY_MS == 0
            && self.next_in_calendar(days, origin_ms, due_ms - 1) == Some(due_ms)
        {
            schedule.counts_calendar_days = true;
            self.recurrence = Recurrence::CalendarDays { days, origin_ms };
        }
    }

    /// Returns the schedule's last time up to `until_ms`, given its earlier time `known_ms`. It bisects, because there
    /// may be millions of times in between.
    pub fn last(&self, mut known_ms: i64, until_ms: i64) -> i64 {
        let mut bound_ms = until_ms;
        while known_ms < bound_ms {
            let middle_ms = known_ms + (bound_ms - known_ms) / 2;
            match self.next(middle_ms).filter(|next_ms| *next_ms <= until_ms) {
                Some(next_ms) => known_ms = next_ms,
                None => bound_ms = middle_ms,
            }
        }
        known_ms
    }

    /// Returns a time as clients see it.
    pub fn time(&self, schedule: &Schedule, time_ms: i64) -> ScheduledTime {
        ScheduledTime {
            schedule_id: id_of(schedule).to_owned(),
            time_ms,
            time_zone: zone_name(schedule).to_owned(),
            utc_offset_seconds: self.offset_seconds(time_ms),
            is_manual: false,
            is_exclusive: false,
        }
    }

    fn offset_seconds(&self, time_ms: i64) -> i32 {
        Timestamp::from_millisecond(time_ms).map_or(0, |at| self.zone.to_offset(at).seconds())
    }
}

pub(super) fn cron_text(schedule: &Schedule) -> &str {
    request_of(schedule).map_or("", |request| &request.cron_expression)
}

fn invalid_cron(cron_expression: &str, reason: &str) -> Rejection {
    Rejection::invalid(format!("The cron expression '{cron_expression}' cannot be used: {reason}."))
        .because("INVALID_CRON", &[])
}

fn parse_cron(schedule: &Schedule, version: MachineVersion) -> Result<Cron, Rejection> {
    let text = cron_text(schedule);
    let dialect = if schedule.has_debian_dialect { Dialect::Debian } else { Dialect::Original };
    let cron = Cron::parse(text, dialect).map_err(|reason| invalid_cron(text, &reason))?;
    if cron.ends_on_sunday && version.is_before(RANGES_TO_SUNDAY) {
        return Err(invalid_cron(text, "a range of its day of week does not ascend"));
    }
    Ok(cron)
}

/// Returns the date that a number such as 20270131 stands for; `None` for 0 and other invalid numbers.
pub(super) fn date_of(number: u32) -> Option<Date> {
    let year = i16::try_from(number / 10_000).ok().filter(|year| *year > 0)?;
    Date::new(year, (number / 100 % 100) as i8, (number % 100) as i8).ok()
}

/// Returns the first time of a new or changed schedule; `None` if none is left until its last date. If `is_strict`, no
/// part of its expression may be ineffective.
pub(super) fn first_start(schedule: &Schedule, stamp: &Stamp, is_strict: bool) -> Result<Option<i64>, Rejection> {
    let text = cron_text(schedule);
    let timetable = Timetable::new(schedule, MachineVersion::from_stamp(stamp))?;
    if let Recurrence::Cron(Cron { doubt: Some(reason), .. }) = &timetable.recurrence
        && is_strict
    {
        return Err(invalid_cron(text, reason));
    }
    if timetable.next_on_any_date(stamp.now_ms).is_none() {
        return Err(Rejection::invalid(format!(
            "The cron expression '{text}' does not yield a next execution time: none of its months has such a day."
        )));
    }
    Ok(timetable.next(stamp.now_ms))
}

/// Computes the next start again if it was computed with a clock that was ahead and has been set back. Returns whether
/// it has changed.
pub(crate) fn reschedule(record: &mut Run, stamp: &Stamp) -> bool {
    let next = record.kind.schedule().and_then(|schedule| first_start(schedule, stamp, false).ok().flatten());
    let Some(next) = next.filter(|next| *next < record.armed_ms) else { return false };
    record.deadlines.clear();
    schedule_start(record, next);
    true
}

/// Adds this server's time zone rules to a command, if the command's schedule is in memory and has different rules. The
/// leader calls this function before it writes the command to the log.
pub fn add_leader_zone(state: &State, command: &mut Command) {
    let (key, leader_zone) = match &mut command.kind {
        Some(Kind::FireTimer(timer)) => {
            let Some(id) = timer.wf_run_id.as_ref().filter(|id| placement::is_schedule(&id.id)) else { return };
            (key::run(&command.tenant, id), &mut timer.leader_zone)
        }
        Some(Kind::ChangeSchedule(change)) => (record_key(&command.tenant, &change.id), &mut change.leader_zone),
        _ => return,
    };
    let Some(schedule) = state.record(&key).and_then(|record| record.kind.schedule()) else { return };
    *leader_zone = cron::zone_rules(zone_name(schedule)).filter(|zone| zone.rules != schedule.zone_rules);
}

/// Stores the leader's rules with a schedule, unless it has got another zone meanwhile. Returns whether it has done so.
pub(crate) fn adopt_zone_rules(record: &mut Run, zone: Option<&ZoneRules>, stamp: &Stamp) -> bool {
    let version = MachineVersion::from_stamp(stamp);
    let (Some(schedule), Some(zone)) = (record.kind.schedule_mut(), zone) else { return false };
    if version.is_before(SCHEDULE_OPTIONS) || !zone.name.eq_ignore_ascii_case(zone_name(schedule)) {
        return false;
    }
    let old = Timetable::new(schedule, version).ok().filter(|_| !schedule.zone_rules.is_empty());
    schedule.zone_rules.clone_from(&zone.rules);
    if let (Some(old), Ok(new), Some(deadline)) = (old, Timetable::new(schedule, version), record.deadlines.first_mut())
        && new.next(deadline.due_ms - 1) != Some(deadline.due_ms)
    {
        // If the local time of the next start is later by the new rules, it would otherwise start twice.
        let delay_seconds = old.offset_seconds(deadline.due_ms) - new.offset_seconds(deadline.due_ms);
        deadline.due_ms += i64::from(delay_seconds.max(0)) * 1000;
    }
    true
}
