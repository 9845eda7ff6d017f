//! Provides the fuzz targets as functions of bytes; `tests/replay.rs` calls them with the stored inputs.
//!
//! ```text
//!   bytes ──► source (choices) ──► values · specs ──► log · store · expression · wf_spec · machine · key · cron
//!                                                    large_values
//! ```
//!
//! A target returns if every property holds and panics otherwise. `rust/fuzz` passes them to libFuzzer.
#![forbid(unsafe_code)]

mod activations;
mod cron;
mod disk;
mod expression;
mod key;
mod large_values;
mod log;
mod machine;
mod source;
mod specs;
mod store;
mod values;
mod wf_spec;
mod world;

pub use cron::cron;
pub use expression::expression;
pub use key::key;
pub use large_values::large_values;
pub use log::log;
pub use machine::machine;
pub use store::store;
pub use wf_spec::wf_spec;

/// A property that must hold for all bytes.
pub type Target = fn(&[u8]);

/// All targets by name: the folders of stored inputs and the binaries of `rust/fuzz` have the same names.
pub const TARGETS: [(&str, Target); 8] = [
    ("cron", cron),
    ("expression", expression),
    ("key", key),
    ("large_values", large_values),
    ("log", log),
    ("machine", machine),
    ("store", store),
    ("wf_spec", wf_spec),
];
