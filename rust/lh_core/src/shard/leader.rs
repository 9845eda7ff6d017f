//! Holds the state that only the leader of a shard has: queued commands, the batch in flight and pending reads. The
//! value is dropped when another replica leads, and with it everything that could propose, execute effects or reply.
//!
//! ```text
//!   message ──admit──► ready ──close──► batch in flight ──► committed: effects executed, replies sent
//!                │       ▲              (batch_builder.rs)  (commit.rs)
//!                └ unfetched ┘
//! ```
//!
//! Before it joins a batch, an admitted command may also wait in these places, in this order:
//!
//! 1. `missed_definitions`, while the shard of a new leader lacks definitions that it has missed.
//! 2. `unfetched` and then `fetching`, if its records are not in memory. A *fetch* reads them from the store in the
//!    background and *pins* them, so that they are not evicted before the command is applied or rejected.
//! 3. `heavy`, if it would delay other commands. It joins a batch from there, without passing through `ready`.
//!
//! `load` counts the commands in all these places. Reads take another way: they wait in `read_index` until a quorum has
//! confirmed that this replica still leads, and are then served from the applied state.

use std::collections::{BTreeMap, VecDeque};

use lh_machine::{
    AdmissionClass, Command, Reply, State, missing_records,
    mutants::{self, Mutant},
    pb,
};

use super::{
    commit::InFlightBatch,
    heartbeats::Heartbeats,
    limits, moving_trees,
    reads::PendingRead,
    replica_core::ReplicaCore,
    store_jobs::fetch::{FetchExtent, FetchReply},
    store_jobs::retry_cache::RetryCache,
    timer_window::{TimerScan, TimerWindow},
};
use crate::ports::{
    DiskSpace, ForwardedPoll, PollDemand, QueueActivity, ReplySender, ShardActivity, ShardError, ShardMessage,
};
use crate::shard::{
    batching::{
        accompanying_polls::{AccompanyingPoll, AccompanyingPolls},
        admission::{
            AdmissionLevel, CALLER_DISCONNECTED, PendingCommand, QueueLoad, admission_class, check_admission,
            is_from_worker,
        },
        batch_pacer::BatchPacer,
        claims::{ClaimPlanner, QueueKey},
        expected_reports::ExpectedReports,
        grant_allowance::GrantAllowance,
        heavy_commands::HeavyCommands,
        missed_definitions::MissedDefinitions,
        overload::OverloadDetector,
        remote_polls::RemotePolls,
    },
    replication::{consensus::Consensus, read_index::ReadIndexQueue},
};

/// Purpose of a fetch.
pub enum FetchPurpose {
    /// A command that can join a batch once its records are in memory.
    Command(Box<PendingCommand>),
    /// A read that continues with the records.
    Read(Box<PendingRead>),
    /// The next claims of a queue.
    Claims(QueueKey),
    /// A page of timers.
    Timers(TimerScan),
}

/// A fetch in progress.
struct RunningFetch {
    purpose: FetchPurpose,
    /// The flush generation in which it started. Its values are stale in a later one.
    generation: u64,
    /// It repeats a stale fetch. No flush is completed until it has ended, so it cannot become stale too.
    is_repeated: bool,
}

/// Leader of a shard that has applied everything committed before: it executes effects and serves requests.
pub struct Leader {
    /// Term of its leadership.
    pub(super) term: u64,
    /// Commands whose records are in memory, in the order of their arrival.
    pub(super) ready: VecDeque<PendingCommand>,
    missed_definitions: MissedDefinitions,
    /// Commands whose records are missing, and that wait for a free fetch.
    pub(super) unfetched: VecDeque<PendingCommand>,
    /// Running fetches by ticket. Ordered, so that a shard that is dropped with pending replies drops them in the same
    /// order in every run of a simulation.
    fetching: BTreeMap<u64, RunningFetch>,
    /// Number of commands in [`Leader::fetching`].
    fetching_commands: usize,
    /// Records that were fetched for callers that had disconnected.
    retry_cache: RetryCache,
    pub(super) claims: ClaimPlanner,
    /// Records that were fetched for the claims of the next batch.
    pub(super) claim_pins: Vec<Vec<u8>>,
    pub(super) remote_polls: RemotePolls,
    pub(super) accompanying_polls: AccompanyingPolls,
    pub(super) timers: TimerWindow,
    /// Whether the shard stops once its queued commands are done.
    pub(super) is_stopping: bool,
    pub(super) heartbeats: Heartbeats,
    pub(super) pacer: BatchPacer,
    pub(super) expected_reports: ExpectedReports,
    /// Whether the next batch has been kept open for expected reports.
    pub(super) has_awaited_reports: bool,
    pub(super) overload: OverloadDetector,
    /// Commands whose records are in memory, but which would delay others.
    pub(super) heavy: HeavyCommands,
    /// The stamp at which the clock was last found to be set back. It keeps the check of all timers from starting
    /// twice.
    ahead_clock_ms: i64,
    /// Number and size of the commands that wait for a batch or for their records.
    pub(super) load: QueueLoad,
    pub(super) grants: GrantAllowance,
    /// End of the current batch window of a busy shard.
    pub(super) window_end_ns: Option<u64>,
    pub(super) in_flight: Option<InFlightBatch>,
    pub read_index: ReadIndexQueue,
}

impl Leader {
    /// Starts to lead, and resumes what was pending under the former leader: timers and outbox messages (04/TW-24).
    pub fn assume_leadership<C: Consensus>(core: &mut ReplicaCore<C>) -> Self {
        core.note_leader();
        let parts = &mut core.parts;
        let may_lead_again = !parts.consensus.is_sole_voter();
        let outbox = parts.state.outbox();
        if !outbox.is_empty() && !mutants::is_on(Mutant::OutboxLostAtRestart) {
            parts.effector.send_messages(parts.shard, outbox);
        }
        let mut claims = ClaimPlanner::new(parts.shard);
        claims.on_batch_applied(&parts.state);
        let (term, inherited_ms) = (parts.consensus.term(), parts.state.applied().last_stamp_ms);
        let mut leader = Self {
            term,
            timers: TimerWindow::new(parts.timer_page),
            is_stopping: false,
            heartbeats: Heartbeats::new(parts.shard, term, inherited_ms, !may_lead_again, parts.clock.monotonic_ns()),
            ready: VecDeque::new(),
            missed_definitions: MissedDefinitions::new(parts.clock.monotonic_ns()),
            unfetched: VecDeque::new(),
            fetching: BTreeMap::new(),
            fetching_commands: 0,
            retry_cache: RetryCache::default(),
            claims,
            claim_pins: Vec::new(),
            remote_polls: RemotePolls::default(),
            accompanying_polls: AccompanyingPolls::default(),
            pacer: BatchPacer::default(),
            expected_reports: ExpectedReports::default(),
            has_awaited_reports: false,
            overload: OverloadDetector::default(),
            heavy: HeavyCommands::new(parts.chunk_bytes),
            ahead_clock_ms: 0,
            load: QueueLoad::default(),
            grants: GrantAllowance::default(),
            window_end_ns: None,
            in_flight: None,
            read_index: ReadIndexQueue::default(),
        };
        leader.remote_polls.on_tick(core);
        leader.scan_timers_if_needed(core);
        leader
    }

    /// Begins a check of all timers if the clock was far ahead when the latest batch was stamped, and has been set back
    /// since (decision 018).
    pub fn detect_clock_set_back<C>(&mut self, core: &ReplicaCore<C>) {
        let latest_ms = core.parts.state.applied().last_stamp_ms;
        let is_set_back = latest_ms.saturating_sub(core.parts.clock.wall_ms()) > limits::CLOCK_SET_BACK_MIN_MS;
        if is_set_back && std::mem::replace(&mut self.ahead_clock_ms, latest_ms) != latest_ms {
            self.timers.recheck_all();
        }
    }

    /// Ends the leadership: timers and outbox messages of this shard are dropped on this server. Returns the batch in
    /// flight, whose outcome is not known yet, and the requests that were not executed, for the next leader.
    pub fn step_down<C>(mut self, core: &mut ReplicaCore<C>) -> (Option<InFlightBatch>, Vec<ShardMessage>) {
        let (shard, effector) = (core.parts.shard, core.parts.effector.clone());
        effector.on_leadership_lost(shard);
        let mut unfinished = self.read_index.drain();
        let ready =
            self.heavy.large.abandon_split().into_iter().chain(self.ready.drain(..)).chain(self.unfetched.drain(..));
        let mut commands: Vec<PendingCommand> = ready.chain(self.heavy.drain()).collect();
        for fetch in std::mem::take(&mut self.fetching).into_values() {
            match fetch.purpose {
                FetchPurpose::Command(waiting) => commands.push(*waiting),
                FetchPurpose::Read(read) => unfinished.push(read.into_message()),
                FetchPurpose::Claims(_) | FetchPurpose::Timers(_) => {}
            }
        }
        commands.extend(self.missed_definitions.drain());
        for PendingCommand { command, reply, pins, .. } in commands {
            core.unpin(&pins);
            unfinished.push(ShardMessage::Propose { command, reply });
        }
        core.unpin(&self.retry_cache.drain());
        core.unpin(&self.claim_pins);
        core.parts.new_runs.close_until(0);
        (self.in_flight, unfinished)
    }

    /// Handles a message of this server, or one that another server has forwarded.
    pub fn handle_message<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, message: ShardMessage) {
        if let ShardMessage::Propose { command, .. } = &message {
            self.timers.on_proposed(command);
            self.accompanying_polls.on_command();
        }
        let Some(message) = moving_trees::keep_or_send_on(core, message) else { return };
        match message {
            ShardMessage::Propose { command, reply } if self.heartbeats.is_foreign_expiry(&command) => {
                // The receiver may have been dropped.
                reply.into_iter().for_each(|reply| drop(reply.send(Ok(Reply::Done))));
            }
            ShardMessage::Propose { command, reply } => self.admit(core, command, reply),
            ShardMessage::PollWaiting { tenant, task_def } => self.claims.on_poll_waiting((tenant, task_def)),
            ShardMessage::ForwardPoll { tenant, poll, mut forwarded_poll } => {
                if std::mem::take(&mut forwarded_poll.precedes_report) {
                    self.accompanying_polls.hold(AccompanyingPoll { tenant, poll, forwarded_poll });
                } else {
                    self.accept_forwarded_poll(core, tenant, poll, forwarded_poll, &[]);
                }
            }
            ShardMessage::Watch { request, reply } => {
                core.parts.effector.watch_run(core.parts.shard, *request, reply);
            }
            // The former leader has sent this backlog, so it is outdated.
            ShardMessage::RemoteBacklog(_) => {}
            ShardMessage::Read { .. }
            | ShardMessage::Flush { .. }
            | ShardMessage::Metadata { .. }
            | ShardMessage::AwaitDelivery { .. } => {
                if let Some(message) = self.read_index.push(core, message) {
                    self.serve(core, message);
                }
            }
            // Numbers for the operator and for tests need no read index: they are outdated at once anyway.
            ShardMessage::TaskLoads { .. } | ShardMessage::Activity { .. } => self.serve(core, message),
            ShardMessage::Stop { .. } | ShardMessage::Group(_) => {
                unreachable!("the event loop of the shard handles it")
            }
        }
    }

    /// Proposes the timeouts of attempts whose heartbeats have stopped.
    pub fn expire_silent_attempts<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        if core.outage_log.is_in_outage() {
            self.heartbeats.skip_to(core.parts.clock.monotonic_ns());
        }
        for proposal in self.heartbeats.on_tick(core.parts.clock.monotonic_ns()) {
            self.handle_message(core, proposal);
        }
    }

    /// Offers the polls that have come with reports to the batch with these commands.
    pub(super) fn offer_accompanying_polls<C>(&mut self, core: &ReplicaCore<C>, commands: &[Command]) {
        let polls = self.accompanying_polls.take();
        if polls.is_empty() {
            return;
        }
        let mut fed: Vec<_> = commands.iter().flat_map(|command| core.parts.state.feedable_queues(command)).collect();
        fed.sort_unstable();
        for AccompanyingPoll { tenant, poll, forwarded_poll } in polls {
            self.accept_forwarded_poll(core, tenant, poll, forwarded_poll, &fed);
        }
    }

    /// Accepts a forwarded poll if its queue has a task, or is among the sorted queues that the next batch feeds.
    /// Otherwise the poll returns at once.
    fn accept_forwarded_poll<C>(
        &mut self,
        core: &ReplicaCore<C>,
        tenant: String,
        poll: pb::PollTaskRequest,
        mut forwarded_poll: ForwardedPoll,
        fed_queues: &[(&str, &str)],
    ) {
        let queue = (tenant, poll.task_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default());
        self.remote_polls.on_poll_arrived(&queue, forwarded_poll.supplier.take().map(u64::from));
        let is_fed = fed_queues.binary_search(&(queue.0.as_str(), queue.1.as_str())).is_ok();
        let queued_since_ms = core.parts.state.queued_since_ms(&queue.0, &queue.1);
        if let Some(since_ms) = queued_since_ms.or_else(|| is_fed.then(|| core.parts.clock.wall_ms())) {
            let queued = core.parts.state.queue_length(&queue.0, &queue.1);
            let (shard, tenant, task_def) = (core.parts.shard, queue.0.as_str(), queue.1.as_str());
            let demand =
                PollDemand { shard, tenant, task_def, queued_tasks: queued, expected_tasks: 0, holders: &[], since_ms };
            core.parts.polls.accept_forwarded_poll(demand, poll, forwarded_poll);
            self.claims.on_poll_waiting(queue);
        }
    }

    /// Serves reads for which a quorum has confirmed that this replica leads.
    pub fn serve_confirmed_reads<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        self.read_index.take_ready(core).into_iter().for_each(|message| self.serve(core, message));
    }

    /// Serves a request from the applied state.
    fn serve<C>(&mut self, core: &mut ReplicaCore<C>, message: ShardMessage) {
        match message {
            ShardMessage::Read { tenant, read, reply } => self.read(core, PendingRead::new(tenant, read, reply)),
            ShardMessage::Flush { reply } => core.flushes.add_waiter(reply),
            // The receiver may have been dropped.
            ShardMessage::Metadata { reply } => drop(reply.send(Ok(core.parts.state.meta().clone()))),
            ShardMessage::AwaitDelivery { reply } => {
                core.pending_replies.wait_for_outbox(&core.parts.state, reply.into())
            }
            ShardMessage::TaskLoads { reply } => {
                let loads = core.parts.state.task_loads(core.parts.clock.wall_ms());
                drop(reply.send(Ok(loads.into_iter().collect())));
            }
            ShardMessage::Activity { reply } => drop(reply.send(Ok(self.activity(&core.parts.state)))),
            other => unreachable!("{other:?} is not a read"),
        }
    }

    /// Prepares to stop: rejects what has not been started, and fails replies that wait for other shards.
    pub fn stop<C>(&mut self, core: &mut ReplicaCore<C>) {
        self.is_stopping = true;
        let stopping = || ShardError::Unavailable("the server is stopping".to_owned());
        self.read_index.drain().into_iter().for_each(|message| message.reject(stopping()));
        for pending in self.missed_definitions.drain().into_iter().chain(self.heavy.drain()) {
            self.reject(core, pending, "the server is stopping");
        }
        core.pending_replies.fail_all();
    }

    fn activity(&self, state: &State) -> ShardActivity {
        let queues = state.queues().into_iter().map(|queue| QueueActivity {
            tenant: queue.tenant.to_owned(),
            task_def: queue.name.to_owned(),
            length: queue.length,
            since_ms: state.queued_since_ms(queue.tenant, queue.name).unwrap_or_default(),
        });
        ShardActivity {
            applied_index: state.applied().index,
            is_busy: self.is_busy() || self.claims.has_candidates(state) || self.timers.next_scan().is_some(),
            queues: queues.collect(),
        }
    }

    /// Returns whether a command, a read or a fetch is pending.
    pub fn is_busy(&self) -> bool {
        self.in_flight.is_some()
            || !self.ready.is_empty()
            || !self.heavy.is_empty()
            || !self.missed_definitions.is_empty()
            || !self.unfetched.is_empty()
            || !self.fetching.is_empty()
    }

    /// Returns the commands that were admitted and have not joined a batch.
    pub(super) fn queued_commands(&self) -> impl Iterator<Item = &PendingCommand> {
        let fetching = self.fetching.values().filter_map(|fetch| match &fetch.purpose {
            FetchPurpose::Command(pending) => Some(&**pending),
            _ => None,
        });
        let queued = self.ready.iter().chain(&self.unfetched).chain(fetching);
        queued.chain(self.heavy.iter()).chain(self.missed_definitions.iter())
    }

    /// Returns whether no batch relies on records that are in memory.
    pub fn is_between_batches(&self) -> bool {
        self.in_flight.is_none() && !self.heavy.large.is_splitting()
    }

    /// Returns whether a written flush must not be completed yet. Otherwise no fetch would ever succeed in a shard that
    /// flushes faster than it fetches.
    pub fn has_repeated_fetch(&self) -> bool {
        self.fetching.values().any(|fetch| fetch.is_repeated)
    }

    /// Requests records; [`Leader::on_fetched`] continues with their values.
    pub(super) fn fetch<C>(&mut self, core: &mut ReplicaCore<C>, keys: Vec<Vec<u8>>, purpose: FetchPurpose) {
        let is_repeated = matches!(&purpose, FetchPurpose::Read(read) if read.is_restarted());
        self.start_fetch(core, keys, purpose, is_repeated);
    }

    fn start_fetch<C>(
        &mut self,
        core: &mut ReplicaCore<C>,
        keys: Vec<Vec<u8>>,
        purpose: FetchPurpose,
        is_repeated: bool,
    ) {
        self.fetching_commands += usize::from(matches!(purpose, FetchPurpose::Command(_)));
        let ticket = core.fetch(keys, FetchExtent::All);
        self.await_fetch(core, ticket, purpose, is_repeated);
    }

    /// Records what [`Leader::on_fetched`] must do with the values of a ticket.
    pub(super) fn await_fetch<C>(
        &mut self,
        core: &ReplicaCore<C>,
        ticket: u64,
        purpose: FetchPurpose,
        is_repeated: bool,
    ) {
        self.fetching.insert(ticket, RunningFetch { purpose, generation: core.flush_generation, is_repeated });
    }

    /// Continues with the purpose of a fetch.
    pub async fn on_fetched<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, ticket: u64, values: FetchReply) {
        let Some(RunningFetch { purpose, generation, .. }) = self.fetching.remove(&ticket) else { return };
        self.fetching_commands -= usize::from(matches!(purpose, FetchPurpose::Command(_)));
        let stale = generation != core.flush_generation;
        match purpose {
            FetchPurpose::Read(read) => self.resume_read(core, *read, values, stale),
            FetchPurpose::Timers(scan) if stale => self.scan_timers(core, scan, true),
            FetchPurpose::Timers(scan) => self.on_timers_scanned(core, &scan, values),
            // Runs may have changed and been evicted since the fetch started.
            purpose if stale => self.start_fetch(core, values.into_iter().map(|(key, _)| key).collect(), purpose, true),
            FetchPurpose::Claims(queue) => {
                core.insert_pinned(&values, &mut self.claim_pins).await;
                self.claims.on_fetched(queue);
            }
            FetchPurpose::Command(mut pending) => {
                core.insert_pinned(&values, &mut pending.pins).await;
                // Later commands may have overtaken it, so it must not be applied once its caller is gone.
                if pending.is_abandoned() {
                    let evicted = self.retry_cache.insert(std::mem::take(&mut pending.pins), &values);
                    core.unpin(&evicted);
                    self.reject(core, *pending, CALLER_DISCONNECTED);
                } else {
                    self.enqueue_or_fetch(core, *pending);
                }
            }
        }
        self.fetch_next(core);
    }

    /// Queues a command for the next batch, or for a fetch of its missing records.
    fn enqueue_or_fetch<C>(&mut self, core: &mut ReplicaCore<C>, pending: PendingCommand) {
        if missing_records(&core.parts.state, &pending.command, 0).is_empty() {
            self.enqueue(core, pending);
        } else {
            self.unfetched.push_back(pending);
        }
    }

    /// Queues a command whose records are in memory for the next batch.
    fn enqueue<C>(&mut self, core: &ReplicaCore<C>, mut pending: PendingCommand) {
        pending.evictions_seen = core.evictions;
        self.ready.extend(self.heavy.enqueue(pending, &core.parts.state));
    }

    /// Starts fetches for queued commands, up to the limit of concurrent ones.
    pub(super) fn fetch_next<C>(&mut self, core: &mut ReplicaCore<C>) {
        // Fetched records stay in memory until their command is applied, so free memory limits the fetches.
        let limit = core.free_run_capacity().min(limits::FETCHING_COMMANDS);
        let limit = if self.ready.is_empty() { limit.max(limits::COMMANDS_IN_FLIGHT_WHILE_OVERSIZE) } else { limit };
        while self.fetching_commands < limit {
            let Some(pending) = self.unfetched.pop_front() else { return };
            let keys = missing_records(&core.parts.state, &pending.command, 0);
            if keys.is_empty() {
                self.enqueue(core, pending);
            } else {
                self.fetch(core, keys, FetchPurpose::Command(Box::new(pending)));
            }
        }
    }

    /// Queues a proposed command, or rejects it by the limits of the shard. Commands without a caller (timers,
    /// unclaims) are never rejected: they would be repeated only after a restart.
    fn admit<C>(&mut self, core: &mut ReplicaCore<C>, command: Box<Command>, reply: Option<ReplySender>) {
        let mut pending = PendingCommand::new(command, reply);
        let class = admission_class(&pending.command);
        let is_overloaded = class == AdmissionClass::Run
            && (core.exceeds_memory_by(limits::OVERSIZE_REFUSE_DIVISOR)
                || self.pacer.is_backlogged(self.load.commands())
                || !self.admits_new_run(core));
        // The class `Removal` includes the import of a tree from another shard. The tree may be larger than the whole
        // queue, and stays frozen until it is admitted, so only a part of its size counts.
        let bytes =
            if class == AdmissionClass::Removal { pending.bytes.min(limits::BATCH_BYTES) } else { pending.bytes };
        let level = self.load.admission_level(bytes, core.run_memory_limit(), is_overloaded);
        let disk_space = core.parts.disk_space.get();
        let mut refusal = check_admission(&pending.command, class, level, disk_space);
        if disk_space == DiskSpace::Full && refusal.is_none() {
            refusal = self.grants.charge(&pending.command, &core.parts.state);
        }
        if let Some(error) = refusal
            && let Some(reply) = pending.reply.take()
        {
            core.refusals += u64::from(level == AdmissionLevel::Nothing && is_from_worker(&pending.command));
            // The receiver may have been dropped.
            return drop(reply.send(Err(error)));
        }
        self.load.add(pending.bytes);
        if let Some(pending) = self.missed_definitions.hold(core, pending) {
            self.enqueue_or_fetch(core, pending);
            self.fetch_next(core);
        }
    }

    /// Queues the commands that have waited for definitions, once those have arrived.
    pub fn release_held<C>(&mut self, core: &mut ReplicaCore<C>) {
        while let Some(pending) = self.missed_definitions.release(core) {
            if pending.is_abandoned() {
                self.reject(core, pending, CALLER_DISCONNECTED);
            } else {
                self.enqueue_or_fetch(core, pending);
                self.fetch_next(core);
            }
        }
    }

    /// Returns whether the shard is not overloaded, and publishes the result for the frontend.
    fn admits_new_run<C>(&mut self, core: &ReplicaCore<C>) -> bool {
        let now_ns = core.parts.clock.monotonic_ns();
        let admits_run = self.overload.admits_run(now_ns);
        core.parts.new_runs.close_until(self.overload.closed_until_ns(now_ns));
        admits_run
    }

    /// Replies with an error to a command that was not fully proposed and never will be.
    pub(super) fn reject<C>(&mut self, core: &mut ReplicaCore<C>, pending: PendingCommand, reason: &str) {
        self.load.remove(pending.bytes);
        core.unpin(&pending.pins);
        // The receiver may have been dropped.
        pending.reply.into_iter().for_each(|reply| drop(reply.send(Err(ShardError::Unavailable(reason.to_owned())))));
    }
}
