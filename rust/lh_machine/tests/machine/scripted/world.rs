//! Runs one shard's machine with a store in memory: executes the commands of a script.
//!
//! Commands: `task_def ...`, `spec ...`, `delete_spec NAME`, `delete_task_def NAME`, `at MS COMMAND` with COMMAND one
//! of `run_wf ID SPEC [VAR=VALUE]...`, `claim DEF POLL`, `unclaim ID NODE ATTEMPT`,
//! `report ID NODE ATTEMPT success [VALUE] | failed [TEXT] | exception NAME | status NUMBER` with `time=MS`,
//! `type=ERROR` `log=VALUE`, `message=TEXT` (of an exception) and `checkpoints=NUMBER` at the end, `timer ID DUE`,
//! `timers ID DUE` (also fires all resulting timers that are due; `missed` at the end: no server ran at that time),
//! `post ID DEF GUID [VALUE] [thread=N] [position=N]`, `stop ID THREAD`, `resume ID THREAD`, `rescue ID THREAD [skip]`,
//! `cancel_run ID [REASON]`,
//! `set ID THREAD VARIABLE VALUE`, `corrections ID` (the history of the run), `delete ID`; `flush` (shows the writes to the store), `restart` (a new machine on the same store), `show ID` (the
//! run in full), `events ID` (all events of the id), `await ID [DEF]... [ignore=DEF/NUMBER]...` (the event that a
//! caller gets at once), `threads ID` (active and queued ones), `inactive ID THREAD`. `count DEF` (waiting tasks),
//! `machine_version first | current | NUMBER` (version of the following commands).
//! `event_def NAME [TYPE | void] [retention=SECONDS]`, `workflow_event_def NAME [TYPE]`, `delete_event_def NAME` as
//! `task_def`. `user_task_def NAME VERSION ...`, `delete_user_task_def NAME VERSION`, the commands of user_tasks.rs,
//! the commands of schedules.rs, `show_checkpoint ID NODE NUMBER`, `list_tasks ID LIMIT`, `list_user_tasks ID LIMIT`.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{
    Command, Effects, MachineConfig, MachineVersion, OutboxMessage, Stamp, State, apply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    load_records, pb,
};
use prost::Message;

use super::{corrections, language, print, schedules, user_tasks};

const TENANT: &str = "default";

pub struct World {
    state: State,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
    sequence: u64,
    machine_version: MachineVersion,
}

impl World {
    pub fn new() -> Self {
        Self { state: new_state(), store: BTreeMap::new(), sequence: 0, machine_version: MachineVersion::CURRENT }
    }

    /// Executes one line and returns its output.
    pub fn perform(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[0] {
            "task_def" => {
                let key = key::meta(MetaKind::TaskDef, TENANT, words[1], &[]);
                self.define(key, Some(language::task_def(&words[1..]).encode_to_vec()))
            }
            "spec" => {
                let (head, body) = line.split_once(" : ").unwrap();
                let head = head.splitn(3, ' ').nth(2).unwrap_or("");
                let wf_spec = language::wf_spec(words[1], head, body);
                self.define(key::meta(MetaKind::WfSpec, TENANT, words[1], &[0, 0]), Some(wf_spec.encode_to_vec()))
            }
            "event_def" => {
                let key = key::meta(MetaKind::ExternalEventDef, TENANT, words[1], &[]);
                self.define(key, Some(language::event_def(&words[1..]).encode_to_vec()))
            }
            "workflow_event_def" => {
                let key = key::meta(MetaKind::WorkflowEventDef, TENANT, words[1], &[]);
                self.define(key, Some(language::workflow_event_def(&words[1..]).encode_to_vec()))
            }
            "delete_event_def" => self.define(key::meta(MetaKind::ExternalEventDef, TENANT, words[1], &[]), None),
            "user_task_def" => {
                let user_task_def = user_tasks::user_task_def(&words[1..]);
                let key = key::meta(MetaKind::UserTaskDef, TENANT, words[1], &[user_task_def.version]);
                self.define(key, Some(user_task_def.encode_to_vec()))
            }
            "delete_user_task_def" => {
                let version = words[2].parse().unwrap();
                self.define(key::meta(MetaKind::UserTaskDef, TENANT, words[1], &[version]), None)
            }
            "delete_spec" => self.define(key::meta(MetaKind::WfSpec, TENANT, words[1], &[0, 0]), None),
            "delete_task_def" => self.define(key::meta(MetaKind::TaskDef, TENANT, words[1], &[]), None),
            "at" => self.command(words[1].parse().unwrap(), &words[2..]),
            "machine_version" => {
                self.machine_version = match words[1] {
                    "first" => MachineVersion::FIRST,
                    "current" => MachineVersion::CURRENT,
                    number => MachineVersion::from_stamp(&Stamp {
                        machine_version: number.parse().unwrap(),
                        ..Stamp::default()
                    }),
                };
                String::new()
            }
            "flush" => self.flush(),
            "restart" => self.restart(),
            "show_schedule" => schedules::read(self, words[1]),
            "count" => print::count(self, words[1]),
            "refused_start" => schedules::refused(self, words[1]),
            "show" => print::run(self, words[1]),
            "corrections" => corrections::corrections(self, words[1]),
            "threads" => print::threads(self, words[1]),
            "inactive" => print::inactive(self, words[1], words[2].parse().unwrap()),
            "events" => print::events(self, words[1]),
            "await" => print::awaited(self, &words[1..]),
            "show_checkpoint" => print::checkpoint(self, task_run_id(words[1], words[2]), words[3].parse().unwrap()),
            "list_tasks" => print::task_list(self, words[1], words[2].parse().unwrap()),
            "list_user_tasks" => print::user_task_list(self, words[1], words[2].parse().unwrap()),
            other => panic!("unknown command {other}"),
        }
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn stored(&self, key: &[u8]) -> Option<&Vec<u8>> {
        self.store.get(key)
    }

    fn define(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> String {
        self.sequence += 1;
        let definitions =
            internal::ApplyDefinitions { sequence: self.sequence, writes: vec![meta_write::Write { key, value }] };
        let effects = self.apply(0, Kind::ApplyDefinitions(definitions));
        match effects.reply {
            Some(Ok(_)) => String::new(),
            other => format!("definition refused: {other:?}\n"),
        }
    }

    fn command(&mut self, now_ms: i64, words: &[&str]) -> String {
        let (tenant, words) = match words[0].strip_prefix('@') {
            Some(tenant) => (tenant, &words[1..]),
            None => (TENANT, words),
        };
        let kind = match words[0] {
            "timers" => {
                return self.fire_all(now_ms, words[1], words[2].parse().unwrap(), words.get(3) == Some(&"missed"));
            }
            "run_wf" => run_wf(&words[1..]),
            "claim" => Kind::ClaimTask(internal::ClaimTask {
                task_def_name: words[1].to_owned(),
                poll_id: words[2].parse().unwrap(),
                client_id: format!("worker-{}", words[2]),
                task_worker_version: None,
                takes_oldest: words.get(3) == Some(&"oldest"),
                ..Default::default()
            }),
            "unclaim" => Kind::UnclaimTask(internal::UnclaimTask {
                task_run_id: Some(task_run_id(words[1], words[2])),
                attempt_number: words[3].parse().unwrap(),
            }),
            "report" => Kind::ReportTask(report(&words[1..])),
            "timer" => Kind::FireTimer(internal::FireTimer {
                wf_run_id: Some(wf_run_id(words[1])),
                due_ms: words[2].parse().unwrap(),
                was_missed: false,
                ..Default::default()
            }),
            "post" => Kind::PutExternalEvent(post(&words[1..])),
            "stop" => Kind::StopWfRun(pb::StopWfRunRequest {
                wf_run_id: Some(wf_run_id(words[1])),
                thread_run_number: words[2].parse().unwrap(),
            }),
            "resume" => Kind::ResumeWfRun(pb::ResumeWfRunRequest {
                wf_run_id: Some(wf_run_id(words[1])),
                thread_run_number: words[2].parse().unwrap(),
            }),
            "rescue" => Kind::RescueThreadRun(pb::RescueThreadRunRequest {
                wf_run_id: Some(wf_run_id(words[1])),
                thread_run_number: words[2].parse().unwrap(),
                skip_current_node: words.get(3) == Some(&"skip"),
                ..Default::default()
            }),
            "cancel_run" => Kind::CancelWfRun(internal::CancelWfRun {
                wf_run_id: Some(wf_run_id(words[1])),
                reason: long_text(&words[2..].join(" ")),
                principal: "ann".to_owned(),
                force: false,
                ..Default::default()
            }),
            "set" => Kind::SetVariable(internal::SetVariable {
                wf_run_id: Some(wf_run_id(words[1])),
                thread_run_number: words[2].parse().unwrap(),
                name: words[3].to_owned(),
                value: Some(language::literal(words[4])),
                principal: "ann".to_owned(),
                ..Default::default()
            }),
            "delete" => Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: Some(wf_run_id(words[1])) }),
            other => user_tasks::command(words)
                .or_else(|| schedules::command(words))
                .unwrap_or_else(|| panic!("unknown command {other}")),
        };
        let effects = self.apply_for(tenant, now_ms, kind);
        print::effects(&effects) + &self.deliver(tenant, now_ms, effects.outbox)
    }

    /// Fires the timer of a run, and all resulting timers that are due too; `was_missed`: no server ran at their time.
    fn fire_all(&mut self, now_ms: i64, id: &str, first_ms: i64, was_missed: bool) -> String {
        let mut fired = 0;
        let mut next = Some(first_ms);
        while let Some(due_ms) = next.filter(|due_ms| *due_ms <= now_ms) {
            let timer =
                internal::FireTimer { wf_run_id: Some(wf_run_id(id)), due_ms, was_missed, ..Default::default() };
            let effects = self.apply(now_ms, Kind::FireTimer(timer));
            next = effects.timers.iter().rev().find(|timer| timer.is_armed).map(|timer| timer.due_ms);
            fired += 1;
        }
        format!("fired {fired}, next {next:?}\n")
    }

    /// Delivers messages to the shard itself in order, followed by the messages that result from them. Returns the
    /// output.
    fn deliver(&mut self, tenant: &str, now_ms: i64, messages: Vec<OutboxMessage>) -> String {
        let mut text = String::new();
        let mut waiting = VecDeque::from(messages);
        while let Some(message) = waiting.pop_front() {
            text.push_str(&print::message(&message));
            let effects = self.apply_for(tenant, now_ms, message.command.kind.unwrap());
            text.push_str(&print::effects(&effects));
            waiting.extend(effects.outbox);
            let (target_shard, sequence) = (message.target_shard, message.sequence);
            self.apply(now_ms, Kind::OutboxAcknowledged(internal::OutboxAcknowledged { target_shard, sequence }));
        }
        text
    }

    fn apply(&mut self, now_ms: i64, kind: Kind) -> Effects {
        self.apply_for(TENANT, now_ms, kind)
    }

    fn apply_for(&mut self, tenant: &str, now_ms: i64, kind: Kind) -> Effects {
        let command = Command { tenant: tenant.to_owned(), kind: Some(kind) };
        load_records(&mut self.state, &command, |keys| {
            Ok(keys.iter().map(|key| self.store.get(key).cloned()).collect())
        })
        .unwrap();
        apply(
            &mut self.state,
            &Stamp { now_ms, seed: 7, machine_version: self.machine_version.number(), copy_number: 0 },
            &command,
        )
    }

    fn flush(&mut self) -> String {
        let set = self.state.take_flush_set();
        let text = print::writes(&set.writes);
        for (key, value) in set.writes {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
        self.state.on_flushed();
        text
    }

    fn restart(&mut self) -> String {
        self.state = new_state();
        for (key, value) in &self.store {
            if self.state.needs_table(key[0]) {
                self.state.load(key, value).unwrap();
            }
        }
        let stored_timers = self.store.keys().filter_map(|key| key::parse_timer(key));
        let timers: Vec<String> =
            stored_timers.map(|timer| format!("timer {} {}\n", timer.due_ms, timer.wf_run_id.id)).collect();
        let queues: Vec<String> =
            self.state.queues().iter().map(|queue| format!("queue {} {}\n", queue.name, queue.length)).collect();
        timers.concat() + &queues.concat()
    }
}

fn new_state() -> State {
    State::new(MachineConfig { shard: 0, run_shards: 1 })
}

pub fn wf_run_id(text: &str) -> pb::WfRunId {
    key::wf_run_id(text.split('_')).unwrap()
}

/// Returns the id of a TaskRun. `node` is `thread-position`, or a complete guid.
pub fn task_run_id(run: &str, node: &str) -> pb::TaskRunId {
    let id = wf_run_id(run);
    let suffix = lh_machine::run::id_digest(&id);
    let hyphens = if node.starts_with("ut-") { 3 } else { 1 };
    let task_guid =
        if node.matches('-').count() == hyphens { format!("{node}-{suffix:016x}") } else { node.to_owned() };
    pb::TaskRunId { wf_run_id: Some(id), task_guid }
}

fn run_wf(words: &[&str]) -> Kind {
    let mut request =
        pb::RunWfRequest { wf_spec_name: words[1].to_owned(), id: Some(words[0].to_owned()), ..Default::default() };
    for word in &words[2..] {
        let (name, value) = word.split_once('=').unwrap();
        match name {
            "major" => request.major_version = Some(value.parse().unwrap()),
            "revision" => request.revision = Some(value.parse().unwrap()),
            "parent" => request.parent_wf_run_id = Some(wf_run_id(value)),
            _ => {
                request.variables.insert(name.to_owned(), language::literal(value));
            }
        }
    }
    Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() })
}

fn post(words: &[&str]) -> pb::PutExternalEventRequest {
    let number = |name: &str| {
        let word = words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        word.map(|number| number.parse().unwrap())
    };
    let content = words.get(3).filter(|word| !word.contains('='));
    pb::PutExternalEventRequest {
        wf_run_id: Some(wf_run_id(words[0])),
        external_event_def_id: Some(pb::ExternalEventDefId { name: words[1].to_owned() }),
        guid: Some(words[2].to_owned()),
        content: content.map(|text| language::literal(text)),
        thread_run_number: number("thread"),
        node_run_position: number("position"),
    }
}

fn report(words: &[&str]) -> pb::ReportTaskRun {
    use pb::report_task_run::Result as Sent;
    let option = |key: &str| words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    let words: Vec<&str> = words
        .iter()
        .copied()
        .filter(|word| !["time=", "type=", "checkpoints=", "log=", "message="].iter().any(|key| word.starts_with(key)))
        .collect();
    let rest = words.get(4).copied();
    let (status, result) = match words[3] {
        "success" => (pb::TaskStatus::TaskSuccess as i32, rest.map(|text| Sent::Output(language::literal(text)))),
        "failed" => {
            let r#type = option("type").map_or(0, |name| pb::LhErrorType::from_str_name(name).unwrap() as i32);
            let error = pb::LhTaskError { message: long_text(rest.unwrap_or("broken")), r#type };
            (pb::TaskStatus::TaskFailed as i32, Some(Sent::Error(error)))
        }
        "exception" => {
            let exception = pb::LhTaskException {
                name: rest.unwrap().to_owned(),
                message: long_text(option("message").unwrap_or("thrown")),
                content: words.get(5).map(|text| language::literal(text)),
            };
            (pb::TaskStatus::TaskException as i32, Some(Sent::Exception(exception)))
        }
        "status" => (rest.unwrap().parse().unwrap(), words.get(5).map(|text| Sent::Output(language::literal(text)))),
        other => panic!("unknown report {other}"),
    };
    pb::ReportTaskRun {
        task_run_id: Some(task_run_id(words[0], words[1])),
        attempt_number: words[2].parse().unwrap(),
        time: option("time").map(|ms| lh_machine::run::timestamp(ms.parse().unwrap())),
        total_checkpoints: option("checkpoints").map_or(0, |number| number.parse().unwrap()),
        status,
        result,
        log_output: option("log").map(language::literal),
        ..Default::default()
    }
}

/// Returns the text; `big:LENGTH` is replaced by a text of that length.
fn long_text(text: &str) -> String {
    let length = text.strip_prefix("big:").and_then(|length| length.parse().ok());
    length.map_or_else(|| text.to_owned(), |length| "x".repeat(length))
}
