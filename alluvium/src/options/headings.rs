//! Headings of the servers' options in `--help`. An option has the same heading in every role.

/// Each heading with the beginnings of its options' names. The first match counts; other options stay under "Options".
const HEADINGS: [(&str, &str); 13] = [
    (
        "Connections",
        "listen read-listen admin-listen peer-listen advertise max-connections proxy- trusted-proxies domain hold- park-",
    ),
    ("Access rules and auditing", "hba- tls-client- max-failed- audit- export-"),
    ("Authentication and TLS", "tls- require- initial-password tokens cluster-token cluster-tls- gateway-token"),
    (
        "Memory and local disk",
        "memory min-memory max-memory columnar- cache disk-cache spill- temp-dir no-warm-up replay-",
    ),
    ("Replicas and failover", "replica transient standby pool takeover- drain- log-silence"),
    ("Logical replication", "max-replication- max-slot-"),
    ("Branches and history", "branch retention retain-"),
    ("Backpressure", "ingest-lag flush-lag archive-lag"),
    ("Planner statistics", "autovacuum"),
    ("Object store", "store"),
    ("Encryption at rest", "encryption-"),
    ("Log archive", "archive no-archive"),
    ("Backups", "backup-"),
];

/// Puts an option under its heading.
pub fn group(option: clap::Arg) -> clap::Arg {
    let name = option.get_long().unwrap_or_default();
    match HEADINGS.iter().find(|(_, prefixes)| prefixes.split(' ').any(|prefix| name.starts_with(prefix))) {
        Some((heading, _)) => option.help_heading(*heading),
        None => option,
    }
}
