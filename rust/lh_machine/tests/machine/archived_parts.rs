//! Tests runs with many archived ThreadRuns, whose data have records of their own and remain readable (03/E-920..922).

use std::collections::BTreeSet;

use lh_machine::{
    Read, key, pb,
    run::encoding::{archived_parts, record},
};
use prost::Message;

use crate::{
    properties::replica::TENANT,
    spilled_events::{World, id},
};

const CHILDREN: usize = 300;

impl World {
    /// Returns a run with so many completed threads and one that waits for a task, after a flush.
    fn with_archived_parts() -> Self {
        let mut world = Self::new(CHILDREN, 0);
        world.run();
        world.replica.flush();
        world
    }

    fn archived_parts(&self) -> usize {
        self.replica.store.keys().filter(|key| key::is_archived_part(key)).count()
    }

    /// Returns everything that clients can read of the run.
    fn responses(&self) -> Vec<Vec<u8>> {
        let wf_run_id = id();
        let variables =
            pb::ListVariablesRequest { wf_run_id: wf_run_id.clone(), limit: Some(1000), ..Default::default() };
        let node_runs =
            pb::ListNodeRunsRequest { wf_run_id: wf_run_id.clone(), limit: Some(1000), ..Default::default() };
        let thread = |thread_run_number| {
            Read::InactiveThreadRun(pb::InactiveThreadRunId { wf_run_id: wf_run_id.clone(), thread_run_number })
        };
        let reads = [Read::WfRun(wf_run_id.clone().unwrap()), Read::Variables(variables), Read::NodeRuns(node_runs)];
        let threads = (1..200).step_by(7).map(thread);
        reads.into_iter().chain(threads).map(|read| self.read_response(&read).unwrap()).collect()
    }
}

#[test]
fn data_of_archived_threads_are_written_once() {
    let mut world = World::with_archived_parts();
    let written = world.archived_parts();
    assert!(written > 0);
    let run_key = key::run(TENANT, &id().unwrap());
    let stored = archived_parts::decode_without_parts(&world.replica.store[&run_key]).unwrap();
    assert!(stored.archived.len() <= archived_parts::ARCHIVED_INLINE_MAX && stored.variables.len() < CHILDREN);
    assert!(record::decode(&world.replica.store[&run_key]).is_err(), "a reader cannot overlook the parts");
    world.complete_task();
    let writes = world.replica.flush();
    assert!(writes.contains_key(&run_key) && !writes.keys().any(|key| key::is_archived_part(key)));
    assert_eq!(world.archived_parts(), written);
}

#[test]
fn archived_data_are_readable() {
    let mut world = World::with_archived_parts();
    let before = world.responses();
    assert_eq!(pb::VariableList::decode(&*before[1]).unwrap().results.len(), CHILDREN + 1);
    world.replica.restart();
    assert_eq!(world.responses(), before, "from the store");
    assert_eq!(world.problems(), Vec::<String>::new(), "I18");
    world.complete_task();
    world.replica.flush();
    assert_eq!(world.problems(), Vec::<String>::new(), "after a change of the run that was read from the store");
}

#[test]
fn deletion_removes_archived_parts() {
    let mut world = World::new(CHILDREN, 0);
    let before: BTreeSet<Vec<u8>> = world.replica.flush().into_keys().collect();
    world.run();
    world.replica.flush();
    world.replica.restart();
    world.delete();
    // The counts have the number of deleted runs (07/E-8210).
    let is_retained = |key: &[u8]| matches!(key[0], key::TABLE_QUEUE | key::TABLE_OPEN_METRICS | key::TABLE_COUNT);
    let left = world.replica.store.keys().filter(|key| !before.contains(*key) && !is_retained(key));
    let left: Vec<String> = left.map(|key| lh_machine::verify::describe_key(key)).collect();
    assert_eq!(left, Vec::<String>::new(), "03/E-943");
}

/// The last machine version without archived parts.
const BEFORE_ARCHIVED_PARTS: u32 = 6;

/// While a cluster has servers of an older release, they must be able to read its stores.
#[test]
fn older_releases_get_whole_records() {
    let mut world = World::new(CHILDREN, 0);
    world.replica.machine_version = BEFORE_ARCHIVED_PARTS;
    world.run();
    world.replica.flush();
    assert_eq!(world.archived_parts(), 0);
    let run_key = key::run(TENANT, &id().unwrap());
    let stored = record::decode(&world.replica.store[&run_key]).unwrap();
    assert!(stored.archived.len() > archived_parts::ARCHIVED_INLINE_MAX);
}
