//! Reads the recorded steps of a run in pages, without masks, for the worker that replays the run (03/E-3002).

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    moment::with_whole_run,
    view::{ReadView, nodes_at, visited_node_runs},
};
use crate::{
    State,
    admin::{ReadRowsResponse, StateCursor},
    operations::rescue::replay,
    run::{NodeRunRef, Run, activation::staging},
};

/// Size of the steps at which a page takes no further step, in bytes.
const PAGE_BYTES_MAX: usize = 3 << 20;

/// Maximum number of NodeRuns that are read for a page, each of which may need a fetch.
const PAGE_NODE_RUNS_MAX: usize = 512;

/// Returns the page that begins at a cursor. The run's inputs and the corrections of its variables come first. The
/// cursor counts them as `part`s of the first NodeRun.
pub(super) fn page(
    state: &State,
    tenant: &str,
    view: &ReadView<'_>,
    cursor: Option<StateCursor>,
    fetched: &FetchedRecords,
) -> Result<ReadRowsResponse, ReadInterrupt> {
    let cursor = cursor.unwrap_or_default();
    let from = NodeRunRef::new(cursor.thread_run_number, cursor.position);
    let mut visited = visited_node_runs(view, None, from);
    let node_refs: Vec<NodeRunRef> = visited.by_ref().take(PAGE_NODE_RUNS_MAX).collect();
    let records = nodes_at(view, tenant, &node_refs, fetched)?;
    let mut run = with_whole_run(state, tenant, &view.wf_run.id.clone().unwrap_or_default(), fetched, Run::clone)?;
    if !replay::pending(&run).is_some_and(|replay| replay.has_begun) || records.len() != node_refs.len() {
        return Err(staging::not_running().into());
    }
    for (at, record) in node_refs.iter().zip(records) {
        run.nodes.insert(*at, Box::new(record));
    }
    let cursor_at = |at: NodeRunRef, part| StateCursor { thread_run_number: at.thread, position: at.position, part };
    let variables = if from == NodeRunRef::default() { replay::record::variables(&run) } else { Vec::new() };
    let variables = (0..).map(|part| cursor_at(from, part)).zip(variables).skip(cursor.part as usize);
    let step = |at: NodeRunRef| Some((cursor_at(at, 0), replay::record::step(&run, at, &state.definitions)?));
    let mut page = ReadRowsResponse { older: visited.next().map(|at| cursor_at(at, 0)), ..Default::default() };
    let mut bytes = 0;
    for (cursor, step) in variables.chain(node_refs.into_iter().filter_map(step)) {
        bytes += step.encoded_len();
        if bytes > PAGE_BYTES_MAX && !page.steps.is_empty() {
            page.older = Some(cursor);
            break;
        }
        page.steps.push(step);
    }
    Ok(page)
}
