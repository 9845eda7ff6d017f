//! Runs the event loop of one shard: receives messages, closes batches, applies committed entries and flushes the
//! store.
//!
//! ```text
//!   inbox ──► leader.rs ──► batch in flight ──consensus, log──► committed ──apply──► effects, replies
//!                           (batch_builder.rs)                  (commit.rs; without effects: follower.rs)
//!                                               flush_scheduler.rs: flush sets ──► store, compaction of the log
//! ```
//!
//! One batch is in flight at a time. Runs are evicted only between two batches, so that the records that a batch was
//! closed with are still in memory when it is applied.
//!
//! The loop works in *turns* of a few milliseconds, between which the other shards and connections of its thread run. A
//! *tick* is the step of Raft's logical clock, and also starts the periodic checks.
//!
//! A replica starts as a [`Follower`]. After winning an election, it keeps that role until it has applied the first
//! entry of its own term, so `consensus.is_leader()` becomes true before the role is [`Leader`]. The loop ends when:
//!
//! * the server *stops*: new requests are rejected, and a last flush follows the commands that are under way;
//! * the replica *closes*: the server continues without it, and gets its inbox and requests as a [`ClosedReplica`];
//! * the shard *fails* (`core.has_failed`): the loop ends without a flush, and the requests in the inbox are rejected.

use std::{collections::VecDeque, sync::atomic::Ordering::Relaxed};

use lh_machine::{
    internal::command::Kind,
    mutants::{self, Mutant},
};
use tokio::{
    sync::{mpsc::UnboundedReceiver, oneshot},
    time::Instant,
};

use super::{
    event::ShardEvent,
    follower::Follower,
    former_leaders::FormerLeaders,
    leader::Leader,
    limits,
    opening::replica_opener::FormerReplica,
    precision_timer::PrecisionTimer,
    replica_core::{ReplicaCore, ReplicaParts},
    store_jobs::fetch::FetchReply,
};
use crate::shard::replication::{
    consensus::{CommittedEntry, Consensus, ConsensusError, EntryId, EntryPayload},
    disk_watch::DiskWatch,
    membership,
    raft::HEARTBEAT_TICKS,
    ticks::next_tick,
};
use crate::{
    environment::warn,
    ports::{DiskSpace, GroupRequest, ShardError, ShardMessage, TimerPrecision, shard_name},
};

/// Error that callers get while the server stops.
const STOPPING: &str = "the server is stopping";

/// Current role of the replica in its Raft group.
enum Role {
    Follower(Box<Follower>),
    Leader(Box<Leader>),
}

/// One replica of a shard.
pub struct Replica<C> {
    core: ReplicaCore<C>,
    role: Role,
    /// Set once the replica stops or closes. It has the callers that wait for the stop, and may be empty.
    stopping: Option<Vec<oneshot::Sender<()>>>,
    next_tick: Instant,
    former_leaders: FormerLeaders,
    disk_watch: DiskWatch,
    /// Results of fetches that are not loaded yet, with their tickets.
    fetched: VecDeque<(u64, FetchReply)>,
    /// Set once the replica closes while its server continues.
    closing: Option<PendingClose>,
}

/// State of a replica that closes while its server continues.
struct PendingClose {
    /// Requests that are not executed here any more.
    unfinished: Vec<ShardMessage>,
    reply: oneshot::Sender<Result<(), ShardError>>,
}

/// What remains of a replica that was closed while its server continues.
pub struct ClosedReplica {
    /// The inbox of the shard.
    pub inbox: UnboundedReceiver<ShardMessage>,
    /// Events that were not handled.
    pub events: UnboundedReceiver<ShardEvent>,
    /// Requests that were not executed.
    pub unfinished: Vec<ShardMessage>,
    /// Its term, its vote and the end of its log, which bind the next replica on this server.
    pub former: FormerReplica,
    /// Receives the outcome of [`GroupRequest::CloseReplica`].
    pub reply: oneshot::Sender<Result<(), ShardError>>,
}

impl<C: Consensus> Replica<C> {
    /// Creates a replica that has not started.
    pub fn new(parts: ReplicaParts<C>) -> Self {
        let follower = if parts.consensus.is_sole_voter() { Follower::for_startup() } else { Follower::default() };
        Self {
            next_tick: next_tick(parts.clock.as_ref(), limits::TICK_MS),
            core: ReplicaCore::new(parts),
            role: Role::Follower(Box::new(follower)),
            stopping: None,
            former_leaders: FormerLeaders::default(),
            disk_watch: DiskWatch::default(),
            fetched: VecDeque::new(),
            closing: None,
        }
    }

    /// Returns whether this replica is the only voter of its group.
    pub fn is_sole_voter(&self) -> bool {
        self.core.parts.consensus.is_sole_voter()
    }

    /// Runs until [`ShardMessage::Stop`], until every handle is dropped, or until the replica was closed by
    /// [`GroupRequest::CloseReplica`]: only then it returns what remains. Needs a runtime with time and I/O.
    pub async fn run(mut self) -> Option<ClosedReplica> {
        let mut timer = match PrecisionTimer::new(self.core.parts.timer_precision) {
            Ok(timer) => timer,
            Err(error) => {
                self.core.fail(&format!("timer: {error}"));
                return None;
            }
        };
        // With several voters, another one may be the leader.
        if self.core.parts.consensus.is_sole_voter()
            && let Err(error) = self.core.parts.consensus.campaign()
        {
            self.core.fail(&error.to_string());
        }
        self.core.publish_metadata();
        while !self.core.has_failed {
            self.core.turn_began_ns = self.core.parts.clock.monotonic_ns();
            self.process_events().await;
            // Evicting first avoids that commands which are found ready are checked a second time.
            if self.may_release() {
                self.core.release_memory(|| matches!(&self.role, Role::Leader(leader) if leader.has_repeated_fetch()));
                // A follower may have waited for free memory before its next entry.
                self.apply_as_follower().await;
            }
            self.process_messages().await;
            if let Role::Leader(leader) = &mut self.role {
                leader.release_held(&mut self.core);
                leader.close_batch(&mut self.core);
                leader.remote_polls.update(&self.core, &leader.claims);
            }
            self.process_ready().await;
            self.serve_confirmed_reads();
            self.core.flush_if_due();
            if self.is_finished() {
                break;
            }
            self.core.share_thread().await;
            self.count_busy_time();
            self.wait(&mut timer).await;
        }
        self.core.parts.leader.set_out_of_reach(false);
        match self.closing.take() {
            Some(PendingClose { unfinished, reply }) if !self.core.has_failed => {
                let consensus = &self.core.parts.consensus;
                let former = FormerReplica { hard_state: consensus.hard_state(), last_entry: consensus.last_entry() };
                let ReplicaParts { inbox, events: (_, events), .. } = self.core.parts;
                Some(ClosedReplica { inbox, events, unfinished, former, reply })
            }
            _ => {
                self.finish().await;
                None
            }
        }
    }

    /// Adds the time of this turn to the metrics. A shard that only spins for its sync is not busy.
    fn count_busy_time(&self) {
        let now_ns = self.core.parts.clock.monotonic_ns();
        let is_spinning = matches!(&self.role, Role::Leader(leader) if leader.in_flight.is_some() && leader.pacer.should_spin(now_ns));
        if !is_spinning {
            self.core.parts.metrics.busy_ns.fetch_add(now_ns.saturating_sub(self.core.turn_began_ns), Relaxed);
        }
    }

    /// Returns whether records may be evicted: no batch is in flight that relies on them.
    fn may_release(&self) -> bool {
        match &self.role {
            Role::Follower(_) => !self.core.is_amid_entry,
            Role::Leader(leader) => leader.is_between_batches(),
        }
    }

    /// Returns whether messages are accepted. While a replica opens or closes, they wait in the inbox of the shard.
    fn is_open(&self) -> bool {
        self.closing.is_none() && !matches!(&self.role, Role::Follower(follower) if follower.is_opening)
    }

    /// Handles the events of background jobs and peers that have arrived, and a tick if one is due.
    async fn process_events(&mut self) {
        for _ in 0..limits::BATCH_COMMANDS {
            let Ok(event) = self.core.parts.events.1.try_recv() else { break };
            self.handle_event(event);
            self.core.share_thread().await;
        }
        // The tick follows the events, because a heartbeat among them prevents an election. It precedes the messages,
        // because they may keep coming.
        self.tick();
        self.process_fetched().await;
        self.process_ready().await;
    }

    /// Loads fetched records for one turn. A new leader may fetch thousands of runs, and other requests must not wait
    /// for all of them.
    async fn process_fetched(&mut self) {
        let turn_began_ns = self.core.turn_began_ns;
        while self.core.turn_began_ns == turn_began_ns
            && let Some((ticket, values)) = self.fetched.pop_front()
        {
            self.core.open_fetches -= 1;
            match &mut self.role {
                Role::Leader(leader) => leader.on_fetched(&mut self.core, ticket, values).await,
                Role::Follower(follower) => follower.on_fetched(&mut self.core, ticket, &values).await,
            }
            self.core.share_thread().await;
        }
        self.apply_as_follower().await;
    }

    /// Handles the messages that have arrived, up to one batch.
    async fn process_messages(&mut self) {
        if self.is_open() {
            for _ in 0..limits::BATCH_COMMANDS {
                match self.core.parts.inbox.try_recv() {
                    Ok(message) => self.handle_message(message),
                    Err(_) => break,
                }
                self.core.share_thread().await;
            }
        }
    }

    /// Waits for the next event, message or deadline.
    async fn wait(&mut self, timer: &mut PrecisionTimer) {
        let (window, has_batch, poll_search_at) = match &self.role {
            Role::Follower(_) => (None, false, None),
            Role::Leader(leader) => (leader.window_end_ns, leader.in_flight.is_some(), leader.remote_polls.deadline()),
        };
        if let Some(end_ns) = window {
            let left = end_ns.saturating_sub(self.core.parts.clock.monotonic_ns());
            if let Err(error) = timer.set(left) {
                return self.core.fail(&format!("timer: {error}"));
            }
        }
        let pending_since = self.core.flushes.pending_since().filter(|_| self.core.can_flush());
        let flush_at = pending_since.map(|since| since + self.core.flush_delay());
        let wake_at = flush_at.into_iter().chain(poll_search_at).fold(self.next_tick, Instant::min);
        // Work that proceeds in slices remains, or the leader spins for its sync. No event would wake the loop for it.
        let stays_runnable = self.core.flushes.is_encoding()
            || !self.fetched.is_empty()
            || self.may_release() && self.core.parts.state.has_deferred_drops()
            || matches!(self.core.parts.timer_precision, TimerPrecision::SubMillisecond)
                && has_batch
                && self.should_spin();
        let is_open = self.is_open();
        tokio::select! {
            biased;
            Some(event) = self.core.parts.events.1.recv() => self.handle_event(event),
            message = self.core.parts.inbox.recv(), if is_open => match message {
                Some(message) => self.handle_message(message),
                None => self.stop(None),
            },
            expired = timer.wait_expired(), if window.is_some() => {
                if let Err(error) = expired {
                    self.core.fail(&format!("timer: {error}"));
                }
            }
            () = tokio::time::sleep_until(wake_at) => {}
            // Other tasks of this thread run first, then the loop continues.
            () = tokio::task::yield_now(), if stays_runnable => {}
        }
    }

    /// Returns whether to spin until the batch in flight is synced, instead of sleeping.
    fn should_spin(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.pacer.should_spin(self.core.parts.clock.monotonic_ns()))
    }

    fn tick(&mut self) {
        if Instant::now() >= self.next_tick {
            self.next_tick = next_tick(self.core.parts.clock.as_ref(), limits::TICK_MS);
            if !self.disk_watch.pauses_election(self.core.parts.consensus.leader_id() != 0) {
                self.core.parts.consensus.tick();
            }
            self.watch_disk();
            self.core.store_commit_if_due();
            self.core.flushes.check_log_length = true;
            membership::update_metrics(&self.core);
            self.count_stalled_time();
            let (shard, leader) = (self.core.parts.shard, self.core.parts.consensus.leader_id());
            let network = self.core.parts.network.as_ref();
            self.former_leaders.abandon_silent(shard, leader, network);
            self.core.parts.leader.set_out_of_reach(self.disk_watch.delays_callers() || network.is_unreachable(leader));
            if matches!(self.role, Role::Leader(_)) || leader != 0 && !self.core.parts.consensus.is_leader() {
                self.core.note_leader();
            }
            match &mut self.role {
                Role::Leader(leader) => {
                    leader.detect_clock_set_back(&self.core);
                    leader.scan_timers_if_needed(&mut self.core);
                    leader.read_index.retry(&mut self.core);
                    leader.remote_polls.on_tick(&self.core);
                    leader.accompanying_polls.on_tick();
                    leader.grants.on_tick(self.core.parts.disk_space.get());
                    leader.expire_silent_attempts(&mut self.core);
                }
                Role::Follower(follower) => follower.retry_held(&mut self.core),
            }
        }
    }

    /// Adds a tick to the time for which entries have been waiting. Each applied entry resets it.
    fn count_stalled_time(&self) {
        let metrics = &self.core.parts.metrics;
        let is_waiting = metrics.unapplied_entries.load(Relaxed) > 0;
        let stalled_ms = if is_waiting { metrics.stalled_ms.load(Relaxed) + limits::TICK_MS } else { 0 };
        metrics.stalled_ms.store(stalled_ms, Relaxed);
    }

    /// Hands the leadership over if the disk holds the shard up. A replica that does not lead and waits for its disk
    /// shows its group that it is still alive.
    fn watch_disk(&mut self) {
        let sync = self.core.oldest_sync();
        let ReplicaParts { consensus, shard, .. } = &mut self.core.parts;
        if let Some(successor) = self.disk_watch.on_tick(sync, || consensus.status()) {
            let shard = shard_name(*shard);
            warn(format_args!("shard {shard}: the disk hangs or is very slow, so server {successor} takes over"));
            consensus.transfer_leader(successor);
        }
        if self.disk_watch.is_keep_alive_due() && !consensus.is_leader() {
            self.core.send(self.core.parts.consensus.keep_alive());
        }
    }

    fn handle_event(&mut self, event: ShardEvent) {
        match event {
            ShardEvent::Persisted(ready) => self.core.on_persist_ready(ready),
            ShardEvent::RaftMessage(message) => match self.core.parts.consensus.step(&message) {
                Ok(()) => {}
                Err(ConsensusError::Fatal(failure)) => self.core.fail_as(failure.kind, &failure.message),
                Err(error) => {
                    let shard = shard_name(self.core.parts.shard);
                    warn(format_args!("shard {shard}: refused a message from another server: {error}"));
                }
            },
            ShardEvent::PeerDisconnected(peer) => self.core.parts.consensus.report_disconnected(peer),
            ShardEvent::ForwardedRequest(message) => self.handle_forwarded(message),
            ShardEvent::RequestReturned(message) => match &mut self.role {
                // The request was sent before the new leader had taken over, or no leader is known yet.
                Role::Follower(follower) if self.stopping.is_none() => follower.hold_request(message),
                _ => self.retry_returned(message),
            },
            ShardEvent::Fetched(results) => self.fetched.extend(results),
            ShardEvent::Flushed => self.core.flushes.on_flushed(),
            ShardEvent::DiskFull => self.core.flushes.fail_waiters(),
            ShardEvent::Failed(failure) => self.core.fail_as(failure.kind, &failure.message),
        }
    }

    fn handle_message(&mut self, message: ShardMessage) {
        if let Some(closing) = &mut self.closing {
            return closing.unfinished.push(message);
        }
        if self.stopping.is_some() && !is_unclaim(&message) {
            return message.reject(ShardError::Unavailable(STOPPING.to_owned()));
        }
        match (message, &mut self.role) {
            (ShardMessage::Stop { reply }, _) => self.stop(Some(reply)),
            (ShardMessage::Group(GroupRequest::CloseReplica { reply }), _) => self.close(reply),
            (ShardMessage::Group(request), _) => membership::handle_request(&mut self.core, request),
            (message, Role::Leader(leader)) => leader.handle_message(&mut self.core, message),
            (message, Role::Follower(follower)) => follower.handle_message(&mut self.core, message),
        }
    }

    /// Handles a returned request again unless its caller has disconnected. Later requests may have overtaken it, and
    /// its effect must not follow that of a command the caller sent afterwards.
    fn retry_returned(&mut self, message: ShardMessage) {
        if !message.is_abandoned() {
            self.handle_message(message);
        }
    }

    /// Handles a request that another server has forwarded. Only a leader accepts it: requests are forwarded once.
    fn handle_forwarded(&mut self, message: ShardMessage) {
        match (message, &mut self.role) {
            (message, _) if self.stopping.is_some() => message.reject(ShardError::NotLeader),
            // Remote backlogs concern followers too.
            (ShardMessage::RemoteBacklog(backlog), _) => {
                self.core.parts.polls.on_remote_backlog(self.core.parts.shard, backlog)
            }
            (message, Role::Leader(leader)) => leader.handle_message(&mut self.core, message),
            // This replica has won the election and is about to lead.
            (message, Role::Follower(follower)) if self.core.parts.consensus.is_leader() => {
                follower.hold_request(message)
            }
            (message, Role::Follower(_)) => message.reject(ShardError::NotLeader),
        }
    }

    /// Closes the replica while its server continues, unless it leads.
    fn close(&mut self, reply: oneshot::Sender<Result<(), ShardError>>) {
        if matches!(self.role, Role::Leader(_)) || self.core.parts.consensus.is_leader() {
            let reason = "this server leads the shard, so it cannot close its replica".to_owned();
            // The receiver may have been dropped.
            return drop(reply.send(Err(ShardError::Unavailable(reason))));
        }
        self.closing = Some(PendingClose { unfinished: Vec::new(), reply });
        self.stop(None);
    }

    /// Begins to stop; `is_finished` decides when the loop ends.
    fn stop(&mut self, reply: Option<oneshot::Sender<()>>) {
        self.stopping.get_or_insert_default().extend(reply);
        match &mut self.role {
            Role::Leader(leader) => leader.stop(&mut self.core),
            Role::Follower(follower) => {
                follower.abandon_uncertain_batch(&mut self.core);
                self.core.pending_replies.fail_all();
                follower.drain().into_iter().for_each(|message| self.handle_message(message));
            }
        }
    }

    /// Processes the outputs of the consensus: messages and records to sync, then entries to apply.
    async fn process_ready(&mut self) {
        while !self.core.has_failed {
            self.update_role();
            let Some(mut ready) = self.core.parts.consensus.ready() else { return };
            self.core.sync_and_send(&mut ready);
            for entry in ready.committed_entries {
                self.commit(entry).await;
            }
            let read_index = match &mut self.role {
                Role::Leader(leader) => &mut leader.read_index,
                Role::Follower(follower) => &mut follower.read_index,
            };
            ready.read_states.into_iter().for_each(|(token, index)| read_index.confirm(token, index));
        }
    }

    /// Serves reads whose read index is confirmed and applied.
    fn serve_confirmed_reads(&mut self) {
        match &mut self.role {
            Role::Leader(leader) => leader.serve_confirmed_reads(&mut self.core),
            Role::Follower(follower) => {
                let ready = follower.read_index.take_ready(&mut self.core);
                ready.into_iter().for_each(|message| Follower::serve(&mut self.core, message));
            }
        }
    }

    /// Updates the role after a leadership change. A deposed leader must step down before the next entry is applied.
    fn update_role(&mut self) {
        let consensus = &self.core.parts.consensus;
        let former_leader = self.core.parts.leader.get();
        let has_new_leader = self.core.parts.leader.set(consensus.leader_id());
        if has_new_leader {
            self.former_leaders.on_leader_changed(former_leader);
            membership::update_metrics(&self.core);
            if consensus.is_leader() && !consensus.is_sole_voter() {
                // Its heartbeats then leave in the same ticks as those of the other groups.
                self.next_tick = next_tick(self.core.parts.clock.as_ref(), HEARTBEAT_TICKS as u64 * limits::TICK_MS);
            }
        }
        if let Role::Leader(leader) = &self.role
            && !(consensus.is_leader() && consensus.term() == leader.term)
            && !mutants::is_on(Mutant::StepDownIgnored)
            && let Role::Leader(leader) = std::mem::replace(&mut self.role, Role::Follower(Box::default()))
        {
            let (proposed, unfinished) = leader.step_down(&mut self.core);
            let mut follower = Follower::after_leadership(proposed);
            if self.stopping.is_some() {
                follower.abandon_uncertain_batch(&mut self.core);
            }
            self.role = Role::Follower(Box::new(follower));
            unfinished.into_iter().for_each(|message| self.retry_returned(message));
        } else if has_new_leader && let Role::Follower(follower) = &mut self.role {
            follower.retry_held(&mut self.core);
        }
    }

    /// Applies a committed entry. A follower queues it first, because its records may have to be fetched.
    async fn commit(&mut self, entry: CommittedEntry) {
        if self.core.has_failed {
            return;
        }
        let entry_id = entry.id;
        match (entry, &mut self.role) {
            (entry, Role::Follower(follower)) => {
                follower.push_committed(entry);
                return self.apply_as_follower().await;
            }
            (CommittedEntry { payload: EntryPayload::Batch(_), .. }, Role::Leader(leader)) => {
                leader.commit(&mut self.core, entry_id).await;
            }
            (CommittedEntry { payload: EntryPayload::Membership(members), .. }, _) => {
                self.core.parts.state.set_conf_state(members)
            }
            (CommittedEntry { payload: EntryPayload::Blank, .. }, _) => self.core.chunks.clear(),
        }
        self.on_applied(entry_id);
    }

    /// Applies committed entries as long as their records are in memory.
    async fn apply_as_follower(&mut self) {
        // A stopping replica leaves the remaining entries to its next start.
        while self.stopping.is_none()
            && let Role::Follower(follower) = &mut self.role
            && let Some(entry_id) = follower.apply_next(&mut self.core).await
        {
            self.on_applied(entry_id);
        }
    }

    /// Records that an entry was applied. A new leader takes over with the first entry of its own term, because
    /// everything that was committed before is applied then.
    fn on_applied(&mut self, entry_id: EntryId) {
        if self.core.has_failed {
            return;
        }
        self.core.parts.state.set_applied(entry_id.index, entry_id.term);
        let ReplicaParts { metrics, state, .. } = &self.core.parts;
        metrics.applied_index.store(entry_id.index, Relaxed);
        metrics.stalled_ms.store(0, Relaxed);
        metrics.metadata.store(state.meta().len() as u64, Relaxed);
        self.core.parts.consensus.advance_apply_to(entry_id.index);
        self.core.flushes.mark_dirty();
        if self.core.parts.consensus.is_leader() || !mutants::is_on(Mutant::MetadataToldByLeader) {
            self.core.publish_metadata();
        }
        let consensus = &self.core.parts.consensus;
        if consensus.is_leader()
            && entry_id.term == consensus.term()
            && let Role::Follower(follower) = &mut self.role
            && follower.has_applied_all()
        {
            let waiting = follower.drain();
            self.role = Role::Leader(Box::new(Leader::assume_leadership(&mut self.core)));
            waiting.into_iter().for_each(|message| self.retry_returned(message));
        }
    }

    /// Returns whether a stopping shard has nothing left to do. Starts the last flush when only that is left.
    fn is_finished(&mut self) -> bool {
        if self.stopping.is_none() {
            return false;
        }
        if self.closing.is_some() {
            // The store of a closing replica will be deleted, so it needs no last flush.
            return self.core.open_fetches == 0 && (self.core.flushes.is_idle() || !self.core.can_flush());
        }
        if self.core.parts.disk_space.get() >= DiskSpace::Full {
            // Nothing more can be written, and everything acknowledged is in the log.
            return true;
        }
        let is_working = matches!(&self.role, Role::Leader(leader) if leader.is_busy());
        if is_working || self.core.open_fetches > 0 || !self.core.parts.inbox.is_empty() {
            return false;
        }
        // A follower may have applied only some chunks of a command; the log has all of them.
        !self.core.can_flush() || self.core.finish_flush()
    }

    /// Rejects remaining messages, so that no caller waits for a reply that never comes.
    async fn finish(mut self) {
        self.core.parts.inbox.close();
        for reply in self.stopping.take().into_iter().flatten() {
            let _ = reply.send(());
        }
        let reason = if self.core.has_failed { "the shard has failed" } else { "the server has stopped" };
        while let Some(message) = self.core.parts.inbox.recv().await {
            message.reject(ShardError::Unavailable(reason.to_owned()));
        }
    }
}

/// Returns whether the message releases the claim of a poll that had disconnected. It is accepted even while stopping:
/// without it the task would wait for a timeout (04/TW-23).
fn is_unclaim(message: &ShardMessage) -> bool {
    matches!(message, ShardMessage::Propose { command, .. } if matches!(command.kind, Some(Kind::UnclaimTask(_))))
}
