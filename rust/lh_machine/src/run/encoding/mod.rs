//! Converts a run to its stored record and back.

pub mod archived_parts;
pub mod large_values;
pub mod normalize;
pub mod record;
pub mod redundant_fields;
pub mod tree_record;
pub mod value_fields;
