//! Tests that waits continue in the new version (02/M-25).

use lh_machine::{
    Read,
    internal::{RerunWfRun, command::Kind},
    pb::{self, LhStatus},
};

use super::world::World;

/// Returns the second, counted from the start, in which a run ends that migrates in second 20.
fn end_of(old: &str, new: &str, machine_version: u32) -> Option<i64> {
    let mut world = World::new(&format!("n:INT=int:30 : {old} -> exit"));
    world.replica.machine_version = machine_version;
    world.wait(20);
    world.migrate(&format!("n:INT=int:30 : nop -> {new} -> exit"), "1>2").unwrap();
    (21..70).find(|_| {
        world.wait(1);
        world.status() != LhStatus::Running
    })
}

#[test]
fn durations_count_from_the_start_of_the_wait() {
    for wait in [
        "sleep _",
        "event go timeout=_",
        "user form user=str:a arrival=_/cancel",
        "user form user=str:a assigned=_/cancel",
    ] {
        let lasting = |seconds: &str| wait.replace('_', seconds);
        for (new, end) in [("int:30", 30), ("$n", 30), ("int:40", 40), ("int:25", 25), ("int:5", 21)] {
            assert_eq!(end_of(&lasting("int:30"), &lasting(new), 9), Some(end), "{wait} {new}");
        }
        assert_eq!(end_of(&lasting("int:30"), &lasting("int:30"), 8), Some(50), "machine version 8 began again");
    }
    for (with, without) in [
        ("event go timeout=int:30", "event go"),
        ("user form user=str:a arrival=int:30/cancel", "user form user=str:a"),
    ] {
        assert_eq!((end_of(without, with, 9), end_of(with, without, 9)), (Some(30), None));
    }
}

fn form(world: &World) -> pb::UserTaskRun {
    world.read(&Read::UserTaskRun(pb::UserTaskRunId { wf_run_id: world.id(), user_task_guid: "0-1".to_owned() }))
}

/// The task keeps everything but the version of its form, and a reminder that was sent is not sent again.
#[test]
fn a_user_task_keeps_its_owner_and_draft() {
    let (first, second) = ("arrival=int:5/task,echo,int:1", "arrival=int:15/task,echo,int:2");
    let mut world = World::new(&format!(": user form version=0 group=str:g {first} {second} -> exit"));
    for line in ["assign r 0-1 user=ann", "save r 0-1 ann a=int:4", "comment r 0-1 ann soon"] {
        world.user(line);
    }
    world.wait(10);
    world.work();
    let mut before = form(&world);
    world.migrate(&format!(": nop -> user form version=1 group=str:g {second} {first} -> exit"), "1>2").unwrap();
    before.user_task_def_id.as_mut().unwrap().version = 1;
    assert_eq!(form(&world), before);
    world.wait(10);
    world.work();
    world.user("complete r 0-1 ann b=int:5");
    world.assert_completed(1, &[1, 2]);
}

/// A stopped run stays stopped. What has arrived meanwhile ends its wait, which does not begin again.
#[test]
fn a_wait_that_ends_during_a_stop_is_not_repeated() {
    let mut world = World::new(": user form user=str:ann -> exit");
    world.stop();
    world.migrate(": nop -> user form user=str:ann -> task echo in=int:1 -> exit", "1>2").unwrap();
    world.user("complete r 0-1 ann");
    assert_eq!((world.status(), world.version()), (LhStatus::Halted, 0));
    world.resume();
    world.work();
    world.assert_completed(1, &[1]);
}

/// The registration stays, unless the new version has another key.
#[test]
fn a_correlated_event_reaches_the_wait() {
    for key in ["old", "new"] {
        let mut world = World::new(": event go key=str:old -> exit");
        world.migrate(&format!(": nop -> event go key=str:{key} -> exit"), "1>2").unwrap();
        for put in [if key == "old" { "new" } else { "old" }, key] {
            assert_eq!(world.status(), LhStatus::Running);
            world.accept(Kind::PutCorrelatedEvent(lh_machine::internal::PutCorrelatedEvent {
                key: put.to_owned(),
                external_event_def_id: Some(pb::ExternalEventDefId { name: "go".to_owned() }),
                ..Default::default()
            }));
        }
        world.assert_completed(1, &[]);
    }
}

/// The handler of a failed thread is not started a second time.
#[test]
fn a_wait_for_threads_keeps_its_handlers() {
    let threads = "| child : task flaky -> exit | handler : task echo in=int:1 -> event go -> exit";
    let mut world = World::new(&format!(": start child -> wait @1-start each=any>handler -> exit {threads}"));
    world.work();
    world
        .migrate(&format!(": nop -> start child -> wait @2-start each=any>handler -> exit {threads}"), "1>2 2>3")
        .unwrap();
    world.post("go");
    world.assert_completed(1, &[1]);
}

/// 03/E-755: a rerun begins the waits of parallel threads again, so a changed duration counts from then.
#[test]
fn a_duration_of_a_rerun_counts_from_the_rerun() {
    let spec =
        |seconds| format!(": start child -> nop -> nop -> wait @1-start -> exit | child : sleep int:{seconds} -> exit");
    let mut world = World::new(&spec(30));
    world.wait(20);
    let rerun = RerunWfRun { wf_run_id: world.id(), id: "again".to_owned(), position: 4, ..Default::default() };
    world.accept(Kind::RerunWfRun(rerun));
    world.run = "again".to_owned();
    world.migrate(&spec(40), "1>1 4>4 | child 1>1").unwrap();
    world.wait(39);
    assert_eq!(world.status(), LhStatus::Running);
    world.wait(1);
    world.assert_completed(1, &[]);
}
