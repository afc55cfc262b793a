//! The extension `moddatetime`: a trigger function that stores the time of an update. The session runs it.

use super::{AvailableExtension, Oids};
use crate::DataType;
use crate::functions::framework::define::scalar;
use crate::functions::system::trigger::not_a_trigger;

/// The extension `moddatetime`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    functions: &[&[scalar("moddatetime", &[], DataType::TRIGGER, not_a_trigger).volatile()]],
    oids: Oids { functions: "moddatetime 9450()", ..Oids::NONE },
    ..AvailableExtension::new("moddatetime", "1.0", "functions for tracking last modification time")
};
