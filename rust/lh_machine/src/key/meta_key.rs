//! Defines the keys of metadata entries.

use super::{push_text, start, take_text};

/// Kinds of metadata entries. The byte is the first of a meta key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum MetaKind {
    /// TaskDef: tenant, name.
    TaskDef = 1,
    /// WfSpec: tenant, name, major u32, revision u32.
    WfSpec = 2,
    /// StructDef: tenant, name, version u32.
    StructDef = 3,
    /// ExternalEventDef: tenant, name.
    ExternalEventDef = 4,
    /// WorkflowEventDef: tenant, name.
    WorkflowEventDef = 5,
    /// UserTaskDef: tenant, name, version u32.
    UserTaskDef = 6,
    /// Tenant: name.
    Tenant = 7,
    /// Principal: name.
    Principal = 8,
    /// Quota: name of the tenant; for the quota of a principal, followed by a blank and the id of the principal.
    Quota = 9,
    /// A server of the cluster: its number in decimal.
    Server = 10,
    /// BulkJob: tenant, id.
    BulkJob = 11,
    /// WorkflowMigrationPlan: tenant, name.
    MigrationPlan = 12,
    /// A job that repairs runs: tenant, id.
    Repair = 13,
    /// An address to which changes are sent: tenant, name.
    Webhook = 14,
    /// A cause of failures that is known to the operators: tenant, hash of the cause.
    Acknowledgement = 15,
    /// Earlier results of a repair: tenant, id of the repair, number of the part u32.
    RepairResults = 16,
    /// The servers that shall store a run shard: its number in decimal.
    Placement = 17,
    /// A limit: tenant, name.
    Limit = 18,
    /// An address to which problems are sent: tenant, name.
    NotificationChannel = 19,
    /// A page of the dashboard that has a name: tenant, hash of the name.
    SavedView = 21,
    /// The run shard of each hash slot: a single entry without a name.
    SlotTable = 20,
    /// Where the servers archive their logs: a single entry without a name.
    Archive = 22,
    /// The source code of a WfSpec, with the components of that WfSpec's key. Run shards do not get it.
    WfSpecSource = 23,
    /// The frozen code of a WfSpec, with the same key. Run shards do not get it either.
    WfSpecCode = 24,
    /// The schemas of a TaskDef, with the same key.
    TaskDefSchema = 25,
    /// The application that owns a definition: tenant, `KIND/NAME`.
    Ownership = 26,
    /// The keys of an application, and whether it is closed: tenant, name.
    Application = 27,
    /// The highest release of an application or a definition: tenant, `KIND/NAME`.
    Release = 28,
    /// The address and the choices of a user or a group: tenant, name.
    Person = 40,
    /// The period in which a user is absent, and the deputy: tenant, name.
    Absence = 41,
    /// What the latest sign-in has said about a user: name.
    SignIn = 42,
    /// What the messages to a user or a group have reported: tenant, name.
    Mailbox = 43,
    /// The digests of what an erasure has deleted, for the backups that still have it: name.
    Erasure = 44,
    /// The key under which indexes have digests of masked values, without a name; and `complete`, once all runs have it.
    IndexKey = 45,
}

impl MetaKind {
    /// Returns the kind with this first byte.
    pub fn from_byte(byte: u8) -> Option<Self> {
        use MetaKind::*;
        #[rustfmt::skip]
        let kinds = [
            TaskDef, WfSpec, StructDef, ExternalEventDef, WorkflowEventDef, UserTaskDef, Tenant, Principal, Quota, Server,
            BulkJob, MigrationPlan, Repair, Webhook, Acknowledgement, RepairResults, Placement, Limit,
            NotificationChannel, SlotTable, SavedView, Archive, WfSpecSource, WfSpecCode, TaskDefSchema, Ownership,
            Application, Release,
            Person, Absence, SignIn, Mailbox, Erasure, IndexKey,
        ];
        kinds.into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// Returns the prefix of the metadata of one kind in a tenant (for cluster-scoped kinds `tenant` is empty).
pub fn meta_prefix(kind: MetaKind, tenant: &str) -> Vec<u8> {
    let mut key = start(kind as u8);
    push_text(&mut key, tenant);
    key
}

/// Returns the key of one definition. `numbers` are its version numbers, most significant first.
pub fn meta(kind: MetaKind, tenant: &str, name: &str, numbers: &[i32]) -> Vec<u8> {
    let mut key = meta_prefix(kind, tenant);
    push_text(&mut key, name);
    for number in numbers {
        key.extend_from_slice(&(*number as u32).to_be_bytes());
    }
    key
}

/// Returns the meta key of the slot table.
pub fn slot_table() -> Vec<u8> {
    meta(MetaKind::SlotTable, "", "", &[])
}

/// Returns name and version numbers of the definition with this meta key: `order/00000/00001` (07/T-2).
pub fn meta_name(key: &[u8]) -> String {
    let rest = key.get(1..).and_then(take_text).and_then(|(_, rest)| take_text(rest));
    let Some((mut name, numbers)) = rest else { return String::new() };
    for number in numbers.as_chunks().0.iter().copied().map(u32::from_be_bytes) {
        name += &format!("/{number:05}");
    }
    name
}
