//! Gives the variables that are stored as pieces their values (03/E-6104).

use super::{
    FetchedRecords, ReadInterrupt,
    view::{ReadView, nodes_at},
};
use crate::{
    pb,
    run::{
        NodeRunRef,
        activation::{node_ref_of, pieces},
    },
};

/// Returns a Variable with its present value, which is not masked yet.
pub(super) fn whole_variable(
    view: &ReadView<'_>,
    tenant: &str,
    variable: &pb::Variable,
    fetched: &FetchedRecords,
) -> Result<pb::Variable, ReadInterrupt> {
    let mut whole = variable.clone();
    let stored = view.activations().and_then(|activations| pieces::of_variable(activations, variable));
    let (Some(stored), Some(id)) = (stored, &variable.id) else { return Ok(whole) };
    let node_refs: Vec<NodeRunRef> = stored.activations.iter().copied().map(node_ref_of).collect();
    let records = nodes_at(view, tenant, &node_refs, fetched)?;
    let found: Vec<_> = records.iter().filter_map(|record| pieces::piece_in(record, &id.name)).collect();
    if found.len() == node_refs.len() {
        whole.value = pieces::join(&found).or(whole.value);
    }
    Ok(whole)
}
