//! Provides a server for tests: shards with a disk and stores in memory, and with polls and effects that tests can
//! observe.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use lh_machine::{
    Command, MachineConfig, OutboxMessage, Read, Reply, TaskDispatch, ThrownEvent, TimerUpdate,
    internal::{self, ClaimTask, command::Kind, meta_write},
    key::{self, MetaKind},
    pb,
};
use prost::Message;
use tokio::sync::{Notify, oneshot};

use crate::{
    environment::ThreadSpawner,
    ports::{
        ClaimSource, Clock, EffectExecutor, Entropy, Environment, ForwardedPoll, MetaSnapshot, PeerNetwork, PollDemand,
        ServerFailure, ServerMetrics, ShardError, ShardHandle, ShardMessage, Store, TaskBacklog, TimerPrecision,
    },
    shard::{
        OpenError, ReplicationConfig, ShardsConfig,
        log::{LogConfig, SegmentPins},
        open_with_consensus,
        testing::{MemoryDisk, MemoryStore},
    },
};

use super::leadership_change::{LeadershipControl, SwitchableRaft};

pub const TENANT: &str = "default";
/// Small enough that tests can have many chunks.
pub const CHUNK_BYTES: usize = 1_000;
const CLUSTER: [u8; 16] = *b"cluster of tests";
/// Long enough that only a deadlock exceeds it.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// A clock that tests control.
#[derive(Default)]
pub struct TestClock {
    pub wall_ms: AtomicI64,
    ticks: AtomicU64,
}

impl TestClock {
    /// Moves the monotonic clock.
    pub fn advance_ns(&self, duration_ns: u64) {
        self.ticks.fetch_add(duration_ns, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn wall_us(&self) -> i64 {
        self.wall_ms.load(Ordering::SeqCst) * 1_000
    }

    fn monotonic_ns(&self) -> u64 {
        self.ticks.fetch_add(1_000_000, Ordering::SeqCst)
    }
}

struct Counter(AtomicU64);

impl Entropy for Counter {
    fn next_u64(&self) -> u64 {
        self.0.fetch_add(1, Ordering::SeqCst)
    }
}

/// Waiting polls and executed effects.
#[derive(Default)]
pub struct FakeEffects {
    handles: OnceLock<Vec<ShardHandle>>,
    state: Mutex<EffectState>,
    changed: Notify,
    /// While true, messages between shards are held back.
    pub hold_outbox: AtomicBool,
    /// Records effects of shards that this server does not lead.
    pub control: Arc<LeadershipControl>,
}

#[derive(Default)]
struct EffectState {
    waiting: BTreeMap<u64, String>,
    reserved: BTreeMap<u64, String>,
    tasks: Vec<TaskDispatch>,
    timers: Vec<TimerUpdate>,
    returned: Vec<u64>,
    held: Vec<(u32, OutboxMessage)>,
    leadership_lost: Vec<u32>,
    forwarded: Vec<Kind>,
}

impl FakeEffects {
    fn change<T>(&self, change: impl FnOnce(&mut EffectState) -> T) -> T {
        let result = change(&mut self.state.lock().unwrap());
        self.changed.notify_waiters();
        result
    }

    async fn until<T>(&self, mut state: impl FnMut(&mut EffectState) -> Option<T>) -> T {
        let wait = async {
            loop {
                let changed = self.changed.notified();
                if let Some(value) = state(&mut self.state.lock().unwrap()) {
                    return value;
                }
                changed.await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait).await.expect("the expected state was not reached in time")
    }

    /// Returns the next task that was dispatched to a poll.
    pub async fn task(&self) -> TaskDispatch {
        self.until(|state| (!state.tasks.is_empty()).then(|| state.tasks.remove(0))).await
    }

    /// Returns dispatched tasks that [`FakeEffects::task`] has not returned.
    pub fn undelivered(&self) -> Vec<TaskDispatch> {
        self.state.lock().unwrap().tasks.clone()
    }

    /// Waits for a timer of this run.
    pub async fn timer(&self, id: &str) -> TimerUpdate {
        self.until(|state| state.timers.iter().find(|arm| arm.wf_run_id.id == id).cloned()).await
    }

    /// Drops all armed timers.
    pub fn forget_timers(&self) {
        self.change(|state| state.timers.clear());
    }

    /// Waits until this poll was returned to its queue.
    pub async fn returned(&self, poll: u64) {
        self.until(|state| state.returned.contains(&poll).then_some(())).await;
    }

    /// Waits until a message between shards is held back.
    pub async fn until_held(&self) {
        self.until(|state| (!state.held.is_empty()).then_some(())).await;
    }

    /// Waits until this server has lost the leadership of these shards.
    pub async fn until_leadership_lost(&self, shards: &[u32]) {
        self.until(|state| shards.iter().all(|shard| state.leadership_lost.contains(shard)).then_some(())).await;
    }

    /// Returns the timers that are armed, the earliest first.
    pub fn armed_timers(&self) -> Vec<TimerUpdate> {
        let updates = self.state.lock().unwrap().timers.clone();
        let latest: BTreeMap<_, _> = updates.into_iter().map(|it| ((it.due_ms, it.wf_run_id.id.clone()), it)).collect();
        latest.into_values().filter(|timer| timer.is_armed).collect()
    }

    /// Returns the commands that were forwarded to other servers.
    pub fn forwarded(&self) -> Vec<Kind> {
        self.state.lock().unwrap().forwarded.clone()
    }

    /// Delivers the messages that were held back.
    pub fn release_outbox(self: &Arc<Self>) {
        self.hold_outbox.store(false, Ordering::SeqCst);
        let held = self.change(|state| std::mem::take(&mut state.held));
        for (shard, message) in held {
            self.send(shard, vec![message]);
        }
    }

    fn handle(&self, shard: u32) -> &ShardHandle {
        self.handles.get().unwrap().iter().find(|handle| handle.shard == shard).unwrap()
    }
}

/// The effect executor of the shards. It delivers messages between shards in their order.
struct FakeExecutor(Arc<FakeEffects>);

impl EffectExecutor for FakeExecutor {
    fn update_timers(&self, shard: u32, timers: Vec<TimerUpdate>) {
        self.0.control.needs_leader(shard, "a wake-up");
        self.0.change(|state| state.timers.extend(timers));
    }

    /// Only a leader reserves polls, but it also delivers the claims that are committed after it has stepped down.
    fn dispatch_tasks(&self, _shard: u32, tasks: Vec<TaskDispatch>) {
        self.0.change(|state| {
            for task in &tasks {
                assert!(state.reserved.remove(&task.poll_id).is_some(), "a poll gets one task");
            }
            state.tasks.extend(tasks);
        });
    }

    fn requeue_polls(&self, polls: Vec<u64>) {
        let task_defs = self.0.change(|state| {
            state.returned.extend(&polls);
            let task_defs: Vec<String> = polls
                .iter()
                .map(|poll| {
                    let task_def = state.reserved.remove(poll).expect("only reserved polls are returned");
                    state.waiting.insert(*poll, task_def.clone());
                    task_def
                })
                .collect();
            task_defs
        });
        task_defs.into_iter().for_each(|task_def| self.0.announce(task_def));
    }

    fn send_messages(&self, shard: u32, messages: Vec<OutboxMessage>) {
        self.0.control.needs_leader(shard, "a message");
        self.0.send(shard, messages);
    }

    fn publish_events(&self, _thrown: Vec<ThrownEvent>) {}

    fn publish_metadata(&self, _snapshot: &MetaSnapshot) {}

    fn on_leadership_lost(&self, shard: u32) {
        self.0.change(|state| state.leadership_lost.push(shard));
    }
}

/// A network in which no other server responds.
struct UnresponsiveNetwork(Arc<FakeEffects>);

impl PeerNetwork for UnresponsiveNetwork {
    fn send(&self, shard: u32, to: u64, _message: Vec<u8>) {
        unreachable!("shard {shard} has a message for peer {to}, which this test does not expect");
    }

    fn forward_request(&self, _shard: u32, to: u64, message: ShardMessage) {
        if let ShardMessage::Propose { command, .. } = &message {
            self.0.change(|state| state.forwarded.extend(command.kind.clone()));
        }
        message.reject(ShardError::Unavailable(format!("server {to} does not respond")));
    }

    fn leader_of(&self, _shard: u32) -> Option<u64> {
        Some(2)
    }
}

impl FakeEffects {
    fn announce(&self, task_def: String) {
        for handle in self.handles.get().unwrap() {
            let _ =
                handle.inbox.send(ShardMessage::PollWaiting { tenant: TENANT.to_owned(), task_def: task_def.clone() });
        }
    }

    fn send(self: &Arc<Self>, shard: u32, messages: Vec<OutboxMessage>) {
        if self.hold_outbox.load(Ordering::SeqCst) {
            return self.change(|state| state.held.extend(messages.into_iter().map(|message| (shard, message))));
        }
        let effects = self.clone();
        tokio::spawn(async move {
            for message in messages {
                let (reply, receiver) = oneshot::channel();
                let propose = ShardMessage::Propose { command: Box::new(message.command), reply: Some(reply.into()) };
                let _ = effects.handle(message.target_shard).inbox.send(propose);
                if matches!(receiver.await, Ok(Ok(_))) {
                    let (target_shard, sequence) = (message.target_shard, message.sequence);
                    let kind = Kind::OutboxAcknowledged(internal::OutboxAcknowledged { target_shard, sequence });
                    let command = Box::new(Command { tenant: String::new(), kind: Some(kind) });
                    let _ = effects.handle(shard).inbox.send(ShardMessage::Propose { command, reply: None });
                }
            }
        });
    }
}

struct FakeClaimSource(Arc<FakeEffects>);

impl ClaimSource for FakeClaimSource {
    fn take_polls(&self, demand: PollDemand<'_>) -> Vec<ClaimTask> {
        self.0.control.needs_leader(demand.shard, "a claim");
        self.0.change(|state| {
            let waiting = state.waiting.iter().filter(|(_, name)| *name == demand.task_def);
            let polls: Vec<u64> =
                waiting.map(|(poll, _)| *poll).take(demand.queued_tasks + demand.expected_tasks).collect();
            polls
                .into_iter()
                .map(|poll_id| {
                    let name = state.waiting.remove(&poll_id).unwrap();
                    state.reserved.insert(poll_id, name.clone());
                    ClaimTask { task_def_name: name, poll_id, client_id: "worker".to_owned(), ..ClaimTask::default() }
                })
                .collect()
        })
    }

    fn has_waiting_polls(&self) -> bool {
        !self.0.state.lock().unwrap().waiting.is_empty()
    }

    fn on_remote_backlog(&self, _shard: u32, _backlog: Vec<TaskBacklog>) {}

    fn take_accompanying_poll(&self, _: u32, _: &str, _: &str) -> Option<(pb::PollTaskRequest, ForwardedPoll)> {
        None
    }

    fn accept_forwarded_poll(
        &self,
        _demand: PollDemand<'_>,
        _poll: pb::PollTaskRequest,
        _forwarded_poll: ForwardedPoll,
    ) {
    }
}

/// Data and settings of a server, which survive a crash.
#[derive(Clone)]
pub struct Setup {
    pub disk: MemoryDisk,
    pub stores: Vec<MemoryStore>,
    pub clock: Arc<TestClock>,
    pub memory_bytes: usize,
    pub log: LogConfig,
}

impl Setup {
    /// Creates the data of an empty server with this many run shards.
    pub fn new(run_shards: usize) -> Self {
        let clock = TestClock::default();
        clock.wall_ms.store(1_000_000, Ordering::SeqCst);
        Self {
            disk: MemoryDisk::default(),
            stores: vec![MemoryStore::default(); run_shards + 1].iter().map(MemoryStore::crash).collect(),
            clock: Arc::new(clock),
            memory_bytes: usize::MAX,
            log: LogConfig { cluster: CLUSTER, segment_bytes: 64 << 10, persist_bytes: 256 << 10 },
        }
    }

    /// Opens the server without running it.
    pub fn try_open(&self) -> Result<(), OpenError> {
        self.open(&Arc::default(), &Arc::default()).map(|_| ())
    }

    fn open(
        &self,
        effects: &Arc<FakeEffects>,
        failures: &Arc<Mutex<Vec<String>>>,
    ) -> Result<crate::shard::Shards<SwitchableRaft>, OpenError> {
        let environment = Environment {
            clock: self.clock.clone(),
            entropy: Arc::new(Counter(AtomicU64::new(1))),
            log_disk: Arc::new(self.disk.clone()),
            jobs: Arc::new(ThreadSpawner),
            timer_precision: TimerPrecision::SubMillisecond,
        };
        let (failures, changed) = (failures.clone(), effects.clone());
        let config = ShardsConfig {
            metrics: Arc::new(ServerMetrics::new(self.clock.clone())),
            copy_number: 0,
            replication: ReplicationConfig {
                network: Arc::new(UnresponsiveNetwork(effects.clone())),
                ..ReplicationConfig::single_server()
            },
            cluster: CLUSTER,
            run_shards: self.stores.len() as u32 - 1,
            memory_bytes: self.memory_bytes,
            flush_slice: 1,
            timer_page: 2,
            flush_after: crate::shard::limits::FLUSH_AFTER,
            chunk_bytes: CHUNK_BYTES,
            segment_bytes: self.log.segment_bytes,
            failure: Arc::new(move |failure: ServerFailure| {
                failures.lock().unwrap().push(failure.message);
                changed.changed.notify_waiters();
            }),
        };
        let stores = self.stores.iter().map(|store| Some(Arc::new(store.clone()) as Arc<dyn Store>)).collect();
        let effector: Arc<dyn EffectExecutor> = Arc::new(FakeExecutor(effects.clone()));
        let polls: Arc<dyn ClaimSource> = Arc::new(FakeClaimSource(effects.clone()));
        let control = effects.control.clone();
        let wrap = Arc::new(move |shard, raft| SwitchableRaft::new(shard, raft, control.clone()));
        open_with_consensus(&environment, stores, &effector, &polls, &config, self.log, wrap)
    }

    /// Opens and runs the server.
    pub fn start(self) -> Server {
        let (effects, failures) = (Arc::<FakeEffects>::default(), Arc::default());
        let shards = self.open(&effects, &failures).unwrap();
        effects.handles.set(shards.handles().to_vec()).unwrap();
        let segment_pins = shards.segment_pins();
        let task = tokio::spawn(shards.run());
        Server { setup: self, effects, failures, segment_pins, task, last_poll: AtomicU64::new(0) }
    }
}

/// A running server.
pub struct Server {
    pub setup: Setup,
    pub effects: Arc<FakeEffects>,
    pub failures: Arc<Mutex<Vec<String>>>,
    pub segment_pins: SegmentPins,
    task: tokio::task::JoinHandle<()>,
    last_poll: AtomicU64,
}

impl Server {
    /// Kills the server. Returns the data that a restart finds: the synced log, and the persisted content of the
    /// stores.
    pub fn crash(self) -> Setup {
        self.task.abort();
        let stores = self.setup.stores.iter().map(MemoryStore::crash).collect();
        Setup { disk: self.setup.disk.copy(), stores, ..self.setup }
    }

    /// Stops the server regularly.
    pub async fn stop(self) -> Setup {
        for handle in self.effects.handles.get().unwrap() {
            let (reply, receiver) = oneshot::channel();
            handle.inbox.send(ShardMessage::Stop { reply }).unwrap();
            tokio::time::timeout(TIMEOUT, receiver).await.expect("the shard stops").unwrap();
        }
        tokio::time::timeout(TIMEOUT, self.task).await.expect("the server stops").unwrap();
        Setup { disk: self.setup.disk.copy(), ..self.setup }
    }

    pub fn send(&self, shard: u32, message: ShardMessage) {
        // A failed shard has no receiver. Its reply is missing then, which tests check.
        let _ = self.effects.handle(shard).inbox.send(message);
    }

    /// Proposes a command without waiting for the reply.
    pub fn send_command(&self, shard: u32, kind: Kind) -> oneshot::Receiver<Result<Reply, ShardError>> {
        let (reply, receiver) = oneshot::channel();
        let command = Box::new(Command { tenant: TENANT.to_owned(), kind: Some(kind) });
        self.send(shard, ShardMessage::Propose { command, reply: Some(reply.into()) });
        receiver
    }

    pub async fn propose(&self, shard: u32, kind: Kind) -> Result<Reply, ShardError> {
        await_reply(self.send_command(shard, kind)).await
    }

    pub async fn read(&self, shard: u32, read: Read) -> Result<Vec<u8>, ShardError> {
        let (reply, receiver) = oneshot::channel();
        self.send(shard, ShardMessage::Read { tenant: TENANT.to_owned(), read, reply });
        await_reply(receiver).await
    }

    /// Returns the WfRun as clients get it.
    pub async fn wf_run(&self, id: &str) -> pb::WfRun {
        pb::WfRun::decode(self.read(0, Read::WfRun(wf_run_id(id))).await.unwrap().as_slice()).unwrap()
    }

    pub async fn meta(&self) -> MetaSnapshot {
        let (reply, receiver) = oneshot::channel();
        self.send(MachineConfig::META_SHARD, ShardMessage::Metadata { reply });
        await_reply(receiver).await.unwrap()
    }

    /// Waits until all shards have the metadata that is stored now.
    pub async fn deliver(&self) -> Result<Reply, ShardError> {
        let (reply, receiver) = oneshot::channel();
        self.send(MachineConfig::META_SHARD, ShardMessage::AwaitDelivery { reply });
        await_reply(receiver).await
    }

    pub async fn flush(&self, shard: u32) {
        let (reply, receiver) = oneshot::channel();
        self.send(shard, ShardMessage::Flush { reply });
        await_reply(receiver).await.unwrap();
    }

    /// Registers a chain of `tasks` tasks of TaskDef `task`, as WfSpec `name`.
    pub async fn define(&self, name: &str, tasks: usize) -> Result<Reply, ShardError> {
        self.propose(MachineConfig::META_SHARD, definitions(name, tasks)).await
    }

    /// Adds a waiting poll for TaskDef `task`. Returns its number.
    pub fn poll(&self) -> u64 {
        let number = self.last_poll.fetch_add(1, Ordering::SeqCst) + 1;
        self.effects.change(|state| state.waiting.insert(number, "task".to_owned()));
        self.effects.announce("task".to_owned());
        number
    }

    pub async fn run(&self, spec: &str, id: &str) -> Result<Reply, ShardError> {
        self.propose(0, run_wf(spec, id)).await
    }

    pub async fn report(&self, task: &TaskDispatch) -> Result<Reply, ShardError> {
        self.propose(0, report(task)).await
    }

    /// Waits until the shard serves requests again.
    pub async fn until_led(&self, shard: u32) {
        let read = || self.read(shard, Read::WfRun(wf_run_id("unknown")));
        let wait = async { while let Err(ShardError::Unavailable(_)) = read().await {} };
        tokio::time::timeout(TIMEOUT, wait).await.expect("the shard leads again");
    }

    /// Waits until the failure hook was called. Returns its message.
    pub async fn failure(&self) -> String {
        self.effects.until(|_| self.failures.lock().unwrap().first().cloned()).await
    }
}

async fn await_reply<T>(receiver: oneshot::Receiver<Result<T, ShardError>>) -> Result<T, ShardError> {
    let result = tokio::time::timeout(TIMEOUT, receiver).await.expect("a reply in time");
    result.unwrap_or_else(|_| Err(ShardError::Unavailable("the reply was dropped".to_owned())))
}

pub fn wf_run_id(id: &str) -> pb::WfRunId {
    pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None }
}

pub fn run_wf(spec: &str, id: &str) -> Kind {
    let request = pb::RunWfRequest { wf_spec_name: spec.to_owned(), id: Some(id.to_owned()), ..Default::default() };
    Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() })
}

pub fn report(task: &TaskDispatch) -> Kind {
    Kind::ReportTask(pb::ReportTaskRun {
        task_run_id: task.task.task_run_id.clone(),
        status: pb::TaskStatus::TaskSuccess as i32,
        attempt_number: task.task.attempt_number,
        ..Default::default()
    })
}

pub fn definitions(name: &str, tasks: usize) -> Kind {
    use pb::{node::Node, sleep_node::SleepLength, task_node::TaskToExecute, variable_assignment::Source};
    let task_def = pb::TaskDef { id: Some(pb::TaskDefId { name: "task".to_owned() }), ..Default::default() };
    let mut kinds = vec![Node::Entrypoint(pb::EntrypointNode {})];
    for _ in 0..tasks {
        let to_execute = TaskToExecute::TaskDefId(pb::TaskDefId { name: "task".to_owned() });
        kinds.push(Node::Task(pb::TaskNode {
            task_to_execute: Some(to_execute),
            timeout_seconds: 3600,
            ..Default::default()
        }));
    }
    if tasks == 0 {
        let seconds = pb::VariableValue { value: Some(pb::variable_value::Value::Int(60)), type_notes: Vec::new() };
        let seconds = pb::VariableAssignment { source: Some(Source::LiteralValue(seconds)), ..Default::default() };
        kinds.push(Node::Sleep(pb::SleepNode { sleep_length: Some(SleepLength::RawSeconds(seconds)) }));
    }
    kinds.push(Node::Exit(pb::ExitNode::default()));
    let last = kinds.len() - 1;
    let node_name = |position: usize| match position {
        0 => "0-entrypoint-ENTRYPOINT".to_owned(),
        position => format!("{position}-step"),
    };
    let nodes = kinds.into_iter().enumerate().map(|(position, kind)| {
        let edge = pb::Edge { sink_node_name: node_name(position + 1), ..Default::default() };
        let outgoing_edges = if position == last { Vec::new() } else { vec![edge] };
        (node_name(position), pb::Node { node: Some(kind), outgoing_edges, ..Default::default() })
    });
    let thread = pb::ThreadSpec { nodes: nodes.collect(), ..Default::default() };
    let wf_spec = pb::WfSpec {
        id: Some(pb::WfSpecId { name: name.to_owned(), major_version: 0, revision: 0 }),
        thread_specs: BTreeMap::from([("entrypoint".to_owned(), thread)]),
        entrypoint_thread_name: "entrypoint".to_owned(),
        ..Default::default()
    };
    let write = |key, value: Vec<u8>| meta_write::Write { key, value: Some(value) };
    Kind::MetaWrite(internal::MetaWrite {
        writes: vec![
            write(key::meta(MetaKind::TaskDef, TENANT, "task", &[]), task_def.encode_to_vec()),
            write(key::meta(MetaKind::WfSpec, TENANT, name, &[0, 0]), wf_spec.encode_to_vec()),
        ],
        ..Default::default()
    })
}
