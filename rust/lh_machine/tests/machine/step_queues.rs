//! Tests which runs can schedule built-in steps, and in which queues they wait.

use lh_machine::{
    Command, Effects, Reply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, LhStatus},
};
use prost::Message;

use crate::{
    properties::replica::{Replica, TENANT},
    scripted::language,
};

const PYTHON: &str = " | _@python : exit";

/// Applies a command, restarts the machine and verifies its store.
fn apply(replica: &mut Replica, kind: Kind) -> Effects {
    let effects = replica.apply(1, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
    replica.flush();
    assert_eq!(replica.problems(), Vec::<String>::new());
    effects
}

/// Starts a run of the WfSpec `w`, whose only task has these two inputs. Returns the status of the run.
fn start(machine_version: u32, task_def: &str, inputs: [&str; 2], rules: &str) -> (Replica, LhStatus) {
    let mut replica = Replica::new();
    replica.machine_version = machine_version;
    let definition = language::task_def(&[task_def, &format!("{}:STR", inputs[0]), &format!("{}:STR", inputs[1])]);
    let wf_spec = language::wf_spec("w", "n:INT", &format!("task {task_def} in=str:a in=str:b -> exit{rules}"));
    let write = |key, value| meta_write::Write { key, value: Some(value) };
    let writes = vec![
        write(key::meta(MetaKind::TaskDef, TENANT, task_def, &[]), definition.encode_to_vec()),
        write(key::meta(MetaKind::WfSpec, TENANT, "w", &[0, 0]), wf_spec.encode_to_vec()),
    ];
    apply(&mut replica, Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: 1, writes }));
    let request = pb::RunWfRequest { wf_spec_name: "w".into(), id: Some("r".into()), ..Default::default() };
    match apply(&mut replica, Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() })).reply {
        Some(Ok(Reply::WfRun(wf_run))) => (replica, wf_run.status()),
        other => panic!("{other:?}"),
    }
}

fn claim(replica: &mut Replica, queue: &str) -> Option<pb::ScheduledTask> {
    let claim = internal::ClaimTask { task_def_name: queue.to_owned(), poll_id: 1, ..Default::default() };
    apply(replica, Kind::ClaimTask(claim)).tasks.pop().map(|it| it.task)
}

/// 04/TW-78.
#[test]
fn only_its_own_workflow_schedules_a_step() {
    let step = ["operation", "values"];
    for (version, task_def, inputs, rules, status) in [
        (11, "python-step", step, PYTHON, LhStatus::Running),
        (11, "w-python-step", step, PYTHON, LhStatus::Running),
        (11, "python-step", step, "", LhStatus::Error),
        (11, "w-python-step", step, "", LhStatus::Error),
        (11, "other-python-step", step, PYTHON, LhStatus::Error),
        (11, "run-python-step", ["script", "input"], "", LhStatus::Running),
        (10, "python-step", step, "", LhStatus::Running),
    ] {
        assert_eq!(start(version, task_def, inputs, rules).1, status, "{version} {task_def} {rules}");
    }
}

/// 04/TW-79, TW-80.
#[test]
fn a_step_of_version_10_moves_to_the_queue_of_its_workflow() {
    let queued = || start(10, "python-step", ["operation", "values"], PYTHON).0;
    assert!(claim(&mut queued(), "python-step").is_some(), "old logs keep their results");

    let mut replica = queued();
    replica.machine_version = 11;
    assert_eq!(claim(&mut replica, "python-step"), None);
    assert_eq!(claim(&mut replica, "python-step/other"), None);
    let task = claim(&mut replica, "python-step/w").unwrap();
    assert_eq!((task.task_def_id.unwrap().name.as_str(), task.attempt_number), ("python-step", 0));

    apply(&mut replica, Kind::UnclaimTask(internal::UnclaimTask { task_run_id: task.task_run_id, attempt_number: 0 }));
    let with_one_task = |name| lh_machine::state::queues::QueueLength { tenant: TENANT, name, length: 1 };
    assert_eq!(replica.state.queues(), ["python-step/w", "python-step"].map(with_one_task));
}
