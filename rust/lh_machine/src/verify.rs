//! Checks that each index entry, queue entry and timer of a store matches its run, and the reverse (I18).
//!
//! The caller passes every entry of the store, in key order, to [`StoreVerifier::entry`].
//! [`StoreVerifier::unmatched`] then returns fingerprints of the entries that do not match. A second pass,
//! [`StoreVerifier::second_pass`], describes them. A store of any size is thus checked with a few bytes of memory per
//! unmatched entry, whatever the order of the tables.
//!
//! Each run adds the fingerprints of the entries that it needs (`expect`), and each stored entry adds its own
//! (`found`). Equal fingerprints cancel out, so only those without a partner remain. A run's spilled NodeRuns,
//! WorkflowEvents and large values follow its record in key order, and are checked against the run that was read last.

use std::collections::BTreeSet;

use prost::Message;

use crate::{
    State, index, internal,
    key::{self, MetaKind},
    node::task,
    pb::{self, TaskStatus},
    run::{
        NodeRunRef, Run, TaskRunRef,
        encoding::{archived_parts::PrecedingParts, record},
        task_run_ref,
        waits::events::workflow_event_def_name,
    },
    state::counts::RunCountTable as RunCounts,
};

/// Number of problems that are reported in full. Further ones are only counted.
pub const PROBLEMS_REPORTED_MAX: usize = 20;

/// Number of objects found in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCounts {
    /// WfRuns.
    pub runs: u64,
    /// WfRuns that have not ended.
    pub live_runs: u64,
    /// NodeRuns with records of their own.
    pub nodes: u64,
    /// Index entries.
    pub index_entries: u64,
    /// Entries in task queues.
    pub queued: u64,
    /// Armed timers.
    pub timers: u64,
}

/// Fingerprints of entries that are derived from a run but missing in the store, or
/// that are in the store without a run.
pub type UnmatchedEntries = BTreeSet<u128>;

/// Progress of one pass over a store.
pub struct StoreVerifier<'a> {
    state: &'a State,
    owns: &'a dyn Fn(&str, &str) -> bool,
    /// The run that was read last; `None` if its record is unreadable or that of a deleted run.
    run: Option<Run>,
    /// Archived parts of the next run.
    parts: PrecedingParts,
    /// Counts of the runs seen so far.
    expected_counts: RunCounts,
    /// Number of NodeRuns of the current run whose records have not been seen yet.
    nodes_due: i64,
    unmatched: UnmatchedEntries,
    /// The entries that the second pass describes. `None` means that this is the first pass.
    to_name: Option<UnmatchedEntries>,
    counts: StoreCounts,
    problems: Vec<String>,
    problems_omitted: usize,
}

impl<'a> StoreVerifier<'a> {
    /// Starts the first pass. `state` has loaded the definitions of this store. `owns(tenant, root id)` returns whether
    /// a tree belongs to this shard.
    pub fn new(state: &'a State, owns: &'a dyn Fn(&str, &str) -> bool) -> Self {
        Self {
            state,
            owns,
            run: None,
            parts: PrecedingParts::default(),
            expected_counts: RunCounts::default(),
            nodes_due: 0,
            unmatched: UnmatchedEntries::new(),
            to_name: None,
            counts: StoreCounts::default(),
            problems: Vec::new(),
            problems_omitted: 0,
        }
    }

    /// Starts the second pass, which only describes the unmatched entries of the first.
    pub fn second_pass(state: &'a State, owns: &'a dyn Fn(&str, &str) -> bool, unmatched: UnmatchedEntries) -> Self {
        Self { to_name: Some(unmatched), ..Self::new(state, owns) }
    }

    /// Processes the next entry of the store.
    pub fn entry(&mut self, key: &[u8], value: &[u8]) {
        for part in self.parts.take_orphans(key) {
            self.report_unreadable(&part, "its run is missing");
        }
        let Some(joined) = self.parts.join(key, value) else { return };
        let value = &*joined;
        match key.first() {
            Some(&key::TABLE_TREE) if key::is_node(key) => self.node(key, value),
            Some(&key::TABLE_TREE) if key::is_run(key) => self.run(key, value),
            Some(&key::TABLE_TREE) if key::is_workflow_event(key) => self.thrown(key, value),
            Some(&key::TABLE_TREE) if key::parse_large_value(key).is_some() => self.large_value(key),
            // A checkpoint or a chunk. Its TaskRun or its blob knows that it exists, but not its contents.
            Some(&key::TABLE_TREE) => self.found(key, &[]),
            Some(&key::TABLE_INDEX) => {
                self.counts.index_entries += 1;
                self.found(key, index::normalized_value(key, value));
            }
            Some(&key::TABLE_QUEUE) => {
                self.counts.queued += 1;
                self.found(key, value);
            }
            Some(&key::TABLE_CLAIM) => self.found(key, value),
            // The timer of a permit pool belongs to no run, so there is nothing to match it with.
            Some(&key::TABLE_TIMER) if key::permit_pool_of_timer(key).is_some() => self.counts.timers += 1,
            Some(&key::TABLE_TIMER) => {
                self.counts.timers += 1;
                self.found(key, value);
            }
            // Resident tables: `State::load` reads them and reports their problems.
            _ => {}
        }
    }

    /// Returns the number of objects seen.
    pub fn counts(&self) -> StoreCounts {
        self.counts
    }

    /// Returns the problems, in sentences.
    pub fn into_problems(mut self) -> Vec<String> {
        self.compare_counts();
        if self.problems_omitted > 0 {
            self.problems.push(format!("{} more problems of these kinds", self.problems_omitted));
        }
        self.problems
    }

    /// Returns the entries that a second pass has to describe; none if runs and tables are consistent. They may include
    /// stale queue entries, which are no problem (a claim drops them when they reach the head, 04/TW-18) and which the
    /// second pass ignores.
    pub fn unmatched(&mut self) -> UnmatchedEntries {
        std::mem::take(&mut self.unmatched)
    }

    fn problem(&mut self, sentence: String) {
        if self.problems.len() < PROBLEMS_REPORTED_MAX {
            self.problems.push(sentence);
        } else {
            self.problems_omitted += 1;
        }
    }

    /// Checks that the stored counts match the runs (07/C-1).
    fn compare_counts(&mut self) {
        self.check_node_count();
        if self.to_name.is_some() {
            return;
        }
        let recounted = std::mem::take(&mut self.expected_counts);
        let state = self.state;
        for key in state.counts().differences(&recounted) {
            let key::CountsKey { tenant, wf_spec, day } = key::parse_counts(key).unwrap_or_default();
            let version = format!("{} {}.{}", wf_spec.name, wf_spec.major_version, wf_spec.revision);
            self.problem(format!(
                "the counts of the runs of WfSpec {version} of tenant {tenant} that started on day {day} are wrong"
            ));
        }
    }

    /// Checks that all NodeRuns of the preceding run have been seen.
    fn check_node_count(&mut self) {
        let missing = std::mem::take(&mut self.nodes_due);
        let Some(run) = self.run.as_ref().filter(|run| missing != 0 && !run.is_being_deleted()) else { return };
        let key = run.key.clone();
        self.report_unreadable(&key, &format!("{missing} of its NodeRuns are missing"));
    }

    fn run(&mut self, key: &[u8], value: &[u8]) {
        self.check_node_count();
        self.run = None;
        let record = match record::decode(value) {
            Ok(record) => record,
            Err(corrupt) => return self.report_unreadable(key, &corrupt.0),
        };
        if record.wf_run.is_none() {
            // A deleted run: the record only describes runs below it (03/E-485).
            return;
        }
        let run = match self.state.bind(key, record, 0) {
            Ok(run) => run,
            Err(corrupt) => return self.report_unreadable(key, &corrupt.0),
        };
        if !run.is_auxiliary() {
            self.counts.runs += 1;
            self.counts.live_runs += u64::from(!run.is_terminal());
        }
        if key::run(&run.tenant, &run.id()) != key {
            return self.report_unreadable(key, "the record belongs to another run");
        }
        if !(self.owns)(&run.tenant, key::root_id(&run.id())) {
            self.report_unreadable(key, "it belongs to another shard");
        }
        let first = run.deadlines.iter().map(|deadline| deadline.due_ms).min();
        if first.is_some_and(|due_ms| run.armed_ms == 0 || run.armed_ms > due_ms) {
            self.report_unreadable(key, "no wake-up exists for the moment that it waits for");
        }
        for (entry, value) in derived_entries(&run) {
            self.expect(&entry, &value);
        }
        if let Some(contribution) = &run.stored.counted {
            self.expected_counts.add(contribution);
            self.nodes_due = contribution.node_runs() - run.nodes.len() as i64;
        }
        self.run = Some(run);
    }

    fn node(&mut self, key: &[u8], value: &[u8]) {
        self.counts.nodes += 1;
        self.nodes_due -= 1;
        let record = match record::decode_node(value) {
            Ok(record) => record,
            Err(corrupt) => return self.report_unreadable(key, &corrupt.0),
        };
        let Some(run) = self.run.take() else {
            return self.report_unreadable(key, "its run is missing or cannot be read");
        };
        let id = record.node_run.as_ref().and_then(|node_run| node_run.id.as_ref());
        let node_ref = id.map(|id| NodeRunRef::new(id.thread_run_number, id.position)).unwrap_or_default();
        if key::node(&run.tenant, &run.id(), node_ref) != key {
            self.report_unreadable(key, "it does not belong to the run before it");
        } else if run.nodes.contains_key(&node_ref) {
            self.report_unreadable(key, "its run has the same NodeRun in its own record");
        }
        for (entry, value) in index::of_node(&run, &record).into_iter().chain(checkpoints(&run, &record)) {
            self.expect(&entry, &value);
        }
        self.run = Some(run);
    }

    fn thrown(&mut self, key: &[u8], value: &[u8]) {
        let event = match record::decode_workflow_event(value) {
            Ok(event) => event,
            Err(corrupt) => return self.report_unreadable(key, &corrupt.0),
        };
        let Some(run) = self.run.take() else {
            return self.report_unreadable(key, "its run is missing or cannot be read");
        };
        let id = event.id.clone().unwrap_or_default();
        let definition = workflow_event_def_name(&id);
        let is_thrown = run.events.counts().any(|(name, count)| name == definition && (0..count).contains(&id.number));
        if !is_thrown || key::workflow_event(&run.tenant, &run.id(), definition, id.number) != key {
            self.report_unreadable(key, "it does not belong to the run before it");
        } else if run.events.workflow(definition, id.number).is_some() {
            self.report_unreadable(key, "its run has the same WorkflowEvent in its own record");
        }
        if let Some((entry, value)) = index::of_workflow_event(&run, &event) {
            self.expect(&entry, &value);
        }
        self.run = Some(run);
    }

    /// Checks that a run has this large value. A record that refers to a missing one cannot be decoded.
    fn large_value(&mut self, key: &[u8]) {
        let number = key::parse_large_value(key).unwrap_or_default();
        let run = self.run.as_ref().filter(|run| key::belongs_to_run(key, &run.key));
        if !run.is_some_and(|run| run.stored.large_values.contains(number)) {
            self.report_unreadable(key, "it belongs to no run");
        }
    }

    /// Records that the store must have this entry.
    fn expect(&mut self, key: &[u8], value: &[u8]) {
        let fingerprint = fingerprint(key, value);
        if self.to_name.as_ref().is_some_and(|wanted| wanted.contains(&fingerprint)) {
            self.problem(format!("{} is missing, or differs from its run's data", describe_key(key)));
        }
        self.toggle(fingerprint);
    }

    /// Records that the store has this entry.
    fn found(&mut self, key: &[u8], value: &[u8]) {
        let fingerprint = fingerprint(key, value);
        let is_stale = key.first() == Some(&key::TABLE_QUEUE);
        if !is_stale && self.to_name.as_ref().is_some_and(|wanted| wanted.contains(&fingerprint)) {
            self.problem(format!("{} belongs to no run, or differs from its run's data", describe_key(key)));
        }
        self.toggle(fingerprint);
    }

    /// Notes that an entry was expected or found. The two cancel out, so only entries without a match remain.
    fn toggle(&mut self, fingerprint: u128) {
        if self.to_name.is_none() && !self.unmatched.remove(&fingerprint) {
            self.unmatched.insert(fingerprint);
        }
    }

    /// Reports a problem of a record, in the first pass only: the second would repeat it.
    fn report_unreadable(&mut self, key: &[u8], detail: &str) {
        if self.to_name.is_none() {
            self.problem(format!("{}: {detail}", describe_key(key)));
        }
    }
}

/// Returns the entries of other tables that are derived from this run.
pub(crate) fn derived_entries(run: &Run) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut entries: Vec<_> = index::of_run(run).into_iter().collect();
    if run.armed_ms != 0 {
        entries.push((key::timer(run.armed_ms, &run.tenant, &run.id()), Vec::new()));
    }
    let chunks = run.kind.blob().into_iter().flat_map(|blob| crate::blobs::chunk_keys(&run.key, blob));
    entries.extend(chunks.map(|key| (key, Vec::new())));
    for (node_ref, record) in &run.nodes {
        let node = (TaskRunRef::node(*node_ref), record.task_run.as_ref().zip(record.task_state.as_ref()));
        let reminders = record.reminders.iter().map(|reminder| {
            let at = TaskRunRef { node_run: *node_ref, reminder: Some(reminder.event_number) };
            (at, reminder.task_run.as_ref().zip(reminder.task_state.as_ref()))
        });
        let tasks = std::iter::once(node).chain(reminders);
        entries.extend(tasks.filter_map(|(at, task)| queue_entry(run, at, task?)));
        entries.extend(checkpoints(run, record));
    }
    entries
}

/// Returns the keys of the checkpoints of a NodeRun's tasks.
fn checkpoints(run: &Run, record: &internal::NodeRecord) -> Vec<(Vec<u8>, Vec<u8>)> {
    let id = run.id();
    let keys = task_run_ref::all(record).flat_map(|task_run| {
        let guid = task_run.id.as_ref().map_or("", |id| &id.task_guid);
        (0..task_run.total_checkpoints).map(|number| key::checkpoint(&run.tenant, &id, guid, number))
    });
    keys.map(|key| (key, Vec::new())).collect()
}

/// Returns the queue entry of an attempt that waits for a worker.
fn queue_entry(
    run: &Run,
    at: TaskRunRef,
    (task_run, state): (&pb::TaskRun, &internal::TaskState),
) -> Option<(Vec<u8>, Vec<u8>)> {
    let waits = task_run.attempts.last().is_some_and(|attempt| attempt.status() == TaskStatus::TaskScheduled);
    if !waits || state.queue_sequence == 0 {
        return None;
    }
    let entry = task::queue_entry(run.id(), at, &task_run.attempts, state);
    let queue = crate::step_queues::of_attempt(task_run, state);
    Some((key::queue(&run.tenant, &queue, state.queue_sequence), record::with_format(&entry)))
}

/// Returns the 128-bit FNV-1a digest of the key's length, the key and the value.
pub(crate) fn fingerprint(key: &[u8], value: &[u8]) -> u128 {
    let mut digest: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    let length = (key.len() as u64).to_be_bytes();
    for byte in length.iter().chain(key).chain(value) {
        digest = (digest ^ u128::from(*byte)).wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b);
    }
    digest
}

/// Describes a stored key, with its text components.
pub fn describe_key(key: &[u8]) -> String {
    let kind = match key.first() {
        Some(&key::TABLE_TREE) if key::is_node(key) => "NodeRun record",
        Some(&key::TABLE_TREE) if key::is_run(key) => "run record",
        Some(&key::TABLE_TREE) if key::is_workflow_event(key) => "WorkflowEvent record",
        Some(&key::TABLE_TREE) if key::is_archived_part(key) => "archived part of the run",
        Some(&key::TABLE_TREE) if key::parse_large_value(key).is_some() => "large value of the run",
        Some(&key::TABLE_TREE) => "checkpoint",
        Some(&key::TABLE_INDEX) => "index entry",
        Some(&key::TABLE_QUEUE) => "queue entry",
        Some(&key::TABLE_CLAIM) => "claim",
        Some(&key::TABLE_TIMER) => "wake-up",
        _ => "entry",
    };
    let text = String::from_utf8_lossy(key.get(1..).unwrap_or_default());
    let words: Vec<&str> =
        text.split(|letter: char| letter.is_control() || letter == char::REPLACEMENT_CHARACTER).collect();
    let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
    format!("{kind} {}", words.join(" / "))
}

/// Returns whether a run shard has this definition of the metadata group. True for kinds that run shards do not store.
pub fn has_definition(state: &State, meta_key: &[u8], value: &[u8]) -> bool {
    let Some(MetaKey { kind, tenant, name, numbers }) = parse_meta(meta_key) else { return false };
    let numbers: Vec<i32> = numbers.as_chunks().0.iter().copied().map(i32::from_be_bytes).collect();
    let definitions = &state.definitions;
    match (kind, numbers.as_slice()) {
        (MetaKind::TaskDef, []) => definitions
            .task_def(&tenant, &name)
            .is_some_and(|known| pb::TaskDef::decode(value).is_ok_and(|it| *known == it)),
        (MetaKind::ExternalEventDef, []) => definitions
            .external_event_def(&tenant, &name)
            .is_some_and(|known| pb::ExternalEventDef::decode(value).is_ok_and(|it| *known == it)),
        (MetaKind::WorkflowEventDef, []) => definitions
            .workflow_event_def(&tenant, &name)
            .is_some_and(|known| pb::WorkflowEventDef::decode(value).is_ok_and(|it| *known == it)),
        (MetaKind::StructDef, [version]) => {
            let known = definitions.struct_def(&tenant, &name, *version);
            known.is_some_and(|known| pb::StructDef::decode(value).is_ok_and(|it| *known == it))
        }
        (MetaKind::UserTaskDef, [version]) => definitions
            .user_task_def(&tenant, &name, Some(*version))
            .is_some_and(|known| pb::UserTaskDef::decode(value).is_ok_and(|it| *known == it)),
        (MetaKind::WfSpec, [major, revision]) => {
            let known = definitions.wf_spec(&tenant, &name, Some(*major), Some(*revision));
            known.is_some_and(|known| pb::WfSpec::decode(value).is_ok_and(|it| known.wf_spec == it))
        }
        (MetaKind::MigrationPlan, []) => {
            let known = definitions.migration_plan(&tenant, &name);
            known.is_some_and(|known| pb::WorkflowMigrationPlan::decode(value).is_ok_and(|it| *known == it))
        }
        (MetaKind::TaskDef | MetaKind::StructDef | MetaKind::UserTaskDef | MetaKind::WfSpec, _) => false,
        _ => true,
    }
}

/// Describes a meta key.
pub fn describe_meta_key(meta_key: &[u8]) -> String {
    match parse_meta(meta_key) {
        Some(MetaKey { kind, tenant, name, .. }) => format!("{kind:?} {name} of tenant {tenant}"),
        None => format!("metadata entry {meta_key:02x?}"),
    }
}

/// The parts of a meta key.
struct MetaKey<'a> {
    kind: MetaKind,
    tenant: String,
    name: String,
    /// The version's numbers, with four bytes each.
    numbers: &'a [u8],
}

fn parse_meta(meta_key: &[u8]) -> Option<MetaKey<'_>> {
    let (kind, rest) = meta_key.split_first()?;
    let (tenant, rest) = key::take_text(rest)?;
    let (name, numbers) = key::take_text(rest)?;
    Some(MetaKey { kind: MetaKind::from_byte(*kind)?, tenant, name, numbers })
}
