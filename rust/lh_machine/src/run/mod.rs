//! Represents a WfRun in memory, and advances it in passes and steps over its ThreadRuns (spec 03 section 4).
//!
//! A command changes a [`Run`], and then calls `advance`. That executes *passes* until nothing changes, and in each
//! pass every thread may take one *step*, such as finishing its node and entering the next.
//!
//! * The path of a thread: `start`, `advance`, `edge`, `finish`, and `scope` for evaluating assignments.
//! * Failures and halts: `failure`, `handler`, `cause`, `halt`, `interrupt`.
//! * What a run waits for: `waits`.
//! * Parent and child runs: `related_runs`, `inherited_variables`.
//! * What one run may use: `maxima`.
//! * Python workflows, whose next nodes a worker chooses: `activation`.
//! * What `operations/` builds on: `control` and `history`.
//! * The stored record: `encoding`.

pub mod activation;
pub mod advance;
pub(crate) mod call_keys;
pub mod cause;
pub mod control;
pub mod edge;
pub mod encoding;
pub mod failure;
pub mod finish;
pub mod halt;
pub mod handler;
pub mod history;
pub mod inherited_variables;
pub mod interrupt;
pub mod maxima;
pub mod metric_events;
pub mod refs;
pub mod related_runs;
pub mod scope;
pub mod start;
pub mod task_run_ref;
pub mod tracked_map;
pub mod waits;

use std::{collections::BTreeMap, sync::Arc};

pub use crate::run::encoding::tree_record::TreeRecord;
use crate::{
    MachineVersion, internal, key,
    node::thread_waits::ThreadWaits,
    operations::migrate,
    pb,
    run::encoding::{
        archived_parts::ArchivedParts,
        large_values::{LARGE_VALUE_BYTES, LargeValues},
    },
    spec::CompiledWfSpec,
    state::counts::RunContribution,
    version::EXTENSIONS,
};
pub use refs::{NodeRunRef, VariableRef};
pub use task_run_ref::TaskRunRef;
pub use tracked_map::TrackedMap;

/// Estimated bytes of the maps and lists of a run without their values, including its entry in the cache.
const FIXED_BYTES: usize = 3_584;
/// Estimated bytes of a map entry in addition to its value.
const EACH_BYTES: usize = 128;
/// Number of bytes of a record, for each map entry, that are assumed to be short texts. These take twice their length
/// in memory, while the rest of the record takes only its length.
const SHORT_BYTES: usize = 512;

/// One WfRun with all of its data that has no records of its own.
#[derive(Clone, Debug)]
pub struct Run {
    /// Key of its record.
    pub key: Vec<u8>,
    /// Tenant that owns it.
    pub tenant: Arc<str>,
    /// The definition that it is bound to.
    pub spec: Arc<CompiledWfSpec>,
    /// The public record.
    pub wf_run: pb::WfRun,
    /// NodeRuns with their TaskRuns, by thread and position. Closed ones may have been spilled to records of their own.
    /// Boxed, because a map node allocates space for several values, and most runs have few.
    pub nodes: TrackedMap<NodeRunRef, Box<internal::NodeRecord>>,
    /// Variables by thread and name.
    pub variables: TrackedMap<VariableRef, pb::Variable>,
    /// ThreadRuns that completed and were removed from the public record, by number.
    pub archived_threads: BTreeMap<i32, pb::ThreadRun>,
    /// ThreadRuns that wait because the limit of active threads is reached, by number.
    pub queued_threads: BTreeMap<i32, internal::QueuedThread>,
    /// Whether any queued ThreadRun may be HALTED. Not stored.
    pub may_have_halted_in_queue: bool,
    /// During a pass: index of the next active ThreadRun to execute a step.
    pub cursor: usize,
    /// Internal state of each ThreadRun that evaluation needs.
    pub threads: BTreeMap<i32, internal::ThreadState>,
    /// The nodes at which ThreadRuns wait for other threads. Not stored.
    pub thread_waits: ThreadWaits,
    /// State of the direct children, by id.
    pub children: related_runs::Children,
    /// Whether events may have been posted in advance to ids below this run.
    pub has_early_events: bool,
    /// Times at which the run must be processed again; few, unordered.
    pub deadlines: Vec<internal::Deadline>,
    /// Due time of the timer that is armed for this run; 0 = none.
    pub armed_ms: i64,
    /// Time of its latest progress, in milliseconds since the epoch.
    pub advanced_ms: i64,
    /// Digest of its id. Not stored.
    pub id_digest: u64,
    /// ExternalEvents that were posted to it, and WorkflowEvents that it has thrown.
    pub events: waits::events::RunEvents,
    /// NodeRuns that are registered as waiting at the shards of their correlation keys.
    pub registrations: waits::correlation::Registrations,
    /// How often it has made each call, by digest.
    pub call_counts: BTreeMap<u64, u32>,
    /// Kind of the record. Kinds other than runs only have events and deadlines.
    pub kind: TreeRecord,
    /// Earlier values of its variables, and the number of its NodeRuns.
    pub history: internal::RunHistory,
    /// State of migrations; `None` = the whole run is bound to one version of its WfSpec.
    pub migration: Option<Box<migrate::MigrationState>>,
    /// The status that was last recorded in metrics; `None` = none yet.
    pub reported_status: Option<pb::LhStatus>,
    /// State of the run relative to the store.
    pub stored: StoreState,
}

/// The stored data of a run, and when the run was last used.
#[derive(Clone, Debug, Default)]
pub struct StoreState {
    /// Index keys of this run's record that are in the store (as of the last flush set taken).
    pub index: Vec<Vec<u8>>,
    /// The run's contribution to the counts of runs (as of the last flush set taken).
    pub counted: Option<RunContribution>,
    /// Whether index entries with unchanged keys must be written again. A migration sets it, and encoding clears it.
    pub rewrites_index: bool,
    /// Whether the run has changed since the last flush set was taken.
    pub dirty: bool,
    /// Number of the flush set that last held this run.
    pub flush: u64,
    /// Whether the timer at `armed_ms` is in the store (as of the last flush set taken).
    pub is_timer_stored: bool,
    /// Counter value of the last use, for eviction.
    pub last_used: u64,
    /// Length of its record when it was last encoded or read, in bytes.
    pub record_bytes: usize,
    /// Size of the values added since then, in bytes.
    pub grown_bytes: usize,
    /// Estimated size in memory at the last change, in bytes.
    pub bytes: usize,
    /// Data of the run that the store has apart from its record.
    pub archived: ArchivedParts,
    /// Values of the run that have records of their own.
    pub large_values: LargeValues,
    /// Whether a value was added since the run was loaded that may be large.
    pub may_have_large_values: bool,
}

impl StoreState {
    /// Returns the state of a run whose record, of this many bytes, was read from the store.
    pub(crate) fn of_record(
        record_bytes: usize,
        is_timer_stored: bool,
        large_values: Option<internal::LargeValues>,
    ) -> Self {
        let large_values = large_values.map(LargeValues::of_record).unwrap_or_default();
        Self { record_bytes, is_timer_stored, large_values, ..Self::default() }
    }

    /// Returns whether the run was read from the store and has not been written since.
    pub fn is_unchanged(&self) -> bool {
        // Only a run that was read or encoded has a record size, and `flush` is 0 until a flush set takes the run.
        self.record_bytes != 0 && self.flush == 0
    }
}

impl Run {
    /// Returns the run's id.
    pub fn id(&self) -> pb::WfRunId {
        self.wf_run.id.clone().unwrap_or_default()
    }

    /// Returns the number that makes its task guids unique over all WfRuns (04/TW-76, E-1600). The *incarnation* in it
    /// distinguishes the run from deleted runs with the same id.
    pub fn guid_suffix(&self) -> u64 {
        self.id_digest ^ self.history.incarnation
    }

    /// Returns a guid that differs from that of the same NodeRun before the run *continued as new*, that is, began a
    /// further generation under the same id (03/E-1165).
    pub fn with_generation(&self, guid: String) -> String {
        if self.history.generation == 0 { guid } else { format!("{guid}g{}", self.history.generation) }
    }

    /// Returns the estimated size in memory, in bytes. A decoded record takes many times its length.
    pub fn footprint(&self) -> usize {
        let record = self.stored.record_bytes + self.stored.archived.bytes;
        let short = record.min((1 + self.nodes.len() + self.variables.len()) * SHORT_BYTES);
        let threads = self.wf_run.thread_runs.len() * (size_of::<pb::ThreadRun>() + size_of::<internal::ThreadState>());
        let nodes = self.nodes.len() * (size_of::<internal::NodeRecord>() + EACH_BYTES);
        let variables = self.variables.len() * (size_of::<pb::Variable>() + EACH_BYTES);
        let calls = self.call_counts.len() * 2 * size_of::<(u64, u32)>();
        let values = calls + self.stored.grown_bytes + self.stored.large_values.footprint();
        size_of::<Self>() + FIXED_BYTES + threads + nodes + variables + record + short + values
    }

    /// Adds the size of a new value to the estimate.
    pub fn add_grown_bytes(&mut self, bytes: usize) {
        self.stored.grown_bytes += bytes;
        self.stored.may_have_large_values |= bytes >= LARGE_VALUE_BYTES;
    }

    /// Returns whether values of the run have records of their own, or may get them with the next flush.
    pub fn may_have_large_values(&self) -> bool {
        self.stored.may_have_large_values || !self.stored.large_values.is_empty()
    }

    /// Returns the number of its objects, itself included, which is proportional to
    /// the cost of encoding or dropping it.
    pub fn objects(&self) -> usize {
        let events = self.events.workflow_events().count();
        1 + self.wf_run.thread_runs.len() + self.nodes.len() + self.variables.len() + self.children.len() + events
    }

    /// Returns whether this is the record of something other than a WfRun.
    pub fn is_auxiliary(&self) -> bool {
        !matches!(self.kind, TreeRecord::Run)
    }

    /// Sets the run's record of its children, and `has_early_events` with it.
    pub fn adopt(&mut self, children: related_runs::Children) {
        self.has_early_events = related_runs::has_early_events(&children);
        self.children = children;
    }

    /// Returns whether a ThreadRun has *Python rules*: its WfSpec was compiled from Python, so the thread behaves like
    /// a task of asyncio (03/E-1004).
    pub fn has_python_rules(&self, thread: i32, version: MachineVersion) -> bool {
        self.spec_of(thread).has_python_rules && version.is_at_least(EXTENSIONS)
    }

    /// Returns the machine version with which the run began, as far as that is 23 or later.
    pub fn first_version(&self) -> MachineVersion {
        MachineVersion::from_number(self.history.first_version)
    }

    /// Returns whether the run passes its WorkflowEvents on when it continues as new (03/E-7521).
    pub fn has_lasting_workflow_events(&self) -> bool {
        self.spec.is_resumable && self.first_version().is_at_least(crate::version::LASTING_WORKFLOW_EVENTS)
    }

    /// Returns the definition of the node of a NodeRun in the run's record.
    pub fn node_of(&self, node_ref: NodeRunRef) -> Option<&pb::Node> {
        let node_run = self.node_run(node_ref)?;
        self.spec_of(node_ref.thread).node(&node_run.thread_spec_name, &node_run.node_name)
    }

    /// Returns whether the run has ended, so that only a rescue can advance it (03/E-220).
    pub fn is_terminal(&self) -> bool {
        is_terminal(self.wf_run.status())
    }

    /// Returns the index of an active ThreadRun in `thread_runs`. Index and number differ once
    /// a thread was archived (03/E-201).
    pub fn thread_index(&self, number: i32) -> Option<usize> {
        let threads = &self.wf_run.thread_runs;
        // Index and number are equal until a thread is archived.
        let direct = usize::try_from(number).ok().filter(|&at| threads.get(at).is_some_and(|it| it.number == number));
        // The list is sorted by number, unless a queued thread was halted and so started after a later thread.
        let sorted = || threads.binary_search_by_key(&number, |thread| thread.number).ok();
        direct.or_else(sorted).or_else(|| threads.iter().position(|thread| thread.number == number))
    }

    /// Returns whether the NodeRun has been moved from the run's record to a record of its own.
    pub fn has_spilled(&self, node_ref: NodeRunRef) -> bool {
        let visited = || {
            self.thread(node_ref.thread)
                .is_some_and(|thread| (0..=thread.current_node_position).contains(&node_ref.position))
        };
        !self.nodes.contains_key(&node_ref) && visited()
    }

    /// Returns the public id of a NodeRun.
    pub fn node_run_id(&self, node_ref: NodeRunRef) -> pb::NodeRunId {
        pb::NodeRunId { wf_run_id: Some(self.id()), thread_run_number: node_ref.thread, position: node_ref.position }
    }

    /// Records which data of the run came from archived parts, after the run was read.
    pub fn set_archived_parts(&mut self, archived: ArchivedParts) {
        if !archived.is_empty() {
            self.stored.record_bytes = self.stored.record_bytes.saturating_sub(archived.bytes);
            self.stored.archived = archived;
            self.stored.index = crate::index::of_run(self).into_keys().collect();
            self.stored.bytes = self.footprint();
        }
    }

    /// Returns the key of the record that a NodeRun has after it was moved out of the run's record.
    pub fn node_key(&self, node_ref: NodeRunRef) -> Vec<u8> {
        key::node(&self.tenant, &self.id(), node_ref)
    }

    /// Returns the ThreadRun with this number: active, archived or queued (03/E-922).
    pub fn thread(&self, number: i32) -> Option<&pb::ThreadRun> {
        match self.thread_index(number) {
            Some(index) => self.wf_run.thread_runs.get(index),
            None => {
                let queued = || self.queued_threads.get(&number).and_then(|queued| queued.thread.as_ref());
                self.archived_threads.get(&number).or_else(queued)
            }
        }
    }

    /// Returns the ThreadRun with this number, mutably: active or queued, because archived ones do not change.
    pub fn thread_mut(&mut self, number: i32) -> Option<&mut pb::ThreadRun> {
        self.thread_waits.mark_changed(number);
        match self.thread_index(number) {
            Some(index) => self.wf_run.thread_runs.get_mut(index),
            None => self.queued_threads.get_mut(&number).and_then(|queued| queued.thread.as_mut()),
        }
    }

    /// Returns the children of a ThreadRun that are active or queued, in no particular order. All others are archived,
    /// which means COMPLETED, and a run can have any number of them (03/E-920).
    pub fn unarchived_children(&self, parent: &pb::ThreadRun) -> impl Iterator<Item = &pb::ThreadRun> {
        let number = parent.number;
        // Children have ascending numbers, so the queue is searched only between the first and the last.
        let children = &parent.child_thread_ids;
        let numbers = children.first().copied().unwrap_or(0)..children.last().map_or(0, |last| last + 1);
        let queued = self.queued_threads.range(numbers).filter_map(|(_, queued)| queued.thread.as_ref());
        let is_child = move |thread: &&pb::ThreadRun| thread.parent_thread_id == Some(number);
        let active = if children.is_empty() { &[] } else { self.wf_run.thread_runs.as_slice() };
        active.iter().chain(queued).filter(is_child)
    }

    /// Returns all active and archived ThreadRuns, in no particular order.
    pub fn every_thread(&self) -> impl Iterator<Item = &pb::ThreadRun> {
        self.wf_run.thread_runs.iter().chain(self.archived_threads.values())
    }

    /// Returns whether a deletion that takes several commands has started (03/E-943).
    pub fn is_being_deleted(&self) -> bool {
        self.deadlines.iter().any(|deadline| matches!(deadline.kind, Some(internal::deadline::Kind::Delete(_))))
    }

    /// Returns the current NodeRun of the ThreadRun with this number.
    pub fn current_node_ref(&self, number: i32) -> Option<NodeRunRef> {
        self.thread(number).map(|thread| NodeRunRef::new(number, thread.current_node_position))
    }

    /// Returns a NodeRun in the run's record.
    pub fn node_run(&self, node_ref: NodeRunRef) -> Option<&pb::NodeRun> {
        self.nodes.get(&node_ref)?.node_run.as_ref()
    }

    /// Returns a NodeRun in the run's record, mutably.
    pub fn node_run_mut(&mut self, node_ref: NodeRunRef) -> Option<&mut pb::NodeRun> {
        self.nodes.get_mut(&node_ref)?.node_run.as_mut()
    }

    /// Returns the current NodeRun of a ThreadRun with its TaskRuns.
    pub fn current_node(&self, thread: &pb::ThreadRun) -> Option<&internal::NodeRecord> {
        self.nodes.get(&NodeRunRef::current(thread)).map(AsRef::as_ref)
    }
}

/// Returns whether a status is COMPLETED, ERROR or EXCEPTION.
pub fn is_terminal(status: pb::LhStatus) -> bool {
    matches!(status, pb::LhStatus::Completed | pb::LhStatus::Error | pb::LhStatus::Exception)
}

/// Converts milliseconds since the epoch to the contract's timestamp.
pub fn timestamp(ms: i64) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: ms.div_euclid(1000), nanos: (ms.rem_euclid(1000) * 1_000_000) as i32 }
}

/// Converts the contract's timestamp to milliseconds since the epoch; saturates.
pub fn milliseconds(timestamp: &prost_types::Timestamp) -> i64 {
    timestamp.seconds.saturating_mul(1000).saturating_add(i64::from(timestamp.nanos) / 1_000_000)
}

/// Returns a 64-bit FNV-1a digest of the ids of a run and its ancestors.
pub fn id_digest(id: &pb::WfRunId) -> u64 {
    let mut digest: u64 = 0xcbf2_9ce4_8422_2325;
    for part in crate::key::path(id) {
        for byte in part.bytes().chain(*b"_") {
            digest = (digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
    digest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn child_of(parent: i32, number: i32) -> pb::ThreadRun {
        pb::ThreadRun { number, parent_thread_id: Some(parent), ..Default::default() }
    }

    #[test]
    fn a_thread_visits_only_children_that_can_change() {
        let id = pb::WfRunId { id: "r".to_owned(), parent_wf_run_id: None };
        let mut run = start::new_run("default", id, CompiledWfSpec::none(), 1);
        let parent = pb::ThreadRun { child_thread_ids: (1..=1_002).collect(), ..Default::default() };
        run.archived_threads = (1..=1_000).map(|number| (number, child_of(0, number))).collect();
        run.wf_run.thread_runs = vec![parent.clone(), child_of(0, 1_001), child_of(1_001, 1_003)];
        for thread in [child_of(0, 1_002), child_of(1_001, 1_004)] {
            run.queued_threads
                .insert(thread.number, internal::QueuedThread { thread: Some(thread), ..Default::default() });
        }
        let children: Vec<i32> = run.unarchived_children(&parent).map(|child| child.number).collect();
        assert_eq!(children, [1_001, 1_002]);
        assert_eq!(run.unarchived_children(&run.wf_run.thread_runs[2]).count(), 0);
    }
}
