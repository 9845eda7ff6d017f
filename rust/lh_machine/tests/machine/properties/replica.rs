//! Runs one machine with a store in memory like a shard: loads the records that a command needs, applies it, flushes.

use std::{collections::BTreeMap, convert::Infallible};

use lh_machine::{
    Command, Effects, MachineConfig, MachineVersion, Stamp, State, Writes, apply, internal, key, load_records,
    run::encoding::{archived_parts::read_records, large_values::whole_entry, normalize, record},
    verify::StoreVerifier,
};

/// Tenant of all commands.
pub const TENANT: &str = "default";

/// A machine and the content of its store.
pub struct Replica {
    pub state: State,
    pub store: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Machine version in the stamps of its batches.
    pub machine_version: u32,
    /// Number of its shard.
    pub shard: u32,
    index: u64,
}

impl Replica {
    pub fn new() -> Self {
        Self::of_shard(0)
    }

    pub fn of_shard(shard: u32) -> Self {
        let machine_version = MachineVersion::CURRENT.number();
        Self { state: empty(shard), store: BTreeMap::new(), machine_version, shard, index: 0 }
    }

    /// Applies a command as a log entry of its own.
    pub fn apply(&mut self, now_ms: i64, command: &Command) -> Effects {
        let get_many = |keys: &[Vec<u8>]| Ok(keys.iter().map(|key| self.store.get(key).cloned()).collect());
        load_records(&mut self.state, command, |keys| read_records(keys, get_many)).unwrap();
        let stamp = Stamp { now_ms, seed: self.index, machine_version: self.machine_version, copy_number: 0 };
        let effects = apply(&mut self.state, &stamp, command);
        self.index += 1;
        self.state.set_applied(self.index, 1);
        effects
    }

    /// Returns these records of the store, as a shard fetches them.
    pub fn read(&self, keys: Vec<Vec<u8>>) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
        let get_many =
            |keys: &[Vec<u8>]| Ok::<_, Infallible>(keys.iter().map(|key| self.store.get(key).cloned()).collect());
        let values = read_records(&keys, get_many).unwrap();
        keys.into_iter().zip(values).collect()
    }

    /// Restarts the machine, and returns the problems that a verification of the store finds (I18).
    pub fn problems(&mut self) -> Vec<String> {
        self.restart();
        self.store_problems()
    }

    /// Returns the same without a restart.
    pub fn store_problems(&self) -> Vec<String> {
        let owns = |tenant: &str, _root: &str| tenant == TENANT;
        let get_many =
            |keys: &[Vec<u8>]| Ok::<_, Infallible>(keys.iter().map(|key| self.store.get(key).cloned()).collect());
        let visit = |verifier: &mut StoreVerifier<'_>| {
            for (key, value) in &self.store {
                let Ok(whole) = whole_entry(key, value, get_many);
                verifier.entry(key, &whole);
            }
        };
        let mut first = StoreVerifier::new(&self.state, &owns);
        visit(&mut first);
        let mut second = StoreVerifier::second_pass(&self.state, &owns, first.unmatched());
        visit(&mut second);
        [first.into_problems(), second.into_problems()].concat()
    }

    /// Writes all pending changes to the store and returns them.
    pub fn flush(&mut self) -> Writes {
        self.state.begin_flush();
        self.flush_slice(usize::MAX).expect("a set that is encoded as a whole is complete")
    }

    /// Encodes this many more runs of the open flush set. Returns its writes once they are complete and stored.
    pub fn flush_slice(&mut self, runs: usize) -> Option<Writes> {
        let writes = self.state.continue_flush(runs)?.writes;
        for (key, value) in &writes {
            match value {
                Some(value) => self.store.insert(key.clone(), value.clone()),
                None => self.store.remove(key),
            };
        }
        self.state.on_flushed();
        Some(writes)
    }

    /// Replaces the machine by a new one that loads the store, as after a crash right after a flush.
    pub fn restart(&mut self) {
        self.state = empty(self.shard);
        for (key, value) in &self.store {
            if self.state.needs_table(key[0]) {
                self.state.load(key, value).unwrap();
            }
        }
    }
}

fn empty(shard: u32) -> State {
    State::new(MachineConfig { shard, run_shards: 1 })
}

/// Returns the keys whose values differ between the stores of two replicas.
pub fn difference(one: &Replica, other: &Replica) -> Vec<String> {
    different_keys(normalize::split_records(&one.store).unwrap(), normalize::split_records(&other.store).unwrap())
}

/// Does the same for replicas of different machine versions, one of which has recorded no history of its runs.
pub fn difference_of_versions(one: &Replica, other: &Replica) -> Vec<String> {
    let without_history = |replica: &Replica| {
        let mut store = normalize::split_records(&replica.store).unwrap();
        for (key, value) in &mut store {
            if key::is_run(key) {
                let mut record =
                    internal::RunRecord { history: None, call_counts: Vec::new(), ..record::decode(value).unwrap() };
                record.nodes.iter_mut().flat_map(|it| &mut it.task_state).for_each(|it| it.call_key.clear());
                *value = record::with_format(&record);
            } else if key::is_node(key) {
                let mut record = record::decode_node(value).unwrap();
                record.task_state.iter_mut().for_each(|it| it.call_key.clear());
                *value = record::with_format(&internal::NodeRecord { arrival: 0, overwritten: Vec::new(), ..record });
            }
        }
        store
    };
    different_keys(without_history(one), without_history(other))
}

fn different_keys(one: BTreeMap<Vec<u8>, Vec<u8>>, other: BTreeMap<Vec<u8>, Vec<u8>>) -> Vec<String> {
    let keys: std::collections::BTreeSet<_> = one.keys().chain(other.keys()).collect();
    let differs = |key: &&&Vec<u8>| one.get(**key) != other.get(**key);
    keys.iter().filter(differs).map(|key| String::from_utf8_lossy(key).into_owned()).collect()
}
