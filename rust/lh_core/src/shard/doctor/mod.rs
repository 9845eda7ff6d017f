//! Examines log and stores of a stopped server and reports problems. It uses the same code as a start, and changes
//! nothing.
//!
//! ```text
//!   log ──log::inspect──► decode every entry (entries.rs)
//!   store ──open::load──► verify as it is ──replay.rs──► verify as it will be after a start (store.rs)
//!   full log, if available ──► replay on a fresh machine ──► same records? (full_log.rs)
//!   damaged store ──salvage.rs──► new store with all intact records
//!   all shards ──► do they have the definitions of the metadata group? (definitions.rs)
//! ```

mod definitions;
mod entries;
mod full_log;
mod replay;
mod salvage;
mod store;

use std::sync::Arc;

use lh_machine::{MachineConfig, State, Writes};

pub use replay::apply_batch;
pub use salvage::salvage;

use super::{
    log::{ClusterId, LastWrite, LogError, LogInspection, RecoveredShards, all_entries, inspect},
    opening::open::{self, OpenError},
};
use crate::ports::{Disk, FailureKind, Store};

/// Result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Whether the part has no problem.
    pub is_sound: bool,
    /// Whether the problem is [`FailureKind::Damage`].
    pub is_damage: bool,
    /// Examined part, e.g. "shard 0".
    pub part: String,
    /// Description of the result.
    pub text: String,
}

impl Finding {
    fn sound(part: &str, text: impl Into<String>) -> Self {
        Self { is_sound: true, is_damage: false, part: part.to_owned(), text: text.into() }
    }

    fn problem(part: &str, text: impl Into<String>) -> Self {
        Self::failure(part, FailureKind::Other, text)
    }

    fn failure(part: &str, kind: FailureKind, text: impl Into<String>) -> Self {
        Self { is_sound: false, is_damage: kind == FailureKind::Damage, part: part.to_owned(), text: text.into() }
    }
}

/// Data to examine.
pub struct ExaminationInput {
    /// Directory of the log.
    pub disk: Arc<dyn Disk>,
    /// Directory with every segment that the log ever had, including retired ones, if they were archived.
    pub full_log: Option<Arc<dyn Disk>>,
    /// Cluster that the data directory was created for.
    pub cluster: ClusterId,
    /// Expected last write of the log, if it is known.
    pub log_end: Option<LastWrite>,
    /// Number of run shards.
    pub run_shards: u32,
    /// Number of run shards with which the data directory was created.
    pub created_shards: u32,
    /// Stores of the run shards by number, then that of the metadata group; `None` if a store could not be opened.
    pub stores: Vec<Option<Arc<dyn Store>>>,
}

/// A shard whose store and log were read, in the state that it will have after a start.
struct ExaminedShard {
    part: String,
    state: State,
}

/// Examines everything. Unreadable parts become findings, and the other parts are examined nevertheless.
pub fn examine(input: &ExaminationInput) -> Vec<Finding> {
    let mut findings = Vec::new();
    let recovered = match inspect(&input.disk, &input.cluster) {
        Ok(inspection) => {
            findings.push(match input.log_end {
                Some(end) if inspection.end != Some(end) => Finding::problem("log", LogError::Shortened.to_string()),
                _ => log_summary(&inspection),
            });
            findings.extend(unknown_shards(input, &inspection.shards));
            Some(inspection.shards)
        }
        Err(error) => {
            findings.push(Finding::failure("log", error.failure_kind(), log_error(&error)));
            None
        }
    };
    let full_log = match input.full_log.as_ref().map(|disk| all_entries(disk, &input.cluster)).transpose() {
        Ok(full_log) => full_log,
        Err(error) => {
            findings.push(Finding::failure("whole log", error.failure_kind(), log_error(&error)));
            None
        }
    };
    let mut examined = Vec::new();
    let numbers = (0..input.run_shards).chain([MachineConfig::META_SHARD]);
    for (shard, store) in numbers.zip(&input.stores) {
        let Some(store) = store else { continue };
        let mut writes = Writes::new();
        let examined_shard = examine_shard(input, shard, store, recovered.as_ref(), &mut writes, &mut findings);
        if let (Some(examined_shard), Some(full_log)) = (&examined_shard, &full_log) {
            let entries = full_log.get(&shard).map_or(&[][..], Vec::as_slice);
            findings.extend(full_log::compare(
                &examined_shard.part,
                full_log::FreshMachine {
                    config: examined_shard.state.config.clone(),
                    created_shards: input.created_shards,
                },
                store,
                &writes,
                entries,
            ));
        }
        examined.extend(examined_shard);
    }
    if examined.len() == input.stores.len() {
        findings.extend(definitions::compare(&examined));
    }
    findings
}

fn part_name(shard: u32) -> String {
    if shard == MachineConfig::META_SHARD { "metadata".to_owned() } else { format!("shard {shard}") }
}

fn log_summary(inspection: &LogInspection) -> Finding {
    let entries: usize = inspection.shards.values().map(|shard| shard.entries.len()).sum();
    let mut text = format!("{} segment files, {entries} entries that stores may still need", inspection.segments);
    if inspection.is_torn {
        text += "; the last write is incomplete: it was never acknowledged, and the next start drops it";
    }
    Finding::sound("log", text)
}

/// Removes a sentence that only makes sense for a start.
fn log_error(error: &LogError) -> String {
    error.to_string().replace(" Nothing was changed.", "")
}

fn unknown_shards(input: &ExaminationInput, recovered: &RecoveredShards) -> Vec<Finding> {
    let run_shards = input.run_shards;
    let unknown = recovered.keys().filter(|shard| **shard >= run_shards && **shard != MachineConfig::META_SHARD);
    unknown
        .map(|shard| Finding::problem("log", OpenError::UnknownShard { shard: *shard, run_shards }.to_string()))
        .collect()
}

/// Examines one shard. `writes` receives the changes that the log has beyond the store.
fn examine_shard(
    input: &ExaminationInput,
    shard: u32,
    store: &Arc<dyn Store>,
    recovered: Option<&RecoveredShards>,
    writes: &mut Writes,
    findings: &mut Vec<Finding>,
) -> Option<ExaminedShard> {
    let part = part_name(shard);
    let config = MachineConfig { shard, run_shards: input.run_shards };
    let mut state = match open::load(config, store) {
        Ok(state) => state,
        Err(error) => {
            findings.push(Finding::failure(&part, error.failure_kind(), error.to_string()));
            return None;
        }
    };
    let applied = state.applied().index;
    let report = store::verify(&state, store, &Writes::new(), &state.stored_trees());
    let Some(recovered) = recovered else {
        findings.extend(report.findings(&part, &format!("the store is at entry {applied}")));
        return None;
    };
    let log = recovered.get(&shard).cloned().unwrap_or_default();
    let (last, lag) = (log.last_index(), log.last_index().saturating_sub(applied));
    let position = format!("the store is at entry {applied} of {last} ({lag} to be replayed)");
    findings.extend(report.findings(&part, &position));
    let before = findings.len();
    if let Err(error) = open::check(shard, super::replica_core::applied_entry(&state), &log) {
        findings.push(Finding::failure(&part, error.failure_kind(), error.to_string()));
        return None;
    }
    findings.extend(entries::check(&part, &log));
    if findings.len() == before && lag > 0 {
        match replay::replay(&mut state, store, &log.entries, &mut Default::default()) {
            Ok(()) => {
                *writes = state.take_flush_set().writes;
                let report = store::verify(&state, store, writes, &state.stored_trees());
                findings.extend(report.findings(&part, "after the replay of the log"));
            }
            Err(reason) => findings.push(Finding::problem(&part, reason)),
        }
    }
    Some(ExaminedShard { part, state })
}
