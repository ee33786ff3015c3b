//! Keeps the process's memory small. It tunes glibc's allocator and the MySQL driver's buffers, whose
//! defaults retain much memory after large transactions.

use std::env;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
use weft_core::capture::ledger::OWN_BLOCK_BYTES;

/// The environment variable that limits how many bytes each of the MySQL driver's buffers retains, and its
/// value.
const DRIVER_BUFFER: (&str, &str) = ("MYSQL_ASYNC_BUFFER_SIZE_CAP", "65536");

/// Blocks of at least this size are mapped separately, and returned to the system as soon as they are freed.
/// A batch mostly needs smaller blocks, because mapping them each time would cost more than writing them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const MAPPED_BYTES_MIN: libc::c_int = OWN_BLOCK_BYTES as libc::c_int;
/// How many bytes may stay free at the end of a heap.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const FREE_BYTES_MAX: libc::c_int = 4 << 20;

/// Makes the process return large blocks to the system when they are freed. It corrects three defaults:
///
/// - The driver rotates through 128 packet buffers, so each one grows to the largest statement, up to 4 MiB.
///   That is half a gigabyte after a transaction of a few million rows.
/// - glibc raises its mmap threshold to the largest block that was ever freed. The parts of large
///   transactions and the ledger's outgrown tables then fragment its heaps.
/// - glibc uses up to eight heaps per core, each with its own fragmentation.
///
/// # Safety
/// The process must have no other thread yet, because this changes the environment.
pub unsafe fn give_back_large_blocks() {
    let (name, bytes) = DRIVER_BUFFER;
    if env::var_os(name).is_none() {
        // SAFETY: nobody else reads the environment, as the caller promises.
        unsafe { env::set_var(name, bytes) };
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    for (setting, number) in [
        (libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN),
        (libc::M_TRIM_THRESHOLD, FREE_BYTES_MAX),
        (libc::M_ARENA_MAX, heaps()),
    ] {
        // SAFETY: the call only changes a parameter of the allocator. If it fails, nothing changes, so the
        // result is ignored.
        unsafe { libc::mallopt(setting, number) };
    }
}

/// Returns the free pages in the middle of the heaps to the system. By itself, glibc only shortens a heap at its end.
pub fn give_back_free_pages() {
    // SAFETY: the call takes the allocator's own locks and touches only memory that is free.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the process's resident memory without mapped files, or `None` if the system does not report it.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

/// Returns the number of heaps: one per core, because no more threads run at a time, and at least two,
/// because the main thread has its own and hardly uses it.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn heaps() -> libc::c_int {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    libc::c_int::try_from(cores.max(2)).unwrap_or(libc::c_int::MAX)
}
