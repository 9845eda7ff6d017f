//! Migrates ThreadRuns to another version of their WfSpec, and preserves what they have done (02/M-17 to M-25).
//!
//! A *plan* maps nodes of the old version to nodes of the new version. Each thread migrates by itself when it reaches a
//! node of the plan, so the threads of one run may be bound to different versions for a while.
//!
//! ```text
//! old version    1-reserve    2-approval    3-charge
//! new version    1-check      2-reserve     3-approval    4-charge
//! ```
//!
//! A thread that waits at `2-approval` continues the same wait as `3-approval`. Its output of `1-reserve` becomes that
//! of `2-reserve`, because node names contain positions and so change between versions. If the new version would repeat
//! or skip a step, or needs a result that the thread lacks, such as that of `1-check`, the migration is refused.
//!
//! * `pairs` says which nodes correspond, and `graph` says what lies ahead of a node.
//! * `obstacles` finds the reasons why a thread cannot migrate, and `moves` migrates one thread.
//! * `results` carries over the executed steps and their outputs, and `waits` carries over the current wait.
//! * `whole` moves all threads of a Python workflow at once. A worker decides that migration, so the comparisons above
//!   do not apply (see `resumable_migration.rs`).
//! * `old_logs` has the simpler migration of logs before machine version 9.

pub mod apply_plan;
mod graph;
mod moves;
mod obstacles;
mod old_logs;
mod pairs;
mod results;
pub mod resumable_migration;
mod waits;
pub mod whole;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{cancel::cancellation, rescue::forced};
use crate::{
    MachineVersion, internal,
    operations::migrate::pairs::{StepPairs, ThreadVersion},
    pb::{self, node::Node},
    run::{Run, is_terminal},
    spec::CompiledWfSpec,
    state::CorruptRecord,
    version::SAFE_MIGRATIONS,
};
pub use moves::migrate_at_current_node;
pub(crate) use moves::{migrate_before, set_variables};
pub use obstacles::refusal;
pub(crate) use results::{needs_output, output_of, record_visit};
pub use results::{recall, searched_node_runs};

/// State of a run whose ThreadRuns may be bound to different versions.
#[derive(Clone, Debug, Default)]
pub struct MigrationState {
    /// The migration in progress.
    pub migration: Option<Migration>,
    /// WfSpecs of the ThreadRuns that are not bound to the run's own version, by number.
    pub specs: BTreeMap<i32, Arc<CompiledWfSpec>>,
    /// Number of NodeRuns that ThreadRuns had in the versions that they have left.
    pub left_versions: Vec<internal::PreviousVersion>,
    /// Steps that ThreadRuns had executed when they migrated, or have executed while they wait to do so, by number.
    pub visited: BTreeMap<i32, internal::VisitedSteps>,
    /// The first NodeRun from which a rerun can start, counted in the order of arrival: the first that began after the
    /// last change by a migration. 0 = unknown.
    pub restorable_from: u64,
}

/// A migration plan as it was when it was applied to the run (02/M-14).
#[derive(Clone, Debug)]
pub struct Migration {
    /// The plan.
    pub plan: pb::WorkflowMigrationPlan,
    /// The version that it leads to.
    pub destination: Arc<CompiledWfSpec>,
}

impl MigrationState {
    /// Reads the state from the run's record. `find` returns the WfSpec with a uid.
    pub fn of_record(
        record: internal::MigrationRecord,
        find: impl Fn(u64) -> Result<Arc<CompiledWfSpec>, CorruptRecord>,
    ) -> Result<Self, CorruptRecord> {
        let migration = match record.plan {
            Some(plan) => Some(Migration { plan, destination: find(record.destination_uid)? }),
            None => None,
        };
        let specs = record.spec_uids.into_iter().map(|(number, uid)| Ok((number, find(uid)?)));
        Ok(Self {
            migration,
            specs: specs.collect::<Result<_, _>>()?,
            left_versions: record.previous_versions,
            visited: record.visited,
            restorable_from: record.restorable_from,
        })
    }

    /// Converts the state for the run's record.
    pub fn to_record(&self) -> internal::MigrationRecord {
        internal::MigrationRecord {
            plan: self.migration.as_ref().map(|migration| migration.plan.clone()),
            destination_uid: self.migration.as_ref().map_or(0, |migration| migration.destination.uid),
            spec_uids: self.specs.iter().map(|(number, spec)| (*number, spec.uid)).collect(),
            previous_versions: self.left_versions.clone(),
            visited: self.visited.clone(),
            restorable_from: self.restorable_from,
        }
    }

    /// Returns the position of the first NodeRun that a ThreadRun has executed in its present version.
    pub fn first_position(&self, thread: i32) -> i32 {
        self.left_versions.iter().filter(|it| it.thread_run_number == thread).map(|it| it.node_runs).sum()
    }

    /// Replaces the visited steps of a ThreadRun. If the thread has migrated before, its earlier states can be restored
    /// only with the replaced steps, so `restorable_from` moves past all NodeRuns so far.
    fn set_visited(&mut self, thread: i32, visited: internal::VisitedSteps, arrivals: u64) {
        if self.restorable_from > 0 && self.first_position(thread) > 0 {
            self.restorable_from = arrivals + 1;
        }
        self.visited.insert(thread, visited);
    }
}

impl Run {
    /// Returns the definition that a ThreadRun is bound to.
    pub fn spec_of(&self, thread: i32) -> &Arc<CompiledWfSpec> {
        match &self.migration {
            None => &self.spec,
            Some(migration_state) => migration_state.specs.get(&thread).unwrap_or(&self.spec),
        }
    }

    /// Returns the definition of the threads that a ThreadRun starts (02/M-22).
    pub fn spec_for_children(&self, thread: i32, version: MachineVersion) -> Arc<CompiledWfSpec> {
        if version.is_at_least(SAFE_MIGRATIONS) { self.spec_of(thread).clone() } else { self.spec.clone() }
    }

    /// Binds a new ThreadRun to a definition.
    pub(crate) fn bind_new_thread(&mut self, thread: i32, spec: &Arc<CompiledWfSpec>) {
        if let Some(state) = self.migration.as_mut().filter(|_| spec.uid != self.spec.uid) {
            state.specs.insert(thread, spec.clone());
        }
    }
}

/// Returns the migration in progress and its entry for a ThreadRun that has not migrated yet.
fn plan_entry(run: &Run, number: i32) -> Option<(&Migration, &pb::ThreadMigrationPlan)> {
    let migration = run.migration.as_ref().filter(|_| !run.spec.is_resumable)?.migration.as_ref()?;
    let thread = run.thread(number).filter(|thread| thread.wf_spec_id == migration.plan.old_wf_spec)?;
    Some((migration, migration.plan.thread_migrations.get(&thread.thread_spec_name)?))
}

/// Returns whether a ThreadRun that has not migrated yet may do so at this node.
pub(crate) fn is_planned_at(run: &Run, number: i32, node_name: &str) -> bool {
    plan_entry(run, number).is_some_and(|(_, entry)| entry.node_migrations.contains_key(node_name))
}

/// Returns which old and new nodes correspond, for a ThreadRun that has not migrated yet.
fn step_pairs(run: &Run, number: i32) -> Option<StepPairs<'_>> {
    let (migration, entry) = plan_entry(run, number)?;
    let old = ThreadVersion::of(run.spec_of(number), &run.thread(number)?.thread_spec_name)?;
    Some(StepPairs::new(old, ThreadVersion::of(&migration.destination, &entry.new_thread_name)?, entry))
}

/// Returns whether a thread can migrate while it waits at this node (02/M-17).
fn is_wait(node: &Node) -> bool {
    matches!(
        node,
        Node::ExternalEvent(_)
            | Node::UserTask(_)
            | Node::Sleep(_)
            | Node::WaitForCondition(_)
            | Node::WaitForThreads(_)
    )
}

/// Removes the plan from a run once no thread can still migrate (02/M-21). A Python workflow keeps its plan until it
/// has moved or has ended for good.
pub(crate) fn finish_migration(run: &mut Run) {
    let Some(migration) = run.migration.as_ref().and_then(|migration_state| migration_state.migration.as_ref()) else {
        return;
    };
    let old = &migration.plan.old_wf_spec;
    let queued = run.queued_threads.values().filter_map(|queued| queued.thread.as_ref());
    let mut threads = run.wf_run.thread_runs.iter().chain(queued);
    // A plan whose destination is its own old version can move no thread.
    let leads_nowhere = old.as_ref() == Some(&migration.destination.id);
    // A run that has ended with a business exception keeps its plan while a forced rescue could still continue it.
    let may_be_forced = || run.history.latest_at_plan.is_some() && forced::reopen(run).is_some();
    let is_pending = match run.spec.is_resumable {
        // A failed run moves when it is rescued.
        true => !cancellation::has_ended_for_good(run) || may_be_forced(),
        false => threads.any(|thread| !is_terminal(thread.status()) && thread.wf_spec_id == *old),
    };
    if leads_nowhere || !is_pending {
        detach_plan(run);
    }
}

/// Removes the plan from a run. The rest of the migration state is removed too, unless a migration has changed the run.
pub(crate) fn detach_plan(run: &mut Run) {
    run.wf_run.workflow_migration_plan_id = None;
    run.wf_run.migration_variables.clear();
    run.history.latest_at_plan = None;
    run.history.migration_principal.clear();
    let Some(mut state) = run.migration.take() else { return };
    state.migration = None;
    let moved: BTreeSet<i32> = state.left_versions.iter().map(|left| left.thread_run_number).collect();
    state.visited.retain(|number, _| moved.contains(number));
    run.migration = (!state.specs.is_empty() || !moved.is_empty() || state.restorable_from > 0).then_some(state);
}
