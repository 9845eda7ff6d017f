//! Tests unary RPCs: routing, checks before a command is created, and the conversion of replies to responses.

use std::time::Duration;

use lh_core::{
    frontend::placement,
    ports::{ReplySender, ShardError, ShardMessage},
};
use lh_machine::{Command, Read, Rejection, RejectionCode as MachineCode, Reply, internal::command, pb};
use prost::Message;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::bench::{Bench, Client};

const RUN_WF: &str = "/littlehorse.LittleHorse/RunWf";

async fn run_wf(client: Client, request: pb::RunWfRequest) -> Result<pb::WfRun, Status> {
    client.call(RUN_WF, request).await
}

fn start(id: Option<&str>) -> pb::RunWfRequest {
    pb::RunWfRequest { wf_spec_name: "order".into(), id: id.map(str::to_owned), ..Default::default() }
}

/// Returns the next proposal to either shard, with the number of the shard and the sender of the reply.
async fn proposal(bench: &mut Bench) -> (usize, Command, ReplySender) {
    let (zero, one) = bench.shards.split_at_mut(1);
    let (shard, message) = tokio::select! {
        message = zero[0].recv() => (0, message),
        message = one[0].recv() => (1, message),
    };
    match message.unwrap() {
        ShardMessage::Propose { command, reply: Some(reply) } => (shard, *command, reply),
        other => panic!("unexpected {other:?}"),
    }
}

/// 03/E-101, E-103: the command goes to the shard of the tree's root with its id; the response is the stored WfRun.
#[tokio::test]
async fn run_wf_with_an_id() {
    let mut bench = Bench::start().await;
    for id in ["a", "b", "c", "d", "e"] {
        let call = tokio::spawn(run_wf(bench.client().await, start(Some(id))));
        let (shard, command, reply) = proposal(&mut bench).await;
        assert_eq!(shard, placement::shard_of("default", id, 2));
        assert_eq!(command.tenant, "default");
        let Some(command::Kind::RunWf(run)) = command.kind else { panic!("not a RunWf") };
        assert!(!run.id_is_generated);
        assert_eq!(run.request.unwrap().id.as_deref(), Some(id));
        let id = Some(pb::WfRunId { id: id.into(), parent_wf_run_id: None });
        let wf_run = pb::WfRun { id, ..Default::default() };
        reply.send(Ok(Reply::WfRun(Box::new(wf_run.clone())))).unwrap();
        assert_eq!(call.await.unwrap().unwrap(), wf_run);
    }
}

/// 03/E-102: an absent id is 32 lowercase hex digits, and the command says that it was generated.
#[tokio::test]
async fn run_wf_without_an_id() {
    let mut bench = Bench::start().await;
    let _call = tokio::spawn(run_wf(bench.client().await, start(None)));
    let (shard, command, _reply) = proposal(&mut bench).await;
    let Some(command::Kind::RunWf(run)) = command.kind else { panic!("not a RunWf") };
    assert!(run.id_is_generated);
    let id = run.request.unwrap().id.unwrap();
    assert!(id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte)), "{id}");
    assert_eq!(shard, placement::shard_of("default", &id, 2));
}

/// 03/E-103: a child lives in the shard of its root.
#[tokio::test]
async fn run_wf_below_a_parent() {
    let mut bench = Bench::start().await;
    let root = pb::WfRunId { id: "root".into(), parent_wf_run_id: None };
    let parent = pb::WfRunId { id: "parent".into(), parent_wf_run_id: Some(Box::new(root)) };
    for id in ["a", "b", "c"] {
        let request = pb::RunWfRequest { parent_wf_run_id: Some(parent.clone()), ..start(Some(id)) };
        let _call = tokio::spawn(run_wf(bench.client().await, request));
        assert_eq!(proposal(&mut bench).await.0, placement::shard_of("default", "root", 2));
    }
}

/// 03 section 2.2, rows 1 and 2: rejected before a command is created.
#[tokio::test]
async fn run_wf_with_bad_ids() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    for id in ["", "a_b", "a.b", "-a"] {
        let status = run_wf(client.clone(), start(Some(id))).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains("must be a valid hostname"), "{}", status.message());
    }
    let nameless = pb::RunWfRequest { id: Some("a_b".into()), ..Default::default() };
    let status = run_wf(client.clone(), nameless).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::InvalidArgument, "wf_spec_name is required"));
    assert!(bench.shards.iter_mut().all(|shard| shard.try_recv().is_err()));
}

/// 08 section 13, Q-8: the error of a shard becomes a status; only overload carries RetryInfo.
#[tokio::test]
async fn errors_become_statuses() {
    let mut bench = Bench::start().await;
    let table = [
        (
            ShardError::Rejected(Rejection::new(MachineCode::AlreadyExists, "it exists")),
            Code::AlreadyExists,
            "it exists",
        ),
        (
            ShardError::Rejected(Rejection::new(MachineCode::ResourceExhausted, "too big")),
            Code::ResourceExhausted,
            "too big",
        ),
        (ShardError::Unavailable("starting".into()), Code::Unavailable, "starting"),
        (ShardError::Exhausted("busy".into()), Code::ResourceExhausted, "busy"),
        (ShardError::Internal("4f2a".into()), Code::Internal, "internal error 4f2a"),
    ];
    for (error, code, message) in table {
        let is_overload = matches!(error, ShardError::Exhausted(_));
        let call = tokio::spawn(run_wf(bench.client().await, start(Some("a"))));
        proposal(&mut bench).await.2.send(Err(error)).unwrap();
        let status = call.await.unwrap().unwrap_err();
        assert_eq!((status.code(), status.message()), (code, message));
        assert_eq!(status.get_details_retry_info().is_some(), is_overload, "{status:?}");
    }
}

/// 08/X-4: a caller that disconnects does not undo what was proposed.
#[tokio::test]
async fn a_caller_that_disconnects() {
    let mut bench = Bench::start().await;
    let call = tokio::spawn(run_wf(bench.client().await, start(Some("a"))));
    let (_, _, reply) = proposal(&mut bench).await;
    call.abort();
    assert!(call.await.unwrap_err().is_cancelled());
    while !reply.is_closed() {
        tokio::task::yield_now().await;
    }
}

/// 04/TW-37: a report is acknowledged when its shard has applied it.
#[tokio::test]
async fn report_task() {
    let mut bench = Bench::start().await;
    let wf_run_id = Some(pb::WfRunId { id: "run".into(), parent_wf_run_id: None });
    let task_run_id = Some(pb::TaskRunId { wf_run_id, task_guid: "g".into() });
    let report = pb::ReportTaskRun { task_run_id, attempt_number: 2, ..Default::default() };
    let client = bench.client().await;
    let sent = report.clone();
    let call = tokio::spawn(async move { client.call::<_, ()>("/littlehorse.LittleHorse/ReportTask", sent).await });
    let (shard, command, reply) = proposal(&mut bench).await;
    assert_eq!(shard, placement::shard_of("default", "run", 2));
    assert_eq!(command.kind, Some(command::Kind::ReportTask(report)));
    assert!(!call.is_finished());
    reply.send(Ok(Reply::Done)).unwrap();
    call.await.unwrap().unwrap();
}

/// 08/E-4, 07/S-1, 04/TW-40: missing ids are INVALID_ARGUMENT.
#[tokio::test]
async fn missing_ids() {
    let bench = Bench::start().await;
    let client = bench.client().await;
    async fn assert_invalid<Q: Message + Default + 'static>(client: &Client, path: &'static str, message: Q) {
        let status = client.call::<Q, pb::Count>(path, message).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{path}: {}", status.message());
    }
    assert_invalid(&client, "/littlehorse.LittleHorse/ReportTask", pb::ReportTaskRun::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/GetWfRun", pb::WfRunId::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/GetNodeRun", pb::NodeRunId::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/GetTaskRun", pb::TaskRunId::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/GetVariable", pb::VariableId::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/ListNodeRuns", pb::ListNodeRunsRequest::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/ListTaskRuns", pb::ListTaskRunsRequest::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/ListVariables", pb::ListVariablesRequest::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/RegisterTaskWorker", pb::RegisterTaskWorkerRequest::default())
        .await;
    assert_invalid(&client, "/littlehorse.LittleHorse/GetTaskWorkerGroup", pb::TaskDefId::default()).await;
    assert_invalid(&client, "/littlehorse.LittleHorse/CountTaskRun", pb::CountTaskRunRequest::default()).await;
}

/// 04/TW-73: only queued attempts are counted, over all shards.
#[tokio::test]
async fn count_task_run() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    const PATH: &str = "/littlehorse.LittleHorse/CountTaskRun";
    let mut request = pb::CountTaskRunRequest { task_def_name: "charge".into(), status: 1 };
    let status = client.call::<_, pb::Count>(PATH, request.clone()).await.unwrap_err();
    assert!(status.code() == Code::InvalidArgument && status.message().contains("Only TASK_SCHEDULED"));
    request.status = pb::TaskStatus::TaskScheduled as i32;
    let call = tokio::spawn(async move { client.call::<_, pb::Count>(PATH, request).await });
    for (shard, value) in [(0, 40), (1, 2)] {
        let Some(ShardMessage::Read { tenant, read: Read::CountTaskRun(request), reply }) =
            bench.shards[shard].recv().await
        else {
            panic!("not a count")
        };
        assert_eq!((tenant.as_str(), request.task_def_name.as_str()), ("default", "charge"));
        reply.send(Ok(pb::Count { value }.encode_to_vec())).unwrap();
    }
    assert_eq!(call.await.unwrap().unwrap().value, 42);
}

/// 04/TW-29, TW-32: the worker gets the address that it has used, and so does its group; health is unset.
#[tokio::test]
async fn register_task_worker() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    let task_def_id = Some(pb::TaskDefId { name: "charge".into() });
    let request = pb::RegisterTaskWorkerRequest { task_worker_id: "w".into(), task_def_id, ..Default::default() };
    let call = tokio::spawn(async move {
        let path = "/littlehorse.LittleHorse/RegisterTaskWorker";
        client.call::<_, pb::RegisterTaskWorkerResponse>(path, request).await
    });
    let (shard, command, reply) = proposal(&mut bench).await;
    assert_eq!(shard, lh_machine::placement::shard_of_task_def("default", "charge", 2));
    let host = pb::LhHostInfo { host: bench.address.ip().to_string(), port: bench.address.port().into() };
    let Some(command::Kind::RegisterTaskWorker(registered)) = command.kind else { panic!("not a registration") };
    assert_eq!(registered.hosts, std::slice::from_ref(&host));
    reply.send(Ok(Reply::Done)).unwrap();
    let response = call.await.unwrap().unwrap();
    assert_eq!(response, pb::RegisterTaskWorkerResponse { your_hosts: vec![host], is_cluster_healthy: None });
}

/// Cold RPCs: request bytes go to Python with tenant and principal, and response bytes come back; an error of Python
/// becomes a status.
#[tokio::test]
async fn cold_rpcs_pass_bytes() {
    let mut bench = Bench::start().await;
    let mut client = bench.client().await;
    client.tenant = Some("acme");
    let id = pb::TaskDefId { name: "charge".into() };
    let task_def = pb::TaskDef { id: Some(id.clone()), ..Default::default() };
    for response in [Ok(task_def.encode_to_vec()), Err(Status::not_found("no such TaskDef"))] {
        let (client, request) = (client.clone(), id.clone());
        let call =
            tokio::spawn(
                async move { client.call::<_, pb::TaskDef>("/littlehorse.LittleHorse/GetTaskDef", request).await },
            );
        let cold_request = bench.cold.recv().await.unwrap();
        assert_eq!(
            (cold_request.rpc, cold_request.tenant.as_str(), cold_request.principal.as_str()),
            ("GetTaskDef", "acme", "anonymous")
        );
        assert_eq!(&cold_request.request[..], id.encode_to_vec());
        let expected = response.clone().map(|_| task_def.clone()).map_err(|status| status.code());
        cold_request.reply.send(response).unwrap();
        assert_eq!(call.await.unwrap().map_err(|status| status.code()), expected);
    }
}

/// 08/G-4: unknown names are rejected, and RPCs of the contract that are not implemented say so.
#[tokio::test]
async fn unimplemented() {
    let bench = Bench::start().await;
    let client = bench.client().await;
    for (path, text) in [
        ("/littlehorse.LittleHorse/NoSuchRpc", "Unknown method /littlehorse.LittleHorse/NoSuchRpc"),
        ("/littlehorse.Other/RunWf", "Unknown method /littlehorse.Other/RunWf"),
        ("/littlehorse.LittleHorse/MigrateWfSpec", "MigrateWfSpec is not implemented by this server yet"),
    ] {
        let status = client.call::<_, pb::WfRun>(path, pb::RunWfRequest::default()).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}

/// 08/H-3, P-8: both work without a shard; 08/T-3: even they reject an unknown tenant.
#[tokio::test]
async fn version_and_whoami() {
    let bench = Bench::start().await;
    let mut client = bench.client().await;
    let version: pb::LittleHorseVersion = client.call("/littlehorse.LittleHorse/GetServerVersion", ()).await.unwrap();
    assert_eq!((version.major_version, version.minor_version), (1, 3));
    let principal: pb::Principal = client.call("/littlehorse.LittleHorse/Whoami", ()).await.unwrap();
    assert_eq!(principal.id.unwrap().id, "anonymous");
    client.tenant = Some("");
    for path in ["/littlehorse.LittleHorse/GetServerVersion", "/littlehorse.LittleHorse/Whoami"] {
        assert_eq!(client.call::<_, pb::Principal>(path, ()).await.unwrap_err().code(), Code::PermissionDenied);
    }
}

/// 08/X-1, 01/SIZ-4: RESOURCE_EXHAUSTED without RetryInfo; the connection continues.
#[tokio::test]
async fn an_oversized_message() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    let request = pb::RunWfRequest { wf_spec_name: "x".repeat(4 * 1024 * 1024 + 1), ..Default::default() };
    let status = run_wf(client.clone(), request).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
    assert!(status.get_details_retry_info().is_none());
    let call = tokio::spawn(run_wf(client, start(Some("a"))));
    proposal(&mut bench).await.2.send(Ok(Reply::WfRun(Box::default()))).unwrap();
    tokio::time::timeout(Duration::from_secs(30), call).await.unwrap().unwrap().unwrap();
}

/// 08/E-4: bytes that are no message of the contract, and messages nested too deeply, are INVALID_ARGUMENT.
#[tokio::test]
async fn undecodable_requests() {
    let bench = Bench::start().await;
    let client = bench.client().await;
    let unknown_fields = pb::RunWfRequest { wf_spec_name: "order".into(), ..Default::default() };
    // Field 3 is the name of a Variable, a text, but bytes here that are not UTF-8.
    let as_bytes = pb::ListNodeRunsRequest { bookmark: Some(vec![0xFF, 0xFE]), ..Default::default() };
    let path = "/littlehorse.LittleHorse/GetServerVersion";
    let response = client.call::<_, pb::LittleHorseVersion>(path, unknown_fields).await;
    assert!(response.is_ok(), "an Empty request may carry unknown fields");
    let status = client.call::<_, pb::Variable>("/littlehorse.LittleHorse/GetVariable", as_bytes).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    let mut deep = pb::WfRunId { id: "a".into(), parent_wf_run_id: None };
    for _ in 0..100_000 {
        deep = pb::WfRunId { id: "a".into(), parent_wf_run_id: Some(Box::new(deep)) };
        if deep.encoded_len() > 1_000 {
            break;
        }
    }
    let status = client.call::<_, pb::WfRun>("/littlehorse.LittleHorse/GetWfRun", deep).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
}
