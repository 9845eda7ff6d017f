//! Tests how the server carries and masks type notes (03/E-2200, E-2205).

use super::world::*;
use lh_machine::{
    MachineVersion,
    pb::VariableValue,
    value::{ingress, mask, type_notes},
};

fn noted(value: VariableValue, notes: &str) -> VariableValue {
    VariableValue { type_notes: notes.into(), ..value }
}

/// Proves 03/E-2200.
#[test]
fn notes_outlast_the_conversion_of_their_value() {
    let notes = r#"r{"in":{"0":{"as":"fraction"}}}"#;
    let canonical = ingress::accept(&prim(P::JsonArr), noted(arr("[ 1 ]"), notes), &World::new());
    assert_eq!(canonical.unwrap(), noted(arr("[1]"), notes));
    assert_eq!(ingress::accept_untyped(noted(NULL, notes), &World::new()).unwrap(), NULL);
}

/// Proves 03/E-2200: a member of an earlier release does not know the field, and all members must reach the same state.
#[test]
fn notes_are_dropped_before_version_18() {
    type_notes::select_version(MachineVersion::from_number(17));
    let given = noted(text("2030-01-01"), r#"r{"as":"date"}"#);
    let is_required = type_notes::are_required(&given);
    let accepted = ingress::accept(&prim(P::Str), given, &World::new());
    type_notes::select_version(MachineVersion::CURRENT);
    assert_eq!(accepted.unwrap(), text("2030-01-01"));
    assert!(!is_required);
}

/// Proves 03/E-2205.
#[test]
fn a_secret_in_notes_is_masked() {
    let value = noted(obj(r#"{"key":"**********"}"#), r#"s{"in":{"key":{"secret":"hunter2-hunter2"}}}"#);
    assert!(mask::has_masked_fields(&value));

    let mut secrets = mask::Secrets::default();
    secrets.add(&value, false);
    let mut message = "The key hunter2-hunter2 was refused".to_owned();
    secrets.mask_in(&mut message);
    assert_eq!(message, "The key ***** was refused");

    let mut shown = value;
    mask::apply(&mut shown, false);
    assert_eq!(shown, obj(r#"{"key":"**********"}"#));
}

/// Proves 03/E-2205.
#[test]
fn the_notes_beside_a_secret_stay() {
    let shown = |notes: &str| {
        let mut value = noted(obj(r#"{"key":"**********","state":"1.5"}"#), notes);
        mask::apply(&mut value, false);
        String::from_utf8(value.type_notes).unwrap()
    };
    let key = r#"{"type":"pydantic.SecretStr","secret":["hunter2"]}"#;
    assert_eq!(
        shown(&format!(r#"s{{"parts":{{"key":{key},"state":"decimal"}}}}"#)),
        r#"o{"parts":{"state":"decimal"}}"#
    );
    assert_eq!(shown(&format!(r#"s{{"attributes":{{"a":["*",{key}]}}}}"#)), r#"o{"attributes":{"a":["*",null]}}"#);
    assert_eq!(shown(r#"s{"own":{"a":[1],"b":[2]},"public":["b"]}"#), r#"o{"own":{"b":[2]}}"#);
    assert_eq!(shown(r#"s{"rows":[{"pin":1}],"later":"hunter2","unset":["a"]}"#), r#"o{"unset":["a"]}"#);
    assert_eq!(shown("s{\"with\":[{\"pin\":1}],\"attributes\":{\"pin\":[1]}}\n{\"masked\":[[\"pin\"]]}"), "");
}

/// Proves 03/E-2205.
#[test]
fn a_masked_value_is_shown_without_its_notes() {
    let mut shown = noted(text("2030-01-01T00:00:00Z"), r#"r{"zone":"Europe/Berlin"}"#);
    mask::apply(&mut shown, true);
    assert_eq!(shown, mask::mask_value());
}
