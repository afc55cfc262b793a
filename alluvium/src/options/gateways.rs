//! The options with which a compute serves gateways.

use std::path::PathBuf;
use std::time::Duration;

use alluvium_frontend::GatewaySettings;
use alluvium_process::{CommandError, size, tokens};
use clap::Args;

/// The options.
#[derive(Args)]
pub struct GatewayOptions {
    /// File with the token that gateways must present. Reloaded when it changes. Default: gateways are refused.
    #[arg(long, env = "ALLUVIUM_GATEWAY_TOKEN_FILE")]
    gateway_token_file: Option<PathBuf>,

    /// Idle time after which a session of a gateway is parked: it stays open, but takes no connection of the compute.
    #[arg(long, env = "ALLUVIUM_PARK_AFTER", default_value = "60s", value_parser = size::parse_duration)]
    park_after: Duration,
}

impl GatewayOptions {
    /// Loads the tokens, and follows them from then on. The call must be made within a tokio runtime.
    pub fn open(&self) -> Result<Option<GatewaySettings>, CommandError> {
        let tokens = self.gateway_token_file.as_deref().map(tokens::of_gateways).transpose()?;
        Ok(tokens.map(|tokens| GatewaySettings { tokens, park_after: self.park_after }))
    }
}
