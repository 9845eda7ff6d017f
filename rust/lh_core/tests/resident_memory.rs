//! Measures the memory of the process. The test has a process of its own, because the allocator would otherwise reuse
//! the resident memory that other tests have freed.
#![allow(clippy::unwrap_used)]

use lh_core::engine::memory::resident_bytes;

/// Memory is resident once it was written to.
#[test]
fn resident_memory_is_measured() {
    let before = resident_bytes().unwrap();
    let block = std::hint::black_box(vec![1_u8; 64 << 20]);
    let used = resident_bytes().unwrap().saturating_sub(before);
    assert!(used > 48 << 20, "{used} of {}", block.len());
}
