//! The counts that show that the checks of a seed had something to check.

macro_rules! events {
    ($events:ident: $($(#[$comment:meta])* $name:ident,)*) => {
        /// The number of times that each kind of event has occurred in a seed.
        #[derive(Clone, Debug, Default)]
        pub struct $events {
            /// A hash of all messages of the log and of all bytes between SQL clients and nodes, with their times.
            pub trace: u64,
            $($(#[$comment])* pub $name: u64,)*
        }

        impl $events {
            /// The names of the counts.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];
        }
    };
}

events! {
    SqlEvents:
    /// The length of the seed in simulated milliseconds.
    simulated_ms,
    /// Transactions whose commit was acknowledged.
    acknowledged,
    /// Transactions that failed or were rolled back.
    refused,
    /// Transactions of unknown outcome that turned out to have committed.
    unknown_kept,
    /// Transactions of unknown outcome that turned out to be lost.
    unknown_lost,
    /// Acknowledged transactions with DDL.
    ddl_acknowledged,
    /// Transactions with DDL whose outcome was unknown.
    ddl_unknown,
    /// Values of the sequence that a client has received.
    sequence_values,
    /// Comparisons of a temporary table with the commits of its session.
    temporary_tables,
    /// Snapshots that were checked on a primary.
    primary_snapshots,
    /// Snapshots that were checked on a standby or a read replica.
    replica_snapshots,
    /// Snapshots of a replica whose session had begun under an earlier primary.
    outlived_primaries,
    /// Snapshots that were checked on a node of the subscriber.
    subscriber_snapshots,
    /// Transactions that the consumer of the slot has received for the first time.
    streamed,
    /// Transactions that the consumer has received again, because it had named no position.
    streamed_again,
    /// Streams that a replica has served.
    replica_streams,
    /// Slots whose stored position has reached the last transfer after the faults.
    slots_advanced,
    /// Runs of the job that have committed.
    job_runs,
    /// Runs that committed in a later attempt than their first.
    job_retries,
    /// Faults during the commit of a run.
    job_faults,
    /// Faults of the subscriber's primary.
    subscriber_faults,
    /// Primaries that were killed.
    crashes,
    /// Primaries that were paused.
    pauses,
    /// Primaries that were cut off from all but their clients.
    partitions,
    /// Switchovers that were ordered.
    switchovers,
    /// Primaries that were told to stop.
    stops,
    /// Leaders of the log that were killed.
    log_crashes,
    /// Standbys that became a primary.
    promotions,
    /// Steps of a primary's wall clock.
    clock_steps,
    /// Restores of `main` in place.
    restores,
    /// Restores of `main` that were undone.
    restores_undone,
    /// Restores of the subscriber, each of which was undone.
    subscriber_restores,
}

events! {
    GatewayEvents:
    /// Rows whose insertion was acknowledged.
    rows,
    /// Transfers whose commit was acknowledged.
    transfers,
    /// Transactions of several exchanges or with BEGIN that failed with 40001.
    failed_blocks,
    /// Other requests that failed with 40001.
    failed_requests,
    /// Connections of the gateway to a compute.
    connections,
    /// Connections that broke while their compute lived.
    cuts,
    /// Cuts after which the compute still received the rest of a request.
    late_requests,
    /// Cuts that lost the answer to a successful COMMIT.
    lost_commit_tags,
    /// Sessions that were parked when a fault began.
    parked,
    /// Primaries that were killed.
    crashes,
    /// Primaries that were paused or cut off.
    stalls,
    /// Primaries that were told to stop or to switch over.
    handovers,
    /// Standbys that became a primary.
    promotions,
}

events! {
    CurrentReadEvents:
    /// Commits that were acknowledged.
    commits,
    /// Reads that a replica or a standby has answered.
    replica_reads,
    /// Reads that a primary has answered.
    primary_reads,
    /// Reads that failed with 55000.
    refusals,
    /// Standbys that became a primary.
    promotions,
    /// Leaders of the log that were killed or cut off.
    log_elections,
    /// Restores in place of which the replica could not hear.
    restores,
}

events! {
    SchemaChangeEvents:
    /// Rewrites that have committed.
    rewrites,
    /// Index builds that have committed.
    builds,
    /// Checks that have committed.
    checks,
    /// Changes of only the catalog that have committed.
    catalog_changes,
    /// Changes of a partitioned table that have committed.
    partitioned,
    /// Transactions of writers whose commit was acknowledged.
    commits,
    /// Those that began after a statement had reported its progress, and were acknowledged before it ended.
    overlapping_commits,
    /// Statements that failed on a violating write.
    violated,
    /// Violating writes that failed on the new definition.
    violations_refused,
    /// Changes that were cancelled.
    cancelled,
    /// Statements that ROLLBACK TO has undone.
    rolled_back,
    /// Faults that began during a statement.
    faults_in_statements,
    /// Standbys that became a primary.
    promotions,
}
