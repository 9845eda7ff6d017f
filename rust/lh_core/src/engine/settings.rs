//! Defines the settings of an engine.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};

use lh_machine::pb;

use crate::frontend::{caller::audit::AuditQueue, cold_handler::IdentityProvider, connection::tls::TlsFiles};
use crate::traces::Tracer;

/// Settings of one listener.
#[derive(Clone, Debug)]
pub struct ListenerSettings {
    /// HOST:PORT to listen on; port 0 = any free.
    pub address: String,
    /// HOST and port that workers get; `None` = the address listened on, or the one they connected to if that is a
    /// wildcard.
    pub advertise: Option<pb::LhHostInfo>,
    /// Certificates of the listener; `None` = connections are not encrypted.
    pub tls: Option<TlsFiles>,
    /// Authentication of callers.
    pub authentication: AuthenticationKind,
}

/// How a listener authenticates callers (08 section 5.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthenticationKind {
    /// Not at all.
    None,
    /// By client certificates.
    Certificate,
    /// By tokens.
    Token,
}

/// Protection of the streams between the servers of a cluster. Without either setting, they use loopback addresses
/// only.
#[derive(Clone, Debug, Default)]
pub struct PeerSettings {
    /// Certificates of the servers, and the authority that signs them.
    pub tls: Option<TlsFiles>,
    /// Servers use no certificates, because no other machine can reach their network.
    pub plain_text: bool,
}

/// Settings of an engine.
#[derive(Clone)]
pub struct EngineSettings {
    /// Directory of log, lock and identity.
    pub data_dir: PathBuf,
    /// Directories where the stores keep their tables.
    pub store_directories: Vec<PathBuf>,
    /// The listeners. The first one is used where only one address can be given.
    pub listeners: Vec<ListenerSettings>,
    /// Identifies the owners of tokens; required if a listener uses tokens.
    pub identity_provider: Option<Arc<dyn IdentityProvider>>,
    /// While this is set, only the calls that form a cluster are served.
    pub is_erasing: Arc<AtomicBool>,
    /// Number of run shards.
    pub run_shards: u32,
    /// Number of threads that share the shards and connections; at least 1.
    pub threads: usize,
    /// Limit of the runs in memory, over all shards.
    pub memory_limit_bytes: usize,
    /// Limit of the whole process: runs use less memory when it is near; 0 = none.
    pub process_memory_bytes: usize,
    /// Limit of the memory of calls in progress. Waiting polls may use half as much.
    pub call_memory_bytes: usize,
    /// Maximum number of connections.
    pub max_connections: usize,
    /// Time zone of cron expressions: a name of the IANA database (07/SC-5).
    pub time_zone: String,
    /// Response of GetServerVersion.
    pub version: pb::LittleHorseVersion,
    /// Whether tests may move the clock.
    pub has_movable_clock: bool,
    /// First segment of the log that the archive lacks; `None` = the log is not archived.
    pub log_retained_from: Option<u64>,
    /// Samples runs and collects their spans; `None` = this server starts no traces and exports no spans.
    pub tracer: Option<Arc<Tracer>>,
    /// Protection of the streams to other servers.
    pub peers: PeerSettings,
    /// Queue of the audit log, which records administrative changes and refused callers; `None` = no audit log.
    pub audit: Option<Arc<AuditQueue>>,
}
