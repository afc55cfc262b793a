//! [`Censuses`]: the numbers of sessions that gateways have recently sent to this compute.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_control::console::GatewaySessions;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The interval at which a gateway sends its census.
pub(super) const CENSUS_EVERY: Duration = Duration::from_secs(2);
/// The time after which a silent gateway is no longer listed.
const KEPT_FOR: Duration = CENSUS_EVERY.saturating_mul(3);
const MAX_GATEWAYS: usize = 64;

/// The last census of each gateway, with the time of its arrival.
#[derive(Default)]
pub(crate) struct Censuses(Mutex<BTreeMap<String, (Instant, GatewaySessions)>>);

impl Censuses {
    /// Records a census. Returns false if too many other gateways are listed.
    pub(super) fn record(&self, census: GatewaySessions) -> bool {
        let mut all = self.0.lock();
        all.retain(|name, (arrived, _)| arrived.elapsed() < KEPT_FOR && *name != census.gateway);
        let has_room = all.len() < MAX_GATEWAYS;
        if has_room {
            all.insert(census.gateway.clone(), (Instant::now(), census));
        }
        has_room
    }

    pub(crate) fn recent(&self) -> Vec<GatewaySessions> {
        let all = self.0.lock();
        all.values().filter(|(arrived, _)| arrived.elapsed() < KEPT_FOR).map(|(_, census)| census.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_list_is_bounded_and_forgets_silent_gateways() {
        let all = Censuses::default();
        let record = |number: usize| all.record(GatewaySessions { gateway: number.to_string(), ..Default::default() });
        assert!((0..MAX_GATEWAYS).all(record));
        assert_eq!([record(MAX_GATEWAYS), record(0)], [false, true]);
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(all.recent(), []);
        assert!(record(MAX_GATEWAYS));
    }
}
