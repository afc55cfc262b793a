//! The sizes that must not grow with a database's age.

use super::cluster::{Cluster, Site};

/// How much larger a size's mean may be in the second half of a run than in the first. Steady growth gives about three.
const TOLERANCE: f64 = 1.75;
const NAMES: [&str; 6] =
    ["store bytes", "objects", "attached shards", "metadata bytes", "log disk files", "heap bytes"];
/// Further growth that each may have. A short run's means depend on which tables and branches happen to exist, the records of a few
/// deleted ancestors stay for the cold layers that are inherited from them, and the caches of layer indexes fill slowly.
const ALLOWANCES: [f64; NAMES.len()] = [100_000.0, 10.0, 0.0, 1_500.0, 0.0, 1_000_000.0];

/// One measurement for each day.
#[derive(Default)]
pub struct Footprints(Vec<[u64; NAMES.len()]>);

/// The live allocations of all simulated processes together, with the store and the model.
fn heap_bytes() -> u64 {
    // SAFETY: the function takes no arguments, and locks the allocator itself.
    let heap = unsafe { libc::mallinfo2() };
    (heap.uordblks + heap.hblkhd) as u64
}

impl Footprints {
    pub async fn measure(&mut self, site: &Site, cluster: &Cluster) {
        let objects = site.bucket.objects().await;
        let metadata = cluster.metadata.list("").await.expect("the log answers");
        // Events have a bound of their own, which a short run does not reach.
        let metadata = metadata.iter().filter(|(key, _)| !key.starts_with("events"));
        let sizes = [
            objects.iter().map(|(_, bytes)| bytes).sum(),
            objects.len() as u64,
            cluster.hosts.iter().map(|host| host.attached().len() as u64).sum(),
            metadata.map(|(key, value)| (key.len() + value.bytes.len()) as u64).sum(),
            alluvium_logstore::disk::Disk::list(&site.disk).expect("a sound disk").len() as u64,
            heap_bytes() - site.disk.memory_bytes() as u64,
        ];
        tracing::info!(day = self.0.len(), ?sizes, "footprint");
        self.0.push(sizes);
    }

    /// Compares the two halves of the days after the first `settling` ones.
    pub fn check(&self, settling: usize) {
        let settled = &self.0[settling..];
        let (early, late) = settled.split_at(settled.len() / 2);
        for (number, name) in NAMES.iter().enumerate() {
            let mean = |days: &[[u64; NAMES.len()]]| {
                days.iter().map(|day| day[number] as f64).sum::<f64>() / days.len() as f64
            };
            let early = mean(early);
            let late = mean(late);
            assert!(
                late <= early * TOLERANCE + ALLOWANCES[number],
                "{name} have grown from a mean of {early:.0} to {late:.0}"
            );
        }
    }
}
