//! Converts a run to its stored record and back.
//!
//! * `record` encodes and decodes the record, and `redundant_fields` leaves out what can be derived.
//! * `archived_parts` and `large_values` move data into separate records, so that a flush does not write it again.
//!   `value_fields` finds the values in a serialized record.
//! * `tree_record` defines the records that share the layout of a run, and `normalize` makes stores comparable.

pub mod archived_parts;
pub mod large_values;
pub mod normalize;
pub mod record;
pub mod redundant_fields;
pub mod tree_record;
pub mod value_fields;
