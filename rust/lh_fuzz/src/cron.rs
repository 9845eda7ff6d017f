//! Fuzzes cron expressions: any text is parsed or rejected, and the next minute is the first one that matches the
//! fields. An independent, simpler evaluation of the fields provides the expected minute.

use jiff::{
    Timestamp, ToSpan,
    civil::{Date, DateTime, Weekday},
    tz::{AmbiguousOffset, TimeZone},
};
use lh_machine::{
    MachineVersion,
    cron::{self, Cron, Dialect},
};

use crate::source::Source;

/// Time zones without clock changes, with changes by an hour and by half an hour, with odd offsets, and with a skipped
/// day.
const ZONES: [&str; 7] = [
    "UTC",
    "Europe/Berlin",
    "America/New_York",
    "Australia/Lord_Howe",
    "Asia/Kathmandu",
    "Africa/Casablanca",
    "Pacific/Apia",
];

/// Times shortly before clock changes, and an ordinary one, in seconds since the epoch: 2026 in Berlin, New York and on
/// Lord Howe, 2011 in Apia.
const MOMENTS: [i64; 8] = [
    1_774_742_400,
    1_792_886_400,
    1_772_949_600,
    1_793_509_200,
    1_775_314_800,
    1_791_039_600,
    1_325_235_600,
    1_700_000_000,
];

/// Number of minutes that are compared one by one.
const MINUTES: i64 = 2_000;

const MINUTE_MS: i64 = 60_000;

const PARTS: [&str; 20] = [
    "*", "0", "1", "2", "3", "*/2", "30", "1-5", "59", "2/7", "*/40", "SUN", "7", "jan", "1-3,5", "29,31", "L", "LW",
    "0L", "SUN#5",
];

/// Parses a text as a cron expression and compares its next minute with the fields.
pub fn cron(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let name = source.pick(&ZONES);
    let zone = cron::zone(name).expect("the zone is built in");
    let moment_ms = source.pick(&MOMENTS) * 1_000;
    let is_far = source.one_in(16);
    let after_ms = if is_far { source.number() as i64 } else { moment_ms + source.below(1 << 16) as i64 * 997 };
    let dialect = source.pick(&[Dialect::Debian, Dialect::Original]);
    let text = match source.one_in(4) {
        true => String::from_utf8_lossy(source.rest()).into_owned(),
        false => [(); 5].map(|()| source.pick(&PARTS)).join(" "),
    };
    let Ok(cron) = Cron::parse(&text, dialect) else { return };
    let next_ms = cron.next(after_ms, &zone, MachineVersion::FIRST);
    assert!(next_ms.is_none_or(|next_ms| next_ms > after_ms), "'{text}' in {name} goes back from {after_ms}");
    // After a gap in local time, the current version may fire earlier, to make up for the skipped minutes.
    let current_ms = cron.next(after_ms, &zone, MachineVersion::CURRENT);
    assert!(current_ms.is_none_or(|at_ms| at_ms > after_ms && next_ms.is_none_or(|next_ms| at_ms <= next_ms)));
    if is_far {
        return;
    }
    let fields: Vec<&str> = text.split_ascii_whitespace().collect();
    let first_ms = after_ms - after_ms.rem_euclid(MINUTE_MS) + MINUTE_MS;
    let minutes = (0..MINUTES).map(|minute| first_ms + minute * MINUTE_MS);
    let expected_ms = minutes.clone().find(|at_ms| matches_fields(&fields, dialect, *at_ms, &zone));
    let found_ms = next_ms.filter(|next_ms| *next_ms < first_ms + MINUTES * MINUTE_MS);
    assert_eq!(found_ms, expected_ms, "'{text}' in {name} after {after_ms}");
}

fn matches_fields(fields: &[&str], dialect: Dialect, at_ms: i64, zone: &TimeZone) -> bool {
    let at = Timestamp::from_millisecond(at_ms).expect("a time near to now");
    let local = zone.to_datetime(at);
    let has = |field: usize, value: i8| {
        fields[field].split(',').any(|part| {
            matches_relative_day(part, field, local.date()).unwrap_or_else(|| matches_part(part, field, value))
        })
    };
    let weekday = local.weekday().to_sunday_zero_offset();
    let (has_day, has_weekday) = (has(2, local.day()), has(4, weekday) || weekday == 0 && has(4, 7));
    let is_day = match (fields[2], fields[4]) {
        (day, weekday) if dialect == Dialect::Debian && (day.starts_with('*') || weekday.starts_with('*')) => {
            has_day && has_weekday
        }
        ("*", _) => has_weekday,
        (_, "*") => has_day,
        _ => has_day || has_weekday,
    };
    let is_minute = has(0, local.minute()) && has(1, local.hour()) && has(3, local.month()) && is_day;
    let is_every_hour = fields[1] == "*" || (dialect == Dialect::Debian && fields[1] == "*/1");
    is_minute && (is_every_hour || !is_repeated(local, at, zone))
}

/// Returns whether a part with `L` or `#` matches the date; `None` for other parts.
fn matches_relative_day(part: &str, field: usize, date: Date) -> Option<bool> {
    let part = part.to_lowercase();
    let nth = |nth: i8, weekday: &str| {
        let weekday = Weekday::from_sunday_zero_offset(number(weekday) % 7).expect("a day of the week");
        date.nth_weekday_of_month(nth, weekday).is_ok_and(|found| found == date)
    };
    match (field, part.as_str()) {
        (2, "l") => Some(date == date.last_of_month()),
        (2, "lw") => {
            let mut backwards = date.last_of_month().series(-1.day());
            Some(backwards.find(|day| day.weekday().to_monday_one_offset() <= 5) == Some(date))
        }
        (4, _) => match part.split_once('#') {
            Some((weekday, occurrence)) => Some(nth(number(occurrence), weekday)),
            None => part.strip_suffix('l').map(|weekday| nth(-1, weekday)),
        },
        _ => None,
    }
}

/// Returns whether this is the second occurrence of a local time that occurs twice.
fn is_repeated(local: DateTime, at: Timestamp, zone: &TimeZone) -> bool {
    match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Fold { before, .. } => before.to_timestamp(local).is_ok_and(|first| first < at),
        _ => false,
    }
}

/// Returns whether one part of a field, which must be valid, matches the value.
fn matches_part(part: &str, field: usize, value: i8) -> bool {
    const LAST: [i8; 5] = [59, 23, 31, 12, 7];
    const FIRST: [i8; 5] = [0, 0, 1, 1, 0];
    let (range, step) = part.split_once('/').unwrap_or((part, "1"));
    let (first, last) = match range.split_once('-') {
        _ if range == "*" => (FIRST[field], LAST[field]),
        // Sunday may also be the last day of a range.
        Some((first, last)) if field == 4 && number(last) == 0 && number(first) > 0 => (number(first), 7),
        Some((first, last)) => (number(first), number(last)),
        None if part.contains('/') => (number(range), LAST[field]),
        None => (number(range), number(range)),
    };
    let step: u32 = step.parse().expect("a step");
    (first..=last).contains(&value) && ((value - first) as u32).is_multiple_of(step)
}

fn number(text: &str) -> i8 {
    const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
    let text = text.to_lowercase();
    let month = MONTHS.iter().position(|name| *name == text).map(|at| at as i8 + 1);
    let day = || DAYS.iter().position(|name| *name == text).map(|at| at as i8);
    text.parse().ok().or(month).or_else(day).expect("a number or a name")
}
