//! Configures the allocator of the process. Allocation is a tenth of the cost of a task; mimalloc halves that.
#![allow(unsafe_code, reason = "calls of a library in C")]

use std::{
    alloc::{GlobalAlloc, Layout},
    ffi::{c_int, c_long, c_void},
};

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// mimalloc, through its plain function where that suffices. [`MiMalloc`] always requests an alignment, which doubles the
/// cost of an allocation.
struct Allocator;

// SAFETY: every block comes from mimalloc, which aligns all blocks at least like a pointer. It resizes and frees a block
// regardless of the function that has allocated it.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= align_of::<usize>() {
            return mi_malloc(layout.size()).cast();
        }
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        unsafe { MiMalloc.realloc(block, layout, new_size) }
    }
}

/// `mi_option_purge_delay` of mimalloc.h.
const PURGE_DELAY: c_int = 15;

/// How long freed memory stays with the process, in ms. After the default of 10 ms, each value of a megabyte finds its
/// pages returned to the system, and mapping them again takes several times as long as filling them.
const PURGE_DELAY_MS: c_long = 2_000;

unsafe extern "C" {
    /// Allocates a block, or returns null.
    safe fn mi_malloc(size: usize) -> *mut c_void;
    /// Sets an option to any number. mimalloc reads the option at each use.
    safe fn mi_option_set(option: c_int, value: c_long);
    /// Reclaims the blocks of this thread that other threads have freed.
    safe fn mi_collect(force: bool);
}

/// Size above which mimalloc gives a block a page of its own.
const LARGE_BLOCK_BYTES: usize = 64 << 10;

/// Copies bytes that another thread will free. By itself, a thread reclaims such blocks only after a hundred slow
/// allocations, so one that allocates little else would retain a hundred of them, whatever their size.
pub fn copy_for_other_thread(bytes: &[u8]) -> Vec<u8> {
    if bytes.len() > LARGE_BLOCK_BYTES {
        mi_collect(false);
    }
    bytes.to_vec()
}

/// Returns the memory that this thread has freed to the system at once.
pub fn release_freed() {
    mi_collect(true);
}

/// Size from which the C library returns blocks to the system as soon as they are freed. RocksDB allocates its write
/// buffers and batches in blocks of half a megabyte and more; by default, the library would retain all memory that it
/// ever had.
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD_BYTES: c_int = 256 << 10;

/// Smallest memory limit that leaves space for transparent huge pages. mimalloc asks for them, so each thread takes
/// at least 2 MiB, and the process about 45 MiB more.
#[cfg(target_os = "linux")]
const HUGE_PAGES_LIMIT_MIN: usize = 512 << 20;

/// Configures the allocators for a server process with this memory limit (0 = none): freed memory is retained for a
/// while, except for large blocks of the store.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has transparent huge pages"))]
pub fn configure_for_server(limit_bytes: usize) {
    mi_option_set(PURGE_DELAY, PURGE_DELAY_MS);
    #[cfg(target_os = "linux")]
    if (1..HUGE_PAGES_LIMIT_MIN).contains(&limit_bytes) {
        let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
        // SAFETY: sets a flag of the process; no argument is a pointer. It fails only on kernels without huge pages.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
    }
    #[cfg(target_env = "gnu")]
    // SAFETY: sets an option of the allocator, which may be done at any time.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    }
}
