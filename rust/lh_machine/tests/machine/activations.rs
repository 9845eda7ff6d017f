//! Tests the server's half of resumable workflows with the scripted worker, one rule at a time (03 section 14).
//! `control/activations` combines the rules at random.

mod lost_work;
mod single_effects;

use std::collections::BTreeMap;

use lh_machine::{
    Command, Effects, Read, ReadOutcome, Rejection, Reply,
    admin::{ActivationRequest, ActivationResult, operation_outcome::Kind as OutcomeKind},
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, LhStatus, variable_value::Value},
    queued_activations, read,
};
use lh_scripted::{
    Activation, RowCache, RowStyle, TaskInputs,
    definitions::{self, ACTIVATION_TASK, INPUT, TASK, to_value},
    early_activation, failure_report, success_report,
};
use prost::Message;

use crate::properties::{
    moves::move_with_records_of,
    replica::{Replica, TENANT, difference},
};

/// A machine with one run of a script.
struct ScriptWorld {
    replica: Replica,
    definitions: u64,
    now_ms: i64,
    /// Due time of the run's timer.
    timer_ms: Option<i64>,
    style: RowStyle,
    cache: RowCache,
    /// Called after each command.
    between: fn(&mut ScriptWorld),
}

fn id() -> pb::WfRunId {
    pb::WfRunId { id: "r".to_owned(), parent_wf_run_id: None }
}

fn inputs_of(task: &pb::ScheduledTask) -> TaskInputs {
    TaskInputs::of(task.task_def_id.as_ref(), &task.variables).unwrap()
}

/// Returns the result that the tests give a task: its place.
fn result_of(task: &pb::ScheduledTask) -> Value {
    Value::Str(inputs_of(task).place.to_string())
}

fn nested_arrays(depth: usize) -> pb::VariableValue {
    let enclose = |item, _| to_value(Value::Array(pb::Array { items: vec![item], ..Default::default() }));
    (0..depth).fold(pb::VariableValue::default(), enclose)
}

fn kinds_of(request: &ActivationRequest) -> Vec<OutcomeKind> {
    request.outcomes.iter().map(|outcome| outcome.kind()).collect()
}

impl ScriptWorld {
    /// Starts a run, and executes its first activation, if it needs one.
    fn start(script: &str) -> Self {
        Self::start_spec(&definitions::wf_spec("order", 0, script, ""))
    }

    fn start_spec(wf_spec: &pb::WfSpec) -> Self {
        let (replica, style, cache) = (Replica::new(), RowStyle::default(), RowCache::default());
        let mut world = Self { replica, definitions: 0, now_ms: 1_000, timer_ms: None, style, cache, between: |_| {} };
        for task_def in definitions::task_defs() {
            world.define(MetaKind::TaskDef, &task_def.id.as_ref().unwrap().name, &[], task_def.encode_to_vec());
        }
        world.define(MetaKind::WfSpec, "order", &[0, 0], wf_spec.encode_to_vec());
        let request = pb::RunWfRequest { id: Some(id().id), wf_spec_name: "order".to_owned(), ..Default::default() };
        world.command(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() })).unwrap();
        world.activate();
        world
    }

    fn define(&mut self, kind: MetaKind, name: &str, numbers: &[i32], value: Vec<u8>) {
        self.definitions += 1;
        let writes = vec![meta_write::Write { key: key::meta(kind, TENANT, name, numbers), value: Some(value) }];
        self.apply(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: self.definitions, writes }));
    }

    fn apply(&mut self, kind: Kind) -> Effects {
        self.now_ms += 1;
        let effects = self.replica.apply(self.now_ms, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
        for timer in &effects.timers {
            let other = self.timer_ms.filter(|due_ms| *due_ms != timer.due_ms);
            self.timer_ms = if timer.is_armed { Some(timer.due_ms) } else { other };
        }
        (self.between)(self);
        effects
    }

    /// Moves the clock, and fires the timers that are due on the way.
    fn advance(&mut self, seconds: i64) {
        let end_ms = self.now_ms + 1_000 * seconds;
        while let Some(due_ms) = self.timer_ms.take_if(|due_ms| *due_ms <= end_ms) {
            self.now_ms = self.now_ms.max(due_ms);
            self.apply(Kind::FireTimer(internal::FireTimer { wf_run_id: Some(id()), due_ms, ..Default::default() }));
        }
        self.now_ms = self.now_ms.max(end_ms);
    }

    fn command(&mut self, kind: Kind) -> Result<Reply, Rejection> {
        self.apply(kind).reply.unwrap()
    }

    fn read<M: Message + Default>(&self, request: &Read) -> Result<M, Rejection> {
        let mut fetched = BTreeMap::new();
        loop {
            match read(&self.replica.state, TENANT, request, &fetched, self.now_ms) {
                ReadOutcome::Done(response) => return Ok(M::decode(&*response?).unwrap()),
                ReadOutcome::Fetch(keys) => fetched.extend(self.replica.read(keys)),
            }
        }
    }

    fn claim(&mut self, task_def: &str) -> Option<pb::ScheduledTask> {
        let claim =
            internal::ClaimTask { task_def_name: task_def.to_owned(), takes_preview: true, ..Default::default() };
        // A claim returns nothing for an entry whose task was withdrawn.
        while self.replica.state.queue_length(TENANT, task_def) > 0 {
            if let Some(dispatch) = self.apply(Kind::ClaimTask(claim.clone())).tasks.pop() {
                return Some(dispatch.task);
            }
        }
        None
    }

    fn report(&mut self, report: pb::ReportTaskRun) {
        self.command(Kind::ReportTask(report)).unwrap();
    }

    fn succeed(&mut self, task: &pb::ScheduledTask) {
        self.report(success_report(task, result_of(task)));
    }

    /// Reports a task with its early activation.
    fn succeed_early(&mut self, task: &pb::ScheduledTask) {
        let early_activation = early_activation(task, result_of(task), self.style, &mut self.cache).unwrap();
        assert!(!early_activation.is_empty(), "the task has a preview");
        self.report(pb::ReportTaskRun { early_activation, ..success_report(task, result_of(task)) });
    }

    fn fail_next_task(&mut self) {
        // A task at an odd place has a retry.
        let task = self.claim(TASK).unwrap();
        self.report(failure_report(&task, false));
        if inputs_of(&task).place % 2 == 1 {
            let retry = self.claim(TASK).unwrap();
            self.report(failure_report(&retry, false));
        }
    }

    /// Executes a claimed activation, without reporting it.
    fn execute<'a>(&mut self, task: &'a pb::ScheduledTask) -> (Activation<'a>, ActivationResult) {
        let mut activation = Activation::of_task(task).unwrap().unwrap();
        while let Some(request) = activation.missing_rows() {
            activation.add_rows(self.read(&Read::Rows(request)).unwrap());
        }
        let result = activation.execute(self.style, &mut self.cache).unwrap();
        (activation, result)
    }

    fn finish_activation(&mut self, task: &pb::ScheduledTask) -> ActivationRequest {
        let (activation, result) = self.execute(task);
        self.report(activation.report(&result));
        activation.request
    }

    /// Executes the next activation, and returns its request; `None` if none is queued.
    fn activate(&mut self) -> Option<ActivationRequest> {
        let task = self.claim(ACTIVATION_TASK)?;
        Some(self.finish_activation(&task))
    }

    /// Completes all activations and tasks, and returns the trail of the run.
    fn finish(&mut self) -> String {
        loop {
            if self.activate().is_none() {
                let Some(task) = self.claim(TASK) else { break };
                self.succeed(&task);
            }
        }
        let wf_run: pb::WfRun = self.read(&Read::WfRun(id())).unwrap();
        let output = wf_run.thread_runs[0].output.clone().and_then(|output| output.value);
        let Some(Value::JsonArr(trail)) = output else { panic!("{wf_run:?}") };
        trail.replace(['"', '[', ']'], "")
    }

    fn status(&self) -> LhStatus {
        self.read::<pb::WfRun>(&Read::WfRun(id())).unwrap().status()
    }

    fn correct(&mut self, input: i64) {
        let (wf_run_id, name, value) = (Some(id()), INPUT.to_owned(), Some(to_value(Value::Int(input))));
        self.command(Kind::SetVariable(internal::SetVariable { wf_run_id, name, value, ..Default::default() }))
            .unwrap();
    }

    fn rescue(&mut self) -> Result<Reply, Rejection> {
        self.command(Kind::RescueThreadRun(pb::RescueThreadRunRequest { wf_run_id: Some(id()), ..Default::default() }))
    }

    fn restart(&mut self) {
        self.replica.flush();
        self.replica.restart();
    }
}

/// 03/E-1102, E-1103: there is one activation at a time, and what arrives meanwhile waits for the next.
#[test]
fn outcomes_arrive_once_and_in_their_order() {
    let mut world = ScriptWorld::start("gather( task | task | task )");
    let [first, second, third] = [(); 3].map(|()| world.claim(TASK).unwrap());
    world.succeed(&third);
    let activation = world.claim(ACTIVATION_TASK).unwrap();
    world.succeed(&second);
    world.succeed(&first);
    assert_eq!(world.claim(ACTIVATION_TASK), None);
    assert_eq!(world.finish_activation(&activation).outcomes.len(), 1);
    assert_eq!(world.activate().unwrap().outcomes.len(), 2);
    assert_eq!(world.finish(), "5,3,1");
}

/// 03/E-1105, E-1132
#[test]
fn shortcuts_need_no_worker() {
    let mut world = ScriptWorld::start("next next task");
    for _ in 0..2 {
        assert_eq!(world.claim(ACTIVATION_TASK), None);
        let task = world.claim(TASK).unwrap();
        world.succeed(&task);
    }
    let request = world.activate().unwrap();
    assert!(request.state.is_empty() && request.outcomes[0].follows_shortcuts, "{request:?}");
    assert_eq!(world.finish(), "0,1,2");
}

/// 03/E-1180, E-1181
#[test]
fn an_early_activation_is_taken_with_its_report() {
    let mut world = ScriptWorld::start("task task task");
    for _ in 0..3 {
        let task = world.claim(TASK).unwrap();
        world.succeed_early(&task);
        assert_eq!(world.claim(ACTIVATION_TASK), None);
    }
    assert_eq!(world.finish(), "0,1,2");
}

/// 03/E-1181: only the report takes effect if a correction, another outcome or time has passed the preview.
#[test]
fn an_overtaken_early_activation_is_dropped() {
    let overtakes: [fn(&mut ScriptWorld, &pb::ScheduledTask); 3] = [
        |world, _| world.correct(7),
        |world, other| {
            world.succeed(other);
            world.activate();
        },
        |world, _| world.now_ms += 6_000,
    ];
    for overtake in overtakes {
        let mut world = ScriptWorld::start("gather( task task | task )");
        let [task, other] = [(); 2].map(|()| world.claim(TASK).unwrap());
        overtake(&mut world, &other);
        world.succeed_early(&task);
        assert_eq!(world.claim(TASK), None);
        let activation = world.claim(ACTIVATION_TASK).unwrap();
        assert_eq!(activation.attempt_number, 0, "no attempt has failed");
        assert_eq!(kinds_of(&world.finish_activation(&activation)), [OutcomeKind::Finished]);
    }
}

/// 04/E-4900
#[test]
fn a_claim_can_name_its_entry() {
    let mut world = ScriptWorld::start("task task");
    let request =
        pb::RunWfRequest { id: Some("new".to_owned()), wf_spec_name: "order".to_owned(), ..Default::default() };
    assert_eq!(queued_activations(&world.replica.state, TENANT, TASK).count(), 0);
    let task = world.claim(TASK).unwrap();
    world.succeed(&task);
    world.command(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() })).unwrap();
    let queued: Vec<_> = queued_activations(&world.replica.state, TENANT, ACTIVATION_TASK).collect();
    assert_eq!(queued.iter().map(|it| it.holder.is_some()).collect::<Vec<_>>(), [true, false]);
    let sequence = Some(queued[1].sequence);
    let claim = internal::ClaimTask { task_def_name: ACTIVATION_TASK.to_owned(), sequence, ..Default::default() };
    world.restart();
    let run_of = |task: pb::ScheduledTask| task.task_run_id.unwrap().wf_run_id.unwrap().id;
    assert_eq!(run_of(world.apply(Kind::ClaimTask(claim.clone())).tasks.remove(0).task), "new");
    assert_eq!(world.apply(Kind::ClaimTask(claim)).returned_polls, [0], "the entry has gone");
    assert_eq!(run_of(world.claim(ACTIVATION_TASK).unwrap()), id().id);
}

/// 03/E-1111
#[test]
fn a_correction_discards_the_activation_that_a_worker_has() {
    let mut world = ScriptWorld::start("task task");
    let task = world.claim(TASK).unwrap();
    world.succeed(&task);
    let activation = world.claim(ACTIVATION_TASK).unwrap();
    world.correct(7);
    world.finish_activation(&activation);
    assert_eq!(world.claim(TASK), None);
    assert!(world.activate().unwrap().variables[0].is_corrected);
    assert_eq!(inputs_of(&world.claim(TASK).unwrap()), TaskInputs { place: 1, input: 7 });
}

/// 03/E-1108: an invalid result changes nothing but its attempt.
#[test]
fn an_invalid_result_fails_its_attempt() {
    type Damage = fn(&mut ActivationResult);
    let damages: [(Damage, &str); 5] = [
        (|result| result.variables[0].value = Some(nested_arrays(45)), "cannot be decoded"),
        (|result| result.change.as_mut().unwrap().base = vec![1], "do not continue the state"),
        (|result| result.staged_parts = 1, "a part of its rows is missing"),
        (|result| result.variables[0].name = "other".to_owned(), "no variable other"),
        (|result| result.steps[0].node_name = "@activation".to_owned(), "no such node"),
    ];
    for (damage, reason) in damages {
        let mut world = ScriptWorld::start("task task");
        let task = world.claim(TASK).unwrap();
        world.succeed(&task);
        let claimed = world.claim(ACTIVATION_TASK).unwrap();
        let (activation, mut result) = world.execute(&claimed);
        damage(&mut result);
        world.report(activation.report(&result));
        let task_run: pb::TaskRun = world.read(&Read::TaskRun(claimed.task_run_id.clone().unwrap())).unwrap();
        assert!(format!("{:?}", task_run.attempts[0].result).contains(reason), "{task_run:?}");
        assert_eq!((world.claim(TASK), world.status()), (None, LhStatus::Running));
    }
}

/// 03/E-1107, E-1112: the rescue returns to the state before the failure, and starts the cancelled task again.
#[test]
fn a_rescue_retries_what_has_failed_or_was_cancelled() {
    let mut world = ScriptWorld::start("task group( task | task )");
    let first = world.claim(TASK).unwrap();
    world.succeed_early(&first);
    world.fail_next_task();
    assert_eq!(kinds_of(&world.activate().unwrap()), [OutcomeKind::Failed]);
    assert_eq!(kinds_of(&world.activate().unwrap()), [OutcomeKind::Cancelled]);
    assert_eq!(world.status(), LhStatus::Error);
    world.restart();
    world.rescue().unwrap();
    assert_eq!(world.finish(), "0,2,4");
}

/// 03/E-1112: a rescue would undo a state that knows of the compensation.
#[test]
fn a_rescue_is_refused_after_another_operation() {
    let mut world = ScriptWorld::start("undo( task else task )");
    world.fail_next_task();
    world.activate();
    let compensation = world.claim(TASK).unwrap();
    world.succeed_early(&compensation);
    assert_eq!(world.status(), LhStatus::Error);
    assert!(world.rescue().unwrap_err().message.contains("which a rescue cannot undo"));
}

/// 03/E-1110
#[test]
fn a_cancelled_run_cleans_up() {
    let mut world = ScriptWorld::start("undo( sleep else task ) task");
    world.command(Kind::CancelWfRun(internal::CancelWfRun { wf_run_id: Some(id()), ..Default::default() })).unwrap();
    assert_eq!(kinds_of(&world.activate().unwrap())[0], OutcomeKind::RunCancelled);
    let cleanup = world.claim(TASK).unwrap();
    assert_eq!((inputs_of(&cleanup).place, world.status()), (3, LhStatus::Running));
    world.succeed(&cleanup);
    world.activate();
    assert_eq!((world.claim(TASK), world.status()), (None, LhStatus::Exception));
}

/// 03/E-2905
#[test]
fn no_task_of_a_branch_begins_between_a_cancellation_and_its_activation() {
    let mut world = ScriptWorld::start("undo( gather( task | task | task ) else task )");
    world.activate();
    let begun = world.claim(TASK).unwrap();
    world.command(Kind::CancelWfRun(internal::CancelWfRun { wf_run_id: Some(id()), ..Default::default() })).unwrap();
    assert_eq!(world.claim(TASK), None);
    world.restart();
    world.succeed(&begun);
    assert_eq!(world.claim(TASK), None);
    while world.activate().is_some() {}
    let cleanup = world.claim(TASK).unwrap();
    world.succeed(&cleanup);
    world.activate();
    assert_eq!((world.claim(TASK), world.status()), (None, LhStatus::Exception));
}

/// 03/E-4400: the claim precedes the timer that a server has missed during its outage.
#[test]
fn no_task_begins_while_a_timer_is_overdue() {
    let mut world = ScriptWorld::start("race( task | task | sleep )");
    world.now_ms += 1_000 * definitions::SLEEP_SECONDS;
    assert!(world.claim(TASK).is_some(), "a healthy server has a second");
    world.restart();
    world.now_ms += 1_001;
    assert_eq!(world.claim(TASK), None);
}

/// 03/E-4400: the other attempts stay in their queue, and the blocked attempt returns to its position.
#[test]
fn a_lagging_workflow_holds_only_the_attempts_that_are_claimed() {
    let mut world = ScriptWorld::start("gather( task task | task | task | task )");
    let first = world.claim(TASK).unwrap();
    world.succeed(&first);
    world.now_ms += 1_001;
    let claim = internal::ClaimTask { task_def_name: TASK.to_owned(), ..Default::default() };
    assert!(world.apply(Kind::ClaimTask(claim)).tasks.is_empty());
    assert_eq!(world.replica.state.queue_length(TENANT, TASK), 2);
    world.restart();
    world.activate();
    let places: Vec<i64> = std::iter::from_fn(|| world.claim(TASK)).map(|task| inputs_of(&task).place).collect();
    assert_eq!(places.len(), 4);
    assert!(places[..3].is_sorted(), "{places:?}");
}

/// 03/E-1120, E-1121: a repeated part is ignored, and only a running attempt gets rows.
#[test]
fn large_rows_are_staged_and_read_in_pages() {
    let mut world = ScriptWorld::start("task task task");
    world.style.padding_bytes = 100_000;
    let task = world.claim(TASK).unwrap();
    world.succeed(&task);
    let claimed = world.claim(ACTIVATION_TASK).unwrap();
    let (activation, mut result) = world.execute(&claimed);
    for part in activation.stage(&mut result, 2) {
        (0..2).for_each(|_| drop(world.command(Kind::StageRows(part.clone())).unwrap()));
    }
    world.report(activation.report(&result));
    let task = world.claim(TASK).unwrap();
    world.succeed(&task);
    world.restart();
    let claimed = world.claim(ACTIVATION_TASK).unwrap();
    let request = Activation::of_task(&claimed).unwrap().unwrap().missing_rows().unwrap();
    assert_eq!(world.finish_activation(&claimed).changes.len(), 2);
    assert!(world.read::<()>(&Read::Rows(request)).unwrap_err().message.contains("no running attempt"));
    assert_eq!(world.finish(), "0,1,2");
}

/// 03/E-962: the NodeRuns with the rows leave the record of a long run at any time, and nothing depends on that.
#[test]
fn a_run_does_not_depend_on_restarts() {
    let habits: [fn(&mut ScriptWorld); 2] = [|_| {}, ScriptWorld::restart];
    let [steady, restarted] = habits.map(|between| {
        let mut world = ScriptWorld::start(&"gather( task | try( task task else ) ) ".repeat(8));
        world.between = between;
        assert_eq!(world.finish().split(',').count(), 24);
        world.replica.flush();
        world.replica
    });
    assert!(restarted.store.keys().any(|key| key::is_node(key)));
    assert_eq!(difference(&steady, &restarted), Vec::<String>::new());
}

/// A run moves to another shard while workers have its task with a preview, or its activation.
#[test]
fn a_run_continues_on_another_shard() {
    let move_run = |world: &mut ScriptWorld| {
        world.replica.flush();
        let store = world.replica.store.clone();
        world.replica = move_with_records_of(&store, &mut world.replica, world.definitions, world.now_ms);
    };
    let mut world = ScriptWorld::start("task task");
    let task = world.claim(TASK).unwrap();
    move_run(&mut world);
    world.succeed_early(&task);
    assert_eq!(world.claim(ACTIVATION_TASK), None);
    assert_eq!(world.finish(), "0,1");

    let mut world = ScriptWorld::start("task task");
    let task = world.claim(TASK).unwrap();
    world.succeed(&task);
    let activation = world.claim(ACTIVATION_TASK).unwrap();
    move_run(&mut world);
    world.finish_activation(&activation);
    assert_eq!(world.finish(), "0,1");
}
