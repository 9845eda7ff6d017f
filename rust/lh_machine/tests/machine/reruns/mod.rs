//! Runs workflows again from every step, without changes: each rerun ends like the original, and executes no task that
//! had begun before the step (03/E-755, E-756).

mod workflows;

use std::collections::BTreeMap;

use lh_machine::{
    Command, Effects, Read, ReadOutcome, Rejection, Reply, admin,
    internal::{self, NodeRecord, UserTaskCommand, command::Kind, meta_write, user_task_command::Request},
    key::{self, MetaKind},
    pb::{self, LhStatus, node_run::NodeType, variable_value::Value},
    read,
    run::{
        NodeRunRef,
        encoding::{normalize, record},
        history::arrival,
    },
};
use prost::Message;
use workflows::{SPECS, generate};

use crate::{
    properties::replica::{Replica, TENANT},
    residence::NumberGenerator,
    scripted::{language, user_tasks},
};

const TASK_DEFS: [&str; 5] =
    ["grow n:INT returns=INT", "is_small n:INT returns=BOOL", "work", "flaky", "broken returns=INT"];

/// A machine whose workers return results that depend on the inputs only.
struct World {
    replica: Replica,
    sequence: u64,
    now_ms: i64,
    /// Due times of the armed timers, by run.
    timers: BTreeMap<String, i64>,
    /// The tasks that workers have got, by run.
    executed: BTreeMap<String, Vec<NodeRunRef>>,
}

impl World {
    fn new(spec: &str) -> Self {
        let (timers, executed) = (BTreeMap::new(), BTreeMap::new());
        let mut world = Self { replica: Replica::new(), sequence: 0, now_ms: 1_000, timers, executed };
        for task_def in TASK_DEFS {
            let words: Vec<&str> = task_def.split(' ').collect();
            world.define(MetaKind::TaskDef, words[0], &[], language::task_def(&words).encode_to_vec());
        }
        for event in ["paid", "late", "never", "stop"] {
            world.define(MetaKind::ExternalEventDef, event, &[], language::event_def(&[event, "INT"]).encode_to_vec());
        }
        world.define(
            MetaKind::WorkflowEventDef,
            "done",
            &[],
            language::workflow_event_def(&["done", "INT"]).encode_to_vec(),
        );
        let form = user_tasks::user_task_def(&["form", "0"]);
        world.define(MetaKind::UserTaskDef, "form", &[0], form.encode_to_vec());
        let leaf = ("leaf", "m:INT : task grow in=$m -> exit return=@1-task");
        for (name, text) in [leaf, ("endless", "m:INT : event never -> exit"), ("tested", spec)] {
            let (head, body) = text.split_once(" : ").unwrap();
            let wf_spec = language::wf_spec(name, head, body);
            world.define(MetaKind::WfSpec, name, &[0, 0], wf_spec.encode_to_vec());
        }
        world
    }

    fn define(&mut self, kind: MetaKind, name: &str, version: &[i32], value: Vec<u8>) {
        self.sequence += 1;
        let writes = vec![meta_write::Write { key: key::meta(kind, TENANT, name, version), value: Some(value) }];
        self.apply(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: self.sequence, writes }));
    }

    fn apply(&mut self, kind: Kind) -> Effects {
        self.now_ms += 1;
        let effects = self.replica.apply(self.now_ms, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
        for timer in &effects.timers {
            let run = timer.wf_run_id.id.clone();
            if timer.is_armed {
                self.timers.insert(run, timer.due_ms)
            } else {
                self.timers.remove(&run)
            };
        }
        effects
    }

    fn start(&mut self, id: &str) {
        let request =
            pb::RunWfRequest { id: Some(id.to_owned()), wf_spec_name: "tested".to_owned(), ..Default::default() };
        let effects = self.apply(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() }));
        assert!(matches!(effects.reply, Some(Ok(_))), "{:?}", effects.reply);
    }

    fn rerun(
        &mut self,
        from: &str,
        step: NodeRunRef,
        id: &str,
        variables: &[(&str, Value)],
    ) -> Result<pb::WfRun, Rejection> {
        let value = |value: &Value| pb::VariableValue { value: Some(value.clone()), type_notes: Vec::new() };
        let command = internal::RerunWfRun {
            wf_run_id: Some(run_id(from)),
            id: id.to_owned(),
            thread_run_number: step.thread,
            position: step.position,
            variables: variables.iter().map(|(name, new)| ((*name).to_owned(), value(new))).collect(),
            principal: "ann".to_owned(),
            ..Default::default()
        };
        self.reply_to(command)
    }

    /// Runs a workflow again from the latest step with this name.
    fn rerun_by_name(&mut self, from: &str, node_name: &str, id: &str) -> Result<pb::WfRun, Rejection> {
        self.reply_to(internal::RerunWfRun {
            wf_run_id: Some(run_id(from)),
            id: id.to_owned(),
            node_name: node_name.to_owned(),
            ..Default::default()
        })
    }

    fn reply_to(&mut self, command: internal::RerunWfRun) -> Result<pb::WfRun, Rejection> {
        match self.apply(Kind::RerunWfRun(command)).reply.unwrap()? {
            Reply::WfRun(wf_run) => Ok(*wf_run),
            other => panic!("{other:?}"),
        }
    }

    /// Does everything that runs wait for, until this run ends.
    fn finish(&mut self, id: &str) -> pb::WfRun {
        for _ in 0..300 {
            let wf_run: pb::WfRun = self.read(&Read::WfRun(run_id(id)));
            if wf_run.status() != LhStatus::Running {
                return wf_run;
            }
            if !self.execute_task() && !self.answer(id) {
                let due_ms = self.timers.remove(id).unwrap_or_else(|| panic!("nothing continues {wf_run:?}"));
                self.now_ms = self.now_ms.max(due_ms);
                let timer = internal::FireTimer {
                    wf_run_id: Some(run_id(id)),
                    due_ms,
                    was_missed: false,
                    ..Default::default()
                };
                self.apply(Kind::FireTimer(timer));
            }
        }
        panic!("{id} does not end");
    }

    fn execute_task(&mut self) -> bool {
        for task_def in TASK_DEFS {
            let name = task_def.split(' ').next().unwrap();
            let claim = internal::ClaimTask { task_def_name: name.to_owned(), poll_id: 1, ..Default::default() };
            let Some(dispatch) = self.apply(Kind::ClaimTask(claim)).tasks.pop() else { continue };
            let (task, mut report) = (dispatch.task, pb::ReportTaskRun::default());
            let id = task.task_run_id.clone().unwrap();
            let at = lh_machine::run::TaskRunRef::parse(&id.task_guid).unwrap().node_run;
            self.executed.entry(id.wf_run_id.clone().unwrap().id).or_default().push(at);
            let input = match task.variables.first().and_then(|input| input.value.clone()?.value) {
                Some(Value::Int(number)) => number,
                _ => 0,
            };
            let output = match name {
                "grow" => Some(Value::Int(2 * input + 1)),
                "is_small" => Some(Value::Bool(input < 20)),
                _ => None,
            };
            let fails = name == "broken" || name == "flaky" && task.attempt_number == 0;
            report.set_status(if fails { pb::TaskStatus::TaskFailed } else { pb::TaskStatus::TaskSuccess });
            report.result = output.map(|value| {
                pb::report_task_run::Result::Output(pb::VariableValue { value: Some(value), type_notes: Vec::new() })
            });
            (report.task_run_id, report.attempt_number) = (task.task_run_id, task.attempt_number);
            self.apply(Kind::ReportTask(report));
            return true;
        }
        false
    }

    /// Posts an event or completes a user task that the run waits for.
    fn answer(&mut self, id: &str) -> bool {
        let request = pb::ListNodeRunsRequest { wf_run_id: Some(run_id(id)), limit: Some(1_000), ..Default::default() };
        let nodes: pb::NodeRunList = self.read(&Read::NodeRuns(request));
        for node in nodes.results.iter().filter(|node| node.status() == LhStatus::Running) {
            match node.node_type.as_ref().unwrap() {
                NodeType::ExternalEvent(waiting) if event_name(waiting) == "late" && !self.was_interrupted(id) => {
                    let event = pb::PutExternalEventRequest {
                        wf_run_id: Some(run_id(id)),
                        external_event_def_id: Some(pb::ExternalEventDefId { name: "stop".to_owned() }),
                        guid: Some("stop".to_owned()),
                        content: Some(language::literal("int:100")),
                        ..Default::default()
                    };
                    self.apply(Kind::PutExternalEvent(event));
                    return true;
                }
                NodeType::ExternalEvent(waiting) if event_name(waiting) != "never" => {
                    let at = node.id.as_ref().unwrap();
                    let event = pb::PutExternalEventRequest {
                        wf_run_id: Some(run_id(id)),
                        external_event_def_id: waiting.external_event_def_id.clone(),
                        guid: Some(format!("{}-{}", at.thread_run_number, at.position)),
                        thread_run_number: Some(at.thread_run_number),
                        node_run_position: Some(at.position),
                        content: Some(language::literal(&format!("int:{}", 7 + at.position))),
                    };
                    self.apply(Kind::PutExternalEvent(event));
                    return true;
                }
                NodeType::UserTask(waiting) => {
                    let request = pb::CompleteUserTaskRunRequest {
                        user_task_run_id: waiting.user_task_run_id.clone(),
                        user_id: "ada".to_owned(),
                        ..Default::default()
                    };
                    self.apply(Kind::UserTask(UserTaskCommand {
                        request: Some(Request::Complete(request)),
                        ..Default::default()
                    }));
                    return true;
                }
                _ => {}
            }
        }
        false
    }

    fn was_interrupted(&self, id: &str) -> bool {
        let wf_run: pb::WfRun = self.read(&Read::WfRun(run_id(id)));
        wf_run.thread_runs.iter().any(|thread| thread.interrupt_trigger_id.is_some())
    }

    fn read<M: Message + Default>(&self, request: &Read) -> M {
        let mut fetched = BTreeMap::new();
        loop {
            match read(&self.replica.state, TENANT, request, &fetched, 0) {
                ReadOutcome::Done(response) => return M::decode(&*response.unwrap()).unwrap(),
                ReadOutcome::Fetch(keys) => fetched.extend(self.replica.read(keys)),
            }
        }
    }

    /// Returns all NodeRuns of a run.
    fn nodes(&mut self, id: &str) -> BTreeMap<NodeRunRef, NodeRecord> {
        self.replica.flush();
        let run_key = key::run(TENANT, &run_id(id));
        let is_own = |(key, _): &(&Vec<u8>, &Vec<u8>)| key.starts_with(&run_key[..run_key.len() - 1]);
        let own = self.replica.store.iter().filter(is_own).map(|(key, value)| (key.clone(), value.clone()));
        let store = normalize::split_records(&own.collect()).unwrap();
        let nodes = store.iter().filter(|(key, _)| key::is_node(key) && key::run_of(key).as_ref() == Some(&run_key));
        let node = |(_, value): (&Vec<u8>, &Vec<u8>)| {
            let record = record::decode_node(value).unwrap();
            let at = record.node_run.as_ref().unwrap().id.clone().unwrap();
            (NodeRunRef::new(at.thread_run_number, at.position), record)
        };
        nodes.map(node).collect()
    }

    /// Returns what a run has done: steps, variables and output of each thread. The numbers of threads are left out,
    /// because they depend on the order in which parallel tasks end.
    fn summary(&mut self, id: &str) -> (LhStatus, Vec<String>) {
        let wf_run: pb::WfRun = self.read(&Read::WfRun(run_id(id)));
        let nodes = self.nodes(id);
        let request = pb::ListVariablesRequest { wf_run_id: Some(run_id(id)), ..Default::default() };
        let variables: pb::VariableList = self.read(&Read::Variables(request));
        let describe = |thread: &pb::ThreadRun| {
            let steps = nodes.iter().filter(|(at, _)| at.thread == thread.number);
            let steps: Vec<_> = steps.map(|(_, it)| &it.node_run.as_ref().unwrap().node_name).collect();
            let values = variables.results.iter().map(|it| (it.id.as_ref().unwrap(), &it.value));
            let own = values.filter(|(id, _)| id.thread_run_number == thread.number);
            let own: Vec<_> = own.map(|(id, value)| (&id.name, value)).collect();
            format!("{} {:?} {steps:?} {own:?} {:?}", thread.thread_spec_name, thread.status(), thread.output)
        };
        let mut threads: Vec<String> = wf_run.thread_runs.iter().map(describe).collect();
        threads.sort();
        (wf_run.status(), threads)
    }
}

fn event_name(waiting: &pb::ExternalEventNodeRun) -> &str {
    &waiting.external_event_def_id.as_ref().unwrap().name
}

fn run_id(id: &str) -> pb::WfRunId {
    pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None }
}

/// Runs a workflow, then runs it again from every step. Returns how many steps were accepted and refused.
fn rerun_from_every_step(name: &str, spec: &str, refusal: &str) -> (usize, usize) {
    let mut world = World::new(spec);
    world.start("old");
    world.finish("old");
    let (expected, nodes) = (world.summary("old"), world.nodes("old"));
    let (mut accepted, mut refused) = (0, 0);
    for (step, node) in nodes.iter().filter(|(step, _)| step.position > 0) {
        let id = format!("new-{}-{}", step.thread, step.position);
        let name = format!("{name} from {step:?}: {spec}");
        match world.rerun("old", *step, &id, &[]) {
            Ok(_) => accepted += 1,
            Err(rejection) if !refusal.is_empty() && rejection.message.contains(refusal) => {
                refused += 1;
                continue;
            }
            Err(rejection) => panic!("{name}: {rejection:?}"),
        }
        world.finish(&id);
        assert_eq!(world.summary(&id), expected, "{name}");
        let began = arrival(*step, node);
        let executed = world.executed.remove(&id).unwrap_or_default();
        let repeated: Vec<_> =
            executed.iter().filter(|at| nodes.get(at).is_some_and(|it| arrival(**at, it) < began)).collect();
        assert!(repeated.is_empty(), "{name} repeats {repeated:?}");
        let children = |nodes: &BTreeMap<NodeRunRef, NodeRecord>| -> Vec<pb::WfRunId> {
            let earlier = nodes.iter().filter(|(at, it)| arrival(**at, it) < began);
            let child = |(_, it): (_, &NodeRecord)| match it.node_run.as_ref()?.node_type.as_ref()? {
                NodeType::RunChildWf(started) => started.child_wf_run_id.clone(),
                _ => None,
            };
            earlier.filter_map(child).collect()
        };
        assert_eq!(children(&world.nodes(&id)), children(&nodes), "{name} starts no earlier child again");
    }
    assert_eq!(world.summary("old"), expected, "{name}: the original stays as it is");
    assert_eq!(world.replica.problems(), Vec::<String>::new(), "{name}");
    (accepted, refused)
}

#[test]
fn reruns_end_like_the_original() {
    for (number, (spec, refusal)) in SPECS.iter().enumerate() {
        let (accepted, refused) = rerun_from_every_step(&format!("spec {number}"), spec, refusal);
        assert!(accepted > 0 && (refused > 0) != refusal.is_empty(), "spec {number}: {accepted}, {refused}");
    }
}

#[test]
fn reruns_of_generated_workflows_end_like_the_original() {
    let seeds = std::env::var("RERUN_SEEDS").map_or(crate::seeds::count(25), |text| text.parse().unwrap());
    let mut accepted = 0;
    for seed in 1..=seeds {
        let spec = generate(&mut NumberGenerator::new(seed));
        accepted += rerun_from_every_step(&format!("seed {seed}"), &spec, "").0;
    }
    assert!(accepted as u64 > seeds);
    println!("{seeds} workflows were run again from all {accepted} steps");
}

/// 03/E-755: a failed run continues with another value, and both runs name each other.
#[test]
fn a_rerun_begins_with_other_values() {
    let mut world = World::new("n:INT=int:1 : task grow in=$n set=n:@1-task -> task grow in=$n -> task broken -> exit");
    world.start("old");
    assert_eq!(world.finish("old").status(), LhStatus::Error);
    let step = NodeRunRef::new(0, 2);
    let refused = |world: &mut World, variables: &[(&str, Value)]| {
        world.rerun("old", step, "none", variables).unwrap_err().message
    };
    assert!(refused(&mut world, &[("n", Value::Str("x".to_owned()))]).contains("expected INT but got STR"));
    assert!(refused(&mut world, &[("m", Value::Int(1))]).contains("has no variable m. It has n."));
    let wf_run = world.rerun("old", step, "new", &[("n", Value::Int(50))]).unwrap();
    assert_eq!((wf_run.status(), wf_run.thread_runs[0].current_node_position), (LhStatus::Running, 2));
    world.finish("new");
    let nodes = world.nodes("new");
    let task_run = nodes[&step].task_run.as_ref().unwrap();
    assert_eq!(task_run.input_variables[0].value, Some(language::literal("int:50")));
    assert_eq!(world.executed["new"], [step, NodeRunRef::new(0, 3)]);
    let old: admin::WfRunHistory = world.read(&Read::History(run_id("old")));
    assert_eq!(old.reruns, [run_id("new")]);
    let new: admin::WfRunHistory = world.read(&Read::History(run_id("new")));
    let origin = new.origin.unwrap();
    assert_eq!((origin.wf_run_id, origin.node_name.as_str()), (Some(run_id("old")), "2-task"));
    assert_eq!((new.corrections[0].name.as_str(), new.corrections[0].principal.as_str()), ("n", "ann"));
    world.rerun("old", step, "second", &[]).unwrap();
    let second: admin::WfRunHistory = world.read(&Read::History(run_id("second")));
    assert_eq!(second.reruns, [], "the first rerun belongs to the old run only");
}

/// 03/E-755: a name stands for the latest NodeRun that has it, which is the last round of a loop.
#[test]
fn a_step_can_be_named() {
    let mut world = World::new(SPECS[1].0);
    world.start("old");
    world.finish("old");
    let rounds = world.nodes("old").into_iter().filter(|(_, it)| it.node_run.as_ref().unwrap().node_name == "1-task");
    let rounds: Vec<NodeRunRef> = rounds.map(|(at, _)| at).collect();
    assert!(rounds.len() > 1, "the loop has several rounds");
    let wf_run = world.rerun_by_name("old", "1-task", "new").unwrap();
    assert_eq!(wf_run.thread_runs[0].current_node_position, rounds.last().unwrap().position);
    world.finish("new");
    assert_eq!(world.summary("new"), world.summary("old"));
    let refused = world.rerun_by_name("old", "task", "none").unwrap_err();
    assert!(refused.message.ends_with("It has no step task."), "{refused:?}");
}

/// 03/E-755: the attempt of a race's loser is with a worker of the old run, and nothing would ever end it in the new one.
#[test]
fn a_rerun_does_not_wait_for_the_loser_of_a_race() {
    let mut world = World::new(
        "n:INT : start slow -> start quick -> wait @1-start @2-start strategy=FIRST -> exit \
         | slow : task grow in=int:1 -> exit | quick : task is_small in=int:1 -> exit",
    );
    world.start("old");
    let claim = internal::ClaimTask { task_def_name: "grow".to_owned(), poll_id: 1, ..Default::default() };
    assert_eq!(world.apply(Kind::ClaimTask(claim)).tasks.len(), 1);
    assert!(world.execute_task());
    let refusal = world.rerun_by_name("old", "4-exit", "new").unwrap_err();
    assert!(refusal.message.contains("Its task grow is running"), "03/E-7040: {refusal:?}");
    world.replica.machine_version = 22;
    assert_eq!(world.rerun_by_name("old", "4-exit", "new").unwrap().status(), LhStatus::Completed);
}

/// 03/E-757: each step shows the values that its thread had on arrival, and where other threads were.
#[test]
fn a_run_can_be_seen_as_it_was() {
    let mut world = World::new(
        "n:INT=int:1 : start child -> task grow in=$n set=n:@2-task -> task grow in=$n set=n:@3-task -> wait @1-start \
         -> exit return=$n | child : event paid -> exit",
    );
    world.start("old");
    world.finish("old");
    let value_at = |position| {
        let request = pb::NodeRunId { wf_run_id: Some(run_id("old")), thread_run_number: 0, position };
        let moment: admin::WfRunMoment = world.read(&Read::Moment(request));
        let places: Vec<(i32, String)> =
            moment.places.into_iter().map(|place| (place.thread_run_number, place.node_name)).collect();
        assert!(moment.unknown_variables.is_empty());
        (moment.variables[0].value.clone().unwrap().value, places)
    };
    let places = |node: &str| vec![(0, node.to_owned()), (1, "1-event".to_owned())];
    let (first, second, third) = (value_at(2), value_at(3), value_at(4));
    assert_eq!(first, (Some(Value::Int(1)), places("2-task")));
    assert_eq!(second.1, places("3-task"));
    assert!(first.0 != second.0 && second.0 != third.0, "{second:?} {third:?}");
}

/// 03/E-756: a run of an older server has no history, so variables that have changed later must be given.
#[test]
fn unknown_values_must_be_given() {
    let mut world =
        World::new("n:INT=int:1 : task grow in=$n set=n:@1-task -> task grow in=$n set=n:@2-task -> exit return=$n");
    let current = std::mem::replace(&mut world.replica.machine_version, 7);
    world.start("old");
    world.finish("old");
    world.replica.machine_version = current;
    let step = NodeRunRef::new(0, 2);
    let refused = world.rerun("old", step, "new", &[]).unwrap_err();
    assert!(refused.message.ends_with("Its variables have changed since then. Give values for: n."), "{refused:?}");
    world.rerun("old", step, "new", &[("n", Value::Int(3))]).unwrap();
    assert_eq!(world.finish("new").thread_runs[0].output, Some(language::literal("int:7")));
}
