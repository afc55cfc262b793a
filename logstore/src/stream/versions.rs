//! The versions of the log's two protocols.

use alluvium_transport::versions::{Parties, Versions};

/// Between log nodes, and between them and operators. To be raised with every change of the commands or the state machine.
pub const PEER_VERSIONS: Versions = Versions { newest: 2, lowest: 2 };
/// Between log nodes and the log's writers and readers: computes, page servers and tools.
pub const CLIENT_VERSIONS: Versions = Versions { newest: 1, lowest: 1 };

/// A node that checks a client.
pub(crate) const NODE_AND_CLIENT: Parties<'_> =
    Parties { own: "the log node", other: "the client", protocol: "log client protocol" };
/// A client that checks a node.
pub(crate) const CLIENT_AND_NODE: Parties<'_> =
    Parties { own: "the client", other: "the log node", protocol: "log client protocol" };
