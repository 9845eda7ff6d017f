//! Checks ids in requests (the grammar of WfRun ids, required ids), and generates missing ones.

use lh_machine::{check::NAME_BYTES_MAX, pb, placement::have_same_slot};
use tonic::Status;

use crate::{
    frontend::status,
    ports::{Clock, Entropy},
};

/// Maximum number of ids that are generated until one has a certain slot, which takes 1,024 on average.
const GENERATED_IDS_MAX: usize = 100_000;

/// Returns whether `id` matches `[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?` (03/E-101).
pub fn is_wf_run_id(id: &str) -> bool {
    let bytes = id.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else { return false };
    first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-')
}

/// Generates a UUIDv7 as 32 lowercase hex digits (03/E-102). The store's keys then sort by time, even within a
/// millisecond, whose fraction has twelve bits of its own (RFC 9562, section 6.2, method 3).
pub fn generate_wf_run_id(clock: &dyn Clock, entropy: &dyn Entropy) -> String {
    let now_us = clock.wall_us().max(0) as u64;
    let time_ms = u128::from((now_us / 1_000) & 0xFFFF_FFFF_FFFF);
    let fraction = u128::from(now_us % 1_000 * 4_096 / 1_000);
    let random = u128::from(entropy.next_u64() & 0x3FFF_FFFF_FFFF_FFFF);
    let uuid = time_ms << 80 | 0x7 << 76 | fraction << 64 | 0b10 << 62 | random;
    format!("{uuid:032x}")
}

/// Generates ids until one has the hash slot of `root`, so that both trees are always in the same shard.
pub fn id_in_slot_of(tenant: &str, root: &str, generate: impl FnMut() -> String) -> Result<String, Status> {
    let id = std::iter::repeat_with(generate).take(GENERATED_IDS_MAX).find(|id| have_same_slot(tenant, root, id));
    id.ok_or_else(|| Status::unavailable("No id for the new WfRun was found; repeat the call"))
}

/// Returns the id of a WfRun if every part of its chain is non-empty, otherwise `INVALID_ARGUMENT` naming `field`
/// (07/S-1, 08/E-4).
pub fn required_wf_run_id<'a>(id: Option<&'a pb::WfRunId>, field: &str) -> Result<&'a pb::WfRunId, Status> {
    let missing = || status::invalid(format!("{field} is required"));
    let id = id.ok_or_else(missing)?;
    let mut part = Some(id);
    while let Some(current) = part {
        if current.id.is_empty() {
            return Err(missing());
        }
        part = current.parent_wf_run_id.as_deref();
    }
    Ok(id)
}

/// Returns the name in a TaskDefId if it is non-empty, otherwise `INVALID_ARGUMENT` naming `field`.
pub fn required_task_def<'a>(id: Option<&'a pb::TaskDefId>, field: &str) -> Result<&'a str, Status> {
    match id {
        Some(id) if !id.name.is_empty() => Ok(&id.name),
        _ => Err(status::invalid(format!("{field} is required"))),
    }
}

/// Checks the length of a new id; otherwise returns `INVALID_ARGUMENT` naming `field`.
pub fn require_id_length(id: &str, field: &str) -> Result<(), Status> {
    if id.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(status::invalid(format!("{field} has {} bytes; it can have {NAME_BYTES_MAX}", id.len())))
}

/// Checks that a text is non-empty; otherwise returns `INVALID_ARGUMENT` naming `field`.
pub fn required_text(text: &str, field: &str) -> Result<(), Status> {
    if text.is_empty() { Err(status::invalid(format!("{field} is required"))) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    struct FixedClock(i64);
    impl Clock for FixedClock {
        fn wall_us(&self) -> i64 {
            self.0
        }
        fn monotonic_ns(&self) -> u64 {
            0
        }
    }
    struct MaxEntropy;
    impl Entropy for MaxEntropy {
        fn next_u64(&self) -> u64 {
            u64::MAX
        }
    }

    #[test]
    fn ids_have_a_maximum_length() {
        assert!(require_id_length(&"a".repeat(4_096), "id").is_ok());
        let refused = require_id_length(&"a".repeat(4_097), "id").unwrap_err();
        assert_eq!(refused.message(), "id has 4097 bytes; it can have 4096");
    }

    /// 03/E-101: letters, digits, inner hyphens.
    #[test]
    fn id_grammar() {
        for good in ["a", "A9", "a-b", "0", "a--b"] {
            assert!(is_wf_run_id(good), "{good}");
        }
        for bad in ["", "-", "-a", "a-", "a_b", "a.b", "a/b", "ä", "a b"] {
            assert!(!is_wf_run_id(bad), "{bad}");
        }
    }

    /// 03/E-102: 32 lowercase hex digits, version 7, time first: ids of one millisecond sort by its microseconds.
    #[test]
    fn generated_ids_are_uuid7() {
        let start_us = 0x0123_4567_89AB * 1_000;
        for (later_us, expected) in [
            (0, "0123456789ab7000bfffffffffffffff"),
            (1, "0123456789ab7004bfffffffffffffff"),
            (999, "0123456789ab7ffbbfffffffffffffff"),
            (1_000, "0123456789ac7000bfffffffffffffff"),
        ] {
            assert_eq!(generate_wf_run_id(&FixedClock(start_us + later_us), &MaxEntropy), expected);
        }
    }

    /// 07/S-1: unset and empty ids, at any level of the chain.
    #[test]
    fn missing_ids_are_invalid() {
        assert!(required_wf_run_id(None, "wf_run_id").is_err());
        let empty = pb::WfRunId::default();
        assert!(required_wf_run_id(Some(&empty), "wf_run_id").is_err());
        let child = pb::WfRunId { id: "c".into(), parent_wf_run_id: Some(Box::new(empty)) };
        let error = required_wf_run_id(Some(&child), "wf_run_id").unwrap_err();
        assert_eq!(error.code(), tonic::Code::InvalidArgument);
        assert_eq!(error.message(), "wf_run_id is required");
    }
}
