//! Keeps the progress that running tasks report, and the calls that wait for it or for a change of a run.
//!
//! Both are only in the memory of the server that leads the shard of the run.
//!
//! A *follower* here is a client that calls `FollowWfRun`, not a replica. Each response has a position, which the
//! client sends with its next call. That call waits until the run has progress or changes beyond the position. Other
//! calls wait for the end of a run, or for a *stop*: any command that may have made a running attempt unnecessary.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use lh_machine::{
    admin::{FollowWfRunResponse, RemovedStep, TaskProgress},
    internal::{RunWatch, run_watch::Kind},
    key,
};
use prost::Message;

use crate::{
    effects::{limits, progress_log::ProgressLog},
    ports::{Clock, RunChange, RunChangeKind, ShardError, WatchReply, WatchedCommands},
};

/// The watched runs of this server. A waiting call costs an entry here and a suspended future, but no thread.
pub struct RunWatches {
    clock: Arc<dyn Clock>,
    /// Number of runs with a follower: every command that changes them matters.
    followed_runs: AtomicUsize,
    /// Number of calls that wait for a stop, roughly: it is corrected by the next cleanup.
    stop_waits: AtomicUsize,
    /// The same for calls that wait for the end of a run.
    end_waits: AtomicUsize,
    state: Mutex<WatchState>,
}

#[derive(Default)]
struct WatchState {
    runs: HashMap<Vec<u8>, WatchedRun>,
    /// Size of the progress of all runs.
    progress_bytes: usize,
    last_instance: u64,
    cleaned_ns: u64,
}

/// Point up to which a follower knows a run. Clients get it as bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    /// Identifies the [`WatchedRun`] that the other fields refer to; 0 for a new follower. It differs on another
    /// server, and after a cleanup has removed the run.
    instance: u64,
    /// Place in the [`ProgressLog`] of the run.
    sequence: u64,
    /// Number of changes of the run.
    changes: u64,
}

struct WatchedRun {
    shard: u32,
    /// Position of a follower that knows everything.
    end: Position,
    log: ProgressLog,
    reported_ns: u64,
    /// Time of the last call of a follower; `None` = changes are not counted.
    followed_ns: Option<u64>,
    followers: Vec<(Position, WatchReply)>,
    stop_waits: Vec<WatchReply>,
    end_waits: Vec<WatchReply>,
}

impl Position {
    fn from_bytes(bytes: &[u8]) -> Self {
        let number = |index: usize| {
            let part = bytes.get(index * 8..index * 8 + 8).and_then(|part| part.try_into().ok());
            part.map_or(0, u64::from_le_bytes)
        };
        Self { instance: number(0), sequence: number(1), changes: number(2) }
    }

    fn to_bytes(self) -> Vec<u8> {
        [self.instance, self.sequence, self.changes].map(u64::to_le_bytes).concat()
    }
}

impl WatchedRun {
    fn new(shard: u32, instance: u64) -> Self {
        Self {
            shard,
            end: Position { instance, ..Position::default() },
            log: ProgressLog::default(),
            reported_ns: 0,
            followed_ns: None,
            followers: Vec::new(),
            stop_waits: Vec::new(),
            end_waits: Vec::new(),
        }
    }

    /// Returns the serialized news since a position.
    fn news(&self, after: Position) -> Vec<u8> {
        let known = match after.instance {
            0 => self.log.start_of_new_follower(),
            instance if instance == self.end.instance => after.sequence,
            // The position is from another log, so the follower gets all of this log.
            _ => 0,
        };
        let (mut page, sequence) = self.log.page(known);
        let rest = FollowWfRunResponse {
            position: Position { sequence, ..self.end }.to_bytes(),
            has_changed: (after.instance, after.changes) != (self.end.instance, self.end.changes),
            has_more: sequence < self.end.sequence,
            ..FollowWfRunResponse::default()
        };
        page.extend(rest.encode_to_vec());
        page
    }

    /// Replies to all followers. Most of them are at the same position.
    fn notify_followers(&mut self) {
        let mut latest: Option<(Position, Vec<u8>)> = None;
        for (position, reply) in std::mem::take(&mut self.followers) {
            if latest.as_ref().is_none_or(|(known, _)| *known != position) {
                latest = Some((position, self.news(position)));
            }
            let news = latest.as_ref().map(|(_, news)| news.clone()).unwrap_or_default();
            // The caller may have disconnected.
            let _ = reply.send(Ok(news));
        }
    }
}

impl WatchState {
    fn run(&mut self, shard: u32, run_key: Vec<u8>) -> &mut WatchedRun {
        let last_instance = &mut self.last_instance;
        self.runs.entry(run_key).or_insert_with(|| {
            *last_instance += 1;
            WatchedRun::new(shard, *last_instance)
        })
    }
}

impl RunWatches {
    /// Creates an empty registry.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        // Instance numbers must differ between servers and processes, so they start at the current time.
        let state = WatchState { last_instance: clock.wall_us().unsigned_abs(), ..WatchState::default() };
        let [followed_runs, stop_waits, end_waits] = Default::default();
        Self { clock, followed_runs, stop_waits, end_waits, state: Mutex::new(state) }
    }

    fn lock(&self) -> MutexGuard<'_, WatchState> {
        // No code that can panic runs under the lock.
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Handles a request about a run of a shard that this server leads.
    pub fn handle(&self, shard: u32, request: RunWatch, reply: WatchReply) {
        let now_ns = self.clock.monotonic_ns();
        let run_key = key::run(&request.tenant, &request.wf_run_id.unwrap_or_default());
        let mut state = self.lock();
        self.clean_up(&mut state, now_ns);
        let run = state.run(shard, run_key.clone());
        match request.kind {
            Some(Kind::Progress(batch)) => {
                run.reported_ns = now_ns;
                // A message that this release cannot decode has no receiver here either.
                let messages = batch.messages.iter().filter_map(|bytes| TaskProgress::decode(&**bytes).ok());
                state.append(&run_key, now_ns, |log| messages.for_each(|message| log.push_progress(message)));
                let _ = reply.send(Ok(Vec::new()));
            }
            Some(Kind::Follow(position)) => {
                // Changes were not counted while the run had no follower, so any earlier position counts as outdated.
                if run.followed_ns.replace(now_ns).is_none() {
                    run.end.changes += 1;
                    self.followed_runs.fetch_add(1, Relaxed);
                }
                let position = Position::from_bytes(&position);
                if position == run.end {
                    run.followers.push((position, reply));
                } else {
                    let _ = reply.send(Ok(run.news(position)));
                }
            }
            Some(Kind::Stop(_)) => {
                run.stop_waits.push(reply);
                self.stop_waits.fetch_add(1, Relaxed);
            }
            Some(Kind::End(_)) => {
                run.end_waits.push(reply);
                self.end_waits.fetch_add(1, Relaxed);
            }
            None => drop(reply.send(Err(ShardError::Unavailable("this release does not know the request".to_owned())))),
        }
    }

    /// Returns the commands that matter for the watched runs.
    pub fn watched_commands(&self) -> WatchedCommands {
        if self.followed_runs.load(Relaxed) > 0 {
            WatchedCommands::All
        } else if self.stop_waits.load(Relaxed) > 0 {
            WatchedCommands::Stops
        } else if self.end_waits.load(Relaxed) > 0 {
            WatchedCommands::Ends
        } else {
            WatchedCommands::None
        }
    }

    /// Notifies the callers that watch these runs.
    pub fn on_runs_changed(&self, changes: Vec<RunChange>) {
        let mut state = self.lock();
        for RunChange { run_key, kind } in changes {
            let Some(run) = state.runs.get_mut(&run_key) else { continue };
            // The command that ends a run also reports another kind of change, so followers can skip the end.
            if run.followed_ns.is_some() && kind != RunChangeKind::End {
                run.end.changes += 1;
                run.notify_followers();
            }
            let waits = match kind {
                RunChangeKind::Stop => &mut run.stop_waits,
                RunChangeKind::End => &mut run.end_waits,
                RunChangeKind::Other => continue,
            };
            waits.drain(..).for_each(|reply| drop(reply.send(Ok(Vec::new()))));
        }
        self.clean_up(&mut state, self.clock.monotonic_ns());
    }

    /// Keeps the steps of a run that continues as new, if it has followers or progress.
    pub fn on_steps_removed(&self, run_key: &[u8], steps: &[RemovedStep]) {
        let now_ns = self.clock.monotonic_ns();
        let mut state = self.lock();
        let Some(run) = state.runs.get_mut(run_key) else { return };
        if run.followed_ns.is_some() {
            run.reported_ns = now_ns;
        } else if run.log.bytes() == 0 {
            return;
        }
        state.append(run_key, now_ns, |log| steps.iter().for_each(|step| log.push_step(step)));
    }

    /// Answers all waiting calls of a shard with `NotLeader`, so that they are repeated at the new leader.
    pub fn on_leadership_lost(&self, shard: u32) {
        let mut state = self.lock();
        for (_, run) in state.runs.extract_if(|_, run| run.shard == shard) {
            let waiting = run.followers.into_iter().map(|(_, reply)| reply).chain(run.stop_waits).chain(run.end_waits);
            waiting.for_each(|reply| drop(reply.send(Err(ShardError::NotLeader))));
        }
        self.count(&mut state);
    }

    /// Removes disconnected callers, and runs that are neither followed nor have recent progress.
    fn clean_up(&self, state: &mut WatchState, now_ns: u64) {
        if now_ns.saturating_sub(state.cleaned_ns) < limits::WATCH_CLEANUP_INTERVAL.as_nanos() as u64 {
            return;
        }
        state.cleaned_ns = now_ns;
        let is_recent = |at_ns: u64, limit: Duration| u128::from(now_ns - at_ns.min(now_ns)) < limit.as_nanos();
        state.runs.retain(|_, run| {
            run.followers.retain(|(_, reply)| !reply.is_closed());
            run.stop_waits.retain(|reply| !reply.is_closed());
            run.end_waits.retain(|reply| !reply.is_closed());
            run.followed_ns.take_if(|at_ns| run.followers.is_empty() && !is_recent(*at_ns, limits::FOLLOWER_TTL));
            let has_progress = run.log.bytes() > 0 && is_recent(run.reported_ns, limits::PROGRESS_TTL);
            run.followed_ns.is_some() || !run.stop_waits.is_empty() || !run.end_waits.is_empty() || has_progress
        });
        self.count(state);
    }

    fn count(&self, state: &mut WatchState) {
        state.progress_bytes = state.runs.values().map(|run| run.log.bytes()).sum();
        self.followed_runs.store(state.runs.values().filter(|run| run.followed_ns.is_some()).count(), Relaxed);
        self.stop_waits.store(state.runs.values().map(|run| run.stop_waits.len()).sum(), Relaxed);
        self.end_waits.store(state.runs.values().map(|run| run.end_waits.len()).sum(), Relaxed);
    }
}

impl WatchState {
    /// Adds entries to the log of a run, if the run is watched, and sends them to its followers.
    fn append(&mut self, run_key: &[u8], now_ns: u64, add: impl FnOnce(&mut ProgressLog)) {
        let Some(run) = self.runs.get_mut(run_key) else { return };
        let before = run.log.bytes();
        add(&mut run.log);
        run.end.sequence = run.log.end();
        run.notify_followers();
        self.progress_bytes = (self.progress_bytes + run.log.bytes()).saturating_sub(before);
        self.limit_progress(now_ns);
    }

    /// Shortens large and idle logs until all logs fit, so that such logs do not displace the text that a task is still
    /// streaming.
    fn limit_progress(&mut self, now_ns: u64) {
        let cost = |run: &WatchedRun| {
            let idle = Duration::from_nanos(now_ns.saturating_sub(run.reported_ns));
            run.log.bytes() as u64 * (1 + idle.min(limits::PROGRESS_TTL).as_secs())
        };
        while self.progress_bytes > limits::ALL_PROGRESS_BYTES {
            let with_progress = self.runs.values_mut().filter(|run| run.log.bytes() > 0);
            let Some(run) = with_progress.max_by_key(|run| cost(run)) else { return };
            let before = run.log.bytes();
            run.log.drop_older_half();
            self.progress_bytes = self.progress_bytes.saturating_sub(before - run.log.bytes());
        }
    }
}

#[cfg(test)]
#[path = "tests/run_watches.rs"]
mod tests;
