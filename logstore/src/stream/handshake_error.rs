//! [`HandshakeError`]: the reasons for refusing a connection.

use alluvium_transport::secret::MISMATCH;
use alluvium_transport::versions::VersionMismatch;

/// The reason why a log node refuses a client or a peer. Its text is sent to the other side.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("this log node speaks version {spoken} of the WAL stream protocol")]
    WrongPreface { spoken: u8 },
    #[error("this log node has no peers")]
    NoPeers,
    #[error("{MISMATCH}")]
    WrongSecret,
    #[error("wrong cluster: this node belongs to log cluster {cluster:?}")]
    WrongCluster { cluster: String },
    #[error("{with} has an encryption key and {without} has none; all nodes need one, or none")]
    MixedEncryption { with: String, without: String },
    #[error(transparent)]
    Versions(#[from] VersionMismatch),
}
