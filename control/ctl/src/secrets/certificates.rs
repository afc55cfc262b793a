//! The certificates among a cluster's secrets.
//!
//! Each kind has an authority of its own, so the key of the store or of the clients' address does not open the ports between the tiers.

use std::collections::BTreeMap;

use alluvium_process::{CommandError, Context, command_error};
use alluvium_transport::tls::{Tls, trial};
use clap::Args;

use super::Files;

const KINDS: [&str; 3] = ["clients", "cluster", "store"];
const PARTS: [&str; 3] = ["authority", "certificate", "key"];
/// The text of the file `KIND-hosts` for an imported certificate, which must not be replaced. Otherwise that file lists
/// the certificate's names.
const IMPORTED: &str = "(imported)";

/// The names in the certificates. A certificate is issued again when they change.
#[derive(Args)]
pub struct CertificateArguments {
    /// With --distribute: host names and addresses at which clients reach the database and the console, besides localhost.
    #[arg(long, env = "ALLUVIUM_CLIENT_HOSTS", value_delimiter = ',')]
    client_hosts: Vec<String>,
    /// With --distribute: host names of the cluster's processes.
    #[arg(long, env = "ALLUVIUM_CLUSTER_HOSTS", value_delimiter = ',')]
    cluster_hosts: Vec<String>,
    /// With --distribute: host names of the object store.
    #[arg(long, env = "ALLUVIUM_STORE_HOSTS", value_delimiter = ',')]
    store_hosts: Vec<String>,
}

impl CertificateArguments {
    /// Issues the certificates that are missing or have other names. Their authorities stay.
    pub(super) fn issue(&self, files: &Files) -> Result<(), CommandError> {
        for (kind, hosts) in KINDS.into_iter().zip([&self.client_hosts, &self.cluster_hosts, &self.store_hosts]) {
            let hosts = hosts.iter().map(String::as_str).filter(|host| !host.is_empty());
            let hosts: Vec<String> = hosts.chain(["localhost", "127.0.0.1", "::1"]).map(str::to_owned).collect();
            let record = format!("{kind}-hosts");
            let listed = hosts.join(",");
            if files.has(&record) && [IMPORTED, &listed].contains(&files.read(&record)?.as_str()) {
                continue;
            }
            let new_key = trial::new_key()?;
            let authority_key = files.kept(&format!("{kind}-authority-key.pem"), || new_key)?;
            let made = trial::issue(&format!("Alluvium {kind} authority"), &authority_key, hosts);
            let made = made.with_context(|| format!("cannot generate a certificate for {listed}"))?;
            for (part, text) in PARTS.into_iter().zip([made.authority, made.certificate, made.key]) {
                files.write(&format!("{kind}-{part}.pem"), &text)?;
            }
            files.write(&record, &listed)?;
        }
        Ok(())
    }
}

/// Removes the certificates from the files that are `given` by name, checks them, and returns the files to write.
pub(super) fn take_imported(given: &mut BTreeMap<String, String>) -> Result<Vec<(String, String)>, CommandError> {
    let mut checked = Vec::new();
    for kind in KINDS {
        match PARTS.map(|part| given.remove_entry(&format!("{kind}-{part}.pem"))) {
            [None, None, None] => {}
            [Some(authority), Some(certificate), Some(key)] => {
                let loaded = Tls::new(authority.1.as_bytes(), certificate.1.as_bytes(), key.1.as_bytes());
                loaded.with_context(|| format!("--import: {kind}"))?;
                checked.extend([authority, certificate, key, (format!("{kind}-hosts"), IMPORTED.to_owned())]);
            }
            _ => {
                return Err(command_error!(
                    "--import needs all of {kind}-authority.pem, {kind}-certificate.pem and {kind}-key.pem"
                ));
            }
        }
    }
    Ok(checked)
}
