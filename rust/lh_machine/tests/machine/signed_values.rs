//! Tests that logs of earlier machine versions keep their results: they have no starters, and no overrides.

use std::collections::BTreeMap;

use lh_machine::{
    Command, MachineVersion, Read, ReadOutcome, Rejection, RejectionCode, Reply,
    admin::{Account, WfRunHistory},
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb, read,
};
use prost::Message;

use crate::{
    properties::replica::{Replica, TENANT},
    scripted::language,
};

fn id() -> pb::WfRunId {
    pb::WfRunId { id: "r".to_owned(), parent_wf_run_id: None }
}

fn apply(replica: &mut Replica, kind: Kind) -> Result<Reply, Rejection> {
    replica.apply(1, &Command { tenant: TENANT.to_owned(), kind: Some(kind) }).reply.unwrap()
}

/// Starts a run that waits for a task, as a workflow does after a signed form.
fn start(machine_version: u32) -> Replica {
    let mut replica = Replica::new();
    replica.machine_version = machine_version;
    let wf_spec = language::wf_spec("w", "n:INT", "task pay -> exit");
    let write = |key, value| meta_write::Write { key, value: Some(value) };
    let writes = vec![
        write(key::meta(MetaKind::TaskDef, TENANT, "pay", &[]), language::task_def(&["pay"]).encode_to_vec()),
        write(key::meta(MetaKind::WfSpec, TENANT, "w", &[0, 0]), wf_spec.encode_to_vec()),
    ];
    let definitions = Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: 1, writes });
    replica.apply(1, &Command { tenant: TENANT.to_owned(), kind: Some(definitions) });
    let request = Some(pb::RunWfRequest { wf_spec_name: "w".into(), id: Some(id().id), ..Default::default() });
    let starter = Some(Box::new(Account { name: "rita".to_owned(), ..Default::default() }));
    let command = internal::RunWf { request, starter, follows_signed_form: true, ..Default::default() };
    apply(&mut replica, Kind::RunWf(command)).unwrap();
    replica
}

fn correct(replica: &mut Replica) -> Result<Reply, RejectionCode> {
    let value = Some(pb::VariableValue { value: Some(pb::variable_value::Value::Int(7)), ..Default::default() });
    let command = internal::SetVariable { wf_run_id: Some(id()), name: "n".to_owned(), value, ..Default::default() };
    apply(replica, Kind::SetVariable(command)).map_err(|rejection| rejection.code)
}

fn starter(replica: &Replica) -> Option<String> {
    let ReadOutcome::Done(found) = read(&replica.state, TENANT, &Read::History(id()), &BTreeMap::new(), 1) else {
        panic!("the run is in memory")
    };
    WfRunHistory::decode(&*found.unwrap()).unwrap().starter.map(|account| account.name)
}

/// 06/E-5710, E-5720.
#[test]
fn only_new_logs_protect_signed_values() {
    let mut old = start(20);
    assert_eq!((starter(&old), correct(&mut old)), (None, Ok(Reply::Done)));
    let mut new = start(MachineVersion::CURRENT.number());
    assert_eq!((starter(&new), correct(&mut new)), (Some("rita".to_owned()), Err(RejectionCode::FailedPrecondition)));
    new.machine_version = 20;
    assert_eq!(correct(&mut new), Ok(Reply::Done));
}

/// Fails the task of a run, and skips it with an override that is not forced.
fn skip_with_override(machine_version: u32) -> Result<(), RejectionCode> {
    let mut replica = start(machine_version);
    let claim = internal::ClaimTask { task_def_name: "pay".to_owned(), poll_id: 1, ..Default::default() };
    let claimed = replica.apply(1, &Command { tenant: TENANT.to_owned(), kind: Some(Kind::ClaimTask(claim)) });
    let task_run_id = claimed.tasks[0].task.task_run_id.clone();
    let failure = pb::ReportTaskRun { task_run_id, status: pb::TaskStatus::TaskFailed.into(), ..Default::default() };
    apply(&mut replica, Kind::ReportTask(failure)).unwrap();
    let request = pb::RescueThreadRunRequest {
        wf_run_id: Some(id()),
        skip_current_node: true,
        overrides_signatures: true,
        overrider: "root".to_owned(),
        ..Default::default()
    };
    apply(&mut replica, Kind::RescueThreadRun(request)).map(drop).map_err(|rejection| rejection.code)
}

/// Replicas of 0.4.0 do not know the override, so the others must refuse too until all are upgraded.
#[test]
fn an_override_counts_only_in_an_upgraded_cluster() {
    assert_eq!(skip_with_override(21), Err(RejectionCode::FailedPrecondition));
    assert_eq!(skip_with_override(22), Ok(()));
}
