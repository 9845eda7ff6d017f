//! Runs a frontend on a free local port; the test acts as the shards and Python.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lh_core::{
    effects::{
        dispatcher::Dispatcher,
        event_waits::LocalEventWaits,
        shard_registry::{ShardHandles, ShardRegistry},
    },
    environment::{SystemClock, SystemEntropy},
    frontend::{
        Frontend, FrontendParts,
        advertised_address::AdvertisedAddress,
        caller::identity::{Authentication, Identities, IdentitySnapshot},
        cold_handler::{ColdHandler, ColdRequest},
        connection::listener::{Listener, ListenerContext},
        server::{self, RunningFrontend},
    },
    ports::{
        ClaimSource, NewRunGate, PollDemand, ShardError, ShardHandle, ShardMessage, SharedDiskSpace, SharedSlotTable,
    },
};
use lh_machine::{MachineConfig, TaskDispatch, pb};
use tokio::{
    net::TcpListener,
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    task::JoinHandle,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{
    Code, Request, Status, Streaming,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_prost::ProstCodec;

pub struct Bench {
    pub address: SocketAddr,
    pub dispatcher: Arc<Dispatcher>,
    pub event_waits: Arc<LocalEventWaits>,
    /// Messages to run shards 0 and 1.
    pub shards: Vec<UnboundedReceiver<ShardMessage>>,
    /// Gates of the run shards for new runs.
    pub new_run_gates: Vec<NewRunGate>,
    /// Calls to Python.
    pub cold: UnboundedReceiver<ColdRequest>,
    frontend: Option<RunningFrontend>,
}

struct FakeColdHandler(UnboundedSender<ColdRequest>);
impl ColdHandler for FakeColdHandler {
    fn enqueue(&self, call: ColdRequest) -> Result<(), ShardError> {
        self.0.send(call).map_err(|_| ShardError::Unavailable("the test has ended".into()))
    }
}

impl Bench {
    pub async fn start() -> Self {
        Self::start_with(10_000, 1 << 30).await
    }

    /// Starts a frontend with these limits of connections, and of memory for calls.
    pub async fn start_with(max_connections: usize, call_memory_bytes: usize) -> Self {
        let (mut run, mut shards) = (Vec::new(), Vec::new());
        for shard in 0..2 {
            let (inbox, receiver) = unbounded_channel();
            run.push(ShardHandle::new(shard, inbox));
            shards.push(receiver);
        }
        let registry = Arc::new(ShardRegistry::default());
        let meta = ShardHandle::new(MachineConfig::META_SHARD, unbounded_channel().0);
        registry.set_handles(ShardHandles { run: run.clone().into(), meta });
        let dispatcher = Arc::new(Dispatcher::new(registry, usize::MAX, Default::default()));
        let event_waits = Arc::<LocalEventWaits>::default();
        let (cold_sender, cold) = unbounded_channel();
        let identities = Arc::<Identities>::default();
        let everything = pb::ServerAcl {
            resources: vec![pb::AclResource::AclAllResources as i32],
            allowed_actions: vec![pb::AclAction::AllActions as i32],
            resource_filter: None,
        };
        identities.replace(IdentitySnapshot {
            tenants: imbl::OrdSet::unit("acme".to_owned()),
            anonymous: Some(Arc::new(pb::Principal {
                id: Some(pb::PrincipalId { id: "anonymous".into() }),
                global_acls: Some(pb::ServerAcLs { acls: vec![everything] }),
                ..Default::default()
            })),
            ..IdentitySnapshot::default()
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let new_run_gates = run.iter().map(|shard| shard.new_runs.clone()).collect();
        let frontend = Frontend::new(FrontendParts {
            slots: SharedSlotTable::modulo(run.len() as u32),
            run_shards: run.into(),
            metadata_leader: Default::default(),
            clock: Arc::new(SystemClock::new()),
            entropy: Arc::new(SystemEntropy),
            polls: dispatcher.clone(),
            event_waits: event_waits.clone(),
            cold_handler: Arc::new(FakeColdHandler(cold_sender)),
            identities,
            version: pb::LittleHorseVersion { major_version: 1, minor_version: 3, ..Default::default() },
            max_connections,
            time_zone: "UTC".to_owned(),
            machine_version: lh_core::ports::ClusterMachineVersion::default(),
            call_memory_bytes,
            refused_reports: Default::default(),
            is_erasing: Default::default(),
            disk_space: SharedDiskSpace::default(),
            peer_hosts: Arc::new(()),
            audit: None,
        });
        let advertised_address =
            AdvertisedAddress::FromRequest(pb::LhHostInfo { host: "engine.example".into(), port: 2023 });
        let context = Arc::new(ListenerContext { index: 0, authentication: Authentication::None, advertised_address });
        let listener = Listener { socket: listener, certificates: None, context };
        let frontend = Some(server::serve(vec![listener], Arc::new(frontend)).await);
        Self { address, event_waits, dispatcher, shards, new_run_gates, cold, frontend }
    }

    pub async fn client(&self) -> Client {
        self.client_of("tests").await
    }

    /// Connects a client whose user agent begins with this text.
    pub async fn client_of(&self, agent: &str) -> Client {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address)).unwrap().user_agent(agent).unwrap();
        Client { channel: endpoint.connect().await.unwrap(), tenant: None }
    }

    /// Starts the shutdown; the task ends when it is complete.
    pub fn stop(&mut self, drain: Duration) -> JoinHandle<()> {
        tokio::spawn(self.frontend.take().unwrap().stop(drain))
    }

    /// Waits until a shard is notified that a poll waits; returns its tenant and TaskDef.
    pub async fn next_waiting_poll(&mut self, shard: usize) -> (String, String) {
        match self.shards[shard].recv().await.unwrap() {
            ShardMessage::PollWaiting { tenant, task_def } => (tenant, task_def),
            other => panic!("unexpected {other:?}"),
        }
    }

    /// Claims up to `limit` waiting polls; returns their numbers.
    pub fn take(&self, task_def: &str, limit: usize) -> Vec<u64> {
        let demand = PollDemand {
            shard: 0,
            tenant: "default",
            task_def,
            queued_tasks: limit,
            expected_tasks: 0,
            holders: &[],
            since_ms: 0,
        };
        self.dispatcher.take_polls(demand).into_iter().map(|claim| claim.poll_id).collect()
    }

    /// Delivers a task to a poll, as shard 0 does after its commit.
    pub fn deliver(&self, poll_id: u64, guid: &str) {
        let task_run_id = pb::TaskRunId { wf_run_id: None, task_guid: guid.into() };
        let task = pb::ScheduledTask { task_run_id: Some(task_run_id), ..Default::default() };
        self.dispatcher.deliver_tasks(0, vec![TaskDispatch { poll_id, task }]);
    }

    /// Waits until this number of polls wait.
    pub async fn wait_for_polls(&self, count: usize) {
        while self.dispatcher.waiting_polls() != count {
            tokio::task::yield_now().await;
        }
    }
}

/// A client with one connection.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    pub tenant: Option<&'static str>,
}

/// Both directions of a `PollTask` stream; dropping `requests` closes the client's side.
pub struct PollStream {
    pub requests: UnboundedSender<pb::PollTaskRequest>,
    pub responses: Streaming<pb::PollTaskResponse>,
}

impl Client {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(tenant) = self.tenant {
            request.metadata_mut().insert("tenantid", tenant.parse().unwrap());
        }
        request
    }

    async fn grpc(&self) -> Grpc<Channel> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.unwrap();
        grpc
    }

    /// Calls a unary RPC by its path.
    pub async fn call<Q, A>(&self, path: &'static str, message: Q) -> Result<A, Status>
    where
        Q: prost::Message + Default + 'static,
        A: prost::Message + Default + 'static,
    {
        let codec = ProstCodec::<Q, A>::default();
        let request = self.request(message);
        let response = self.grpc().await.unary(request, PathAndQuery::from_static(path), codec).await;
        response.map(tonic::Response::into_inner)
    }

    pub async fn watch_health(&self) -> Result<Streaming<HealthCheckResponse>, Status> {
        let codec = ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Watch");
        let request = self.request(HealthCheckRequest::default());
        Ok(self.grpc().await.server_streaming(request, path, codec).await?.into_inner())
    }

    pub async fn poll_task(&self) -> Result<PollStream, Status> {
        let (requests, outgoing) = unbounded_channel();
        let codec = ProstCodec::<pb::PollTaskRequest, pb::PollTaskResponse>::default();
        let path = PathAndQuery::from_static("/littlehorse.LittleHorse/PollTask");
        let request = self.request(UnboundedReceiverStream::new(outgoing));
        let responses = self.grpc().await.streaming(request, path, codec).await?.into_inner();
        Ok(PollStream { requests, responses })
    }
}

impl PollStream {
    pub fn poll(&self, task_def: &str) {
        let task_def_id = Some(pb::TaskDefId { name: task_def.into() });
        self.requests.send(pb::PollTaskRequest { task_def_id, client_id: "w".into(), ..Default::default() }).unwrap();
    }

    /// Returns the guid of the next task.
    pub async fn task(&mut self) -> String {
        let response = self.responses.message().await.unwrap().expect("the stream has ended");
        response.result.expect("a response without a task").task_run_id.unwrap().task_guid
    }

    /// Waits for the end of the stream; returns its status.
    pub async fn end(&mut self) -> (Code, String) {
        match self.responses.message().await {
            Ok(None) => (Code::Ok, String::new()),
            Err(status) => (status.code(), status.message().to_owned()),
            Ok(Some(response)) => panic!("unexpected {response:?}"),
        }
    }
}
