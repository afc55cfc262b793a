//! The time for which jemalloc keeps freed memory in a log node.
//!
//! The program's default returns memory to the system after 200 ms, which suits roles with a memory limit. A log node has bounded
//! buffers, which a load fills again with each round of the archiver. With the default, it would fault their pages in each time.

use std::ffi::{CString, c_char, c_int, c_uint, c_void};
use std::ptr::null_mut;

/// The time over which a log node returns freed memory, in milliseconds.
const LOG_NODE_DECAY_MS: isize = 5_000;

unsafe extern "C" {
    /// jemalloc's interface for reading and writing its settings.
    #[link_name = "_rjem_mallctl"]
    fn mallctl(
        name: *const c_char,
        old: *mut c_void,
        old_bytes: *mut usize,
        new: *mut c_void,
        new_bytes: usize,
    ) -> c_int;
}

/// Makes jemalloc keep freed memory for some seconds, unless the environment configures jemalloc.
pub fn keep_freed_memory() {
    if std::env::var_os("_RJEM_MALLOC_CONF").is_some() {
        return;
    }
    // This setting applies to the arenas that are created from now on.
    assert!(set_decay("arenas.dirty_decay_ms"), "jemalloc does not know its setting for the decay of memory");
    let mut arenas: c_uint = 0;
    let mut bytes = size_of_val(&arenas);
    // SAFETY: the name ends with a zero, and the setting is an `unsigned`, for which `arenas` has room.
    unsafe { mallctl(c"arenas.narenas".as_ptr(), (&raw mut arenas).cast(), &raw mut bytes, null_mut(), 0) };
    for arena in 0..arenas {
        // The call fails for an arena that has not been created yet.
        set_decay(&format!("arena.{arena}.dirty_decay_ms"));
    }
}

/// Sets one of jemalloc's times of decay. Returns whether it was accepted.
fn set_decay(name: &str) -> bool {
    let name = CString::new(name).expect("the name has no zero byte");
    let mut decay_ms = LOG_NODE_DECAY_MS;
    // SAFETY: the name ends with a zero, and each of these settings is a `ssize_t`, which jemalloc only reads.
    unsafe { mallctl(name.as_ptr(), null_mut(), null_mut(), (&raw mut decay_ms).cast(), size_of::<isize>()) == 0 }
}
