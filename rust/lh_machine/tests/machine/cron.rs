//! Tests cron expressions: their syntax and the minutes that match them.

use jiff::Timestamp;
use lh_machine::{
    MachineVersion,
    cron::{Cron, Dialect, zone},
    version::CALENDAR_SCHEDULES,
};

/// Returns the next minutes after a time, formatted in UTC.
fn next(expression: &str, zone_name: &str, after: &str, count: usize) -> Vec<String> {
    next_by(MachineVersion::CURRENT, expression, zone_name, after, count)
}

fn next_by(version: MachineVersion, expression: &str, zone_name: &str, after: &str, count: usize) -> Vec<String> {
    let dialect = if version.is_at_least(CALENDAR_SCHEDULES) { Dialect::Debian } else { Dialect::Original };
    let cron = Cron::parse(expression, dialect).unwrap();
    let mut at_ms = after.parse::<Timestamp>().unwrap().as_millisecond();
    let mut next = || {
        at_ms = cron.next(at_ms, &zone(zone_name).unwrap(), version)?;
        Some(Timestamp::from_millisecond(at_ms).unwrap().to_string())
    };
    (0..count).map_while(|_| next()).collect()
}

/// 07/SC-4: five fields of numbers, names, ranges, lists and steps; either of two restricted day fields is enough.
#[test]
fn the_next_minutes() {
    let cases = [
        ("* * * * *", ["2026-12-31T23:59:00Z", "2027-01-01T00:00:00Z"]),
        ("*/20 * * * *", ["2027-01-01T00:00:00Z", "2027-01-01T00:20:00Z"]),
        ("5/25 * * * *", ["2027-01-01T00:05:00Z", "2027-01-01T00:30:00Z"]),
        ("0 9-17/4 * * *", ["2027-01-01T09:00:00Z", "2027-01-01T13:00:00Z"]),
        ("15,45 3 * * *", ["2027-01-01T03:15:00Z", "2027-01-01T03:45:00Z"]),
        ("0 0 1 jan,JUL *", ["2027-01-01T00:00:00Z", "2027-07-01T00:00:00Z"]),
        ("0 0 * * 0", ["2027-01-03T00:00:00Z", "2027-01-10T00:00:00Z"]),
        ("0 0 * * 7", ["2027-01-03T00:00:00Z", "2027-01-10T00:00:00Z"]),
        ("0 0 * * SAT-7", ["2027-01-02T00:00:00Z", "2027-01-03T00:00:00Z"]),
        ("0 0 * * SAT-SUN", ["2027-01-02T00:00:00Z", "2027-01-03T00:00:00Z"]),
        ("0 0 * * sat-0", ["2027-01-02T00:00:00Z", "2027-01-03T00:00:00Z"]),
        ("0 0 2 * MON", ["2027-01-02T00:00:00Z", "2027-01-04T00:00:00Z"]),
        ("0 0 29 2 *", ["2028-02-29T00:00:00Z", "2032-02-29T00:00:00Z"]),
        ("  0\t0 31 * * ", ["2027-01-31T00:00:00Z", "2027-03-31T00:00:00Z"]),
    ];
    for (expression, expected) in cases {
        assert_eq!(next(expression, "UTC", "2026-12-31T23:58:00.001Z", 2), expected, "{expression}");
    }
}

/// 07/SC-2: a well-formed expression can match no day at all; the longest interval between two matches is eight years.
#[test]
fn expressions_without_a_match() {
    assert_eq!(next("0 0 30 2 *", "UTC", "2026-01-01T00:00:00Z", 1), [""; 0]);
    assert_eq!(next("0 0 31 4,6,9,11 *", "Europe/Berlin", "2026-01-01T00:00:00Z", 1), [""; 0]);
    assert_eq!(next("0 0 29 2 *", "UTC", "2096-02-29T00:00:00Z", 1), ["2104-02-29T00:00:00Z"]);
    assert_eq!(next("* * * * *", "UTC", "9999-12-30T21:59:00Z", 9).len(), 1, "time ends in the year 9999");
}

/// 07/SC-5: in Berlin, 2:30 does not exist on 29 March and occurs twice on 25 October. A start with a fixed hour is due
/// right after the gap, once, and at the first occurrence in autumn; a start in every minute is not affected.
#[test]
fn clock_changes() {
    let berlin = |expression, after, count| next(expression, "Europe/Berlin", after, count);
    assert_eq!(berlin("30 2 * * *", "2026-03-28T12:00:00Z", 2), ["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]);
    assert_eq!(berlin("*/5 2 * * *", "2026-03-28T12:00:00Z", 2), ["2026-03-29T01:00:00Z", "2026-03-30T00:00:00Z"]);
    assert_eq!(berlin("0 2,3 * * *", "2026-03-28T12:00:00Z", 2), ["2026-03-29T01:00:00Z", "2026-03-30T00:00:00Z"]);
    assert_eq!(berlin("0 */2 * * *", "2026-03-28T23:30:00Z", 2), ["2026-03-29T01:00:00Z", "2026-03-29T02:00:00Z"]);
    assert_eq!(berlin("30 3 * * *", "2026-03-28T12:00:00Z", 1), ["2026-03-29T01:30:00Z"]);
    assert_eq!(berlin("30 2 30 * *", "2026-03-28T12:00:00Z", 1), ["2026-03-30T00:30:00Z"], "another day");
    assert_eq!(berlin("30 2 * * *", "2026-03-29T00:59:59.999Z", 1), ["2026-03-29T01:00:00Z"]);
    assert_eq!(berlin("30 2 * * *", "2026-03-29T01:00:00Z", 1), ["2026-03-30T00:30:00Z"], "once");
    assert_eq!(
        next("0 12 30 12 *", "Pacific/Apia", "2011-12-01T00:00:00Z", 1),
        ["2011-12-30T10:00:00Z"],
        "a day skipped"
    );
    let in_first_version = next_by(MachineVersion::FIRST, "30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", 1);
    assert_eq!(in_first_version, ["2026-03-30T00:30:00Z"], "a log of before names this minute");
    assert_eq!(berlin("30 2 * * *", "2026-10-24T12:00:00Z", 2), ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
    let halves = ["2026-10-25T00:30:00Z", "2026-10-25T01:00:00Z", "2026-10-25T01:30:00Z", "2026-10-25T02:00:00Z"];
    assert_eq!(berlin("*/30 * * * *", "2026-10-25T00:00:00Z", 4), halves);
    let around_the_gap = ["2026-03-29T00:30:00Z", "2026-03-29T01:00:00Z"];
    assert_eq!(berlin("*/30 * * * *", "2026-03-29T00:00:00Z", 2), around_the_gap);
}

/// 07/SC-4: a step that is never reached is reported, because the expression differs from its apparent meaning: `*/90`
/// is not every 90 minutes.
#[test]
fn steps_that_are_never_reached() {
    let cases = [
        ("*/90 * * * *", "the step 90 of its minute is never reached, because * has 60 values"),
        ("0 */48 * * *", "the step 48 of its hour is never reached, because * has 24 values"),
        ("0 0 */40 * *", "the step 40 of its day of month is never reached, because * has 31 values"),
        ("0 0 * */13 *", "the step 13 of its month is never reached, because * has 12 values"),
        ("0 0 * * */8", "the step 8 of its day of week is never reached, because * has 7 values"),
        ("50/15 * * * *", "the step 15 of its minute is never reached, because 50-59 has 10 values"),
        ("0 9-17/10 * * *", "the step 10 of its hour is never reached, because 9-17 has 9 values"),
    ];
    for (expression, doubt) in cases {
        assert_eq!(Cron::parse(expression, Dialect::Debian).unwrap().doubt.as_deref(), Some(doubt), "{expression}");
    }
    for usual in ["*/60 * * * *", "0 */24 * * *", "5/25 * * * *", "0 0 1 */12 *", "0 0 * * */7", "0 9-17/8 * * 1/6"] {
        assert_eq!(Cron::parse(usual, Dialect::Debian).unwrap().doubt, None, "{usual}");
    }
}

/// 07/SC-4: seconds, `?`, `W` and names for whole expressions are invalid; ranges must ascend.
#[test]
fn invalid_expressions() {
    let cases = [
        ("", "it has 0 fields"),
        ("@daily", "it has 1 fields"),
        ("0 0 12 * * ?", "it has 6 fields"),
        ("0 0 ? * *", "'?' is not a valid day of month"),
        ("0 0 L/2 * *", "'L' is not a valid day of month"),
        ("0 0 * * L", "'L' is not a valid day of week"),
        ("0 0 * * 8L", "'8L' is not a valid day of week"),
        ("0 0 1W * *", "'1W' is not a valid day of month"),
        ("0 0 * * 5#6", "'5#6' is not a valid day of week"),
        ("60 * * * *", "'60' is not a valid minute"),
        ("* 24 * * *", "'24' is not a valid hour"),
        ("* * 0 * *", "'0' is not a valid day of month"),
        ("* * * 13 *", "'13' is not a valid month"),
        ("* * * MON *", "'MON' is not a valid month"),
        ("* * * * 8", "'8' is not a valid day of week"),
        ("+5 * * * *", "'+5' is not a valid minute"),
        ("5,,6 * * * *", "'' is not a valid minute"),
        ("*/0 * * * *", "'0' is not a valid step of its minute"),
        ("*/x * * * *", "'x' is not a valid step of its minute"),
        ("*/99999999999 * * * *", "'99999999999' is not a valid step of its minute"),
        ("*-5 * * * *", "'*' is not a valid minute"),
        ("50-10 * * * *", "the range 50-10 of its minute does not ascend"),
        ("* * * * FRI-MON", "the range FRI-MON of its day of week does not ascend"),
    ];
    for (expression, reason) in cases {
        let error = Cron::parse(expression, Dialect::Debian).unwrap_err();
        assert!(error.starts_with(reason), "'{expression}': {error}");
    }
}

/// 07/E-2510: `L`, `LW` and `#` name days by their position in the month.
#[test]
fn days_within_a_month() {
    let cases = [
        ("0 0 L * *", ["2028-01-31", "2028-02-29", "2028-03-31"]),
        ("0 0 15,l * *", ["2028-01-15", "2028-01-31", "2028-02-15"]),
        ("0 0 LW 4,5,9 *", ["2028-04-28", "2028-05-31", "2028-09-29"]),
        ("0 0 * * 5L", ["2028-01-28", "2028-02-25", "2028-03-31"]),
        ("0 0 * * SUNL", ["2028-01-30", "2028-02-27", "2028-03-26"]),
        ("0 0 * * MON#1,7#5", ["2028-01-03", "2028-01-30", "2028-02-07"]),
        ("0 0 * 2 2#5", ["2028-02-29", "2056-02-29", "2084-02-29"]),
    ];
    for (expression, dates) in cases {
        let expected = dates.map(|date| format!("{date}T00:00:00Z"));
        assert_eq!(next(expression, "UTC", "2028-01-01T00:00:00Z", 3), expected, "{expression}");
        assert!(Cron::parse(expression, Dialect::Original).is_err(), "{expression}");
    }
}

/// 07/E-2511: a star with a step does not add days, and `*/1` is every hour, unless the schedule is older than that.
#[test]
fn stars_with_steps() {
    let earlier = MachineVersion::from_number(17);
    let cases = [
        ("0 9 */1 * MON", "2026-10-26T08:00:00Z", "2026-10-25T08:00:00Z"),
        ("0 9 */2 * MON", "2026-11-09T08:00:00Z", "2026-10-25T08:00:00Z"),
        ("0 9 1-7 * */7", "2026-11-01T08:00:00Z", "2026-10-25T08:00:00Z"),
        ("0 */1 * * *", "2026-10-25T01:00:00Z", "2026-10-25T02:00:00Z"),
    ];
    for (expression, now, before) in cases {
        assert_eq!(next(expression, "Europe/Berlin", "2026-10-25T00:30:00Z", 1), [now], "{expression}");
        assert_eq!(next_by(earlier, expression, "Europe/Berlin", "2026-10-25T00:30:00Z", 1), [before], "{expression}");
    }
}
