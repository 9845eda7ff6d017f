//! Checks that a machine that evicts every run after every command behaves exactly like one that keeps them all: same
//! effects, same store (reliability I16: state is a pure function of the log; 03/E-962).

use std::collections::BTreeMap;

use lh_machine::{
    Command, Effects, Read, ReadOutcome, Rejection,
    internal::{self, command::Kind, meta_write, user_task_command::Request},
    key::{self, MetaKind},
    pb, read,
};
use prost::Message;
use replica::{Replica, TENANT, difference, difference_of_versions};

use crate::{properties::replica, scripted::language};

const SPECS: [&str; 17] = [
    "spec one n:INT : task work retries=2 backoff=50,2,400 timeout=1 set=n:int:5 -> exit return=$n",
    "spec two n:INT : task work retries=1 -> sleep int:1 -> task other in=$n timeout=2 -> exit",
    "spec three n:INT : nop set=n:int:1 -> task other in=$n set=n:@2-task -> task work -> exit return=$n",
    "spec four n:INT : sleep_at $n -> exit fail=too-late",
    "spec five n:INT : start child m=$n -> start child -> task work on=any>rescue set=n:int:7 -> wait @1-start @2-start \
     on=error>rescue -> exit | child m:INT=int:1 : task work retries=1 -> sleep_at $n -> exit | rescue INPUT:INT : task \
     other in=$n set=n:int:2 -> exit",
    "spec six n:INT : start child -> start child -> wait @1-start @2-start strategy=FIRST each=any>rescue -> task work \
     -> exit | child : task work set=n:int:3 -> task other in=$n -> exit | rescue : task other in=$n -> exit fail=worse",
    "spec seven n:INT l:JSON_ARR=json:[1,2,3] : start_many child over=$l -> wait list=@1-start_many strategy=ANY -> \
     task work -> exit | child INPUT:INT : task work on=any>rescue -> exit | rescue : until $n EQUALS int:4 -> exit",
    "spec nine n:INT ~retention=2 : task work on=any>forever -> exit | forever : nop -> loop",
    "spec ten +n:INT : run_child eleven m=int:1 -> run_child eleven id=str:second -> task work -> wait_child \
     @1-run_child on=any>rescue -> wait_child @2-run_child -> until $n EQUALS int:9 -> exit | rescue : exit",
    "spec eleven m:INT ^n:INT : task other in=$n add=n:int:1 -> sleep int:1 -> task work on=error>rescue set=n:int:9 -> \
     exit return=$n | rescue : exit",
    "spec twelve n:INT l:JSON_ARR=json:[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,\
     30,31,32,33,34,35,36,37,38,39,40] : start_many now over=$l -> start_many child over=$l -> task work -> exit | child \
     INPUT:INT : until $n EQUALS int:4 -> exit | now ~keep=1 INPUT:INT : nop set=n:$INPUT -> exit",
    "spec fourteen n:INT ~interrupt=stop>handle : event paid timeout=int:1 on=any>rescue set=n:@1-event -> throw done $n -> \
     start child -> task work -> event paid -> throw done -> wait @3-start each=any>rescue -> exit | child \
     ~interrupt=stop>handle : task other in=$n retries=1 -> event brief -> exit | handle INPUT:INT : task other \
     in=$INPUT set=n:$INPUT -> event paid timeout=int:2 -> exit | rescue : throw done str:saved -> exit",
    "spec thirteen n:INT : event brief -> event paid -> throw done -> run_child fourteen n=int:1 id=str:second -> exit",
    "spec eight n:INT : start child -> until $n EQUALS int:4 -> exit | child : task work set=n:int:4 -> sleep int:1 -> exit",
    "spec fifteen n:INT : user form user=str:ada arrival=int:0/task,work arrival=int:1/reassign,user=str:bob \
     assigned=int:1/task,other,$n set=n:int:3 on=any>again -> task work -> exit | again : user form group=str:g \
     assigned=int:0/cancel -> exit",
    "spec seventeen n:INT ~retention=3 l:JSON_ARR=json:[1,2,3,4,5,6,7,8,9,10,11,12] : start_many child over=$l -> throw \
     done $n -> task work -> throw done -> exit | child INPUT:INT : throw done $INPUT -> throw sent -> throw done -> throw \
     sent -> throw done -> throw done -> exit",
    "spec sixteen n:INT : start child -> user form user=str:ada cancel_as=str:denied arrival=int:0/task,work -> exit | \
     child : user form group=str:g arrival=int:1/cancel -> exit",
];

/// Names of the WfSpecs to run, some more often than others; `absent` does not exist.
const NAMES: [&str; 18] = [
    "one",
    "two",
    "three",
    "four",
    "five",
    "six",
    "seven",
    "eight",
    "nine",
    "ten",
    "twelve",
    "fourteen",
    "fourteen",
    "thirteen",
    "fifteen",
    "sixteen",
    "seventeen",
    "absent",
];

/// Random number generator with the same results on every platform (xorshift64*).
pub struct NumberGenerator(u64);

impl NumberGenerator {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) % limit
    }
}

/// Returns the response that a client gets for a read.
fn read_response(replica: &Replica, request: &Read) -> Result<Vec<u8>, Rejection> {
    let mut fetched = BTreeMap::new();
    loop {
        match read(&replica.state, TENANT, request, &fetched, 0) {
            ReadOutcome::Done(answer) => return answer,
            ReadOutcome::Fetch(keys) => fetched.extend(replica.read(keys)),
        }
    }
}

/// Generates commands that make sense after the previous ones.
#[derive(Default)]
struct CommandGenerator {
    runs: u64,
    claimed: Vec<(pb::TaskRunId, i32)>,
    timers: Vec<(i64, pb::WfRunId)>,
    sequence: u64,
}

impl CommandGenerator {
    fn next(&mut self, numbers: &mut NumberGenerator, now_ms: i64) -> Kind {
        match numbers.below(17) {
            14..=15 => self.post(numbers),
            10 if self.runs > 0 => self.intervene(numbers),
            11..=12 if self.runs > 0 => self.do_user_task(numbers),
            13 if !self.claimed.is_empty() => {
                let at = numbers.below(self.claimed.len() as u64) as usize;
                let (id, task_attempt) = self.claimed[at].clone();
                let value = Some(language::literal("int:1"));
                Kind::PutCheckpoint(pb::PutCheckpointRequest {
                    task_run_id: Some(id),
                    task_attempt,
                    value,
                    ..Default::default()
                })
            }
            0..=2 => {
                self.runs += 1;
                let mut request = pb::RunWfRequest {
                    id: Some(format!("run-{}", numbers.below(self.runs) + numbers.below(2))),
                    wf_spec_name: NAMES[numbers.below(18) as usize].to_owned(),
                    ..Default::default()
                };
                let value = pb::VariableValue {
                    value: Some(pb::variable_value::Value::Int(now_ms + 100)),
                    type_notes: Vec::new(),
                };
                request.variables.insert("n".to_owned(), value);
                Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() })
            }
            3..=5 => Kind::ClaimTask(internal::ClaimTask {
                task_def_name: ["work", "other"][numbers.below(2) as usize].to_owned(),
                poll_id: numbers.below(1000),
                ..Default::default()
            }),
            6..=7 if !self.claimed.is_empty() => {
                let at = numbers.below(self.claimed.len() as u64) as usize;
                let (id, attempt) = self.claimed[at].clone();
                // Half of the reports are repeated, as by a worker that got no response.
                if numbers.below(2) == 0 {
                    self.claimed.swap_remove(at);
                }
                Kind::ReportTask(pb::ReportTaskRun {
                    task_run_id: Some(id),
                    attempt_number: attempt,
                    status: [2, 3, 4, 5, 8][numbers.below(5) as usize],
                    ..Default::default()
                })
            }
            8 if !self.claimed.is_empty() => {
                let at = numbers.below(self.claimed.len() as u64) as usize;
                let (id, attempt_number) = self.claimed[at].clone();
                Kind::UnclaimTask(internal::UnclaimTask { task_run_id: Some(id), attempt_number })
            }
            _ if !self.timers.is_empty() => {
                let at = numbers.below(self.timers.len() as u64) as usize;
                let (due_ms, wf_run_id) = self.timers[at].clone();
                if due_ms <= now_ms {
                    self.timers.swap_remove(at);
                }
                Kind::FireTimer(internal::FireTimer {
                    wf_run_id: Some(wf_run_id),
                    due_ms,
                    was_missed: false,
                    ..Default::default()
                })
            }
            _ => self.define(key::meta(MetaKind::TaskDef, TENANT, "spare", &[]), b"".to_vec()),
        }
    }

    /// Posts an event to a run that exists or may be started later.
    fn post(&mut self, numbers: &mut NumberGenerator) -> Kind {
        let root = pb::WfRunId { id: format!("run-{}", numbers.below(self.runs + 2)), parent_wf_run_id: None };
        let id = match numbers.below(4) {
            0 => pb::WfRunId { id: "second".to_owned(), parent_wf_run_id: Some(Box::new(root)) },
            _ => root,
        };
        let definition = ["paid", "paid", "brief", "stop"][numbers.below(4) as usize];
        let directed = numbers.below(4) == 0;
        Kind::PutExternalEvent(pb::PutExternalEventRequest {
            wf_run_id: Some(id),
            external_event_def_id: Some(pb::ExternalEventDefId { name: definition.to_owned() }),
            guid: Some(format!("guid-{}", numbers.below(8))),
            content: Some(language::literal(["int:1", "int:2", "null"][numbers.below(3) as usize])),
            thread_run_number: directed.then(|| numbers.below(3) as i32),
            node_run_position: None,
        })
    }

    /// Returns a command of an operator for a run.
    fn intervene(&mut self, numbers: &mut NumberGenerator) -> Kind {
        let root = pb::WfRunId { id: format!("run-{}", numbers.below(self.runs)), parent_wf_run_id: None };
        let id = Some(match numbers.below(3) {
            0 => pb::WfRunId { id: "second".to_owned(), parent_wf_run_id: Some(Box::new(root)) },
            _ => root,
        });
        let thread_run_number = numbers.below(4) as i32;
        match numbers.below(8) {
            0 | 1 => Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: id, thread_run_number }),
            2 | 3 => Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id: id, thread_run_number }),
            4 | 5 => Kind::RescueThreadRun(pb::RescueThreadRunRequest {
                wf_run_id: id,
                thread_run_number,
                skip_current_node: numbers.below(2) == 0,
                ..Default::default()
            }),
            6 => Kind::CancelWfRun(internal::CancelWfRun { wf_run_id: id, ..Default::default() }),
            _ => Kind::DeleteWfRun(pb::DeleteWfRunRequest { id }),
        }
    }

    /// Returns a command of a user for a user task.
    fn do_user_task(&mut self, numbers: &mut NumberGenerator) -> Kind {
        let wf_run_id = Some(pb::WfRunId { id: format!("run-{}", numbers.below(self.runs)), parent_wf_run_id: None });
        let user_task_guid = format!("{}-{}", numbers.below(2), numbers.below(3));
        let user_task_run_id = Some(pb::UserTaskRunId { wf_run_id, user_task_guid });
        let user_id = ["ada", "bob"][numbers.below(2) as usize].to_owned();
        let results = BTreeMap::from([("ok".to_owned(), language::literal("bool:true"))]);
        let request = match numbers.below(6) {
            0 | 1 => Request::Assign(pb::AssignUserTaskRunRequest {
                user_task_run_id,
                override_claim: numbers.below(2) == 0,
                user_group: None,
                user_id: Some(user_id),
            }),
            2 => Request::Complete(pb::CompleteUserTaskRunRequest { user_task_run_id, results, user_id }),
            3 => Request::Save(pb::SaveUserTaskRunProgressRequest { user_task_run_id, results, user_id, policy: 1 }),
            4 => Request::Cancel(pb::CancelUserTaskRunRequest { user_task_run_id }),
            _ => {
                let comment = "why".to_owned();
                Request::PutComment(pb::PutUserTaskRunCommentRequest { user_task_run_id, user_id, comment })
            }
        };
        Kind::UserTask(internal::UserTaskCommand { request: Some(request), ..Default::default() })
    }

    fn define(&mut self, key: Vec<u8>, value: Vec<u8>) -> Kind {
        self.sequence += 1;
        let writes = vec![meta_write::Write { key, value: Some(value) }];
        Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: self.sequence, writes })
    }

    fn record(&mut self, effects: &Effects) {
        for dispatch in &effects.tasks {
            self.claimed.push((dispatch.task.task_run_id.clone().unwrap(), dispatch.task.attempt_number));
        }
        // Disarmed timers fire too: they must have no effect.
        self.timers.extend(effects.timers.iter().map(|timer| (timer.due_ms, timer.wf_run_id.clone())));
    }
}

fn definitions(generator: &mut CommandGenerator) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for words in [["work"].as_slice(), &["other", "n:INT"]] {
        let key = key::meta(MetaKind::TaskDef, TENANT, words[0], &[]);
        kinds.push(generator.define(key, language::task_def(words).encode_to_vec()));
    }
    for words in [["paid", "INT"].as_slice(), &["brief", "retention=1"], &["stop", "INT", "retention=3"]] {
        let key = key::meta(MetaKind::ExternalEventDef, TENANT, words[0], &[]);
        kinds.push(generator.define(key, language::event_def(words).encode_to_vec()));
    }
    let field = pb::UserTaskField {
        name: "ok".to_owned(),
        r#type: pb::VariableType::Bool as i32,
        required: true,
        ..Default::default()
    };
    let form = pb::UserTaskDef { name: "form".to_owned(), fields: vec![field], ..Default::default() };
    kinds.push(generator.define(key::meta(MetaKind::UserTaskDef, TENANT, "form", &[0]), form.encode_to_vec()));
    for line in SPECS {
        let (head, body) = line.split_once(" : ").unwrap();
        let mut words = head.splitn(3, ' ').skip(1);
        let name = words.next().unwrap();
        let wf_spec = language::wf_spec(name, words.next().unwrap_or(""), body);
        kinds.push(generator.define(key::meta(MetaKind::WfSpec, TENANT, name, &[0, 0]), wf_spec.encode_to_vec()));
    }
    kinds
}

/// Number of commands per seed.
const STEPS: u64 = 400;

/// The last machine version that writes complete records only.
const BEFORE_SHORT_RECORDS: u32 = 5;

/// The last machine version that executes these commands with the same effects as that one.
const BEFORE_WITHDRAWALS: u32 = 8;

/// Returns whether the store has a record that older servers cannot read.
fn has_short(replica: &Replica) -> bool {
    replica.store.values().any(|value| value.first() == Some(&key::FORMAT_SHORT))
}

/// Compares the machines for one seed. Returns how often runs were packed.
fn run_seed(seed: u64) -> u64 {
    let mut numbers = NumberGenerator(seed * 2 + 1);
    let (mut caching, mut evicting, mut restarting) = (Replica::new(), Replica::new(), Replica::new());
    let (mut packing, mut packed) = (Replica::new(), 0);
    // Simulates a cluster that has an older server during the first half of the steps.
    let mut upgraded = Replica::new();
    upgraded.machine_version = BEFORE_SHORT_RECORDS;
    let mut generator = CommandGenerator::default();
    let mut kinds = definitions(&mut generator);
    kinds.reverse();
    let (mut now_ms, current) = (1_000, caching.machine_version);
    for step in 0..STEPS {
        for replica in [&mut caching, &mut evicting, &mut restarting, &mut packing] {
            replica.machine_version = if step < STEPS / 2 { BEFORE_WITHDRAWALS } else { current };
        }
        now_ms += numbers.below(60) as i64;
        let kind = kinds.pop().unwrap_or_else(|| generator.next(&mut numbers, now_ms));
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        let effects = caching.apply(now_ms, &command);
        if step == STEPS / 2 {
            upgraded.flush();
            assert!(!has_short(&upgraded), "seed {seed}: an older server could not read it");
            upgraded.machine_version = caching.machine_version;
        }
        for other in [&mut evicting, &mut restarting, &mut packing, &mut upgraded] {
            let same = other.apply(now_ms, &command);
            assert_eq!(format!("{effects:?}"), format!("{same:?}"), "seed {seed} step {step}: {command:?}");
        }
        generator.record(&effects);
        evicting.flush();
        evicting.state.evict(0);
        packed += u64::from(packing.state.pack(1));
        if numbers.below(40) == 0 {
            packing.flush();
        }
        if numbers.below(7) == 0 {
            restarting.flush();
            restarting.restart();
            upgraded.flush();
            upgraded.restart();
        }
    }
    upgraded.flush();
    caching.flush();
    restarting.flush();
    packing.flush();
    assert_eq!(difference(&caching, &packing), Vec::<String>::new(), "seed {seed}: packing changes what is stored");
    assert_eq!(
        difference(&caching, &evicting),
        Vec::<String>::new(),
        "seed {seed}: caching and evicting end differently"
    );
    assert_eq!(difference(&caching, &restarting), Vec::<String>::new(), "seed {seed}: restarts end differently");
    assert_eq!(
        difference_of_versions(&caching, &upgraded),
        Vec::<String>::new(),
        "seed {seed}: what short records leave out is lost"
    );
    assert_eq!(restarting.problems(), Vec::<String>::new(), "seed {seed}: I18");
    assert_eq!(upgraded.problems(), Vec::<String>::new(), "seed {seed}: I18, with records of both kinds");
    assert!(has_short(&caching), "seed {seed}: no record is short");
    let started = caching.store.keys().filter(|key| key[0] == key::TABLE_TREE).count();
    assert!(started > 20, "seed {seed}: the script ran workflows ({started})");
    packed
}

/// Checks that a flush set that is encoded in slices, with commands between them, equals the set at the time of its
/// start, and that reads between the slices return everything.
fn slice_seed(seed: u64) {
    let mut numbers = NumberGenerator(seed * 2 + 1);
    let (mut whole, mut sliced) = (Replica::new(), Replica::new());
    let mut generator = CommandGenerator::default();
    let mut kinds = definitions(&mut generator);
    kinds.reverse();
    let (mut now_ms, mut sets, mut in_between, mut drops) = (1_000, 0, 0, 0);
    let mut is_flushing = false;
    for step in 0..400 {
        now_ms += numbers.below(60) as i64;
        let kind = kinds.pop().unwrap_or_else(|| generator.next(&mut numbers, now_ms));
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        let effects = whole.apply(now_ms, &command);
        let same = sliced.apply(now_ms, &command);
        assert_eq!(format!("{effects:?}"), format!("{same:?}"), "seed {seed} step {step}: {command:?}");
        generator.record(&effects);
        in_between += u64::from(is_flushing);
        drops += u64::from(sliced.state.has_deferred_drops());
        sliced.state.drop_finished(numbers.below(3) as usize);
        sliced.state.pack(1 + numbers.below(30) as usize);
        if !is_flushing && numbers.below(5) == 0 {
            whole.flush();
            sliced.state.begin_flush();
            is_flushing = true;
        }
        let wf_run_id =
            Some(pb::WfRunId { id: format!("run-{}", numbers.below(generator.runs + 1)), ..Default::default() });
        let limit = Some(1_000);
        let node_runs = pb::ListNodeRunsRequest { wf_run_id: wf_run_id.clone(), limit, ..Default::default() };
        let thrown = pb::ListWorkflowEventsRequest { wf_run_id: wf_run_id.clone(), limit, ..Default::default() };
        let awaited = pb::AwaitWorkflowEventRequest { wf_run_id, ..Default::default() };
        for request in [Read::NodeRuns(node_runs), Read::WorkflowEvents(thrown), Read::AwaitedEvent(awaited)] {
            assert_eq!(
                read_response(&whole, &request),
                read_response(&sliced, &request),
                "seed {seed} step {step}: {request:?}"
            );
        }
        if is_flushing && sliced.flush_slice(numbers.below(3) as usize).is_some() {
            assert_eq!(difference(&whole, &sliced), Vec::<String>::new(), "seed {seed} step {step}");
            if numbers.below(2) == 0 {
                sliced.state.evict(0);
            }
            is_flushing = false;
            sets += 1;
        }
    }
    let before = sliced.state.resident_runs();
    while sliced.state.has_deferred_drops() {
        drops += 1;
        sliced.state.drop_finished(1);
    }
    assert!(
        sliced.state.resident_runs() <= before && drops > 3,
        "seed {seed}: {drops} times finished runs were left to drop"
    );
    assert!(sets > 10 && in_between > 50, "seed {seed}: {sets} sets, {in_between} commands in between");
}

#[test]
fn sliced_flushes_are_complete() {
    for seed in 0..5 {
        slice_seed(seed);
    }
}

#[test]
fn eviction_changes_nothing() {
    let seeds = crate::seeds::count(10);
    let packed: u64 = (0..seeds).map(run_seed).sum();
    assert!(packed > 4 * seeds, "{packed} times runs were packed");
}

/// The memory of a value counts from the command that writes it, not only after a flush has encoded it. Otherwise
/// thousands of changed runs would exceed the memory limit many times over.
#[test]
fn unflushed_values_count_as_memory() {
    const BYTES: usize = 100_000;
    let text = || {
        Some(pb::VariableValue {
            value: Some(pb::variable_value::Value::Str("x".repeat(BYTES))),
            type_notes: Vec::new(),
        })
    };
    let (mut replica, mut generator) = (Replica::new(), CommandGenerator::default());
    let task_def = language::task_def(&["copy", "text:STR"]).encode_to_vec();
    let wf_spec = language::wf_spec("long", "text:STR", "task copy in=$text -> exit").encode_to_vec();
    let request = pb::RunWfRequest {
        id: Some("run".to_owned()),
        wf_spec_name: "long".to_owned(),
        variables: text().map(|text| ("text".to_owned(), text)).into_iter().collect(),
        ..Default::default()
    };
    let mut apply = |kind| {
        let effects = replica.apply(1_000, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
        (replica.state.memory_bytes(), effects)
    };
    apply(generator.define(key::meta(MetaKind::TaskDef, TENANT, "copy", &[]), task_def));
    apply(generator.define(key::meta(MetaKind::WfSpec, TENANT, "long", &[0, 0]), wf_spec));
    let (started, _) = apply(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() }));
    assert!(started > 2 * BYTES, "its variable and the input of its task take {started} bytes");
    let claim = internal::ClaimTask { task_def_name: "copy".to_owned(), poll_id: 1, ..Default::default() };
    let (_, effects) = apply(Kind::ClaimTask(claim));
    let report = pb::ReportTaskRun {
        task_run_id: effects.tasks[0].task.task_run_id.clone(),
        result: text().map(pb::report_task_run::Result::Output),
        ..Default::default()
    };
    let (reported, _) = apply(Kind::ReportTask(report));
    assert!(reported > 3 * BYTES, "with its output they take {reported} bytes");
    replica.state.begin_flush();
    replica.state.continue_flush(usize::MAX).unwrap();
    let waiting = replica.state.memory_bytes();
    assert!(waiting > reported + BYTES, "the store does not have the value yet: {waiting}");
    replica.state.on_flushed();
    replica.state.evict(0);
    assert_eq!(replica.state.memory_bytes(), 0);
}
