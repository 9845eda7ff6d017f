//! Defines the key layout of the store, for Python as well: the extension exports it, so there is only one definition.
//!
//! A key is a table byte, followed by components. Text components are escaped and terminated so that keys sort like
//! their component lists; numbers are big-endian. All records of a tree are contiguous under [`tree_prefix`]. The
//! "clock resets" in `V` count how often the clock was set back, so that a minute that occurs twice has two records.
//!
//! | table | components | value |
//! |---|---|---|
//! | `T` | tenant, root id, child ids..., kind byte, rest | a record of a tree, see the `KIND_` constants |
//! | `I` | tenant, [`IndexKind`] byte, text components, time u64, id | `IndexEntry` |
//! | `Q` | tenant, TaskDef, sequence u64 | `QueueEntry` |
//! | `P` | tenant, permit pool, sequence u64 | `PermitRecord` |
//! | `R` | tenant, worker u64, a serialized `TaskClaim` | only the byte [`FORMAT`] |
//! | `W` | due u64, tenant, ids root to leaf | empty |
//! | `X` | as in `W`, for the timers of permit pools | empty |
//! | `D` | meta key; for a hidden WfSpec `0xFF`, uid u64 | definition as run shards store it |
//! | `M` | meta key | `MetaEntry` (metadata group only) |
//! | `O` | target u32, sequence u64 | `OutboxEntry` |
//! | `G` | tenant, TaskDef | `TaskWorkerGroupRecord` |
//! | `C` | tenant, WfSpec, major u32, revision u32, day u32 | `RunCounts` |
//! | `N` | (none) | `CurrentMinute` |
//! | `V` | tenant, type byte, name, version numbers u32, minute modulo 14 days u32, clock resets u32 | `MetricWindow` |
//! | `E` | tenant, number u64 | `Changes` |
//! | `F` | tenant | `ChangesKept` |
//! | `S` | (none) | `AppliedRecord` |

mod meta_key;

use crate::{pb, placement, run::NodeRunRef};
pub use meta_key::{MetaKind, meta, meta_name, meta_prefix, slot_table};

/// Records of trees of WfRuns.
pub const TABLE_TREE: u8 = b'T';
/// Index entries for searches.
pub const TABLE_INDEX: u8 = b'I';
/// Queued task attempts.
pub const TABLE_QUEUE: u8 = b'Q';
/// Permits of limits, and attempts that wait for one.
pub const TABLE_PERMIT: u8 = b'P';
/// Claims of running attempts.
pub const TABLE_CLAIM: u8 = b'R';
/// Armed timers.
pub const TABLE_TIMER: u8 = b'W';
/// Copies of the timers that belong to permit pools.
pub const TABLE_POOL_TIMER: u8 = b'X';
/// Definitions as run shards store them.
pub const TABLE_DEFINITION: u8 = b'D';
/// Metadata entries of the metadata group.
pub const TABLE_META: u8 = b'M';
/// Undelivered messages to other shards.
pub const TABLE_OUTBOX: u8 = b'O';
/// Task worker groups.
pub const TABLE_WORKER_GROUP: u8 = b'G';
/// Progress of the shard.
pub const TABLE_APPLIED: u8 = b'S';
/// Counts of runs.
pub const TABLE_COUNT: u8 = b'C';
/// Metrics of the current minute.
pub const TABLE_OPEN_METRICS: u8 = b'N';
/// Metrics of each earlier minute.
pub const TABLE_METRIC: u8 = b'V';
/// Change feed of each tenant.
pub const TABLE_CHANGE: u8 = b'E';
/// Range of the changes that are retained.
pub const TABLE_CHANGE_RETENTION: u8 = b'F';

/// Tables whose entries are all kept in memory: [`crate::State::load`] reads them when the shard opens.
#[rustfmt::skip]
pub const RESIDENT_TABLES: [u8; 12] = [
    TABLE_APPLIED, TABLE_DEFINITION, TABLE_META, TABLE_OUTBOX, TABLE_QUEUE, TABLE_WORKER_GROUP, TABLE_COUNT,
    TABLE_OPEN_METRICS, TABLE_CHANGE_RETENTION, TABLE_PERMIT, TABLE_POOL_TIMER, TABLE_CLAIM,
];

/// Minutes for which a metric window is retained: 14 days. After that, the window of
/// another minute replaces it (07/M-5).
pub const METRIC_RETENTION_MINUTES: i64 = 14 * 24 * 60;

/// First byte of every stored value: the format version.
pub const FORMAT: u8 = 1;

/// Format version of short run records, whose objects omit data that follows from the rest of the record.
pub const FORMAT_SHORT: u8 = 2;

/// First byte (after the table) of the keys of hidden WfSpecs. No [`MetaKind`] has this value.
pub const HIDDEN: u8 = 0xFF;

/// Archived part of a run: number u32. The parts precede the record of their run.
const KIND_ARCHIVED_PART: u8 = 0x01;
/// Run record. Correlation keys (root id `EVENT_DEF/KEY`) and ScheduledWfRuns (root id `/ID`) are stored as runs too.
const KIND_RUN: u8 = 0x02;
/// Spilled node record: thread u32, position u32.
const KIND_NODE: u8 = 0x03;
/// Checkpoint: task guid, number u32.
const KIND_CHECKPOINT: u8 = 0x04;
/// Spilled WorkflowEvent: definition, number u32.
const KIND_WORKFLOW_EVENT: u8 = 0x05;
/// Large value of a run: number u32.
const KIND_LARGE_VALUE: u8 = 0x06;
/// Chunk of a blob, whose record (root id `///ID`) is stored as a run: number u32.
const KIND_BLOB_CHUNK: u8 = 0x07;

/// Initial capacity of a key: enough for a tenant, an id of 32 digits, a name and some numbers.
const KEY_BYTES_INITIAL: usize = 96;

/// Number of hash slots. Each shard owns a subset of them.
pub const SLOTS: u32 = 1024;

/// Terminator of a text component.
const TEXT_END: [u8; 2] = [0x00, 0x01];

/// Appends a text component: `0x00` becomes `0x00 0xFF`, and the terminator is `0x00 0x01`, which preserves the order.
pub fn push_text(key: &mut Vec<u8>, text: &str) {
    // Unlike a search, which may end early, the minimum is computed with vector instructions.
    if text.bytes().fold(u8::MAX, u8::min) > 0 {
        key.extend_from_slice(text.as_bytes());
    } else {
        push_escaped(key, text);
    }
    key.extend_from_slice(&TEXT_END);
}

#[cold]
fn push_escaped(key: &mut Vec<u8>, text: &str) {
    for byte in text.bytes() {
        key.push(byte);
        if byte == 0 {
            key.push(0xFF);
        }
    }
}

/// Reads a component written by [`push_text`]. Returns it and the rest of the key.
pub fn take_text(key: &[u8]) -> Option<(String, &[u8])> {
    let mut text = Vec::new();
    let rest = read_text(key, |part| text.extend_from_slice(part))?;
    Some((String::from_utf8(text).ok()?, rest))
}

/// Passes the parts of such a component to `take`. Returns the rest of the key.
fn read_text(key: &[u8], mut take: impl FnMut(&[u8])) -> Option<&[u8]> {
    let mut rest = key;
    loop {
        let zero = rest.iter().position(|byte| *byte == 0)?;
        take(&rest[..zero]);
        let mark = *rest.get(zero + 1)?;
        rest = &rest[zero + 2..];
        match mark {
            0x01 => return Some(rest),
            0xFF => take(&[0]),
            _ => return None,
        }
    }
}

/// Returns the ids of a WfRun from root to leaf.
pub fn path(id: &pb::WfRunId) -> Vec<&str> {
    let mut ids = vec![id.id.as_str()];
    let mut at = id;
    while let Some(parent) = &at.parent_wf_run_id {
        ids.push(parent.id.as_str());
        at = parent;
    }
    ids.reverse();
    ids
}

/// Returns the id of the root WfRun, from which the slot is computed.
pub fn root_id(id: &pb::WfRunId) -> &str {
    let mut at = id;
    while let Some(parent) = &at.parent_wf_run_id {
        at = parent;
    }
    &at.id
}

fn push_path(key: &mut Vec<u8>, id: &pb::WfRunId) {
    if let Some(parent) = &id.parent_wf_run_id {
        push_path(key, parent);
    }
    push_text(key, &id.id);
}

/// Creates a key with enough capacity for most keys.
fn start(first: u8) -> Vec<u8> {
    let mut key = Vec::with_capacity(KEY_BYTES_INITIAL);
    key.push(first);
    key
}

/// Returns the prefix of all records of the trees of a tenant.
pub fn trees_prefix(tenant: &str) -> Vec<u8> {
    let mut key = start(TABLE_TREE);
    push_text(&mut key, tenant);
    key
}

/// Returns the prefix of all records of the tree with this root.
pub fn tree_prefix(tenant: &str, root: &str) -> Vec<u8> {
    let mut key = trees_prefix(tenant);
    push_text(&mut key, root);
    key
}

/// Returns the key of the record of a WfRun.
pub fn run(tenant: &str, id: &pb::WfRunId) -> Vec<u8> {
    let mut key = start(TABLE_TREE);
    push_text(&mut key, tenant);
    push_path(&mut key, id);
    key.push(KIND_RUN);
    key
}

/// Returns the key of the WfRun with this id that is a direct child of the run with the key `run`.
pub fn child(run: &[u8], id: &str) -> Vec<u8> {
    let mut key = run[..run.len() - 1].to_vec();
    push_text(&mut key, id);
    key.push(KIND_RUN);
    key
}

/// Returns `run_key` with its kind byte replaced, as the start of the key of another record of that run.
fn beside_run(run_key: &[u8], kind: u8) -> Vec<u8> {
    let mut key = run_key.to_vec();
    key.pop();
    key.push(kind);
    key
}

/// Returns the key of an archived part of the run with the key `run`.
pub fn archived_part(run: &[u8], number: u32) -> Vec<u8> {
    let mut key = beside_run(run, KIND_ARCHIVED_PART);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of a NodeRun that has a record of its own.
pub fn node(tenant: &str, id: &pb::WfRunId, node_ref: NodeRunRef) -> Vec<u8> {
    let mut key = beside_run(&run(tenant, id), KIND_NODE);
    key.extend_from_slice(&(node_ref.thread as u32).to_be_bytes());
    key.extend_from_slice(&(node_ref.position as u32).to_be_bytes());
    key
}

/// Returns the key of a checkpoint of a TaskRun.
pub fn checkpoint(tenant: &str, id: &pb::WfRunId, task_guid: &str, number: i32) -> Vec<u8> {
    let mut key = beside_run(&run(tenant, id), KIND_CHECKPOINT);
    push_text(&mut key, task_guid);
    key.extend_from_slice(&(number as u32).to_be_bytes());
    key
}

/// Returns the key of a WorkflowEvent that has a record of its own.
pub fn workflow_event(tenant: &str, id: &pb::WfRunId, definition: &str, number: i32) -> Vec<u8> {
    let mut key = beside_run(&run(tenant, id), KIND_WORKFLOW_EVENT);
    push_text(&mut key, definition);
    key.extend_from_slice(&(number as u32).to_be_bytes());
    key
}

/// Returns the key of a large value of the run with the key `run`.
pub fn large_value(run: &[u8], number: u32) -> Vec<u8> {
    let mut key = beside_run(run, KIND_LARGE_VALUE);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of a chunk of the blob whose record has the key `blob`.
pub fn blob_chunk(blob: &[u8], number: u32) -> Vec<u8> {
    let mut key = beside_run(blob, KIND_BLOB_CHUNK);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// Returns whether the run with the key `upper` is an ancestor of the record with the key `lower`.
pub fn is_above(upper: &[u8], lower: &[u8]) -> bool {
    upper != lower && upper.split_last().is_some_and(|(_, path)| lower.starts_with(path)) && is_run(lower)
}

/// Reads a [`large_value`] key: the number.
pub fn parse_large_value(key: &[u8]) -> Option<u32> {
    let (kind, rest) = kind_in_tree(key)?;
    (kind == KIND_LARGE_VALUE).then(|| rest.try_into().ok().map(u32::from_be_bytes)).flatten()
}

/// Returns the key of the run to which the record of a tree with this key belongs.
pub fn run_of(key: &[u8]) -> Option<Vec<u8>> {
    let (_, rest) = kind_in_tree(key)?;
    let mut run = key[..key.len() - rest.len() - 1].to_vec();
    run.push(KIND_RUN);
    Some(run)
}

/// Returns whether the key was made by [`workflow_event`].
pub fn is_workflow_event(key: &[u8]) -> bool {
    has_kind(key, KIND_WORKFLOW_EVENT)
}

/// Returns whether the key was made by [`node`].
pub fn is_node(key: &[u8]) -> bool {
    has_kind(key, KIND_NODE)
}

/// Returns whether the key was made by [`archived_part`].
pub fn is_archived_part(key: &[u8]) -> bool {
    has_kind(key, KIND_ARCHIVED_PART)
}

/// Returns whether the key was made by [`run`].
pub fn is_run(key: &[u8]) -> bool {
    has_kind(key, KIND_RUN)
}

/// Returns whether the record with this key belongs to the run with the key `run` itself, not to a run below it.
pub fn belongs_to_run(key: &[u8], run: &[u8]) -> bool {
    let rest = run.split_last().and_then(|(_, path)| key.strip_prefix(path));
    let kinds =
        [KIND_ARCHIVED_PART, KIND_NODE, KIND_CHECKPOINT, KIND_WORKFLOW_EVENT, KIND_LARGE_VALUE, KIND_BLOB_CHUNK];
    rest.and_then(<[u8]>::first).is_some_and(|kind| kinds.contains(kind))
}

/// Returns tenant and root id of the tree that a record belongs to.
pub fn tree_of(key: &[u8]) -> Option<(String, String)> {
    let (tenant, rest) = take_text(key.strip_prefix(&[TABLE_TREE])?)?;
    Some((tenant, take_text(rest)?.0))
}

fn has_kind(key: &[u8], kind: u8) -> bool {
    kind_in_tree(key).is_some_and(|(found, _)| found == kind)
}

/// Returns the kind of a record of a tree, and the rest of its key. The ids of runs are names, so that none starts with
/// a kind byte.
fn kind_in_tree(key: &[u8]) -> Option<(u8, &[u8])> {
    let mut rest = read_text(key.strip_prefix(&[TABLE_TREE])?, |_| {})?;
    loop {
        match *rest.first()? {
            kind @ KIND_ARCHIVED_PART..=KIND_BLOB_CHUNK => return Some((kind, &rest[1..])),
            _ => rest = read_text(rest, |_| {})?,
        }
    }
}

/// Returns the key of an entry in the queue of a TaskDef.
pub fn queue(tenant: &str, task_def: &str, sequence: u64) -> Vec<u8> {
    numbered(TABLE_QUEUE, [tenant, task_def], sequence)
}

/// Returns the key of an entry of a permit pool.
pub fn permit(tenant: &str, pool: &str, sequence: u64) -> Vec<u8> {
    numbered(TABLE_PERMIT, [tenant, pool], sequence)
}

fn numbered(table: u8, names: [&str; 2], sequence: u64) -> Vec<u8> {
    let mut key = start(table);
    names.into_iter().for_each(|name| push_text(&mut key, name));
    key.extend_from_slice(&sequence.to_be_bytes());
    key
}

/// Returns the key of the timer of a run.
pub fn timer(due_ms: i64, tenant: &str, id: &pb::WfRunId) -> Vec<u8> {
    let mut key = start(TABLE_TIMER);
    key.extend_from_slice(&(due_ms.max(0) as u64).to_be_bytes());
    push_text(&mut key, tenant);
    push_path(&mut key, id);
    key
}

/// Returns the key of an undelivered message to another shard.
pub fn outbox(target_shard: u32, sequence: u64) -> Vec<u8> {
    let mut key = start(TABLE_OUTBOX);
    key.extend_from_slice(&target_shard.to_be_bytes());
    key.extend_from_slice(&sequence.to_be_bytes());
    key
}

/// Returns the key of a task worker group.
pub fn worker_group(tenant: &str, task_def: &str) -> Vec<u8> {
    let mut key = start(TABLE_WORKER_GROUP);
    push_text(&mut key, tenant);
    push_text(&mut key, task_def);
    key
}

/// Returns the key of the record of the current minute.
pub fn open_metrics() -> Vec<u8> {
    vec![TABLE_OPEN_METRICS]
}

/// Returns the key of the record with the shard's progress.
pub fn applied() -> Vec<u8> {
    vec![TABLE_APPLIED]
}

/// Returns the prefix of the counts of runs of a tenant, or of all versions of one WfSpec.
pub fn counts_prefix(tenant: &str, wf_spec: Option<&str>) -> Vec<u8> {
    let mut key = start(TABLE_COUNT);
    push_text(&mut key, tenant);
    if let Some(name) = wf_spec {
        push_text(&mut key, name);
    }
    key
}

/// Returns the key of the counts of the runs of a WfSpec version that started on this day, in days since the epoch.
pub fn counts(tenant: &str, wf_spec: &pb::WfSpecId, day: u32) -> Vec<u8> {
    let mut key = counts_prefix(tenant, Some(&wf_spec.name));
    key.extend_from_slice(&(wf_spec.major_version as u32).to_be_bytes());
    key.extend_from_slice(&(wf_spec.revision as u32).to_be_bytes());
    key.extend_from_slice(&day.to_be_bytes());
    key
}

/// The parts of a [`counts`] key.
#[derive(Debug, Default)]
pub struct CountsKey {
    /// Tenant of the counted runs.
    pub tenant: String,
    /// Their version.
    pub wf_spec: pb::WfSpecId,
    /// Day of their start, since the epoch.
    pub day: u32,
}

/// Reads a [`counts`] key.
pub fn parse_counts(key: &[u8]) -> Option<CountsKey> {
    let (tenant, rest) = key.strip_prefix(&[TABLE_COUNT]).and_then(take_text)?;
    let (name, rest) = take_text(rest)?;
    let rest: [u8; 12] = rest.try_into().ok()?;
    let number = |at: usize| u32::from_be_bytes([rest[at], rest[at + 1], rest[at + 2], rest[at + 3]]);
    let wf_spec = pb::WfSpecId { name, major_version: number(0) as i32, revision: number(4) as i32 };
    Some(CountsKey { tenant, wf_spec, day: number(8) })
}

/// Returns the prefix of the metric windows of one object. An empty name stands for the whole tenant.
pub fn metrics_prefix(tenant: &str, kind: pb::MetricWindowType, name: &str, numbers: &[i32]) -> Vec<u8> {
    let mut key = start(TABLE_METRIC);
    push_text(&mut key, tenant);
    key.push(kind as u8);
    push_text(&mut key, name);
    for number in numbers {
        key.extend_from_slice(&(*number as u32).to_be_bytes());
    }
    key
}

/// Returns the key of the changes with this number.
pub fn change(tenant: &str, number: u64) -> Vec<u8> {
    let mut key = start(TABLE_CHANGE);
    push_text(&mut key, tenant);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of the record that lists the retained changes of a tenant.
pub fn change_retention(tenant: &str) -> Vec<u8> {
    let mut key = start(TABLE_CHANGE_RETENTION);
    push_text(&mut key, tenant);
    key
}

/// Prepends a table byte to a meta key.
pub fn with_table(table: u8, key: &[u8]) -> Vec<u8> {
    let mut full = Vec::with_capacity(key.len() + 1);
    full.push(table);
    full.extend_from_slice(key);
    full
}

/// Returns the key of a WfSpec that was deleted or replaced, but is kept for the runs that are bound to it.
pub fn hidden_wf_spec(uid: u64) -> Vec<u8> {
    let mut key = hidden_wf_specs();
    key.extend_from_slice(&uid.to_be_bytes());
    key
}

/// Returns the prefix of all hidden WfSpecs, of every name and tenant.
pub fn hidden_wf_specs() -> Vec<u8> {
    vec![TABLE_DEFINITION, HIDDEN]
}

/// Builds a run id from ids, root to leaf.
pub fn wf_run_id<'a>(ids: impl IntoIterator<Item = &'a str>) -> Option<pb::WfRunId> {
    let mut result: Option<pb::WfRunId> = None;
    for id in ids {
        result = Some(pb::WfRunId { id: id.to_owned(), parent_wf_run_id: result.map(Box::new) });
    }
    result
}

/// Reads the due time of a [`timer`] key, in ms since the epoch.
pub fn timer_due_ms(key: &[u8]) -> Option<i64> {
    let due = key.strip_prefix(&[TABLE_TIMER])?.get(..8)?;
    i64::try_from(u64::from_be_bytes(due.try_into().ok()?)).ok()
}

/// The parts of a [`timer`] key.
#[derive(Debug, PartialEq)]
pub struct TimerKey {
    /// Due time, since the epoch.
    pub due_ms: i64,
    /// Tenant of the run.
    pub tenant: String,
    /// The run that the timer wakes.
    pub wf_run_id: pb::WfRunId,
}

/// Reads a [`timer`] key.
pub fn parse_timer(key: &[u8]) -> Option<TimerKey> {
    let due_ms = timer_due_ms(key)?;
    let rest = key.strip_prefix(&[TABLE_TIMER])?;
    let (tenant, mut rest) = take_text(&rest[8..])?;
    let mut ids = Vec::new();
    while !rest.is_empty() {
        let (id, more) = take_text(rest)?;
        ids.push(id);
        rest = more;
    }
    Some(TimerKey { due_ms, tenant, wf_run_id: wf_run_id(ids.iter().map(String::as_str))? })
}

/// Returns the permit pool to which a [`timer`] key belongs, if it does not belong to a run.
pub fn permit_pool_of_timer(key: &[u8]) -> Option<String> {
    placement::permit_pool(&parse_timer(key)?.wf_run_id.id).map(str::to_owned)
}

/// The parts of a [`queue`] or [`permit`] key.
#[derive(Debug, PartialEq)]
pub struct NumberedKey {
    /// Tenant of the queue or pool.
    pub tenant: String,
    /// Name of the queue or pool.
    pub name: String,
    /// Sequence number of the entry.
    pub sequence: u64,
}

/// Reads a [`queue`] or [`permit`] key.
pub fn parse_numbered(key: &[u8]) -> Option<NumberedKey> {
    let (tenant, rest) = take_text(key.get(1..)?)?;
    let (name, rest) = take_text(rest)?;
    Some(NumberedKey { tenant, name, sequence: u64::from_be_bytes(rest.try_into().ok()?) })
}

/// Kinds of indexes. The byte follows the tenant in an index key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum IndexKind {
    /// WfRuns: WfSpec name, status number as text; time = start.
    WfRun = 1,
    /// TaskRuns: TaskDef name, status number as text; time = scheduled.
    TaskRun = 2,
    /// Variables: WfSpec name, variable (or `variable_$.path`), value case and text; time = created.
    Variable = 3,
    /// Children: full id of the parent joined with `_`; time = start.
    Child = 4,
    /// NodeRuns that wait or waited for an external event: event def name, status number as text; time = arrival.
    ExternalEventNode = 5,
    /// ExternalEvents: event def name, `true` or `false` for claimed; time = created.
    ExternalEvent = 20,
    /// WorkflowEvents: event def name; time = created.
    WorkflowEvent = 21,
    /// CorrelatedEvents: event def name, `true` or `false` for whether it has ExternalEvents; time = created.
    CorrelatedEvent = 50,
    /// Correlation keys that remember removed events: event def name; time = 0.
    TakenEvents = 51,
    /// UserTaskRuns, with one entry for each of `all`, `def`, `user` and `group` that applies: that word, the name
    /// (empty for `all`), status number as text; time = scheduled.
    UserTaskRun = 30,
    /// ScheduledWfRuns: WfSpec name; time = created.
    ScheduledWfRun = 60,
    /// WfRuns: one value of the title, with ASCII letters in lower case; time = start.
    Title = 70,
    /// Failed handlers of events: `true` or `false` for whether the handler waits for a rescue; time = failed.
    FailedHandler = 71,
    /// Variables of thread 0, with the components of `Variable`; time and id are those of the WfRun.
    RunValue = 72,
    /// Signatures: `form` or `kept` for where it is stored, and an empty text or the root id; time = signed.
    Signature = 80,
    /// Legal holds in force, without components; time = placed.
    LegalHold = 81,
    /// WfRuns without a parent that a person has started: the name, and `open` (time = start) or `ended` (time = end).
    Case = 90,
    /// Blobs that have lost their last holder, without components; time = 0.
    ReleasedBlob = 100,
}

/// Returns the prefix of the index entries with these text components.
pub fn index_prefix(tenant: &str, kind: IndexKind, components: &[&str]) -> Vec<u8> {
    index_before(tenant, kind, components, 0)
}

/// Returns [`index_prefix`] with room for exactly `rest` more bytes, because very many of these keys stay in memory.
fn index_before(tenant: &str, kind: IndexKind, components: &[&str], rest: usize) -> Vec<u8> {
    let texts = components.iter().chain([&tenant]).map(|text| text.len() + TEXT_END.len()).sum::<usize>();
    let mut key = Vec::with_capacity(2 + texts + rest);
    key.push(TABLE_INDEX);
    push_text(&mut key, tenant);
    key.push(kind as u8);
    for component in components {
        push_text(&mut key, component);
    }
    key
}

impl IndexKind {
    /// All kinds.
    #[rustfmt::skip]
    pub const ALL: [Self; 18] = [
        Self::WfRun, Self::TaskRun, Self::Variable, Self::Child, Self::ExternalEventNode, Self::ExternalEvent,
        Self::WorkflowEvent, Self::CorrelatedEvent, Self::UserTaskRun, Self::ScheduledWfRun, Self::Title,
        Self::FailedHandler, Self::RunValue, Self::Signature, Self::LegalHold, Self::TakenEvents, Self::Case,
        Self::ReleasedBlob,
    ];

    /// Returns the number of text components before the time in its keys.
    fn components(self) -> usize {
        match self {
            Self::Child | Self::WorkflowEvent | Self::ScheduledWfRun | Self::Title | Self::FailedHandler => 1,
            Self::WfRun | Self::TaskRun | Self::ExternalEventNode | Self::ExternalEvent | Self::CorrelatedEvent => 2,
            Self::Signature | Self::Case => 2,
            Self::TakenEvents => 1,
            Self::LegalHold | Self::ReleasedBlob => 0,
            Self::Variable | Self::RunValue | Self::UserTaskRun => 3,
        }
    }
}

/// The parts of an [`index`] key that all kinds have.
#[derive(Debug)]
pub struct IndexKey {
    /// The index that has the entry.
    pub kind: IndexKind,
    /// Time by which the index is ordered.
    pub time_ms: i64,
    /// Id of the object, as text.
    pub id_text: String,
}

/// Reads an [`index`] key.
pub fn parse_index(key: &[u8]) -> Option<IndexKey> {
    let (_tenant, rest) = take_text(key.strip_prefix(&[TABLE_INDEX])?)?;
    let (byte, mut rest) = rest.split_first()?;
    let kind = IndexKind::ALL.into_iter().find(|kind| *kind as u8 == *byte)?;
    for _ in 0..kind.components() {
        rest = take_text(rest)?.1;
    }
    let (time, id_text) = rest.split_first_chunk()?;
    Some(IndexKey { kind, time_ms: i64::from_be_bytes(*time), id_text: String::from_utf8(id_text.to_vec()).ok()? })
}

/// Returns the key of an index entry: prefix, time in ms, object id as text.
pub fn index(tenant: &str, kind: IndexKind, components: &[&str], time_ms: i64, id: &str) -> Vec<u8> {
    index_of_parts(tenant, kind, components, time_ms, &[id])
}

/// Returns the key of [`index()`] for an id that consists of these parts.
pub fn index_of_parts(tenant: &str, kind: IndexKind, components: &[&str], time_ms: i64, id: &[&str]) -> Vec<u8> {
    let time = (time_ms.max(0) as u64).to_be_bytes();
    let rest = time.len() + id.iter().map(|part| part.len()).sum::<usize>();
    let mut key = index_before(tenant, kind, components, rest);
    key.extend_from_slice(&time);
    id.iter().for_each(|part| key.extend_from_slice(part.as_bytes()));
    key
}
