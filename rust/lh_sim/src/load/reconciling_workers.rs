//! Simulates workers that never die, lose deliveries on broken connections, and reconcile their claims (04/E-2300).
//!
//! The server notices a broken connection late. Until then it delivers to the old stream, even after the worker has
//! opened a new one and reconciled its claims.
//!
//! Each worker runs two loops. `serve_stream` polls and executes tasks, and sometimes drops a delivery. `reconcile`
//! lists the worker's claims, and reports a claim as missing if it belongs to an old stream and the worker does not
//! hold it. It then checks the server: a lost attempt must no longer be claimed, and a running attempt must have been
//! listed. A failed check is recorded in the history as `Unsettled`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use lh_core::ports::{Delivery, PollService};
use lh_machine::{
    Read,
    admin::{ClaimSettlement, PollOrigin, SettleClaimsResponse, TaskClaim, claim_settlement::Outcome},
    internal::command::Kind,
    pb,
};
use prost::Message;
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    fault_counts::FaultKind,
    history::{CallOutcome, HistoryEvent},
    load::{
        clients::{READ_TIMEOUT, outcome},
        workers::TaskReporter,
    },
    random::Random,
    server::ServerProcess,
    simulation::Simulation,
    specs,
    view::{milliseconds, task_name},
};

/// Time without a task after which a worker withdraws its polls.
const WITHDRAW_AFTER: Duration = Duration::from_secs(2);

/// Time after which a worker gives up a stream that does not end although its polls are withdrawn.
const ABORT_AFTER: Duration = Duration::from_secs(15);

/// Percentage of deliveries with which the connection breaks.
const RESET_PERCENT: u64 = 15;

/// A TaskRun, as in histories, the number of an attempt, and the stream for which it was claimed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClaimKey {
    task: String,
    attempt: i32,
    stream: u64,
}

/// What a worker knows, and what only the simulator knows.
#[derive(Clone, Default)]
struct WorkerState {
    /// The stream that is open; 0 = none.
    open_stream: u64,
    /// Streams that have ended without an error. A real worker would not reconcile because of them.
    finished_streams: BTreeSet<u64>,
    /// Streams that are broken, but on which the server still delivers.
    unnoticed_streams: BTreeSet<u64>,
    /// Attempts that have arrived, and whose reports are not acknowledged.
    held: BTreeMap<ClaimKey, pb::TaskRunId>,
    /// Attempts that the server has sent on a broken connection.
    lost: BTreeMap<ClaimKey, pb::TaskRunId>,
}

struct ReconcilingWorker {
    simulation: Arc<Simulation>,
    number: u64,
    state: Mutex<WorkerState>,
}

/// Runs tasks until it is aborted. `number` is not 0.
pub async fn work(simulation: Arc<Simulation>, number: u64, mut random: Random) {
    let worker = Arc::new(ReconcilingWorker { simulation, number, state: Mutex::default() });
    let mut reconciling_random = random.fork();
    let polling = async {
        for stream in 1..u64::MAX {
            worker.serve_stream(stream, &mut random).await;
            sleep(Duration::from_millis(random.within(1..200))).await;
        }
    };
    let reconciling = async {
        loop {
            sleep(Duration::from_millis(reconciling_random.within(100..900))).await;
            worker.reconcile(&mut reconciling_random).await;
        }
    };
    tokio::select! {
        biased;
        () = polling => {}
        () = reconciling => {}
    }
}

fn key_of(task: &pb::ScheduledTask, stream: u64) -> ClaimKey {
    ClaimKey { task: task_name(task.task_run_id.as_ref()), attempt: task.attempt_number, stream }
}

fn key_of_claim(claim: &TaskClaim) -> ClaimKey {
    let stream = claim.origin.unwrap_or_default().stream;
    ClaimKey { task: task_name(claim.task_run_id.as_ref()), attempt: claim.attempt_number, stream }
}

fn run_of(task: &str) -> &str {
    task.split('/').next().unwrap_or_default()
}

/// The server's end of a stream.
struct ServedStream {
    server: Arc<ServerProcess>,
    number: u64,
    deliveries: UnboundedReceiver<Delivery>,
}

impl Drop for ServedStream {
    fn drop(&mut self) {
        self.deliveries.close();
        self.server.runner.dispatcher.close(self.number, &mut self.deliveries);
    }
}

impl ReconcilingWorker {
    fn state(&self) -> MutexGuard<'_, WorkerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn client_id(&self, stream: u64) -> String {
        format!("settling-{}-{stream}", self.number)
    }

    /// Polls and runs tasks until the stream ends or breaks.
    async fn serve_stream(self: &Arc<Self>, stream: u64, random: &mut Random) {
        let server = self.simulation.wait_for_server().await;
        let dispatcher = server.runner.dispatcher.clone();
        let (number, deliveries) = dispatcher.open_stream(specs::TENANT);
        dispatcher.set_origin(number, PollOrigin { worker: self.number, stream, ..Default::default() });
        let mut served = ServedStream { server, number, deliveries };
        self.state().open_stream = stream;
        let name = specs::task_def(random.within(0..self.simulation.plan.task_defs));
        let client_id = self.client_id(stream);
        let poll = pb::PollTaskRequest { task_def_id: Some(pb::TaskDefId { name }), client_id, ..Default::default() };
        let (mut credits, mut is_withdrawn) = (random.within(1..4), false);
        while is_withdrawn || (0..credits).all(|_| dispatcher.enqueue(number, poll.clone()).is_ok()) {
            credits = 1;
            match timeout(if is_withdrawn { ABORT_AFTER } else { WITHDRAW_AFTER }, served.deliveries.recv()).await {
                _ if served.server.faults.has_ended() => break,
                Ok(Some(Delivery::Task { task, .. })) => {
                    if !self.simulation.is_fault_free() && random.chance(RESET_PERCENT) {
                        self.lose(&task, stream);
                        self.state().unnoticed_streams.insert(stream);
                        let noticed = Instant::now() + Duration::from_millis(random.within(0..2_500));
                        tokio::spawn(self.clone().lose_until(noticed, served, stream));
                        break;
                    }
                    self.execute(*task, stream, random);
                }
                Ok(Some(Delivery::Finished)) => {
                    self.state().finished_streams.insert(stream);
                    break;
                }
                Err(_) if !is_withdrawn => {
                    is_withdrawn = true;
                    dispatcher.half_close(number);
                }
                _ => break,
            }
        }
        self.state().open_stream = 0;
    }

    fn lose(&self, task: &pb::ScheduledTask, stream: u64) {
        self.simulation.fault_counters.count(FaultKind::DeliveryLost);
        self.state().lost.insert(key_of(task, stream), task.task_run_id.clone().unwrap_or_default());
    }

    /// Discards what the server delivers until it notices that the connection has broken.
    async fn lose_until(self: Arc<Self>, noticed: Instant, mut served: ServedStream, stream: u64) {
        while let Ok(Some(Delivery::Task { task, .. })) = timeout_at(noticed, served.deliveries.recv()).await {
            if self.state().open_stream > stream {
                self.simulation.fault_counters.count(FaultKind::DeliveryLate);
            }
            self.lose(&task, stream);
        }
        self.state().unnoticed_streams.remove(&stream);
    }

    fn execute(self: &Arc<Self>, task: pb::ScheduledTask, stream: u64, random: &mut Random) {
        let key = key_of(&task, stream);
        let client_id = self.client_id(stream);
        let attempt = task.attempt_number.max(0) as usize;
        self.simulation.record(HistoryEvent::Delivered { worker: client_id.clone(), task: key.task.clone(), attempt });
        self.state().held.insert(key.clone(), task.task_run_id.clone().unwrap_or_default());
        let pause_ms = random.within(if self.simulation.is_fault_free() { 1..150 } else { 1..1_800 });
        let reporter = TaskReporter { simulation: self.simulation.clone(), task, worker: client_id };
        let (worker, mut random) = (self.clone(), random.fork());
        tokio::spawn(async move {
            sleep(Duration::from_millis(pause_ms)).await;
            if reporter.report(true, 0, &mut random).await == CallOutcome::Ok {
                worker.state().held.remove(&key);
            }
        });
    }

    /// Has the attempts offered again that have not arrived, and then checks that the servers have listed all claims.
    async fn reconcile(self: &Arc<Self>, random: &mut Random) {
        let server = self.simulation.wait_for_server().await;
        let before = self.state().clone();
        let (claims, mut is_complete) = self.list_claims(&server).await;
        for (key, claim) in &claims {
            let state = self.state().clone();
            if key.stream == state.open_stream || state.held.contains_key(key) {
                continue;
            }
            if state.finished_streams.contains(&key.stream) {
                self.check_ended(&server, key, claim.task_run_id.clone().unwrap_or_default(), None).await;
            }
            is_complete &= self.report_missing(&server, claim, random).await;
        }
        if !is_complete {
            return;
        }
        let unlisted = before.held.into_iter().filter(|(key, _)| !claims.contains_key(key));
        for (key, id) in before.lost.into_iter().chain(unlisted) {
            self.state().lost.remove(&key);
            let reconciled_ms = claims.get(&key).map(|claim| claim.claimed_ms);
            // While a clock that was set back keeps the stamps still, a new claim of the stream looks like the old one.
            if reconciled_ms.is_some() && before.unnoticed_streams.contains(&key.stream) {
                continue;
            }
            self.check_ended(&server, &key, id, reconciled_ms).await;
        }
    }

    /// Returns the claims in all shards, and whether each has responded. A run that moves may escape one of two passes.
    async fn list_claims(&self, server: &ServerProcess) -> (BTreeMap<ClaimKey, TaskClaim>, bool) {
        let (mut claims, mut is_complete) = (BTreeMap::new(), true);
        for _ in 0..2 {
            let shards = 0..self.simulation.plan.run_shards;
            let replies: Vec<_> = shards.map(|shard| server.read_shard(shard, Read::Claims(self.number))).collect();
            let deadline = Instant::now() + READ_TIMEOUT;
            for reply in replies {
                let Ok(Ok(Ok(part))) = timeout_at(deadline, reply).await else {
                    is_complete = false;
                    continue;
                };
                let listed = SettleClaimsResponse::decode(part.as_slice()).expect("a shard lists valid claims");
                claims.extend(listed.claims.into_iter().map(|claim| (key_of_claim(&claim), claim)));
            }
        }
        (claims, is_complete)
    }

    /// Returns whether the settlement is acknowledged. A copy of it may arrive later, as after a timeout of the call.
    async fn report_missing(&self, server: &ServerProcess, claim: &TaskClaim, random: &mut Random) -> bool {
        let run = run_of(&key_of_claim(claim).task).to_owned();
        // If the attempt has timed out meanwhile, the settlement continues its failed run.
        self.simulation.record(HistoryEvent::Silent { run: run.clone() });
        let kind = Kind::SettleClaim(ClaimSettlement {
            claim: Some(claim.clone()),
            outcome: Outcome::Missing as i32,
            ..Default::default()
        });
        let is_acknowledged = outcome(server.propose(&run, kind.clone()), READ_TIMEOUT).await == CallOutcome::Ok;
        if is_acknowledged {
            self.simulation.fault_counters.count(FaultKind::ClaimReconciled);
        }
        let (simulation, delay) = (self.simulation.clone(), Duration::from_millis(random.within(1..1_500)));
        tokio::spawn(async move {
            sleep(delay).await;
            outcome(simulation.wait_for_server().await.propose(&run, kind), READ_TIMEOUT).await
        });
        is_acknowledged
    }

    /// Records a claim that must not exist, if it does.
    ///
    /// `reconciled_ms` is the time of the claim that has just been reconciled. Its attempt may have a later claim for
    /// the same stream, because the server has not noticed that the stream is broken. The next round reconciles that
    /// claim.
    async fn check_ended(
        &self,
        server: &ServerProcess,
        ClaimKey { task, attempt, stream }: &ClaimKey,
        id: pb::TaskRunId,
        reconciled_ms: Option<i64>,
    ) {
        let Ok(Ok(Ok(found))) = timeout(READ_TIMEOUT, server.read(run_of(task), Read::TaskRun(id))).await else {
            return;
        };
        let task_run = pb::TaskRun::decode(found.as_slice()).expect("a shard returns a valid TaskRun");
        let (worker, attempt) = (self.client_id(*stream), (*attempt).max(0) as usize);
        let is_claimed =
            |found: &pb::TaskAttempt| found.status() == pb::TaskStatus::TaskRunning && found.task_worker_id == worker;
        let Some(claimed) = task_run.attempts.get(attempt).filter(|found| is_claimed(found)) else { return };
        if reconciled_ms.is_none() || reconciled_ms == claimed.start_time.as_ref().map(milliseconds) {
            self.simulation.record(HistoryEvent::Unsettled { worker, task: task.clone(), attempt });
        }
    }
}
