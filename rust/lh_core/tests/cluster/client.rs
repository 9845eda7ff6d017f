//! Calls one server, and retries like published clients.

use std::time::{Duration, Instant};

use lh_machine::pb::{self, LhStatus};
use prost::Message;
use tokio::sync::mpsc::unbounded_channel;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

use crate::{process::TIMEOUT, start_request};

/// Delay before a rejected call is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct Client(Channel);

impl Client {
    pub fn new(address: &str) -> Self {
        Self(Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy())
    }

    async fn call_once<Q, A>(&self, rpc: &str, request: Q) -> Result<A, Status>
    where
        Q: Message + Default + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::try_from(format!("/littlehorse.LittleHorse/{rpc}")).unwrap();
        let response = grpc.unary(Request::new(request), path, ProstCodec::<Q, A>::default()).await;
        response.map(tonic::Response::into_inner)
    }

    /// Repeats a call until the server executes it, or rejects it for good.
    async fn call<Q, A>(&self, rpc: &str, request: Q) -> Result<A, Status>
    where
        Q: Message + Default + Clone + 'static,
        A: Message + Default + 'static,
    {
        let started = Instant::now();
        loop {
            match self.call_once(rpc, request.clone()).await {
                Err(status) if matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {
                    assert!(started.elapsed() < TIMEOUT, "{rpc}: {status}");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    pub async fn start(&self, wf_spec: &str, id: &str) {
        match self.call::<_, pb::WfRun>("RunWf", start_request(wf_spec, id)).await {
            // The response to the first attempt was lost.
            Err(status) if status.code() == Code::AlreadyExists => {}
            result => drop(result.unwrap()),
        }
    }

    pub async fn status(&self, run: &str) -> LhStatus {
        let id = pb::WfRunId { id: run.to_owned(), parent_wf_run_id: None };
        self.call::<_, pb::WfRun>("GetWfRun", id).await.unwrap_or_else(|status| panic!("{run}: {status}")).status()
    }

    /// Waits until workers that register at this server get this number of hosts (04/TW-29).
    pub async fn wait_for_hosts(&self, servers: usize) {
        let task_def_id = Some(pb::TaskDefId { name: "task".to_owned() });
        let request =
            pb::RegisterTaskWorkerRequest { task_worker_id: "w".to_owned(), task_def_id, ..Default::default() };
        let started = Instant::now();
        loop {
            let response: pb::RegisterTaskWorkerResponse =
                self.call("RegisterTaskWorker", request.clone()).await.unwrap();
            if response.your_hosts.len() == servers {
                return;
            }
            assert!(started.elapsed() < TIMEOUT, "{response:?}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Executes all tasks that this server assigns, until it is aborted.
    pub async fn work(self, task_def: &'static str) {
        loop {
            // A server that has just restarted does not know the principals yet, and closes streams.
            if let Err(status) = self.do_tasks(task_def).await {
                assert_eq!(status.code(), Code::Unavailable, "{status}");
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn do_tasks(&self, task_def: &str) -> Result<(), Status> {
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (polls, outgoing) = unbounded_channel();
        let task_def_id = Some(pb::TaskDefId { name: task_def.to_owned() });
        let poll = pb::PollTaskRequest { task_def_id, client_id: "w".to_owned(), ..Default::default() };
        polls.send(poll.clone()).unwrap();
        let path = PathAndQuery::from_static("/littlehorse.LittleHorse/PollTask");
        let request = Request::new(UnboundedReceiverStream::new(outgoing));
        let codec = ProstCodec::<pb::PollTaskRequest, pb::PollTaskResponse>::default();
        let mut tasks = grpc.streaming(request, path, codec).await?.into_inner();
        while let Some(response) = tasks.message().await? {
            let task = response.result.unwrap();
            let report = pb::ReportTaskRun {
                task_run_id: task.task_run_id,
                attempt_number: task.attempt_number,
                status: pb::TaskStatus::TaskSuccess as i32,
                time: Some(prost_types::Timestamp::default()),
                ..Default::default()
            };
            let () = self.call("ReportTask", report).await?;
            polls.send(poll.clone()).unwrap();
        }
        Ok(())
    }
}
