//! Records a snapshot of each object that a command has changed, for tenants with a change feed (07 section 11).
//!
//! While a command of such a tenant is applied, each run tracks its changes. Afterwards they are compared with the
//! current state, so that the code of a command need not record changes itself. For other tenants, the cost is one
//! check of their configuration. The result depends on the log alone, not on the contents of the cache: all servers
//! assign the same number to a change.

mod erase_changes;
mod retention;
mod run_changes;

use std::collections::BTreeMap;

pub use retention::ChangeFeeds;

use crate::{
    MachineVersion, Reply, Stamp, State,
    internal::{
        self,
        changes::{Change, change::Record},
    },
    key::{self, MetaKind},
    limits::run_start,
    pb::{self, output_topic_record::Payload},
    read::response_size::shorten_longest,
    run::{Run, timestamp},
    state::RECORD_BYTES_MAX,
    version::{CHANGE_FEED, DERIVED_MASKS, LARGE_VALUES},
};

/// Previous state of the runs that a command uses.
#[derive(Debug, Default)]
pub(crate) struct ChangeTracker {
    runs: BTreeMap<Vec<u8>, TrackedRun>,
    /// NodeRuns that had records of their own.
    nodes: BTreeMap<Vec<u8>, internal::NodeRecord>,
}

#[derive(Debug, Default)]
struct TrackedRun {
    previous: PreviousRun,
    is_changed: bool,
}

/// Previous state of a run, except for changes that the run tracks itself. The default is
/// that of a run that did not exist.
#[derive(Debug, Default)]
struct PreviousRun {
    status: Option<i32>,
    /// Number of WorkflowEvents that it had thrown, by definition.
    workflow_event_counts: BTreeMap<String, i32>,
    correlated: Option<pb::CorrelatedEvent>,
}

impl ChangeTracker {
    /// Tracks a run that a command takes out of the cache.
    pub fn track_run(&mut self, run: &mut Run) {
        // Clients have not seen an undecided run (see `limits/run_start.rs`). It is not tracked, so that all of it
        // counts as new once a limit admits it.
        if !run_start::is_undecided(run) {
            run.nodes.start_tracking();
            run.variables.start_tracking();
        }
        run.events.start_tracking();
        self.runs
            .entry(run.key.clone())
            .or_insert_with(|| TrackedRun { previous: PreviousRun::of(run), is_changed: false });
    }

    /// Tracks a NodeRun that had a record of its own.
    pub fn track_node_run(&mut self, key: &[u8], record: &internal::NodeRecord) {
        self.nodes.entry(key.to_vec()).or_insert_with(|| record.clone());
    }

    /// Marks a run that was put back as changed, or a new one.
    pub fn mark_changed(&mut self, key: &[u8]) {
        self.runs.entry(key.to_vec()).or_default().is_changed = true;
    }
}

impl PreviousRun {
    fn of(run: &Run) -> Self {
        Self {
            status: (!run.is_auxiliary() && !run_start::is_undecided(run)).then_some(run.wf_run.status),
            workflow_event_counts: run
                .events
                .counts()
                .map(|(definition, count)| (definition.to_owned(), count))
                .collect(),
            correlated: run.kind.correlation().and_then(|correlation| correlation.event.clone()),
        }
    }
}

/// Changes of one command, in the order in which they are published (07/T-6).
#[derive(Default)]
struct CommandChanges {
    /// Whether to shorten the values of objects that exceed the maximum size of a record before machine version 8.
    /// Receivers of webhooks must be able to accept each change.
    shortens_values: bool,
    /// Changes of WfRuns that are RUNNING.
    first: Vec<Change>,
    /// Changes of all other objects, such as TaskRuns and Variables.
    middle: Vec<Change>,
    /// Changes of WfRuns with any other status.
    last: Vec<Change>,
}

impl CommandChanges {
    fn add(&mut self, key: &str, stamp_ms: i64, payload: Payload) {
        let payload = if self.shortens_values { shorten_payload(payload) } else { payload };
        let part = match &payload {
            Payload::WfRun(wf_run) if wf_run.status() == pb::LhStatus::Running => &mut self.first,
            Payload::WfRun(_) => &mut self.last,
            _ => &mut self.middle,
        };
        let record = pb::OutputTopicRecord { timestamp: Some(timestamp(stamp_ms)), payload: Some(payload) };
        part.push(Change { key: key.to_owned(), record: Some(Record::Execution(record)) });
    }
}

fn shorten_payload(payload: Payload) -> Payload {
    match payload {
        Payload::WfRun(it) => Payload::WfRun(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::TaskRun(it) => Payload::TaskRun(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::UserTaskRun(it) => Payload::UserTaskRun(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::Variable(it) => Payload::Variable(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::ExternalEvent(it) => Payload::ExternalEvent(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::WorkflowEvent(it) => Payload::WorkflowEvent(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::CorrelatedEvent(it) => Payload::CorrelatedEvent(shorten_longest(it, RECORD_BYTES_MAX)),
        Payload::TaskCheckpoint(it) => Payload::TaskCheckpoint(shorten_longest(it, RECORD_BYTES_MAX)),
    }
}

/// Prepares for a command. If the tenant's feed includes runs, changes are tracked.
pub(crate) fn start_command(state: &mut State, stamp: &Stamp, tenant: &str) {
    let is_followed =
        state.definitions.is_fully_followed(tenant) && MachineVersion::from_stamp(stamp).is_at_least(CHANGE_FEED);
    state.set_change_tracker(is_followed.then(ChangeTracker::default));
}

/// Records the changes of a command in the feed.
pub(crate) fn finish_command(state: &mut State, stamp: &Stamp, tenant: &str, reply: Option<&Reply>) {
    let Some(before) = state.set_change_tracker(None) else { return };
    let shortens_values = MachineVersion::from_stamp(stamp).is_at_least(LARGE_VALUES);
    let mut changes = CommandChanges { shortens_values, ..CommandChanges::default() };
    for (run_key, tracked) in &before.runs {
        // Deletions are not recorded (07/T-4).
        let Some(run) = state.record_mut(run_key) else { continue };
        let changed = run_changes::RunChanges::of(run, &before.nodes);
        if tracked.is_changed && !run_start::is_undecided(run) {
            changed.record(run, &tracked.previous, stamp, &mut changes);
        }
    }
    let Some(reply) = reply else { return };
    if let Reply::Checkpoint(answer) = reply
        && let Some(checkpoint) = &answer.created_checkpoint
    {
        let id = checkpoint.id.as_ref().and_then(|id| id.task_run.as_ref()?.wf_run_id.as_ref());
        let hidden = run_changes::masked_checkpoint(state, tenant, checkpoint);
        changes.add(id.map_or("", key::root_id), stamp.now_ms, Payload::TaskCheckpoint(hidden));
    }
    if MachineVersion::from_stamp(stamp).is_at_least(DERIVED_MASKS) {
        changes.middle.iter_mut().for_each(|change| run_changes::mask_event(state, tenant, change));
    }
    let CommandChanges { first, middle, last, .. } = changes;
    state.change_feeds.record(tenant, first.into_iter().chain(middle).chain(last));
}

/// Records that the data of these runs were erased, if the feed includes runs.
pub(crate) fn record_erasures(state: &mut State, tenant: &str, runs: &[pb::WfRunId]) {
    if state.definitions.is_fully_followed(tenant) {
        let change =
            |id: &pb::WfRunId| Change { key: key::root_id(id).to_owned(), record: Some(Record::Erased(id.clone())) };
        state.change_feeds.record(tenant, runs.iter().map(change));
    }
}

/// Records a new definition in the feed (07/T-8). All run shards receive definitions; only the first shard publishes
/// them.
pub(crate) fn record_definition(state: &mut State, meta_key: &[u8], value: &[u8]) {
    use pb::metadata_output_topic_record::MetadataRecord as Payload;
    let Some((kind, rest)) = meta_key.split_first() else { return };
    let Some((tenant, _)) = key::take_text(rest).filter(|(tenant, _)| state.definitions.is_followed(tenant)) else {
        return;
    };
    let (name, payload) = match MetaKind::from_byte(*kind) {
        Some(MetaKind::WfSpec) => ("WF_SPEC", prost::Message::decode(value).map(Payload::WfSpec)),
        Some(MetaKind::TaskDef) => ("TASK_DEF", prost::Message::decode(value).map(Payload::TaskDef)),
        Some(MetaKind::ExternalEventDef) => {
            ("EXTERNAL_EVENT_DEF", prost::Message::decode(value).map(Payload::ExternalEventDef))
        }
        Some(MetaKind::WorkflowEventDef) => {
            ("WORKFLOW_EVENT_DEF", prost::Message::decode(value).map(Payload::WorkflowEventDef))
        }
        Some(MetaKind::UserTaskDef) => ("USER_TASK_DEF", prost::Message::decode(value).map(Payload::UserTaskDef)),
        Some(MetaKind::StructDef) => ("STRUCT_DEF", prost::Message::decode(value).map(Payload::StructDef)),
        _ => return,
    };
    // An unreadable definition was already rejected.
    let Ok(payload) = payload else { return };
    let record = pb::MetadataOutputTopicRecord { metadata_record: Some(payload) };
    let key = format!("{name}/{}", key::meta_name(meta_key));
    state.change_feeds.record(&tenant, [Change { key, record: Some(Record::Metadata(record)) }]);
}
