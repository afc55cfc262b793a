//! `alluvium ctl branch limit`: shows and changes the limits of a branch.

use std::time::Duration;

use alluvium_control::admin::{Branch, BranchLimits};
use alluvium_process::{CommandError, size};
use axum::http::Method;
use clap::Args;

use super::path;
use crate::api::Api;
use crate::output::{self, row, table};

/// The options that limit a branch.
#[derive(Args)]
pub struct LimitArguments {
    /// Maximum number of sessions; 0 refuses all logins.
    #[arg(long)]
    connections: Option<u64>,
    /// Share of the processor under contention, from 1 to 1000. Default: 25, where main has 100.
    #[arg(long)]
    cpu_weight: Option<u64>,
    /// Maximum size of the present data, including inherited data, such as 10GiB.
    #[arg(long, value_parser = size::parse)]
    size: Option<u64>,
    /// Maximum number of statements that run at once. Others wait.
    #[arg(long)]
    active: Option<u64>,
    /// Maximum memory of all open transactions, such as 512MiB.
    #[arg(long, value_parser = size::parse)]
    memory: Option<u64>,
    /// Maximum time of one statement, such as 30s.
    #[arg(long, value_parser = size::parse_duration)]
    statement_time: Option<Duration>,
    /// Log per second beyond which writers are delayed, such as 5MiB.
    #[arg(long, value_parser = size::parse)]
    log_rate: Option<u64>,
}

impl LimitArguments {
    /// Returns `limits` with the given options in place of their fields.
    pub(super) fn applied_to(&self, limits: BranchLimits) -> BranchLimits {
        let time_ms = self.statement_time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        BranchLimits {
            connections: self.connections.or(limits.connections),
            cpu_weight: self.cpu_weight.or(limits.cpu_weight),
            size_bytes: self.size.or(limits.size_bytes),
            active: self.active.or(limits.active),
            memory_bytes: self.memory.or(limits.memory_bytes),
            time_ms: time_ms.or(limits.time_ms),
            log_bytes_per_second: self.log_rate.or(limits.log_bytes_per_second),
        }
    }
}

/// Changes the given limits, and prints all of them. With `resets`, the others get their defaults.
pub(super) async fn run(name: &str, given: &LimitArguments, resets: bool, api: &Api) -> Result<(), CommandError> {
    let mut branch: Branch = api.get(&path(name)).await?;
    let present = branch.limits.unwrap_or_default();
    let wanted = given.applied_to(if resets { BranchLimits::default() } else { present });
    if wanted != present {
        branch = api.call(Method::PUT, &format!("{}/limits", path(name)), &wanted).await?;
    }
    api.output.show(&branch.limits.unwrap_or_default(), print);
    Ok(())
}

fn print(limits: &BranchLimits) {
    let number = |value: u64| value.to_string();
    let rows = [
        ("connections", limits.connections.map(number)),
        ("cpu-weight", limits.cpu_weight.map(number)),
        ("size", limits.size_bytes.map(output::size)),
        ("active", limits.active.map(number)),
        ("memory", limits.memory_bytes.map(output::size)),
        ("statement-time", limits.time_ms.map(|ms| format!("{:?}", Duration::from_millis(ms)))),
        ("log-rate", limits.log_bytes_per_second.map(|rate| format!("{}/s", output::size(rate)))),
    ];
    table(&["limit", "value"], rows.iter().map(|(name, value)| row![name, value.as_deref().unwrap_or("(default)")]));
}
