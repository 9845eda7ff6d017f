//! Checks that the stores and logs of stopped servers are consistent, on each server and between them (I12, I16 to
//! I19).

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use lh_core::{
    ports::Disk,
    shard::log::{Log, LogConfig, LogEntry, LogError, all_entries},
};
use lh_machine::{
    MachineConfig, State,
    internal::AppliedRecord,
    key::{self, IndexKind, MetaKind},
    run::encoding::record,
};

use crate::{
    checker::{self, Violation},
    devices::{
        disk::SimulatedDisk,
        store::{SimulatedStore, StoreEntries},
    },
    load::{files, schedules},
    replay,
    simulated_server::SimulatedServer,
    simulation::Simulation,
    specs::TENANT,
};

/// The final logs and stores of a shard.
#[derive(Default)]
struct ShardFinalState {
    /// Entries that some server has applied.
    log: BTreeMap<u64, LogEntry>,
    /// Entries after the last one that their server had applied in its store when it ended. Of several with one index,
    /// the one with the latest term: an entry that only a lost server had applied may have been committed.
    uncommitted_entries: BTreeMap<u64, LogEntry>,
    /// The store of each member, with the index of its last applied entry.
    stores: Vec<(u64, SimulatedStore)>,
}

/// Replays the whole log through new machines and compares the result with the stores, compares the logs with each
/// other, and checks the final content of the stores. Removed servers contribute their part of the log.
pub fn check(simulation: &Simulation, servers: &[Arc<SimulatedServer>]) -> Vec<Violation> {
    let run_shards = simulation.plan.run_shards;
    let mut violations = Vec::new();
    let mut shards: BTreeMap<u32, ShardFinalState> = BTreeMap::new();
    for (devices, is_member) in servers.iter().flat_map(|server| server.leftovers()) {
        let mut logs = match entries(&devices.disk, simulation.plan.log) {
            Ok(logs) => logs,
            Err(error) => return vec![violation("I19", error.to_string())],
        };
        for (shard, store) in (0..run_shards).chain([MachineConfig::META_SHARD]).zip(devices.stores) {
            let applied = applied(MachineConfig { shard, run_shards }, &store.entries()).index;
            let final_state = shards.entry(shard).or_default();
            for entry in logs.remove(&shard).unwrap_or_default() {
                if entry.index <= applied {
                    violations.extend(final_state.add(shard, entry));
                } else {
                    final_state.add_unapplied(entry);
                }
            }
            if is_member && !devices.remote_shards.contains(&shard) {
                final_state.stores.push((applied, store));
            }
        }
    }
    let latest = |final_state: &ShardFinalState| final_state.stores.iter().max_by_key(|(applied, _)| *applied).cloned();
    let latest: Vec<SimulatedStore> = shards.values().filter_map(|final_state| Some(latest(final_state)?.1)).collect();
    let end_ms =
        if simulation.plan.jumps_forward { simulation.clock.latest_wall_ms() } else { simulation.clock.wall_ms() };
    for (shard, final_state) in shards {
        violations.extend(final_state.compare(MachineConfig { shard, run_shards }, end_ms));
    }
    violations.extend(check_contents(simulation, &latest));
    violations
}

/// Returns the whole log of a server. The last write may be incomplete if the process was ended; the next start drops
/// it.
fn entries(disk: &SimulatedDisk, config: LogConfig) -> Result<BTreeMap<u32, Vec<LogEntry>>, LogError> {
    let disk = disk.copy(Arc::default());
    drop(Log::open(Arc::new(disk.clone()), config)?);
    all_entries(&(Arc::new(disk.with_history()) as Arc<dyn Disk>), &config.cluster)
}

impl ShardFinalState {
    /// Adds an applied entry. Two servers must not have applied different entries (I17).
    fn add(&mut self, shard: u32, entry: LogEntry) -> Option<Violation> {
        let other = self.log.entry(entry.index).or_insert_with(|| entry.clone());
        let text = format!(
            "shard {shard}: one server has applied entry {} of term {}, another one entry {} of term {}",
            entry.index, entry.term, other.index, other.term
        );
        (*other != entry).then(|| violation("I17", text))
    }

    /// Adds an entry that its server had not applied. An entry that a majority has is never replaced in a later term.
    fn add_unapplied(&mut self, entry: LogEntry) {
        let known = self.uncommitted_entries.entry(entry.index).or_insert_with(|| entry.clone());
        if known.term < entry.term {
            *known = entry;
        }
    }

    /// Replays the log once for each applied index that a store has; in the end all stores have the same one.
    fn compare(&self, config: MachineConfig, now_ms: i64) -> Vec<Violation> {
        let shard = config.shard;
        let mut replayed: BTreeMap<u64, StoreEntries> = BTreeMap::new();
        let mut violations = Vec::new();
        for (_, store) in &self.stores {
            let mut stored = store.entries();
            // The membership of the group is not part of the machine, and each server encodes it in its own order.
            let applied_record = AppliedRecord { conf_state: Vec::new(), ..applied(config.clone(), &stored) };
            let index = applied_record.index;
            stored.insert(key::applied(), record::with_format(&applied_record));
            if let Entry::Vacant(missing) = replayed.entry(index) {
                let entry = |at| self.log.get(&at).or_else(|| self.uncommitted_entries.get(&at));
                let log: Vec<&LogEntry> = (1..=index).filter_map(entry).collect();
                if log.len() as u64 != index {
                    return vec![violation("I19", format!("shard {shard}: no server has all entries up to {index}"))];
                }
                match replay::replay(config.clone(), &log, now_ms) {
                    Ok(entries) => drop(missing.insert(entries)),
                    Err(violation) => return vec![violation],
                }
            }
            violations.extend(replay::compare(shard, &stored, &replayed[&index]));
        }
        violations
    }
}

/// Checks the final content of a cluster's stores: run shards by number, then the metadata group.
fn check_contents(simulation: &Simulation, stores: &[SimulatedStore]) -> Vec<Violation> {
    let mut violations: Vec<Violation> = checker::deleted(&simulation.lines())
        .iter()
        .flat_map(|run| stores.iter().filter_map(move |store| leftover_index_entry(run, &store.entries())))
        .collect();
    violations.extend(schedules::check(simulation, stores));
    violations.extend(files::check(stores));
    for (shard, store) in (0..simulation.plan.run_shards).chain([MachineConfig::META_SHARD]).zip(stores) {
        violations.extend(unknown_definition(shard, &store.entries(), stores));
        if let Some((key, _)) = store.entries().iter().find(|(key, _)| key.first() == Some(&key::TABLE_OUTBOX)) {
            violations.push(violation("I10", format!("shard {shard}: a message is never delivered: {key:02x?}")));
        }
    }
    violations
}

/// Returns the record of the last entry that a store has applied.
fn applied(config: MachineConfig, stored: &StoreEntries) -> AppliedRecord {
    let mut state = State::new(config);
    let record = stored.get(&key::applied());
    let is_read = record.is_none_or(|record| state.load(&key::applied(), record).is_ok());
    if is_read { state.applied().clone() } else { AppliedRecord::default() }
}

/// Finds an index entry that a search would return for a deleted run (I18). Events may have been posted to its id
/// afterwards, and its id is a correlation key, too.
fn leftover_index_entry(run: &str, entries: &StoreEntries) -> Option<Violation> {
    let other = [IndexKind::ExternalEvent, IndexKind::CorrelatedEvent].map(|kind| key::index_prefix(TENANT, kind, &[]));
    let is_other = |key: &&Vec<u8>| other.iter().any(|prefix| key.starts_with(prefix));
    let mut indexed = entries.keys().filter(|key| key.first() == Some(&key::TABLE_INDEX) && !is_other(key));
    // The id is the last part of the key; ids of children continue with an underscore.
    let is_of_run = |key: &&Vec<u8>| {
        let found = key.windows(run.len()).enumerate().filter(|(_, bytes)| *bytes == run.as_bytes());
        found.into_iter().any(|(at, _)| matches!(key.get(at + run.len()), None | Some(b'/')))
    };
    let key = indexed.find(is_of_run)?;
    Some(violation("I18", format!("WfRun {run} was deleted and left {:?}", String::from_utf8_lossy(key))))
}

/// Finds a definition of the metadata group that a run shard does not have (I10).
fn unknown_definition(shard: u32, entries: &StoreEntries, stores: &[SimulatedStore]) -> Option<Violation> {
    if shard == MachineConfig::META_SHARD {
        return None;
    }
    let meta = stores.last()?.entries();
    // Run shards do not need tenants, and have the slot table in another record.
    let other_kinds = [MetaKind::Tenant as u8, MetaKind::SlotTable as u8];
    let is_definition =
        |key: &&Vec<u8>| key[0] == key::TABLE_META && key.get(1).is_some_and(|kind| !other_kinds.contains(kind));
    let defined = meta.keys().filter(is_definition);
    let mut unknown = defined.filter(|key| !entries.contains_key(&key::with_table(key::TABLE_DEFINITION, &key[1..])));
    let key = unknown.next()?;
    Some(violation("I10", format!("shard {shard}: does not have the definition {:?}", String::from_utf8_lossy(key))))
}

fn violation(rule: &'static str, text: String) -> Violation {
    Violation { rule, text }
}
