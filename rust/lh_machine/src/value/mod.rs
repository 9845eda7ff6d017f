//! Evaluates values: types, casts, paths, expressions, formats, comparators, mutations, structs (spec chapter 01).
//!
//! Every function of this module is a pure function of protobuf messages and a [`Scope`].
//!
//! ```text
//!   client's value ──► ingress (pin, validate, canonical JSON) ──► stored value
//!   assignment ──► resolve (source ──► path ──► cast) ──► value
//!                     ├─ builder, format, functions, compute, compare json · json_path · lh_path
//!   edge ──► condition ──► mutation (resolve ──► compute ──► convert) ──► new value of a variable
//!   stored value ──► mask ──► client's response
//!   definitions ──► types, operators (the one table of casts and operations, shared with `check/`)
//! ```

mod bounds;
mod builder;
mod canonical_scan;
mod canonical_texts;
mod collection;
pub mod compare;
mod compute;
pub mod condition;
pub mod convert;
mod decimal;
mod format;
pub mod functions;
pub mod ingress;
pub mod json;
pub mod json_conversion;
mod json_path;
mod lh_path;
pub mod mask;
pub mod mutation;
pub mod operators;
pub mod resolve;
mod text;
pub mod truncate;
pub mod type_notes;
pub mod types;

pub use bounds::{
    MESSAGE_BYTES_MAX, VALUE_BYTES_MAX, VALUE_MESSAGES_MAX, bytes_max, check_bytes, check_named, select_limit,
};

use crate::{MachineVersion, pb};

/// A run-time error of a value. It becomes a `Failure` of the NodeRun (01 section 11).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VarSubError {
    /// Description of the problem, for people.
    pub message: String,
}

impl VarSubError {
    /// Creates an error with this message.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into() }
    }

    /// Adds the position of the error inside an enclosing value: `<position>: <message>`.
    pub fn at(self, position: impl std::fmt::Display) -> Self {
        Self { message: format!("{position}: {}", self.message) }
    }
}

impl std::fmt::Display for VarSubError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.message)
    }
}

/// Looks up StructDefs by exact version.
pub trait StructDefs {
    /// Returns the StructDef with this name and exact version.
    fn struct_def(&self, id: &pb::StructDefId) -> Option<&pb::StructDef>;
    /// Returns whether JSON is converted to Arrays, Maps and Structs, and back (CST-7). Values of clients
    /// are only converted by a schema.
    fn converts_json(&self) -> bool {
        false
    }
}

/// Data that an assignment can refer to while a run evaluates it.
pub trait Scope: StructDefs {
    /// Returns the variable (ASG-1), or an error if the name is out of scope. An unset oneof is NULL.
    fn variable(&self, name: &str) -> Result<&pb::VariableValue, VarSubError>;
    /// Returns the latest output of the node in the same ThreadRun (ASG-3), or an error.
    fn node_output(&self, node_name: &str) -> Result<&pb::VariableValue, VarSubError>;
    /// Returns the machine version of the batch that is applied.
    fn machine_version(&self) -> MachineVersion {
        MachineVersion::CURRENT
    }
    /// Records that the evaluation has read a masked value (MSK-4).
    fn on_masked_read(&self) {}
    /// Records that the evaluation has read this value, which may have masked fields.
    fn on_read(&self, _value: &pb::VariableValue) {}
    /// Records that a function has computed with a value whose notes its result lacks (03/E-2203).
    fn on_lost_notes(&self, _kind: type_notes::NotesKind) {}
    /// Masks the values that an error quotes, if the evaluation has read a masked value (MSK-5).
    fn mask_error(&self, error: VarSubError) -> VarSubError {
        error
    }
}

/// The NULL value: an unset oneof (VAL-1).
pub const NULL: pb::VariableValue = pb::VariableValue { value: None, type_notes: Vec::new() };

/// A reference to [`NULL`] with a static lifetime.
pub const NULL_REF: &pb::VariableValue = &NULL;

/// Creates a value of this case.
pub fn of(value: pb::variable_value::Value) -> pb::VariableValue {
    pb::VariableValue { value: Some(value), type_notes: Vec::new() }
}
