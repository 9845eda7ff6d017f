//! Tests the keys of calls, and the timeouts that wait for their functions (04/E-7000 to E-7032).

use std::collections::{BTreeMap, BTreeSet};

use lh_machine::{
    admin::PollOrigin,
    internal::{self, command::Kind},
    pb::{self, LhStatus},
};
use lh_scripted::{
    definitions::{ACTIVATION_TASK, TASK, TIMEOUT_SECONDS},
    failure_report,
};

use super::{ScriptWorld, inputs_of};

const TIMEOUT: i64 = TIMEOUT_SECONDS as i64;

/// The last machine version whose timeouts do not wait.
const BEFORE_AWAITED_TIMEOUTS: u32 = 22;

fn key_of(task: &pb::ScheduledTask) -> String {
    task.replaced.split(' ').next().unwrap().to_owned()
}

impl ScriptWorld {
    /// Claims a task for a worker that reports when its function has stopped.
    fn claim_in_session(&mut self) -> pb::ScheduledTask {
        let origin = Some(PollOrigin { worker: 1, stream: 1, reports_timeouts: true, ..Default::default() });
        let claim = internal::ClaimTask { task_def_name: TASK.to_owned(), origin, ..Default::default() };
        self.apply(Kind::ClaimTask(claim)).tasks.pop().unwrap().task
    }

    /// Starts a run whose next task has a retry, and claims that task.
    fn with_running_task(machine_version: Option<u32>) -> (Self, pb::ScheduledTask) {
        let mut world = Self::start("task task");
        let first = world.claim(TASK).unwrap();
        world.succeed_early(&first);
        world.replica.machine_version = machine_version.unwrap_or(world.replica.machine_version);
        let task = world.claim_in_session();
        (world, task)
    }
}

/// 04/E-7000: after a restore, branches end in another order, so their next tasks get other positions and seeds.
#[test]
fn a_key_does_not_depend_on_the_order_of_branches() {
    let keys = [false, true].map(|is_reversed| {
        let mut world = ScriptWorld::start("gather( task task | task task )");
        let mut first = [(); 2].map(|()| world.claim(TASK).unwrap());
        if is_reversed {
            first.reverse();
            world.restart();
        }
        let mut keys = BTreeMap::new();
        for task in first {
            world.succeed(&task);
            world.activate();
            let next = world.claim(TASK).unwrap();
            keys.extend([task, next].map(|task| (inputs_of(&task).place, key_of(&task))));
        }
        keys
    });
    assert_eq!(keys[0], keys[1]);
    assert_eq!(keys[0].values().collect::<BTreeSet<_>>().len(), 4);
}

/// 04/E-7001
#[test]
fn a_rescue_keeps_the_key() {
    let mut world = ScriptWorld::start("task");
    let failed = world.claim(TASK).unwrap();
    world.report(failure_report(&failed, false));
    world.activate();
    world.restart();
    world.rescue().unwrap();
    let rescued = world.claim(TASK).unwrap();
    assert_ne!(rescued.task_run_id, failed.task_run_id);
    assert!(!key_of(&failed).is_empty() && key_of(&rescued) == key_of(&failed));
}

/// 04/E-7030
#[test]
fn a_retry_waits_until_the_function_has_stopped() {
    let (mut world, task) = ScriptWorld::with_running_task(None);
    world.advance(TIMEOUT + 60);
    assert_eq!(world.claim(TASK), None);
    let (task_run_id, status) = (task.task_run_id.clone(), pb::TaskStatus::TaskTimeout as i32);
    world.report(pb::ReportTaskRun { task_run_id, status, ..Default::default() });
    let retry = world.claim(TASK).unwrap();
    assert_eq!((retry.attempt_number, key_of(&retry)), (1, key_of(&task)));
}

#[test]
fn a_timeout_in_an_old_log_does_not_wait() {
    let (mut world, _) = ScriptWorld::with_running_task(Some(BEFORE_AWAITED_TIMEOUTS));
    world.advance(TIMEOUT + 1);
    assert_eq!(world.claim(TASK).unwrap().attempt_number, 1);
}

/// 04/E-7032: the rescue takes the late result instead of calling the function again.
#[test]
fn a_function_that_hangs_fails_its_run_without_a_retry() {
    let (mut world, task) = ScriptWorld::with_running_task(None);
    world.advance(TIMEOUT + 590);
    assert_eq!((world.claim(ACTIVATION_TASK), world.status()), (None, LhStatus::Running));
    world.advance(20);
    world.activate();
    assert_eq!((world.claim(TASK), world.status()), (None, LhStatus::Error));
    world.succeed(&task);
    world.restart();
    world.rescue().unwrap();
    assert_eq!(world.claim(TASK), None);
    assert_eq!(world.finish(), "0,1");
}
