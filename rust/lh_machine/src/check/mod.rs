//! Checks definitions statically (spec chapter 02): what is rejected at registration, and what is stored.
//!
//! ```text
//!   task_def · struct_def · event_def · user_task_def     one file per kind of definition
//!   wf_spec ──► shape ──► variables ──► references ──► normalize ──► thread ──► nodes/ · edge ──► version
//!                                                                    │
//!                      static_type · assign · builder · condition · mutation (type of an expression and its uses)
//! ```
//!
//! Every check is a pure function of the request and of the results of [`DefinitionLookup`]. Types are compared by
//! `value::types`, which evaluation uses too: there is one table of casts and operators.
//!
//! To *pin* a reference is to replace "the latest version" by that version's number, so that later definitions do not
//! change its meaning.

mod assign;
mod builder;
mod condition;
mod edge;
mod event_def;
mod handlers;
mod literal;
mod migration_plan;
mod mutation;
pub mod name;
mod nodes;
mod normalize;
mod shape;
mod static_type;
mod struct_def;
mod task_def;
mod thread;
mod types;
mod user_task_def;
mod variables;
mod version;
mod view;
mod walk;
mod wf_spec;

use crate::pb;

pub use event_def::{put_external_event_def, put_workflow_event_def};
pub use migration_plan::put_workflow_migration_plan;
pub use name::{NAME_BYTES_MAX, is_name};
pub use struct_def::{put_struct_def, validate_struct_def_evolution};
pub use task_def::{new_task_def, put_task_def, required_inputs};
pub use types::MAX_DEPTH;
pub use user_task_def::put_user_task_def;
pub use wf_spec::put_wf_spec;

/// Looks up definitions of one tenant, as of one moment.
pub trait DefinitionLookup {
    /// Returns the TaskDef.
    fn task_def(&self, name: &str) -> Option<pb::TaskDef>;
    /// Returns whether the TaskDef has a schema.
    fn has_task_schema(&self, _name: &str) -> bool {
        false
    }
    /// Returns the ExternalEventDef.
    fn external_event_def(&self, name: &str) -> Option<pb::ExternalEventDef>;
    /// Returns the WorkflowEventDef.
    fn workflow_event_def(&self, name: &str) -> Option<pb::WorkflowEventDef>;
    /// Returns the UserTaskDef of this exact version, or the latest for `None`.
    fn user_task_def(&self, name: &str, version: Option<i32>) -> Option<pb::UserTaskDef>;
    /// Returns the StructDef of this exact version, or the latest for `None`.
    fn struct_def(&self, name: &str, version: Option<i32>) -> Option<pb::StructDef>;
    /// Returns the WfSpec: the latest, the latest revision of a major version, or an exact version.
    fn wf_spec(&self, name: &str, major: Option<i32>, revision: Option<i32>) -> Option<pb::WfSpec>;
}

/// The reason why a part of a request is rejected. The enclosing parts prepend their names to it.
type Reason = String;

/// Converts server time to the contract's type, with millisecond precision (G-8).
fn timestamp(now_ms: i64) -> prost_types::Timestamp {
    let nanos = i32::try_from(now_ms.rem_euclid(1_000)).unwrap_or_default() * 1_000_000;
    prost_types::Timestamp { seconds: now_ms.div_euclid(1_000), nanos }
}

/// Compares messages by their encoding: maps are ordered and a NaN equals itself, so that a repeated put is idempotent.
fn same<M: prost::Message>(left: &M, right: &M) -> bool {
    left.encode_to_vec() == right.encode_to_vec()
}
