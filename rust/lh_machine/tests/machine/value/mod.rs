//! Tests values: validation, casts, operations, mutations and text forms.

mod functions;
mod ingress;
mod mutations;
mod operations;
mod paths;
mod robust;
#[allow(clippy::approx_constant)]
mod text;
mod type_notes;
mod types;
mod world;
