//! The settings of the allocator, which differ between operating systems.

/// The jemalloc settings: one arena per processor instead of four, and memory that is not reused within 200 ms is
/// returned to the system. With these settings, loading and indexing 1 GB at `--memory 128MiB` peaked at 267 MiB. With
/// jemalloc's defaults (10 s), half as much data took 510 MiB. The environment variable `_RJEM_MALLOC_CONF` overrides
/// them. Servers keep some large buffers for longer (see [`alluvium_process::kept_buffers`]).
// SAFETY: jemalloc looks for a string under this name, ended by a zero.
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_SETTINGS: Settings = Settings(if cfg!(target_os = "linux") {
    c"percpu_arena:percpu,background_thread:true,dirty_decay_ms:200,muzzy_decay_ms:0".as_ptr()
} else {
    // On macOS, jemalloc has no background threads. It fails to start unless they are turned off, because our build turns them on.
    c"background_thread:false,dirty_decay_ms:200,muzzy_decay_ms:0".as_ptr()
});

/// A pointer to a constant, as jemalloc reads it.
#[repr(transparent)]
struct Settings(*const std::ffi::c_char);

// SAFETY: the string is never written to.
unsafe impl Sync for Settings {}
