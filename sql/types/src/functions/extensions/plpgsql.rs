//! The extension `plpgsql`. The language itself is part of the server.

use super::{AvailableExtension, Presence};

/// The extension `plpgsql`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    relocatable: false,
    presence: Presence::Permanent,
    ..AvailableExtension::new("plpgsql", "1.0", "PL/pgSQL procedural language")
};
