//! Lists the claims of running attempts by worker, whether or not their runs are in memory (04/E-2300).
//!
//! The entries are derived from a run when it is encoded, like those of an index. So a claim costs nothing unless its
//! attempt is running during a flush, and it follows its run through deletions and moves.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::{
    State,
    admin::{SettleClaimsResponse, TaskClaim},
    key,
    mutants::{self, Mutant},
    run::Run,
    state::{CorruptRecord, Writes},
};

/// The claims as of the last complete flush set.
#[derive(Debug, Default)]
pub(crate) struct ClaimTable {
    keys: BTreeSet<Vec<u8>>,
    /// Number of the running attempts by tenant and TaskDef.
    counts: BTreeMap<(String, String), usize>,
}

impl ClaimTable {
    /// Loads a stored entry.
    pub fn load(&mut self, key: &[u8]) -> Result<(), CorruptRecord> {
        let entry = parse(key).ok_or_else(|| CorruptRecord(format!("claim under key {key:02x?}")))?;
        if !mutants::is_on(Mutant::ClaimsLostAtRestart) {
            self.insert(key, entry);
        }
        Ok(())
    }

    /// Applies the entries of a flush set.
    pub fn update(&mut self, writes: &Writes) {
        for (key, value) in writes.range(vec![key::TABLE_CLAIM]..vec![key::TABLE_CLAIM + 1]) {
            let Some(entry) = parse(key) else { continue };
            match value {
                Some(_) => self.insert(key, entry),
                None => self.remove(key, entry),
            }
        }
    }

    fn insert(&mut self, key: &[u8], (tenant, claim): (String, TaskClaim)) {
        if self.keys.insert(key.to_vec()) && !claim.has_ended {
            *self.counts.entry((tenant, claim.task_def_name)).or_default() += 1;
        }
    }

    fn remove(&mut self, key: &[u8], (tenant, claim): (String, TaskClaim)) {
        if self.keys.remove(key) && !claim.has_ended {
            let names = (tenant, claim.task_def_name);
            match self.counts.get_mut(&names) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.counts.remove(&names)),
            }
        }
    }

    /// Returns the number of running attempts by tenant and TaskDef.
    pub fn counts(&self) -> &BTreeMap<(String, String), usize> {
        &self.counts
    }
}

fn worker_prefix(tenant: &str, worker: u64) -> Vec<u8> {
    let mut prefix = vec![key::TABLE_CLAIM];
    key::push_text(&mut prefix, tenant);
    prefix.extend_from_slice(&worker.to_be_bytes());
    prefix
}

/// Returns the tenant and the claim in a key.
fn parse(key: &[u8]) -> Option<(String, TaskClaim)> {
    let (tenant, rest) = key::take_text(key.get(1..)?)?;
    let claim = TaskClaim::decode(rest.get(size_of::<u64>()..)?).ok()?;
    Some((tenant, claim))
}

/// Returns the keys of the entries of a run.
pub(crate) fn keys_of(run: &Run) -> impl Iterator<Item = Vec<u8>> {
    super::of_run(run).map(|claim| {
        let mut key = worker_prefix(&run.tenant, claim.origin.unwrap_or_default().worker);
        key.extend(claim.encode_to_vec());
        key
    })
}

/// Returns the present claims of a worker, as a serialized [`SettleClaimsResponse`].
pub(crate) fn of_worker(state: &State, tenant: &str, worker: u64) -> Vec<u8> {
    let prefix = worker_prefix(tenant, worker);
    let is_of_worker = |key: &Vec<u8>| key.starts_with(&prefix);
    let stored = state.claims.keys.range(prefix.clone()..).take_while(|key| is_of_worker(key));
    let mut keys: BTreeSet<Vec<u8>> = stored.cloned().collect();
    for writes in state.incomplete_writes() {
        for (key, value) in writes.range(prefix.clone()..).take_while(|(key, _)| is_of_worker(key)) {
            match value {
                Some(_) => keys.insert(key.clone()),
                None => keys.remove(key),
            };
        }
    }
    for run in state.unencoded_runs() {
        for outdated in run.stored.index.iter().filter(|key| is_of_worker(key)) {
            keys.remove(outdated);
        }
        keys.extend(keys_of(run).filter(is_of_worker));
    }
    let claims = keys.iter().filter_map(|key| parse(key)).map(|(_, claim)| claim).collect();
    SettleClaimsResponse { claims, is_partial: false }.encode_to_vec()
}
