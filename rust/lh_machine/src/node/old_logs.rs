//! Keeps the rules by which nodes were executed in old logs.

use crate::{MachineVersion, pb, version::RETRY_OPTIONS};

/// Maximum depth of a tree of runs before machine version 12.
pub(super) const DEPTH_MAX: usize = 64;

/// Returns a policy as the servers of this version read it: those before version 14 drop its jitter and its deadline.
pub(crate) fn known_policy(
    policy: pb::ExponentialBackoffRetryPolicy,
    version: MachineVersion,
) -> pb::ExponentialBackoffRetryPolicy {
    if version.is_before(RETRY_OPTIONS) {
        return pb::ExponentialBackoffRetryPolicy { jitter: 0.0, deadline_ms: 0, ..policy };
    }
    policy
}
