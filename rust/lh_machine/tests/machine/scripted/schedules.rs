//! Adds schedules to scripts: `schedule ID SPEC CRON [zone=NAME] [parent=ID] [major=N] [VAR=VALUE]...` with `_` between
//! the fields of CRON, `unschedule ID`, `show_schedule ID`, `refused_start ID` (the latest rejected one). The timer of
//! a schedule is that of `/ID`.

use lh_machine::{
    Read,
    internal::{ScheduleWf, StartRefused, command::Kind},
    pb,
};
use prost::Message;

use super::{
    language, print,
    world::{World, wf_run_id},
};

pub fn command(words: &[&str]) -> Option<Kind> {
    match words[0] {
        "schedule" => Some(Kind::ScheduleWf(schedule_wf(&words[1..]))),
        "unschedule" => {
            let id = Some(pb::ScheduledWfRunId { id: words[1].to_owned() });
            Some(Kind::DeleteScheduledWfRun(pb::DeleteScheduledWfRunRequest { id }))
        }
        _ => None,
    }
}

fn schedule_wf(words: &[&str]) -> ScheduleWf {
    let option = |key: &str| words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    let pairs = words[3..].iter().filter_map(|word| word.split_once('='));
    let variables = pairs.filter(|(name, _)| !["zone", "parent", "major"].contains(name));
    let request = pb::ScheduleWfRequest {
        id: Some(words[0].to_owned()),
        wf_spec_name: words[1].to_owned(),
        major_version: option("major").map(|text| text.parse().unwrap()),
        revision: None,
        variables: variables.map(|(name, text)| (name.to_owned(), language::literal(text))).collect(),
        parent_wf_run_id: option("parent").map(wf_run_id),
        cron_expression: words[2].replace('_', " "),
        ..Default::default()
    };
    ScheduleWf { request: Some(request), time_zone: option("zone").unwrap_or("UTC").to_owned(), zone_rules: Vec::new() }
}

/// Prints a schedule as a client reads it.
pub fn read(world: &World, id: &str) -> String {
    match print::fetch(world, &Read::ScheduledWfRun(pb::ScheduledWfRunId { id: id.to_owned() })) {
        Ok(bytes) => shown(&pb::ScheduledWfRun::decode(&*bytes).unwrap()),
        Err(rejected) => format!("{rejected}\n"),
    }
}

/// Prints the latest start of a schedule that was rejected.
pub fn refused(world: &World, id: &str) -> String {
    let bytes = print::fetch(world, &Read::RefusedStart(pb::ScheduledWfRunId { id: id.to_owned() })).unwrap();
    let refused = StartRefused::decode(&*bytes).unwrap();
    format!("refused {} {}\n", refused.scheduled_ms, refused.reason)
}

pub fn shown(scheduled: &pb::ScheduledWfRun) -> String {
    let id = scheduled.id.as_ref().map_or("", |id| &id.id);
    let spec = scheduled.wf_spec_id.clone().unwrap_or_default();
    let created_ms = scheduled.created_at.as_ref().map(lh_machine::run::milliseconds).unwrap_or_default();
    let variables = scheduled.variables.iter().map(|(name, value)| format!(" {name}={}", print::value(Some(value))));
    let variables: String = variables.collect();
    let version = format!("{}.{}", spec.major_version, spec.revision);
    format!(
        "ScheduledWfRun {id} {} {version} '{}' created={created_ms}{variables}\n",
        spec.name, scheduled.cron_expression
    )
}
