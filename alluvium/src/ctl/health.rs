//! `alluvium ctl health`, and private files: an image without a shell has no other tools for them.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// Settings of `alluvium ctl health`.
#[derive(Args)]
pub struct HealthArguments {
    /// Admin port of the process: host:port.
    #[arg(env = "ALLUVIUM_HEALTH_ADDRESS", default_value = "127.0.0.1:8432")]
    address: String,
    /// The port speaks HTTPS, and a certificate in this file vouches for it (PEM).
    #[arg(long, env = "ALLUVIUM_HEALTH_AUTHORITY")]
    authority: Option<PathBuf>,
    /// What to ask for: /healthz, /readyz, /primary, /replica or /read-only.
    #[arg(default_value = "/healthz")]
    path: String,
}

/// A process answers at once, or is not well.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Asks a process whether it is well; an error if it is not. A compute that is idle is.
pub fn health(arguments: &HealthArguments) -> Result<(), String> {
    let HealthArguments { address, authority, path } = arguments;
    let cannot = |error: std::io::Error| format!("{address} does not answer: {error}");
    let found = address.to_socket_addrs().map_err(cannot)?.next().ok_or_else(|| format!("{address} is nowhere"))?;
    let stream = TcpStream::connect_timeout(&found, ANSWER_WITHIN).map_err(cannot)?;
    stream.set_read_timeout(Some(ANSWER_WITHIN)).map_err(cannot)?;
    let answer = match authority {
        None => ask(stream, path).map_err(cannot)?,
        Some(authority) => {
            let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
            ask(encrypted(stream, host, authority)?, path).map_err(cannot)?
        }
    };
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    if head.split(' ').nth(1) == Some("200") {
        print!("{body}");
        return Ok(());
    }
    Err(format!("{address} is not well: {}", body.trim()))
}

fn ask(mut stream: impl Read + Write, path: &str) -> std::io::Result<String> {
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    match stream.read_to_string(&mut answer) {
        // HTTPS servers need not say goodbye.
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(answer),
    }
}

/// A TLS session with `host`, for which a certificate in the file `authority` vouches.
pub fn encrypted(
    stream: TcpStream,
    host: &str,
    authority: &Path,
) -> Result<StreamOwned<ClientConnection, TcpStream>, String> {
    let pem = crate::options::certificates::read(authority)?;
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let added = certificate.map_err(|error| error.to_string()).map(|trusted| roots.add(trusted));
        added?.map_err(|error| format!("{}: {error}", authority.display()))?;
    }
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from(host.to_owned()).map_err(|error| format!("{host}: {error}"))?;
    let session = ClientConnection::new(Arc::new(config), name).map_err(|error| error.to_string())?;
    Ok(StreamOwned::new(session, stream))
}

fn open_new(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// Makes a file that only its owner may read.
pub fn create(path: &Path, text: &str) -> Result<(), String> {
    let written = open_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| format!("{}: {error}", path.display()))
}
