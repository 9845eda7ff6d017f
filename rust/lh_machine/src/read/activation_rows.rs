//! Reads the rows of a run for the worker that has its activation (03/E-1120). No other read returns them.
//!
//! The state of a Python workflow consists of rows. Each activation stores its *change* of the rows, in one or more
//! parts, and names the state on which that change is based. A page follows this chain from the newest change
//! backwards, until it reaches the state that the worker already has (`known`).

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    get::record_in,
    recorded_steps,
    view::{ReadView, with_run},
};
use crate::{
    Rejection, State,
    admin::{ReadRowsRequest, ReadRowsResponse, StateChange, StateCursor},
    run::{
        NodeRunRef, TaskRunRef,
        activation::{request::rows_of, staging},
    },
};

/// Size of the rows at which a page takes no further part, in bytes. The first part is always taken, and may be as
/// large as a request.
const PAGE_BYTES_MAX: usize = 3 << 20;

/// Maximum number of changes in a page. Each may need a fetch, after which the read begins again.
const PAGE_CHANGES_MAX: usize = 48;

/// Returns a [`ReadRowsResponse`]. Errors: `FAILED_PRECONDITION` unless the attempt is running.
pub(super) fn rows(
    state: &State,
    tenant: &str,
    request: &ReadRowsRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let id = request.task_run_id.clone().unwrap_or_default();
    let at = TaskRunRef::parse(&id.task_guid).ok_or_else(staging::not_running)?.node_run;
    with_run(state, tenant, &id.wf_run_id.clone().unwrap_or_default(), fetched, |view| {
        let running = view.nodes.get(&at).and_then(|record| staging::running(record, &id, request.attempt_number));
        running.ok_or_else(staging::not_running)?;
        if request.reads_steps {
            return Ok(recorded_steps::page(state, tenant, &view, request.cursor, fetched)?.encode_to_vec());
        }
        Ok(page(&view, tenant, request, fetched)?.encode_to_vec())
    })
}

fn page(
    view: &ReadView<'_>,
    tenant: &str,
    request: &ReadRowsRequest,
    fetched: &FetchedRecords,
) -> Result<ReadRowsResponse, ReadInterrupt> {
    let (mut changes, mut older, mut bytes) = (Vec::new(), request.cursor, 0);
    while let Some(cursor) = older.filter(|_| changes.len() < PAGE_CHANGES_MAX) {
        let at = NodeRunRef::new(cursor.thread_run_number, cursor.position);
        let record = record_in(view, tenant, at, "NodeRun", fetched)?.activation.filter(|it| !it.state.is_empty());
        let record = record.ok_or_else(|| Rejection::invalid("The cursor names no stored state."))?;
        let base = record.base.unwrap_or_default();
        for (part, rows) in record.parts.iter().map(rows_of).enumerate().skip(cursor.part as usize) {
            bytes += rows.len();
            if bytes > PAGE_BYTES_MAX && !changes.is_empty() {
                let older = Some(StateCursor { part: part as u32, ..cursor });
                return Ok(ReadRowsResponse { changes, older, steps: Vec::new() });
            }
            changes.push(StateChange { id: record.state.clone(), base: base.id.clone(), rows: rows.to_vec() });
        }
        older = base.activation.map(|at| StateCursor {
            thread_run_number: at.thread_run_number,
            position: at.position,
            part: 0,
        });
        if base.id == request.known {
            break;
        }
    }
    Ok(ReadRowsResponse { changes, older, steps: Vec::new() })
}
