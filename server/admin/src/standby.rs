//! The status of a regional standby.

use std::sync::Arc;

use alluvium_backup::region::{Follower, FollowerState};
use alluvium_control::status;
use alluvium_control::status::{Assignment, ClusterStatus, RegionalStandbyStatus, StatusSource};
use alluvium_logstore_api::time::WallTime;
use async_trait::async_trait;

use crate::status::Tiers;

/// The status source of a regional standby, which combines the status of the replica and of the backup follower.
pub struct StandbyTiers {
    /// The replica.
    pub tiers: Tiers,
    /// The follower of the backups.
    pub follower: Arc<Follower>,
}

#[async_trait]
impl StatusSource for StandbyTiers {
    fn role(&self) -> (status::Role, Assignment) {
        self.tiers.role()
    }

    fn lag_bytes(&self) -> u64 {
        self.tiers.lag_bytes() + self.follower.status().replay_bytes
    }

    /// Returns the status of the regional standby. A problem in following the backups leaves the process healthy,
    /// because reads continue and a restart would only lose the caches.
    async fn status(&self) -> ClusterStatus {
        let mut status = self.tiers.status().await;
        let found = self.follower.status();
        status.reasons.extend(found.problem);
        if found.state == FollowerState::Starting && status.reasons.is_empty() {
            status.reasons.push("no backup has been read yet".to_owned());
        }
        let time = |time: WallTime| {
            jiff::Timestamp::from_microsecond(time.to_unix_us().cast_signed()).ok().map(|time| format!("{time:.3}"))
        };
        let regional_standby = Some(RegionalStandbyStatus {
            state: found.state.name().to_owned(),
            backup: found.backup,
            recovery_time: found.recovery_time.and_then(time),
            lag_seconds: found.lag.map(|lag| lag.as_secs_f64()),
            lag_is_measured: found.is_lag_measured,
            replay_bytes: found.replay_bytes,
        });
        ClusterStatus { regional_standby, ..status }
    }
}
