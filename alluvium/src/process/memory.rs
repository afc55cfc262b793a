//! The memory of this process: the limit of its container, and what is resident.

use std::path::Path;

use super::cgroup;
use crate::options::size;

/// `--memory` of a process that runs statements.
pub fn parse(text: &str) -> Result<u64, String> {
    parse_or(text, 1 << 30)
}

/// `--memory` of a page server.
pub fn parse_for_pages(text: &str) -> Result<u64, String> {
    parse_or(text, 512 << 20)
}

/// A size, or `auto`: two thirds of the container's limit. The rest is for what `--memory` does not cover.
fn parse_or(text: &str, unlimited_bytes: u64) -> Result<u64, String> {
    if text != "auto" {
        return size::parse(text);
    }
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    Ok(container_limit(&groups, Path::new("/sys/fs/cgroup")).map_or(unlimited_bytes, |bytes| bytes / 3 * 2))
}

/// The lowest memory limit of this process's control groups.
fn container_limit(groups: &str, root: &Path) -> Option<u64> {
    let limit = cgroup::lowest_limit(groups, root, "memory", ["memory.limit_in_bytes", "memory.max"]);
    // Version 1 writes "no limit" as a number near 2^63.
    limit.filter(|bytes: &u64| *bytes < 1 << 60)
}

/// Makes statements fail that would take the process beyond so many bytes.
pub fn limit_statements(memory_bytes: u64) {
    alluvium_base::memory::set_limit(memory_bytes, resident_bytes);
}

/// The resident memory without pages of files, which the system can take back.
pub fn resident_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split(' ').skip(1).map_while(|number| number.parse::<u64>().ok());
    // SAFETY: the call only reads a constant of the system.
    let page_bytes = u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
    Some(pages.next()?.saturating_sub(pages.next()?) * page_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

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
