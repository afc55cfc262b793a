//! A client of the HTTP port that sends exactly the bytes that a test gives it.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::tls::{Tls, pinned_connector};
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};
use tungstenite::WebSocket;
use tungstenite::protocol::Role;

use super::APP;

/// A stream with or without TLS.
pub trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// One connection.
pub struct Client(BufReader<Box<dyn Stream>>);

/// A response.
#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    pub json: Value,
}

impl Reply {
    /// The first value of a single query, or the status and the SQLSTATE of an error.
    pub fn outcome(&self) -> String {
        match self.status {
            200 => self.json["rows"][0][0].as_str().unwrap_or("ok").to_owned(),
            status => format!("{status} {}", self.json["code"].as_str().unwrap_or_default()),
        }
    }
}

/// The head of a request as the driver sends it. `more` has further lines, each with its end.
pub fn head(url: &str, more: &str) -> String {
    format!(
        "POST /sql HTTP/1.1\r\nNeon-Connection-String: {url}\r\nNeon-Raw-Text-Output: true\r\nNeon-Array-Mode: true\r\n{more}\r\n"
    )
}

/// A whole request.
pub fn request(url: &str, more: &str, body: &str) -> String {
    head(url, &format!("{more}Content-Length: {}\r\n", body.len())) + body
}

/// The body for one query.
pub fn single(sql: &str) -> String {
    json!({ "query": sql, "params": [] }).to_string()
}

/// The handshake of a WebSocket.
pub fn handshake(path: &str, more: &str) -> String {
    let key = "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13";
    format!("GET {path} HTTP/1.1\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n{key}\r\n{more}\r\n")
}

fn socket(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).expect("the port is open");
    socket.set_read_timeout(Some(Duration::from_secs(120))).expect("a valid timeout");
    socket
}

fn pinned_config(directory: &Path) -> ClientConfig {
    let read = |name: &str| std::fs::read(directory.join("tls").join(name)).expect("the file exists");
    let tls = Tls::new(&read("certificate.pem"), &read("key.pem"), None).expect("a valid certificate");
    ClientConfig::clone(pinned_connector(tls.fingerprint()).config())
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        Client(BufReader::new(Box::new(socket(address))))
    }

    /// Connects to a server that has the certificate which [`super::secured`] has written into `directory`.
    pub fn connect_tls(address: SocketAddr, directory: &Path) -> Client {
        Client::encrypted(address, pinned_config(directory))
    }

    /// Like [`Client::connect_tls`], but presents the server's own certificate, whose common name is `Alluvium`.
    pub fn connect_certified(address: SocketAddr, directory: &Path) -> Client {
        let mut config = pinned_config(directory);
        let certificate = CertificateDer::from_pem_file(directory.join("tls/certificate.pem")).expect("a certificate");
        let key = PrivateKeyDer::from_pem_file(directory.join("tls/key.pem")).expect("a key");
        let identity = CertifiedKey::from_der(vec![certificate], key, config.crypto_provider()).expect("they match");
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        Client::encrypted(address, config)
    }

    fn encrypted(address: SocketAddr, config: ClientConfig) -> Client {
        let session = ClientConnection::new(Arc::new(config), address.ip().into()).expect("a valid configuration");
        Client(BufReader::new(Box::new(StreamOwned::new(session, socket(address)))))
    }

    pub fn send(&mut self, bytes: impl AsRef<[u8]>) -> &mut Client {
        self.0.get_mut().write_all(bytes.as_ref()).expect("the server reads");
        self
    }

    pub fn reply(&mut self) -> Reply {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut head).expect("a response"), 0, "closed after {head:?}");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
        self.0.read_exact(&mut body).expect("a whole body");
        let json = if body.is_empty() { Value::Null } else { serde_json::from_slice(&body).expect("JSON") };
        Reply { status: head[9..12].parse().expect("a status"), head, json }
    }

    pub fn post(&mut self, more: &str, body: &str) -> Reply {
        self.send(request(APP, more, body)).reply()
    }

    /// Returns the [`Reply::outcome`] of one query.
    pub fn run(&mut self, url: &str, sql: &str) -> String {
        self.send(request(url, "", &single(sql))).reply().outcome()
    }

    pub fn batch(&mut self, more: &str, queries: &[&str]) -> Reply {
        let queries: Vec<_> = queries.iter().map(|query| json!({ "query": query })).collect();
        self.post(more, &json!({ "queries": queries }).to_string())
    }

    pub fn upgrade(mut self, path: &str) -> WebSocket<Box<dyn Stream>> {
        assert_eq!(self.send(handshake(path, "")).reply().status, 101);
        let unread = self.0.buffer().to_vec();
        WebSocket::from_partially_read(self.0.into_inner(), unread, Role::Client, None)
    }

    /// Reads until the server closes the connection, and returns the input.
    pub fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        if let Err(error) = self.0.read_to_end(&mut rest) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "the connection stays open");
        }
        rest
    }
}
