//! Serves gRPC: authenticates callers, checks permissions and quotas, and routes each call to a shard or a Python
//! handler. It contains no workflow logic.
//!
//! ```text
//!   connection/ (listeners, limits) ──► pipeline (checks in order) ──► routes (one row per RPC)
//!                                                                      │ hot/   command or read for a shard
//!                                                                      │ cold   bytes to a Python handler
//!                                                                      └ else   UNIMPLEMENTED
//!   caller/         identity, permissions, quotas and audit records of callers
//!   cold_handler    what Python implements: cold RPCs and the introspection of tokens
//!   status          the only table of errors
//!   call_memory     memory limit of calls in progress     outgoing_responses   disconnects clients that do not read
//!   oversized_report    shortens reports above the size limit
//!   outstanding_tasks   tasks that a shutdown waits for   advertised_address   the address that workers connect to
//!   call_metrics    calls and connections                 test_clock           lets tests move a server's clock
//! ```
//!
//! This module must not depend on the shard, effects, the machine's state or Python: its threads never attach to
//! Python.

pub mod advertised_address;
pub mod call_memory;
pub mod call_metrics;
pub mod caller;
pub mod cold_handler;
pub mod cold_rpc;
pub mod connection;
pub mod health;
pub mod hot;
pub mod ids;
mod inline_blobs;
pub mod limits;
pub mod outgoing_responses;
pub mod outstanding_tasks;
pub mod oversized_report;
pub mod pipeline;
pub mod placement;
pub mod routes;
pub mod server;
pub mod status;
pub mod test_clock;

pub use crate::frontend::caller::identity::Caller;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use lh_machine::{Command, MachineConfig, Read, Reply, internal::command, pb};
use prost::Message;
use tokio::sync::{Semaphore, oneshot, watch};
use tonic::Status;

use crate::{
    frontend::{
        call_memory::CallMemory,
        call_metrics::CallMetrics,
        caller::{audit::AuditQueue, identity::Identities, quota_reporter::QuotaReporter},
        cold_handler::ColdHandler,
        hot::run_watches::ReportingAttempts,
        outgoing_responses::OutgoingResponses,
        outstanding_tasks::OutstandingTasks,
        test_clock::TestClock,
    },
    ports::{
        Clock, ClusterMachineVersion, Entropy, EventWaitRegistry, PeerHosts, PollService, RefusedReports, RunShards,
        ShardError, ShardHandle, ShardMessage, SharedDiskSpace, SharedLeader, SharedSlotTable,
    },
    traces::Tracer,
};

/// Components that a [`Frontend`] is built from.
pub struct FrontendParts {
    /// The run shards, by number.
    pub run_shards: RunShards,
    /// Leader of the metadata, which searches and deployments need.
    pub metadata_leader: SharedLeader,
    /// The run shard of each hash slot.
    pub slots: SharedSlotTable,
    /// Clock for generated ids, quotas and overload checks.
    pub clock: Arc<dyn Clock>,
    /// Random numbers for generated ids.
    pub entropy: Arc<dyn Entropy>,
    /// Polls that wait for a task.
    pub polls: Arc<dyn PollService>,
    /// Callers that wait for WorkflowEvents.
    pub event_waits: Arc<dyn EventWaitRegistry>,
    /// Handlers in Python.
    pub cold_handler: Arc<dyn ColdHandler>,
    /// Stored tenants, principals and quotas.
    pub identities: Arc<Identities>,
    /// Response to GetServerVersion (08/H-3).
    pub version: pb::LittleHorseVersion,
    /// Time zone of cron expressions: a name in the IANA database (07/SC-5).
    pub time_zone: String,
    /// The latest machine version that all servers of the cluster support.
    pub machine_version: ClusterMachineVersion,
    /// Maximum number of open connections; further ones are refused.
    pub max_connections: usize,
    /// Maximum memory of all calls in progress, in bytes.
    pub call_memory_bytes: usize,
    /// Free space on the disk.
    pub disk_space: SharedDiskSpace,
    /// Counts the refused calls that may have been reports.
    pub refused_reports: RefusedReports,
    /// Hosts of the other servers, where workers can poll, too.
    pub peer_hosts: Arc<dyn PeerHosts>,
    /// Queue of administrative calls and refusals for the audit log; `None` = there is no audit log.
    pub audit: Option<Arc<AuditQueue>>,
    /// While this is set, only the calls that form a cluster are served.
    pub is_erasing: Arc<AtomicBool>,
}

/// The gRPC side of one server.
pub struct Frontend {
    parts: FrontendParts,
    call_memory: Arc<CallMemory>,
    outgoing_responses: Arc<OutgoingResponses>,
    /// A permit is held for each refused request whose body has not ended yet.
    refused_request_permits: Arc<Semaphore>,
    outstanding_tasks: Arc<OutstandingTasks>,
    quota_reporter: Arc<QuotaReporter>,
    /// Metrics of calls and connections.
    pub metrics: Arc<CallMetrics>,
    stopping: AtomicBool,
    /// Ends the calls that watch runs when it becomes true.
    ends_watches: watch::Sender<bool>,
    reporting_attempts: ReportingAttempts,
    test_clock: Option<TestClock>,
    tracer: Option<Arc<Tracer>>,
}

impl Frontend {
    /// Creates a frontend; `parts` must have at least one run shard.
    pub fn new(parts: FrontendParts) -> Self {
        assert!(parts.run_shards.count() > 0, "a server has at least one run shard");
        let call_memory = CallMemory::new(parts.call_memory_bytes, parts.refused_reports.clone());
        let outgoing_responses = Arc::new(OutgoingResponses::new(call_memory.clone()));
        let refused_request_permits = Arc::new(Semaphore::new(limits::MAX_REFUSED_REQUESTS));
        let stopping = AtomicBool::new(false);
        let (outstanding_tasks, metrics) = (Arc::default(), Arc::default());
        let (identities, clock, peer_hosts) = (parts.identities.clone(), parts.clock.clone(), parts.peer_hosts.clone());
        let shards = (parts.run_shards.clone(), parts.slots.clone());
        let quota_reporter = Arc::new(QuotaReporter::new(identities, clock, peer_hosts, shards));
        Self {
            parts,
            call_memory,
            outgoing_responses,
            refused_request_permits,
            outstanding_tasks,
            quota_reporter,
            metrics,
            stopping,
            ends_watches: watch::Sender::new(false),
            reporting_attempts: ReportingAttempts::default(),
            test_clock: None,
            tracer: None,
        }
    }

    /// Sets the tracer, which samples new runs.
    pub fn with_tracer(self, tracer: Option<Arc<Tracer>>) -> Self {
        Self { tracer, ..self }
    }

    /// Lets tests move the clock.
    pub fn with_test_clock(self, test_clock: TestClock) -> Self {
        Self { outstanding_tasks: Arc::new(OutstandingTasks::with_tracking()), test_clock: Some(test_clock), ..self }
    }

    /// Refuses all new RPCs except those of running tasks (08/F-1), and ends waiting polls and event waits (04/TW-34i).
    pub fn begin_shutdown(&self) {
        self.stopping.store(true, Ordering::Release);
        self.parts.polls.close_all(status::SHUTTING_DOWN);
        self.parts.event_waits.close_all();
        self.ends_watches.send_replace(true);
        self.quota_reporter.report_final();
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Returns whether every shard would refuse a new run now.
    fn rejects_new_runs(&self) -> bool {
        let now_ns = self.parts.clock.monotonic_ns();
        self.shards_with_runs().all(|shard| shard.new_runs.is_closed(now_ns))
    }

    /// Returns the shard of the tree with this root id.
    fn shard_of_tree(&self, tenant: &str, root_id: &str) -> &ShardHandle {
        self.parts.run_shards.get_or_first(self.parts.slots.owner(tenant, root_id))
    }

    /// Returns the shard that owns a correlation key of an ExternalEventDef.
    fn shard_of_correlation(&self, tenant: &str, definition: &str, correlation_key: &str) -> &ShardHandle {
        self.shard_of_tree(tenant, &placement::correlation_root(definition, correlation_key))
    }

    /// Returns the shard of a ScheduledWfRun.
    fn shard_of_schedule(&self, tenant: &str, id: &str) -> &ShardHandle {
        self.shard_of_tree(tenant, &placement::schedule_root(id))
    }

    /// Returns the shard that stores the worker group of a TaskDef.
    fn shard_of_task_def(&self, tenant: &str, name: &str) -> &ShardHandle {
        self.parts.run_shards.get_or_first(self.parts.slots.owner_of_task_def(tenant, name))
    }

    /// Returns the shards that may have runs. A new shard has none before it has a leader, and callers must not wait
    /// for its election. The slot table alone is not sufficient, because this server may have an outdated one.
    fn shards_with_runs(&self) -> impl Iterator<Item = &ShardHandle> {
        let in_table = self.parts.slots.shards();
        self.parts.run_shards.iter().filter(move |shard| shard.shard < in_table || shard.leader.get().is_some())
    }

    /// Proposes a command and returns the reply after it was committed and applied. A rejection becomes its gRPC
    /// status. The command is sent before the future is returned: the future is moved several times and must stay
    /// small.
    fn propose(
        &self,
        shard: &ShardHandle,
        caller: &Caller,
        kind: command::Kind,
    ) -> impl Future<Output = Result<Reply, Status>> + use<> {
        debug_assert_ne!(shard.shard, MachineConfig::META_SHARD, "the frontend does not write metadata");
        let (reply_sender, received_reply) = oneshot::channel();
        let command = Box::new(Command { tenant: caller.tenant.clone(), kind: Some(kind) });
        let sent = send(shard, ShardMessage::Propose { command, reply: Some(reply_sender.into()) });
        async move {
            sent?;
            unwrap_reply(received_reply.await)
        }
    }

    /// Checks whether the caller's rights cover the TaskDef of this TaskRun. Errors: it may not, or there is no such
    /// TaskRun.
    async fn check_task_def_of(
        &self,
        shard: &ShardHandle,
        caller: &Caller,
        id: Option<&pb::TaskRunId>,
    ) -> Result<(), Status> {
        let Some(filter) = &caller.task_run_filter else { return Ok(()) };
        let found = self.read(shard, caller, Read::TaskRun(id.cloned().unwrap_or_default())).await?;
        let task_run = pb::TaskRun::decode(&*found).map_err(|_| status::unexpected_reply())?;
        filter.check_task_def(task_run.task_def_id.unwrap_or_default().name)
    }

    /// Reads run data, including every acknowledged write, and returns the serialized response message.
    async fn read(&self, shard: &ShardHandle, caller: &Caller, read: Read) -> Result<Vec<u8>, Status> {
        let (reply_sender, received_reply) = oneshot::channel();
        send(shard, ShardMessage::Read { tenant: caller.tenant.clone(), read, reply: reply_sender })?;
        unwrap_reply(received_reply.await)
    }
}

fn send(shard: &ShardHandle, message: ShardMessage) -> Result<(), Status> {
    shard.inbox.send(message).map_err(|_| status::from_shard_error(&shard_stopped()))
}

/// Converts the reply of a shard. A dropped sender means that the shard stopped with the request in its inbox.
fn unwrap_reply<T>(reply: Result<Result<T, ShardError>, oneshot::error::RecvError>) -> Result<T, Status> {
    reply.unwrap_or_else(|_| Err(shard_stopped())).map_err(|error| status::from_shard_error(&error))
}

fn shard_stopped() -> ShardError {
    ShardError::Unavailable("the shard has stopped".to_owned())
}
