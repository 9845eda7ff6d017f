//! Keeps the progress that running tasks report, and the calls that wait for it or for a change of a run. The server that
//! leads the shard of a run has both; nothing of it is stored.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use lh_machine::{
    admin::{FollowWfRunResponse, TaskProgress},
    internal::{RunWatch, run_watch::Kind},
    key,
};
use prost::Message;

use crate::{
    effects::limits,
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
    /// Identifies the entry of the run: another server, or this one after a while, has another entry.
    instance: u64,
    /// Sequence of the last progress message.
    sequence: u64,
    /// Number of changes of the run.
    changes: u64,
}

struct WatchedRun {
    shard: u32,
    /// Position of a follower that knows everything.
    end: Position,
    /// The latest progress: sequence, size and message.
    progress: VecDeque<(u64, usize, TaskProgress)>,
    progress_bytes: usize,
    /// Number of the last message by task guid and attempt. Workers repeat messages whose delivery is uncertain.
    last_numbers: HashMap<(String, i32), i64>,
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
            progress: VecDeque::new(),
            progress_bytes: 0,
            last_numbers: HashMap::new(),
            reported_ns: 0,
            followed_ns: None,
            followers: Vec::new(),
            stop_waits: Vec::new(),
            end_waits: Vec::new(),
        }
    }

    /// Adds a message unless it is a repetition. Drops the oldest ones beyond the limit.
    fn push(&mut self, message: TaskProgress) {
        let guid = message.task_run_id.as_ref().map(|id| id.task_guid.clone()).unwrap_or_default();
        let last_number = self.last_numbers.entry((guid, message.attempt_number)).or_default();
        if message.number <= *last_number {
            return;
        }
        *last_number = message.number;
        let bytes = message.encoded_len();
        self.end.sequence += 1;
        self.progress.push_back((self.end.sequence, bytes, message));
        self.progress_bytes += bytes;
        while self.progress_bytes > limits::RUN_PROGRESS_BYTES
            && let Some((_, dropped, _)) = self.progress.pop_front()
        {
            self.progress_bytes -= dropped;
        }
    }

    /// Returns the serialized news since a position.
    fn news(&self, after: Position) -> Vec<u8> {
        let known = if after.instance == self.end.instance { after.sequence } else { 0 };
        let from = self.progress.partition_point(|(sequence, ..)| *sequence <= known);
        let response = FollowWfRunResponse {
            position: self.end.to_bytes(),
            progress: self.progress.range(from..).map(|(.., message)| message.clone()).collect(),
            has_changed: (after.instance, after.changes) != (self.end.instance, self.end.changes),
        };
        response.encode_to_vec()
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
        // Instances of different servers and processes must differ.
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
        let run = state.run(shard, run_key);
        match request.kind {
            Some(Kind::Progress(batch)) => {
                let before = run.progress_bytes;
                // A message that this release cannot decode has no receiver here either.
                batch
                    .messages
                    .iter()
                    .filter_map(|bytes| TaskProgress::decode(&**bytes).ok())
                    .for_each(|it| run.push(it));
                run.reported_ns = now_ns;
                run.notify_followers();
                let after = run.progress_bytes;
                state.progress_bytes = (state.progress_bytes + after).saturating_sub(before);
                state.drop_oldest_progress();
                let _ = reply.send(Ok(Vec::new()));
            }
            Some(Kind::Follow(position)) => {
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
            // Followers get the other change that the same command causes.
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

    /// Returns all waiting calls of a shard, because another server leads it.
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
        let is_recent =
            |at_ns: u64, limit: std::time::Duration| u128::from(now_ns - at_ns.min(now_ns)) < limit.as_nanos();
        state.runs.retain(|_, run| {
            run.followers.retain(|(_, reply)| !reply.is_closed());
            run.stop_waits.retain(|reply| !reply.is_closed());
            run.end_waits.retain(|reply| !reply.is_closed());
            run.followed_ns.take_if(|at_ns| run.followers.is_empty() && !is_recent(*at_ns, limits::FOLLOWER_TTL));
            let has_progress = !run.progress.is_empty() && is_recent(run.reported_ns, limits::PROGRESS_TTL);
            run.followed_ns.is_some() || !run.stop_waits.is_empty() || !run.end_waits.is_empty() || has_progress
        });
        self.count(state);
    }

    fn count(&self, state: &mut WatchState) {
        state.progress_bytes = state.runs.values().map(|run| run.progress_bytes).sum();
        self.followed_runs.store(state.runs.values().filter(|run| run.followed_ns.is_some()).count(), Relaxed);
        self.stop_waits.store(state.runs.values().map(|run| run.stop_waits.len()).sum(), Relaxed);
        self.end_waits.store(state.runs.values().map(|run| run.end_waits.len()).sum(), Relaxed);
    }
}

impl WatchState {
    /// Drops the progress that has not grown for the longest time, until the rest fits.
    fn drop_oldest_progress(&mut self) {
        while self.progress_bytes > limits::ALL_PROGRESS_BYTES {
            let with_progress = self.runs.values_mut().filter(|run| run.progress_bytes > 0);
            let Some(oldest) = with_progress.min_by_key(|run| run.reported_ns) else { return };
            self.progress_bytes -= oldest.progress_bytes.min(self.progress_bytes);
            oldest.progress.clear();
            oldest.progress_bytes = 0;
        }
    }
}

#[cfg(test)]
#[path = "tests/run_watches.rs"]
mod tests;
