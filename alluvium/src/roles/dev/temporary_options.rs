//! The options of `alluvium dev --temporary`: those that it accepts, their defaults, and the environment that it ignores.

use clap::Arg;

/// The options that have another default in a temporary server.
const DEFAULTS: [(&str, &str); 5] = [
    ("listen", "127.0.0.1:0"),
    ("read-listen", "127.0.0.1:0"),
    ("admin-listen", "127.0.0.1:0"),
    ("http-listen", "127.0.0.1:0"),
    ("branch-computes", "64"),
];

/// The beginnings of the names of the other options that it accepts. None of them names a store, a key or a command. An option that is
/// added to `dev` is refused until it is listed here.
const ACCEPTED: [&str; 12] = [
    "temporary",
    "autovacuum",
    "branch-memory",
    "columnar-",
    "http-origins",
    "max-connections",
    "max-failed-logins",
    "max-replication-slots",
    "memory",
    "replicas",
    "spill-limit",
    "time-zone-directory",
];

/// Adds the effect of `--temporary` to the definition of an option of `dev`.
pub fn restrict(option: Arg) -> Arg {
    let name = option.get_long().unwrap_or_default();
    match DEFAULTS.iter().find(|(known, _)| *known == name) {
        Some((_, default)) => option.default_value_if("temporary", "true", *default),
        None if ACCEPTED.iter().any(|prefix| name.starts_with(prefix)) => option,
        None => option.conflicts_with("temporary"),
    }
}

/// Whether the command line asks for a temporary server. The parser cannot tell, because it already reads the environment.
pub fn is_requested() -> bool {
    let mut words = std::env::args_os().skip(1);
    words.next().is_some_and(|word| word == "dev") && words.any(|word| word == "--temporary")
}

/// Removes all `ALLUVIUM_*` variables from the environment. They may describe a database in production.
///
/// # Safety
///
/// No other thread may use the environment meanwhile.
pub unsafe fn forget_environment() {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ALLUVIUM_")) {
        // SAFETY: the caller guarantees it.
        unsafe { std::env::remove_var(name) };
    }
}
