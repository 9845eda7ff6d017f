//! Tests the limit of nodes that a run may pass in one command (03/E-307).

use lh_machine::{
    Command, MachineVersion, Reply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, LhStatus},
};
use prost::Message;

use crate::{
    properties::replica::{Replica, TENANT},
    scripted::language,
};

/// Starts a run of a WfSpec with these threads. Returns it as it is after the command.
fn run(threads: &str, machine_version: u32) -> pb::WfRun {
    let mut replica = Replica::new();
    replica.machine_version = machine_version;
    let (variables, nodes) = threads.split_once(" : ").unwrap();
    let wf_spec = language::wf_spec("spec", variables, nodes);
    let key = key::meta(MetaKind::WfSpec, TENANT, "spec", &[0, 0]);
    let writes = vec![meta_write::Write { key, value: Some(wf_spec.encode_to_vec()) }];
    let mut apply = |kind| replica.apply(1, &Command { tenant: TENANT.to_owned(), kind: Some(kind) });
    apply(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: 1, writes }));
    let request = pb::RunWfRequest { wf_spec_name: "spec".into(), id: Some("r".into()), ..Default::default() };
    let started = apply(Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() }));
    match started.reply {
        Some(Ok(Reply::WfRun(wf_run))) => *wf_run,
        other => panic!("{other:?}"),
    }
}

/// Starts the run with the current machine version.
fn run_now(threads: &str) -> pb::WfRun {
    run(threads, MachineVersion::CURRENT.number())
}

#[test]
fn a_straight_chain_may_have_any_length() {
    let chain = format!("n:INT : {}exit", "nop -> ".repeat(3_000));
    assert_eq!(run_now(&chain).status(), LhStatus::Completed);
    assert_eq!(run(&chain, MachineVersion::FIRST.number()).status(), LhStatus::Error, "old logs keep their results");
}

#[test]
fn a_loop_ends_at_the_limit() {
    for (nodes, position) in [(1, 512), (100, 512), (600, 1_024)] {
        let failed = run_now(&format!("n:INT : {}loop", "nop -> ".repeat(nodes)));
        let thread = &failed.thread_runs[0];
        assert_eq!((failed.status(), thread.current_node_position), (LhStatus::Error, position), "{nodes} nodes");
    }
}

/// Version 8 fails the loop; version 9 leaves it to the next command.
#[test]
fn a_loop_that_counts_continues_later() {
    let counting = "n:INT=int:0 go:BOOL=bool:true : nop if=$go add=n:int:1 set=go:bool:true -> loop";
    let (before, now) = (run(counting, 8), run_now(counting));
    assert_eq!((before.status(), before.thread_runs[0].current_node_position), (LhStatus::Error, 512));
    assert_eq!((now.status(), now.thread_runs[0].current_node_position), (LhStatus::Running, 512));
    assert_eq!(run_now("n:INT=int:0 : nop add=n:int:1 -> loop").status(), LhStatus::Error, "it has no condition");
}

/// 03/E-1001, E-1004: logs of version 8 may have WfSpecs with these names.
#[test]
fn extensions_had_no_meaning_in_version_8() {
    let python = "n:INT : nop -> nop -> exit | _@python : exit";
    let positions = [8, 9].map(|version| run(python, version).thread_runs[0].current_node_position);
    assert_eq!(positions, [3, 1]);
    let handled = "n:INT : sleep null on=any>handler -> exit | handler _@failure:JSON_OBJ : exit return=$_@failure";
    let outputs = [8, 9].map(|version| run(handled, version).thread_runs[1].output.clone().unwrap().value.is_some());
    assert_eq!(outputs, [false, true]);
}
