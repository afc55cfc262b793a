//! Options about the log cluster that several subcommands share, and clients made from them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use alluvium_cluster::check_address;
use alluvium_process::reload::read;
use alluvium_process::{CommandError, Context, command_error, reload, tokens};
use alluvium_protocol::peer_user::Ends;
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::Tls;
use clap::Args;

/// Which log cluster, and how one proves to belong to it.
#[derive(Args, Clone)]
pub struct ClusterOptions {
    /// ID of the log cluster. Nodes with different IDs reject each other.
    #[arg(long, env = "ALLUVIUM_CLUSTER_ID")]
    pub cluster_id: String,

    #[command(flatten)]
    pub secret: SecretOptions,
}

/// How a process proves to belong to its cluster.
#[derive(Args, Clone)]
pub struct SecretOptions {
    /// File with the token that all processes of the cluster share, at least 16 characters long. Without it, only loopback
    /// addresses are allowed. Changes take effect within a second.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TOKEN_FILE", global = true)]
    cluster_token_file: Option<PathBuf>,

    /// PEM file with the CA certificate for mutual TLS between the cluster's processes. All processes need the three
    /// --cluster-tls files, which are reloaded when they change. `alluvium ctl certificates` generates files for testing.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TLS_AUTHORITY", global = true, requires = "cluster_tls_certificate")]
    cluster_tls_authority: Option<PathBuf>,

    /// PEM file with this process's certificate, which must name the host at which others reach it.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TLS_CERTIFICATE", global = true, requires = "cluster_tls_key")]
    cluster_tls_certificate: Option<PathBuf>,

    /// PEM file with the private key of --cluster-tls-certificate.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TLS_KEY", global = true, requires = "cluster_tls_authority")]
    cluster_tls_key: Option<PathBuf>,
}

/// Contents of the authority's certificate, the process's own, and its key.
type CertificateFiles = [Vec<u8>; 3];

impl SecretOptions {
    /// Reads the cluster secret. A process that listens at `addresses` may run without a secret only if all of them are
    /// on loopback. It then admits only its own user and root.
    pub fn read(&self, addresses: &[String]) -> Result<Secret, CommandError> {
        let secret = self.read_token(addresses)?;
        match self.certificates()? {
            None => Ok(secret),
            Some([authority, certificate, key]) => {
                let tls = Tls::new(&authority, &certificate, &key).context("--cluster-tls-…")?;
                Ok(secret.with_tls(tls))
            }
        }
    }

    /// Reads the tokens and the certificates again when they change, for as long as the process runs. To be called within a
    /// tokio runtime.
    pub fn renew(&self, secret: &Secret) -> Result<(), CommandError> {
        if let Some(path) = self.cluster_token_file.clone() {
            let secret = secret.clone();
            tokens::follow(path.clone(), "cluster", move |text| {
                tokens::cluster_tokens(text, &path).map(|tokens| secret.replace(&tokens))
            });
        }
        let Some(tls) = secret.tls().cloned() else { return Ok(()) };
        let options = self.clone();
        let paths = [&self.cluster_tls_authority, &self.cluster_tls_certificate, &self.cluster_tls_key];
        reload::follow("cluster-tls", paths.into_iter().flatten().cloned().collect(), move || {
            let Some([authority, certificate, key]) = options.certificates()? else { return Ok(()) };
            tls.replace(&authority, &certificate, &key).map_err(CommandError::from)
        })
    }

    fn certificates(&self) -> Result<Option<CertificateFiles>, CommandError> {
        let paths = (&self.cluster_tls_authority, &self.cluster_tls_certificate, &self.cluster_tls_key);
        let (Some(authority), Some(certificate), Some(key)) = paths else { return Ok(None) };
        Ok(Some([read(authority)?, read(certificate)?, read(key)?]))
    }

    fn read_token(&self, addresses: &[String]) -> Result<Secret, CommandError> {
        if let Some(path) = &self.cluster_token_file {
            return read_secret(path);
        }
        match addresses.iter().find(|address| !is_loopback(address)) {
            None if !Ends::HAVE_KNOWN_USERS && !addresses.is_empty() => {
                Err(command_error!("this system cannot tell the users of loopback apart: give --cluster-token-file"))
            }
            None => Ok(Secret::checking_callers(|client, server| Box::pin(Ends { client, server }.is_from_owner()))),
            Some(address) => Err(command_error!(
                "{address} is not a loopback address: the cluster's processes need a shared secret, --cluster-token-file"
            )),
        }
    }
}

fn read_secret(path: &Path) -> Result<Secret, CommandError> {
    let secret = Secret::default();
    secret.replace(&tokens::cluster_tokens(&tokens::read(path)?, path)?);
    Ok(secret)
}

/// Returns whether the host in `host:port` is a loopback address or `localhost`.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Reads `1=host:port,2=host:port`.
pub fn parse_peers(text: &str) -> Result<BTreeMap<u64, String>, CommandError> {
    let mut peers = BTreeMap::new();
    for part in text.split(',') {
        let wrong = || command_error!("invalid log node list: {part:?} is not of the form 1=host:port");
        let (node, address) = part.trim().split_once('=').ok_or_else(wrong)?;
        let node: u64 = node.trim().parse().map_err(|_| wrong())?;
        if peers.insert(node, check_address(address.trim())?).is_some() {
            return Err(command_error!("log node {node} is listed twice"));
        }
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use super::{is_loopback, parse_peers};

    #[test]
    fn peers_and_addresses() {
        let peers = parse_peers("1=127.0.0.1:7001, 2=log-2:7001").expect("well-formed");
        assert_eq!(peers.into_iter().collect::<Vec<_>>(), [(1, "127.0.0.1:7001".into()), (2, "log-2:7001".into())]);
        for wrong in ["", "1", "1=", "1=host", "1=host:0", "x=host:1", "1=a:1,1=b:1"] {
            assert!(parse_peers(wrong).is_err(), "{wrong}");
        }
        for (address, expected) in
            [("127.0.0.1:1", true), ("[::1]:1", true), ("localhost:1", true), ("10.0.0.1:1", false), ("a:1", false)]
        {
            assert_eq!(is_loopback(address), expected, "{address}");
        }
    }
}
