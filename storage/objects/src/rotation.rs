//! [`Rotation`]: the part of unchanged data that a periodic check reads on one day.
//!
//! Stored objects never change, so a check reads each one when it is new, and again in a slow rotation. All rotations together read at
//! most a tenth of the stored bytes a day. An object's day follows from a hash of its name, so no list of checked objects is kept.

/// The percentage of the stored bytes that the page servers' scrubbers may read again each day.
pub const SCRUB_PERCENT: u64 = 6;
/// The percentage of the stored bytes that the scheduled verification of backups may read again each day.
pub const VERIFY_PERCENT: u64 = 4;
/// The bytes a day that a check may always read. A small database is therefore checked completely each time.
const MIN_BUDGET_BYTES: u64 = 64 << 20;

/// Returns the bytes a day that a check with a share of `percent` may read of unchanged data.
pub fn budget_bytes(stored_bytes: u64, percent: u64) -> u64 {
    (stored_bytes / 100 * percent).max(MIN_BUDGET_BYTES)
}

/// Some consecutive turns of a cycle. Each object belongs to one turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The number of turns in the cycle. It is at least 1.
    pub cycle: u64,
    /// The first turn that is due.
    pub first: u64,
    /// The number of turns that are due.
    pub count: u64,
}

impl Rotation {
    /// The rotation in which everything is due.
    pub const ALL: Rotation = Rotation { cycle: 1, first: 0, count: 1 };

    /// Returns the turns from `first` to `last` of a check that reads `check_bytes` in a cycle, and `budget_bytes` in a turn.
    pub fn within(check_bytes: u64, budget_bytes: u64, first: u64, last: u64) -> Rotation {
        let cycle = check_bytes.div_ceil(budget_bytes.max(1)).max(1);
        Rotation {
            cycle,
            first: first.min(last) % cycle,
            count: last.saturating_sub(first).saturating_add(1).min(cycle),
        }
    }

    /// Returns whether every object is due.
    pub fn is_complete(&self) -> bool {
        self.count >= self.cycle
    }

    /// Returns whether the object with this name is due.
    pub fn includes(&self, name: impl AsRef<[u8]>) -> bool {
        let turn = u64::from(crc32fast::hash(name.as_ref())) % self.cycle;
        (turn + self.cycle - self.first % self.cycle) % self.cycle < self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_reads_each_object_once_and_a_day_stays_near_the_budget() {
        const LAYER_BYTES: u64 = 64 << 20;
        let names: Vec<String> =
            (0..16_384).map(|number| format!("branches/1/shards/0/layers/00000001-{number:08x}")).collect();
        let stored_bytes = names.len() as u64 * LAYER_BYTES;
        let budget = budget_bytes(stored_bytes, SCRUB_PERCENT);
        let of_day = |day| Rotation::within(2 * stored_bytes, budget, day, day);
        let days = 20_000..20_000 + of_day(0).cycle;
        assert!(names.iter().all(|name| days.clone().filter(|day| of_day(*day).includes(name)).count() == 1));
        for day in days {
            let read_bytes = 2 * LAYER_BYTES * names.iter().filter(|name| of_day(day).includes(name)).count() as u64;
            assert!(read_bytes < budget / 4 * 5, "{read_bytes} bytes on day {day}");
        }
    }

    #[test]
    fn small_data_and_a_long_pause_make_everything_due() {
        assert!(Rotation::within(20 << 20, budget_bytes(10 << 20, SCRUB_PERCENT), 7, 7).is_complete());
        assert!(Rotation::within(1000, 100, 7, 16).is_complete());
        assert!(!Rotation::within(1000, 100, 7, 15).is_complete());
        // A clock that went back makes one turn due.
        assert_eq!(Rotation::within(1000, 100, 9, 7), Rotation { cycle: 10, first: 7, count: 1 });
    }
}
