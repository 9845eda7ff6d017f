//! Tests that large commands are logged in chunks while others are active: no command is delayed by a complete one, and
//! none is applied partly.

use std::sync::atomic::Ordering;

use lh_machine::{
    MachineConfig, TaskDispatch,
    internal::{FireTimer, RunWf, command::Kind},
    pb::{LhStatus, ThreadVarDef, Variable, VariableDef, VariableValue, WfSpec, variable_value::Value},
};
use prost::Message;

use super::server::{CHUNK_BYTES, Server, Setup, definitions, report, run_wf, wf_run_id};
use crate::{
    ports::{ShardError, Store},
    shard::limits,
};

/// Number of chunks of one large command.
const CHUNKS: usize = 12;

/// Starts a server with a claimed task and other active commands.
pub(super) async fn server() -> (Server, TaskDispatch) {
    let mut setup = Setup::new(1);
    setup.log.segment_bytes = 256 << 10;
    let server = setup.start();
    server.define("chain", 2).await.unwrap();
    server.poll();
    server.run("chain", "a").await.unwrap();
    let task = server.effects.task().await;
    server.define("other", 1).await.unwrap();
    server.run("other", "b").await.unwrap();
    (server, task)
}

fn output() -> String {
    "0123456789".repeat(CHUNKS * limits::CHUNKS_BESIDE_OTHERS_MAX * CHUNK_BYTES / 10)
}

pub(super) fn large_report(task: &TaskDispatch) -> Kind {
    let mut kind = report(task);
    if let Kind::ReportTask(report) = &mut kind {
        report.log_output = Some(VariableValue { value: Some(Value::Str(output())), type_notes: Vec::new() });
    }
    kind
}

/// Returns whether the store has the output of the task.
async fn has_output(server: &Server) -> bool {
    server.flush(0).await;
    let (content, output) = (server.setup.stores[0].content(), output());
    content.values().any(|value| value.windows(output.len()).any(|part| part == output.as_bytes()))
}

/// 04/E-6701: a large report waits while other commands pass, but the timeout of its attempt must not pass it.
#[tokio::test]
async fn a_timeout_does_not_overtake_a_large_report() {
    let (server, task) = server().await;
    let due_ms = server.effects.timer("a").await.due_ms;
    // The time passes without an outage.
    let clock = &server.setup.clock;
    let passed_ms = due_ms - clock.wall_ms.swap(due_ms, Ordering::SeqCst);
    clock.advance_ns(passed_ms as u64 * 1_000_000);
    let report = server.send_command(0, large_report(&task));
    let timer = FireTimer { wf_run_id: Some(wf_run_id("a")), due_ms, ..Default::default() };
    server.propose(0, Kind::FireTimer(timer)).await.unwrap();
    report.await.unwrap().unwrap();
    assert_eq!(server.wf_run("a").await.status(), LhStatus::Running);
    assert!(has_output(&server).await);
}

/// Other commands get replies between the chunks. The large one is applied as a whole, and can be recovered from the
/// log alone.
#[tokio::test]
async fn other_commands_get_replies_between_the_chunks() {
    let (server, task) = server().await;
    let before = server.setup.disk.syncs();
    let mut receiver = server.send_command(0, large_report(&task));
    for number in 0..CHUNKS / 3 {
        server.run("other", &format!("small-{number}")).await.unwrap();
    }
    assert!(receiver.try_recv().is_err(), "other commands do not wait for all chunks");
    receiver.await.unwrap().unwrap();
    assert!(server.setup.disk.syncs() > before + CHUNKS as u64 / 2);
    assert!(has_output(&server).await);
    let server = server.crash().start();
    assert!(has_output(&server).await, "the log has every chunk");
}

/// A search requests a flush while chunks are pending. The store is not flushed in the middle of the command: a restart
/// would find only its end.
#[tokio::test]
async fn the_store_is_never_flushed_between_two_chunks() {
    let (server, task) = server().await;
    let receiver = server.send_command(0, large_report(&task));
    server.run("other", "small").await.unwrap();
    server.flush(0).await;
    server.setup.stores[0].persist().unwrap();
    receiver.await.unwrap().unwrap();
    let server = server.crash().start();
    assert!(has_output(&server).await);
}

/// Returns the definitions of the WfSpec `wide`, whose runs take much memory although their starts are small.
fn wide_definitions(variables: usize) -> Kind {
    let Kind::MetaWrite(mut meta) = definitions("wide", 1) else { unreachable!() };
    let encoded = meta.writes.last_mut().unwrap().value.as_mut().unwrap();
    let mut spec = WfSpec::decode(encoded.as_slice()).unwrap();
    let variable = |number| {
        let var_def = Some(VariableDef { name: format!("variable-{number}"), ..Default::default() });
        ThreadVarDef { var_def, ..Default::default() }
    };
    spec.thread_specs.get_mut("entrypoint").unwrap().variable_defs = (0..variables).map(variable).collect();
    *encoded = spec.encode_to_vec();
    Kind::MetaWrite(meta)
}

/// Returns a start that can join a batch at once, because its id needs no look-up in the store.
fn start_with_generated_id(spec: &str, id: &str) -> Kind {
    let Kind::RunWf(start) = run_wf(spec, id) else { unreachable!() };
    Kind::RunWf(RunWf { id_is_generated: true, ..start })
}

/// A flush ends only after the last chunk of a command, so the chunks must not wait for it, however full the memory is.
#[tokio::test]
async fn chunks_continue_while_other_commands_wait_for_a_flush() {
    const VARIABLES: usize = 1_000;
    let mut setup = Setup::new(1);
    setup.memory_bytes = 0;
    setup.log.segment_bytes = 256 << 10;
    let server = setup.start();
    server.define("chain", 2).await.unwrap();
    server.propose(MachineConfig::META_SHARD, wide_definitions(VARIABLES)).await.unwrap();
    server.poll();
    server.run("chain", "a").await.unwrap();
    let task = server.effects.task().await;

    // The shard finds all these messages in one turn, so it begins both the split and the flush. The starts then take
    // the runs above twice their memory limit, long before the last chunk.
    let runs = 3 * limits::RUNS_BYTES_MIN / (VARIABLES * size_of::<Variable>());
    let start = |number| server.send_command(0, start_with_generated_id("wide", &format!("wide-{number}")));
    let starts: Vec<_> = (0..runs).map(start).collect();
    let report = server.send_command(0, large_report(&task));
    server.flush(0).await;

    report.await.unwrap().unwrap();
    for start in starts {
        start.await.unwrap().unwrap();
    }
    assert!(has_output(&server).await);
}

/// The log fails between two chunks: the report was not acknowledged, the restarted server does not have it, and the
/// worker can repeat it.
#[tokio::test]
async fn a_command_without_its_last_chunk_is_not_applied() {
    let (server, task) = server().await;
    server.setup.disk.fail_sync(CHUNKS as u64 / 3);
    let mut receiver = server.send_command(0, large_report(&task));
    server.failure().await;
    receiver.try_recv().unwrap_err();
    let server = server.crash().start();
    assert!(!has_output(&server).await);
    server.run("other", "small").await.unwrap();
    match server.propose(0, large_report(&task)).await {
        Err(ShardError::Rejected(rejected)) => panic!("{rejected:?}"),
        result => drop(result.unwrap()),
    }
    assert!(has_output(&server).await);
}
