//! Tests that neither a deletion nor the retention loses work (03/E-7512, E-7530, E-7531).

use lh_machine::{
    Read,
    internal::{self, command::Kind},
    pb::{self, LhStatus, workflow_retention_policy::WfGcPolicy},
};
use lh_scripted::definitions::{self, TASK};

use super::{ScriptWorld, id};

const RETENTION_SECONDS: i64 = 60;

impl ScriptWorld {
    fn exists(&self) -> bool {
        self.read::<pb::WfRun>(&Read::WfRun(id())).is_ok()
    }

    fn acknowledge(&mut self, withdraws: bool) {
        self.command(Kind::AcknowledgeFailure(internal::AcknowledgeFailure { wf_run_id: Some(id()), withdraws }))
            .unwrap();
    }
}

/// 03/E-7512
#[test]
fn a_deletion_waits_for_the_cleanup() {
    let mut world = ScriptWorld::start("undo( task else task )");
    let deletion = internal::CancelWfRun { wf_run_id: Some(id()), deletes: true, ..Default::default() };
    world.command(Kind::CancelWfRun(deletion)).unwrap();
    while world.activate().is_some() {}
    world.advance(3_600);
    world.restart();
    let cleanup = world.claim(TASK).unwrap();
    assert_eq!((super::inputs_of(&cleanup).place, world.status()), (3, LhStatus::Running));
    world.succeed(&cleanup);
    world.activate();
    world.advance(1);
    assert!(!world.exists());
}

/// 03/E-7530, E-7531
#[test]
fn the_retention_waits_for_an_acknowledgement() {
    let wf_gc_policy = Some(WfGcPolicy::SecondsAfterWfTermination(RETENTION_SECONDS));
    let retention_policy = Some(pb::WorkflowRetentionPolicy { wf_gc_policy, ..Default::default() });
    let mut world =
        ScriptWorld::start_spec(&pb::WfSpec { retention_policy, ..definitions::wf_spec("order", 0, "task", "") });
    world.fail_next_task();
    world.activate();
    world.advance(10 * RETENTION_SECONDS);
    world.acknowledge(false);
    world.acknowledge(true);
    world.advance(10 * RETENTION_SECONDS);
    assert_eq!(world.status(), LhStatus::Error);
    world.acknowledge(false);
    world.advance(RETENTION_SECONDS - 1);
    assert!(world.exists());
    world.advance(2);
    assert!(!world.exists());
}
