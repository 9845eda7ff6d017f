//! Fuzzes the machine: any commands over any accepted WfSpecs, applied to two machines, one of which restarts after
//! every flush. Both must return and store the same.

use lh_machine::{
    Effects, TimerUpdate, check,
    internal::{self, command::Kind},
    key::{self, MetaKind},
    pb,
};
use prost::Message;

use crate::{
    activations,
    source::Source,
    specs::{self, DefinitionSet, TASK_DEFS},
    values,
    world::{START_MS, TENANT, World},
};

/// Tasks and timers of the previous effects, to which later commands refer.
#[derive(Default)]
struct EffectHistory {
    tasks: Vec<pb::ScheduledTask>,
    timers: Vec<TimerUpdate>,
    /// The rows that the scripted worker has written.
    rows: lh_scripted::RowCache,
}

/// Last byte of the inputs that concern a scripted workflow, modulo 4.
const SCRIPTED_INPUT: u8 = 3;

/// Puts WfSpecs, applies commands and compares the two machines.
pub fn machine(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let (mut steady, mut restarted) = (World::new(), World::new());
    let mut definitions = DefinitionSet::default();
    let is_scripted = bytes.last().is_some_and(|last| last % 4 == SCRIPTED_INPUT);
    if is_scripted {
        let (entries, start) = (activations::definitions(&mut source), activations::start(&mut source));
        for world in [&mut steady, &mut restarted] {
            entries.iter().for_each(|(key, value)| world.define(key.clone(), Some(value.clone())));
            world.apply(START_MS, start.clone());
        }
    }
    for number in 0..if is_scripted { 0 } else { 1 + source.below(2) } {
        let request = specs::put_wf_spec(&mut source, &format!("spec{number}"));
        let Ok(checked) = check::put_wf_spec(request, &definitions, START_MS) else { continue };
        let spec = checked.wf_spec.expect("an accepted WfSpec is answered");
        let id = spec.id.clone().unwrap_or_default();
        let key = key::meta(MetaKind::WfSpec, TENANT, &id.name, &[id.major_version, id.revision]);
        for world in [&mut steady, &mut restarted] {
            world.define(key.clone(), Some(spec.encode_to_vec()));
        }
        definitions.wf_specs.push(spec);
    }
    let mut history = EffectHistory::default();
    let mut now_ms = START_MS;
    while !source.is_empty() {
        let command = if is_scripted && source.below(6) != 1 {
            activations::command(&mut source, &history.tasks, &mut history.rows)
        } else {
            now_ms = now_ms.saturating_add(source.pick(&[0, 1, 1_000, 61_000, 40_000_000_000]));
            command(&mut source, &history)
        };
        let effects = steady.apply(now_ms, command.clone());
        let restarted_effects = restarted.apply(now_ms, command.clone());
        assert_eq!(format!("{effects:?}"), format!("{restarted_effects:?}"), "after a restart: {command:?}");
        history.record(effects);
        if source.one_in(4) {
            flush(&mut steady, &mut restarted);
        }
    }
    flush(&mut steady, &mut restarted);
}

fn flush(steady: &mut World, restarted: &mut World) {
    steady.flush();
    restarted.flush();
    assert_eq!(steady.store, restarted.store, "both machines store the same");
    restarted.restart();
    for id in ["r1", "r2", "r3"] {
        let id = pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None };
        assert_eq!(steady.read_all(&id), restarted.read_all(&id), "{id:?}");
    }
    // A deleted run leaves no records behind.
    for key in steady.store.keys() {
        let owner = match key.first() {
            Some(&key::TABLE_TIMER) => key::parse_timer(key).map(|timer| key::run(&timer.tenant, &timer.wf_run_id)),
            Some(&key::TABLE_TREE) if key::is_node(key) => {
                let mut run = key[..key.len() - 8].to_vec();
                run.pop();
                run.push(2);
                Some(run)
            }
            Some(&key::TABLE_TREE) if key::is_workflow_event(key) => {
                let owner = steady.store.keys().rfind(|other| key::is_run(other) && *other < key);
                Some(owner.filter(|run| key.starts_with(&run[..run.len() - 1])).cloned().unwrap_or_default())
            }
            _ => None,
        };
        assert!(owner.is_none_or(|run| steady.store.contains_key(&run)), "left behind: {key:02x?}");
    }
}

impl EffectHistory {
    fn record(&mut self, effects: Effects) {
        self.tasks.extend(effects.tasks.into_iter().map(|dispatch| dispatch.task));
        self.timers.extend(effects.timers.into_iter().filter(|timer| timer.is_armed));
    }
}

fn command(source: &mut Source<'_>, history: &EffectHistory) -> Kind {
    let thread_run_number = source.below(16) as i32 / 4;
    match source.below(16) {
        0..=2 => run_wf(source),
        3..=5 => claim(source),
        6..=8 => Kind::ReportTask(report(source, history)),
        9 | 10 => Kind::FireTimer(timer(source, history)),
        11 => Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: some_run(source), thread_run_number }),
        12 => Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id: some_run(source), thread_run_number }),
        13 => Kind::RescueThreadRun(pb::RescueThreadRunRequest {
            wf_run_id: some_run(source),
            thread_run_number,
            skip_current_node: source.one_in(2),
            ..Default::default()
        }),
        14 => Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: some_run(source) }),
        _ => rare_command(source, history),
    }
}

fn some_run(source: &mut Source<'_>) -> Option<pb::WfRunId> {
    (!source.one_in(32)).then(|| values::wf_run_id(source))
}

fn run_wf(source: &mut Source<'_>) -> Kind {
    let variables = (0..source.below(8) / 5).map(|_| {
        let name = source.pick(&values::VARIABLES).to_owned();
        (name, values::value(source, 2))
    });
    let variables = variables.collect();
    let version = |source: &mut Source<'_>| source.one_in(12).then(|| source.below(2) as i32);
    let request = pb::RunWfRequest {
        wf_spec_name: source.pick(&["spec0", "spec0", "spec0", "spec1", "unknown"]).to_owned(),
        major_version: version(source),
        revision: version(source),
        variables,
        id: Some(source.pick(&["r1", "r2", "r3"]).to_owned()),
        parent_wf_run_id: source.one_in(12).then(|| values::wf_run_id(source)),
        ..Default::default()
    };
    Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() })
}

fn claim(source: &mut Source<'_>) -> Kind {
    Kind::ClaimTask(internal::ClaimTask {
        task_def_name: source.pick(&TASK_DEFS[..3]).to_owned(),
        poll_id: 1,
        client_id: "worker".to_owned(),
        task_worker_version: None,
        takes_oldest: source.one_in(4),
        ..Default::default()
    })
}

fn report(source: &mut Source<'_>, history: &EffectHistory) -> pb::ReportTaskRun {
    use pb::report_task_run::Result;
    let recent: Vec<&pb::ScheduledTask> = history.tasks.iter().rev().take(4).collect();
    let task = recent.get(source.below(recent.len()));
    let status = match source.below(8) {
        0..=3 => pb::TaskStatus::TaskSuccess as i32,
        4 => pb::TaskStatus::TaskFailed as i32,
        5 => pb::TaskStatus::TaskException as i32,
        _ => source.below(12) as i32 - 1,
    };
    let result = match source.below(6) {
        0 | 1 => Some(Result::Output(values::value(source, 2))),
        2 => Some(Result::Error(pb::LhTaskError { message: values::text(source), r#type: source.below(6) as i32 })),
        3 => Some(Result::Exception(pb::LhTaskException {
            name: source.pick(&["my-failure", "TIMEOUT", "", "other"]).to_owned(),
            message: values::text(source),
            content: source.one_in(2).then(|| values::value(source, 1)),
        })),
        _ => None,
    };
    pb::ReportTaskRun {
        task_run_id: task.and_then(|task| task.task_run_id.clone()).or_else(|| any_task(source)),
        attempt_number: match source.one_in(8) {
            true => source.below(4) as i32 - 1,
            false => task.map_or(0, |task| task.attempt_number),
        },
        status,
        result,
        total_checkpoints: source.below(3) as i32,
        log_output: source.one_in(4).then(|| values::value(source, 1)),
        ..Default::default()
    }
}

fn any_task(source: &mut Source<'_>) -> Option<pb::TaskRunId> {
    (!source.one_in(8)).then(|| pb::TaskRunId { wf_run_id: some_run(source), task_guid: values::text(source) })
}

fn timer(source: &mut Source<'_>, history: &EffectHistory) -> internal::FireTimer {
    let recent: Vec<&TimerUpdate> = history.timers.iter().rev().take(4).collect();
    match recent.get(source.below(recent.len())) {
        Some(timer) => internal::FireTimer {
            wf_run_id: Some(timer.wf_run_id.clone()),
            due_ms: timer.due_ms,
            was_missed: false,
            ..Default::default()
        },
        None => internal::FireTimer {
            wf_run_id: some_run(source),
            due_ms: source.number() as i64,
            was_missed: false,
            ..Default::default()
        },
    }
}

fn rare_command(source: &mut Source<'_>, history: &EffectHistory) -> Kind {
    match source.below(5) {
        0 => Kind::UnclaimTask(internal::UnclaimTask {
            task_run_id: history.tasks.last().and_then(|task| task.task_run_id.clone()).or_else(|| any_task(source)),
            attempt_number: source.below(3) as i32 - 1,
        }),
        1 => Kind::RegisterTaskWorker(internal::RegisterTaskWorker {
            request: Some(pb::RegisterTaskWorkerRequest {
                workflow: String::new(),
                task_worker_id: source.text(),
                task_def_id: Some(pb::TaskDefId { name: source.pick(&TASK_DEFS).to_owned() }),
            }),
            hosts: Vec::new(),
        }),
        2 => schedule_wf(source),
        3 => Kind::DeleteScheduledWfRun(pb::DeleteScheduledWfRunRequest {
            id: Some(pb::ScheduledWfRunId { id: "s1".to_owned() }),
        }),
        // The remaining bytes, decoded as a command.
        _ => internal::Command::decode(source.rest())
            .ok()
            .and_then(|command| sent_by_clients(command.kind))
            .unwrap_or(Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: some_run(source), thread_run_number: 0 })),
    }
}

fn schedule_wf(source: &mut Source<'_>) -> Kind {
    let request = pb::ScheduleWfRequest {
        id: Some("s1".to_owned()),
        wf_spec_name: source.pick(&["spec0", "spec1", "unknown"]).to_owned(),
        variables: (0..source.below(8) / 7).map(|_| ("str".to_owned(), values::value(source, 2))).collect(),
        parent_wf_run_id: source.one_in(4).then(|| values::wf_run_id(source)),
        cron_expression: source.pick(&["* * * * *", "0 0 29 2 *", "0 0 31 2 *", "*/5 0-8 1 JAN MON"]).to_owned(),
        ..Default::default()
    };
    let time_zone = source.pick(&["UTC", "Europe/Berlin"]).to_owned();
    Kind::ScheduleWf(internal::ScheduleWf { request: Some(request), time_zone, zone_rules: Vec::new() })
}

/// Excludes commands that clients cannot send: definitions are checked earlier, and only the machine writes the outbox.
fn sent_by_clients(kind: Option<Kind>) -> Option<Kind> {
    kind.filter(|kind| !matches!(kind, Kind::MetaWrite(_) | Kind::ApplyDefinitions(_) | Kind::OutboxAcknowledged(_)))
}
