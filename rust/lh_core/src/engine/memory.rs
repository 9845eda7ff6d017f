//! Measures the memory of the process, so that it stays within its limit.

use std::{io, mem, sync::Arc};

use tokio::time::sleep_until;

use crate::{
    environment,
    ports::{Clock, RunMemoryLimit},
    shard::replication::ticks::next_tick,
};

/// Interval of measurements in ms: runs grow by a few MiB within it at most. The shards tick at the same moments.
const MEASURE_INTERVAL_MS: u64 = 100;

/// Reports the memory of the process to the limit of runs. Without a limit, it returns at once; otherwise it runs until
/// its task is aborted.
pub async fn track_usage(run_limit: RunMemoryLimit, limit_bytes: usize, clock: Arc<dyn Clock>) {
    if limit_bytes == 0 {
        return;
    }
    let mut has_warned = false;
    loop {
        match resident_bytes() {
            Ok(used) => run_limit.update(used, limit_bytes),
            // The cause may pass, as a lack of file descriptors does.
            Err(error) if !mem::replace(&mut has_warned, true) => environment::warn(format_args!(
                "the server may exceed --memory-limit as long as it cannot measure its memory: {error}"
            )),
            Err(_) => {}
        }
        sleep_until(next_tick(clock.as_ref(), MEASURE_INTERVAL_MS)).await;
    }
}

/// Returns the resident memory of this process.
#[cfg(not(target_os = "macos"))]
pub fn resident_bytes() -> io::Result<usize> {
    use io::Read;

    // The file reports no size, so without a buffer it would be read in many small steps.
    let mut status = String::with_capacity(4096);
    std::fs::File::open("/proc/self/status")?.read_to_string(&mut status)?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.parse().ok());
    kib.map(|kib: usize| kib << 10).ok_or_else(|| io::Error::other("/proc/self/status has no VmRSS"))
}

/// Returns the footprint of this process, which includes the pages that macOS has compressed.
#[cfg(target_os = "macos")]
#[allow(unsafe_code, reason = "a system call that no dependency wraps")]
pub fn resident_bytes() -> io::Result<usize> {
    let mut usage = mem::MaybeUninit::<libc::rusage_info_v0>::uninit();
    // SAFETY: the buffer has the type that belongs to the flavor, and a successful call fills it.
    let usage = unsafe {
        if libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V0, usage.as_mut_ptr().cast()) != 0 {
            return Err(io::Error::last_os_error());
        }
        usage.assume_init()
    };
    usize::try_from(usage.ri_phys_footprint).map_err(io::Error::other)
}
