//! The memory of this process: the limit of its container, and what is resident.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use super::cgroup;
pub use crate::system::resident_bytes;
use crate::{CommandError, size, system};

/// The total size of all `Extra` reservations.
static EXTRA_BYTES: AtomicU64 = AtomicU64::new(0);

/// Parses `--memory` for a process that runs statements.
pub fn parse(text: &str) -> Result<u64, CommandError> {
    parse_or(text, 1 << 30)
}

/// Parses `--memory` for a page server.
pub fn parse_for_pages(text: &str) -> Result<u64, CommandError> {
    parse_or(text, 512 << 20)
}

/// A size, or `auto`: two thirds of the container's limit. The rest is for what `--memory` does not cover.
fn parse_or(text: &str, unlimited_bytes: u64) -> Result<u64, CommandError> {
    if text != "auto" {
        return size::parse(text);
    }
    Ok(own_container_limit().map_or(unlimited_bytes, |bytes| bytes / 3 * 2))
}

fn own_container_limit() -> Option<u64> {
    container_limit(&system::control_groups(), Path::new("/sys/fs/cgroup"))
}

/// Memory beyond `--memory` that the container and the machine can spare. Until it is dropped, it does not count against statements.
pub struct Extra(u64);

impl Extra {
    /// Reserves as much spare memory as there is, up to `memory_bytes`, the value of `--memory`. Reserves nothing if the
    /// system does not report its memory, of which [`limit_statements`] has warned.
    pub fn take(memory_bytes: u64) -> Self {
        let (Some(available), Some(resident)) = (system::available_bytes(), resident_bytes()) else { return Self(0) };
        let reachable = (available / 2 + resident).min(own_container_limit().unwrap_or(u64::MAX));
        let bytes = spare_bytes(memory_bytes, reachable, EXTRA_BYTES.load(Ordering::Relaxed));
        EXTRA_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Self(bytes)
    }

    pub fn bytes(&self) -> u64 {
        self.0
    }
}

impl Drop for Extra {
    fn drop(&mut self) {
        EXTRA_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Returns the part of `reachable_bytes` that a further compute can have. Each memory size needs 50% of headroom, as
/// with `auto`.
fn spare_bytes(memory_bytes: u64, reachable_bytes: u64, taken_bytes: u64) -> u64 {
    (reachable_bytes / 3 * 2).saturating_sub(memory_bytes).min(memory_bytes).saturating_sub(taken_bytes)
}

/// The lowest memory limit of this process's control groups.
fn container_limit(groups: &str, root: &Path) -> Option<u64> {
    let limit = cgroup::lowest_limit(groups, root, "memory", ["memory.limit_in_bytes", "memory.max"]);
    // Version 1 writes "no limit" as a number near 2^63.
    limit.filter(|bytes: &u64| *bytes < 1 << 60)
}

/// Makes statements fail if they would take the process beyond `memory_bytes`.
pub fn limit_statements(memory_bytes: u64) {
    if resident_bytes().is_none() {
        tracing::warn!(
            "cannot read the resident memory of this process, so --memory limits only what sessions allocate"
        );
    }
    if system::available_bytes().is_none() {
        tracing::warn!("cannot read the available memory of this machine, so no memory beyond --memory will be used");
    }
    alluvium_base::memory::set_limit(memory_bytes, || {
        Some(resident_bytes()?.saturating_sub(EXTRA_BYTES.load(Ordering::Relaxed)))
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_memory_leaves_the_process_its_own() {
        let spare = [(150, 0), (120, 0), (210, 0), (9000, 0), (9000, 70), (9000, 100)]
            .map(|(reachable, taken)| spare_bytes(100, reachable, taken));
        assert_eq!(spare, [0, 0, 40, 100, 30, 0]);
    }

    #[test]
    fn the_system_reports_its_memory() {
        assert!(resident_bytes().unwrap() > 0);
        assert!(system::available_bytes().unwrap() > 0);
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pod/memory.max", "3000\n"),
            ("pod/server/memory.max", "max\n"),
            ("free/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/old/memory.limit_in_bytes", "2000\n"),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        assert_eq!(container_limit("0::/pod/server\n", root.path()), Some(3000));
        assert_eq!(container_limit("0::/\n", &root.path().join("pod")), Some(3000));
        assert_eq!(container_limit("0::/free\n", root.path()), None);
        assert_eq!(container_limit("5:cpu:/pod\n4:memory:/old\n", root.path()), Some(2000));
        assert_eq!(container_limit("4:memory:/other\n", root.path()), None);
    }
}
