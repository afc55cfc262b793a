//! The peers whose PROXY header is believed: addresses, networks and host names.

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use parking_lot::Mutex;

/// Interval at which host names are resolved. A container gets another address when it is recreated.
const RESOLVE_EVERY: Duration = Duration::from_secs(2);

/// An entry in the list of peers whose PROXY header is trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustedProxy {
    /// A network, or a single address.
    Network(IpNet),
    /// All addresses of a host name.
    Host(String),
}

impl FromStr for TrustedProxy {
    type Err = InvalidProxy;

    fn from_str(text: &str) -> Result<TrustedProxy, InvalidProxy> {
        let is_name = text.bytes().any(|byte| byte.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        match text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()) {
            Ok(network) => Ok(TrustedProxy::Network(network)),
            Err(_) if is_name => Ok(TrustedProxy::Host(text.to_owned())),
            Err(_) => Err(InvalidProxy(text.to_owned())),
        }
    }
}

/// The list of trusted proxies, with the current addresses of its host names.
#[derive(Debug, Default)]
pub struct TrustedProxies {
    entries: Vec<(TrustedProxy, Mutex<Vec<IpAddr>>)>,
}

impl TrustedProxies {
    /// Creates the list. Its host names have no addresses until [`TrustedProxies::resolve`] runs.
    pub fn new(entries: &[TrustedProxy]) -> TrustedProxies {
        TrustedProxies { entries: entries.iter().map(|entry| (entry.clone(), Mutex::default())).collect() }
    }

    /// Whether the PROXY header of a peer is trusted.
    pub fn contains(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.entries.iter().any(|(entry, resolved)| match entry {
            TrustedProxy::Network(network) => network.contains(&peer),
            TrustedProxy::Host(_) => resolved.lock().contains(&peer),
        })
    }

    /// Resolves the host names until it is dropped. A name that does not resolve has no addresses: its last ones may belong to
    /// another machine by now. No connection waits for the name server.
    pub async fn resolve(self: Arc<Self>) {
        let names = self.entries.iter().filter_map(|(entry, resolved)| match entry {
            TrustedProxy::Host(name) => Some(async move {
                loop {
                    let found = tokio::net::lookup_host((name.as_str(), 0)).await;
                    *resolved.lock() = found.into_iter().flatten().map(|address| address.ip().to_canonical()).collect();
                    tokio::time::sleep(RESOLVE_EVERY).await;
                }
            }),
            TrustedProxy::Network(..) => None,
        });
        let names: Vec<_> = names.collect();
        let _: Vec<()> = futures::future::join_all(names).await;
    }
}

/// A text that names no [`TrustedProxy`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address, a network such as 10.0.0.0/8, or a host name")]
pub struct InvalidProxy(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_peers_are_trusted() {
        let entries = ["10.1.0.0/16", "192.0.2.7", "fd00::/8", "balancer"].map(|text| text.parse().unwrap());
        let proxies = TrustedProxies::new(&entries);
        for peer in ["10.1.255.3", "::ffff:10.1.0.1", "192.0.2.7", "fd12::1"] {
            assert!(proxies.contains(peer.parse().unwrap()), "{peer}");
        }
        for peer in ["10.2.0.1", "192.0.2.6", "fe80::1", "127.0.0.1"] {
            assert!(!proxies.contains(peer.parse().unwrap()), "{peer}");
        }
        for wrong in ["", "10.0.0.0/33", "10.0.0", "host/8", "host:5432"] {
            assert!(wrong.parse::<TrustedProxy>().is_err(), "{wrong}");
        }
    }
}
