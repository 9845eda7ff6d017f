//! Replays the migrations in logs before machine version 9.
//!
//! These migrations followed the plan without comparing the two versions, so a thread could repeat or skip a step. A
//! wait began again in the new version, and outputs were found only under the unchanged names of their nodes.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{
    moves,
    obstacles::MigrationPoint,
    results::{needs_output, output_of},
};
use crate::{
    MachineVersion,
    internal::NodeRecord,
    pb::{self, LhStatus, node_run::NodeType},
    run::{NodeRunRef, Run},
    state::Context,
};

/// Returns the node that the plan names for a node of the old version, whatever the thread has executed.
pub(super) fn target(entry: &pb::ThreadMigrationPlan, node_name: &str) -> Option<String> {
    entry.node_migrations.get(node_name).map(|node| node.new_node_name.clone())
}

/// Migrates a waiting ThreadRun by ending its wait, if the plan has its node. Returns whether it did.
pub(super) fn migrate_at_wait(run: &mut Run, node_ref: NodeRunRef, node_name: &str, context: &mut Context<'_>) -> bool {
    if moves::target(run, node_ref.thread, MigrationPoint::At(node_name), context).is_none() {
        return false;
    }
    moves::leave_wait(run, node_ref, node_name, context);
    true
}

/// Recovers the outputs that only the new version refers to, except those of child runs. `migrating` has the number of
/// each thread, and the positions of its latest NodeRuns up to the current one.
pub(super) fn recall<'a>(
    run: &mut Run,
    migrating: Vec<(i32, RangeInclusive<i32>)>,
    version: MachineVersion,
    spilled: impl Fn(&[u8]) -> Option<&'a NodeRecord>,
) {
    for (number, searched) in migrating {
        let needed_output = |position: i32| {
            let node_ref = NodeRunRef::new(number, position);
            let record =
                run.nodes.get(&node_ref).map(|record| &**record).or_else(|| spilled(&run.node_key(node_ref)))?;
            let node_run = record.node_run.as_ref().filter(|node_run| node_run.status() == LhStatus::Completed)?;
            let is_of_child = matches!(node_run.node_type, Some(NodeType::WaitForChildWf(_)));
            if is_of_child || !needs_output(run, number, &node_run.node_name, version) {
                return None;
            }
            Some((node_run.node_name.clone(), output_of(run, record)?))
        };
        let mut outputs: BTreeMap<_, _> = (*searched.start()..*searched.end()).filter_map(needed_output).collect();
        if let Some(state) = run.threads.get_mut(&number) {
            outputs.append(&mut state.outputs);
            state.outputs = outputs;
        }
    }
}
