//! Defines the kinds of records in the tree table. All of them have a key, a tenant, events and deadlines.
//!
//! The *tree table* is the part of a shard's store that has the run records.

use std::collections::BTreeMap;

use crate::{
    internal::{self, Blob, Correlation, KeptSignature, LegalHolds, Schedule, SignatureLedger},
    key,
    node::thread_waits::ThreadWaits,
    pb,
    run::{
        Run, StoreState, TrackedMap,
        related_runs::{self, Children},
        waits::events::RunEvents,
    },
    spec::CompiledWfSpec,
};

/// The kind of a record, with the data that only this kind has.
#[derive(Clone, Debug)]
pub enum TreeRecord {
    /// A WfRun.
    Run,
    /// Events that were posted in advance to the id of a WfRun that does not exist (05/E-19).
    EarlyEvents,
    /// A correlation key.
    CorrelationKey(Box<Correlation>),
    /// A ScheduledWfRun.
    Schedule(Box<Schedule>),
    /// A signature whose NodeRun was deleted.
    KeptSignature(Box<KeptSignature>),
    /// The list of such signatures in a tree.
    SignatureLedger(Box<SignatureLedger>),
    /// The legal holds of a tree.
    LegalHolds(Box<LegalHolds>),
    /// A serialized `HeldItem`, which only a legal hold has kept.
    HeldItem(Vec<u8>),
    /// A blob, whose chunks follow its record.
    Blob(Box<Blob>),
}

impl TreeRecord {
    /// Determines the kind of a stored record. `is_run` means that it has a WfSpec.
    pub fn of_stored(
        is_run: bool,
        correlation: Option<Correlation>,
        schedule: Option<Schedule>,
        blob: Option<Box<Blob>>,
    ) -> Self {
        match (correlation, schedule) {
            _ if is_run => Self::Run,
            (Some(correlation), _) => Self::CorrelationKey(Box::new(correlation)),
            (None, Some(schedule)) => Self::Schedule(Box::new(schedule)),
            (None, None) => blob.map_or(Self::EarlyEvents, Self::Blob),
        }
    }

    /// Determines the kind of a stored record that keeps something for its whole tree; `None` for any other record.
    pub fn of_case(
        signature: Option<Box<KeptSignature>>,
        ledger: Option<Box<SignatureLedger>>,
        holds: Option<Box<LegalHolds>>,
        item: Option<Vec<u8>>,
    ) -> Option<Self> {
        let of_signatures = signature.map(Self::KeptSignature).or(ledger.map(Self::SignatureLedger));
        of_signatures.or(holds.map(Self::LegalHolds)).or(item.map(Self::HeldItem))
    }

    /// Returns the state of the correlation key.
    pub fn correlation(&self) -> Option<&Correlation> {
        if let Self::CorrelationKey(correlation) = self { Some(correlation) } else { None }
    }

    /// Returns the state of the correlation key, mutably.
    pub fn correlation_mut(&mut self) -> Option<&mut Correlation> {
        if let Self::CorrelationKey(correlation) = self { Some(correlation) } else { None }
    }

    /// Returns the state of the correlation key. A record of another kind becomes that of a correlation key.
    pub fn as_key(&mut self) -> &mut Correlation {
        if !matches!(self, Self::CorrelationKey(_)) {
            *self = Self::CorrelationKey(Box::default());
        }
        self.correlation_mut().expect("it is one now")
    }

    /// Returns the state of the blob.
    pub fn blob(&self) -> Option<&Blob> {
        if let Self::Blob(blob) = self { Some(blob) } else { None }
    }

    /// Returns the schedule.
    pub fn schedule(&self) -> Option<&Schedule> {
        if let Self::Schedule(schedule) = self { Some(schedule) } else { None }
    }

    /// Returns the schedule, mutably.
    pub fn schedule_mut(&mut self) -> Option<&mut Schedule> {
        if let Self::Schedule(schedule) = self { Some(schedule) } else { None }
    }
}

/// Creates an empty record that is not a WfRun. It has the layout of a run, so that the cache, flushes, timers and
/// moves between shards need no second implementation. `children` are the remaining children of a deleted run with this
/// id.
pub(crate) fn new_auxiliary(tenant: &str, id: &pb::WfRunId, children: Children) -> Run {
    Run {
        key: key::run(tenant, id),
        tenant: tenant.into(),
        spec: CompiledWfSpec::none(),
        wf_run: pb::WfRun { id: Some(id.clone()), ..pb::WfRun::default() },
        nodes: TrackedMap::default(),
        variables: TrackedMap::default(),
        threads: BTreeMap::new(),
        has_early_events: related_runs::has_early_events(&children),
        children,
        archived_threads: BTreeMap::new(),
        queued_threads: BTreeMap::new(),
        may_have_halted_in_queue: false,
        thread_waits: ThreadWaits::default(),
        cursor: 0,
        deadlines: Vec::new(),
        armed_ms: 0,
        advanced_ms: 0,
        id_digest: 0,
        events: RunEvents::default(),
        registrations: BTreeMap::new(),
        call_counts: BTreeMap::new(),
        kind: TreeRecord::EarlyEvents,
        reported_status: None,
        history: internal::RunHistory::default(),
        migration: None,
        stored: StoreState::default(),
    }
}
