//! The tests of the SQL engine on a store in memory. They are one binary, because each further binary links the whole engine again.
//!
//! `tests/run sql sessions::` runs those of one folder.

#[path = "../../compute/node/src/assembly.rs"]
mod assembly;
#[path = "../../tests/harness/scripts.rs"]
mod scripts;

mod formats;
mod golden;
mod monitoring;
mod planner;
mod random_views;
mod servers;
mod sessions;
mod support;
