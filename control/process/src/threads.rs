//! The system's limit on threads.
//!
//! A login, and a statement that waits for a lock, a page or the log, keep their thread. If the runtime could start no other, the task that
//! they wait for would never run. So the server does not start unless the limit suffices for all connections.

use std::path::Path;

use super::cgroup;
use crate::{CommandError, command_error, system};

/// The number of threads that each compute needs besides those of its connections. The process itself needs as many
/// again.
const SPARE_THREADS: usize = 64;
/// The number of threads for each connection: one of the runtime, and one for a large read or an import.
const THREADS_PER_CONNECTION: usize = 2;
/// The sessions of a primary that have no connection: 16 jobs, and 64 subscriptions that each copy two tables.
const WORKER_SESSIONS: usize = 16 + 64 * 2;
/// The number of threads for the sessions without a connection. A subscription also keeps its own thread during its
/// copies.
const WORKER_THREADS: usize = WORKER_SESSIONS * THREADS_PER_CONNECTION + 64;

/// The lowest limit, with its name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Limit(u64, &'static str);

/// Fails if this number of computes, each with `max_connections`, may need more threads than the system allows the
/// process.
pub fn check(computes: u32, max_connections: usize) -> Result<(), CommandError> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // The runtime has a worker for each core, and so has the columnar engine of each compute.
    let of_compute = max_connections.saturating_mul(THREADS_PER_CONNECTION).saturating_add(SPARE_THREADS + cores);
    let needed = of_compute.saturating_mul(computes as usize).saturating_add(WORKER_THREADS + SPARE_THREADS + cores);
    match lowest_limit(&system::resource_limits(), &system::control_groups(), Path::new("/sys/fs/cgroup")) {
        Some(Limit(threads, name)) if threads < needed as u64 => {
            let options = if computes > 1 { "--max-connections or --replicas" } else { "--max-connections" };
            Err(command_error!(
                "the server may need {needed} threads, but {name} is {threads}; raise it, or lower {options}"
            ))
        }
        _ => Ok(()),
    }
}

/// Returns the lowest limit on threads. `limits` and `groups` are the texts of `/proc/self/limits` and
/// `/proc/self/cgroup`.
fn lowest_limit(limits: &str, groups: &str, root: &Path) -> Option<Limit> {
    let of_user = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max processes")?.split_whitespace().next()?.parse::<u64>().ok());
    let of_group = cgroup::lowest_limit(groups, root, "pids", ["pids.max"; 2]);
    let of_user = of_user.map(|threads| Limit(threads, "RLIMIT_NPROC (ulimit -u)"));
    of_user.into_iter().chain(of_group.map(|threads| Limit(threads, "pids.max of its control group"))).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lower_of_both_limits_counts() {
        let root = tempfile::tempdir().unwrap();
        let lowest = |soft: &str| {
            lowest_limit(&format!("Max processes  {soft}  unlimited  processes\n"), "0::/pod\n", root.path())
        };
        assert_eq!(lowest("unlimited"), None);
        std::fs::write(root.path().join("pids.max"), "300\n").unwrap();
        assert_eq!(lowest("301"), Some(Limit(300, "pids.max of its control group")));
        assert_eq!(lowest("299"), Some(Limit(299, "RLIMIT_NPROC (ulimit -u)")));
    }
}
