//! Stores a large variable that keeps changing as *pieces*, and joins them for a read (03/E-6104, decision 132).
//!
//! The first piece is a whole text or JSON, and each further one replaces one range of it. A piece stays in the NodeRun
//! of the activation that has sent it, so a step costs only what it has changed. The run's record lists these NodeRuns,
//! and the Variable itself has a description, which reads replace with the value.

use std::{collections::BTreeMap, ops::Range};

use super::{activations_mut, position_of};
use crate::{
    admin::{ActivationResult, PiecedValue, VariablePiece},
    internal::{Activations, NodeRecord, StoredPieces},
    pb::{self, variable_value::Value},
    run::{NodeRunRef, Run, VariableRef},
    value,
};

/// Maximum number of the pieces of a value.
const PIECES_MAX: usize = 1_000;

/// Maximum size of a joined value, in bytes. Its pieces may have twice that size together.
const SIZE_MAX: u64 = 3 << 20;

/// Moves the pieces of a result into the NodeRun of its activation. A variable that the result writes without a fitting
/// piece loses its earlier ones. The next request then shows that, and the worker sends the whole value again.
pub(super) fn store(run: &mut Run, node_ref: NodeRunRef, result: &mut ActivationResult) {
    let activations = activations_mut(run);
    if result.pieces.is_empty() && activations.pieced.is_empty() {
        return;
    }
    let pieces = std::mem::take(&mut result.pieces).into_iter();
    let mut pieces: BTreeMap<String, VariablePiece> = pieces.map(|piece| (piece.name.clone(), piece)).collect();
    let mut accepted = Vec::new();
    for variable in &result.variables {
        let earlier = activations.pieced.remove(&variable.name);
        let Some(mut piece) = pieces.remove(&variable.name) else { continue };
        let Some(mut stored) = extended(earlier.unwrap_or_default(), &piece) else { continue };
        stored.activations.push(position_of(node_ref));
        stored.description.clone_from(&variable.value);
        piece.description.clone_from(&variable.value);
        activations.pieced.insert(variable.name.clone(), stored);
        accepted.push(piece);
    }
    if let Some(record) = run.nodes.get_mut(&node_ref).and_then(|record| record.activation.as_deref_mut()) {
        record.pieces = accepted;
    }
}

/// Returns the sizes after a further piece; `None` if it does not continue the earlier pieces, or exceeds a limit.
fn extended(earlier: StoredPieces, piece: &VariablePiece) -> Option<StoredPieces> {
    let mut stored = if piece.position == 0 { StoredPieces::default() } else { earlier };
    let before = stored.summary.unwrap_or_default();
    let kept = u64::from(piece.kept_start) + u64::from(piece.kept_end);
    let added = text_of(piece)?.len() as u64;
    let summary = PiecedValue {
        count: before.count + 1,
        size: kept + added,
        total_size: before.total_size + added,
        mark: piece.mark,
    };
    let continues = piece.position == before.count && kept <= before.size;
    let fits = summary.count as usize <= PIECES_MAX && summary.size <= SIZE_MAX && summary.total_size <= 2 * SIZE_MAX;
    stored.summary = Some(summary);
    (continues && fits).then_some(stored)
}

/// Returns the pieces that stand for a Variable. A correction or a rescue may have replaced their description.
pub(crate) fn of_variable<'a>(activations: &'a Activations, variable: &pb::Variable) -> Option<&'a StoredPieces> {
    let id = variable.id.as_ref().filter(|id| id.thread_run_number == 0)?;
    activations.pieced.get(&id.name).filter(|stored| stored.description == variable.value)
}

/// Returns what a worker must know to continue the pieces of each variable.
pub(super) fn summaries(run: &Run, activations: &Activations) -> BTreeMap<String, PiecedValue> {
    let mut summaries = BTreeMap::new();
    for name in activations.pieced.keys() {
        let variable = run.variables.get(&VariableRef::new(0, name));
        let summary = variable.and_then(|variable| of_variable(activations, variable)?.summary);
        summaries.extend(summary.map(|summary| (name.clone(), summary)));
    }
    summaries
}

/// Returns the piece that the activation of a NodeRun has stored for a variable.
pub(crate) fn piece_in<'a>(record: &'a NodeRecord, name: &str) -> Option<&'a VariablePiece> {
    record.activation.as_deref()?.pieces.iter().find(|piece| piece.name == name)
}

/// Gives a Variable of an earlier moment the value that its description stood for. `activations` has the NodeRuns of the
/// activations that were committed by then, in their order.
pub(crate) fn restore(variable: &mut pb::Variable, activations: &[&NodeRecord]) {
    let Some(id) = variable.id.as_ref().filter(|id| id.thread_run_number == 0) else { return };
    let mut pieces = Vec::new();
    for piece in activations.iter().filter_map(|record| piece_in(record, &id.name)) {
        pieces.truncate(piece.position as usize);
        pieces.push(piece);
    }
    if pieces.last().is_some_and(|latest| latest.description == variable.value)
        && let Some(value) = join(&pieces)
    {
        variable.value = Some(value);
    }
}

/// Returns the value that some pieces make up; `None` if one is missing, or if the result is no text.
pub(crate) fn join(pieces: &[&VariablePiece]) -> Option<pb::VariableValue> {
    // The text is a list of slices until the end, so that an edit near its beginning does not move all its bytes.
    let mut slices: Vec<&[u8]> = Vec::new();
    let mut size = 0_usize;
    for (position, piece) in (0..).zip(pieces) {
        if piece.position != position {
            return None;
        }
        let text = text_of(piece)?;
        let (kept_start, kept_end) = (piece.kept_start as usize, piece.kept_end as usize);
        let end = within(&slices, size.checked_sub(kept_end)?..size);
        slices = within(&slices, 0..kept_start).chain([text]).chain(end).collect();
        size = kept_start + text.len() + kept_end;
    }
    let text = String::from_utf8(slices.concat()).ok()?;
    match pieces.first()?.value.as_ref()?.value.as_ref()? {
        Value::Str(_) => Some(value::of(Value::Str(text))),
        Value::JsonArr(_) => Some(value::of(Value::JsonArr(text))),
        Value::JsonObj(_) => Some(value::of(Value::JsonObj(text))),
        _ => None,
    }
}

/// Returns the parts of consecutive slices that lie in a range of their bytes.
fn within<'a, 'b>(slices: &'b [&'a [u8]], range: Range<usize>) -> impl Iterator<Item = &'a [u8]> + use<'a, 'b> {
    let mut offset = 0;
    slices.iter().filter_map(move |&slice| {
        let start = range.start.saturating_sub(offset);
        let end = range.end.saturating_sub(offset).min(slice.len());
        offset += slice.len();
        slice.get(start..end).filter(|part| !part.is_empty())
    })
}

fn text_of(piece: &VariablePiece) -> Option<&[u8]> {
    match piece.value.as_ref()?.value.as_ref()? {
        Value::Str(text) | Value::JsonArr(text) | Value::JsonObj(text) => Some(text.as_bytes()),
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}
