//! Tests the keys and priorities of limits, for all types of values.

use lh_machine::{
    admin::Limit,
    internal::QueueOrder,
    key::MetaKind,
    limits::{Priority, limit_key::LimitKey},
    pb::{self, LhStatus, VariableValue, variable_value::Value},
};
use prost::Message;

use super::{
    drain,
    shards::{Shards, run_id},
};
use crate::scripted::language::{self, literal};

const DAY_MS: i64 = 86_400_000;

fn of(value: Value) -> VariableValue {
    VariableValue { value: Some(value), type_notes: Vec::new() }
}

fn array(items: impl IntoIterator<Item = VariableValue>) -> VariableValue {
    of(Value::Array(pb::Array { items: items.into_iter().collect(), element_type: None }))
}

fn map(entries: &[(&str, &str)]) -> VariableValue {
    let entry = |(key, value): &(&str, &str)| pb::map::Entry { key: Some(literal(key)), value: Some(literal(value)) };
    of(Value::Map(pb::Map { entries: entries.iter().map(entry).collect(), map_type: None }))
}

fn structure(name: &str, version: i32, field: &str, masked: bool) -> VariableValue {
    let fields = [("a".to_owned(), pb::StructField { value: Some(literal(field)), masked })].into();
    let struct_def_id = Some(pb::StructDefId { name: name.to_owned(), version });
    of(Value::Struct(pb::Struct { struct_def_id, r#struct: Some(pb::InlineStruct { fields }) }))
}

/// Returns groups of equal values. Values of different groups differ.
fn groups() -> Vec<Vec<VariableValue>> {
    let time = |nanos| of(Value::UtcTimestamp(prost_types::Timestamp { seconds: 0, nanos }));
    let long = |end: &str| of(Value::Str("é".repeat(5000) + end));
    let mut groups = vec![
        vec![literal("int:1"), literal("double:1")],
        vec![literal("int:0"), literal("double:-0")],
        vec![literal(r#"json:{"a":1,"b":[2]}"#), literal(r#"json:{ "b": [2.0], "a": 1 }"#)],
        vec![map(&[("str:a", "int:1"), ("str:b", "int:2")]), map(&[("str:b", "int:2"), ("str:a", "int:1")])],
        vec![array([literal("int:1"), literal("int:2")]), literal("json:[1, 2]")],
        vec![structure("order", 0, "int:1", false), structure("order", 1, "int:1", true)],
    ];
    let texts = [
        "str:1",
        "str:",
        "str:null",
        "str:true",
        "bool:true",
        "str:[1,2]",
        "str:AQ==",
        "str:1970-01-01T00:00:00Z",
        "double:1.5",
        "double:NaN",
        "double:inf",
        "int:9007199254740993",
        "double:9007199254740992",
        "int:9223372036854775807",
        "double:9223372036854775808",
        "json:[]",
        "json:{}",
        "json:[2,1]",
        "json:[[1,2]]",
        "json:[null]",
        r#"json:["1",2]"#,
        r#"json:["1,2"]"#,
        r#"json:{"a":1}"#,
    ];
    let others = [
        map(&[("int:1", "int:2")]),
        map(&[("str:1", "int:2")]),
        structure("order", 0, "int:2", false),
        structure("refund", 0, "int:1", false),
        of(Value::Bytes(vec![1])),
        of(Value::WfRunId(run_id("1"))),
        time(0),
        time(1),
        long("a"),
        long("b"),
    ];
    groups.extend(texts.map(literal).into_iter().chain(others).map(|value| vec![value]));
    groups
}

/// 04/L-9: alone and as items of a list, masked or not.
#[test]
fn only_equal_values_have_the_same_key() {
    let values: Vec<_> =
        (0..).zip(groups()).flat_map(|(at, group)| group.into_iter().map(move |it| (at, it))).collect();
    let digest = |value: &VariableValue, is_masked| LimitKey::of(Some(value), is_masked).unwrap().digest;
    for (group, one) in &values {
        for (other_group, other) in &values {
            assert_eq!(digest(one, false) == digest(other, true), group == other_group, "{one:?}, {other:?}");
            let (one, other) = (array([one.clone()]), array([other.clone()]));
            assert_eq!(digest(&one, false) == digest(&other, false), group == other_group, "{one:?}, {other:?}");
        }
    }
}

/// 04/L-8
#[test]
fn labels_are_short_and_hide_masked_values() {
    let label = |value: VariableValue, is_masked| LimitKey::of(Some(&value), is_masked).unwrap().label;
    assert_eq!(label(literal("str:ann"), false), "ann");
    assert_eq!(label(literal("str:ann"), true), "*****");
    assert_eq!(label(map(&[("str:b", "int:2"), ("str:a", "int:1")]), false), r#"{"a":1,"b":2}"#);
    assert_eq!(label(array([structure("card", 0, "str:secret", true)]), false), r#"[card{"a":"*****"}]"#);
    assert!(label(literal("big:100000"), false).len() < 128);
}

/// 04/L-9: version 8 had one key for all of them.
#[test]
fn runs_without_a_value_share_nothing() {
    for (version, second) in [(8, LhStatus::Starting), (9, LhStatus::Running)] {
        let mut shards = Shards::new(2);
        shards.version = version;
        shards.put_run_limit("one", Limit { by: "customer".to_owned(), running: Some(1), ..Default::default() });
        for id in ["first", "second"] {
            shards.run_wf("order", id, []).unwrap();
            shards.settle();
        }
        assert_eq!([shards.status("first"), shards.status("second")], [Some(LhStatus::Running), Some(second)]);
    }
}

/// 04/L-2, L-9: a task without a value waits for one task of each customer only.
#[test]
fn tasks_without_a_value_have_turns_of_their_own() {
    let mut shards = Shards::new(1);
    shards.put_limit("fair", Limit { fair_by: "customer".to_owned(), ..Default::default() });
    ["a1", "a2"].into_iter().for_each(|id| shards.start(id, "a", 0));
    ["x", "y"].into_iter().for_each(|id| drop(shards.run_wf("order", id, []).unwrap()));
    assert_eq!(drain(&mut shards), ["a1", "x", "y", "a2"]);
}

/// Priorities, ascending. NaN counts as 0.
const SCORES: [&str; 13] =
    ["-inf", "-1e300", "-1e19", "-1.5", "-0.9", "-0.1", "NaN", "0.1", "0.9", "1", "1e19", "1e300", "inf"];

/// 04/L-2: in a queue and in a pool, across a restart. Version 8 truncated them.
#[test]
fn priorities_keep_their_fractions() {
    let order = |version, running| {
        let mut shards = Shards::new(1);
        shards.version = version;
        let wf_spec = language::wf_spec("order", "score:DOUBLE", "task charge in=str:a in=int:0 -> exit");
        shards.define(MetaKind::WfSpec, "order", &[0, 1], Some(wf_spec.encode_to_vec()));
        shards.put_run_limit("score", Limit { priority_by: "score".to_owned(), ..Default::default() });
        shards.put_limit("all", Limit { running, ..Default::default() });
        for (at, score) in SCORES.iter().enumerate() {
            shards.run_wf("order", &at.to_string(), [("score", literal(&format!("double:{score}")))]).unwrap();
        }
        shards.deliver_all();
        shards.restart(0);
        drain(&mut shards).iter().map(|id| id.parse().unwrap()).collect::<Vec<usize>>()
    };
    assert_eq!(order(9, None), Vec::from_iter((0..SCORES.len()).rev()));
    assert_eq!(order(9, Some(100)), order(9, None));
    assert_eq!(order(8, None), [10, 11, 12, 9, 4, 5, 6, 7, 8, 3, 0, 1, 2]);
}

/// 04/L-2: shards compare their queues by a time, in which a higher priority outweighs a long wait.
#[test]
fn higher_priorities_precede_those_of_other_shards() {
    let ascending =
        [(i64::MIN, f64::NEG_INFINITY), (-5_000_000, 0.0), (0, -0.1), (0, 0.0), (0, 0.1), (0, 0.9), (1, 0.0)];
    let large = [(1 << 20, 0.0), (3_000_000, 0.0), (3_000_001, 0.0), (i64::MAX, 0.0), (i64::MAX, f64::INFINITY)];
    let order = |(priority, priority_rest)| QueueOrder { priority, priority_rest, ..Default::default() };
    let times: Vec<i64> = ascending.into_iter().chain(large).map(|it| Priority::advantage_ms(&order(it))).collect();
    assert!(times.windows(2).all(|pair| pair[0] + DAY_MS < pair[1]), "{times:?}");
}

fn polite() -> Limit {
    let (name, task, by) = ("polite".to_owned(), "charge".to_owned(), "customer".to_owned());
    Limit { name, task, by, starts: 2, period_ms: 30 * DAY_MS, ..Default::default() }
}

fn delete(shards: &mut Shards, id: &str) {
    let delete = pb::DeleteWfRunRequest { id: Some(run_id(id)) };
    shards.command(shards.shard_of(id), lh_machine::internal::command::Kind::DeleteWfRun(delete));
    shards.settle();
}

/// 04/L-9: whether its run had ended, was running or waited; the starts still count.
#[test]
fn no_store_keeps_the_value_or_the_id_of_a_deleted_run() {
    let mut shards = Shards::new(1);
    shards.store_limit(&Limit { fair_by: "customer".to_owned(), ..polite() });
    let ids = ["gone-1", "gone-2", "gone-3"];
    ids.into_iter().for_each(|id| shards.start(id, "gone@example.com", 0));
    shards.settle();
    let (ended, _running) = (shards.claim(0, false).unwrap(), shards.claim(0, false).unwrap());
    shards.report(&ended);
    shards.settle();
    assert_eq!(shards.uses("polite"), [("gone@example.com".to_owned(), [1, 2, 1])]);
    assert!(shards.stores_contain("gone"));
    ids.into_iter().for_each(|id| delete(&mut shards, id));
    assert!(!shards.stores_contain("gone"));
    assert_eq!(shards.uses("polite"), [("(not kept)".to_owned(), [1, 2, 0])]);
    shards.start("again", "gone@example.com", 0);
    shards.settle();
    assert!(shards.claim(0, false).is_none());
    shards.now_ms += 30 * DAY_MS;
    shards.settle();
    assert!(shards.claim(0, false).is_some());
}

/// 04/L-9, L-10: work and starts of version 8 count under the new keys, the old pools disappear, and all permits return.
#[test]
fn an_upgrade_keeps_permits_and_starts() {
    let long = "gone".repeat(100);
    for (customer, declared) in [("gone", "customer:STR"), ("gone", "customer:STR*"), (&long, "customer:STR")] {
        let mut shards = Shards::new(1);
        shards.version = 8;
        let task_def = language::task_def(&["charge", declared, "urgency:INT"]);
        shards.define(MetaKind::TaskDef, "charge", &[], Some(task_def.encode_to_vec()));
        let limit = Limit { running: Some(1), ..polite() };
        shards.store_limit(&limit);
        let ids = ["first", "second", "third"];
        ids.into_iter().for_each(|id| shards.start(id, customer, 0));
        shards.settle();
        let first = shards.claim(0, false).unwrap();
        shards.report(&first);
        shards.settle();
        let second = shards.claim(0, false).unwrap();
        shards.settle();
        shards.version = 9;
        shards.restart(0);
        shards.count_limit(&limit);
        assert_eq!(Vec::from_iter(shards.uses("polite").into_iter().map(|it| it.1)), [[1, 2, 1]]);
        shards.report(&second);
        shards.settle();
        assert!(shards.claim(0, false).is_none(), "two have started in the period");
        ids.into_iter().for_each(|id| delete(&mut shards, id));
        assert!(!shards.stores_contain("gone"));
        shards.now_ms += 30 * DAY_MS;
        shards.settle();
        assert_eq!(shards.stored_permits(), 0);
    }
}
