//! Names of the metrics that the clients of page servers report too.

/// Background work that failed and is repeated, by kind.
pub const BACKGROUND_FAILURES: &str = "alluvium_pageserver_background_failures_total";
/// Reads of a compute that were late and also went to another server, by the tier that was late.
pub const HEDGED_READS: &str = "alluvium_hedged_reads_total";
