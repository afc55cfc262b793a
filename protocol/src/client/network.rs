//! [`Network`]: the way from a client to one host. The program uses TCP, and the simulator has a network of its own.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::Interrupt;

use super::{Client, ConnectionString};

/// A network in which hosts can be reached.
pub trait Network: Send + Sync {
    /// Connects to the only host of a connection string, and authenticates. The other arguments are those of [`Client::connect`].
    fn connect(
        &self,
        host: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Client>;
}

/// The network of the operating system, with TLS where a connection string asks for it.
pub struct Tcp;

impl Network for Tcp {
    fn connect(
        &self,
        host: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Client> {
        Client::connect_to_host(host, parameters, interrupt)
    }
}
