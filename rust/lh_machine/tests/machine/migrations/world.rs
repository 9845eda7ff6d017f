//! Runs one workflow in several versions. The machine restarts after each command, so that only stored state counts.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{
    Command, Effects, Read, ReadOutcome, RejectionCode,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, LhStatus, variable_value::Value},
    read,
};
use prost::Message;

use crate::{
    properties::replica::{Replica, TENANT},
    scripted::{language, user_tasks, world::wf_run_id},
};

const TASK_DEFS: [&str; 4] = ["echo n:INT returns=INT", "other n:INT returns=INT", "below n:INT returns=BOOL", "flaky"];

/// A machine with the run `r` of the workflow `w`. `echo` and `other` return their input, `below` whether it is negative,
/// and `flaky` fails once.
pub struct World {
    pub replica: Replica,
    pub now_ms: i64,
    /// Whether the machine restarts after each command.
    pub restarts: bool,
    /// The run that commands refer to.
    pub run: String,
    /// Inputs of the tasks that workers have executed.
    pub executed: Vec<i64>,
    versions: Vec<pb::WfSpec>,
    sequence: u64,
    has_failed: bool,
    /// Due time of the armed timer.
    timer_ms: Option<i64>,
}

impl World {
    /// Starts a run of this version, without executing a task.
    pub fn new(spec: &str) -> Self {
        let mut world = Self::without_run(spec);
        world.start("r");
        world
    }

    pub fn without_run(spec: &str) -> Self {
        let mut world = Self {
            replica: Replica::new(),
            now_ms: 1_000_000,
            restarts: true,
            run: "r".to_owned(),
            executed: Vec::new(),
            versions: Vec::new(),
            sequence: 0,
            has_failed: false,
            timer_ms: None,
        };
        for task_def in TASK_DEFS {
            let words: Vec<&str> = task_def.split(' ').collect();
            world.define(MetaKind::TaskDef, words[0], &[], &language::task_def(&words));
        }
        for event in ["go", "on"] {
            let correlated_event_config = Some(pb::CorrelatedEventConfig::default());
            let event_def = pb::ExternalEventDef { correlated_event_config, ..language::event_def(&[event]) };
            world.define(MetaKind::ExternalEventDef, event, &[], &event_def);
        }
        world.define(MetaKind::UserTaskDef, "form", &[0], &user_tasks::user_task_def(&["form", "0", "a:INT"]));
        world.define(MetaKind::UserTaskDef, "form", &[1], &user_tasks::user_task_def(&["form", "1", "a:INT", "b:INT"]));
        world.deploy(spec);
        world
    }

    pub fn define(&mut self, kind: MetaKind, name: &str, version: &[i32], value: &impl Message) {
        self.sequence += 1;
        let write =
            meta_write::Write { key: key::meta(kind, TENANT, name, version), value: Some(value.encode_to_vec()) };
        self.apply(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: self.sequence, writes: vec![write] }));
    }

    fn deploy(&mut self, spec: &str) {
        let (head, body) = spec.split_once(": ").unwrap();
        let (mut wf_spec, revision) = (language::wf_spec("w", head, body), self.versions.len() as i32);
        wf_spec.id.as_mut().unwrap().revision = revision;
        self.define(MetaKind::WfSpec, "w", &[0, revision], &wf_spec);
        self.versions.push(wf_spec);
    }

    /// Applies a command, and the messages that follow from it.
    pub fn apply(&mut self, kind: Kind) -> Effects {
        let mut effects = self.replica.apply(self.now_ms, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
        effects.timers.iter().for_each(|timer| self.timer_ms = timer.is_armed.then_some(timer.due_ms));
        let mut messages = VecDeque::from(std::mem::take(&mut effects.outbox));
        while let Some(message) = messages.pop_front() {
            messages.extend(self.replica.apply(self.now_ms, &message.command).outbox);
            let done = internal::OutboxAcknowledged { target_shard: message.target_shard, sequence: message.sequence };
            self.replica
                .apply(self.now_ms, &Command { kind: Some(Kind::OutboxAcknowledged(done)), ..Default::default() });
        }
        if self.restarts {
            self.replica.flush();
            self.replica.restart();
        }
        effects
    }

    #[track_caller]
    pub fn accept(&mut self, kind: Kind) {
        let reply = self.apply(kind).reply;
        assert!(matches!(reply, Some(Ok(_))), "{reply:?}");
    }

    pub fn id(&self) -> Option<pb::WfRunId> {
        Some(wf_run_id(&self.run))
    }

    pub fn start(&mut self, id: &str) {
        let request = pb::RunWfRequest { id: Some(id.to_owned()), wf_spec_name: "w".to_owned(), ..Default::default() };
        self.accept(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() }));
    }

    /// Deploys a version and applies the plan to it. `pairs` has the numbers of nodes, like `1>2 3>3 | child 1>1`. Returns
    /// the reason of a refusal, which has changed nothing.
    pub fn migrate(&mut self, spec: &str, pairs: &str) -> Result<(), String> {
        self.deploy(spec);
        let (old, new) = (&self.versions[self.version() as usize], self.versions.last().unwrap());
        let entry = |text: &str| {
            let thread = text.split(' ').find(|word| !word.is_empty() && !word.contains('>')).unwrap_or("entrypoint");
            let name = |spec: &pb::WfSpec, number: &str| {
                let mut names = spec.thread_specs[thread].nodes.keys();
                names.find(|name| name.split('-').next() == Some(number)).unwrap().clone()
            };
            let pair = |(from, to)| (name(old, from), pb::NodeMigrationPlan { new_node_name: name(new, to) });
            let node_migrations = text.split(' ').filter_map(|word| word.split_once('>')).map(pair).collect();
            let new_thread_name = thread.to_owned();
            (thread.to_owned(), pb::ThreadMigrationPlan { new_thread_name, node_migrations, ..Default::default() })
        };
        let id = Some(pb::WorkflowMigrationPlanId { name: "plan".to_owned() });
        let plan = pb::WorkflowMigrationPlan {
            workflow_migration_plan_id: id.clone(),
            thread_migrations: pairs.split('|').map(entry).collect(),
            old_wf_spec: old.id.clone(),
            revision: self.versions.len() as i32 - 1,
            ..Default::default()
        };
        self.define(MetaKind::MigrationPlan, "plan", &[], &plan);
        let before = (self.wf_run(), self.nodes());
        let request = pb::ApplyWorkflowMigrationPlanRequest { id, wf_run_id: self.id(), ..Default::default() };
        let Err(rejection) = self.apply(Kind::ApplyMigrationPlan(request)).reply.unwrap() else { return Ok(()) };
        assert_eq!(rejection.code, RejectionCode::FailedPrecondition, "{rejection}");
        assert_eq!((self.wf_run(), self.nodes()), before);
        Err(rejection.to_string().split_once(". ").unwrap().1.to_owned())
    }

    /// Executes one task; returns whether there was one.
    pub fn work_once(&mut self) -> bool {
        TASK_DEFS.iter().any(|task_def| {
            let name = task_def.split(' ').next().unwrap();
            let claim = internal::ClaimTask { task_def_name: name.to_owned(), poll_id: 1, ..Default::default() };
            let Some(task) = self.apply(Kind::ClaimTask(claim)).tasks.pop().map(|it| it.task) else { return false };
            let input = task.variables.first().and_then(|input| input.value.clone()?.value);
            let output = match (name, input) {
                ("below", Some(Value::Int(number))) => Some(Value::Bool(number < 0)),
                (_, Some(Value::Int(number))) => {
                    self.executed.push(number);
                    Some(Value::Int(number))
                }
                _ => None,
            };
            let fails = name == "flaky" && !std::mem::replace(&mut self.has_failed, true);
            let mut report = pb::ReportTaskRun {
                task_run_id: task.task_run_id,
                attempt_number: task.attempt_number,
                result: output.map(|it| {
                    pb::report_task_run::Result::Output(pb::VariableValue { value: Some(it), type_notes: Vec::new() })
                }),
                ..Default::default()
            };
            report.set_status(if fails { pb::TaskStatus::TaskFailed } else { pb::TaskStatus::TaskSuccess });
            self.accept(Kind::ReportTask(report));
            true
        })
    }

    pub fn work(&mut self) {
        while self.work_once() {}
    }

    /// Posts an event, and executes the tasks that follow.
    pub fn post(&mut self, event: &str) {
        self.sequence += 1;
        self.accept(Kind::PutExternalEvent(pb::PutExternalEventRequest {
            wf_run_id: self.id(),
            external_event_def_id: Some(pb::ExternalEventDefId { name: event.to_owned() }),
            guid: Some(self.sequence.to_string()),
            ..Default::default()
        }));
        self.work();
    }

    /// Executes a command of `user_tasks.rs`.
    pub fn user(&mut self, line: &str) {
        self.accept(user_tasks::command(&line.split(' ').collect::<Vec<_>>()).unwrap());
    }

    pub fn stop(&mut self) {
        self.accept(Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: self.id(), thread_run_number: 0 }));
    }

    pub fn resume(&mut self) {
        self.accept(Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id: self.id(), thread_run_number: 0 }));
    }

    /// Lets seconds pass, one by one.
    pub fn wait(&mut self, seconds: i64) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            while let Some(due_ms) = self.timer_ms.take_if(|due_ms| *due_ms <= self.now_ms) {
                let wf_run_id = self.id();
                self.apply(Kind::FireTimer(internal::FireTimer {
                    wf_run_id,
                    due_ms,
                    was_missed: false,
                    ..Default::default()
                }));
            }
        }
    }

    pub fn read<M: Message + Default>(&self, request: &Read) -> M {
        let mut fetched = BTreeMap::new();
        loop {
            match read(&self.replica.state, TENANT, request, &fetched, 0) {
                ReadOutcome::Done(response) => return M::decode(&*response.unwrap()).unwrap(),
                ReadOutcome::Fetch(keys) => fetched.extend(self.replica.read(keys)),
            }
        }
    }

    pub fn wf_run(&self) -> pb::WfRun {
        self.read(&Read::WfRun(wf_run_id(&self.run)))
    }

    pub fn nodes(&self) -> Vec<pb::NodeRun> {
        let request = pb::ListNodeRunsRequest { wf_run_id: self.id(), limit: Some(1_000), ..Default::default() };
        self.read::<pb::NodeRunList>(&Read::NodeRuns(request)).results
    }

    pub fn status(&self) -> LhStatus {
        self.wf_run().status()
    }

    pub fn version(&self) -> i32 {
        self.wf_run().wf_spec_id.unwrap().revision
    }

    /// Asserts that the run has completed on this version, with these tasks, and that the store is consistent.
    #[track_caller]
    pub fn assert_completed(&mut self, version: i32, executed: &[i64]) {
        let outcome = (self.status(), self.version(), self.executed.as_slice());
        assert_eq!(
            outcome,
            (LhStatus::Completed, version, executed),
            "{:?}",
            self.wf_run().thread_runs[0].error_message
        );
        self.replica.flush();
        assert_eq!(self.replica.problems(), Vec::<String>::new());
    }
}
