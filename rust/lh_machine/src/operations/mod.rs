//! Executes the operations with which people change a run. Each has one folder or file, with all that it does.
//!
//! * `rescue` continues a failed run, and `rerun` starts a new run from a step of another one.
//! * `migrate` moves a run to another version, and `correct` replaces the value of a variable.
//! * `cancel` ends a run for good. `stop` halts it, and `resume` lets it continue.
//!
//! An operation has two halves. Its *plan* only reads, and is made inside `gate::admit`, which also checks the status
//! of the run, the rights of the caller and the signatures. Its command then applies that plan.
//! `tests/machine/control/` checks the operations in combination against a model (decision 040).

pub mod cancel;
pub mod correct;
pub(crate) mod gate;
pub mod migrate;
pub mod rerun;
pub mod rescue;
mod resume;
mod stop;
