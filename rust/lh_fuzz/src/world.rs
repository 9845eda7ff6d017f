//! Runs one shard's machine with a store in memory: loads the records that commands need, flushes and restarts.

use std::collections::BTreeMap;

use lh_machine::{
    Command, Effects, MachineConfig, MachineVersion, Read, ReadOutcome, Stamp, State, apply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    load_records, pb, read,
};
use prost::Message;

use crate::specs::{DefinitionSet, TASK_DEFS};

/// Tenant of all commands.
pub const TENANT: &str = "default";

/// Time of the first command, in ms since the epoch.
pub const START_MS: i64 = 1_700_000_000_000;

/// A machine and the content of its store.
pub struct World {
    /// The machine.
    pub state: State,
    /// Content of the store.
    pub store: BTreeMap<Vec<u8>, Vec<u8>>,
    index: u64,
    definitions: u64,
}

impl World {
    /// Creates a machine with the TaskDefs and StructDefs of [`DefinitionSet`].
    pub fn new() -> Self {
        let mut world = Self { state: empty(), store: BTreeMap::new(), index: 0, definitions: 0 };
        for task_def in TASK_DEFS.iter().filter_map(|name| DefinitionSet::task(name)) {
            let name = task_def.id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
            world.define(key::meta(MetaKind::TaskDef, TENANT, &name, &[]), Some(task_def.encode_to_vec()));
        }
        for struct_def in DefinitionSet::structs() {
            let id = struct_def.id.clone().unwrap_or_default();
            let key = key::meta(MetaKind::StructDef, TENANT, &id.name, &[id.version]);
            world.define(key, Some(struct_def.encode_to_vec()));
        }
        world
    }

    /// Puts or deletes a definition.
    pub fn define(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.definitions += 1;
        let writes = vec![meta_write::Write { key, value }];
        let definitions = internal::ApplyDefinitions { sequence: self.definitions, writes };
        let effects = self.apply(START_MS, Kind::ApplyDefinitions(definitions));
        assert!(matches!(effects.reply, Some(Ok(_))), "a definition is accepted: {effects:?}");
    }

    /// Applies a command as a log entry of its own.
    pub fn apply(&mut self, now_ms: i64, kind: Kind) -> Effects {
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        // A command needs a run first, and then possibly records that the run refers to.
        let mut rounds = 0;
        load_records(&mut self.state, &command, |keys| {
            assert!(rounds < 3, "fetched records are requested again: {keys:02x?}");
            rounds += 1;
            Ok(keys.iter().map(|key| self.store.get(key).cloned()).collect())
        })
        .expect("what the machine stored can be read");
        let effects = apply(
            &mut self.state,
            &Stamp { now_ms, seed: 7, machine_version: MachineVersion::CURRENT.number(), copy_number: 0 },
            &command,
        );
        self.index += 1;
        self.state.set_applied(self.index, 1);
        effects
    }

    /// Writes all pending changes to the store.
    pub fn flush(&mut self) {
        for (key, value) in self.state.take_flush_set().writes {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
        self.state.on_flushed();
    }

    /// Replaces the machine by a new one that loads the store, which must be up to date.
    pub fn restart(&mut self) {
        self.state = empty();
        for (key, value) in &self.store {
            if self.state.needs_table(key[0]) {
                self.state.load(key, value).expect("what the machine stored can be loaded");
            }
        }
    }

    /// Executes a read, fetching the records that it needs.
    pub fn read(&self, request: &Read) -> Result<Vec<u8>, lh_machine::Rejection> {
        let mut fetched = BTreeMap::new();
        loop {
            match read(&self.state, TENANT, request, &fetched, START_MS) {
                ReadOutcome::Done(result) => return result,
                ReadOutcome::Fetch(keys) => {
                    // A damaged run can refer to a record twice, but a read that requests nothing new would never end.
                    let before = fetched.len();
                    fetched.extend(keys.into_iter().map(|key| {
                        let value = self.store.get(&key).cloned();
                        (key, value)
                    }));
                    assert!(fetched.len() > before, "a read requests the same records again");
                }
            }
        }
    }

    /// Reads everything that belongs to a run.
    pub fn read_all(&self, id: &pb::WfRunId) -> Vec<Result<Vec<u8>, lh_machine::Rejection>> {
        let wf_run_id = Some(id.clone());
        let node = pb::NodeRunId { wf_run_id: wf_run_id.clone(), thread_run_number: 0, position: 1 };
        let variable = pb::VariableId { wf_run_id: wf_run_id.clone(), thread_run_number: 0, name: "str".to_owned() };
        let nodes = pb::ListNodeRunsRequest { wf_run_id: wf_run_id.clone(), ..Default::default() };
        let tasks = pb::ListTaskRunsRequest { wf_run_id: wf_run_id.clone(), ..Default::default() };
        let variables = pb::ListVariablesRequest { wf_run_id, ..Default::default() };
        let reads = [
            Read::WfRun(id.clone()),
            Read::NodeRun(node),
            Read::Variable(variable),
            Read::NodeRuns(nodes),
            Read::TaskRuns(tasks),
            Read::Variables(variables),
        ];
        reads.iter().map(|request| self.read(request)).collect()
    }
}

fn empty() -> State {
    State::new(MachineConfig { shard: 0, run_shards: 1 })
}
