//! Tests that results follow the pairs of the plan (02/M-20, M-22, M-24).

use lh_machine::{
    Read,
    internal::{RerunWfRun, SetVariable, command::Kind},
    key::MetaKind,
    pb::{self, LhStatus},
    value::mask::mask_value,
};

use super::world::World;
use crate::scripted::language;

const OLD: &str = ": task echo in=int:3 -> task echo in=int:9000 -> event go -> task echo in=@1-task -> exit";
const NEW: &str =
    ": task other in=int:0 -> task echo in=int:3 -> task echo in=int:9000 -> event go -> task echo in=@2-task -> exit";
const SHIFTED: &str = "1>2 2>3 3>4 4>5";

fn waiting(spec: &str) -> World {
    let mut world = World::new(spec);
    world.work();
    world
}

/// 02/M-20. Machine version 8 found results by name.
#[test]
fn a_result_belongs_to_the_paired_step() {
    for (machine_version, billed) in [(9, 3), (8, 9000)] {
        let mut world = waiting(OLD);
        world.replica.machine_version = machine_version;
        world.migrate(NEW, SHIFTED).unwrap();
        world.post("go");
        world.assert_completed(1, &[3, 9000, billed]);
    }
}

/// 02/M-20: also a result that the version in between did not use, and one whose NodeRun has left the run's record.
#[test]
fn results_pass_through_two_migrations() {
    let steps = "task echo in=int:3 -> task echo in=int:9000 -> task below in=$n add=n:int:1 -> nop also=@_-task>_-task \
                 -> event go";
    let version = |before: &str, first: usize, used: usize| {
        let steps = steps.replace('_', &(first + 2).to_string());
        format!("n:INT=int:-60 : {before}{steps} -> task echo in=@{used}-task -> exit")
    };
    let mut world = waiting(&version("", 1, 2));
    assert!(world.nodes().len() > 100);
    world.migrate(&version("nop -> ", 2, 3), "1>2 2>3 3>4 5>6 6>7").unwrap();
    world.migrate(&version("nop -> nop -> ", 3, 3), "2>3 3>4 4>5 6>7 7>8").unwrap();
    world.post("go");
    world.assert_completed(2, &[3, 9000, 3]);
}

/// 02/M-24: the step is new, or was never executed by this run, or lies before the NodeRuns that a migration reads.
#[test]
fn a_run_that_lacks_a_result_is_refused() {
    let mut world = waiting(OLD);
    let lacks = |step: &str, at: &str| Err(format!("From step {at} on, it would lack the result of {step}."));
    let needs_new = NEW.replace("in=@2-task", "in=@1-task");
    assert_eq!(world.migrate(&needs_new, SHIFTED), lacks("1-task", "3-event"));
    world.migrate(NEW, SHIFTED).unwrap();
    assert_eq!(world.migrate(&needs_new, "1>1 2>2 3>3 4>4 5>5"), lacks("1-task", "4-event"));

    let mut world = World::new(
        "n:INT=int:-600 : task echo in=int:3 -> task below in=$n add=n:int:1 -> nop also=@2-task>2-task -> event go -> exit",
    );
    world.restarts = false;
    world.work();
    let new = ": task echo in=int:3 -> event go -> task echo in=@1-task -> exit";
    assert_eq!(world.migrate(new, "1>1 4>2"), lacks("1-task", "4-event"));
    let repeats = Err("From step 4-event on, it would repeat 1-task.".to_owned());
    assert_eq!(world.migrate(": event go -> task echo in=int:3 -> exit", "1>2 4>1"), repeats);
}

/// 02/M-24: the new version sets a new variable behind the run, and reads it later.
#[test]
fn a_run_that_lacks_the_value_of_a_variable_is_refused() {
    let mut world = waiting(": task echo in=int:3 -> event go -> exit");
    let new = "x:INT : task echo in=int:3 set=x:@1-task -> event go -> task echo in=$x -> exit";
    assert_eq!(world.migrate(new, "1>1 2>2"), Err("From step 2-event on, it would lack a value for x.".to_owned()));
    world.migrate(&new.replace("x:INT", "x:INT=int:5"), "1>1 2>2").unwrap();
    let sets_again = "y:INT : task echo in=int:3 set=y:@1-task -> event go set=y:int:7 -> task echo in=$y -> exit";
    world.migrate(sets_again, "1>1 2>2 3>3").unwrap();
    world.post("go");
    world.assert_completed(3, &[3, 7]);
}

/// 02/M-20, 01/MSK-4: the mask of a result follows it, and a variable gets the mask of the new version.
#[test]
fn masks_pass_through_a_migration() {
    let mut world = World::without_run("pin:INT=int:1 : task other in=int:3 -> event go -> exit");
    world.define(MetaKind::TaskDef, "other", &[], &language::task_def(&["other", "n:INT", "returns=INT*"]));
    world.start("r");
    world.work();
    let new = "pin:INT*=int:1 copy:INT : nop -> task other in=int:3 -> event go set=copy:@2-task -> exit";
    world.migrate(new, "1>2 2>3").unwrap();
    world.post("go");
    let request = pb::ListVariablesRequest { wf_run_id: world.id(), ..Default::default() };
    let variables: pb::VariableList = world.read(&Read::Variables(request));
    assert_eq!(variables.results.iter().map(|variable| variable.masked).collect::<Vec<_>>(), [true, true]);
}

/// 02/M-20: a plan needs no entries for steps that have not changed, but an equal name is not enough.
#[test]
fn an_unchanged_step_keeps_its_result_without_an_entry() {
    let mut world = waiting(OLD);
    assert!(world.migrate(NEW, "3>4").unwrap_err().ends_with("lack the result of 2-task."));
    world.migrate(&OLD.replace("in=@1-task", "in=@2-task"), "3>3").unwrap();
    world.post("go");
    world.assert_completed(2, &[3, 9000, 9000]);
}

/// 02/M-20: the SDKs keep the number of a thread in a variable that is named after the node.
#[test]
fn threads_are_awaited_and_migrated_by_their_pairs() {
    let old = "1-start:INT 2-start:INT : start slow set=1-start:@1-start -> start quick set=2-start:@2-start -> wait \
               $1-start -> task echo in=int:7 -> exit";
    let new = "2-start:INT 3-start:INT : nop -> start slow set=2-start:@2-start -> start quick set=3-start:@3-start -> \
               wait $2-start -> task echo in=int:7 -> exit";
    let mut world = waiting(&format!("{old} | quick : exit | slow {OLD}"));
    world.migrate(&format!("{new} | quick : exit | slow {NEW}"), &format!("{SHIFTED} | slow {SHIFTED}")).unwrap();
    world.work();
    assert_eq!(world.executed, [3, 9000]);
    world.post("go");
    world.assert_completed(1, &[3, 9000, 3, 7]);
}

/// 02/M-22: a thread that has not migrated has the handlers and variables of its own version.
#[test]
fn a_thread_starts_threads_of_its_own_version() {
    let old = "gone:INT=int:0 : start child -> event go -> exit | child : task flaky on=any>handler -> exit | handler : \
               task echo in=int:1 set=gone:int:1 -> exit";
    let mut world = World::new(old);
    world.migrate(": start child -> event go -> exit | child : exit", "1>1 2>2").unwrap();
    world.post("go");
    world.assert_completed(1, &[1]);
}

/// 02/M-20, 03/E-755, E-756: a rescue and a rerun have the results from before the migration.
#[test]
fn a_migrated_run_is_rescued_and_runs_again() {
    let mut world = waiting(OLD);
    world.migrate(&NEW.replace("event go", "event go -> task flaky"), "1>2 2>3 3>4 4>6").unwrap();
    world.post("go");
    assert_eq!(world.status(), LhStatus::Error);
    world.accept(Kind::RescueThreadRun(pb::RescueThreadRunRequest { wf_run_id: world.id(), ..Default::default() }));
    world.work();
    world.assert_completed(1, &[3, 9000, 3]);
    let wf_run_id = world.id();
    let rerun = |position| {
        Kind::RerunWfRun(RerunWfRun {
            wf_run_id: wf_run_id.clone(),
            id: "again".to_owned(),
            position,
            ..Default::default()
        })
    };
    let refusal = world.apply(rerun(2)).reply.unwrap().unwrap_err().to_string();
    assert!(refusal.ends_with("It has moved to another version of its workflow since then."), "{refusal}");
    world.accept(rerun(4));
    world.run = "again".to_owned();
    world.work();
    world.assert_completed(1, &[3, 9000, 3, 3]);
}

/// 02/M-24: a task would get NULL for an input that every run of the new version has.
#[test]
fn a_run_that_lacks_a_required_input_is_refused() {
    let mut world = waiting(": event go -> exit");
    let refusal = world.migrate("x:INT! : event go -> task echo in=$x -> exit", "1>1");
    assert_eq!(refusal, Err("From step 1-event on, it would lack a value for x.".to_owned()));
    world.migrate("x:INT! : task echo in=$x -> event go -> exit", "1>2").unwrap();
}

/// 02/M-24: an INT can stay in a DOUBLE, and NULL in any variable.
#[test]
fn a_run_with_a_value_of_another_type_is_refused() {
    for (old, new, is_refused) in [
        ("x:STR=str:five", "x:INT", true),
        ("x:INT=int:5", "x:STR", true),
        ("x:INT=int:5", "x:BOOL", true),
        ("x:INT=int:5", "x:DOUBLE", false),
        ("x:INT=int:5", "x:INT*", false),
        ("x:STR", "x:INT", false),
    ] {
        let mut world = waiting(&format!("{old} : event go -> exit"));
        let refusal = world.migrate(&format!("{new} : event go -> exit"), "1>1").err();
        let expected = is_refused.then_some("From step 1-event on, it would have a value of the old type in x.");
        assert_eq!(refusal.as_deref(), expected, "{old} to {new}");
    }
}

/// 01/MSK-6. Machine version 8 stored the mask.
#[test]
fn the_mask_does_not_replace_a_masked_value() {
    for (machine_version, name, is_refused) in [(9, "card", true), (9, "stars", false), (8, "card", false)] {
        let mut world = waiting("card:STR*=str:4111 stars:STR : event go -> exit");
        world.replica.machine_version = machine_version;
        let (wf_run_id, value) = (world.id(), Some(mask_value()));
        let request = SetVariable { wf_run_id, name: name.to_owned(), value, ..Default::default() };
        assert_eq!(world.apply(Kind::SetVariable(request)).reply.unwrap().is_err(), is_refused);
    }
}

/// 02/M-24: the step at which the run moves has its inputs already, but needs them again in the next round.
#[test]
fn a_result_for_the_next_round_is_required() {
    let mut world = World::new("n:INT=int:-2 : task below in=$n add=n:int:1 -> nop also=@1-task>1-task -> exit");
    let new = "n:INT : task echo in=int:1 -> task below in=@1-task add=n:int:1 -> nop also=@2-task>2-task -> exit";
    assert_eq!(world.migrate(new, "1>2"), Err("From step 1-task on, it would lack the result of 1-task.".to_owned()));
}
