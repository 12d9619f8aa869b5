//! Makes the C library's allocator return free memory to the system.

/// Minimum size of an allocation that is returned to the system when it is freed.
pub const LARGE_BYTES: i32 = 1 << 20;

/// [`LARGE_BYTES`] for the commands of datasets. Each of their batches would otherwise get fresh pages.
pub const LARGE_BYTES_IN_TABLES: i32 = 8 << 20;

/// Returns the memory of large bodies to the system when they are freed.
///
/// By default, glibc returns only blocks above a threshold, and raises the threshold when a larger
/// block is freed. It then keeps the memory of large bodies. The benchmark `memory` consumes 168 MB
/// of countries with a budget of 96 MiB. Its peak is 222 MiB by default, and 133 MiB with this
/// setting.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn return_large_blocks(large_bytes: i32) {
    set_option(libc::M_MMAP_THRESHOLD, large_bytes);
    // As glibc does with its own threshold. Otherwise each batch would get fresh pages.
    set_option(libc::M_TRIM_THRESHOLD, 2 * large_bytes);
}

/// Lets threads share their free memory, unless the variable `MALLOC_ARENA_MAX` decides.
///
/// By default, glibc gives each thread an arena of its own. Batches pass between many threads, and
/// each arena keeps the most that it ever needed. Threads wait for an arena, so more cores get more.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn share_arenas() {
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        set_option(libc::M_ARENA_MAX, (cores / 2).clamp(1, 8) as i32);
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(
    unsafe_code,
    reason = "the C library has no safe interface for this setting"
)]
fn set_option(option: i32, value: i32) {
    // SAFETY: mallopt takes two integers and keeps no pointer. No other thread exists yet.
    unsafe {
        libc::mallopt(option, value);
    }
}

/// Returns free memory to the system, for use after work that needs much memory once.
///
/// Reading a million areas leaves free blocks between the few that stay in use. Without this call,
/// the process keeps them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(
    unsafe_code,
    reason = "the C library has no safe interface for this call"
)]
pub fn return_free_memory() {
    // SAFETY: malloc_trim takes an integer, and any thread can call it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Does nothing: other allocators keep their settings.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn return_large_blocks(_: i32) {}

/// Does nothing: other allocators keep their settings.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn share_arenas() {}

/// Does nothing: other allocators have no such call.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn return_free_memory() {}
