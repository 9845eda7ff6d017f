//! Handles `RegisterTaskWorker`: registration and heartbeat of a worker, which gets the hosts to poll (04 section 4).

use bytes::Bytes;
use lh_machine::{
    extensions::COMPUTING_TASK,
    internal::{RegisterTaskWorker, command},
    pb, step_queues,
};
use tonic::Status;

use crate::frontend::{
    Caller, Frontend,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{required_task_def, required_text},
};

/// Handles the RPC; returns the advertised addresses of all servers that respond (04/TW-29). The TaskDef need not exist
/// (04/TW-28). Errors: `INVALID_ARGUMENT` for missing ids, `PERMISSION_DENIED` for a closed application.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::RegisterTaskWorkerRequest = decode("RegisterTaskWorker", request)?;
    let task_def = required_task_def(request.task_def_id.as_ref(), "task_def_id")?;
    required_text(&request.task_worker_id, "task_worker_id")?;
    let stray_group = frontend.parts.identities.snapshot().admit_worker(caller, task_def)?;
    if let Some(test_clock) = &frontend.test_clock {
        test_clock.on_worker_registered(frontend, &caller.tenant, &step_queues::of_worker(task_def, &request.workflow));
    }
    let hosts = caller.worker_hosts.to_vec();
    // A worker of built-in steps is also in the group of its workflow, whose name may be empty (04/TW-81).
    let of_workflow = (task_def == COMPUTING_TASK).then(|| step_queues::of_workflow(&request.workflow));
    for name in std::iter::once(task_def.to_owned()).chain(of_workflow).chain(stray_group) {
        let shard = frontend.shard_of_task_def(&caller.tenant, &name).clone();
        // Servers of earlier releases do not know the field `workflow`, so the name of the group replaces it.
        let task_def_id = Some(pb::TaskDefId { name });
        let request = pb::RegisterTaskWorkerRequest { task_def_id, workflow: String::new(), ..request.clone() };
        let command = RegisterTaskWorker { request: Some(request), hosts: hosts.clone() };
        frontend.propose(&shard, caller, command::Kind::RegisterTaskWorker(command)).await?;
    }
    // `is_cluster_healthy` stays unset: clients then assume healthy (04/TW-32).
    Ok(EncodedFrames::encode(&pb::RegisterTaskWorkerResponse { your_hosts: hosts, is_cluster_healthy: None }))
}
