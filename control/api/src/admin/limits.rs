//! The limits of a branch over HTTP.

use std::ops::RangeInclusive;

use alluvium_directory::terms::ResourceLimits;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::body;
use super::error::ErrorBody;
use super::query::Query;
use super::resource::Branch;
use super::{Answer, Scope, Shared, openapi};

/// The largest count or time, which is that of an integer setting.
const MAX_COUNT: u64 = i32::MAX as u64;
/// The largest size. Every JSON reader represents it exactly.
const MAX_BYTES: u64 = 1 << 53;

/// The limits of a branch on each of its computes. They bind superusers too. An absent field has its default, which is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct BranchLimits {
    /// The maximum number of sessions. With 0, all logins are refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// The share of the processor under contention, from 1 to 1,000. The default is 25, and `main` has 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_weight: Option<u64>,
    /// The maximum size of the present data, including inherited data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The maximum number of statements that run at once. Others wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub active: Option<u64>,
    /// The maximum memory of all open transactions, at least 16 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// The maximum time of one statement, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// The rate of log beyond which writers are delayed, at least 1,024.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_bytes_per_second: Option<u64>,
}

impl BranchLimits {
    /// Converts stored limits to their resource. Returns `None` if all have their defaults.
    pub(super) fn of(limits: ResourceLimits) -> Option<BranchLimits> {
        let ResourceLimits { connections, cpu_weight, size_bytes, active, memory_bytes, time_ms, log_bytes_per_second } =
            limits;
        let shown =
            BranchLimits { connections, cpu_weight, size_bytes, active, memory_bytes, time_ms, log_bytes_per_second };
        (shown != BranchLimits::default()).then_some(shown)
    }

    /// Checks the range of each limit.
    pub(super) fn checked(self) -> Result<ResourceLimits, ErrorBody> {
        let within = |field: &str, value: Option<u64>, range: RangeInclusive<u64>| match value {
            Some(value) if !range.contains(&value) => {
                Err(ErrorBody::invalid(format!("{field} must be from {} to {}", range.start(), range.end())))
            }
            _ => Ok(value),
        };
        Ok(ResourceLimits {
            connections: within("connections", self.connections, 0..=MAX_COUNT)?,
            cpu_weight: within("cpuWeight", self.cpu_weight, 1..=1000)?,
            size_bytes: within("sizeBytes", self.size_bytes, 1..=MAX_BYTES)?,
            active: within("active", self.active, 1..=MAX_COUNT)?,
            memory_bytes: within("memoryBytes", self.memory_bytes, (16 << 20)..=MAX_BYTES)?,
            time_ms: within("timeMs", self.time_ms, 1..=MAX_COUNT)?,
            log_bytes_per_second: within("logBytesPerSecond", self.log_bytes_per_second, 1024..=MAX_BYTES)?,
        })
    }
}

/// Replaces the limits of a branch other than `main`. Its running computes follow within a second.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/branches/{branch}/limits",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = BranchLimits, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn set_limits(
    State(admin): Shared,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let limits = body::<BranchLimits>(&bytes)?.checked()?;
    admin.answer_branch(&admin.storage.set_limits(&branch, limits).await?).await
}
