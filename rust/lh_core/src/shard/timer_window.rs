//! Keeps only the next timers of a shard in memory, because every retained or sleeping run has a timer (decision 004).
//!
//! ```text
//!   timer table, sorted by due time:   [ fired ][ window: handed to the effects )end[ in the store only ...
//! ```
//!
//! Every armed timer before the window's end has been handed to the effects. When few of them are left, the leader
//! reads the next page of the table. When there are too many, it takes the latest back. Neither step depends on the
//! clock, so the effects know the next timer however far away it is.

use std::collections::BTreeSet;

use lh_machine::{
    Command, State, TimerUpdate,
    internal::{FireTimer, command::Kind},
    key,
    mutants::{self, Mutant},
};

use super::{
    leader::{FetchPurpose, Leader},
    replica_core::ReplicaCore,
    replication::consensus::Consensus,
    store_jobs::fetch::FetchReply,
};
use crate::ports::{DiskSpace, FailureKind, ShardMessage};

const TABLE_START: [u8; 1] = [key::TABLE_TIMER];
const TABLE_END: [u8; 1] = [key::TABLE_TIMER + 1];

/// Number of pages above which a window shrinks to half of that.
const PAGES_MAX: usize = 4;

/// The timers that a leader has handed to the effects.
#[derive(Debug)]
pub struct TimerWindow {
    /// Number of timers that are read at a time.
    page_length: usize,
    /// The timers that have not fired yet.
    keys: BTreeSet<Vec<u8>>,
    /// The first key after the window.
    end: Vec<u8>,
    /// The first timer that has not been checked since the clock was set back.
    recheck_start: Vec<u8>,
    is_scanning: bool,
}

/// A read of one page of the timer table.
#[derive(Debug)]
pub struct TimerScan {
    start: Vec<u8>,
    /// Whether the page is for the check after a clock was set back, and not for the window.
    is_recheck: bool,
}

/// All armed timers from the start of a scan to `end`.
struct TimerPage {
    keys: BTreeSet<Vec<u8>>,
    end: Vec<u8>,
}

impl TimerPage {
    /// Combines the result of a scan with the changes that the store may lack.
    fn new(scan: &TimerScan, stored: FetchReply, state: &State) -> Self {
        let mut keys: BTreeSet<Vec<u8>> = stored.into_iter().map(|(key, _)| key).collect();
        let end = keys.last().map_or(TABLE_END.to_vec(), |last| [last.as_slice(), &[0]].concat());
        for (key, is_armed) in state.unflushed_timers(&scan.start, &end) {
            if !is_armed {
                keys.remove(key);
            } else if !mutants::is_on(Mutant::UnflushedTimerMissed) {
                keys.insert(key.clone());
            }
        }
        Self { keys, end }
    }
}

impl TimerWindow {
    /// Creates the empty window of a new leader.
    pub fn new(page_length: usize) -> Self {
        let end = if mutants::is_on(Mutant::TimersLostAtRestart) { TABLE_END } else { TABLE_START };
        let recheck_start = TABLE_END.to_vec();
        Self { page_length, keys: BTreeSet::new(), end: end.to_vec(), recheck_start, is_scanning: false }
    }

    /// Reduces the updates of a batch to those that the effects need, and adds the timers that leave a full window.
    pub fn filter(&mut self, updates: &mut Vec<TimerUpdate>) {
        updates.retain(|update| {
            let key = key::timer(update.due_ms, &update.tenant, &update.wf_run_id);
            if key >= self.end {
                return false;
            }
            if update.is_armed {
                self.keys.insert(key);
            } else {
                self.keys.remove(&key);
            }
            true
        });
        updates.extend(self.shrink().iter().filter_map(|key| to_update(key, false)));
    }

    /// Frees the place of a timer that the effects have fired. They repeat a refused timer by themselves, so timers
    /// that cannot be executed for now, such as schedules on a full disk, do not hold up the others.
    pub fn on_proposed(&mut self, command: &Command) {
        if let Some(Kind::FireTimer(FireTimer { due_ms, wf_run_id: Some(id), .. })) = &command.kind {
            self.keys.remove(&key::timer(*due_ms, &command.tenant, id));
        }
    }

    /// Starts to propose all timers before their time, so that the machine finds the timers that a wrong clock has set.
    pub fn recheck_all(&mut self) {
        self.recheck_start = TABLE_START.to_vec();
    }

    /// Returns the page that is needed next, if any.
    pub fn next_scan(&self) -> Option<TimerScan> {
        if self.keys.len() < self.page_length && self.end != TABLE_END {
            return Some(TimerScan { start: self.end.clone(), is_recheck: false });
        }
        (self.recheck_start != TABLE_END).then(|| TimerScan { start: self.recheck_start.clone(), is_recheck: true })
    }

    /// Moves the end of a full window back, and returns the timers that are beyond it then.
    fn shrink(&mut self) -> BTreeSet<Vec<u8>> {
        let length_max = PAGES_MAX * self.page_length;
        if self.keys.len() <= length_max {
            return BTreeSet::new();
        }
        let end = self.keys.iter().nth(length_max / 2).expect("the window is full").clone();
        let evicted = self.keys.split_off(&end);
        if !mutants::is_on(Mutant::EvictedTimerForgotten) {
            self.end = end;
        }
        evicted
    }
}

impl Leader {
    /// Reads the next page of timers if it is needed. After an outage, millions may be due, so the next page waits
    /// until the shard has executed the earlier ones.
    pub fn scan_timers_if_needed<C>(&mut self, core: &mut ReplicaCore<C>) {
        if self.timers.is_scanning || self.is_stopping {
            return;
        }
        let Some(scan) = self.timers.next_scan() else { return };
        let queued = self.ready.iter().chain(&self.unfetched);
        let queued_timers = queued.filter(|pending| matches!(pending.command.kind, Some(Kind::FireTimer(_)))).count();
        let lacks_space = scan.is_recheck && core.parts.disk_space.get() >= DiskSpace::Full;
        if queued_timers <= self.timers.page_length && !lacks_space {
            self.scan_timers(core, scan, false);
        }
    }

    /// Starts a scan; [`Leader::on_timers_scanned`] continues with its result.
    pub(super) fn scan_timers<C>(&mut self, core: &mut ReplicaCore<C>, scan: TimerScan, is_repeated: bool) {
        self.timers.is_scanning = true;
        let ticket = core.scan(scan.start.clone()..TABLE_END.to_vec(), self.timers.page_length);
        self.await_fetch(core, ticket, FetchPurpose::Timers(scan), is_repeated);
    }

    /// Uses a page. No flush may have been completed since its scan began: the timers of that flush could be missing
    /// both from the page and from the unflushed changes.
    pub(super) fn on_timers_scanned<C: Consensus>(
        &mut self,
        core: &mut ReplicaCore<C>,
        scan: &TimerScan,
        stored: FetchReply,
    ) {
        self.timers.is_scanning = false;
        let page = TimerPage::new(scan, stored, &core.parts.state);
        let Some(mut timers) = page.keys.iter().map(|key| to_update(key, true)).collect::<Option<Vec<_>>>() else {
            return core.fail_as(FailureKind::Damage, "the store is damaged: the key of a timer cannot be read");
        };
        let position = if scan.is_recheck { &mut self.timers.recheck_start } else { &mut self.timers.end };
        // Otherwise the window has shrunk during the scan, or the clock was set back again.
        if *position == scan.start {
            *position = page.end;
            if scan.is_recheck {
                timers.into_iter().for_each(|timer| self.handle_message(core, early_proposal(timer)));
            } else if !timers.is_empty() {
                self.timers.filter(&mut timers);
                core.parts.effector.update_timers(core.parts.shard, timers);
            }
        }
        self.scan_timers_if_needed(core);
    }
}

fn to_update(key: &[u8], is_armed: bool) -> Option<TimerUpdate> {
    let key::TimerKey { due_ms, tenant, wf_run_id } = key::parse_timer(key)?;
    Some(TimerUpdate { due_ms, tenant, wf_run_id, is_armed })
}

fn early_proposal(TimerUpdate { due_ms, tenant, wf_run_id, .. }: TimerUpdate) -> ShardMessage {
    let timer = FireTimer { wf_run_id: Some(wf_run_id), due_ms, ..Default::default() };
    let command = Command { tenant, kind: Some(Kind::FireTimer(timer)) };
    ShardMessage::Propose { command: Box::new(command), reply: None }
}
