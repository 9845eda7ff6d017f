//! Tests the form of calls and their limits. `tests/durable/compiler` compares their results with CPython.

use lh_machine::{
    MachineVersion,
    pb::{self, VariableAssignment, VariableType, VariableValue},
    value::{Scope, StructDefs, VarSubError, mutation, resolve},
};

use super::world::*;

fn call<const N: usize>(name: &str, args: [VariableAssignment; N]) -> VariableAssignment {
    format(lit(bytes(name.as_bytes())), args)
}

/// A world with the number of an earlier machine version.
struct Earlier(World, u32);

impl StructDefs for Earlier {
    fn struct_def(&self, id: &pb::StructDefId) -> Option<&pb::StructDef> {
        self.0.struct_def(id)
    }
}

impl Scope for Earlier {
    fn variable(&self, name: &str) -> Result<&VariableValue, VarSubError> {
        self.0.variable(name)
    }
    fn node_output(&self, name: &str) -> Result<&VariableValue, VarSubError> {
        self.0.node_output(name)
    }
    fn machine_version(&self) -> MachineVersion {
        MachineVersion::from_number(self.1)
    }
}

/// 06/E-4706
#[test]
fn the_notes_of_a_signed_form_are_an_error_before_version_20() {
    let notes = call("ask_signed", [lit(text("notes"))]);
    assert_eq!(World::new().value(&notes), text("notes"));
    let error = resolve::resolve(&notes, &Earlier(World::new(), 19)).unwrap_err();
    assert_eq!(error.message, "the server has no function ask_signed with 1 arguments");
}

/// 06/E-6503
#[test]
fn the_notes_of_a_form_with_declared_values_are_an_error_before_version_22() {
    let notes = call("shows", [lit(text("notes"))]);
    assert_eq!(World::new().value(&notes), text("notes"));
    let error = resolve::resolve(&notes, &Earlier(World::new(), 21)).unwrap_err();
    assert_eq!(error.message, "the server has no function shows with 1 arguments");
}

/// 01/FUN-1
#[test]
fn a_call_is_a_malformed_format_before_version_9() {
    let remainder = call("mod", [lit(int(-7)), lit(int(3))]);
    assert_eq!(World::new().value(&remainder), int(2));
    let error = resolve::resolve(&remainder, &Earlier(World::new(), 8)).unwrap_err();
    assert_eq!(error.message, "the format must be a STR, not BYTES");
}

/// 01/FUN-1
#[test]
fn an_unknown_function_or_a_wrong_argument_is_an_error() {
    let world = World::new();
    assert_eq!(world.failure(&call("open", [])), "the server has no function open with 0 arguments");
    assert_eq!(world.failure(&call("dict", [lit(text("a"))])), "the server has no function dict with 1 arguments");
    assert_eq!(world.failure(&call("len", [lit(int(1))])), "expected a list but got INT");
    assert_eq!(world.failure(&call("getitem", [lit(arr("[1]")), lit(int(i64::MIN))])), "the index is out of range");
}

/// 01/FUN-2
#[test]
fn the_result_of_a_call_is_assigned_without_conversion() {
    let assign = |value| pb::VariableMutation {
        rhs_value: Some(pb::variable_mutation::RhsValue::RhsAssignment(value)),
        ..pb::VariableMutation::default()
    };
    let assigned = |value| mutation::mutate(&assign(value), None, &prim(VariableType::Int), &int(0), &World::new());
    assert_eq!(assigned(call("same", [lit(double(9.99))])), Ok(double(9.99)));
    assert_eq!(assigned(lit(double(9.99))), Ok(int(9)));
}

/// 01/FUN-3, 01/FUN-4
#[test]
fn an_overflow_is_an_error_only_where_it_is_evaluated() {
    let (world, overflow) = (World::new(), || call("add", [lit(int(i64::MAX)), lit(int(1))]));
    assert_eq!(world.failure(&overflow()), "the integer has more than 64 bits");
    assert_eq!(world.value(&call("ok", [overflow()])), boolean(false));
    assert_eq!(world.value(&call("if", [lit(arr("[]")), overflow(), lit(int(2))])), int(2));
}
