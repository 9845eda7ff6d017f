//! Counts runs by WfSpec version, day of their start, status and current node (07/C-1).
//!
//! The counts are updated where a run record is encoded, by its difference to the preceding record. This costs one
//! comparison per flush set and nothing per command, and the stored counts always match the stored records.
//!
//! A run remembers its last [`RunContribution`]. When the run is encoded again, [`CountChanges`] subtracts that
//! contribution and adds the new one, and the complete flush set applies the sum to the [`RunCountTable`]. For a run
//! that was stored as RUNNING and has completed since, that is -1 RUNNING and +1 COMPLETED.
//!
//! Only the numbers of deleted runs cannot be derived from records. The commands themselves add and expire them.

use std::collections::BTreeMap;

use super::{CorruptRecord, Writes, decode};
use crate::{
    internal::{self, PreviousVersion, deadline::Kind, run_counts::ThreadPositionCount},
    key,
    pb::{self, LhStatus},
    run::{
        NodeRunRef, Run,
        encoding::{archived_parts::PrecedingParts, record},
        history, milliseconds,
    },
};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// Number of days, including today, whose deleted runs are still counted. The pages compare two weeks.
const DELETED_DAYS: u32 = 31;

fn day_of(time_ms: i64) -> u32 {
    (time_ms.max(0) / DAY_MS) as u32
}

fn start_day(wf_run: &pb::WfRun) -> u32 {
    day_of(wf_run.start_time.as_ref().map(milliseconds).unwrap_or_default())
}

/// Returns the first day whose deleted runs are counted at this time.
fn first_day_with_deleted(now_ms: i64) -> u32 {
    day_of(now_ms).saturating_sub(DELETED_DAYS - 1)
}

fn is_before_day(key: &[u8], day: u32) -> bool {
    key::parse_counts(key).is_some_and(|key| key.day < day)
}

/// The contribution of one run to the counts under one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunContribution {
    key: Vec<u8>,
    status: i32,
    is_taken_over: bool,
    node_runs: i64,
    thread_positions: Vec<ThreadPosition>,
    /// Number of NodeRuns that belong to other versions, by key (07/C-2).
    of_other_versions: Vec<(Vec<u8>, i64)>,
}

impl RunContribution {
    /// Returns the number of the run's NodeRuns.
    pub fn node_runs(&self) -> i64 {
        self.node_runs + self.of_other_versions.iter().map(|(_, node_runs)| node_runs).sum::<i64>()
    }
}

/// Position of a ThreadRun: its ThreadSpec, its node and its status.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ThreadPosition(String, String, i32);

/// Returns the contribution of a run; `None` once its deletion has started, or if it is another kind of record.
pub fn of_run(run: &Run) -> Option<RunContribution> {
    if run.is_auxiliary() || run.is_being_deleted() {
        return None;
    }
    let node = |node_ref: NodeRunRef| run.node_run(node_ref).map(|node_run| node_run.node_name.as_str());
    let left = run.migration.as_ref().map(|migration_state| migration_state.left_versions.as_slice());
    let is_taken_over = is_taken_over(Some(&run.history), run.threads.get(&0));
    Some(RunContribution {
        is_taken_over,
        ..contribution(&run.tenant, &run.wf_run, left, run.archived_threads.values(), node)
    })
}

/// Returns the contribution of a stored record.
fn of_record(record: &internal::RunRecord) -> Option<RunContribution> {
    let wf_run = record.wf_run.as_ref()?;
    let is_doomed = record.deadlines.iter().any(|deadline| matches!(deadline.kind, Some(Kind::Delete(_))));
    if record.spec_uid == 0 || is_doomed {
        return None;
    }
    let node = |node_ref: NodeRunRef| {
        let node_runs = record.nodes.iter().filter_map(|node| node.node_run.as_ref());
        let has_ref = |it: &&pb::NodeRun| {
            it.id.as_ref().is_some_and(|id| NodeRunRef::new(id.thread_run_number, id.position) == node_ref)
        };
        node_runs.into_iter().find(has_ref).map(|node_run| node_run.node_name.as_str())
    };
    let left = record.migration.as_ref().map(|migration_state| migration_state.previous_versions.as_slice());
    let is_taken_over = is_taken_over(record.history.as_ref(), record.threads.iter().find(|it| it.number == 0));
    Some(RunContribution { is_taken_over, ..contribution(&record.tenant, wf_run, left, record.archived.iter(), node) })
}

/// Returns whether a rerun has taken the place of a run. A run without a stored outcome does not count, because it
/// comes from an earlier release, whose counts do not include it.
fn is_taken_over(history: Option<&internal::RunHistory>, main: Option<&internal::ThreadState>) -> bool {
    history.and_then(history::taken_over_by).is_some() && main.is_some_and(|it| it.outcome.is_some())
}

/// Computes a contribution. `left` has the versions that the run's threads have left, and is `None` for a run that was
/// never migrated.
fn contribution<'a>(
    tenant: &str,
    wf_run: &'a pb::WfRun,
    left: Option<&[PreviousVersion]>,
    archived: impl Iterator<Item = &'a pb::ThreadRun>,
    node: impl Fn(NodeRunRef) -> Option<&'a str>,
) -> RunContribution {
    let day = start_day(wf_run);
    let wf_spec = wf_run.wf_spec_id.clone().unwrap_or_default();
    // The positions of a ThreadRun begin at 0.
    let node_runs = |thread: &pb::ThreadRun| i64::from(thread.current_node_position) + 1;
    let is_open =
        |thread: &&pb::ThreadRun| wf_run.status() != LhStatus::Completed && thread.status() != LhStatus::Completed;
    let position = |thread: &pb::ThreadRun| {
        let node = node(NodeRunRef::current(thread)).unwrap_or_default();
        ThreadPosition(thread.thread_spec_name.clone(), node.to_owned(), thread.status)
    };
    let threads = wf_run.thread_runs.iter().chain(archived);
    let (node_runs, of_other_versions) = match left {
        None => (threads.map(node_runs).sum(), Vec::new()),
        Some(left) => {
            let mut by_version = by_version(threads.map(|thread| (thread, node_runs(thread))), left);
            let of_other_versions =
                |(id, node_runs): (WfSpecKey, i64)| (key::counts(tenant, &id.into(), day), node_runs);
            let own = by_version.remove(&WfSpecKey::from(&wf_spec)).unwrap_or_default();
            (own, by_version.into_iter().map(of_other_versions).collect())
        }
    };
    RunContribution {
        key: key::counts(tenant, &wf_spec, day),
        status: wf_run.status,
        is_taken_over: false,
        node_runs,
        thread_positions: wf_run.thread_runs.iter().filter(is_open).map(position).collect(),
        of_other_versions,
    }
}

/// Name, major version and revision of a WfSpec, as a sort key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WfSpecKey(String, i32, i32);

impl From<&pb::WfSpecId> for WfSpecKey {
    fn from(id: &pb::WfSpecId) -> Self {
        Self(id.name.clone(), id.major_version, id.revision)
    }
}

impl From<WfSpecKey> for pb::WfSpecId {
    fn from(WfSpecKey(name, major_version, revision): WfSpecKey) -> Self {
        Self { name, major_version, revision }
    }
}

/// Returns the NodeRuns of a migrated run by version. The NodeRuns that a ThreadRun had when it left a version belong
/// to that version.
fn by_version<'a>(
    threads: impl Iterator<Item = (&'a pb::ThreadRun, i64)>,
    left: &[PreviousVersion],
) -> BTreeMap<WfSpecKey, i64> {
    let mut found: BTreeMap<WfSpecKey, i64> = BTreeMap::new();
    let mut add = |id: &Option<pb::WfSpecId>, node_runs: i64| {
        *found.entry(id.as_ref().unwrap_or(&pb::WfSpecId::default()).into()).or_default() += node_runs;
    };
    for (thread, node_runs) in threads {
        add(&thread.wf_spec_id, node_runs);
        for before in left.iter().filter(|before| before.thread_run_number == thread.number) {
            add(&before.wf_spec_id, i64::from(before.node_runs));
            add(&thread.wf_spec_id, -i64::from(before.node_runs));
        }
    }
    found
}

/// The counts under one key, or their changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CountRecord {
    runs: BTreeMap<i32, i64>,
    deleted: BTreeMap<i32, i64>,
    taken_over: i64,
    node_runs: i64,
    thread_positions: BTreeMap<ThreadPosition, i64>,
}

impl CountRecord {
    fn add(&mut self, contribution: &RunContribution, times: i64) {
        *self.runs.entry(contribution.status).or_default() += times;
        self.node_runs += times * contribution.node_runs;
        self.taken_over += times * i64::from(contribution.is_taken_over);
        for position in &contribution.thread_positions {
            *self.thread_positions.entry(position.clone()).or_default() += times;
        }
    }

    fn join(&mut self, change: Self) {
        change.runs.into_iter().for_each(|(status, runs)| *self.runs.entry(status).or_default() += runs);
        change.deleted.into_iter().for_each(|(status, runs)| *self.deleted.entry(status).or_default() += runs);
        change
            .thread_positions
            .into_iter()
            .for_each(|(position, threads)| *self.thread_positions.entry(position).or_default() += threads);
        self.node_runs += change.node_runs;
        self.taken_over += change.taken_over;
        self.runs.retain(|_, runs| *runs != 0);
        self.thread_positions.retain(|_, threads| *threads != 0);
    }

    fn of_record(record: internal::RunCounts) -> Self {
        let position =
            |it: ThreadPositionCount| (ThreadPosition(it.thread_spec_name, it.node_name, it.status), it.count);
        let thread_positions = record.thread_positions.into_iter().map(position).collect();
        Self {
            runs: record.runs,
            deleted: record.deleted,
            taken_over: record.taken_over,
            node_runs: record.node_runs,
            thread_positions,
        }
    }

    fn to_record(&self) -> internal::RunCounts {
        let position_count =
            |(ThreadPosition(thread, node, status), count): (&ThreadPosition, &i64)| ThreadPositionCount {
                thread_spec_name: thread.clone(),
                node_name: node.clone(),
                status: *status,
                count: *count,
            };
        let thread_positions = self.thread_positions.iter().map(position_count).collect();
        internal::RunCounts {
            runs: self.runs.clone(),
            deleted: self.deleted.clone(),
            node_runs: self.node_runs,
            thread_positions,
            taken_over: self.taken_over,
        }
    }
}

/// Changes of the counts by the records of one flush set.
#[derive(Debug, Default)]
pub struct CountChanges {
    by_key: BTreeMap<Vec<u8>, CountRecord>,
    /// The stored counts of earlier days lose their deleted runs before `by_key` is added; 0 = none do.
    first_day_with_deleted: u32,
}

impl CountChanges {
    /// Counts a run as deleted, so that the totals of its day stay the same (07/E-8210).
    pub fn add_deleted(&mut self, run: &Run, now_ms: i64) {
        let day = start_day(&run.wf_run);
        if !run.is_auxiliary() && day >= first_day_with_deleted(now_ms) {
            let count = self.by_key.entry(key::counts(&run.tenant, &run.spec.id, day)).or_default();
            *count.deleted.entry(run.wf_run.status).or_default() += 1;
        }
    }

    /// Forgets the deleted runs of old days if a new day has begun since `last_ms`.
    pub(super) fn expire_deleted(&mut self, last_ms: i64, now_ms: i64) {
        if day_of(now_ms) > day_of(last_ms) {
            let first_day = first_day_with_deleted(now_ms);
            self.first_day_with_deleted = self.first_day_with_deleted.max(first_day);
            let expired = self.by_key.iter_mut().filter(|(key, _)| is_before_day(key, first_day));
            expired.for_each(|(_, count)| count.deleted.clear());
        }
    }

    /// Replaces the contribution `before` of a run by `now`.
    pub fn change(&mut self, before: Option<&RunContribution>, now: Option<&RunContribution>) {
        if before == now {
            return;
        }
        for (contribution, times) in
            before.map(|contribution| (contribution, -1)).into_iter().chain(now.map(|contribution| (contribution, 1)))
        {
            match self.by_key.get_mut(&contribution.key) {
                Some(count) => count.add(contribution, times),
                None => self.by_key.entry(contribution.key.clone()).or_default().add(contribution, times),
            }
            for (key, node_runs) in &contribution.of_other_versions {
                self.by_key.entry(key.clone()).or_default().node_runs += times * node_runs;
            }
        }
    }
}

/// The counts by key, as of the last flush set. The second field collects archived parts during a `recount`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RunCountTable(BTreeMap<Vec<u8>, CountRecord>, PrecedingParts);

impl RunCountTable {
    /// Loads a stored entry.
    ///
    /// # Errors
    /// [`CorruptRecord`] if it cannot be read.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        self.0.insert(key.to_vec(), CountRecord::of_record(decode(value)?));
        Ok(())
    }

    /// Counts a stored run; the records must come in the order of keys. Records of other kinds, and unreadable ones,
    /// are ignored: the latter are reported when they are needed.
    pub fn recount(&mut self, key: &[u8], value: &[u8]) {
        let Some(value) = self.1.join(key, value) else { return };
        let record = if key::is_run(key) { record::decode(&value).ok() } else { None };
        if let Some(contribution) = record.as_ref().and_then(of_record) {
            self.add(&contribution);
        }
    }

    /// Adds the contribution of a run.
    pub fn add(&mut self, contribution: &RunContribution) {
        self.0.entry(contribution.key.clone()).or_default().add(contribution, 1);
        for (key, node_runs) in &contribution.of_other_versions {
            self.0.entry(key.clone()).or_default().node_runs += node_runs;
        }
    }

    /// Applies the changes of a flush set, and adds the changed counts to its writes.
    pub(super) fn apply_changes(&mut self, mut changes: CountChanges, writes: &mut Writes) {
        if changes.first_day_with_deleted > 0 {
            for (key, count) in &mut self.0 {
                if !count.deleted.is_empty() && is_before_day(key, changes.first_day_with_deleted) {
                    count.deleted.clear();
                    changes.by_key.entry(key.clone()).or_default();
                }
            }
        }
        for (key, change) in changes.by_key {
            let count = self.0.entry(key.clone()).or_default();
            count.join(change);
            let value = (*count != CountRecord::default()).then(|| record::with_format(&count.to_record()));
            if value.is_none() {
                self.0.remove(&key);
            }
            writes.insert(key, value);
        }
    }

    /// Encodes all counts, for a store that has none.
    pub(super) fn encode(&self, writes: &mut Writes) {
        let all = self.0.iter().map(|(key, count)| (key.clone(), Some(record::with_format(&count.to_record()))));
        writes.extend(all);
    }

    /// Returns the keys under which two tables differ in the runs that exist.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<&'a Vec<u8>> {
        let existing = |table: &Self, key: &[u8]| CountRecord {
            deleted: BTreeMap::new(),
            ..table.0.get(key).cloned().unwrap_or_default()
        };
        let missing = other.0.keys().filter(|key| !self.0.contains_key(*key));
        self.0.keys().chain(missing).filter(|key| existing(self, key) != existing(other, key)).collect()
    }
}
