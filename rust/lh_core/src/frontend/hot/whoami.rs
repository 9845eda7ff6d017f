//! Handles `Whoami` and `GetCallerProfile`, which describe the caller.

use crate::frontend::{Caller, connection::frames::EncodedFrames};

/// Returns the resolved Principal (08/P-8).
pub fn handle(caller: &Caller) -> EncodedFrames {
    EncodedFrames::encode(caller.principal.as_ref())
}

/// Returns the identity of the caller, and its rights over user tasks.
pub fn profile(caller: &Caller) -> EncodedFrames {
    EncodedFrames::encode(&caller.profile())
}
