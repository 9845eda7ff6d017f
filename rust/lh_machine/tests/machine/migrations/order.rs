//! Tests that no step is repeated or skipped, and when a thread migrates (02/M-17, M-23).

use lh_machine::{admin::Limit, key::MetaKind, pb::LhStatus};

use super::world::World;
use crate::residence::NumberGenerator;

/// Returns a version with these steps: a number is a task with that input, `go` a wait, anything else a node.
fn version(steps: &str) -> String {
    let node = |step: &str| match step {
        "go" => "event go".to_owned(),
        _ if step.parse::<i64>().is_ok() => format!("task echo in=int:{step}"),
        _ => step.to_owned(),
    };
    format!(
        "yes:BOOL=bool:true no:BOOL=bool:false : {} -> exit",
        steps.split(", ").map(node).collect::<Vec<_>>().join(" -> ")
    )
}

/// Returns the pairs of equal tasks and waits.
fn pairs(old: &str, new: &str) -> String {
    let pair = |(from, step): (usize, &str)| {
        let to = new.split(", ").position(|other| other == step).filter(|_| !step.starts_with("nop"))?;
        Some(format!("{}>{}", from + 1, to + 1))
    };
    old.split(", ").enumerate().filter_map(pair).collect::<Vec<_>>().join(" ")
}

/// 02/M-23, for a run that waits for `go`.
#[test]
fn reordered_steps_are_refused() {
    let cases = [
        ("1, go", "go, 1", "repeat 1-task"),
        ("go, 1", "1, go", "skip 2-task"),
        ("1, go, 2", "2, go, 1", "repeat 1-task, and skip 3-task"),
        ("1, 2, go, 3, 4", "2, 1, go, 4, 3", ""),
        // Loops: the next round repeats a step in both versions, but the present one must not.
        ("1, go, 2, nop also=$no>1-task", "9, 1, go, 2, nop also=$no>1-task", ""),
        ("1, go, nop also=$no>1-task", "go, 1, nop also=$no>1-event", "repeat 1-task"),
        ("go, 1, nop also=$no>1-event", "1, go, nop also=$no>1-task", "skip 2-task"),
        ("1, go, nop also=$no>2-event", "1, go, nop also=$no>1-task", "repeat 1-task"),
        ("1, go, nop also=$no>1-task", "1, go, nop also=$no>2-event", ""),
        // Branches: only what this run has executed counts.
        ("nop also=$yes>3-event, 1, go", "go, 1", ""),
        ("nop also=$no>3-event, 1, go", "go, 1", "repeat 2-task"),
        ("nop also=$yes>3-event, 1, go", "9, nop also=$yes>4-event, 1, go", ""),
        ("nop also=$yes>3-event, 1, go", "1, go", "skip 2-task"),
    ];
    for (old, new, reason) in cases {
        let mut world = World::new(&version(old));
        world.work();
        let refusal = world.migrate(&version(new), &pairs(old, new)).err();
        let found = refusal.as_ref().map_or("", |text| text.split_once("would ").unwrap().1.trim_end_matches('.'));
        assert_eq!((found, world.version()), (reason, i32::from(reason.is_empty())), "{old} => {new}");
    }
}

/// 02/M-23: machine version 8 accepted them.
#[test]
fn old_logs_repeat_a_reordered_step() {
    let mut world = World::new(&version("1, go"));
    world.replica.machine_version = 8;
    world.work();
    world.migrate(&version("go, 1"), "1>2 2>1").unwrap();
    world.post("go");
    world.assert_completed(1, &[1, 1]);
}

/// 02/M-23: an entry that leads to another step of the plan is a jump, and steps without an entry are not compared.
#[test]
fn a_plan_can_jump() {
    for (pairs, executed) in [("1>1 2>1 3>3 4>4", &[1, 1][..]), ("1>1 2>4 3>3 4>4", &[1, 3]), ("2>4", &[1, 3])] {
        let mut world = World::new(&version("1, go, 2, 3"));
        world.work();
        world.migrate(&version("1, go, 2, 3"), pairs).unwrap();
        world.work();
        assert_eq!((world.version(), world.executed.as_slice()), (1, executed), "{pairs}");
    }
}

/// 02/M-17: a thread in a task, or in its retry, migrates when the task has ended, and executes the new step behind it.
#[test]
fn a_thread_migrates_after_its_task() {
    let (old, new) = ("task flaky retries=1, 2", "0, task flaky retries=1, 1, 2");
    let mut world = World::new(&version(old));
    world.work_once();
    world.migrate(&version(new), &pairs(old, new)).unwrap();
    assert_eq!(world.version(), 0);
    world.work();
    world.assert_completed(1, &[1, 2]);
}

/// 02/M-23: every step at which a thread may migrate later is checked at once.
#[test]
fn later_migrations_are_checked_in_advance() {
    let (old, new) = ("1, nop also=$yes>4-task, 2, 3", "3, 2");
    let mut world = World::new(&version(old));
    assert_eq!(
        world.migrate(&version(new), &pairs(old, new)),
        Err("From step 3-task on, it would skip 4-task.".to_owned())
    );
}

/// 02/M-17: a run that waits for a permit begins with the new version. A stopped one does so when it is resumed.
#[test]
fn a_run_that_has_not_begun_migrates_as_a_whole() {
    for is_stopped in [false, true] {
        let mut world = World::without_run(&version("go, 1"));
        let limit = Limit { name: "one".to_owned(), workflow: "w".to_owned(), running: Some(1), ..Default::default() };
        world.define(MetaKind::Limit, "one", &[], &limit);
        world.start("first");
        world.start("r");
        if is_stopped {
            world.stop();
        }
        world.migrate(&version("2, 1, go"), "1>3 2>2").unwrap();
        let expected = if is_stopped { (LhStatus::Halted, 0) } else { (LhStatus::Starting, 1) };
        assert_eq!((world.status(), world.version()), expected);
        world.run = "first".to_owned();
        world.post("go");
        world.run = "r".to_owned();
        world.resume();
        world.post("go");
        world.assert_completed(1, &[1, 2, 1]);
    }
}

/// 02/M-17: threads that wait for the limit of threads begin with the new version.
#[test]
fn queued_threads_migrate() {
    let list = vec!["0"; 70].join(",");
    let spec = |child: &str| {
        format!(": start_many child over=json:[{list}] -> wait list=@1-start_many -> exit | child : {child}")
    };
    let mut world = World::new(&spec("task echo in=int:1 -> exit"));
    world.restarts = false;
    let queued = world.wf_run().thread_run_queue.len();
    assert!(queued > 0);
    world
        .migrate(&spec("task echo in=int:0 -> task echo in=int:1 -> task echo in=int:2 -> exit"), "1>1 2>2 | child 1>2")
        .unwrap();
    world.work();
    world.executed.sort_unstable();
    world.assert_completed(1, &[vec![0; queued], vec![1; 70], vec![2; 70]].concat());
}

/// 02/M-23, with random versions and two migrations in a row: each step that all versions have is executed once.
#[test]
fn common_steps_are_executed_once() {
    let mut accepted = 0;
    for seed in 1..=300 {
        let mut numbers = NumberGenerator::new(seed);
        let mut steps: Vec<String> = ["1", "2", "go", "3", "4"].map(str::to_owned).into();
        let mut world = World::new(&version(&steps.join(", ")));
        world.restarts = seed % 4 == 0;
        for round in 1..=2 {
            (0..numbers.below(3)).for_each(|_| _ = world.work_once());
            let mut next = steps.clone();
            let moved = next.remove(numbers.below(5) as usize);
            next.insert(numbers.below(5) as usize, moved);
            next.insert(numbers.below(6) as usize, (10 * round).to_string());
            let (old, new) = (steps.join(", "), next.join(", "));
            if world.wf_run().workflow_migration_plan_id.is_none()
                && world.migrate(&version(&new), &pairs(&old, &new)).is_ok()
            {
                (steps, accepted) = (next, accepted + 1);
            }
        }
        world.post("go");
        let mut common: Vec<i64> = world.executed.iter().copied().filter(|step| *step < 10).collect();
        common.sort_unstable();
        assert_eq!((world.status(), common), (LhStatus::Completed, vec![1, 2, 3, 4]), "seed {seed}");
    }
    assert!(accepted > 200, "{accepted}");
}
