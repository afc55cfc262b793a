//! The wall clocks of the processes. Each is wrong at times, for some seconds, in either direction.
//!
//! One process of a seed is wrong by up to 200 days, and the others by up to ten minutes. A deletion may rely on two clocks that agree,
//! so two clocks are never wrong by as much as a retention.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_logstore_api::time::WallTime;
use parking_lot::Mutex;

use super::{Dice, now_us, sleep};

/// The reading of a right clock at the start of a seed. A clock that is behind must not reach 1970.
const EPOCH_US: u64 = 1 << 50;
const SMALL_ERROR_US: u64 = 600_000_000;
const LARGE_ERROR_US: u64 = 200 * 86_400_000_000;

/// A process that has a wall clock of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Log,
    /// It makes the continuous backups.
    Control,
    Standby,
    /// It makes backups on demand, and restores.
    Ctl,
}

const PROCESSES: [Process; 4] = [Process::Log, Process::Control, Process::Standby, Process::Ctl];

/// The error of each clock. The archiver takes its clock as a plain function, and a process of the simulator runs one seed.
static ERRORS_US: [AtomicI64; PROCESSES.len()] = [const { AtomicI64::new(0) }; PROCESSES.len()];
/// For each reading of the log's clock, the true time at which it was first taken.
static LOG_READINGS: Mutex<BTreeMap<u64, u64>> = Mutex::new(BTreeMap::new());

impl Process {
    /// Its wall clock, in microseconds since 1970 UTC.
    pub fn clock_us(self) -> u64 {
        let reading_us = (EPOCH_US + now_us()).saturating_add_signed(ERRORS_US[self as usize].load(Ordering::Relaxed));
        if self == Process::Log {
            LOG_READINGS.lock().entry(reading_us).or_insert_with(now_us);
        }
        reading_us
    }

    /// The same as a [`WallTime`].
    pub fn now(self) -> WallTime {
        WallTime::from_unix_us(self.clock_us())
    }
}

/// The true time at which the log's clock showed `reading`.
pub fn true_time_us(reading: WallTime) -> u64 {
    *LOG_READINGS
        .lock()
        .get(&reading.to_unix_us())
        .expect("the time of a recovery point is a reading of the log's clock")
}

/// Makes the clocks wrong and right again, until the seed ends.
pub fn disturb(dice: &Dice) {
    let worst = PROCESSES[dice.between(0, PROCESSES.len() as u64 - 1) as usize];
    for process in PROCESSES {
        let dice = dice.clone();
        let most_us = if process == worst { LARGE_ERROR_US } else { SMALL_ERROR_US };
        tokio::spawn(async move {
            loop {
                sleep(dice.between(0, 10_000)).await;
                let error_us = dice.between(0, 2 * most_us).cast_signed() - most_us.cast_signed();
                ERRORS_US[process as usize].store(error_us, Ordering::Relaxed);
                sleep(dice.between(500, 6_000)).await;
                ERRORS_US[process as usize].store(0, Ordering::Relaxed);
            }
        });
    }
}
