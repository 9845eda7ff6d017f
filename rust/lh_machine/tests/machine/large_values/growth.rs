//! Tests that a value which changes step by step takes space for its changes only, and stays cheap to read (01/E-2050).

use std::collections::BTreeMap;

use lh_machine::{
    Read, internal,
    internal::command::Kind,
    key,
    pb::{self, variable_value::Value},
    run::{
        NodeRunRef,
        encoding::{large_values::value_keys, record},
    },
};
use prost::Message;

use super::{World, id};
use crate::properties::{moves::move_with_records_of, random::Random, replica::difference_of_versions};

/// The last machine version in which only equal values are stored once.
const BEFORE_COMMON_DATA: u32 = 17;

/// A loop in which a task gets the variable `copy` and returns its next version.
const LOOP: &str = "task copy in=$copy set=copy:@1-task -> loop";

fn words(random: &mut Random, bytes: usize) -> String {
    (0..bytes).map(|_| char::from(b'a' + random.below(26) as u8)).collect()
}

fn to_value(text: &str) -> pb::VariableValue {
    pb::VariableValue { value: Some(Value::Str(text.to_owned())), ..Default::default() }
}

/// Returns the versions of a text, of which each is the result of `change`.
fn versions(steps: usize, first_bytes: usize, change: impl Fn(&mut String, &mut Random)) -> Vec<String> {
    let mut random = Random::new(1);
    let mut text = words(&mut random, first_bytes);
    let next = |_| {
        change(&mut text, &mut random);
        text.clone()
    };
    (0..steps).map(next).collect()
}

fn appended(steps: usize, item_bytes: usize) -> Vec<String> {
    versions(steps, 0, |text, random| text.push_str(&words(random, item_bytes)))
}

impl World {
    /// Starts a run of [`LOOP`], whose tasks return these versions.
    fn with_versions(versions: &[String], machine_version: Option<u32>, between: impl Fn(&mut World)) -> Self {
        let mut world = World::start(LOOP, machine_version);
        world.pass(None, versions, between);
        world.flush();
        world
    }

    fn pass(&mut self, mut before: Option<pb::VariableValue>, versions: &[String], between: impl Fn(&mut World)) {
        for version in versions {
            let inputs = self.complete("copy", Some(to_value(version)));
            assert!(before.is_none() || inputs[0].value == before);
            before = Some(to_value(version));
            between(self);
        }
    }

    fn tree(&self) -> impl Iterator<Item = (&Vec<u8>, &Vec<u8>)> {
        self.replica.store.iter().filter(|(key, _)| key[0] == key::TABLE_TREE)
    }

    /// Returns the size of the run's records, without the input that every run of these tests has.
    fn stored_bytes(&self) -> usize {
        self.tree().map(|(_, value)| value.len()).sum::<usize>() - super::BYTES
    }

    fn stored_run(&self) -> internal::RunRecord {
        let (_, whole) = self.replica.read(vec![key::run(super::TENANT, &id())]).pop_first().unwrap();
        record::decode(&whole.unwrap()).unwrap()
    }

    fn output(&self, position: i32) -> Option<pb::VariableValue> {
        let node_run_id = pb::NodeRunId { wf_run_id: Some(id()), thread_run_number: 0, position };
        let node_run = pb::NodeRun::decode(&*self.response(&Read::NodeRun(node_run_id))).unwrap();
        let Some(pb::node_run::NodeType::Task(task)) = node_run.node_type else { panic!("{node_run:?}") };
        let mut task_run = pb::TaskRun::decode(&*self.response(&Read::TaskRun(task.task_run_id?))).unwrap();
        match task_run.attempts.pop()?.result? {
            pb::task_attempt::Result::Output(output) => Some(output),
            other => panic!("{other:?}"),
        }
    }

    /// Checks that every version is in the store, and that the records of a NodeRun are few and not much larger than
    /// its values: its input, which is also the overwritten value, and its output.
    fn check_reads(&mut self, versions: &[String]) {
        assert_eq!(self.replica.problems(), Vec::<String>::new(), "I18");
        for (index, version) in versions.iter().enumerate() {
            let position = 2 * index as i32 + 1;
            assert!(self.output(position) == Some(to_value(version)), "version {index}");
            let node_key = key::node(super::TENANT, &id(), NodeRunRef::new(0, position));
            let Some(stored) = self.replica.store.get(&node_key) else { continue };
            let needed = value_keys(&node_key, stored);
            let value_bytes = version.len() + index.checked_sub(1).map_or(0, |before| versions[before].len());
            let read_bytes: usize = needed.iter().map(|key| self.replica.store[key].len()).sum();
            assert!(read_bytes <= 3 * value_bytes + 100, "version {index}: {read_bytes} for {value_bytes}");
            assert!(needed.len() <= 16 + value_bytes / 8_192, "version {index}: {} records", needed.len());
        }
    }
}

/// Whole copies would take 40 times its size. It does not matter how often the run is flushed or leaves the memory.
#[test]
fn a_growing_value_takes_a_few_times_its_final_size() {
    let versions = appended(80, 3_000);
    let habits: [fn(&mut World); 3] = [|_| {}, World::flush_all, World::evict];
    for between in habits {
        let mut world = World::with_versions(&versions, None, between);
        assert!(world.stored_bytes() < 4 * 80 * 3_000, "{}", world.stored_bytes());
        world.check_reads(&versions);
    }
}

/// Each case has 60 versions of about 70 KB, and is compared with the space that a step may take.
#[test]
fn changes_in_any_place_take_little_space() {
    type Change = fn(&mut String, &mut Random);
    let changes: [(&str, Change, usize); 7] = [
        ("small items at the end", |text, random| text.push_str(&words(random, 20)), 3_000),
        ("equal items", |text, _| text.push_str(&"the same. ".repeat(50)), 6_000),
        ("items at the beginning", |text, random| text.insert_str(0, &words(random, 500)), 6_000),
        ("items anywhere", |text, random| text.insert_str(random.below(text.len()), &words(random, 100)), 16_000),
        ("a window", |text, random| *text = text[2_000..].to_owned() + &words(random, 2_000), 12_000),
        ("a queue that drains", |text, _| *text = text[600..].to_owned(), 6_000),
        (
            "a counter before two lists",
            |text, random| {
                text.replace_range(20..30, &words(random, 10));
                text.insert_str(text.len() / 2, &words(random, 500));
                text.push_str(&words(random, 500));
            },
            12_000,
        ),
    ];
    for (name, change, step_bytes_max) in changes {
        let versions = versions(60, 70_000, change);
        let mut world = World::with_versions(&versions, None, World::flush_all);
        let step_bytes = (world.stored_bytes() - 70_000) / versions.len();
        println!("{name}: {step_bytes}");
        assert!(step_bytes <= step_bytes_max, "{name}: {step_bytes}");
        world.check_reads(&versions);
    }
}

/// A Variable has a list as JSON, and a task gets it as a typed array, or only its end. These values have some equal chunks,
/// and each must keep finding its own copy of them.
#[test]
fn two_forms_of_a_list_do_not_disturb_each_other() {
    type Form = fn(&[String]) -> String;
    let typed: Form = |items| items.join("--");
    let end: Form = |items| items[items.len().saturating_sub(8)..].join(",");
    for (form, item_bytes) in [(typed, 1_000), (typed, 4_000), (end, 4_000)] {
        let mut random = Random::new(1);
        let items: Vec<String> = (0..200_000 / item_bytes).map(|_| words(&mut random, item_bytes)).collect();
        let lists = (items.len() / 2..=items.len()).map(|length| &items[..length]);
        let versions: Vec<String> = lists.flat_map(|list| [list.join(","), form(list)]).collect();
        let world = World::with_versions(&versions, None, World::flush_all);
        println!("two forms of items of {item_bytes}: {}", world.stored_bytes());
        assert!(world.stored_bytes() < 2 * 4 * 200_000, "items of {item_bytes}: {}", world.stored_bytes());
    }
}

/// A list of short items has many versions before it is large.
#[test]
fn a_long_run_shares_data_of_values_that_are_not_large_yet() {
    let versions = appended(260, 100);
    let mut world = World::with_versions(&versions, None, World::flush_all);
    let copies: usize = versions.iter().map(|version| 3 * version.len()).sum();
    assert!(world.stored_bytes() < copies / 6, "{} of {copies}", world.stored_bytes());
    world.check_reads(&versions);
}

/// Values without anything in common are one record each, and the run remembers only the latest.
#[test]
fn unrelated_values_do_not_fill_the_record_of_their_run() {
    let versions = versions(30, 0, |text, random| *text = words(random, 40_000));
    let mut world = World::with_versions(&versions, None, World::flush_all);
    let run_bytes = |world: &World| world.replica.store[&key::run(super::TENANT, &id())].len();
    assert!(world.stored_bytes() < 30 * 42_000, "{}", world.stored_bytes());
    assert!(run_bytes(&world) < 32_000, "{}", run_bytes(&world));
    assert!(world.stored_run().large_values.unwrap().chunks.is_some());
    world.apply(Kind::CancelWfRun(internal::CancelWfRun { wf_run_id: Some(id()), ..Default::default() }));
    world.flush();
    assert_eq!(world.stored_run().large_values.unwrap().chunks, None, "a run that has ended remembers none");
    world.check_reads(&versions);
}

/// Older servers of a cluster can read every record until the last of them is upgraded, and the run continues then.
#[test]
fn values_borrow_data_after_an_upgrade() {
    let versions = appended(20, 20_000);
    let old = World::with_versions(&versions, Some(BEFORE_COMMON_DATA), World::flush_all);
    assert!(old.tree().all(|(_, value)| value[0] <= 5));
    let upgrade_at = versions.len() / 4;
    let steps = std::cell::Cell::new(0);
    let mut upgraded = World::with_versions(&versions, Some(BEFORE_COMMON_DATA), |world| {
        world.evict();
        if steps.replace(steps.get() + 1) == upgrade_at {
            world.replica.machine_version = BEFORE_COMMON_DATA + 1;
        }
    });
    assert!(upgraded.stored_bytes() < old.stored_bytes() / 3, "{} {}", upgraded.stored_bytes(), old.stored_bytes());
    // The applied record has the version.
    assert_eq!(difference_of_versions(&upgraded.replica, &old.replica), ["S"]);
    upgraded.check_reads(&versions);
}

/// 03/E-943: a deletion leaves nothing. Neither does a move, after which the new shard continues to borrow.
#[test]
fn a_run_takes_its_slices_with_it() {
    let versions = appended(12, 20_000);
    let mut world = World::start(LOOP, None);
    world.pass(None, &versions[..10], World::flush_all);
    let store = world.replica.store.clone();
    world.replica = move_with_records_of(&store, &mut world.replica, world.sequence, world.now_ms);
    let before = world.stored_bytes();
    world.pass(Some(to_value(&versions[9])), &versions[10..], World::evict);
    assert!(world.stored_bytes() - before < 2 * 30_000, "{}", world.stored_bytes() - before);
    world.check_reads(&versions);
    world.apply(Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: Some(id()) }));
    world.flush();
    assert_eq!(world.tree().count(), 0);
}

/// An event that expires lends nothing to a similar value, which would keep the event's own data in the store.
#[test]
fn data_of_a_deleted_value_does_not_stay_for_a_similar_one() {
    let form = words(&mut Random::new(1), 100_000);
    let mut world = World::start(LOOP, None);
    let due_ms = world.post("of-ann", to_value(&format!("{form} Ann"))).timers[0].due_ms;
    world.flush();
    world.pass(None, &[format!("{form} Bob")], World::flush_all);
    let has_ann = |store: &BTreeMap<Vec<u8>, Vec<u8>>| store.values().any(|value| value.ends_with(b" Ann"));
    assert!(has_ann(&world.replica.store));
    world.now_ms = due_ms;
    world.apply(Kind::FireTimer(internal::FireTimer { wf_run_id: Some(id()), due_ms, ..Default::default() }));
    world.flush();
    assert!(!has_ann(&world.replica.store));
    world.check_reads(&[format!("{form} Bob")]);
}

/// A verification of the store reports the records that have borrowed from a lost or shortened one.
#[test]
fn verification_finds_lost_slices() {
    type Damage = fn(&mut BTreeMap<Vec<u8>, Vec<u8>>, &Vec<u8>);
    let damages: [Damage; 2] =
        [|store, key| drop(store.remove(key)), |store, key| store.get_mut(key).unwrap().truncate(100)];
    for damage in damages {
        let mut world = World::with_versions(&appended(4, 40_000), None, World::flush_all);
        let last_node = world.tree().filter(|(key, _)| key::is_node(key)).last().unwrap();
        let borrowed = value_keys(last_node.0, last_node.1).remove(0);
        damage(&mut world.replica.store, &borrowed);
        let problems = world.replica.problems();
        assert!(problems.iter().any(|it| it.contains("a large value of the record is missing")), "{problems:?}");
    }
}
