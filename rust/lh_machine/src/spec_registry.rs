//! Shares compiled WfSpecs between the shards of a process.
//!
//! Each shard receives all definitions, and without the registry each would have its own copy.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, PoisonError, Weak},
};

use prost::{DecodeError, Message};
use xxhash_rust::xxh3::xxh3_128;

use crate::{pb, spec::CompiledWfSpec};

/// Uid and hash of a serialized WfSpec. A restored copy of the data can have another WfSpec under the same uid.
type SpecKey = (u64, u128);

#[derive(Default)]
struct Registry {
    specs: BTreeMap<SpecKey, Weak<CompiledWfSpec>>,
    /// Number of entries at which the entries of WfSpecs that no shard uses any more are removed. It doubles, so that
    /// removal costs a constant time per entry.
    cleanup_len: usize,
}

/// The lock is held for a look-up only. The result depends on the arguments alone, so that the machine stays
/// deterministic.
#[expect(clippy::disallowed_types, reason = "shards on several threads share these immutable values")]
static REGISTRY: LazyLock<std::sync::Mutex<Registry>> = LazyLock::new(Default::default);

/// Compiles a stored WfSpec, or returns the result that another shard already has.
///
/// # Errors
/// The bytes are not a WfSpec.
pub fn compile(uid: u64, bytes: &[u8]) -> Result<Arc<CompiledWfSpec>, DecodeError> {
    let key = (uid, xxh3_128(bytes));
    let known = REGISTRY.lock().unwrap_or_else(PoisonError::into_inner).specs.get(&key).and_then(Weak::upgrade);
    if let Some(spec) = known {
        return Ok(spec);
    }
    let decoded = pb::WfSpec::decode(bytes)?;
    // A decoded list reserves space for several elements even if it has one. A clone has lists of the exact length.
    let spec = Arc::new(CompiledWfSpec::new(uid, decoded.clone()));
    let mut registry = REGISTRY.lock().unwrap_or_else(PoisonError::into_inner);
    if registry.specs.len() >= registry.cleanup_len {
        registry.specs.retain(|_, spec| spec.strong_count() > 0);
        registry.cleanup_len = 2 * registry.specs.len() + 1;
    }
    registry.specs.insert(key, Arc::downgrade(&spec));
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(name: &str) -> Vec<u8> {
        let id = pb::WfSpecId { name: name.to_owned(), ..Default::default() };
        pb::WfSpec { id: Some(id), ..Default::default() }.encode_to_vec()
    }

    /// Shards share a WfSpec as long as one of them has it. Another content under the same uid is another WfSpec.
    #[test]
    fn equal_specs_are_shared() {
        let first = compile(u64::MAX, &bytes("shared")).unwrap();
        assert!(Arc::ptr_eq(&first, &compile(u64::MAX, &bytes("shared")).unwrap()));
        assert_eq!(compile(u64::MAX, &bytes("other")).unwrap().id.name, "other");
        assert_eq!(compile(u64::MAX - 1, &bytes("shared")).unwrap().uid, u64::MAX - 1);
        assert!(compile(u64::MAX, b"\xff").is_err());
        let unused = Arc::downgrade(&first);
        drop(first);
        assert!(unused.upgrade().is_none(), "the registry keeps no WfSpec");
    }
}
