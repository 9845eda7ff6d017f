//! Fuzzes the storage of large values: after any edits, flushes and reloads, every record reads as it was written.
//! Damaged references and lists are rejected or read as something else, but never cause a panic.

use std::{collections::BTreeMap, convert::Infallible};

use lh_machine::{
    Writes, internal, key, pb,
    run::encoding::{
        large_values::{LargeValues, SharingLevel, read_whole},
        record,
        value_fields::MessageKind,
    },
};

use crate::{source::Source, world::TENANT};

const STEPS_MAX: usize = 24;
/// Size at which a value stops growing, in bytes.
const VALUE_BYTES_MAX: usize = 96 << 10;

/// The values of one run, and its stored records.
struct StoredRun {
    key: Vec<u8>,
    large_values: LargeValues,
    sharing: SharingLevel,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The values of its variables.
    variables: [Vec<u8>; 2],
    /// The values in its records that are written once, by the keys of these records.
    events: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// Edits two values and stores their versions, reads everything, and then does the same with damaged records.
pub fn large_values(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let mut run = StoredRun::new(if source.one_in(4) { SharingLevel::EqualValues } else { SharingLevel::CommonData });
    for _ in 0..source.below(STEPS_MAX) {
        run.step(&mut source);
    }
    run.flush();
    run.check();
    for _ in 0..1 + source.below(4) {
        run.damage(&mut source);
    }
    run.store.keys().for_each(|key| drop(run.read(key)));
    run.reload();
    for _ in 0..source.below(4) {
        run.step(&mut source);
    }
    run.flush();
}

impl StoredRun {
    fn new(sharing: SharingLevel) -> Self {
        let (store, events) = (BTreeMap::new(), BTreeMap::new());
        let variables = [noise(1, 28 << 10), noise(2, 3 << 10)];
        Self {
            key: key::run(TENANT, &run_id()),
            large_values: LargeValues::default(),
            sharing,
            store,
            variables,
            events,
        }
    }

    fn step(&mut self, source: &mut Source<'_>) {
        let which = source.below(self.variables.len());
        let other = self.variables[1 - which].clone();
        edit(&mut self.variables[which], &other, source);
        if !source.one_in(4) {
            self.add_event(self.variables[which].clone());
        }
        match source.below(6) {
            0 => self.flush(),
            1 => {
                self.flush();
                self.reload();
            }
            // The last server of the cluster is upgraded.
            2 => self.sharing = SharingLevel::CommonData,
            _ => {}
        }
    }

    fn add_event(&mut self, value: Vec<u8>) {
        let key = key::workflow_event(TENANT, &run_id(), "event", self.events.len() as i32);
        let event = pb::WorkflowEvent { content: Some(to_value(&value)), ..Default::default() };
        let whole = (MessageKind::WorkflowEvent, record::with_format(&event));
        let mut writes = Writes::new();
        let stored = self.large_values.extract(&self.key, whole, self.sharing, &mut writes);
        self.write(key.clone(), stored, writes);
        self.events.insert(key, value);
    }

    fn flush(&mut self) {
        let run = internal::RunRecord { variables: self.to_variables(), ..Default::default() };
        let mut writes = Writes::new();
        let whole = (record::with_format(&run), false);
        let stored = self.large_values.extract_from_run(&self.key, whole, self.sharing, &mut writes);
        self.write(self.key.clone(), stored, writes);
    }

    fn to_variables(&self) -> Vec<pb::Variable> {
        self.variables.iter().map(|value| pb::Variable { value: Some(to_value(value)), ..Default::default() }).collect()
    }

    fn write(&mut self, key: Vec<u8>, stored: Vec<u8>, writes: Writes) {
        self.store.insert(key, stored);
        for (key, value) in writes {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
    }

    fn read(&self, key: &[u8]) -> Vec<u8> {
        let get_many =
            |keys: &[Vec<u8>]| Ok::<_, Infallible>(keys.iter().map(|key| self.store.get(key).cloned()).collect());
        let Ok(mut found) = read_whole(&[key.to_vec()], get_many);
        found.pop().flatten().unwrap_or_default()
    }

    /// Forgets what is not in the store, as an eviction does.
    fn reload(&mut self) {
        let stored = record::decode(&self.read(&self.key)).ok().and_then(|run| run.large_values);
        // A number that is the last one cannot have been reached by counting.
        let stored = stored.filter(|stored| stored.count < u32::MAX / 2);
        self.large_values = stored.map(LargeValues::of_record).unwrap_or_default();
    }

    fn check(&self) {
        let run = record::decode(&self.read(&self.key)).expect("the record of the run can be read");
        assert!(run.variables == self.to_variables(), "the variables have their values");
        for (key, value) in &self.events {
            let event = record::decode_workflow_event(&self.read(key)).expect("the record of an event can be read");
            assert!(event.content == Some(to_value(value)), "an event has its value");
        }
    }

    /// Changes a record near its beginning, where its references are, or near its end, where a run has its list.
    fn damage(&mut self, source: &mut Source<'_>) {
        let which = source.below(self.store.len());
        let Some(stored) = self.store.values_mut().nth(which).filter(|stored| !stored.is_empty()) else { return };
        let distance = source.below(stored.len().min(256));
        let at = if source.one_in(2) { distance } else { stored.len() - 1 - distance };
        match source.below(3) {
            0 => stored[at] = source.byte(),
            1 => stored.truncate(at),
            _ => {
                let length = source.below(16);
                stored.splice(at..at, source.take(length).iter().copied());
            }
        }
    }
}

/// Inserts, removes or replaces a part of a value.
fn edit(value: &mut Vec<u8>, other: &[u8], source: &mut Source<'_>) {
    let at = if source.one_in(2) { value.len() } else { value.len() * source.below(16) / 16 };
    let length = 1 << source.below(15);
    let removed = if source.one_in(3) || value.len() > VALUE_BYTES_MAX { length } else { 0 };
    let inserted = match source.below(5) {
        0 => Vec::new(),
        1 => vec![source.byte(); length],
        2 => other[..length.min(other.len())].to_vec(),
        _ => noise(source.byte(), length),
    };
    value.splice(at..value.len().min(at + removed), inserted);
}

/// Returns bytes without repetitions that depend on the seed only (xorshift).
fn noise(seed: u8, length: usize) -> Vec<u8> {
    let mut state = (u64::from(seed) + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut bytes = Vec::with_capacity(length + size_of::<u64>());
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

fn run_id() -> pb::WfRunId {
    pb::WfRunId { id: "r".to_owned(), parent_wf_run_id: None }
}

fn to_value(bytes: &[u8]) -> pb::VariableValue {
    pb::VariableValue { value: Some(pb::variable_value::Value::Bytes(bytes.to_vec())), ..Default::default() }
}
