//! Queues records for the audit log, which Python writes: administrative changes, and callers that were refused.
//!
//! A call that may have to be recorded has a [`CallAudit`], which is dropped when the call ends for any reason. The
//! frequent calls of workers and applications have none, unless the ACLs of the caller are for certain names only.

use std::{
    net::IpAddr,
    sync::{
        Arc, Condvar, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use http::Response;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::{Code, Status};

use crate::{
    frontend::{
        connection::body::ResponseBody,
        limits,
        routes::{Route, RouteClass},
    },
    ports::Clock,
};

/// Number of the field `results` in the requests that complete and save a user task.
const RESULTS_FIELD: u32 = 2;

/// A call, or several identical refusals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// Time when the call ended, in ms since the epoch.
    pub time_ms: i64,
    /// Number of identical calls.
    pub count: u64,
    /// Description of the call.
    pub event: AuditEvent,
}

/// Description of a call without its time, so that identical refusals are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// Name of the RPC; empty for a connection that was refused.
    pub rpc: &'static str,
    /// Caller, as far as known.
    pub caller: AuditCaller,
    /// Outcome. `CANCELLED` means that the client disconnected; its request may have taken effect.
    pub code: Code,
    /// Reason of a refusal. Empty for other errors, because their texts may quote values.
    pub reason: String,
    /// The serialized request without its large fields; empty if the call was refused before it was read.
    pub request: Bytes,
}

impl AuditEvent {
    /// Describes a TLS client that presented no certificate, or one that the listener does not accept.
    pub fn connection_refused(address: IpAddr, reason: String) -> Self {
        let caller = AuditCaller { address, identity: None, principal: String::new(), tenant: String::new() };
        let (code, request) = (Code::Unauthenticated, Bytes::new());
        Self { rpc: "", caller, code, reason, request }
    }
}

/// Origin of a call, as far as known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditCaller {
    /// Remote address of the connection.
    pub address: IpAddr,
    /// Name in the certificate or owner of the token.
    pub identity: Option<Arc<str>>,
    /// Id of the Principal of this identity; empty if the call was refused before it was resolved.
    pub principal: String,
    /// Tenant that the call names.
    pub tenant: String,
}

/// Records that wait to be written.
pub struct AuditQueue {
    clock: Arc<dyn Clock>,
    pending: Mutex<PendingRecords>,
    on_change: Condvar,
}

#[derive(Default)]
struct PendingRecords {
    changes: Vec<AuditRecord>,
    refusals: Vec<AuditRecord>,
    dropped_count: u64,
    /// The server has stopped, so no more records will follow.
    is_closed: bool,
}

impl AuditQueue {
    /// Creates an empty queue.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, pending: Mutex::default(), on_change: Condvar::new() }
    }

    /// Adds a record; never blocks. Records that do not fit are only counted.
    pub fn push(&self, event: AuditEvent) {
        let is_refusal = is_refusal(event.code);
        let record = AuditRecord { time_ms: self.clock.wall_ms(), count: 1, event };
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        let PendingRecords { changes, refusals, dropped_count, .. } = &mut *pending;
        if is_refusal {
            // Repeated refusals are counted, so that a client cannot fill the disk with them.
            let has_capacity = refusals.len() < limits::MAX_PENDING_AUDIT_REFUSALS;
            match refusals.iter_mut().find(|existing| existing.event == record.event) {
                Some(existing) => existing.count += 1,
                None if has_capacity => refusals.push(record),
                None => *dropped_count += 1,
            }
        } else if changes.len() < limits::MAX_PENDING_AUDIT_CHANGES {
            changes.push(record);
            self.on_change.notify_one();
        } else {
            *dropped_count += 1;
        }
    }

    /// Ends all waits for records, because the server has stopped.
    pub fn close(&self) {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner).is_closed = true;
        self.on_change.notify_all();
    }

    /// Takes all records, by time, and the number of dropped ones. Blocks until there is an administrative change, but
    /// no longer than `timeout`.
    pub fn take_records(&self, timeout: Duration) -> (Vec<AuditRecord>, u64) {
        let pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        let is_idle = |pending: &mut PendingRecords| pending.changes.is_empty() && !pending.is_closed;
        let (mut pending, _) =
            self.on_change.wait_timeout_while(pending, timeout, is_idle).unwrap_or_else(PoisonError::into_inner);
        let is_closed = pending.is_closed;
        let PendingRecords { changes: mut records, refusals, dropped_count, .. } =
            std::mem::replace(&mut *pending, PendingRecords { is_closed, ..PendingRecords::default() });
        drop(pending);
        records.extend(refusals);
        records.sort_by_key(|record| record.time_ms);
        (records, dropped_count)
    }
}

/// Observes one call, and adds a record when it is dropped if the call has to be recorded.
pub struct CallAudit {
    audit: Arc<AuditQueue>,
    route: &'static Route,
    caller: AuditCaller,
    request: OnceLock<Bytes>,
    outcome: OnceLock<(Code, String)>,
    is_always_recorded: AtomicBool,
}

impl CallAudit {
    /// Creates the audit of a call that starts.
    pub fn new(audit: Arc<AuditQueue>, route: &'static Route, caller: AuditCaller) -> Self {
        let (request, outcome, is_always_recorded) = (OnceLock::new(), OnceLock::new(), AtomicBool::default());
        Self { audit, route, caller, request, outcome, is_always_recorded }
    }

    /// Records the call whatever its RPC and its outcome are.
    pub fn record_always(&self) {
        self.is_always_recorded.store(true, Ordering::Relaxed);
    }

    /// Stores the request; only the first one counts.
    pub fn set_request(&self, request: &Bytes) {
        // The results of a form are omitted. They precede the user's id in the request, and could leave no space for
        // it.
        let has_results = matches!(self.route.name, "CompleteUserTaskRun" | "SaveUserTaskRunProgress");
        self.request.get_or_init(|| without_large_fields(request, has_results.then_some(RESULTS_FIELD)));
    }

    /// Stores the error of the call as its outcome.
    pub fn set_refusal(&self, refusal: &Status) {
        let reason = if is_refusal(refusal.code()) { refusal.message().to_owned() } else { String::new() };
        self.outcome.get_or_init(|| (refusal.code(), reason));
    }

    /// Stores the outcome that the response contains.
    pub fn set_response(&self, response: &Response<ResponseBody>) {
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => self.set_refusal(&status),
            _ => _ = self.outcome.get_or_init(|| (Code::Ok, String::new())),
        }
    }
}

impl Drop for CallAudit {
    fn drop(&mut self) {
        let (code, reason) = self.outcome.take().unwrap_or((Code::Cancelled, String::new()));
        let is_always_recorded = self.route.class == RouteClass::AdminWrite || *self.is_always_recorded.get_mut();
        if is_refusal(code) || is_always_recorded {
            let request = self.request.take().unwrap_or_default();
            self.audit.push(AuditEvent { rpc: self.route.name, caller: self.caller.clone(), code, reason, request });
        }
    }
}

/// Returns whether the code means that a permission or an identity was refused.
fn is_refusal(code: Code) -> bool {
    matches!(code, Code::PermissionDenied | Code::Unauthenticated)
}

/// Copies a serialized message without the fields that exceed [`limits::MAX_AUDIT_REQUEST_BYTES`]. Ids, names and ACLs
/// fit; definitions and values are not logged anyway, and need not stay in memory.
fn without_large_fields(message: &Bytes, omitted_field: Option<u32>) -> Bytes {
    let (mut remaining, mut small) = (message.clone(), BytesMut::new());
    while remaining.has_remaining() {
        let field = remaining.clone();
        let skipped = decode_key(&mut remaining).and_then(|(tag, wire_type)| {
            skip_field(wire_type, tag, &mut remaining, DecodeContext::default()).map(|()| tag)
        });
        let Ok(tag) = skipped else {
            // The handler reports the malformed message.
            break;
        };
        let length = field.len() - remaining.len();
        if Some(tag) != omitted_field && small.len() + length <= limits::MAX_AUDIT_REQUEST_BYTES {
            small.extend_from_slice(&field[..length]);
        }
    }
    small.freeze()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lh_machine::pb;
    use prost::Message;

    use super::*;
    use crate::{environment::SystemClock, frontend::routes};

    fn audit() -> Arc<AuditQueue> {
        Arc::new(AuditQueue::new(Arc::new(SystemClock::new())))
    }

    fn call_audit(audit: &Arc<AuditQueue>, rpc: &str) -> CallAudit {
        let (address, principal, tenant) = ([127, 0, 0, 1].into(), "ann".to_owned(), "default".to_owned());
        let caller = AuditCaller { address, identity: None, principal, tenant };
        CallAudit::new(audit.clone(), routes::find(rpc).unwrap(), caller)
    }

    fn recorded(audit: &AuditQueue) -> Vec<(&'static str, Code, u64)> {
        let records = audit.take_records(Duration::ZERO).0;
        records.into_iter().map(|record| (record.event.rpc, record.event.code, record.count)).collect()
    }

    /// Administrative changes are recorded whatever their outcome, other calls only if they are refused.
    #[test]
    fn changes_and_refusals_are_recorded() {
        let audit = audit();
        for rpc in ["StopWfRun", "RunWf", "GetWfRun"] {
            call_audit(&audit, rpc).set_response(&Response::new(ResponseBody::Empty));
            drop(call_audit(&audit, rpc));
        }
        assert_eq!(recorded(&audit), [("StopWfRun", Code::Ok, 1), ("StopWfRun", Code::Cancelled, 1)]);
        for _ in 0..3 {
            call_audit(&audit, "RunWf").set_refusal(&Status::permission_denied("no"));
        }
        call_audit(&audit, "RunWf").set_refusal(&Status::not_found("no"));
        assert_eq!(recorded(&audit), [("RunWf", Code::PermissionDenied, 3)]);
    }

    /// Errors may quote the values that they are about, which may be secret; refusals contain only names.
    #[test]
    fn only_refusals_have_a_reason() {
        let audit = audit();
        call_audit(&audit, "StopWfRun").set_refusal(&Status::invalid_argument("4711 is no number"));
        call_audit(&audit, "StopWfRun").set_refusal(&Status::permission_denied("Missing permissions"));
        let reasons: Vec<_> =
            audit.take_records(Duration::ZERO).0.into_iter().map(|record| record.event.reason).collect();
        assert_eq!(reasons, ["", "Missing permissions"]);
    }

    /// Clients that try many calls can neither use unlimited memory nor displace the records of changes.
    #[test]
    fn refusals_are_limited() {
        let audit = audit();
        for number in 0..limits::MAX_PENDING_AUDIT_REFUSALS + 7 {
            call_audit(&audit, "RunWf").set_refusal(&Status::permission_denied(number.to_string()));
        }
        drop(call_audit(&audit, "StopWfRun"));
        let (records, dropped_count) = audit.take_records(Duration::ZERO);
        assert_eq!((records.len(), dropped_count), (limits::MAX_PENDING_AUDIT_REFUSALS + 1, 7));
        assert_eq!(audit.take_records(Duration::ZERO), (vec![], 0));
    }

    #[test]
    fn large_fields_are_left_out() {
        let entry = (
            String::from("main"),
            pb::ThreadSpec { variable_defs: vec![Default::default(); 20_000], ..Default::default() },
        );
        let request = pb::PutWfSpecRequest {
            name: "order".into(),
            thread_specs: [entry].into(),
            entrypoint_thread_name: "main".into(),
            ..Default::default()
        };
        let found = pb::PutWfSpecRequest::decode(without_large_fields(&request.encode_to_vec().into(), None)).unwrap();
        assert_eq!(found, pb::PutWfSpecRequest { thread_specs: [].into(), ..request });
        assert!(without_large_fields(&Bytes::from_static(b"\xff"), None).is_empty());
    }
}
