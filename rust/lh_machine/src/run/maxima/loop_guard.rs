//! Keeps runs that loop without waiting from occupying their shard (03/E-307).
//!
//! A command normally advances a run until it waits, and the shard does nothing else meanwhile. A loop that adds up a
//! million numbers would hold up all other runs, and `while True: pass` would never end.
//!
//! So a loop that makes progress is divided into *slices*. Each slice is one command, and ends by setting a deadline
//! that is due at once, which lets other commands go first. A loop fails its run if it makes no progress, returns to an
//! earlier state, provably cannot end, or needs too many slices. Work is counted in nodes and in *passes*, in each of
//! which every active thread takes one step, and not in time, because every replica must end a slice at the same point.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use prost::Message;

use crate::run::{
    NodeRunRef, Run, VariableRef, failure, is_terminal, maxima::endless_loop, scope::RunScope, waits::deadline,
};
use crate::{
    internal::deadline::{Continue, Kind},
    pb::{self, variable_value::Value},
    state::Context,
    version::{LOOP_DETECTION, SLICED_LOOPS},
};

/// Number of passes per run and command after which the run is checked for a loop.
pub const PASSES_MAX: usize = 512;

/// Number of passes after which the guard begins to observe which nodes are visited. Nearly all commands need fewer
/// passes, and so pay nothing for the observation.
const OBSERVED_FROM: usize = PASSES_MAX / 2;

/// Cost of a slice. The unit of cost is a NOP node that is passed without a NodeRun, so a slice takes a few
/// milliseconds.
const SLICE_COST: u64 = 4_096;

/// Cost that each thread may still spend after the end of the slice, so that short computations are not divided.
const THREAD_COST_MIN: u64 = 256;

/// Number of bytes whose copying or parsing takes about as long as a node.
const BYTES_PER_COST: usize = 512;

/// Maximum number of slices without a wait: about 100 million nodes, or some minutes. It ends loops that count for
/// ever.
const SLICES_MAX: u32 = 25_000;

/// Number of slices that a slice of [`PASSES_MAX`] passes counts as, because its NodeRuns also take up space.
const PASSES_WEIGHT: u32 = 10;

/// What a run has computed within one command.
#[derive(Debug, Default)]
pub struct Work {
    cost: Cell<u64>,
    /// Number of writes that have changed a variable.
    changes: u64,
    /// Whether a thread has stopped at a NOP node because the slice has ended.
    is_interrupted: bool,
    /// The most important *type notes* (what a stored value records of its Python type) that the evaluation of the
    /// latest shortcut has lost.
    pub(in crate::run) lost_notes: Cell<Option<crate::value::type_notes::NotesKind>>,
}

impl Work {
    /// Returns the cost up to which a thread that starts to pass NOP nodes may continue.
    pub(in crate::run) fn limit(&self) -> u64 {
        SLICE_COST.max(self.cost.get() + THREAD_COST_MIN)
    }

    /// Records a NOP node. Returns false if the limit does not allow it.
    pub(in crate::run) fn record_node(&mut self, limit: u64) -> bool {
        let is_allowed = self.cost.get() < limit;
        *self.cost.get_mut() += 1;
        self.is_interrupted |= !is_allowed;
        is_allowed
    }

    /// Records that a variable was read. Only text is parsed or searched as a whole each time.
    pub(in crate::run) fn record_read(&self, value: &pb::VariableValue) {
        if let Some(Value::JsonArr(text) | Value::JsonObj(text) | Value::Str(text)) = &value.value {
            self.cost.set(self.cost.get() + (text.len() / BYTES_PER_COST) as u64);
        }
    }

    /// Records that a value of this size was written.
    pub(in crate::run) fn record_write(&mut self, bytes: usize, is_changed: bool) {
        *self.cost.get_mut() += (bytes / BYTES_PER_COST) as u64;
        self.changes += u64::from(is_changed);
    }
}

/// The passes of a run within one command.
#[derive(Debug)]
pub struct LoopGuard {
    passes: usize,
    /// Number of passes at which the run is checked. It doubles after each check.
    next_check: usize,
    /// Position of each ThreadRun when the observation started.
    first_positions: BTreeMap<i32, i32>,
    /// The counts when the observation started.
    first_counts: ProgressCounts,
    /// Whether the run has had its slice of this command.
    has_yielded: bool,
    /// The work of the run while related runs are advanced.
    pub(in crate::run) work: Work,
}

impl Default for LoopGuard {
    fn default() -> Self {
        Self {
            passes: 0,
            next_check: PASSES_MAX,
            first_positions: BTreeMap::new(),
            first_counts: ProgressCounts::default(),
            has_yielded: false,
            work: Work::default(),
        }
    }
}

impl LoopGuard {
    /// Records a pass that changed something.
    pub fn record_pass(&mut self, run: &Run, work: &Work) {
        self.passes += 1;
        if self.passes == OBSERVED_FROM {
            let threads = run.wf_run.thread_runs.iter();
            self.first_positions = threads.map(|thread| (thread.number, thread.current_node_position)).collect();
            self.first_counts = counts(run, work);
        }
    }

    /// Returns whether the run may have another pass in this command. If not, the run has either failed as a tight
    /// loop, or will continue in its next slice.
    pub fn allows_pass(&mut self, run: &mut Run, context: &mut Context<'_>) -> bool {
        if self.has_yielded {
            return false;
        }
        let version = context.machine_version;
        let outcome = if context.work.is_interrupted {
            continue_later(run, 1, context)
        } else if self.passes < self.next_check {
            return true;
        } else if version.is_at_least(LOOP_DETECTION) && 2 * self.visited_nodes(run) > self.passes - OBSERVED_FROM {
            // A run that visits new nodes in most passes does not loop.
            self.next_check *= 2;
            return true;
        } else if version.is_at_least(SLICED_LOOPS)
            && self.has_progress(run, &context.work)
            && !self.is_endless(run, context)
        {
            continue_later(run, PASSES_WEIGHT, context)
        } else {
            Err(format!("it exceeded the maximum of {PASSES_MAX} iterations in one command"))
        };
        self.has_yielded = outcome.is_ok();
        if let Err(reason) = outcome {
            end_computation(run);
            failure::fail_tight_loop(run, &reason, context);
        }
        false
    }

    /// Returns whether a variable has changed, an event was taken or a queued thread has started during the
    /// observation.
    fn has_progress(&self, run: &Run, work: &Work) -> bool {
        let (now, first) = (counts(run, work), self.first_counts);
        now.changes > first.changes
            || now.claimed_events > first.claimed_events
            || now.queued_threads < first.queued_threads
    }

    /// Returns the number of different nodes that were visited since the observation started. ThreadRuns of the same
    /// ThreadSpec count as one, because a loop can start any number of them.
    fn visited_nodes(&self, run: &Run) -> usize {
        let node_runs = self.observed(run).filter_map(|node_ref| run.node_run(node_ref));
        node_runs.map(|node_run| (&node_run.thread_spec_name, &node_run.node_name)).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether one thread has had all passes of the observation, in a loop that can never end.
    fn is_endless(&self, run: &Run, context: &Context<'_>) -> bool {
        let threads: BTreeSet<i32> = self.observed(run).map(|node_ref| node_ref.thread).collect();
        let Some(thread) = threads.first().filter(|_| threads.len() == 1) else { return false };
        let nodes = self.observed(run).filter_map(|at| Some((run.node_run(at)?.node_name.as_str(), run.node_of(at)?)));
        endless_loop::is_endless(&nodes.collect(), &RunScope::of(run, *thread, context))
    }

    /// Returns the NodeRuns that began since the observation started.
    fn observed(&self, run: &Run) -> impl Iterator<Item = NodeRunRef> {
        let is_observed =
            |at: &NodeRunRef| self.first_positions.get(&at.thread).is_none_or(|first| at.position > *first);
        run.nodes.keys().copied().filter(is_observed)
    }
}

/// The numbers by which a run shows progress.
#[derive(Clone, Copy, Debug, Default)]
struct ProgressCounts {
    changes: u64,
    claimed_events: usize,
    queued_threads: usize,
}

fn counts(run: &Run, work: &Work) -> ProgressCounts {
    ProgressCounts {
        changes: work.changes,
        claimed_events: run.events.claimed_len(),
        queued_threads: run.queued_threads.len(),
    }
}

/// Ends a slice, which counts as `weight` slices, and sets the deadline for the next slice.
///
/// To detect a cycle, the digest of the run's state is compared with a sample from an earlier slice. The sample is
/// renewed at intervals that double, which finds a cycle of any length (Brent's algorithm).
///
/// # Errors
/// The reason why the computation must end.
fn continue_later(run: &mut Run, weight: u32, context: &Context<'_>) -> Result<(), String> {
    // The counter of a loop may be a variable of an ancestor, so the ancestors are part of the state.
    let owners = std::iter::successors(Some(&*run), |it| context.related_runs.parent(&it.tenant, &it.id()));
    let digest = owners.fold(0, |sum: u64, run| sum.rotate_left(1) ^ digest(run));
    let is_first = run.history.computation.is_none();
    let computation = run.history.computation.get_or_insert_default();
    if !is_first && computation.digest == digest {
        return Err("its iterations repeat with the same values, without a step that waits".to_owned());
    }
    computation.slices += weight;
    if computation.slices > SLICES_MAX {
        return Err("it exceeded the maximum number of iterations without a step that waits".to_owned());
    }
    if computation.slices >= computation.next_sample {
        (computation.digest, computation.next_sample) = (digest, 2 * computation.slices);
    }
    if !run.deadlines.iter().any(is_continue) {
        deadline::add(run, deadline::RUN_LEVEL, context.now_ms, Kind::Continue(Continue {}));
    }
    Ok(())
}

/// Records that the run waits or has ended.
pub fn end_computation(run: &mut Run) {
    if run.history.computation.take().is_some() {
        run.deadlines.retain(|deadline| !is_continue(deadline));
    }
}

fn is_continue(deadline: &crate::internal::Deadline) -> bool {
    matches!(deadline.kind, Some(Kind::Continue(_)))
}

/// Returns the 64-bit FNV-1a digest of everything that decides how the live threads continue.
fn digest(run: &Run) -> u64 {
    let mut state = Vec::new();
    state.extend((run.events.claimed_len() as u64).to_be_bytes());
    state.extend((run.queued_threads.len() as u64).to_be_bytes());
    for thread in run.wf_run.thread_runs.iter().filter(|thread| thread.number == 0 || !is_terminal(thread.status())) {
        let node_run = run.current_node(thread).and_then(|record| record.node_run.as_ref());
        state.extend(node_run.into_iter().flat_map(|node_run| node_run.node_name.bytes()));
        let variables =
            run.variables.range(VariableRef::new(thread.number, "")..VariableRef::new(thread.number + 1, ""));
        let outputs = run.threads.get(&thread.number).into_iter().flat_map(|thread| thread.outputs.values());
        for value in variables.filter_map(|(_, variable)| variable.value.as_ref()).chain(outputs) {
            state.extend(value.encode_length_delimited_to_vec());
        }
    }
    state
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |digest, byte| (digest ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}
