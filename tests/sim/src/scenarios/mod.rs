//! Scenarios that run beside the random faults of ordinary seeds.

pub(crate) mod ageing;
pub(crate) mod histories;
pub(crate) mod latency;
pub(crate) mod log_minority;
pub(crate) mod outage;
pub(crate) mod outage_reads;
pub(crate) mod pauses;
pub(crate) mod restore;
pub(crate) mod sql;
pub(crate) mod takeovers;
pub(crate) mod zones;
