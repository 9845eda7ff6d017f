//! Runs a server without Python: the engine with its log in a directory and its stores in memory.

use std::{
    collections::BTreeMap,
    io::{self, BufRead},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use lh_core::{
    engine::{
        AuthenticationKind, ColdPool, Engine, EngineSettings, ListenerSettings, PeerSettings,
        data_directory::{DataDirectory, DirectoryRole, Identity},
        directory_lock::DataDirectoryLock,
    },
    environment::{SystemClock, SystemEntropy},
    frontend::cold_handler::{ColdHandler, ColdRequest},
    ports::{ServerCall, ServerCallHandler, ShardError, Store},
    shard::limits,
};
use lh_machine::{
    Writes,
    internal::{self, MetaWrite, ServerEntry, ServerState, meta_write::Write},
    key::{self, MetaKind},
    pb,
    run::encoding::record::with_format,
};
use prost::Message;

use crate::process::{OUTPUT_PREFIX, TIMEOUT};

const CLUSTER: [u8; 16] = *b"three test hosts";
const RUN_SHARDS: u32 = 2;

/// A store that starts with its first content in every process, because the log has everything else.
struct MemoryStore(Mutex<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Store for MemoryStore {
    fn get_many(&self, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let entries = self.0.lock().unwrap();
        Ok(keys.iter().map(|key| entries.get(key).cloned()).collect())
    }

    fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let entries = self.0.lock().unwrap();
        let range = entries.range(start.to_vec()..end.to_vec());
        Ok(range.take(limit).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn write(&self, writes: &Writes) -> io::Result<()> {
        let mut entries = self.0.lock().unwrap();
        for (key, value) in writes {
            match value {
                Some(value) => entries.insert(key.clone(), value.clone()),
                None => entries.remove(key),
            };
        }
        Ok(())
    }

    fn persist(&self) -> io::Result<()> {
        Err(io::Error::other("so few entries need no compaction of the log"))
    }
}

struct NoColdPool;

impl ColdHandler for NoColdPool {
    fn enqueue(&self, call: ColdRequest) -> Result<(), ShardError> {
        Err(ShardError::Unavailable(format!("there is no Python for {}", call.rpc)))
    }
}

impl ServerCallHandler for NoColdPool {
    fn enqueue_server_call(&self, call: ServerCall) {
        // The caller may have stopped waiting.
        let _ = call.reply.send(Err(ShardError::Unavailable(format!("there is no Python for {}", call.rpc))));
    }
}

impl ColdPool for NoColdPool {
    fn stop(&self) {}
}

/// Serves until the process is killed, or its test ends. `arguments` are those of [`crate::process::SERVER_VARIABLE`].
pub fn run(arguments: &str) {
    let words: Vec<&str> = arguments.split(' ').collect();
    let (number, directory, peers) = (words[0].parse::<u64>().unwrap(), PathBuf::from(words[1]), &words[2..]);
    create_directory(&directory, number);
    let stores = (0..=RUN_SHARDS).map(|_| Some(Arc::new(initial_store(peers)) as Arc<dyn Store>)).collect();
    let engine = Engine::new(settings(directory), stores, Arc::new(NoColdPool), None).unwrap();
    let addresses = engine.start().unwrap();
    engine.listen_for_peers(peers[number as usize - 1], None).unwrap();
    println!("{OUTPUT_PREFIX}{}", addresses[0]);
    for line in io::stdin().lock().lines().map_while(Result::ok) {
        let words: Vec<&str> = line.split(' ').collect();
        let reply = match words[0] {
            "define" => write(&engine, definitions()),
            "introduce" => write(&engine, entries(peers, &words[1..])),
            "leader" => leader(&engine),
            other => panic!("unknown command {other}"),
        };
        println!("{OUTPUT_PREFIX}{reply}");
    }
    std::process::exit(0);
}

/// Creates the directory of a server that starts the cluster together with others.
fn create_directory(directory: &Path, server: u64) {
    if directory.exists() {
        return;
    }
    std::fs::create_dir_all(directory).unwrap();
    let clock = SystemClock::new();
    let lock = DataDirectoryLock::acquire_exclusive(directory).unwrap();
    drop(DataDirectory::open(lock, RUN_SHARDS, limits::SEGMENT_BYTES, &clock, &SystemEntropy).unwrap());
    Identity::for_member(CLUSTER, None, server, RUN_SHARDS, &clock).write(directory, DirectoryRole::Server).unwrap();
}

/// Creates a store of a shard that three servers have from the beginning, with metadata that contains them.
fn initial_store(peers: &[&str]) -> MemoryStore {
    // A ConfState with voters 1, 2, 3.
    let conf_state = [&CLUSTER[..], &[8, 1, 8, 2, 8, 3]].concat();
    let applied = internal::AppliedRecord { conf_state, ..Default::default() };
    let mut content = BTreeMap::from([(key::applied(), with_format(&applied))]);
    for Write { key, value } in entries(peers, &[]) {
        let entry = internal::MetaEntry { version: 1, value: value.unwrap() };
        content.insert(key::with_table(key::TABLE_META, &key), with_format(&entry));
    }
    MemoryStore(Mutex::new(content))
}

fn settings(data_dir: PathBuf) -> EngineSettings {
    let listener = ListenerSettings {
        address: "127.0.0.1:0".to_owned(),
        advertise: None,
        tls: None,
        authentication: AuthenticationKind::None,
    };
    EngineSettings {
        is_erasing: Default::default(),
        store_directories: vec![data_dir.clone()],
        data_dir,
        listeners: vec![listener],
        identity_provider: None,
        run_shards: RUN_SHARDS,
        memory_limit_bytes: 64 << 20,
        process_memory_bytes: 0,
        call_memory_bytes: 64 << 20,
        max_connections: 1_000,
        time_zone: "UTC".to_owned(),
        version: pb::LittleHorseVersion::default(),
        threads: 2,
        has_movable_clock: false,
        log_retained_from: None,
        audit: None,
        tracer: None,
        peers: PeerSettings::default(),
    }
}

/// Writes metadata, and retries while there is no leader.
fn write(engine: &Engine, writes: Vec<Write>) -> String {
    let started = Instant::now();
    loop {
        let write = MetaWrite { expects: Vec::new(), writes: writes.clone(), expected_sequence: None };
        match engine.write_metadata(write, Duration::from_secs(20)) {
            Ok(is_written) => return is_written.to_string(),
            Err(error) => assert!(started.elapsed() < TIMEOUT, "{error}"),
        }
    }
}

/// Returns the server that leads the first shard.
fn leader(engine: &Engine) -> String {
    let started = Instant::now();
    loop {
        let leader = engine.group_statuses().unwrap()[0].1.leader;
        if leader != 0 {
            return leader.to_string();
        }
        assert!(started.elapsed() < TIMEOUT, "there is no leader");
        std::thread::yield_now();
    }
}

fn put(key: Vec<u8>, value: &impl Message) -> Write {
    Write { key, value: Some(value.encode_to_vec()) }
}

/// Returns the entries of the servers, with the addresses that their clients get.
fn entries(peers: &[&str], addresses: &[&str]) -> Vec<Write> {
    let entry = |(index, peer): (usize, &&str)| {
        let number = index as u64 + 1;
        let entry = ServerEntry {
            number,
            cluster: CLUSTER.to_vec(),
            peer_address: (*peer).to_owned(),
            addresses: addresses.get(index).map(|address| (*address).to_owned()).into_iter().collect(),
            state: ServerState::ServerMember as i32,
            ..Default::default()
        };
        put(key::meta(MetaKind::Server, "", &number.to_string(), &[]), &entry)
    };
    peers.iter().enumerate().map(entry).collect()
}

/// Returns a tenant, a principal with all permissions, and a WfSpec with one task.
fn definitions() -> Vec<Write> {
    use pb::{node::Node, task_node::TaskToExecute};
    let everything = pb::ServerAcl {
        resources: vec![pb::AclResource::AclAllResources as i32],
        allowed_actions: vec![pb::AclAction::AllActions as i32],
        resource_filter: None,
    };
    let anonymous = pb::Principal {
        id: Some(pb::PrincipalId { id: "anonymous".to_owned() }),
        global_acls: Some(pb::ServerAcLs { acls: vec![everything] }),
        ..Default::default()
    };
    let task_def_id = pb::TaskDefId { name: "task".to_owned() };
    let task = pb::TaskNode {
        task_to_execute: Some(TaskToExecute::TaskDefId(task_def_id.clone())),
        timeout_seconds: 60,
        retries: 10,
        ..Default::default()
    };
    let steps = [
        ("0-entrypoint-ENTRYPOINT", Node::Entrypoint(pb::EntrypointNode {}), Some("1-task")),
        ("1-task", Node::Task(task), Some("2-exit")),
        ("2-exit", Node::Exit(pb::ExitNode::default()), None),
    ];
    let nodes = steps.map(|(name, node, next)| {
        let edge = next.map(|next| pb::Edge { sink_node_name: next.to_owned(), ..Default::default() });
        let outgoing_edges = edge.into_iter().collect();
        (name.to_owned(), pb::Node { node: Some(node), outgoing_edges, ..Default::default() })
    });
    let thread = pb::ThreadSpec { nodes: nodes.into(), ..Default::default() };
    let wf_spec = pb::WfSpec {
        id: Some(pb::WfSpecId { name: "chain".to_owned(), major_version: 0, revision: 0 }),
        thread_specs: BTreeMap::from([("entrypoint".to_owned(), thread)]),
        entrypoint_thread_name: "entrypoint".to_owned(),
        ..Default::default()
    };
    let tenant = pb::Tenant { id: Some(pb::TenantId { id: "default".to_owned() }), ..Default::default() };
    vec![
        put(key::meta(MetaKind::Tenant, "", "default", &[]), &tenant),
        put(key::meta(MetaKind::Principal, "", "anonymous", &[]), &anonymous),
        put(
            key::meta(MetaKind::TaskDef, "default", "task", &[]),
            &pb::TaskDef { id: Some(task_def_id), ..Default::default() },
        ),
        put(key::meta(MetaKind::WfSpec, "default", "chain", &[0, 0]), &wf_spec),
    ]
}
