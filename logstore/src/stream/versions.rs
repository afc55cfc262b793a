//! The versions of the log's two protocols.

use alluvium_transport::versions::{Parties, Versions};

/// The protocol versions between log nodes, and between nodes and operators. They must be raised with every change to
/// the commands or the state machine.
pub const PEER_VERSIONS: Versions = Versions { newest: 2, lowest: 2 };
/// The protocol versions between log nodes and their clients: computes, page servers and tools.
pub const CLIENT_VERSIONS: Versions = Versions { newest: 1, lowest: 1 };

/// The names of the two parties when a node checks a client's versions.
pub(crate) const NODE_AND_CLIENT: Parties<'_> =
    Parties { own: "the log node", other: "the client", protocol: "log client protocol" };
/// The names of the two parties when a client checks a node's versions.
pub(crate) const CLIENT_AND_NODE: Parties<'_> =
    Parties { own: "the client", other: "the log node", protocol: "log client protocol" };
