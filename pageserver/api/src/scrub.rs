//! [`ScrubReport`]: the result of checking a whole shard for damage.

use std::collections::BTreeSet;

use alluvium_storage::TreeId;

/// Damages that a report lists; more are only counted.
const MAX_LISTED: usize = 100;

/// The amount of data that a check has read, and the damage that it has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Layers read.
    pub layers: u64,
    /// The size of the layers read.
    pub bytes: u64,
    /// The number of pages reconstructed and compared.
    pub pages: u64,
    /// Damages found.
    pub damages: u64,
    /// Descriptions of the first hundred faults.
    pub damaged: Vec<String>,
    /// The trees to which the checked pages belong. Only a caller in the same process gets them.
    pub trees: BTreeSet<TreeId>,
}

impl ScrubReport {
    /// Counts a fault, and lists it if the list has room.
    pub fn add_damage(&mut self, damage: String) {
        self.damages += 1;
        if self.damaged.len() < MAX_LISTED {
            self.damaged.push(damage);
        }
    }

    /// Adds the report of another shard to this report.
    pub fn add(&mut self, other: ScrubReport) {
        self.layers += other.layers;
        self.bytes += other.bytes;
        self.pages += other.pages;
        self.damages += other.damages;
        self.damaged.extend(other.damaged);
        self.trees.extend(other.trees);
        self.damaged.truncate(MAX_LISTED);
    }
}
