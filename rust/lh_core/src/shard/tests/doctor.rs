//! Tests that the doctor reports nothing for data that servers leave behind, and each injected problem (I18, I19, I21).

use std::sync::Arc;

use lh_machine::{
    MachineVersion, Stamp,
    internal::{AppliedRecord, Batch},
    key,
};
use prost::Message;

use super::{
    chunks,
    server::{Server, Setup, wf_run_id},
    service::finish,
};
use crate::{
    ports::{Disk, Store},
    shard::{
        OpenError,
        doctor::{ExaminationInput, Finding, examine},
        limits,
        log::{Log, LogRecord, RecordKind},
    },
};

const TENANT: &str = "default";

fn examine_setup(setup: &Setup) -> Vec<Finding> {
    examine_with_log(setup, None)
}

fn examine_with_log(setup: &Setup, full_log: Option<Arc<dyn Disk>>) -> Vec<Finding> {
    let stores = setup.stores.iter().map(|store| Some(Arc::new(store.clone()) as Arc<dyn Store>)).collect();
    let disk = Arc::new(setup.disk.clone());
    let cluster = setup.log.cluster;
    examine(&ExaminationInput { disk, full_log, cluster, log_end: None, run_shards: 1, created_shards: 1, stores })
}

fn problems(setup: &Setup) -> Vec<String> {
    let unsound = examine_setup(setup).into_iter().filter(|finding| !finding.is_sound);
    unsound.map(|finding| format!("{}: {}", finding.part, finding.text)).collect()
}

fn only_problem(setup: &Setup) -> String {
    let problems = problems(setup);
    assert_eq!(problems.len(), 1, "{problems:?}");
    problems[0].clone()
}

/// Starts a server with a finished, a queued, a claimed and a sleeping run.
async fn busy() -> Server {
    let server = Setup::new(1).start();
    server.define("chain", 3).await.unwrap();
    server.define("sleeper", 0).await.unwrap();
    finish(&server, "done").await;
    server.run("sleeper", "asleep").await.unwrap();
    server.poll();
    server.run("chain", "claimed").await.unwrap();
    server.effects.task().await;
    server.run("chain", "queued").await.unwrap();
    server
}

/// Returns the data of the same server after a regular stop: everything is in the stores.
async fn stopped() -> Setup {
    busy().await.stop().await
}

/// Returns the only key of this table that contains the text.
fn key_with(setup: &Setup, table: u8, text: &str) -> Vec<u8> {
    let content = setup.stores[0].content();
    let matches = |key: &Vec<u8>| key[0] == table && key.windows(text.len()).any(|part| part == text.as_bytes());
    content.into_keys().find(matches).unwrap()
}

fn write(setup: &Setup, key: Vec<u8>, value: Option<Vec<u8>>) {
    setup.stores[0].write(&[(key, value)].into()).unwrap();
}

#[tokio::test]
async fn data_of_servers_has_no_problems() {
    let stopped = stopped().await;
    assert_eq!(problems(&stopped), Vec::<String>::new());
    let text = examine_setup(&stopped).into_iter().map(|finding| finding.text).collect::<Vec<_>>().join("\n");
    assert!(text.contains("4 runs (3 live)") && text.contains("1 queued tasks, 2 wake-ups"), "{text}");
    let crashed = busy().await.crash();
    assert_eq!(problems(&crashed), Vec::<String>::new(), "replayed from the log alone");
    let server = busy().await;
    server.flush(0).await;
    server.setup.stores[0].persist().unwrap();
    server.run("chain", "later").await.unwrap();
    let text = format!("{:?}", examine_setup(&server.crash()));
    assert!(
        text.contains("4 runs (3 live)") && text.contains("5 runs (4 live)"),
        "before and after the replay: {text}"
    );
}

/// I16: the replay starts at the first entry, whether the store has everything or lacks the end of the log.
#[tokio::test]
async fn the_full_log_produces_the_records_of_the_store() {
    let server = busy().await;
    server.flush(0).await;
    server.setup.stores[0].persist().unwrap();
    server.run("chain", "later").await.unwrap();
    for setup in [stopped().await, server.crash()] {
        let log = Arc::new(setup.disk.clone());
        let findings = examine_with_log(&setup, Some(log.clone()));
        assert!(findings.iter().all(|finding| finding.is_sound), "{findings:?}");
        let same = findings.iter().filter(|finding| finding.text.contains("byte for byte"));
        assert_eq!(same.count(), 2, "a run shard and metadata: {findings:?}");
        // A change of the record that no entry of the log has made.
        let key = key_with(&setup, key::TABLE_TREE, "done");
        let mut record = setup.stores[0].content()[&key].clone();
        record.extend(b"\xFA\x7F\x00");
        write(&setup, key, Some(record));
        let text = format!("{:?}", examine_with_log(&setup, Some(log)));
        assert!(text.contains("1 records differ") && text.contains("differs between store and replay"), "{text}");
    }
}

/// The replay flushes between the chunks of the command.
#[tokio::test]
async fn a_large_command_in_the_full_log_is_sound() {
    let (server, task) = chunks::server().await;
    server.propose(0, chunks::large_report(&task)).await.unwrap();
    let setup = server.stop().await;
    let findings = examine_with_log(&setup, Some(Arc::new(setup.disk.clone())));
    assert!(findings.iter().all(|finding| finding.is_sound), "{findings:?}");
    assert_eq!(findings.iter().filter(|finding| finding.text.contains("byte for byte")).count(), 2);
}

#[tokio::test]
async fn missing_entries_are_reported() {
    for (table, text, words) in [
        (key::TABLE_INDEX, "done", "index entry"),
        (key::TABLE_QUEUE, "task", "queue entry"),
        (key::TABLE_TIMER, "asleep", "wake-up"),
    ] {
        let setup = stopped().await;
        write(&setup, key_with(&setup, table, text), None);
        let problem = only_problem(&setup);
        assert!(problem.contains(words) && problem.contains("is missing"), "{problem}");
        assert!(problem.contains(text), "{problem}");
    }
}

#[tokio::test]
async fn orphaned_entries_are_reported() {
    let setup = stopped().await;
    write(&setup, key::timer(5, TENANT, &wf_run_id("unknown")), Some(Vec::new()));
    let problem = only_problem(&setup);
    assert!(
        problem.contains("wake-up") && problem.contains("unknown") && problem.contains("belongs to no run"),
        "{problem}"
    );

    // A run without its record: its counters are wrong, and each of its index entries is reported.
    let setup = stopped().await;
    write(&setup, key::run(TENANT, &wf_run_id("done")), None);
    let (counts, entries): (Vec<_>, Vec<_>) =
        problems(&setup).into_iter().partition(|problem| problem.contains("are wrong"));
    assert_eq!(counts.len(), 1, "{counts:?}");
    assert!(!entries.is_empty() && entries.iter().all(|problem| problem.contains("done")), "{entries:?}");
}

#[tokio::test]
async fn a_stale_queue_entry_is_no_problem() {
    let setup = stopped().await;
    let queued = key_with(&setup, key::TABLE_QUEUE, "task");
    let value = setup.stores[0].content()[&queued].clone();
    write(&setup, key::queue(TENANT, "task", 7), Some(value));
    assert_eq!(problems(&setup), Vec::<String>::new(), "04/TW-18: dropped when it is claimed");
}

#[tokio::test]
async fn unreadable_records_are_reported() {
    let setup = stopped().await;
    write(&setup, key::run(TENANT, &wf_run_id("done")), Some(vec![key::FORMAT, 0xFF]));
    assert!(problems(&setup)[0].contains("run record"), "{:?}", problems(&setup));
    let setup = stopped().await;
    write(&setup, key_with(&setup, key::TABLE_QUEUE, "task"), Some(vec![9]));
    let problem = only_problem(&setup);
    assert!(problem.contains("damaged") && problem.contains("format version 9"), "{problem}");
    let setup = stopped().await;
    let run = setup.stores[0].content()[&key::run(TENANT, &wf_run_id("done"))].clone();
    write(&setup, key::run(TENANT, &wf_run_id("other")), Some(run));
    assert!(only_problem(&setup).contains("the record belongs to another run"));
}

#[tokio::test]
async fn missing_definitions_are_reported() {
    let setup = stopped().await;
    let key = key_with(&setup, key::TABLE_DEFINITION, "task");
    write(&setup, key, None);
    let problem = only_problem(&setup);
    assert!(problem.contains("TaskDef task") && problem.contains("differs from metadata"), "{problem}");
}

/// Store and log are of different age.
#[tokio::test]
async fn a_store_that_does_not_match_its_log_is_reported() {
    let setup = stopped().await;
    let empty = Setup::new(1);
    let lost_log = Setup { disk: empty.disk.clone(), ..setup.clone() };
    let reported = problems(&lost_log);
    assert!(reported[0].contains("is at entry"), "{reported:?}");
    let record = lh_machine::key::applied();
    assert!(setup.stores[0].content().contains_key(&record));
    let lost_store = Setup { stores: empty.stores, ..setup };
    let reported = problems(&lost_store);
    assert!(
        reported.len() == 2 && reported.iter().all(|text| text.contains("older than its log or was lost")),
        "{reported:?}"
    );
}

/// The doctor reports the error of a start, and examines the stores nevertheless.
#[tokio::test]
async fn a_damaged_log_is_reported() {
    let setup = stopped().await;
    setup.disk.damage("log-0000000000000001.seg", |bytes| bytes[300] ^= 1);
    let problem = only_problem(&setup);
    assert!(problem.starts_with("log: ") && problem.contains("is damaged at offset"), "{problem}");
    assert!(examine_setup(&setup).iter().any(|finding| finding.is_sound && finding.part == "shard 0"));
}

/// An entry may be unreadable because of a newer release or a bug. The report contains its index.
#[tokio::test]
async fn an_unreadable_entry_is_reported() {
    let setup = stopped().await;
    let index = append(&setup, vec![vec![0xFF; 9]]);
    let problem = only_problem(&setup);
    assert!(problem.contains(&format!("log entry {index} cannot be read")), "{problem}");
}

/// Decision 023: this release does not support the machine version of a newer one. Its data is not opened, whether it
/// is in the log or only in the store, and it is not reported as damaged.
#[tokio::test]
async fn data_of_a_newer_release_is_not_opened() {
    let machine_version = MachineVersion::CURRENT.number() + 1;
    let in_log = stopped().await;
    let stamp = Stamp { now_ms: 2_000_000, machine_version, ..Stamp::default() };
    append(&in_log, vec![Batch { stamp: Some(stamp), ..Batch::default() }.encode_to_vec()]);
    let in_store = stopped().await;
    let mut applied = in_store.stores[0].content().remove(&key::applied()).unwrap();
    AppliedRecord { machine_version, ..AppliedRecord::default() }.encode(&mut applied).unwrap();
    write(&in_store, key::applied(), Some(applied));
    for setup in [in_log, in_store] {
        assert!(
            matches!(setup.try_open(), Err(OpenError::UnsupportedVersion(e)) if e.found_version == machine_version)
        );
        let problem = only_problem(&setup);
        assert!(problem.starts_with("shard 0: a newer release has written data"), "{problem}");
    }
}

/// I11: time stands still while a clock is slightly behind; after a larger correction it is set back with the clock.
#[tokio::test]
async fn a_small_step_back_in_time_is_reported() {
    for (back_ms, expected) in [(limits::CLOCK_SET_BACK_MIN_MS, 1), (limits::CLOCK_SET_BACK_MIN_MS + 1, 0)] {
        let setup = stopped().await;
        let batch =
            |now_ms| Batch { stamp: Some(Stamp { now_ms, ..Stamp::default() }), ..Batch::default() }.encode_to_vec();
        let latest_ms = 2_000_000;
        append(&setup, vec![batch(latest_ms), batch(latest_ms - back_ms)]);
        let problems = problems(&setup);
        assert_eq!(problems.len(), expected, "{problems:?}");
        assert!(
            problems.iter().all(|problem| problem.contains("ms before that of the previous entry")),
            "{problems:?}"
        );
    }
}

/// Appends these entries to shard 0's log. Returns the index of the first.
fn append(setup: &Setup, entries: Vec<Vec<u8>>) -> u64 {
    let (mut log, recovered) = Log::open(Arc::new(setup.disk.clone()), setup.log).unwrap();
    let first = recovered[&0].last_index() + 1;
    let records = (first..).zip(entries).map(|(index, payload)| LogRecord {
        shard: 0,
        kind: RecordKind::Entry,
        term: 9,
        index,
        payload,
    });
    log.append(&records.collect::<Vec<_>>()).unwrap();
    first
}
