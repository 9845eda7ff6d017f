//! Stores the state of a run as rows, and checks the chain of changes that the server returns.
//!
//! The server never reads rows, so every change simply has the whole state. It also names its base, and its id is a
//! checksum, so a chain with a lost, damaged or foreign change is noticed.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hasher},
};

use lh_proto::admin::StateChange;
use serde_derive::{Deserialize, Serialize};

use crate::{ProtocolError, execution::RunState};

/// The form in which an activation stores its state.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowStyle {
    /// Whether the change has no base, so that it ends the chain.
    pub is_whole: bool,
    /// Size of the padding, in bytes. A request has only 16 KiB of rows, and its worker must read earlier ones.
    pub padding_bytes: usize,
}

/// The changes that workers have written, by their ids. A preview lacks the rows that its own worker has written
/// (04/E-2001), so an early activation takes them from here. Any other activation gets all its rows from the server.
#[derive(Debug, Default)]
pub struct RowCache(BTreeMap<Vec<u8>, StateChange>);

impl RowCache {
    pub(crate) fn add(&mut self, change: StateChange) {
        self.0.insert(change.id.clone(), change);
    }

    /// Returns the changes from the state with this id down to a whole one, as far as it has them.
    pub(crate) fn chain(&self, id: &[u8]) -> Vec<StateChange> {
        std::iter::successors(self.0.get(id), |change| self.0.get(&change.base)).cloned().collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Rows {
    base: Vec<u8>,
    state: RunState,
}

fn checksum(rows: &[u8]) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    hasher.write(rows);
    hasher.finish().to_be_bytes().to_vec()
}

/// Returns the change that leads from the state with the id `base` to this one.
pub(crate) fn write(state: RunState, base: &[u8], style: RowStyle) -> StateChange {
    let base = if style.is_whole { Vec::new() } else { base.to_vec() };
    let mut rows = serde_json::to_vec(&Rows { base: base.clone(), state }).expect("a state is JSON");
    rows.resize(rows.len() + style.padding_bytes, b' ');
    StateChange { id: checksum(&rows), base, rows }
}

/// Returns the state with this id. `changes` must lead from it, newest first, to a whole state.
pub(crate) fn read(id: &[u8], changes: &[StateChange]) -> Result<RunState, ProtocolError> {
    let broken = |what: &str| ProtocolError(format!("the chain of {} changes {what}", changes.len()));
    let mut expected = id;
    for change in changes {
        if change.id != expected || checksum(&change.rows) != expected {
            return Err(broken("has a foreign or damaged one"));
        }
        expected = &change.base;
    }
    if !expected.is_empty() {
        return Err(broken("is incomplete"));
    }
    let (Some(newest), Some(oldest)) = (changes.first(), changes.last()) else { return Ok(RunState::default()) };
    let parse = |change: &StateChange| serde_json::from_slice::<Rows>(&change.rows).map_err(|_| broken("is no JSON"));
    if !parse(oldest)?.base.is_empty() {
        return Err(broken("ends with one that has lost its base"));
    }
    Ok(parse(newest)?.state)
}
