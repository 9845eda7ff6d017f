//! Checks EXIT nodes. The `thread` module checks that they agree with each other.

use super::super::view::ThreadSpecView;
use super::super::{Reason, name, static_type};
use crate::{extensions, pb};

/// Checks the name of the failure, or that the returned expression has a possible type.
pub(super) fn require(view: &ThreadSpecView<'_>, exit: &pb::ExitNode) -> Result<(), Reason> {
    match &exit.result {
        None => Ok(()),
        Some(pb::exit_node::Result::ReturnContent(content)) => static_type::of(view, content).map(drop),
        Some(pb::exit_node::Result::FailureDef(failure)) => {
            match failure.failure_name.as_str() {
                extensions::RAISE if failure.content.is_none() => return Err("@raise needs content".to_owned()),
                extensions::RAISE => {}
                name => name::require_thrown_failure(name)?,
            }
            failure.content.as_ref().map_or(Ok(()), |content| static_type::of(view, content).map(drop))
        }
    }
}
