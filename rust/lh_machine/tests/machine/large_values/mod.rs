//! Tests that each large value of a run is stored once, and that nothing else depends on it (01/SIZ-6).

mod growth;

use std::collections::BTreeMap;

use lh_machine::{
    Command, Effects, Read, ReadOutcome,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, variable_value::Value},
    read,
    run::encoding::large_values::LARGE_VALUE_BYTES,
};
use prost::Message;

use crate::{
    properties::{
        moves::move_with_records_of,
        replica::{Replica, TENANT, difference_of_versions},
    },
    scripted::language,
};

const BYTES: usize = 3 * LARGE_VALUE_BYTES;
/// The last machine version that stores a copy of a value in each record.
const BEFORE_LARGE_VALUES: u32 = 7;

struct World {
    replica: Replica,
    sequence: u64,
    now_ms: i64,
}

impl World {
    /// Creates a machine with one WfSpec, and starts a run whose variable `text` is large.
    fn start(nodes: &str, machine_version: Option<u32>) -> Self {
        let mut world = Self { replica: Replica::new(), sequence: 0, now_ms: 1_000 };
        world.replica.machine_version = machine_version.unwrap_or(world.replica.machine_version);
        for words in [["work"].as_slice(), &["read", "text:STR"], &["copy", "text:STR", "returns=STR"]] {
            let key = key::meta(MetaKind::TaskDef, TENANT, words[0], &[]);
            world.define(key, language::task_def(words).encode_to_vec());
        }
        let key = key::meta(MetaKind::ExternalEventDef, TENANT, "letter", &[]);
        world.define(key, language::event_def(&["letter", "STR"]).encode_to_vec());
        let wf_spec = language::wf_spec("large", "text:STR copy:STR ~retention=60", nodes);
        world.define(key::meta(MetaKind::WfSpec, TENANT, "large", &[0, 0]), wf_spec.encode_to_vec());
        let request = pb::RunWfRequest {
            id: Some("r".to_owned()),
            wf_spec_name: "large".to_owned(),
            variables: BTreeMap::from([("text".to_owned(), text('x'))]),
            ..Default::default()
        };
        let run_wf = internal::RunWf { request: Some(request), ..Default::default() };
        world.apply(Kind::RunWf(run_wf));
        world
    }

    fn define(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.sequence += 1;
        let writes = vec![meta_write::Write { key, value: Some(value) }];
        self.apply(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: self.sequence, writes }));
    }

    fn apply(&mut self, kind: Kind) -> Effects {
        self.now_ms += 1;
        self.replica.apply(self.now_ms, &Command { tenant: TENANT.to_owned(), kind: Some(kind) })
    }

    /// Completes the next task of this kind, and returns its inputs.
    fn complete(&mut self, task_def: &str, output: Option<pb::VariableValue>) -> Vec<pb::VarNameAndVal> {
        let claim = internal::ClaimTask { task_def_name: task_def.to_owned(), poll_id: 1, ..Default::default() };
        let claimed = self.apply(Kind::ClaimTask(claim));
        let task = claimed.tasks[0].task.clone();
        self.apply(Kind::ReportTask(pb::ReportTaskRun {
            task_run_id: task.task_run_id,
            attempt_number: task.attempt_number,
            status: pb::TaskStatus::TaskSuccess as i32,
            result: output.map(pb::report_task_run::Result::Output),
            ..Default::default()
        }));
        task.variables
    }

    /// Posts an event with a large value, which nothing claims and which expires after a second.
    fn post_brief(&mut self, letter: char) -> Effects {
        self.post(&letter.to_string(), text(letter))
    }

    /// Does the same with any content.
    fn post(&mut self, guid: &str, content: pb::VariableValue) -> Effects {
        let key = key::meta(MetaKind::ExternalEventDef, TENANT, "brief", &[]);
        self.define(key, language::event_def(&["brief", "STR", "retention=1"]).encode_to_vec());
        self.apply(Kind::PutExternalEvent(pb::PutExternalEventRequest {
            wf_run_id: Some(id()),
            external_event_def_id: Some(pb::ExternalEventDefId { name: "brief".to_owned() }),
            guid: Some(guid.to_owned()),
            content: Some(content),
            ..Default::default()
        }))
    }

    /// Flushes. Returns the size of what was written, in bytes.
    fn flush(&mut self) -> usize {
        self.replica.flush().values().flatten().map(Vec::len).sum()
    }

    fn flush_all(&mut self) {
        self.flush();
    }

    /// Drops the run from memory, so that the next command reads it from the store.
    fn evict(&mut self) {
        self.flush();
        self.replica.state.evict(0);
        assert_eq!(self.replica.state.resident_runs(), 0);
    }

    /// Returns the number of large values in the store.
    fn large_values(&self) -> usize {
        self.replica.store.keys().filter(|key| key::parse_large_value(key).is_some()).count()
    }

    fn response(&self, request: &Read) -> Vec<u8> {
        let mut fetched = BTreeMap::new();
        loop {
            match read(&self.replica.state, TENANT, request, &fetched, 0) {
                ReadOutcome::Done(response) => return response.unwrap(),
                ReadOutcome::Fetch(keys) => fetched.extend(self.replica.read(keys)),
            }
        }
    }
}

fn id() -> pb::WfRunId {
    pb::WfRunId { id: "r".to_owned(), parent_wf_run_id: None }
}

fn text(letter: char) -> pb::VariableValue {
    pb::VariableValue { value: Some(Value::Str(letter.to_string().repeat(BYTES))), type_notes: Vec::new() }
}

/// Tasks that read the value, return it and write it to another variable; an event and a child with the same value.
const READERS: &str = "task read in=$text -> task copy in=$text set=copy:@2-task -> event letter set=copy:@3-event -> throw \
                       done $text -> start child INPUT=$copy -> wait @5-start -> task read in=$copy -> exit return=$text | \
                       child INPUT:STR : task read in=$INPUT -> exit return=$INPUT";

/// Executes the run of `READERS`; `between` is called after each command.
fn execute_readers(world: &mut World, between: impl Fn(&mut World)) {
    for (task_def, output) in [("read", None), ("copy", Some(text('x')))] {
        assert_eq!(world.complete(task_def, output)[0].value, Some(text('x')));
        between(world);
    }
    let event = pb::PutExternalEventRequest {
        wf_run_id: Some(id()),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "letter".to_owned() }),
        guid: Some("g".to_owned()),
        content: Some(text('x')),
        ..Default::default()
    };
    world.apply(Kind::PutExternalEvent(event));
    for _ in 0..2 {
        between(world);
        assert_eq!(world.complete("read", None)[0].value, Some(text('x')));
    }
    between(world);
    let wf_run = pb::WfRun::decode(&*world.response(&Read::WfRun(id()))).unwrap();
    assert_eq!(wf_run.status(), pb::LhStatus::Completed, "{wf_run:?}");
    assert_eq!(wf_run.thread_runs[0].output, Some(text('x')));
}

#[test]
fn a_value_is_stored_once() {
    let mut world = World::start(READERS, None);
    let mut written = world.flush();
    assert!((BYTES..BYTES + 10_000).contains(&written), "{written}");
    execute_readers(&mut world, |world| {
        let written = world.flush();
        assert!(written < 20_000, "{written}");
    });
    written = world.flush();
    assert_eq!((world.large_values(), written < 20_000), (1, true));
    assert_eq!(world.replica.problems(), Vec::<String>::new(), "I18");
}

/// 03/E-962: the result does not depend on flushes, restarts and evictions, nor on the machine version.
#[test]
fn stores_with_shared_values_have_the_same_content() {
    let mut worlds: Vec<World> = Vec::new();
    let never: fn(&mut World) = |_| {};
    let between = [never, World::flush_all, World::evict, |world| {
        world.flush();
        world.replica.restart();
    }];
    for (between, version) in
        between.into_iter().zip([None, None, None, None]).chain([(never, Some(BEFORE_LARGE_VALUES))])
    {
        let mut world = World::start(READERS, version);
        execute_readers(&mut world, between);
        world.flush();
        worlds.push(world);
    }
    let old = worlds.pop().unwrap();
    assert_eq!(old.large_values(), 0, "older servers can read it");
    for (number, world) in worlds.iter().enumerate() {
        let different = difference_of_versions(&world.replica, &old.replica);
        // The applied record has the version.
        assert_eq!(different, ["S"], "world {number}");
    }
}

#[test]
fn all_values_are_readable_from_the_store() {
    let mut world = World::start(READERS, None);
    execute_readers(&mut world, World::flush_all);
    world.replica.restart();
    let tasks = pb::ListTaskRunsRequest { wf_run_id: Some(id()), ..Default::default() };
    let tasks = pb::TaskRunList::decode(&*world.response(&Read::TaskRuns(tasks))).unwrap().results;
    assert_eq!(tasks.len(), 4);
    assert!(tasks.iter().all(|task_run| task_run.input_variables[0].value == Some(text('x'))));
    let variables = pb::ListVariablesRequest { wf_run_id: Some(id()), ..Default::default() };
    let variables = pb::VariableList::decode(&*world.response(&Read::Variables(variables))).unwrap().results;
    assert!(variables.len() == 3 && variables.iter().all(|variable| variable.value == Some(text('x'))));
}

/// A value to which nothing refers any more is deleted with the next flush: that of an event which nothing has claimed.
#[test]
fn values_without_references_are_deleted() {
    let mut world = World::start("task work -> exit", None);
    let due_ms = world.post_brief('y').timers[0].due_ms;
    world.flush();
    assert_eq!(world.large_values(), 2);
    world.now_ms = due_ms;
    world.apply(Kind::FireTimer(internal::FireTimer {
        wf_run_id: Some(id()),
        due_ms,
        was_missed: false,
        ..Default::default()
    }));
    world.flush();
    assert_eq!(world.large_values(), 1);
    assert_eq!(world.replica.problems(), Vec::<String>::new(), "I18");
}

/// The history of a run needs the values that its variables had, each once.
#[test]
fn replaced_values_are_stored_once() {
    let mut world = World::start(&("task work add=text:str:more -> ".repeat(5) + "exit"), None);
    for values in 1..5 {
        world.flush();
        assert_eq!(world.large_values(), values);
        world.complete("work", None);
    }
    assert_eq!(world.replica.problems(), Vec::<String>::new(), "I18");
}

/// 03/E-943: a deletion removes the large values, too, by a command and after the retention period.
#[test]
fn deleted_runs_leave_no_values() {
    for is_evicted in [false, true] {
        let mut world = World::start(READERS, None);
        execute_readers(&mut world, World::flush_all);
        if is_evicted {
            world.evict();
        }
        assert_eq!(world.large_values(), 1);
        world.apply(Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: Some(id()) }));
        world.flush();
        let left = world.replica.store.keys().filter(|key| key[0] == key::TABLE_TREE).count();
        assert_eq!(left, 0);
    }
}

/// A verification of the store reports large values without a run, and records that lack one.
#[test]
fn verification_finds_lost_values() {
    let mut world = World::start(READERS, None);
    world.flush();
    let value_key = world.replica.store.keys().find(|key| key::parse_large_value(key).is_some()).cloned().unwrap();
    let value = world.replica.store.remove(&value_key).unwrap();
    let problems = world.replica.problems();
    assert!(problems.iter().any(|problem| problem.contains("a large value of the record is missing")), "{problems:?}");
    let mut world = World::start(READERS, None);
    world.flush();
    let run_key = key::run_of(&value_key).unwrap();
    world.replica.store.insert(key::large_value(&run_key, 9), value);
    let problems = world.replica.problems();
    assert!(problems.iter().any(|problem| problem.contains("large value of the run")), "{problems:?}");
}

/// A replica that flushes often has given numbers to values that another one has never stored.
#[test]
fn a_move_leaves_no_values_on_any_replica() {
    let world = |between: fn(&mut World)| {
        let mut world = World::start("task work -> exit", None);
        let due_ms = world.post_brief('y').timers[0].due_ms;
        between(&mut world);
        world.now_ms = due_ms;
        world.apply(Kind::FireTimer(internal::FireTimer {
            wf_run_id: Some(id()),
            due_ms,
            was_missed: false,
            ..Default::default()
        }));
        between(&mut world);
        world.post_brief('z');
        world.flush();
        world
    };
    let habits: [fn(&mut World); 2] = [|_| {}, World::evict];
    for (of_leader, of_follower) in [(habits[0], habits[1]), (habits[1], habits[0])] {
        let (leader, World { mut replica, sequence, now_ms }) = (world(of_leader), world(of_follower));
        assert!(!leader.replica.store.keys().eq(replica.store.keys()));
        move_with_records_of(&leader.replica.store, &mut replica, sequence, now_ms);
    }
}
