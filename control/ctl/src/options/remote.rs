//! The options by which a process finds the other tiers.

use alluvium_process::CommandError;
use alluvium_process::cluster::Cluster;
use clap::Args;

use super::log::SecretOptions;

/// The log service of a cluster, by which everything else of the cluster is found.
#[derive(Args, Clone)]
pub struct ClusterArguments {
    /// Addresses of log nodes: host:port,host:port,host:port. The list need not be complete.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", required = true, value_delimiter = ',')]
    log: Vec<String>,

    #[command(flatten)]
    secret: SecretOptions,
}

impl ClusterArguments {
    /// Builds the arguments for a command whose `--log` is optional.
    pub fn new(log: Vec<String>, secret: SecretOptions) -> ClusterArguments {
        ClusterArguments { log, secret }
    }

    /// The cluster of a process that only calls others.
    pub fn cluster(&self) -> Result<Cluster, CommandError> {
        self.serving_at(&[])
    }

    /// The cluster of a process that other tiers call at these addresses.
    pub fn serving_at(&self, addresses: &[String]) -> Result<Cluster, CommandError> {
        Ok(Cluster::new(self.log.clone(), self.secret.read(addresses)?))
    }

    /// Reads the tokens and the certificates of `cluster` again whenever they change.
    pub fn renew_certificates(&self, cluster: &Cluster) -> Result<(), CommandError> {
        self.secret.renew(&cluster.secret)
    }
}
