//! Limits of control groups.

use std::path::Path;

/// Returns the lowest limit among this process's control groups and their ancestors. `files` holds the names of the
/// limit's file in cgroup versions 1 and 2. `groups` is the text of `/proc/self/cgroup`. A container may see its own
/// group as the root, which counts as an ancestor.
pub fn lowest_limit(groups: &str, root: &Path, controller: &str, files: [&str; 2]) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (hierarchy, file) = match controllers {
            "" => (root.to_owned(), files[1]),
            _ if controllers.split(',').any(|name| name == controller) => (root.join(controller), files[0]),
            _ => return None,
        };
        let read =
            |group: &Path| std::fs::read_to_string(hierarchy.join(group).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(read).min()
    });
    limits.min()
}
