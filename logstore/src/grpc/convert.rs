//! Conversions between wire messages and this crate's types.

use std::time::Duration;

use alluvium_logstore_api::client::{LogError, MetadataValue, ReplicaReport, ReplicaStatus, StatusCaller};
use alluvium_logstore_api::liveness::Primary;
use alluvium_proto::logstore::failure::Kind;
use alluvium_proto::logstore::{Failure, Position, Replica, StatusRequest};
use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};

pub(crate) fn to_position(LogPosition { term_id, index }: LogPosition) -> Position {
    Position { term_id, index }
}

pub(crate) fn from_position(Position { term_id, index }: Position) -> LogPosition {
    LogPosition { term_id, index }
}

/// An error as a message.
pub(crate) fn to_failure(error: LogError) -> Failure {
    let empty = Failure::default();
    match error {
        LogError::Fenced { branch, epoch, current, end_lsn } => Failure {
            kind: Kind::Fenced.into(),
            branch: branch.0,
            epoch: epoch.0,
            current_epoch: current.0,
            actual_lsn: end_lsn.0,
            ..empty
        },
        LogError::Gap { branch, start_lsn, end_lsn } => {
            Failure { kind: Kind::Gap.into(), branch: branch.0, asked_lsn: start_lsn.0, actual_lsn: end_lsn.0, ..empty }
        }
        LogError::Trimmed { branch, asked, first_lsn } => Failure {
            kind: Kind::Trimmed.into(),
            branch: branch.0,
            asked_lsn: asked.0,
            actual_lsn: first_lsn.0,
            ..empty
        },
        LogError::TooLarge { branch, bytes, limit_bytes } => Failure {
            kind: Kind::TooLarge.into(),
            branch: branch.0,
            bytes: bytes as u64,
            limit_bytes: limit_bytes as u64,
            ..empty
        },
        LogError::NotLeader { leader } => {
            Failure { kind: Kind::NotLeader.into(), leader: leader.unwrap_or_default(), ..empty }
        }
        LogError::Unavailable { reason } => Failure { kind: Kind::Unavailable.into(), reason, ..empty },
        LogError::NoSpace { reason } => Failure { kind: Kind::NoSpace.into(), reason, ..empty },
        LogError::Corrupt { reason } => Failure { kind: Kind::Corrupt.into(), reason, ..empty },
        LogError::RolledBack { reason } => Failure { kind: Kind::RolledBack.into(), reason, ..empty },
        LogError::Invalid { reason } => Failure { kind: Kind::Invalid.into(), reason, ..empty },
    }
}

/// A status request as a message.
pub(super) fn status_request(branch: BranchId, asker: &StatusCaller) -> StatusRequest {
    let leaving = matches!(asker, StatusCaller::Leaving(_) | StatusCaller::ReplicaLeaving(_));
    let (epoch, replica) = match asker {
        StatusCaller::Other => (0, None),
        StatusCaller::Writer(epoch) | StatusCaller::Leaving(epoch) => (epoch.0, None),
        StatusCaller::ReplicaLeaving(name) => (0, Some(Replica { name: name.clone(), ..Replica::default() })),
        StatusCaller::Replica(report) => {
            (0, Some(to_replica(ReplicaStatus { report: report.clone(), silence: Duration::ZERO })))
        }
    };
    StatusRequest { branch: branch.0, epoch, replica, leaving, seen: None }
}

/// The branch and the caller of a status request.
pub(super) fn from_status_request(request: StatusRequest) -> (BranchId, StatusCaller) {
    let asker = match (request.replica, request.epoch) {
        (Some(replica), _) if request.leaving => StatusCaller::ReplicaLeaving(replica.name),
        (Some(replica), _) => StatusCaller::Replica(from_replica(replica).report),
        (None, 0) => StatusCaller::Other,
        (None, epoch) if request.leaving => StatusCaller::Leaving(Epoch(epoch)),
        (None, epoch) => StatusCaller::Writer(Epoch(epoch)),
    };
    (BranchId(request.branch), asker)
}

/// A read replica as a message.
pub(super) fn to_replica(status: ReplicaStatus) -> Replica {
    let ReplicaStatus { report: ReplicaReport { name, applied_lsn, lag }, silence } = status;
    let lag_us = lag.as_micros() as u64;
    let silence_ms = silence.as_millis() as u64;
    Replica { name, applied_lsn: applied_lsn.0, lag_us, silence_ms }
}

/// The read replica in a message.
pub(super) fn from_replica(replica: Replica) -> ReplicaStatus {
    let Replica { name, applied_lsn, lag_us, silence_ms } = replica;
    let report = ReplicaReport { name, applied_lsn: Lsn(applied_lsn), lag: Duration::from_micros(lag_us) };
    ReplicaStatus { report, silence: Duration::from_millis(silence_ms) }
}

/// A primary as a message. Its lease is rounded up.
pub(super) fn to_primary(Primary { epoch, lease, address }: Primary) -> alluvium_proto::logstore::Primary {
    alluvium_proto::logstore::Primary { epoch: epoch.0, lease_ms: lease.as_nanos().div_ceil(1_000_000) as u64, address }
}

/// The primary in a message.
pub(super) fn from_primary(primary: alluvium_proto::logstore::Primary) -> Primary {
    Primary { epoch: Epoch(primary.epoch), lease: Duration::from_millis(primary.lease_ms), address: primary.address }
}

/// Returns the error for a gRPC call that got no response.
pub(super) fn unavailable(status: &tonic::Status) -> LogError {
    LogError::Unavailable { reason: format!("{}: {}", status.code(), status.message()) }
}

/// The error in a message. An unknown kind, of a newer server, counts as unavailable: the outcome is not known.
pub(crate) fn from_failure(failure: Failure) -> LogError {
    let branch = BranchId(failure.branch);
    let asked = Lsn(failure.asked_lsn);
    let actual = Lsn(failure.actual_lsn);
    let kind = failure.kind();
    let reason = failure.reason;
    match kind {
        Kind::Fenced => LogError::Fenced {
            branch,
            epoch: Epoch(failure.epoch),
            current: Epoch(failure.current_epoch),
            end_lsn: actual,
        },
        Kind::Gap => LogError::Gap { branch, start_lsn: asked, end_lsn: actual },
        Kind::Trimmed => LogError::Trimmed { branch, asked, first_lsn: actual },
        Kind::TooLarge => {
            LogError::TooLarge { branch, bytes: failure.bytes as usize, limit_bytes: failure.limit_bytes as usize }
        }
        Kind::NotLeader => LogError::NotLeader { leader: Some(failure.leader).filter(|leader| !leader.is_empty()) },
        Kind::NoSpace => LogError::NoSpace { reason },
        Kind::Corrupt => LogError::Corrupt { reason },
        Kind::RolledBack => LogError::RolledBack { reason },
        Kind::Invalid => LogError::Invalid { reason },
        Kind::Unavailable => LogError::Unavailable { reason },
    }
}

/// A metadata value with its key.
pub(super) fn to_value(key: String, value: MetadataValue) -> alluvium_proto::logstore::MetadataValue {
    alluvium_proto::logstore::MetadataValue { key, version: value.version, bytes: value.bytes }
}

/// Converts a wire message to a metadata key and value.
pub(super) fn from_value(value: alluvium_proto::logstore::MetadataValue) -> (String, MetadataValue) {
    (value.key, MetadataValue { version: value.version, bytes: value.bytes })
}
