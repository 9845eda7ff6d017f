//! Manages the parent and child WfRuns that take part in one command.
//!
//! These are the ancestors of the run that the command names, and the runs that the command starts. A parent never
//! reads its children. Instead, each run copies its state into its parent's record ([`internal::ChildRun`]). A command
//! therefore needs only a run and its ancestors in memory, and its result does not depend on which other runs are
//! cached (03/E-960). Only a cancellation, a replacement and a correction also need the descendants.
//!
//! While one run is advanced, [`RelatedRuns`] owns the other runs of the command. Starting a child, or changing a
//! parent through `parent_mut`, marks that run to be advanced, and `take_due` hands out the marked runs, children
//! first. At the end, `into_runs` gives all runs back to the cache.
//!
//! The second half of the file maintains a run's [`Children`]. An entry with `is_deleted` stands for an id that has no
//! run. Such an entry exists only while events wait for that id, or while its own `children` list ids below it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    NodeRunRef, Run,
    activation::{abandoned_children, node_ref_of},
    inherited_variables, is_terminal,
};
use crate::{
    MachineVersion,
    blobs::holders,
    internal, key,
    mutants::{self, Mutant},
    operations::cancel::cancellation::CANCELLED,
    pb,
    version::{BLOCKED_TASKS, RENAMED_CHILD_RESULTS, VOID_CHILD_FAILURES},
};

/// Why a run is to be advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Any of its threads may be affected.
    Whole,
    /// Only a child has completed, for which this NodeRun waits.
    Wait(NodeRunRef),
}

/// The related runs of a command.
#[derive(Debug, Default)]
pub struct RelatedRuns {
    /// Ancestors and new runs, by key, without the run that is currently being advanced.
    runs: BTreeMap<Vec<u8>, Box<Run>>,
    /// The runs to be advanced, by key.
    to_advance: BTreeMap<Vec<u8>, Due>,
    changed_runs: BTreeSet<Vec<u8>>,
    /// Keys of runs of which a variable was written that runs below can see.
    with_written_variables: BTreeSet<Vec<u8>>,
    started_runs: usize,
}

impl RelatedRuns {
    /// Adds a run that the command does not change by itself, such as an ancestor.
    pub fn add_ancestor(&mut self, run: Box<Run>) {
        self.runs.insert(run.key.clone(), run);
    }

    /// Adds a run that this command starts. It is advanced before the next pass of its parent.
    pub fn start(&mut self, run: Box<Run>) {
        self.started_runs += 1;
        self.to_advance.insert(run.key.clone(), Due::Whole);
        self.changed_runs.insert(run.key.clone());
        self.add_ancestor(run);
    }

    /// Returns the number of runs that nodes have started in this command.
    pub fn started_runs(&self) -> usize {
        self.started_runs
    }

    /// Returns the run with this key, if it takes part in the command.
    pub fn get(&self, key: &[u8]) -> Option<&Run> {
        self.runs.get(key).map(|run| &**run)
    }

    /// Returns the run with this key mutably, and marks it as changed, but not as to be advanced.
    pub fn get_mut(&mut self, key: Vec<u8>) -> Option<&mut Run> {
        let run = self.runs.get_mut(&key)?;
        self.changed_runs.insert(key);
        Some(run)
    }

    /// Returns the parent of the run with this id, if it exists.
    pub fn parent(&self, tenant: &str, id: &pb::WfRunId) -> Option<&Run> {
        if self.runs.is_empty() {
            return None;
        }
        let parent = id.parent_wf_run_id.as_deref()?;
        self.runs.get(&key::run(tenant, parent)).map(|run| &**run)
    }

    /// Returns the parent of the run with this id, mutably, and marks it to be advanced.
    pub fn parent_mut(&mut self, tenant: &str, id: &pb::WfRunId) -> Option<&mut Run> {
        self.parent_due(tenant, id, Due::Whole)
    }

    /// Like [`Self::parent_mut`], with the reason. A run with two reasons is advanced as a whole.
    fn parent_due(&mut self, tenant: &str, id: &pb::WfRunId, due: Due) -> Option<&mut Run> {
        let parent = key::run(tenant, id.parent_wf_run_id.as_deref()?);
        let run = self.runs.get_mut(&parent)?;
        self.to_advance.entry(parent.clone()).and_modify(|earlier| *earlier = Due::Whole).or_insert(due);
        self.changed_runs.insert(parent);
        Some(run)
    }

    /// Returns the parent's state of the run with this id, mutably. The parent is not advanced for it.
    pub(super) fn child_record_mut(&mut self, tenant: &str, id: &pb::WfRunId) -> Option<&mut internal::ChildRun> {
        let parent = key::run(tenant, id.parent_wf_run_id.as_deref()?);
        self.get_mut(parent)?.children.get_mut(&id.id)
    }

    /// Returns whether no other run has to be advanced.
    pub fn is_quiet(&self) -> bool {
        self.to_advance.is_empty()
    }

    /// Returns whether a run below the one with this key has to be advanced first (keys of a
    /// tree sort parents before children).
    pub fn has_due_below(&self, key: &[u8]) -> bool {
        self.to_advance.last_key_value().is_some_and(|(last, _)| last.as_slice() > key)
    }

    /// Marks the run with this key to be advanced again.
    pub fn advance_again(&mut self, key: Vec<u8>) {
        self.to_advance.insert(key, Due::Whole);
    }

    /// Records that a variable of the run with this key was written that runs below can see.
    pub fn mark_written(&mut self, key: Vec<u8>) {
        self.with_written_variables.insert(key);
    }

    /// Returns whether such a variable of the run was written, and resets the mark.
    pub fn take_written(&mut self, key: &[u8]) -> bool {
        self.with_written_variables.remove(key)
    }

    /// Marks a run to be advanced again because an ancestor has written a variable; the runs below it will follow.
    /// Returns whether the run takes part in the command.
    pub fn recheck(&mut self, key: Vec<u8>) -> bool {
        if !self.runs.contains_key(&key) {
            return false;
        }
        self.with_written_variables.insert(key.clone());
        self.to_advance.insert(key, Due::Whole);
        true
    }

    /// Takes the next run to be advanced, children before their parents, so that a new child has finished its first
    /// steps before its parent continues.
    pub fn take_due(&mut self) -> Option<(Box<Run>, Due)> {
        while let Some((key, due)) = self.to_advance.pop_last() {
            if let Some(run) = self.runs.remove(&key) {
                self.changed_runs.insert(key);
                return Some((run, due));
            }
        }
        None
    }

    /// Removes a run and returns it.
    pub fn take(&mut self, key: &[u8]) -> Option<Box<Run>> {
        self.runs.remove(key)
    }

    /// Replaces a run by a changed one, which will be advanced.
    pub fn replace(&mut self, run: Box<Run>) {
        self.to_advance.insert(run.key.clone(), Due::Whole);
        self.changed_runs.insert(run.key.clone());
        self.add_ancestor(run);
    }

    /// Returns all runs, each with whether it has changed.
    pub fn into_runs(self) -> impl Iterator<Item = (Box<Run>, bool)> {
        let changed = self.changed_runs;
        self.runs.into_values().map(move |run| {
            let is_changed = changed.contains(&run.key);
            (run, is_changed)
        })
    }
}

/// Reports the state of a run to its parent if it has changed. A parent whose child has ended is advanced (03/E-484).
pub fn notify_parent(run: &Run, related_runs: &mut RelatedRuns, version: MachineVersion) {
    let Some(id) = run.wf_run.id.as_ref().filter(|id| id.parent_wf_run_id.is_some()) else { return };
    let parent = related_runs.parent(&run.tenant, id);
    let known = parent.and_then(|parent| child(&parent.children, &id.id));
    // A parent does not distinguish HALTED and RUNNING.
    let status = if run.is_terminal() { run.wf_run.status() } else { pb::LhStatus::Running };
    let watches = inherited_variables::awaits_inherited_variable(run);
    match known {
        Some(known) if known.status() == status && known.awaits_inherited_variable == watches => return,
        // If only `awaits_inherited_variable` has changed, the parent need not be advanced.
        Some(known) if known.status() == status => {
            if let Some(known) = related_runs.child_record_mut(&run.tenant, id) {
                known.awaits_inherited_variable = watches;
            }
            return;
        }
        None if !is_terminal(status) => return,
        _ => {}
    }
    let mut output = run.thread(0).and_then(|thread| thread.output.clone());
    let has_masked_output = run.threads.get(&0).is_some_and(|thread| thread.has_masked_output);
    let failure = run.threads.get(&0).and_then(|thread| thread.failure.clone());
    if mutants::is_on(Mutant::ChildEndUntold) && parent.is_some_and(|parent| parent.stored.is_unchanged()) {
        return;
    }
    let due = known.filter(|_| status == pb::LhStatus::Completed).map_or(Due::Whole, due_after_completion);
    let Some(parent) = related_runs.parent_due(&run.tenant, id, due) else { return };
    if let Some(output) = output.as_mut().filter(|_| version.is_at_least(RENAMED_CHILD_RESULTS)) {
        crate::schema::renaming::apply(output, &run.spec, &parent.spec);
    }
    output.iter().for_each(|output| holders::hold_value(parent, output, version));
    failure.iter().for_each(|failure| holders::hold_failure(parent, failure, version));
    let is_rescued = !is_terminal(status) && parent.spec.is_resumable && version.is_at_least(VOID_CHILD_FAILURES);
    // After the child's rescue, the failure that the parent's last wait has got is void, so the parent waits again.
    let void_wait = ended_wait(parent, &id.id).filter(|_| is_rescued);
    let child = parent.children.entry(id.id.clone()).or_default();
    child.void_wait = void_wait.or(child.void_wait);
    child.id.clone_from(&id.id);
    child.set_status(status);
    child.has_pending_cleanup = version.is_at_least(BLOCKED_TASKS) && abandoned_children::has_pending_cleanup(run);
    child.has_failed_cleanup = run.has_failed_cleanup();
    child.output = output;
    child.has_masked_output = has_masked_output;
    child.signed_values = super::activation::signed_values_of_step(run, 0);
    child.failure = failure;
    child.cause = run.threads.get(&0).and_then(|thread| thread.cause.clone());
    // A cancelled run keeps a cause only if its cleanup has failed, which is an error for its parent (03/E-4463).
    if version.is_at_least(BLOCKED_TASKS) && run.is_cancelled() && child.cause.is_some() {
        for failure in child.failure.iter_mut().filter(|failure| failure.failure_name == CANCELLED) {
            "CHILD_FAILURE".clone_into(&mut failure.failure_name);
        }
    }
    let outcome = run.threads.get(&0).and_then(|thread| thread.outcome.as_deref()).filter(|_| child.failure.is_some());
    child.original = outcome.and_then(|outcome| outcome.original.clone()).map(Box::new);
    child.awaits_inherited_variable = watches;
    outcome.into_iter().for_each(|outcome| holders::hold_failure(parent, outcome, version));
}

/// Returns what the completion of a child affects in its parent, which has this earlier state of the child.
fn due_after_completion(known: &internal::ChildRun) -> Due {
    match known.waiting {
        Some(waiting) if known.has_single_wait && known.status() == pb::LhStatus::Running => {
            Due::Wait(node_ref_of(waiting))
        }
        _ => Due::Whole,
    }
}

/// Returns the NodeRun that was the last to wait for a child, unless that NodeRun is still waiting.
fn ended_wait(parent: &Run, child: &str) -> Option<internal::NodeRunPosition> {
    let waiting = parent.children.get(child)?.waiting?;
    let node_run = parent.node_run(NodeRunRef::new(waiting.thread_run_number, waiting.position));
    node_run.is_none_or(|it| is_terminal(it.status())).then_some(waiting)
}

/// State of the direct children of a run, by id.
pub type Children = BTreeMap<String, internal::ChildRun>;

/// Registers a new child. Returns the remaining children of a deleted run with the same id, for the new child to adopt.
pub fn register_child(parent: &mut Run, id: &str) -> Children {
    let mut child = internal::ChildRun { id: id.to_owned(), ..internal::ChildRun::default() };
    child.set_status(pb::LhStatus::Running);
    let before = parent.children.insert(id.to_owned(), child);
    by_id(before.map(|before| before.children).unwrap_or_default())
}

/// Returns the state of the child with this id, unless it was deleted.
pub fn child<'a>(children: &'a Children, id: &str) -> Option<&'a internal::ChildRun> {
    children.get(id).filter(|child| !child.is_deleted)
}

/// Collects children into a map by id.
pub fn by_id(children: impl IntoIterator<Item = internal::ChildRun>) -> Children {
    children.into_iter().map(|child| (child.id.clone(), child)).collect()
}

/// Records whether events were posted in advance to an id that has no run. `path` has the ids from a direct child down
/// to that id. Ids on the way that have no run get entries that are marked as deleted.
pub fn record_early_events(children: &mut Children, path: &[&str], exist: bool) {
    let [id, below @ ..] = path else { return };
    let nothing = || internal::ChildRun { id: (*id).to_owned(), is_deleted: true, ..Default::default() };
    let child = children.entry((*id).to_owned()).or_insert_with(nothing);
    if below.is_empty() {
        child.has_early_events = exist;
    } else {
        let mut grandchildren = by_id(std::mem::take(&mut child.children));
        record_early_events(&mut grandchildren, below, exist);
        child.children = grandchildren.into_values().collect();
    }
    if is_default(child) {
        children.remove(*id);
    }
}

/// Returns whether the entry of a child says nothing: it has no run, no early events and no children.
fn is_default(child: &internal::ChildRun) -> bool {
    child.is_deleted && !child.has_early_events && child.children.is_empty()
}

/// Returns the keys of the records of events that were posted in advance to ids below the run with this key.
pub fn early_event_keys(run_key: &[u8], children: &Children) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    children.values().for_each(|child| collect_early_event_keys(run_key, child, &mut found));
    found
}

fn collect_early_event_keys(parent: &[u8], child: &internal::ChildRun, found: &mut Vec<Vec<u8>>) {
    if !child.has_early_events && child.children.is_empty() {
        return;
    }
    let key = key::child(parent, &child.id);
    child.children.iter().for_each(|below| collect_early_event_keys(&key, below, found));
    if child.has_early_events {
        found.push(key);
    }
}

/// Returns whether events were posted in advance to an id below.
pub fn has_early_events(children: &Children) -> bool {
    fn is_or_has(child: &internal::ChildRun) -> bool {
        child.has_early_events || child.children.iter().any(is_or_has)
    }
    children.values().any(is_or_has)
}

/// Removes the entry of a deleted run. `path` has the ids from a direct child down to that run. If the run has `left`
/// children that still exist, its entry stays with them, and is marked as deleted.
pub fn remove_child(children: &mut Children, path: &[&str], left: Vec<internal::ChildRun>) {
    match path {
        [] => {}
        [id] if left.is_empty() => {
            children.remove(*id);
        }
        [id] => {
            let gone =
                internal::ChildRun { id: (*id).to_owned(), is_deleted: true, children: left, ..Default::default() };
            children.insert((*id).to_owned(), gone);
        }
        [id, below @ ..] => {
            let Some(child) = children.get_mut(*id) else { return };
            let mut grandchildren = by_id(std::mem::take(&mut child.children));
            remove_child(&mut grandchildren, below, left);
            child.children = grandchildren.into_values().collect();
            if is_default(child) {
                children.remove(*id);
            }
        }
    }
}
