//! The option `--zone`.

use alluvium_process::{CommandError, command_error};
use clap::Args;

const MAX_NAME_BYTES: usize = 63;

/// The zone of a process.
#[derive(Args, Clone)]
pub struct ZoneArguments {
    /// Failure domain of this process, such as us-east-1a. Standbys and secondary copies of shards are placed in other zones
    /// than their primaries, and computes prefer to read from their own zone.
    #[arg(long, env = "ALLUVIUM_ZONE", value_parser = check_zone)]
    zone: Option<String>,
}

impl ZoneArguments {
    /// Returns the name of the zone, or an empty string for none.
    pub fn name(&self) -> &str {
        self.zone.as_deref().unwrap_or_default()
    }
}

/// Checks the name of a zone. An empty name means no zone, because Kubernetes passes that for a label that a pod lacks.
fn check_zone(text: &str) -> Result<String, CommandError> {
    if text.is_empty() { Ok(String::new()) } else { check_name(text) }
}

/// Checks the name of a zone or a cache node.
pub fn check_name(text: &str) -> Result<String, CommandError> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    match is_plain && (1..=MAX_NAME_BYTES).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err(command_error!(
            "a zone or node name must have 1 to {MAX_NAME_BYTES} letters, digits, hyphens, \
            underscores and dots"
        )),
    }
}
