//! Which versions of a protocol two programs have in common: told when a connection is opened, before anything else is sent.
//!
//! Log entries go from node to node as one version writes them, and a node that met one which it cannot read would have to
//! stop; a client whose append meant something else to the node would write something else than was asked. So programs that have no
//! version in common do not talk at all, and say why.

use std::fmt;

/// The versions of a protocol that a program speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The version that the program writes, which is also the newest version that it reads.
    pub newest: u32,
    /// The oldest version that the program reads.
    pub lowest: u32,
}

/// The protocol versions between the clients and servers of all gRPC services: pages, compaction jobs, forwarded queries
/// and the log.
pub const SERVICE_VERSIONS: Versions = Versions { newest: 1, lowest: 1 };
/// The version of a peer that names none: it predates this handshake.
const UNTOLD: u32 = 1;

/// The two sides, for error messages.
#[derive(Clone, Copy)]
pub struct Parties<'a> {
    /// The side that checks.
    pub own: &'a str,
    /// The side that announced its versions.
    pub other: &'a str,
    /// Name of the protocol.
    pub protocol: &'a str,
}

/// The error for two programs that have no version of a protocol in common.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct VersionMismatch {
    own: Versions,
    other: Versions,
    own_name: String,
    other_name: String,
    protocol: String,
}

impl fmt::Display for VersionMismatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let VersionMismatch { own, other, own_name, other_name, protocol } = self;
        let older = if other.newest < own.lowest { other_name } else { own_name };
        write!(
            formatter,
            "{other_name} speaks versions {} to {} of the {protocol}, {own_name} {} to {}: upgrade {older} first",
            other.lowest, other.newest, own.lowest, own.newest
        )
    }
}

impl From<VersionMismatch> for tonic::Status {
    fn from(mismatch: VersionMismatch) -> Self {
        Self::failed_precondition(mismatch.to_string())
    }
}

impl Versions {
    /// Returns the versions that a peer has announced. Zero means that it announced none.
    pub fn told(newest: u32, lowest: u32) -> Versions {
        let told = |version: u32| if version == 0 { UNTOLD } else { version };
        Versions { newest: told(newest), lowest: told(lowest) }
    }

    /// Reads what [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Versions> {
        let (lowest, newest) = text.split_once('-')?;
        Some(Versions::told(newest.parse().ok()?, lowest.parse().ok()?))
    }

    /// Checks that the two sides have a version in common. The error lists the versions of each side, and says which
    /// side must be upgraded.
    pub fn check(self, other: Versions, parties: Parties<'_>) -> Result<(), VersionMismatch> {
        if other.newest >= self.lowest && other.lowest <= self.newest {
            return Ok(());
        }
        Err(VersionMismatch {
            own: self,
            other,
            own_name: parties.own.to_owned(),
            other_name: parties.other.to_owned(),
            protocol: parties.protocol.to_owned(),
        })
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.lowest, self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTIES: Parties<'_> = Parties { own: "the log node", other: "the client", protocol: "protocol" };

    #[test]
    fn versions_overlap_or_are_refused() {
        let own = Versions { newest: 4, lowest: 3 };
        let cases = [
            (0, 0, Some("upgrade the client first")),
            (2, 1, Some("upgrade the client first")),
            (3, 1, None),
            (3, 3, None),
            (4, 4, None),
            (9, 4, None),
            (9, 5, Some("upgrade the log node first")),
        ];
        for (newest, lowest, refusal) in cases {
            let other = Versions::told(newest, lowest);
            let outcome = own.check(other, PARTIES);
            match refusal {
                None => assert_eq!(outcome, Ok(()), "{lowest} to {newest}"),
                Some(which) => {
                    let told = outcome.expect_err("no version in common").to_string();
                    let both = format!("versions {} to {} of", other.lowest, other.newest);
                    assert!(told.contains(&both) && told.contains("the log node 3 to 4"), "{told}");
                    assert!(told.ends_with(which), "{told}");
                }
            }
            // The other side comes to the same.
            assert_eq!(other.check(own, PARTIES).is_ok(), refusal.is_none(), "{lowest} to {newest}");
            assert_eq!(Versions::parse(&other.to_string()), Some(other));
        }
        for text in ["", "1", "-", "1-", "-1", "1-x", "1-2-3", "-1-2"] {
            assert_eq!(Versions::parse(text), None, "{text}");
        }
    }
}
