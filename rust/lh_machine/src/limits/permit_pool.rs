//! Distributes the permits of a limit for one value, such as one customer.
//!
//! Attempts and runs wait until others have ended, or until the period of earlier starts is over.
//!
//! A pool decides only from its own records, so it never grants more than its limit allows. A permit counts from the
//! grant on; as a start, it counts until a period after the claim.
//!
//! A *holder* is an attempt or a run that has a permit or waits for one. A limit can bound the holders that run at the
//! same time (`running`), and the starts within a period (`starts`). So the record of a holder that has ended may stay,
//! to count as a start. The fields of a record encode its state:
//!
//! ```text
//!   state     after                        fields                            counts in
//!   waiting   request                      granted_ms == 0                   waiting
//!   granted   decide                       granted_ms > 0, started_ms == 0   running, unstarted
//!   started   on_started                   started_ms > 0                    running, starts
//!   ended     give_back                    has_ended, started_ms > 0         starts
//! ```
//!
//! `started_ms` is `NOT_COUNTED` instead if the limit does not bound starts, once the period is over, or if the holder
//! has ended without starting. Such a record counts only in `running`, and is removed when its holder has ended.
//!
//! Requests and returns only change records; `permit_pools.rs` then calls [`PermitPool::decide`], which grants permits.
//! Records are changed only through `insert`, `change` and `remove`, in which `count` updates the derived sets and
//! sums.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::WorkOrder;
use crate::{
    MachineVersion, Stamp,
    admin::{Limit, limit::WhenFull},
    internal::{CountPermit, PermitHolder, PermitRecord, RequestPermit, permit_decision::Kind},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    state::packed_records::PackedRecords,
    version::{EARLY_REFUSALS, LIMIT_KEY_REMOVAL, RUNNING_WORK_COUNTS, WEIGHTED_STARTS},
};

/// Maximum number of holders that one command grants, refuses or replaces. A timer that is due at once continues.
pub const GRANTS_MAX: usize = 256;

/// On average, one of this many grants goes to the holder that has waited longest, whatever its priority, so that
/// nothing waits forever.
const GRANTS_PER_OLDEST: u64 = 9;

/// Maximum number of starts that a pool with weights counts at a time, because each of them has a record.
const WEIGHTED_STARTS_MAX: usize = 100_000;

/// Value of `started_ms` of a holder that does not count as a start: the limit has none, or the period is over.
const NOT_COUNTED: i64 = -1;

/// The permits of one value, and what waits for them.
#[derive(Clone, Debug, Default)]
pub struct PermitPool {
    /// By sequence number, which is the order of arrival.
    records: PackedRecords<PermitRecord>,
    /// Sequence numbers by the hash of the holder.
    by_holder: BTreeMap<u128, u64>,
    /// Sequence numbers of the waiting holders.
    waiting: BTreeSet<u64>,
    /// Numbers of the waiting attempts by their TaskDef.
    waiting_by_task: BTreeMap<String, usize>,
    /// The waiting holders in the order in which they get permits.
    work_order: WorkOrder,
    /// Number of holders that have a permit.
    running: usize,
    /// Number of holders that have a permit and have not started.
    unstarted: usize,
    /// Starts whose period is not over: time and sequence.
    starts: BTreeSet<(i64, u64)>,
    /// Sum of the weights of the holders that have not started.
    unstarted_weight: usize,
    /// Sum of the weights of `starts`.
    started_weight: usize,
    /// The holder that waits until its weight fits. Lighter ones would otherwise overtake it for ever.
    next: Option<u64>,
    /// Permits of deleted runs that are returned at a fixed time, and sequence.
    held_until: BTreeSet<(i64, u64)>,
    /// Waiting runs that are refused unless they get a permit at once.
    refusable: BTreeSet<u64>,
    /// Holders that a newer run may replace, the oldest first. Each item is a time and a sequence number. The time is
    /// the start of work that predates the limit, and `i64::MAX` for all other holders.
    replaceable: BTreeSet<(i64, u64)>,
    /// Number of the holders in `replaceable` that wait.
    replacing: usize,
    /// The holder that has come since the last call of [`PermitPool::decide`]. Before machine version 9, it is the one
    /// that may be refused.
    newest: Option<u64>,
    /// Due time of the timer that is armed for the pool; 0 = none.
    pub armed_ms: i64,
    /// Sequence numbers of the records that have changed and are not written yet.
    changed: BTreeSet<u64>,
}

/// Result of [`PermitPool::decide`].
#[derive(Debug, Default)]
pub struct PoolDecisions {
    /// Holders that are affected.
    pub holders: Vec<(PermitHolder, Kind)>,
    /// Time of the next call.
    pub next_ms: Option<i64>,
}

/// Number of permits, for clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolUse {
    /// Holders that have a permit.
    pub running: usize,
    /// Starts in the current period, or the sum of their weights.
    pub starts: usize,
    /// Holders that wait.
    pub waiting: usize,
}

fn hash(holder: &PermitHolder) -> u128 {
    xxh3_128(&holder.encode_to_vec())
}

/// Returns whether the holder is a run, not an attempt.
fn is_run(record: &PermitRecord) -> bool {
    record.holder.as_ref().is_some_and(|holder| holder.task_def_name.is_empty())
}

fn weight(record: &PermitRecord) -> usize {
    record.weight.max(1) as usize
}

impl PermitPool {
    /// Adds a stored record.
    pub fn load(&mut self, sequence: u64, record: PermitRecord) {
        if let Some(holder) = record.holder.as_ref().filter(|_| !record.has_ended) {
            self.by_holder.insert(hash(holder), sequence);
        }
        self.insert(sequence, record);
    }

    /// Adds a record of another shard.
    pub fn import(&mut self, sequence: u64, record: PermitRecord) {
        self.load(sequence, record);
        self.changed.insert(sequence);
    }

    /// Removes all records.
    pub fn clear(&mut self) {
        for sequence in self.records.sequences().collect::<Vec<_>>() {
            self.remove(sequence);
        }
    }

    /// Returns the records, from which everything else except the timer is derived.
    pub fn records(&self) -> &PackedRecords<PermitRecord> {
        &self.records
    }

    /// Returns whether the pool needs neither memory nor a timer.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the numbers of holders and starts.
    pub fn numbers(&self) -> PoolUse {
        PoolUse { running: self.running, starts: self.started_weight, waiting: self.waiting.len() }
    }

    /// Returns how many attempts of each TaskDef wait.
    pub fn waiting_by_task(&self) -> impl Iterator<Item = (&str, usize)> {
        self.waiting_by_task.iter().map(|(task, waiting)| (task.as_str(), *waiting)).filter(|(_, waiting)| *waiting > 0)
    }

    /// Returns the number of holders that wait before this one; `None` if it does not wait.
    pub fn waiting_before(&self, holder: &PermitHolder) -> Option<usize> {
        let sequence = *self.by_holder.get(&hash(holder)).filter(|sequence| self.waiting.contains(sequence))?;
        if self.next == Some(sequence) {
            return Some(0);
        }
        Some(self.work_order.count_before(self.records.get(sequence)?.order.as_ref(), sequence))
    }

    /// Returns the value of the key as this holder shows it, or else any holder; `None` if all have ended.
    pub fn label(&self, holder: Option<&PermitHolder>) -> Option<String> {
        let own = holder.and_then(|holder| self.by_holder.get(&hash(holder)));
        self.records.get(*own.or_else(|| self.by_holder.values().next())?)?.label
    }

    /// Returns the times of the starts that count.
    pub fn starts_ms(&self) -> Vec<i64> {
        self.starts.iter().map(|(started_ms, _)| *started_ms).collect()
    }

    /// Returns since when the first holder has waited, in ms since the epoch.
    pub fn waiting_since_ms(&self) -> Option<i64> {
        Some(self.records.get(*self.waiting.first()?)?.requested_ms)
    }

    /// Takes the records that have changed since the last call; `None` = it was removed.
    pub fn take_changes(&mut self) -> impl Iterator<Item = (u64, Option<PermitRecord>)> {
        std::mem::take(&mut self.changed).into_iter().map(|sequence| (sequence, self.records.get(sequence)))
    }

    /// Adds a holder that waits. An attempt that has come back from a worker precedes the other holders of its
    /// priority.
    pub fn request(&mut self, sequence: u64, request: &RequestPermit, now_ms: i64) {
        let key = hash(&request.holder.clone().unwrap_or_default());
        if self.by_holder.contains_key(&key) {
            return;
        }
        let mut order = if request.is_returned { Some(request.order.unwrap_or_default()) } else { request.order };
        if let Some(order) = &mut order {
            let first = self.work_order.first_round(order).filter(|_| request.is_returned);
            order.round =
                first.map_or_else(|| self.work_order.next_round(order, sequence), |first| first.saturating_sub(1));
        }
        let (holder, label, may_be_refused) = (request.holder.clone(), request.label.clone(), request.may_be_refused);
        let mut record =
            PermitRecord { holder, order, label, may_be_refused, requested_ms: now_ms, ..Default::default() };
        record.weight = request.weight;
        record.is_returned = is_run(&record) && request.is_returned;
        self.newest = (is_run(&record) && !request.is_returned).then_some(sequence);
        self.by_holder.insert(key, sequence);
        self.insert(sequence, record);
        self.changed.insert(sequence);
    }

    /// Adds work that the pool has not granted, whatever its limit allows.
    pub fn add_counted(&mut self, message: &CountPermit, now_ms: i64, mut next_sequence: impl FnMut() -> u64) {
        // `granted_ms` must be at least 1, because 0 means that the holder waits.
        let granted = PermitRecord { granted_ms: now_ms.max(1), weight: message.weight, ..PermitRecord::default() };
        if let Some(holder) = &message.holder {
            if self.by_holder.contains_key(&hash(holder)) {
                return;
            }
            let (holder, label, requested_ms) = (Some(holder.clone()), message.label.clone(), message.since_ms);
            let (started_ms, was_running) = (NOT_COUNTED, true);
            let record = PermitRecord { holder, label, requested_ms, started_ms, was_running, ..granted.clone() };
            self.import(next_sequence(), record);
        }
        for started_ms in message.starts_ms.iter().copied().filter(|started_ms| *started_ms > 0) {
            self.import(next_sequence(), PermitRecord { started_ms, has_ended: true, ..granted.clone() });
        }
    }

    /// Records that a holder has started.
    pub fn on_started(&mut self, holder: &PermitHolder, now_ms: i64) {
        if let Some(sequence) = self.by_holder.get(&hash(holder)).copied() {
            self.change(sequence, |record| record.started_ms = now_ms);
        }
    }

    /// Takes a permit back, or the request for one. If the holder has started, its record stays and counts as a start.
    /// `hold_ms` is the time for which a deleted run may still use the permit.
    pub fn give_back(&mut self, holder: &PermitHolder, has_started: bool, hold_ms: i64, stamp: &Stamp) {
        let Some(sequence) = self.by_holder.get(&hash(holder)).copied() else { return };
        let (now_ms, forgets) = (stamp.now_ms, MachineVersion::from_stamp(stamp).is_at_least(LIMIT_KEY_REMOVAL));
        if forgets {
            self.by_holder.remove(&hash(holder));
        }
        let hold_ms = if self.waiting.contains(&sequence) { 0 } else { hold_ms };
        self.change(sequence, |record| {
            if has_started && record.started_ms == 0 {
                record.started_ms = now_ms;
            } else if !has_started {
                record.started_ms = NOT_COUNTED;
            }
            record.held_until_ms = if hold_ms > 0 { now_ms.saturating_add(hold_ms) } else { 0 };
            record.has_ended = hold_ms <= 0;
            if forgets {
                (record.holder, record.label, record.order) = (None, None, None);
            }
        });
        self.remove_if_unused(sequence);
    }

    /// Forgets all permits, because the limit was deleted. The waiting holders remain.
    pub fn forget_permits(&mut self) {
        let is_granted = |sequence: &u64| self.records.get(*sequence).is_some_and(|record| record.granted_ms != 0);
        for sequence in self.records.sequences().filter(is_granted).collect::<Vec<_>>() {
            self.remove(sequence);
        }
    }

    /// Grants permits to waiting holders as far as the limit allows, and then refuses or replaces holders if its
    /// `when_full` says so. `limit` is `None` if the limit no longer exists.
    pub fn decide(&mut self, limit: Option<&Limit>, stamp: &Stamp) -> PoolDecisions {
        let (now_ms, seed, version) = (stamp.now_ms, stamp.seed, MachineVersion::from_stamp(stamp));
        self.expire(limit, now_ms);
        let newest = self.newest.take().filter(|_| version.is_before(EARLY_REFUSALS));
        let period_ms = limit.map_or(0, |limit| limit.period_ms);
        if limit.is_some_and(|limit| limit.is_counting) && version.is_at_least(RUNNING_WORK_COUNTS) {
            return PoolDecisions { holders: Vec::new(), next_ms: self.next_ms(period_ms) };
        }
        let excess = u32::from(mutants::is_on(Mutant::PermitBeyondLimit));
        let running_max =
            limit.and_then(|limit| limit.running).map_or(usize::MAX, |max| max.saturating_add(excess) as usize);
        let starts_max = limit.map(|limit| limit.starts as usize).filter(|starts| *starts > 0);
        let mut decisions = PoolDecisions::default();
        while self.running < running_max && self.unstarted + self.starts.len() < starts_max.unwrap_or(usize::MAX) {
            if decisions.holders.len() == GRANTS_MAX {
                decisions.next_ms = (!self.waiting.is_empty()).then_some(now_ms);
                return decisions;
            }
            let Some(next) = self.next_holder(seed, decisions.holders.len()) else { break };
            if version.is_at_least(WEIGHTED_STARTS) && limit.is_some_and(|limit| self.is_too_heavy(next, limit)) {
                if self.next.is_none() {
                    self.change(next, |record| record.is_next = true);
                }
                break;
            }
            self.change(next, |record| {
                record.granted_ms = now_ms;
                // An attempt starts with its claim, and a run once it has all permits.
                record.started_ms = match starts_max {
                    None => NOT_COUNTED,
                    Some(_) if mutants::is_on(Mutant::StartCountedByGrant) => now_ms,
                    Some(_) => 0,
                };
            });
            let granted = self.records.get(next).and_then(|record| record.holder);
            decisions.holders.extend(granted.map(|holder| (holder, Kind::Granted)));
        }
        // These runs are refused even if `when_full` has changed since their request, because their callers wait for an
        // answer.
        while let Some(refused) = self.refusable.first().copied() {
            if decisions.holders.len() == GRANTS_MAX {
                decisions.next_ms = Some(now_ms);
                return decisions;
            }
            decisions.holders.extend(self.remove(refused).map(|holder| (holder, Kind::Refused)));
        }
        match limit.map(Limit::when_full) {
            Some(WhenFull::Refuse) => {
                let refused = newest.filter(|sequence| self.waiting.contains(sequence));
                let refused = refused.and_then(|sequence| self.remove(sequence));
                decisions.holders.extend(refused.map(|holder| (holder, Kind::Refused)));
            }
            Some(WhenFull::Replace) => {
                let count_max = if version.is_at_least(RUNNING_WORK_COUNTS) { GRANTS_MAX } else { usize::MAX };
                let replaced = self.replace_oldest(running_max, count_max);
                decisions.next_ms = (replaced.len() == count_max).then_some(now_ms);
                decisions.holders.extend(replaced.into_iter().map(|holder| (holder, Kind::Replaced)));
            }
            Some(WhenFull::Wait) | None => {}
        }
        decisions.next_ms = decisions.next_ms.or_else(|| self.next_ms(period_ms));
        decisions
    }

    /// Returns whether a holder must wait because of its weight. If it exceeds the whole limit, it starts alone.
    fn is_too_heavy(&self, sequence: u64, limit: &Limit) -> bool {
        let used = self.unstarted_weight + self.started_weight;
        if limit.weight_by.is_empty() || limit.starts == 0 || used == 0 {
            return false;
        }
        let needed = self.records.get(sequence).as_ref().map_or(1, weight);
        used + needed > limit.starts as usize || self.unstarted + self.starts.len() >= WEIGHTED_STARTS_MAX
    }

    /// Selects up to `count_max` of the oldest holders to be replaced, so that the newest `running_max` remain.
    fn replace_oldest(&mut self, running_max: usize, count_max: usize) -> Vec<PermitHolder> {
        if self.replacing == 0 {
            return Vec::new();
        }
        let excess = self.replaceable.len().saturating_sub(running_max).min(count_max);
        let oldest: Vec<u64> = self.replaceable.iter().take(excess).map(|(_, sequence)| *sequence).collect();
        let replaced = oldest.into_iter().filter_map(|sequence| {
            if self.waiting.contains(&sequence) {
                return self.remove(sequence);
            }
            // Its permit returns when it has ended.
            self.change(sequence, |record| record.is_replaced = true);
            self.records.get(sequence)?.holder
        });
        replaced.collect()
    }

    /// Returns the time at which a start no longer counts, or the permit of a deleted run returns.
    fn next_ms(&self, period_ms: i64) -> Option<i64> {
        // If no holder waits, no single expiry matters, so one timer after the last start removes all starts.
        let start = if self.waiting.is_empty() { self.starts.last() } else { self.starts.first() };
        let start_ends_ms = start.map(|(started_ms, _)| started_ms.saturating_add(period_ms));
        let held_until_ms = self.held_until.first().map(|(until_ms, _)| *until_ms);
        start_ends_ms.into_iter().chain(held_until_ms).min()
    }

    /// Returns the holder that gets the next permit. `granted` counts the grants of this command, so that each grant
    /// draws another random number from `seed`.
    fn next_holder(&self, seed: u64, granted: usize) -> Option<u64> {
        if self.next.is_some() {
            return self.next;
        }
        let takes_oldest = xxh3_64_with_seed(&granted.to_le_bytes(), seed).is_multiple_of(GRANTS_PER_OLDEST);
        if takes_oldest { self.waiting.first().copied() } else { self.work_order.sequences().next() }
    }

    /// Ends the periods of starts, and takes back the permits of deleted runs, whose time has come.
    fn expire(&mut self, limit: Option<&Limit>, now_ms: i64) {
        let period_ms = limit.filter(|limit| limit.starts > 0).map(|limit| limit.period_ms);
        // The clock was set back: otherwise these starts would count for longer.
        while let Some((_, sequence)) = self.starts.last().copied().filter(|(started_ms, _)| *started_ms > now_ms) {
            self.change(sequence, |record| record.started_ms = now_ms);
        }
        let is_over =
            |started_ms: i64| period_ms.is_none_or(|period_ms| started_ms.saturating_add(period_ms) <= now_ms);
        while let Some((_, sequence)) = self.starts.first().copied().filter(|(started_ms, _)| is_over(*started_ms)) {
            self.change(sequence, |record| record.started_ms = NOT_COUNTED);
            self.remove_if_unused(sequence);
        }
        let has_ended = |until_ms: i64| limit.is_none() || until_ms <= now_ms;
        while let Some((_, sequence)) = self.held_until.first().copied().filter(|(until_ms, _)| has_ended(*until_ms)) {
            self.change(sequence, |record| (record.held_until_ms, record.has_ended) = (0, true));
            self.remove_if_unused(sequence);
        }
    }

    /// Adds a record. An existing record with the same sequence number is first removed from the derived sets, because
    /// `expire` would loop for ever over a stale item.
    fn insert(&mut self, sequence: u64, record: PermitRecord) {
        if let Some(former) = self.records.remove(sequence) {
            self.count(sequence, &former, false);
        }
        self.count(sequence, &record, true);
        self.records.insert(sequence, &record);
    }

    /// Removes a record whose holder has ended, unless it still counts as a start.
    fn remove_if_unused(&mut self, sequence: u64) {
        let counts = |record: PermitRecord| !record.has_ended || record.granted_ms != 0 && record.started_ms > 0;
        if !self.records.get(sequence).is_some_and(counts) {
            self.remove(sequence);
        }
    }

    fn remove(&mut self, sequence: u64) -> Option<PermitHolder> {
        let record = self.records.remove(sequence)?;
        self.count(sequence, &record, false);
        self.changed.insert(sequence);
        self.by_holder.remove(&hash(record.holder.as_ref()?));
        record.holder
    }

    fn change(&mut self, sequence: u64, change: impl FnOnce(&mut PermitRecord)) {
        let Some(mut record) = self.records.get(sequence) else { return invariant_broken("the permit has a record") };
        self.count(sequence, &record, false);
        change(&mut record);
        self.count(sequence, &record, true);
        self.records.insert(sequence, &record);
        self.changed.insert(sequence);
    }

    /// Adds a record to the numbers and orders that are derived from the records, or removes it from them.
    fn count(&mut self, sequence: u64, record: &PermitRecord, is_added: bool) {
        fn set<T: Ord>(set: &mut BTreeSet<T>, item: T, is_added: bool) {
            if is_added {
                set.insert(item)
            } else {
                set.remove(&item)
            };
        }
        let change = |number: &mut usize| *number = if is_added { *number + 1 } else { *number - 1 };
        let weigh = |sum: &mut usize| *sum = if is_added { *sum + weight(record) } else { *sum - weight(record) };
        let is_waiting = record.granted_ms == 0;
        // A run that waits to become active again (`is_returned`) is not new, so it takes no part in replacements.
        if !(record.has_ended || record.is_replaced || record.is_returned && is_waiting) {
            let since_ms = if record.was_running { record.requested_ms } else { i64::MAX };
            set(&mut self.replaceable, (since_ms, sequence), is_added);
            if is_waiting {
                change(&mut self.replacing);
            }
        }
        if is_waiting {
            if record.has_ended {
                return;
            }
            if record.may_be_refused {
                set(&mut self.refusable, sequence, is_added);
            }
            if record.is_next {
                self.next = is_added.then_some(sequence);
            }
            set(&mut self.waiting, sequence, is_added);
            if let Some(task) = record.holder.as_ref().map(|holder| &holder.task_def_name).filter(|it| !it.is_empty()) {
                match self.waiting_by_task.get_mut(task) {
                    Some(waiting) => change(waiting),
                    None => change(self.waiting_by_task.entry(task.clone()).or_default()),
                }
            }
            match is_added {
                true => self.work_order.insert(record.order.as_ref(), sequence),
                false => self.work_order.remove(record.order.as_ref(), sequence),
            }
            return;
        }
        if record.started_ms > 0 {
            set(&mut self.starts, (record.started_ms, sequence), is_added);
            weigh(&mut self.started_weight);
        }
        if !record.has_ended {
            change(&mut self.running);
            if record.started_ms == 0 {
                change(&mut self.unstarted);
                weigh(&mut self.unstarted_weight);
            }
            if record.held_until_ms != 0 {
                set(&mut self.held_until, (record.held_until_ms, sequence), is_added);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_record_leaves_the_derived_orders() {
        let mut pool = PermitPool::default();
        for started_ms in [5, 7] {
            pool.load(1, PermitRecord { granted_ms: 1, started_ms, ..PermitRecord::default() });
        }
        assert_eq!((pool.running, Vec::from_iter(pool.starts)), (1, vec![(7, 1)]));
    }
}
