//! Provides the state of a run to reads: from memory if it is cached, else from its fetched record.
//!
//! A read never waits for the store. If it lacks a record, it returns `ReadInterrupt::Fetch` with the keys, and is
//! executed again from its start once they are in `fetched`. The newest version of a record is looked for in this
//! order: the run cache, the writes that wait for a flush, and the fetched records. A `ReadView` is the same for all
//! three.

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use prost::Message;

use super::{FetchedRecords, ReadInterrupt};
use crate::{
    MachineVersion, Rejection, RejectionCode, State, admin, internal, key,
    node::task,
    pb,
    run::{
        NodeRunRef, Run, TaskRunRef,
        encoding::{large_values::is_referring, record},
        history::taken_over_by,
    },
    state::CorruptRecord,
    value::mask,
    version::DERIVED_MASKS,
};

/// The public parts of a run.
pub(crate) struct ReadView<'a> {
    state: &'a State,
    pub(super) wf_run: &'a pb::WfRun,
    pub(super) nodes: BTreeMap<NodeRunRef, &'a internal::NodeRecord>,
    pub(super) variables: Vec<&'a pb::Variable>,
    pub(super) archived: Vec<&'a pb::ThreadRun>,
    pub(super) queued: Vec<&'a internal::QueuedThread>,
    pub(super) children: BTreeMap<&'a str, &'a internal::ChildRun>,
    pub(super) deadlines: &'a [internal::Deadline],
    /// What limits mean for the run itself.
    pub(super) limits: Option<&'a internal::RunLimits>,
    /// Numbers of the ThreadRuns whose output is masked, ascending.
    masked_outputs: Vec<i32>,
    pub(super) is_cancelled: bool,
    /// The NodeRun at which the failure of thread 0 began.
    pub(super) origin: Option<&'a internal::FailureOrigin>,
    outcome: Option<&'a admin::RunOutcome>,
    history: Option<&'a internal::RunHistory>,
    /// ThreadRuns by number, created at the first use: nodes can wait for thousands.
    threads: OnceCell<BTreeMap<i32, &'a pb::ThreadRun>>,
}

impl<'a> ReadView<'a> {
    /// Creates the view of a stored record; `None` if it is not that of a run.
    pub(crate) fn of_record(state: &'a State, record: &'a internal::RunRecord) -> Option<Self> {
        let wf_run = record.wf_run.as_ref().filter(|_| record.spec_uid != 0)?;
        let nodes = record.nodes.iter().filter_map(|node| Some((node_run_ref(node)?, node))).collect();
        let children = record.children.iter().map(|child| (child.id.as_str(), child)).collect();
        let (archived, queued) = (record.archived.iter().collect(), record.queued.iter().collect());
        let variables = record.variables.iter().collect();
        let (deadlines, threads) = (record.deadlines.as_slice(), OnceCell::new());
        let limits = record.threads.iter().find_map(|thread| thread.limits.as_deref());
        let masked_outputs = masked_outputs(record.threads.iter());
        let is_cancelled = record.history.as_ref().is_some_and(|history| history.is_cancelled);
        let main = record.threads.iter().find(|thread| thread.number == 0);
        Some(ReadView {
            state,
            wf_run,
            nodes,
            variables,
            archived,
            queued,
            children,
            deadlines,
            limits,
            masked_outputs,
            is_cancelled,
            origin: main.and_then(|thread| thread.origin.as_deref()),
            outcome: main.and_then(|thread| thread.outcome.as_deref()),
            history: record.history.as_ref(),
            threads,
        })
    }

    /// Creates the view of a run in memory.
    pub(super) fn of_run(state: &'a State, run: &'a Run) -> Self {
        let nodes = run.nodes.iter().map(|(node_ref, record)| (*node_ref, record.as_ref())).collect();
        let children = run.children.iter().map(|(id, child)| (id.as_str(), child)).collect();
        let variables = run.variables.values().collect();
        let (archived, queued) = (run.archived_threads.values().collect(), run.queued_threads.values().collect());
        let (wf_run, deadlines, threads) = (&run.wf_run, run.deadlines.as_slice(), OnceCell::new());
        let limits = run.threads.get(&0).and_then(|thread| thread.limits.as_deref());
        ReadView {
            state,
            wf_run,
            nodes,
            variables,
            archived,
            queued,
            children,
            deadlines,
            limits,
            masked_outputs: masked_outputs(run.threads.values()),
            is_cancelled: run.is_cancelled(),
            origin: run.threads.get(&0).and_then(|thread| thread.origin.as_deref()),
            outcome: run.threads.get(&0).and_then(|thread| thread.outcome.as_deref()),
            history: Some(&run.history),
            threads,
        }
    }

    /// Returns whether activations decide what the run does.
    pub(crate) fn has_activations(&self) -> bool {
        self.activations().is_some()
    }

    pub(super) fn activations(&self) -> Option<&'a internal::Activations> {
        self.history?.activations.as_deref()
    }

    /// Returns the ThreadRun with this number: active, archived or queued.
    pub(crate) fn thread(&self, number: i32) -> Option<&pb::ThreadRun> {
        let threads = self.threads.get_or_init(|| {
            let queued = self.queued.iter().filter_map(|queued| queued.thread.as_ref());
            let all = self.wf_run.thread_runs.iter().chain(self.archived.iter().copied()).chain(queued);
            all.map(|thread| (thread.number, thread)).collect()
        });
        threads.get(&number).copied()
    }

    /// Masks the values of masked variables that an error message quotes.
    pub(crate) fn mask_error(&self, error: &mut String) {
        mask_error(self.variables.iter().copied(), error);
    }

    /// Returns the public form of the WfRun.
    pub(crate) fn public_wf_run(&self) -> pb::WfRun {
        let mut wf_run = self.wf_run.clone();
        wf_run.thread_runs.iter_mut().for_each(|thread| self.mask_thread(thread));
        add_outcome(&mut wf_run, self.outcome, self.history, self.variables.iter().copied());
        add_title(&mut wf_run, self.history);
        wf_run
    }

    /// Returns the public form of a TaskRun, with the time of its next attempt (04/E-1634).
    pub(crate) fn public_task_run(&self, task_run: &pb::TaskRun) -> pb::TaskRun {
        let id = task_run.id.as_ref().filter(|_| task_run.status() == pb::TaskStatus::TaskPending);
        let at = id.and_then(|id| TaskRunRef::parse(&id.task_guid));
        let retry = at.and_then(|at| self.deadlines.iter().find(|deadline| task::is_retry_of(deadline, at)));
        let thread = at.and_then(|at| self.thread(at.node_run.thread)).filter(|_| retry.is_none());
        let is_held = self.history.is_some_and(|history| history.has_held_tasks)
            && thread.is_some_and(|thread| thread.status() == pb::LhStatus::Running);
        let next_attempt_ms = retry.map_or(0, |it| it.due_ms);
        pb::TaskRun { next_attempt_ms, is_held, ..task::masked_task_run(task_run.clone()) }
    }

    /// Converts a ThreadRun to its public form.
    pub(crate) fn mask_thread(&self, thread: &mut pb::ThreadRun) {
        thread.error_message.iter_mut().for_each(|error| self.mask_error(error));
        let is_masked = self.masked_outputs.binary_search(&thread.number).is_ok();
        thread.output.iter_mut().for_each(|output| mask::apply(output, is_masked));
    }
}

fn masked_outputs<'a>(threads: impl Iterator<Item = &'a internal::ThreadState>) -> Vec<i32> {
    let mut numbers: Vec<i32> = threads.filter(|it| it.has_masked_output).map(|it| it.number).collect();
    numbers.sort_unstable();
    numbers
}

/// Gives a WfRun that has failed its outcome (03/E-1220). A run without a stored outcome gets an outcome that only
/// names its rerun, if there is one.
fn add_outcome<'a>(
    wf_run: &mut pb::WfRun,
    stored: Option<&admin::RunOutcome>,
    history: Option<&internal::RunHistory>,
    variables: impl Iterator<Item = &'a pb::Variable>,
) {
    if !matches!(wf_run.status(), pb::LhStatus::Error | pb::LhStatus::Exception) {
        return;
    }
    let mut outcome = stored.cloned().unwrap_or_default();
    if let Some(original) = &mut outcome.original {
        mask_error(variables, &mut original.message);
    }
    outcome.rerun = history.and_then(taken_over_by).map(|id| key::path(id).join("_")).unwrap_or_default();
    wf_run.outcome = outcome.encode_to_vec();
}

fn add_title(wf_run: &mut pb::WfRun, history: Option<&internal::RunHistory>) {
    wf_run.title = history.and_then(|history| history.title.as_ref()).map(Message::encode_to_vec).unwrap_or_default();
}

/// Masks the values of masked variables that an error message quotes.
pub(crate) fn mask_error<'a>(variables: impl Iterator<Item = &'a pb::Variable>, error: &mut String) {
    for value in variables.filter(|variable| variable.masked).filter_map(|masked| masked.value.as_ref()) {
        mask::mask_quoted(error, value);
    }
}

/// Returns the public form of a WfRun in memory.
pub(crate) fn public_wf_run(run: &Run, machine_version: MachineVersion) -> pb::WfRun {
    let mut wf_run = run.wf_run.clone();
    for thread in &mut wf_run.thread_runs {
        thread.error_message.iter_mut().for_each(|error| mask_error(run.variables.values(), error));
        if let Some(output) = thread.output.as_mut().filter(|_| machine_version.is_at_least(DERIVED_MASKS)) {
            mask::apply(output, run.threads.get(&thread.number).is_some_and(|state| state.has_masked_output));
        }
    }
    let outcome = run.threads.get(&0).and_then(|thread| thread.outcome.as_deref());
    add_outcome(&mut wf_run, outcome, Some(&run.history), run.variables.values());
    add_title(&mut wf_run, Some(&run.history));
    wf_run
}

/// Calls `see` with the view of a run. Interrupts with `Fetch` if its record must be fetched first, and with
/// `NOT_FOUND` if there is none, or if a limit may still refuse it (04/L-11).
pub(crate) fn with_run<T>(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
    see: impl FnOnce(ReadView<'_>) -> Result<T, ReadInterrupt>,
) -> Result<T, ReadInterrupt> {
    with_any_run(state, tenant, id, fetched, |view| see(if_decided(view, id)?))
}

/// Returns the public form of a WfRun, with the interrupts of [`with_run`]. Every client that awaits a result reads it.
pub(crate) fn read_wf_run(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
) -> Result<pb::WfRun, ReadInterrupt> {
    let decode = |value: &[u8]| Ok(Rc::new(record::decode_without_nodes(value).map_err(corrupt)?));
    with_view(state, tenant, id, fetched, decode, |view| Ok(if_decided(view, id)?.public_wf_run()))
}

fn if_decided<'a>(view: ReadView<'a>, id: &pb::WfRunId) -> Result<ReadView<'a>, ReadInterrupt> {
    match view.limits {
        Some(limits) if limits.is_undecided => Err(not_found("WfRun", &key::path(id).join("_"))),
        _ => Ok(view),
    }
}

/// Does the same as [`with_run`], also for a run that a limit may still refuse.
pub(crate) fn with_any_run<T>(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
    see: impl FnOnce(ReadView<'_>) -> Result<T, ReadInterrupt>,
) -> Result<T, ReadInterrupt> {
    with_view(state, tenant, id, fetched, decode_run, see)
}

fn with_view<T>(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
    decode: fn(&[u8]) -> Result<Rc<internal::RunRecord>, ReadInterrupt>,
    see: impl FnOnce(ReadView<'_>) -> Result<T, ReadInterrupt>,
) -> Result<T, ReadInterrupt> {
    let run_key = key::run(tenant, id);
    if let Some(run) = state.run(&run_key) {
        return see(ReadView::of_run(state, run));
    }
    // A cached record that is no run, such as one of events that were posted in advance, also rules out a run.
    if state.is_deleted(&run_key) || state.record(&run_key).is_some() {
        return Err(not_found("WfRun", &key::path(id).join("_")));
    }
    match latest_value(state, &run_key, fetched) {
        None => Err(ReadInterrupt::Fetch(vec![run_key])),
        Some(None) => Err(not_found("WfRun", &key::path(id).join("_"))),
        Some(Some(value)) => {
            let record = decode(&value)?;
            let view = ReadView::of_record(state, &record);
            see(view.ok_or_else(|| not_found("WfRun", &key::path(id).join("_")))?)
        }
    }
}

/// Size of a record from which its decoded form is kept for the next read, in bytes.
const KEPT_RECORD_BYTES_MIN: usize = 16 << 10;

thread_local! {
    /// The large record that this thread has decoded last, with its stored encoding.
    static KEPT_RECORD: RefCell<Option<(Vec<u8>, Rc<internal::RunRecord>)>> = const { RefCell::new(None) };
}

/// Decodes the record of a run. A run with many threads has a large record and many pages of steps, each of which needs
/// that record several times. Without [`KEPT_RECORD`], listing its steps would take quadratic time on the shard's
/// thread.
pub(crate) fn decode_run(value: &[u8]) -> Result<Rc<internal::RunRecord>, ReadInterrupt> {
    KEPT_RECORD.with_borrow_mut(|kept| {
        if let Some((_, record)) = kept.as_ref().filter(|(stored, _)| stored == value) {
            return Ok(Rc::clone(record));
        }
        let record = Rc::new(record::decode(value).map_err(corrupt)?);
        if value.len() >= KEPT_RECORD_BYTES_MIN {
            *kept = Some((value.to_vec(), Rc::clone(&record)));
        }
        Ok(record)
    })
}

/// Returns the contents of a record that is no run, e.g. that of a schedule; `None` = there is none. Interrupts with
/// `Fetch` if it must be fetched first.
pub(crate) fn auxiliary_record<T>(
    state: &State,
    record_key: Vec<u8>,
    fetched: &FetchedRecords,
    of_memory: impl FnOnce(&Run) -> Option<T>,
    of_store: impl FnOnce(internal::RunRecord) -> Option<T>,
) -> Result<Option<T>, ReadInterrupt> {
    if let Some(record) = state.record(&record_key) {
        return Ok(of_memory(record));
    }
    if state.is_deleted(&record_key) {
        return Ok(None);
    }
    match latest_value(state, &record_key, fetched) {
        None => Err(ReadInterrupt::Fetch(vec![record_key])),
        Some(None) => Ok(None),
        Some(Some(value)) => Ok(of_store(record::decode(&value).map_err(corrupt)?)),
    }
}

/// Returns the latest value of a key whose object is not in memory: the value that waits to be flushed, or else the
/// fetched value. Returns `None` if it must be fetched, and `Some(None)` if there is no such record.
pub(crate) fn latest_value<'a>(
    state: &'a State,
    key: &[u8],
    fetched: &'a FetchedRecords,
) -> Option<Option<Cow<'a, [u8]>>> {
    let newer = state.unflushed_record(key);
    if let Some(referring) = newer.and_then(Option::as_deref).filter(|newer| is_referring(newer))
        && let Some(whole) = state.with_unflushed_values(key, referring)
    {
        return Some(Some(Cow::Owned(whole)));
    }
    newer.or_else(|| fetched.get(key)).map(|value| value.as_deref().map(Cow::Borrowed))
}

fn node_run_ref(node: &internal::NodeRecord) -> Option<NodeRunRef> {
    let id = node.node_run.as_ref()?.id.as_ref()?;
    Some(NodeRunRef::new(id.thread_run_number, id.position))
}

/// Returns records of NodeRuns: from the view, from a flush set that is being written, or from the fetched records.
/// Interrupts with `Fetch` if any is missing.
pub(crate) fn nodes_at(
    view: &ReadView<'_>,
    tenant: &str,
    node_refs: &[NodeRunRef],
    fetched: &FetchedRecords,
) -> Result<Vec<internal::NodeRecord>, ReadInterrupt> {
    let id = view.wf_run.id.clone().unwrap_or_default();
    let mut records = Vec::with_capacity(node_refs.len());
    let mut missing = Vec::new();
    for node_ref in node_refs {
        if let Some(record) = view.nodes.get(node_ref) {
            records.push((*record).clone());
            continue;
        }
        let node_key = key::node(tenant, &id, *node_ref);
        if let Some(record) = view.state.unflushed_node_run(&node_key) {
            records.push(record.clone());
            continue;
        }
        match latest_value(view.state, &node_key, fetched) {
            None => missing.push(node_key),
            Some(Some(value)) => records.push(record::decode_node(&value).map_err(corrupt)?),
            Some(None) => {}
        }
    }
    if missing.is_empty() { Ok(records) } else { Err(ReadInterrupt::Fetch(missing)) }
}

/// Returns all NodeRuns that the ThreadRuns of the run have had, by thread and position, beginning at `from`.
pub(crate) fn visited_node_runs<'a>(
    view: &ReadView<'a>,
    thread: Option<i32>,
    from: NodeRunRef,
) -> impl Iterator<Item = NodeRunRef> + use<'a> {
    let mut threads: Vec<NodeRunRef> = view
        .wf_run
        .thread_runs
        .iter()
        .chain(view.archived.iter().copied())
        .filter(|run| run.number >= from.thread && thread.is_none_or(|number| number == run.number))
        .map(NodeRunRef::current)
        .collect();
    threads.sort_unstable();
    threads.into_iter().flat_map(move |last| {
        let first = if last.thread == from.thread { from.position.max(0) } else { 0 };
        (first..=last.position).map(move |position| NodeRunRef { position, ..last })
    })
}

pub(crate) fn not_found(what: &str, id: &str) -> ReadInterrupt {
    ReadInterrupt::Rejected(Rejection::missing(what, id))
}

pub(crate) fn corrupt(corrupt: CorruptRecord) -> ReadInterrupt {
    ReadInterrupt::Rejected(Rejection::new(RejectionCode::Internal, corrupt.0))
}
