//! CPU load of this process.

use std::time::Duration;

use alluvium_cluster::Node;
use tokio::sync::watch;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The smallest change of the CPU load that is published. Each update costs a write to the log.
const WORTH_TELLING: f64 = 0.1;

/// Returns the CPU time of all threads of this process.
pub fn worked() -> Duration {
    // SAFETY: all zeros is a valid value of this structure of numbers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is to a structure of the right type, which lives on.
    unsafe { libc::getrusage(libc::RUSAGE_SELF, &mut usage) };
    let time = |part: libc::timeval| {
        Duration::new(u64::try_from(part.tv_sec).unwrap_or(0), 0) + Duration::from_micros(part.tv_usec as u64)
    };
    time(usage.ru_utime) + time(usage.ru_stime)
}

/// Updates a node's CPU load until all receivers of `node` are dropped.
pub async fn tell(node: watch::Sender<Node>) {
    let processors = std::thread::available_parallelism().map_or(1, usize::from) as f64;
    let mut before = worked();
    let mut then = Instant::now();
    loop {
        tokio::select! {
            () = node.closed() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let now = worked();
        let at = Instant::now();
        let share = (now - before).as_secs_f64() / (at - then).as_secs_f64() / processors;
        before = now;
        then = at;
        let load = (share * 100.0).round() / 100.0;
        node.send_if_modified(|node| {
            let differs = (node.load - load).abs() >= WORTH_TELLING;
            if differs {
                node.load = load;
            }
            differs
        });
    }
}
