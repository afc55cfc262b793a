//! The checks of foreign keys, unique keys and exclusion constraints that follow a statement or wait for the commit.

mod checks;
mod deferred;
mod foreign_keys;
mod unique_checks;
